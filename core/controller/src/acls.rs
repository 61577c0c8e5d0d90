//! Validates the ACLs and filters of requests, and finds the ACLs to delete.

use quorate_metadata::security::{
    Acl, AclFilter, Acls, Host, Operation, PatternFilter, PatternType, PermissionType, ResourceType,
};
use quorate_protocol::{
    bodies::{create_acls_request::AclCreation, delete_acls_request::DeleteAclsFilter},
    errors::ErrorCode,
};

use super::RequestError;

/// Kafka's limit of the ACLs that one request creates or deletes.
const ACLS_PER_REQUEST_MAX: usize = 10_000;
/// The code with which a filter matches every value of an enum.
const ANY: i8 = 1;
/// The code of [`PatternFilter::Match`].
const MATCH: i8 = 2;

/// The result of each item of a request, or the error of the whole request.
type Results<T> = Result<Vec<Result<T, RequestError>>, RequestError>;

/// The error of the ACL APIs on a node without an authorizer.
#[must_use]
pub fn no_authorizer() -> RequestError {
    RequestError::new(ErrorCode::SECURITY_DISABLED, "No Authorizer is configured.")
}

/// Returns the ACL of each creation.
///
/// # Errors
/// The request has too many.
pub fn requested_acls(creations: &[AclCreation]) -> Results<Acl> {
    check_count(creations.len(), ErrorCode::POLICY_VIOLATION)?;
    Ok(creations.iter().map(acl).collect())
}

/// Returns the ACLs that match each filter. A filter may scan all ACLs.
///
/// # Errors
/// There are too many filters or matches.
pub fn acls_to_delete(acls: &Acls, filters: &[DeleteAclsFilter]) -> Results<Vec<Acl>> {
    check_count(filters.len(), ErrorCode::INVALID_REQUEST)?;
    let (mut results, mut count) = (Vec::new(), 0);
    for filter in filters {
        let matches = acl_filter(filter)
            .map(|filter| acls.filtered(&filter).take(ACLS_PER_REQUEST_MAX + 1).cloned().collect());
        count += matches.as_ref().map_or(0, Vec::len);
        check_count(count, ErrorCode::INVALID_REQUEST)?;
        results.push(matches);
    }
    Ok(results)
}

/// Decodes a filter.
///
/// # Errors
/// A code is unknown.
pub fn acl_filter(filter: &DeleteAclsFilter) -> Result<AclFilter<'_>, RequestError> {
    Ok(AclFilter {
        resource_type: decode_or_any(filter.resource_type_filter, ResourceType::from_code, "resource type")?,
        name: filter.resource_name_filter.as_deref(),
        pattern: match filter.pattern_type_filter {
            ANY => PatternFilter::Any,
            MATCH => PatternFilter::Match,
            code => PatternFilter::Exact(decode(code, PatternType::from_code, "pattern type")?),
        },
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: decode_or_any(filter.operation, Operation::from_code, "operation")?,
        permission: decode_or_any(filter.permission_type, PermissionType::from_code, "permission type")?,
    })
}

pub(super) fn acl(creation: &AclCreation) -> Result<Acl, RequestError> {
    let acl = Acl {
        resource_type: decode(creation.resource_type, ResourceType::from_code, "resource type")?,
        name: creation.resource_name.to_string(),
        pattern_type: decode(creation.resource_pattern_type, PatternType::from_code, "pattern type")?,
        principal: creation.principal.to_string(),
        host: Host::parse(&creation.host).map_err(invalid)?,
        operation: decode(creation.operation, Operation::from_code, "operation")?,
        permission: decode(creation.permission_type, PermissionType::from_code, "permission type")?,
    };
    acl.validate().map_err(invalid)?;
    Ok(acl)
}

fn decode<T>(code: i8, from_code: fn(i8) -> Option<T>, field: &str) -> Result<T, RequestError> {
    from_code(code).ok_or_else(|| invalid(format!("An ACL cannot have the {field} {code}.")))
}

fn decode_or_any<T>(
    code: i8,
    from_code: fn(i8) -> Option<T>,
    field: &str,
) -> Result<Option<T>, RequestError> {
    (code != ANY).then(|| decode(code, from_code, field)).transpose()
}

fn check_count(count: usize, code: ErrorCode) -> Result<(), RequestError> {
    if count > ACLS_PER_REQUEST_MAX {
        let message = format!("A request can change at most {ACLS_PER_REQUEST_MAX} ACLs: split it.");
        return Err(RequestError::new(code, message));
    }
    Ok(())
}

fn invalid(reason: impl std::fmt::Display) -> RequestError {
    RequestError::new(ErrorCode::INVALID_REQUEST, reason.to_string())
}
