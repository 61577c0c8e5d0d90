//! Expands the arguments of `acl add` and `acl remove` to ACLs.

use quorate_metadata::security::{
    Acl, CLUSTER_NAME,
    Operation::{self, Create, Describe, Read, Write},
    PatternType, PermissionType, ResourceType,
};
use quorate_security::Principal;

use crate::{Error, commands::args::AclArgs};

/// Returns an ACL for each combination of resource, operation and host.
pub(super) fn of(args: &AclArgs) -> Result<Vec<Acl>, Error> {
    let mut acls = Vec::new();
    for (resource_type, name) in resources(args) {
        let is_prefix = args.resources.prefixed && resource_type != ResourceType::Cluster;
        for operation in operations(args, resource_type)? {
            acls.extend(args.hosts.iter().map(|host| Acl {
                resource_type,
                name: name.to_owned(),
                pattern_type: if is_prefix { PatternType::Prefixed } else { PatternType::Literal },
                principal: Principal::user(&args.user).to_string(),
                host: host.clone(),
                operation,
                permission: if args.deny { PermissionType::Deny } else { PermissionType::Allow },
            }));
        }
    }
    acls.sort();
    acls.dedup();
    if acls.is_empty() { Err("name a resource, with --topic, --group or --cluster".into()) } else { Ok(acls) }
}

fn resources(args: &AclArgs) -> impl Iterator<Item = (ResourceType, &str)> {
    let named = [
        (ResourceType::Topic, &args.resources.topics),
        (ResourceType::Group, &args.resources.groups),
        (ResourceType::TransactionalId, &args.resources.transactional_ids),
        (ResourceType::DelegationToken, &args.resources.tokens),
        (ResourceType::User, &args.resources.owners),
    ];
    let named =
        named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str())));
    named.chain(args.resources.cluster.then_some((ResourceType::Cluster, CLUSTER_NAME)))
}

/// The shorthands are those of `kafka-acls`, so that each tool removes what the other has added.
fn operations(args: &AclArgs, kind: ResourceType) -> Result<Vec<Operation>, Error> {
    let (producer, consumer): (&[_], &[_]) = match kind {
        ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
        ResourceType::Group => (&[], &[Read]),
        ResourceType::TransactionalId => (&[Write, Describe], &[]),
        _ => (&[], &[]),
    };
    let mut operations = args.operations.clone();
    operations.extend(producer.iter().filter(|_| args.producer));
    operations.extend(consumer.iter().filter(|_| args.consumer));
    if operations.is_empty() {
        Err(format!("name the operations on the {kind} with --operation").into())
    } else {
        Ok(operations)
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;
    use crate::acls::check_effective;

    fn added(line: &str) -> Result<Vec<String>, String> {
        let command = AclArgs::augment_args(clap::Command::new("add").no_binary_name(true));
        let matches = command.try_get_matches_from(line.split(' ')).map_err(|error| error.to_string())?;
        let acls = of(&AclArgs::from_arg_matches(&matches).unwrap())?;
        acls.iter().map(|acl| check_effective(acl).map(|()| acl.to_string().replace('"', ""))).collect()
    }

    #[test]
    fn the_shorthands_give_each_resource_its_own_operations() {
        let expected =
            ["Read Topic t", "Write Topic t", "Create Topic t", "Describe Topic t", "Read Group g"];
        let acls = added("a --producer --consumer --topic t --group g").unwrap();
        assert_eq!(acls, expected.map(|end| format!("Allow User:a to {end}")));
    }

    #[test]
    fn the_cluster_is_never_a_prefix() {
        let expected = ["Topic prefix t", "Cluster kafka-cluster"];
        let acls =
            added("* --deny --operation all --topic t --cluster --prefixed --host 10.0.0.0/8").unwrap();
        assert_eq!(acls, expected.map(|resource| format!("Deny User:* to All {resource} from 10.0.0.0/8")));
    }

    #[test]
    fn an_acl_without_effect_is_rejected() {
        for (line, remedy) in [
            ("a --operation read", "name a resource"),
            ("a --topic t", "--operation"),
            ("a --consumer --topic t", "--group"),
            ("a --producer --topic t --cluster", "operations on the Cluster"),
            ("a --operation write --group g", "no operation Write"),
            ("a --deny --operation read --topic secret*", "--prefixed"),
            ("a --deny --operation read --topic t --host laptop", "IP address"),
        ] {
            assert!(added(line).unwrap_err().contains(remedy), "{line}");
        }
    }
}
