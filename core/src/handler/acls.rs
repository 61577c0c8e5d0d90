//! DescribeAcls, CreateAcls and DeleteAcls (KIP-140). There is no authorizer: the responses are those of Kafka without one.

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
        DescribeAclsResponse, StrBytes, create_acls_response::AclCreationResult,
        delete_acls_response::DeleteAclsFilterResult,
    },
    errors::ErrorCode,
};

pub(super) const DESCRIBE_API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_ACLS,
    versions: 1..=3,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Describe),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Immediate(describe), denied),
};

pub(super) const CREATE_API: Declaration<Handler> = Declaration {
    key: ApiKey::CREATE_ACLS,
    versions: 1..=3,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Immediate(create), denied),
};

pub(super) const DELETE_API: Declaration<Handler> = Declaration {
    key: ApiKey::DELETE_ACLS,
    versions: 1..=3,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Immediate(delete), denied),
};

const DISABLED: i16 = ErrorCode::SECURITY_DISABLED.0;

fn message() -> Option<StrBytes> {
    Some(StrBytes::from_static_str("No Authorizer is configured."))
}

fn describe(_: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    request.decode::<DescribeAclsRequest>()?;
    let response = DescribeAclsResponse::default().with_error_code(DISABLED).with_error_message(message());
    Ok(request.respond(&response))
}

fn create(_: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    let requested: CreateAclsRequest = request.decode()?;
    let result = AclCreationResult::default().with_error_code(DISABLED).with_error_message(message());
    let results = vec![result; requested.creations.len()];
    Ok(request.respond(&CreateAclsResponse::default().with_results(results)))
}

fn delete(_: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    let requested: DeleteAclsRequest = request.decode()?;
    let result = DeleteAclsFilterResult::default().with_error_code(DISABLED).with_error_message(message());
    let results = vec![result; requested.filters.len()];
    Ok(request.respond(&DeleteAclsResponse::default().with_filter_results(results)))
}

fn denied(_: &Request) -> Result<Response, CloseReason> {
    Err(CloseReason(ErrorCode::CLUSTER_AUTHORIZATION_FAILED.to_string()))
}
