//! SwitchBackend (key 32005), forwarded to the active controller.

use super::{
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::ControllerResponse,
};
use crate::{
    controller::RequestError,
    metadata::version::MetadataVersion,
    protocol::{
        apis::{
            ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait,
        },
        errors::ErrorCode,
        generations::{SwitchBackendRequest, SwitchBackendResponse},
    },
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::SWITCH_BACKEND,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<SwitchBackendRequest>(),
};

impl Forwarded for SwitchBackendRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Generations);

    async fn serve(_: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        request.respond(Err(RequestError::new(ErrorCode::INVALID_REQUEST, "This node has only one backend.")))
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        SwitchBackendResponse::failed(error.code, &error.message)
    }
}
