//! DescribeAcls (KIP-140).

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeAclsRequest, DescribeAclsResponse,
        delete_acls_request::DeleteAclsFilter,
        describe_acls_response::{AclDescription, DescribeAclsResource},
        text,
    },
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    controller::{RequestError, acl_filter, no_authorizer},
    metadata::security::{Acl, Acls},
    security::authorizer::denial_message,
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_ACLS,
    versions: 1..=3,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Describe),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Guarded(&Handler::Deferred(begin), denied),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeAclsRequest = request.decode()?;
    if handlers.broker.security.authorizer().is_none() {
        return Ok(PendingResponse::Ready(request.respond(&failed(no_authorizer()))));
    }
    let acls = handlers.broker.image().security.acls.clone();
    let respond = move |_: &Arc<Handlers>, request: &Request| request.respond(&describe(&acls, requested));
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, respond)))
}

fn describe(acls: &Acls, requested: DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(requested.resource_type_filter)
        .with_resource_name_filter(requested.resource_name_filter)
        .with_pattern_type_filter(requested.pattern_type_filter)
        .with_principal_filter(requested.principal_filter)
        .with_host_filter(requested.host_filter)
        .with_operation(requested.operation)
        .with_permission_type(requested.permission_type);
    // No ACL has a code that this release does not define.
    let Ok(filter) = acl_filter(&filter) else { return DescribeAclsResponse::default() };
    let matches: Vec<&Acl> = acls.filtered(&filter).collect();
    let patterns = matches.chunk_by(|one, next| {
        (one.resource_type, &one.name, one.pattern_type)
            == (next.resource_type, &next.name, next.pattern_type)
    });
    DescribeAclsResponse::default().with_resources(patterns.filter_map(resource).collect())
}

/// Describes the ACLs of one pattern.
fn resource(acls: &[&Acl]) -> Option<DescribeAclsResource> {
    let descriptions = acls.iter().map(|acl| {
        AclDescription::default()
            .with_principal(text(&acl.principal))
            .with_host(text(acl.host.as_str()))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    });
    acls.first().map(|first| {
        DescribeAclsResource::default()
            .with_resource_type(first.resource_type.code())
            .with_resource_name(text(&first.name))
            .with_pattern_type(first.pattern_type.code())
            .with_acls(descriptions.collect())
    })
}

fn failed(error: RequestError) -> DescribeAclsResponse {
    DescribeAclsResponse::default()
        .with_error_code(error.code.0)
        .with_error_message(Some(text(error.message)))
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    let code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Ok(request.respond(&failed(RequestError::new(code, denial_message(code)))))
}
