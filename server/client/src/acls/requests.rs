//! Lists, adds and removes ACLs.

use quorate_metadata::security::{Acl, Host, Operation, PatternType, PermissionType, ResourceType};
use quorate_protocol::{
    bodies::{
        CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeAclsResponse,
        create_acls_request::AclCreation,
        delete_acls_request::DeleteAclsFilter,
        describe_acls_response::{AclDescription, DescribeAclsResource},
        text,
    },
    errors::ErrorCode,
};

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
};

const SUBJECT: &str = "ACLs";
/// The code of a filter for all values.
const ANY: i8 = 1;
/// The code of a filter for all patterns that cover a name.
const MATCH: i8 = 2;

/// Returns whether a broker has an authorizer, without which the other requests fail. Needs no permission.
pub async fn has_authorizer(cluster: &mut ClusterClient) -> Result<bool, AttemptError> {
    // No ACL has an empty principal.
    let response = cluster.send(&unfiltered().with_principal_filter(Some(text("")))).await?;
    Ok(ErrorCode(response.error_code) != ErrorCode::SECURITY_DISABLED)
}

/// Returns the ACLs that name `principal`, or all ACLs.
pub async fn list(cluster: &mut ClusterClient, principal: Option<&str>) -> Result<Vec<Acl>, AttemptError> {
    acls_of(&cluster.send(&unfiltered().with_principal_filter(principal.map(text))).await?)
}

/// Orders ACLs for a table.
pub fn sort_by_principal(acls: &mut [Acl]) {
    acls.sort_by(|one, other| (&one.principal, one).cmp(&(&other.principal, other)));
}

/// Returns the ACLs of all principals whose patterns cover a resource.
pub async fn of_resource(
    cluster: &mut ClusterClient,
    (kind, name): (ResourceType, &str),
) -> Result<Vec<Acl>, AttemptError> {
    let request = unfiltered().with_resource_type_filter(kind.code()).with_pattern_type_filter(MATCH);
    acls_of(&cluster.send(&request.with_resource_name_filter(Some(text(name)))).await?)
}

/// Returns the ACLs of all topics, as the broker `node` has them, or any.
pub(crate) async fn of_topics(
    cluster: &mut ClusterClient,
    node: Option<i32>,
) -> Result<Vec<Acl>, AttemptError> {
    let request = unfiltered().with_resource_type_filter(ResourceType::Topic.code());
    match node {
        Some(node) => acls_of(&cluster.send_to(node, &request).await?),
        None => acls_of(&cluster.send(&request).await?),
    }
}

/// Adds ACLs. One that exists is no error.
pub async fn try_add(cluster: &mut ClusterClient, acls: &[Acl]) -> Result<(), Error> {
    let creations = acls.iter().map(|acl| {
        AclCreation::default()
            .with_resource_type(acl.resource_type.code())
            .with_resource_name(text(&acl.name))
            .with_resource_pattern_type(acl.pattern_type.code())
            .with_principal(text(&acl.principal))
            .with_host(text(acl.host.as_str()))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    });
    let request = CreateAclsRequest::default().with_creations(creations.collect());
    let added = cluster.with_retries(async |cluster| {
        cluster.send_to_controller(&request).await?.results.iter().try_for_each(|result| {
            AttemptError::check(ErrorCode(result.error_code), SUBJECT, result.error_message.as_deref())
        })
    });
    added.await
}

/// Removes ACLs. One that does not exist is no error.
pub async fn try_remove(cluster: &mut ClusterClient, acls: &[Acl]) -> Result<(), Error> {
    let filters = acls.iter().map(|acl| {
        DeleteAclsFilter::default()
            .with_resource_type_filter(acl.resource_type.code())
            .with_resource_name_filter(Some(text(&acl.name)))
            .with_pattern_type_filter(acl.pattern_type.code())
            .with_principal_filter(Some(text(&acl.principal)))
            .with_host_filter(Some(text(acl.host.as_str())))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    });
    let request = DeleteAclsRequest::default().with_filters(filters.collect());
    let removed = cluster.with_retries(async |cluster| {
        cluster.send_to_controller(&request).await?.filter_results.iter().try_for_each(|result| {
            AttemptError::check(ErrorCode(result.error_code), SUBJECT, result.error_message.as_deref())
        })
    });
    removed.await
}

fn unfiltered() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

fn acls_of(response: &DescribeAclsResponse) -> Result<Vec<Acl>, AttemptError> {
    AttemptError::check(ErrorCode(response.error_code), SUBJECT, response.error_message.as_deref())?;
    let resources = response.resources.iter();
    let acls = resources.flat_map(|resource| resource.acls.iter().map(|entry| decode(resource, entry)));
    let unknown = "the cluster has an ACL of an unknown kind: use the command of its release";
    acls.collect::<Option<_>>().ok_or_else(|| AttemptError::Fatal(unknown.to_owned()))
}

fn decode(resource: &DescribeAclsResource, entry: &AclDescription) -> Option<Acl> {
    Some(Acl {
        resource_type: ResourceType::from_code(resource.resource_type)?,
        name: resource.resource_name.to_string(),
        pattern_type: PatternType::from_code(resource.pattern_type)?,
        principal: entry.principal.to_string(),
        host: Host::parse(&entry.host).ok()?,
        operation: Operation::from_code(entry.operation)?,
        permission: PermissionType::from_code(entry.permission_type)?,
    })
}
