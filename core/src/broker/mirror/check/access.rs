//! Checks users, ACLs and quotas.

use std::collections::BTreeSet;

use quorate_protocol::{
    bodies::{DescribeUserScramCredentialsRequest, describe_acls_response::DescribeAclsResource},
    errors::ErrorCode,
};

use super::{
    Clusters,
    findings::{Findings, some_of},
};
use crate::{
    broker::mirror_source::SourceError,
    metadata::security::{Acl, Acls, PermissionType, ResourceType, ScramMechanism},
};

pub(super) async fn check_users(clusters: &Clusters<'_>, findings: &mut Findings) -> Result<(), SourceError> {
    // An empty list selects all, as null does. Kafka 3.9 sends no response if it denies a request with null.
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(Vec::new()));
    let client = clusters.source.any_broker().await?;
    let described = match clusters.source.call(&client, &request).await {
        Ok(described) if described.error_code == ErrorCode::NONE.0 => described.results,
        failed => {
            let error = failed
                .map_or_else(|error| error, |response| SourceError::Code(ErrorCode(response.error_code)));
            findings.warning(
                "",
                format!("SCRAM users are not compared, which needs Describe on the cluster: {error}"),
            );
            return Ok(());
        }
    };
    let users = &clusters.image.security.users;
    let missing = described.iter().filter(|user| {
        let mut mechanisms =
            user.credential_infos.iter().filter_map(|info| ScramMechanism::from_code(info.mechanism));
        mechanisms.any(|mechanism| users.get(&user.user, mechanism).is_none())
    });
    let missing: BTreeSet<_> = missing.map(|user| user.user.as_str()).collect();
    if !missing.is_empty() {
        let text = format!(
            "the SCRAM users {} of the source cannot log in here: 'quorate user import' keeps their passwords",
            some_of(missing)
        );
        findings.warning("", text);
    }
    Ok(())
}

pub(super) async fn check_quotas(
    clusters: &Clusters<'_>,
    findings: &mut Findings,
) -> Result<(), SourceError> {
    match clusters.source.quotas().await {
        Err(SourceError::Code(error)) => findings.error(
            "",
            format!(
                "quotas cannot be copied ({error}): allow the node's login DescribeConfigs on the source's cluster"
            ),
        ),
        listed => drop(listed?),
    }
    Ok(())
}

pub(super) async fn check_acls(clusters: &Clusters<'_>, findings: &mut Findings) -> Result<(), SourceError> {
    match (clusters.source.acls().await, clusters.node.security.authorizer()) {
        (Err(SourceError::Code(ErrorCode::SECURITY_DISABLED)), _) => {
            findings.warning("", "the source has no authorizer, so there are no ACLs to copy");
        }
        (Ok(_), None) => findings.error(
            "",
            "the source has an authorizer, and this cluster grants everything to everyone: set authorizer.class.name on \
             all nodes, or omit --access",
        ),
        (Ok(listed), Some(authorizer)) => {
            if authorizer.allows_everyone() {
                findings.warning(
                    "",
                    "this cluster grants everyone all that has no ACL, which may be more than the source does: set \
                     allow.everyone.if.no.acl.found as it is there",
                );
            }
            let topics: Vec<_> = clusters.metadata.topics.keys().map(String::as_str).collect();
            for acl in further_grants(&clusters.image.security.acls, &listed, &topics) {
                findings.warning("", format!("this cluster grants more than the source, by the ACL {acl}"));
            }
        }
        (Err(SourceError::Code(error)), _) => findings.error(
            "",
            format!("ACLs cannot be copied ({error}): allow the node's login Describe on the source's cluster"),
        ),
        (Err(error), _) => return Err(error),
    }
    Ok(())
}

/// Returns the ACLs that allow access to one of the sorted `topics`, and that the source lacks.
fn further_grants<'a>(own: &'a Acls, source: &[DescribeAclsResource], topics: &[&str]) -> Vec<&'a Acl> {
    let mut granted = BTreeSet::new();
    for resource in source.iter().filter(|resource| resource.resource_type == ResourceType::Topic.code()) {
        let pattern = (resource.pattern_type, resource.resource_name.as_str());
        let allowing = resource.acls.iter().filter(|acl| acl.permission_type == PermissionType::Allow.code());
        granted
            .extend(allowing.map(|acl| (pattern, acl.principal.as_str(), acl.host.as_str(), acl.operation)));
    }
    let is_further = |acl: &&Acl| {
        let first = topics.partition_point(|topic| *topic < acl.prefix().unwrap_or(&acl.name));
        let pattern = (acl.pattern_type.code(), acl.name.as_str());
        (acl.resource_type, acl.permission) == (ResourceType::Topic, PermissionType::Allow)
            && topics.get(first).is_some_and(|topic| acl.matches_name(topic))
            && !granted.contains(&(pattern, acl.principal.as_str(), acl.host.as_str(), acl.operation.code()))
    };
    own.iter().filter(is_further).collect()
}

#[cfg(test)]
mod tests {
    use quorate_protocol::bodies::{describe_acls_response::AclDescription, text};

    use super::*;
    use crate::metadata::security::{Host, Operation, PatternType};

    #[test]
    fn only_a_grant_on_a_selected_topic_that_the_source_lacks_is_further() {
        let mut own = Acls::default();
        let (literal, allow) = (PatternType::Literal, PermissionType::Allow);
        let patterns = [("*", literal), ("or", PatternType::Prefixed), ("or", literal), ("orders", literal)];
        let acls = patterns
            .map(|pattern| (pattern, allow))
            .into_iter()
            .chain([(("a", literal), PermissionType::Deny)]);
        for ((name, pattern_type), permission) in acls {
            let (resource_type, name, principal) =
                (ResourceType::Topic, name.to_owned(), "User:u".to_owned());
            let (host, operation) = (Host::any(), Operation::Read);
            own.insert(Acl { resource_type, name, pattern_type, principal, host, operation, permission });
        }
        let read = AclDescription::default().with_principal(text("User:u")).with_host(text("*"));
        let source = DescribeAclsResource::default()
            .with_resource_type(ResourceType::Topic.code())
            .with_resource_name(text("orders"))
            .with_acls(vec![read.with_operation(Operation::Read.code()).with_permission_type(allow.code())]);
        let further = further_grants(&own, &[source], &["a", "orders"]);
        assert_eq!(
            Vec::from_iter(further.iter().map(|acl| (acl.name.as_str(), acl.pattern_type))),
            patterns[..2]
        );
    }
}
