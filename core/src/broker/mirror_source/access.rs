//! The ACLs and quotas of a source.

use quorate_protocol::{
    bodies::{
        DescribeAclsRequest, DescribeClientQuotasRequest, describe_acls_response::DescribeAclsResource,
        describe_client_quotas_response::EntryData, text,
    },
    errors::ErrorCode,
};

use super::{client::SourceClient, error::SourceError};

/// The code with which a filter matches every value of an enum.
const ANY: i8 = 1;

impl SourceClient {
    pub(crate) async fn acls(&self) -> Result<Vec<DescribeAclsResource>, SourceError> {
        let response = self.call(&self.any_broker().await?, &all_acls()).await?;
        check(response.error_code).map(|()| response.resources)
    }

    /// Needs no permission.
    pub(crate) async fn lacks_authorizer(&self) -> bool {
        // No ACL has an empty principal.
        let request = all_acls().with_principal_filter(Some(text("")));
        let response = async { self.call(&self.any_broker().await?, &request).await }.await;
        response.is_ok_and(|response| ErrorCode(response.error_code) == ErrorCode::SECURITY_DISABLED)
    }

    pub(crate) async fn quotas(&self) -> Result<Vec<EntryData>, SourceError> {
        let response = self.call(&self.any_broker().await?, &DescribeClientQuotasRequest::default()).await?;
        check(response.error_code)?;
        response.entries.ok_or(SourceError::Code(ErrorCode::UNKNOWN_SERVER_ERROR))
    }
}

fn all_acls() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

fn check(code: i16) -> Result<(), SourceError> {
    if ErrorCode(code).is_none() { Ok(()) } else { Err(SourceError::Code(ErrorCode(code))) }
}
