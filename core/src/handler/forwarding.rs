//! Forwards requests that change metadata to the active controller. The response is sent once this broker's image
//! contains the changes, so that a client reads here what it has written here.

use std::{sync::Arc, time::Duration};

use super::{
    Handlers,
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
    startup,
};
use crate::{
    broker::{ClientIdentity, ForwardError},
    protocol::{
        apis::{ApiKey, ListenerPurposes},
        bodies::RequestBody,
        primitives::Malformed,
        response_errors::ResponseErrors,
    },
    runtime::Moment,
};

/// Limits the timeout that a client can request, because a waiting request blocks its connection.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(300);

/// A request that this broker forwards.
pub(super) trait Forwarded: RequestBody {
    /// Decodes the body. An API may have versions that the generated codec lacks, if they leave the response unchanged.
    fn read(request: &Request) -> Result<Self, Malformed> {
        request.decode()
    }

    /// The response to a request that was not forwarded, or has no response from the controller.
    fn error_response(&self, error: &ForwardError) -> Self::Response;

    /// The request's own timeout in ms; `None` if it has no such field.
    fn timeout_ms(&self) -> Option<i32> {
        None
    }

    /// Converts a request of an older version to the newest one.
    #[must_use]
    fn upgrade(self) -> Self {
        self
    }

    /// Converts a response of the newest version to `version`.
    #[must_use]
    fn downgrade(&self, response: Self::Response, _version: i16) -> Self::Response {
        response
    }
}

/// Begins a request that the active controller serves.
pub(super) fn begin<R: Forwarded + Send + Sync + 'static>(
    handlers: &Arc<Handlers>,
    context: &ConnectionContext,
    request: Request,
) -> Result<PendingResponse, CloseReason>
where
    R::Response: Send + ResponseErrors,
{
    let body = R::read(&request)?.upgrade();
    let (broker, client) = (handlers.broker.clone(), client_identity(context));
    let deadline = match body.timeout_ms() {
        Some(timeout_ms) => handlers.deadline(timeout_ms),
        None => broker.runtime.clock.now().plus(broker.config.timings.request),
    };
    // Forwarded at once, these reach a new controller before it has unfenced any broker, and that error is not retriable.
    let places_replicas = matches!(request.api.key, ApiKey::CREATE_TOPICS | ApiKey::CREATE_PARTITIONS);
    let needs_broker = places_replicas && !context.purposes.intersects(ListenerPurposes::CONTROLLER);
    Ok(PendingResponse::later(async move {
        if needs_broker {
            startup::wait_until_unfenced(&broker, deadline.since(broker.runtime.clock.now())).await;
        }
        let forwarded = if needs_broker && !broker.was_unfenced() {
            Err(ForwardError::StillFenced)
        } else {
            broker.forward(&body, &client, deadline).await
        };
        let response = forwarded.unwrap_or_else(|error| body.error_response(&error));
        request.respond_up_to(&body.downgrade(response, request.version), R::VERSIONS.max)
    }))
}

impl Handlers {
    /// The time at which a request with a timeout of `timeout_ms` must have a response.
    pub(super) fn deadline(&self, timeout_ms: i32) -> Moment {
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)).min(WAIT_MAX);
        self.broker.runtime.clock.now().plus(timeout)
    }
}

/// The client as the controller sees it. Without authentication, every client is anonymous.
pub(super) fn client_identity(context: &ConnectionContext) -> ClientIdentity {
    ClientIdentity { principal: "User:ANONYMOUS".to_owned(), address: context.peer.ip() }
}
