//! CreateAcls and DeleteAcls (KIP-140), forwarded to the active controller. A request is one entry of the metadata log, so
//! that no broker applies an ALLOW without the DENY that was sent with it.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
        create_acls_response::AclCreationResult,
        delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl},
        text,
    },
};

use super::{
    client_request::{ClientRequest, PARTS_PER_STEP},
    forwarded::{Forwarded, ForwardedHandler},
    request::{ControllerResponse, unexpected_result},
};
use crate::{
    controller::{RequestError, acls_to_delete, requested_acls},
    ids::LogIndex,
    metadata::{Command, CommandOutput, security::Acl, version::MetadataVersion},
};

pub(super) const CREATE_API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::CREATE_ACLS,
    versions: 1..=3,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<CreateAclsRequest>(),
};

pub(super) const DELETE_API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::DELETE_ACLS,
    versions: 1..=3,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<DeleteAclsRequest>(),
};

impl Forwarded for CreateAclsRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Security);
    const NEEDS_AUTHORIZER: bool = true;

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let created = async {
            let acls = requested_acls(&request.creations)?;
            let (index, _) =
                apply(client, Command::CreateAcls(acls.iter().flatten().collect()), "created").await?;
            let result = |acl: &Result<Acl, _>| {
                acl.as_ref().err().map_or_else(AclCreationResult::default, not_created)
            };
            Ok((index, CreateAclsResponse::default().with_results(acls.iter().map(result).collect())))
        };
        request.respond(created.await)
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        CreateAclsResponse::default().with_results(vec![not_created(error); self.creations.len()])
    }
}

impl Forwarded for DeleteAclsRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Security);
    const NEEDS_AUTHORIZER: bool = true;

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let deleted = async {
            let (acls, filters) = (client.context.image.security.acls.clone(), request.filters.clone());
            let matches = client.on_other_thread(move || acls_to_delete(&acls, &filters)).await??;
            let command = Command::DeleteAcls(matches.iter().flatten().flatten().collect());
            let (index, deleted) = apply(client, command, "deleted").await?;
            // The response is built from the output, because a repeated request finds no matches in the image.
            let filters = request.filters.clone();
            let assign =
                move || acls_to_delete(&deleted.iter().map(|acl| Acl::clone(acl)).collect(), &filters);
            let results = client.on_other_thread(assign).await??.into_iter().map(|result| match result {
                Ok(acls) => DeleteAclsFilterResult::default()
                    .with_error_message(None)
                    .with_matching_acls(acls.into_iter().map(deleted_acl).collect()),
                Err(error) => not_deleted(&error),
            });
            Ok((index, DeleteAclsResponse::default().with_filter_results(results.collect())))
        };
        request.respond(deleted.await)
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        DeleteAclsResponse::default().with_filter_results(vec![not_deleted(error); self.filters.len()])
    }
}

/// Returns the ACLs that the command has changed. A command without changes is committed too: it proves that this
/// controller has planned on the newest ACLs.
async fn apply(
    client: &ClientRequest<'_>,
    command: Command,
    action: &str,
) -> Result<(LogIndex, Arc<[Arc<Acl>]>), RequestError> {
    let (index, CommandOutput::Acls(changed)) = client.apply_command(0, Ok(command)).await? else {
        return Err(unexpected_result());
    };
    // Consensus shares this thread: thousands of log lines at once would cause an election.
    for step in changed.chunks(PARTS_PER_STEP) {
        step.iter().for_each(|acl| client.audit_change(&format!("{action} ACL: {acl}")));
        tokio::task::yield_now().await;
    }
    Ok((index, changed))
}

fn not_created(error: &RequestError) -> AclCreationResult {
    AclCreationResult::default().with_error_code(error.code.0).with_error_message(Some(text(&error.message)))
}

fn not_deleted(error: &RequestError) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default()
        .with_error_code(error.code.0)
        .with_error_message(Some(text(&error.message)))
}

fn deleted_acl(acl: Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type.code())
        .with_resource_name(text(acl.name))
        .with_pattern_type(acl.pattern_type.code())
        .with_principal(text(acl.principal))
        .with_host(text(acl.host.as_str()))
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code())
}
