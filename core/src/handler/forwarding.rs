//! Forwards requests that change metadata to the active controller. The response is sent once this broker's image
//! contains the changes, so that a client reads here what it has written here.

use quorate_protocol::{
    apis::{ApiKey, ListenerPurposes, StartupWait},
    bodies::CreatePartitionsRequest,
    errors::ErrorCode,
};

use super::{
    handlers::Handlers,
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
    startup, tiering_off,
};
use crate::{
    broker::{
        Broker, ForwardError,
        controller::{
            forwarded::ForwardedHandler,
            requester::{BrokerAccess, Requester},
        },
    },
    controller::{RequestError, no_authorizer},
    metadata::settings::is_cleanup_paused,
    security::Principal,
};

/// Begins a request that the active controller serves.
pub(super) fn begin(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: Request,
    handler: ForwardedHandler,
    wait: StartupWait,
) -> Result<PendingResponse, CloseReason> {
    let body = (handler.read)(request.body.clone(), request.version)?;
    if handler.needs_authorizer && handlers.broker.security.authorizer().is_none() {
        return Ok(PendingResponse::Ready(request.respond(&*body.failed(&no_authorizer(), request.version))));
    }
    let broker = handlers.broker.clone();
    let (client_id, version) = (request.client_id().into_owned(), Some(request.version));
    let requester = Requester { client_id, version, ..requester(handlers, context) };
    let deadline = match body.timeout_ms() {
        Some(timeout_ms) => handlers.deadline(timeout_ms),
        None => broker.runtime.clock.now().plus(broker.config.timings.request),
    };
    let needs_broker =
        wait == StartupWait::Unfenced && !context.purposes.intersects(ListenerPurposes::CONTROLLER);
    Ok(PendingResponse::later(async move {
        if let Err(error) = check_with_brokers(&broker, &request).await {
            return request.respond_up_to(&*body.failed(&error, request.version), body.newest_version());
        }
        let forwarded = async {
            if needs_broker {
                startup::wait_until_unfenced(&broker, deadline.since(broker.runtime.clock.now())).await;
                if !broker.was_unfenced() {
                    return Err(ForwardError::StillFenced);
                }
            }
            let encoded = broker.forward_encoded(&body.to_controller()?, &requester, deadline).await?;
            Ok(body.response(encoded, request.version)?)
        };
        let response =
            forwarded.await.unwrap_or_else(|error| body.failed(&request_error(&error), request.version));
        request.respond_up_to(&*response, body.newest_version())
    }))
}

/// The checks that need the logs of brokers.
async fn check_with_brokers(broker: &Broker, request: &Request) -> Result<(), RequestError> {
    if let Some(Ok(requested)) = (request.api.key == ApiKey::ALTER_CONFIGS).then(|| request.decode()) {
        tiering_off::check_replacement(broker, &request.caller, &requested).await?;
    }
    check_lost_partitions(broker, request).await
}

/// Rejects CreatePartitions for a topic whose lost partitions have logs: they could not be adopted afterwards.
async fn check_lost_partitions(broker: &Broker, request: &Request) -> Result<(), RequestError> {
    let is_guarded = request.api.key == ApiKey::CREATE_PARTITIONS && is_cleanup_paused(&broker.image());
    let Some(Ok(requested)) = is_guarded.then(|| request.decode::<CreatePartitionsRequest>()) else {
        return Ok(());
    };
    if !broker.hides_lost_logs(requested.topics.iter().map(|topic| topic.name.to_string()).collect()).await {
        return Ok(());
    }
    let message = "brokers may have logs of further partitions from before the loss of metadata: start all brokers and run \
                   'quorate topic adopt' first, or end the pause with 'quorate consensus resume-cleanup'";
    Err(RequestError::new(ErrorCode::POLICY_VIOLATION, message))
}

/// The error for the client of a request that was not forwarded.
pub(super) fn request_error(error: &ForwardError) -> RequestError {
    RequestError::new(error.code(), error.to_string())
}

/// The peer of a connection as the controller sees it.
pub(super) fn requester(handlers: &Handlers, context: &ConnectionContext) -> Requester {
    let principal = context.principal().cloned().unwrap_or_else(Principal::anonymous);
    let client_id = context.client_id().unwrap_or_default().to_owned();
    let access = BrokerAccess::of(&handlers.broker.security, &principal);
    Requester { client_id, ..Requester::new(principal, context.peer.ip(), access) }
}
