//! DescribeAcls, CreateAcls and DeleteAcls (KIP-140). There is no authorizer: the responses are those of Kafka without one.

use super::request::{CloseReason, Request, Response};
use crate::protocol::{
    bodies::{
        CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
        DescribeAclsResponse, StrBytes, create_acls_response::AclCreationResult,
        delete_acls_response::DeleteAclsFilterResult,
    },
    errors::ErrorCode,
};

const DISABLED: i16 = ErrorCode::SECURITY_DISABLED.0;

fn message() -> Option<StrBytes> {
    Some(StrBytes::from_static_str("No Authorizer is configured."))
}

pub(super) fn describe(request: &Request) -> Result<Response, CloseReason> {
    request.decode::<DescribeAclsRequest>()?;
    let response = DescribeAclsResponse::default().with_error_code(DISABLED).with_error_message(message());
    Ok(request.respond(&response))
}

pub(super) fn create(request: &Request) -> Result<Response, CloseReason> {
    let requested: CreateAclsRequest = request.decode()?;
    let result = AclCreationResult::default().with_error_code(DISABLED).with_error_message(message());
    let results = vec![result; requested.creations.len()];
    Ok(request.respond(&CreateAclsResponse::default().with_results(results)))
}

pub(super) fn delete(request: &Request) -> Result<Response, CloseReason> {
    let requested: DeleteAclsRequest = request.decode()?;
    let result = DeleteAclsFilterResult::default().with_error_code(DISABLED).with_error_message(message());
    let results = vec![result; requested.filters.len()];
    Ok(request.respond(&DeleteAclsResponse::default().with_filter_results(results)))
}
