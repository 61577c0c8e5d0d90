//! Explains a decision: runs the brokers' authorizer on their ACLs and configs.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

use quorate_metadata::{
    configs::keys,
    security::{Acl, Acls, CLUSTER_NAME, Operation, ResourceType, WILDCARD},
};
use quorate_security::{
    Principal,
    authorizer::{Authorizer, Decision},
};

use super::{input::check_operation, requests::of_resource};
use crate::{
    brokers::describe_configs,
    cluster::{AttemptError, ClusterClient},
};

const AUTHORIZER: &str = keys::AUTHORIZER_CLASS_NAME.key.name;
const SUPER_USERS: &str = keys::SUPER_USERS.key.name;
const ALLOW_EVERYONE: &str = keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.key.name;
const CLUSTER: (ResourceType, &str) = (ResourceType::Cluster, CLUSTER_NAME);

/// An operation of a user on a resource.
pub struct Question {
    pub principal: Principal,
    pub operation: Operation,
    pub resource: (ResourceType, String),
    /// The address of the client; `None` for one that no ACL names.
    pub host: Option<IpAddr>,
}

pub struct Explanation {
    /// Each reason with its brokers. Each broker has its own file, so they may differ.
    pub reasons: BTreeMap<Reason, Vec<i32>>,
    /// The ACLs of all principals that cover the resource.
    pub acls: Vec<Acl>,
    /// The question has no host, and one of `acls` has.
    pub depends_on_host: bool,
}

/// The decision of a broker.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Reason {
    /// The decision and its rule, for the user.
    pub text: String,
    pub is_allowed: bool,
    /// Adding an ACL would allow the operation.
    pub lacks_acl: bool,
}

/// Needs Describe and DescribeConfigs on the cluster.
pub async fn why(cluster: &mut ClusterClient, question: &Question) -> Result<Explanation, AttemptError> {
    let resource = (question.resource.0, question.resource.1.as_str());
    check_operation(question.operation, resource.0).map_err(AttemptError::Fatal)?;
    let authorizers = authorizers(cluster).await?;
    let mut acls = Vec::new();
    if authorizers.iter().any(|(_, authorizer)| authorizer.is_some()) {
        for resource in [resource].into_iter().chain(is_implied_by_cluster(question).then_some(CLUSTER)) {
            acls.extend(of_resource(cluster, resource).await?);
        }
    }
    let rules: Acls = acls.iter().cloned().collect();
    let mut reasons = BTreeMap::<Reason, Vec<i32>>::new();
    for (node, authorizer) in &authorizers {
        reasons.entry(explain(authorizer.as_ref(), &rules, question)).or_default().push(*node);
    }
    let depends_on_host = question.host.is_none() && acls.iter().any(|acl| acl.host.as_str() != WILDCARD);
    Ok(Explanation { reasons, acls, depends_on_host })
}

async fn authorizers(cluster: &mut ClusterClient) -> Result<Vec<(i32, Option<Authorizer>)>, AttemptError> {
    let mut authorizers = Vec::new();
    for node in cluster.brokers().await? {
        let keys = [AUTHORIZER, SUPER_USERS, ALLOW_EVERYONE];
        let configs = match cluster.broker(node).await {
            Ok(client) => cluster.call(node, &client, describe_configs(&client, node, keys)).await,
            Err(error) => Err(error),
        };
        let Some(configs) = cluster.unless_unresponsive(node, configs)? else { continue };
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
fn is_implied_by_cluster(question: &Question) -> bool {
    question.resource.0 == ResourceType::Topic
        && matches!(question.operation, Operation::Create | Operation::Delete)
}

fn explain(authorizer: Option<&Authorizer>, rules: &Acls, question: &Question) -> Reason {
    let Some(authorizer) = authorizer else {
        return Reason {
            text: format!("allowed: {AUTHORIZER} is not set"),
            is_allowed: true,
            lacks_acl: false,
        };
    };
    let (principal, address) = (&question.principal, question.host.unwrap_or(Ipv4Addr::UNSPECIFIED.into()));
    let decide = |resource| authorizer.decide(rules, principal, address, question.operation, resource);
    let is_allowed_on_cluster = is_implied_by_cluster(question) && decide(CLUSTER).is_allowed();
    let (kind, name) =
        if is_allowed_on_cluster { CLUSTER } else { (question.resource.0, question.resource.1.as_str()) };
    let decision = decide((kind, name));
    let text = match decision {
        Decision::SuperUser => format!("allowed: {principal} is in {SUPER_USERS}"),
        Decision::Allow(acl) => format!("allowed by the ACL: {acl}"),
        Decision::Deny(acl) => format!("denied by the ACL: {acl}"),
        Decision::AllowEveryone => {
            format!("allowed: {kind} '{name}' has no ACL, and {ALLOW_EVERYONE} is true")
        }
        Decision::NoAcl => "denied: no ACL allows it".to_owned(),
    };
    Reason { text, is_allowed: decision.is_allowed(), lacks_acl: decision == Decision::NoAcl }
}
