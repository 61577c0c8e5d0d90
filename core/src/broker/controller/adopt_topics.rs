//! AdoptTopics (key 32008) on the active controller: applies the adoption of one topic, which the client's broker has planned.

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    lost_topics::{AdoptTopicsRequest, AdoptTopicsResponse},
};

use super::{
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::ControllerResponse,
    upgrade::finalize_mirror_version,
};
use crate::{
    controller::RequestError,
    ids::{LogIndex, TopicId},
    metadata::{
        Command,
        version::{MIRROR_VERSION, MetadataVersion, has_mirror_version},
    },
};

pub(crate) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::ADOPT_TOPICS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<AdoptTopicsRequest>(),
};

impl Forwarded for AdoptTopicsRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Adoptions);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        request.respond(apply(client, request).await.map(|index| (index, AdoptTopicsResponse::default())))
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        AdoptTopicsResponse::failed(error.code, &error.message)
    }
}

async fn apply(client: &ClientRequest<'_>, request: &AdoptTopicsRequest) -> Result<LogIndex, RequestError> {
    let Ok(Command::AdoptPartitions(command)) = Command::from_entry(&request.command) else {
        return Err(RequestError::new(ErrorCode::INVALID_REQUEST, "The request has no adoption."));
    };
    let is_retired = |id| client.context.image.tiered.is_restorable(TopicId(id));
    if command.first == 0 && command.topic.map(Into::into).is_some_and(is_retired) {
        require_resumed_tiering(client).await?;
    }
    let change = format!("adoption of topic {} from partition {} on", command.name, command.first);
    let (index, _) = client.apply_command(0, Ok(Command::AdoptPartitions(command))).await?;
    client.audit_change(&change);
    Ok(index)
}

/// Without [`MIRROR_VERSION`], an adoption leaves the prefix of a deleted topic retired, and its replicas drop their remote records.
async fn require_resumed_tiering(client: &ClientRequest<'_>) -> Result<(), RequestError> {
    let server = client.context.server;
    finalize_mirror_version(server, client.context.controller.epoch).await;
    if has_mirror_version(&server.node.image()) {
        return Ok(());
    }
    let message = format!(
        "its records in the bucket return only with {}: upgrade all nodes, run 'quorate feature upgrade', and adopt again. \
         'quorate topic restore' returns the uploaded records alone",
        MIRROR_VERSION.0
    );
    Err(RequestError::new(ErrorCode::INVALID_REQUEST, message))
}
