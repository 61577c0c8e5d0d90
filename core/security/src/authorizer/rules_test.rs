//! Compares the authorizer with a model that scans all ACLs.

use std::net::IpAddr;

use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use quorate_metadata::security::{Acl, Acls, Host, PatternType, PermissionType};

use super::{
    Authorizer, Decision,
    Operation::{self, *},
    ResourceType,
};
use crate::{Principal, Properties};

const OPERATIONS: &[Operation] =
    &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
const PATTERNS: &[&str] = &["*", "a", "ab", "abc", "b", "é"];
/// Each pattern, a longer name for each, and a name that only the wildcard matches.
const NAMES: &[&str] = &["*", "a", "ab", "abc", "b", "é", "*x", "ax", "abx", "abcx", "bx", "éx", "x"];
/// The first three match the client's address.
const HOSTS: &[&str] = &["*", "10.0.0.1", "10.0.0.0/24", "10.0.0.2", "10.1.0.0/16"];

prop_compose! {
    fn acl()(
        resource_type in select(&[ResourceType::Topic, ResourceType::Topic, ResourceType::Group][..]),
        name in select(PATTERNS),
        pattern_type in select(&[PatternType::Literal, PatternType::Prefixed][..]),
        principal in select(&["User:alice", "User:*", "User:bob", "User:admin"][..]),
        host in select(HOSTS),
        operation in prop_oneof![select(OPERATIONS), select(&[All, Write][..])],
        permission in select(&[PermissionType::Allow, PermissionType::Deny][..]),
    ) -> Acl {
        let (name, principal, host) = (name.to_owned(), principal.to_owned(), Host::parse(host).unwrap());
        Acl { resource_type, name, pattern_type, principal, host, operation, permission }
    }
}

/// Returns the decisions that are correct for alice and a topic.
fn model<'a>(acls: &'a [Acl], allows_everyone: bool, operation: Operation, name: &str) -> Vec<Decision<'a>> {
    let of_topic = acls.iter().filter(|acl| match acl.pattern_type {
        _ if acl.resource_type != ResourceType::Topic => false,
        PatternType::Literal => acl.name == name || acl.name == "*",
        PatternType::Prefixed => name.starts_with(&acl.name),
    });
    let find = |permission, implying: &[Operation]| -> Vec<&Acl> {
        let own = of_topic.clone().filter(|acl| ["User:alice", "User:*"].contains(&&*acl.principal));
        own.filter(|acl| acl.permission == permission && HOSTS[..3].contains(&acl.host.as_str()))
            .filter(|acl| [All, operation].contains(&acl.operation) || implying.contains(&acl.operation))
            .collect()
    };
    let implying: &[Operation] = match operation {
        Describe => &[Read, Write, Delete, Alter],
        DescribeConfigs => &[AlterConfigs],
        _ => &[],
    };
    match (find(PermissionType::Deny, &[]), find(PermissionType::Allow, implying)) {
        (denying, _) if !denying.is_empty() => denying.into_iter().map(Decision::Deny).collect(),
        (_, allowing) if !allowing.is_empty() => allowing.into_iter().map(Decision::Allow).collect(),
        _ if allows_everyone && of_topic.count() == 0 => vec![Decision::AllowEveryone],
        _ => vec![Decision::NoAcl],
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(1000) })]

    #[test]
    fn decisions_equal_those_of_a_scan(
        list in prop::collection::vec(acl(), 0..40),
        allows_everyone: bool,
        address in select(&["10.0.0.1", "::ffff:10.0.0.1"][..]),
    ) {
        let (acls, address): (Acls, IpAddr) = (list.iter().cloned().collect(), address.parse().unwrap());
        let authorizer = Authorizer::new("User:CN=a,O=b; User:admin", allows_everyone);
        let (alice, admin) = (Principal::user("alice"), Principal::user("admin"));
        for &name in NAMES {
            for &operation in OPERATIONS {
                let decide = |user| authorizer.decide(&acls, user, address, operation, (ResourceType::Topic, name));
                let expected = model(&list, allows_everyone, operation, name);
                prop_assert!(expected.contains(&decide(&alice)), "{operation:?} {name}: {expected:?}");
                prop_assert_eq!(decide(&admin), Decision::SuperUser);
            }
        }
        let may_write = NAMES.iter().any(|name| model(&list, allows_everyone, Write, name)[0].is_allowed());
        prop_assert_eq!(authorizer.may_write_any_topic(&acls, &alice, address), may_write);
    }
}

#[test]
fn a_config_that_cannot_be_honoured_is_named() {
    let class = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let read = |config| Authorizer::read(&Properties::from_iter([class, config]));
    for config in [
        ("authorizer.class.name", "com.example.Authorizer"),
        ("super.users", "admin"),
        ("super.users", "User:a,User:b"),
        ("allow.everyone.if.no.acl.found", "yes"),
    ] {
        assert_eq!(read(config).unwrap_err().key, config.0);
    }
    assert!(read(("authorizer.class.name", " ")).unwrap().is_none());
    let authorizer = read(("super.users", "User:CN=a,O=b;User:*;User:node-{id};")).unwrap().unwrap();
    assert!(authorizer.is_super_user(&Principal::user("CN=a,O=b")));
    assert!(authorizer.is_super_user(&Principal::user("node-17")));
    assert!(!authorizer.is_super_user(&Principal::user("node-{id}")));
    assert!(!authorizer.is_super_user(&Principal::user("alice")));
}
