//! Parses and checks the parts of an ACL that a user enters.

use std::net::IpAddr;

use quorate_metadata::security::{Acl, CLUSTER_NAME, Host, Operation, PatternType, ResourceType, WILDCARD};
use quorate_security::authorizer::supported_operations;

use crate::names;

/// Rejects an ACL that applies to no request. A broker would store it, and a denial would only seem to protect.
pub fn check_effective(acl: &Acl) -> Result<(), String> {
    acl.validate().map_err(|error| error.to_string())?;
    let is_wildcard = acl.name == WILDCARD && acl.pattern_type == PatternType::Literal;
    if acl.resource_type == ResourceType::Topic && !is_wildcard && acl.name.contains(['*', ',', ' ']) {
        return Err(format!(
            "no topic can be named '{}': repeat --topic for several topics, and use --prefixed without '*' for a prefix",
            acl.name
        ));
    }
    if acl.operation == Operation::All { Ok(()) } else { check_operation(acl.operation, acl.resource_type) }
}

/// Rejects an operation that no request performs on resources of this type.
pub(super) fn check_operation(operation: Operation, kind: ResourceType) -> Result<(), String> {
    let supported = supported_operations(kind);
    // DeleteTopics accepts Delete on the cluster, although Kafka does not list it.
    if supported.contains(&operation) || (operation, kind) == (Operation::Delete, ResourceType::Cluster) {
        return Ok(());
    }
    let names: Vec<_> = supported.iter().map(ToString::to_string).collect();
    Err(format!("a {kind} has no operation {operation}: use one of {}", names.join(", ")))
}

/// Accepts only addresses. A broker stores a host name, and compares it with no client.
pub fn parse_host(text: &str) -> Result<Host, String> {
    let address = text.split_once('/').map_or(text, |(address, _)| address);
    if text != "*" && address.parse::<IpAddr>().is_err() {
        return Err("use an IP address, a CIDR range or '*'".to_owned());
    }
    Host::parse(text).map_err(|error| error.to_string())
}

/// Parses `cluster`, the name of a topic, or `TYPE:NAME`.
pub fn parse_resource(text: &str) -> Result<(ResourceType, String), String> {
    let bare = if text.eq_ignore_ascii_case("cluster") { text } else { "topic" };
    let (kind, name) = text.split_once(':').unwrap_or((bare, text));
    Ok(match names::one_of(kind, &ResourceType::VALUES)? {
        ResourceType::Cluster => (ResourceType::Cluster, CLUSTER_NAME.to_owned()),
        ResourceType::User => (ResourceType::User, format!("User:{}", names::user(name)?)),
        kind => (kind, name.to_owned()),
    })
}
