//! `quorate acl why`: runs the brokers' authorizer on their ACLs and configs.

use std::{collections::BTreeMap, net::Ipv4Addr};

use quorate_metadata::security::{Acls, CLUSTER_NAME, Operation, ResourceType, WILDCARD};
use quorate_security::{
    Principal,
    authorizer::{Authorizer, Decision},
};

use super::bindings::check_operation;
use crate::{
    acls::{self, add_command},
    brokers::describe_configs,
    cluster::{AttemptError, ClusterClient},
    commands::args::WhyArgs,
    terminal::table::list,
};

const AUTHORIZER: &str = "authorizer.class.name";
const SUPER_USERS: &str = "super.users";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const CLUSTER: (ResourceType, &str) = (ResourceType::Cluster, CLUSTER_NAME);

pub(super) async fn run(cluster: &mut ClusterClient, args: &WhyArgs) -> Result<(), String> {
    let resource = (args.resource.0, args.resource.1.as_str());
    check_operation(args.operation, resource.0)?;
    let authorizers = cluster.retry(authorizers).await?;
    let mut rules = Vec::new();
    if authorizers.iter().any(|(_, authorizer)| authorizer.is_some()) {
        for resource in [resource].into_iter().chain(is_implied_by_cluster(args).then_some(CLUSTER)) {
            rules.extend(cluster.retry(async |cluster| acls::of_resource(cluster, resource).await).await?);
        }
    }
    let names_hosts = rules.iter().any(|acl| acl.host.as_str() != WILDCARD);
    let rules: Acls = rules.into_iter().collect();
    // Each broker has its own file, so the results may differ.
    let mut results = BTreeMap::<String, Vec<i32>>::new();
    for (node, authorizer) in &authorizers {
        results.entry(explain(authorizer.as_ref(), &rules, args)).or_default().push(*node);
    }
    for (result, nodes) in &results {
        let place = if results.len() > 1 { format!("on broker {} ", list(nodes)) } else { String::new() };
        outputln!("{place}{result}");
    }
    if names_hosts && args.host.is_none() {
        outputln!("some ACLs of this resource depend on the client's address: name it with --host");
    }
    Ok(())
}

async fn authorizers(cluster: &mut ClusterClient) -> Result<Vec<(i32, Option<Authorizer>)>, AttemptError> {
    let mut authorizers = Vec::new();
    for node in cluster.brokers().await? {
        let client = cluster.broker(node).await?;
        let configs = describe_configs(&client, node, [AUTHORIZER, SUPER_USERS, ALLOW_EVERYONE]).await;
        let configs = cluster.check_result(&client, configs)?;
        let configs =
            configs.map_err(|code| AttemptError::new(code, &format!("configs of broker {node}"), None))?;
        let value = |key| configs.get(key).map_or("", String::as_str);
        let authorizer =
            Authorizer::new(value(SUPER_USERS), value(ALLOW_EVERYONE).eq_ignore_ascii_case("true"));
        authorizers.push((node, (!value(AUTHORIZER).is_empty()).then_some(authorizer)));
    }
    Ok(authorizers)
}

/// CreateTopics and DeleteTopics check a topic only if the operation is not allowed on the cluster.
fn is_implied_by_cluster(args: &WhyArgs) -> bool {
    args.resource.0 == ResourceType::Topic && matches!(args.operation, Operation::Create | Operation::Delete)
}

fn explain(authorizer: Option<&Authorizer>, rules: &Acls, args: &WhyArgs) -> String {
    let Some(authorizer) = authorizer else { return format!("allowed: {AUTHORIZER} is not set") };
    let (principal, address) =
        (Principal::user(&args.user), args.host.unwrap_or(Ipv4Addr::UNSPECIFIED.into()));
    let decide = |resource| authorizer.decide(rules, &principal, address, args.operation, resource);
    let is_allowed_on_cluster = is_implied_by_cluster(args) && decide(CLUSTER).is_allowed();
    let (kind, name) =
        if is_allowed_on_cluster { CLUSTER } else { (args.resource.0, args.resource.1.as_str()) };
    match decide((kind, name)) {
        Decision::SuperUser => format!("allowed: {principal} is in {SUPER_USERS}"),
        Decision::Allow(acl) => format!("allowed by the ACL: {acl}"),
        Decision::Deny(acl) => format!("denied by the ACL: {acl}"),
        Decision::AllowEveryone => {
            format!("allowed: {kind} '{name}' has no ACL, and {ALLOW_EVERYONE} is true")
        }
        Decision::NoAcl => {
            let command = add_command(principal.as_str(), args.operation.name(), kind.name(), name);
            format!("denied: no ACL allows it; to allow it: {command}")
        }
    }
}
