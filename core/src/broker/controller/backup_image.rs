//! BackupImage (key 32004) on the active controller: returns the index that a backup must contain. The client's broker adds
//! its own image, so that no heartbeat waits behind one.

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    generations::{BackupImageRequest, ImageResponse},
};

use super::{
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::{ControllerResponse, not_controller},
};
use crate::{controller::RequestError, metadata::version::MetadataVersion};

pub(crate) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::BACKUP_IMAGE,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<BackupImageRequest>(),
};

impl Forwarded for BackupImageRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Generations);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let is_active = client.is_active_controller().await;
        let image = client.context.server.node.image_arc();
        // After a barrier this log keeps its quorum, but the next one acknowledges the changes.
        if !is_active || image.barrier().is_some() {
            return request.respond(Err(not_controller()));
        }
        let index = image.index;
        client.audit_change(&format!("backup of the metadata at index {index}"));
        request.respond(Ok((index, ImageResponse { index: index.0, ..ImageResponse::default() })))
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        ImageResponse::failed(error.code, &error.message)
    }
}
