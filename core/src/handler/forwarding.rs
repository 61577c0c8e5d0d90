//! Forwards requests that change metadata to the active controller. The response is sent once this broker's image
//! contains the changes, so that a client reads here what it has written here.

use super::{
    handlers::Handlers,
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
    startup,
};
use crate::{
    broker::{ClientIdentity, ForwardError, controller::forwarded::ForwardedHandler},
    controller::RequestError,
    protocol::apis::{ListenerPurposes, StartupWait},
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
    let (broker, client) = (handlers.broker.clone(), client_identity(context));
    let deadline = match body.timeout_ms() {
        Some(timeout_ms) => handlers.deadline(timeout_ms),
        None => broker.runtime.clock.now().plus(broker.config.timings.request),
    };
    let needs_broker =
        wait == StartupWait::Unfenced && !context.purposes.intersects(ListenerPurposes::CONTROLLER);
    Ok(PendingResponse::later(async move {
        let forwarded = async {
            if needs_broker {
                startup::wait_until_unfenced(&broker, deadline.since(broker.runtime.clock.now())).await;
                if !broker.was_unfenced() {
                    return Err(ForwardError::StillFenced);
                }
            }
            let encoded = broker.forward_encoded(&body.to_controller()?, &client, deadline).await?;
            Ok(body.response(encoded, request.version)?)
        };
        let response =
            forwarded.await.unwrap_or_else(|error| body.failed(&request_error(&error), request.version));
        request.respond_up_to(&*response, body.newest_version())
    }))
}

/// The error for the client of a request that was not forwarded.
pub(super) fn request_error(error: &ForwardError) -> RequestError {
    RequestError::new(error.code(), error.to_string())
}

/// The client as the controller sees it. Without authentication, every client is anonymous.
pub(super) fn client_identity(context: &ConnectionContext) -> ClientIdentity {
    ClientIdentity { principal: "User:ANONYMOUS".to_owned(), address: context.peer.ip() }
}
