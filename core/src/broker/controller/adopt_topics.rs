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
};
use crate::{
    controller::RequestError,
    ids::LogIndex,
    metadata::{Command, version::MetadataVersion},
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
    let change = format!("adoption of topic {} from partition {} on", command.name, command.first);
    let (index, _) = client.apply_command(0, Ok(Command::AdoptPartitions(command))).await?;
    client.audit_change(&change);
    Ok(index)
}
