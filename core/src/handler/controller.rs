//! Requests of brokers to the active controller (keys 56, 58, 62, 63, 67), served on the controller listener after a
//! Hello.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Handlers,
    request::{CloseReason, ConnectionContext, PendingResponse, Pipelining, Request, Response},
};
use crate::{
    broker::controller::service::{self, ControllerRequest, Peer, ServeError},
    protocol::{
        apis::ApiKey,
        bodies::{
            self, AllocateProducerIdsRequest, AlterPartitionRequest, BrokerHeartbeatRequest,
            BrokerRegistrationRequest, EnvelopeRequest, RequestBody,
        },
        errors::ErrorCode,
        header::InternalFields,
        internal::{ConnectionPurpose, HelloRequest},
        response_errors::ResponseErrors,
    },
};

pub(super) fn begin(
    handlers: &Arc<Handlers>,
    context: &ConnectionContext,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let peer =
        peer(context).ok_or_else(|| CloseReason(format!("{} without a preceding Hello", request.api.key)))?;
    let broker = handlers.broker.clone();
    let response = async move {
        let (key, version) = (request.api.key, request.version);
        let controller_request = ControllerRequest { key, version, body: request.body.clone() };
        let served = service::serve(&broker, &peer, controller_request, &request.internal_fields).await;
        let (body, internal_fields) = match served {
            Ok(response) => response,
            Err(ServeError::NotController) => {
                match service::error_response(key, version, ErrorCode::NOT_CONTROLLER) {
                    Some(body) => (body, InternalFields::default()),
                    None => return Response::Close(CloseReason(ServeError::NotController.to_string())),
                }
            }
            Err(error) => return Response::Close(CloseReason(error.to_string())),
        };
        let mut frame = request.begin_response(&internal_fields);
        frame.buffer().extend_from_slice(&body);
        count_errors(&request, body.freeze());
        Response::Frame(frame)
    };
    Ok(PendingResponse::pipelined(response, Pipelining::Controller))
}

/// Counts the errors of a response that the controller has encoded.
fn count_errors(request: &Request, body: Bytes) {
    fn count<R: RequestBody<Response: ResponseErrors>>(request: &Request, body: Bytes) {
        if let Ok(response) = bodies::decode_response::<R>(body, request.version) {
            request.timer.count_errors(&response);
        }
    }
    match request.api.key {
        ApiKey::ALLOCATE_PRODUCER_IDS => count::<AllocateProducerIdsRequest>(request, body),
        ApiKey::ALTER_PARTITION => count::<AlterPartitionRequest>(request, body),
        ApiKey::BROKER_HEARTBEAT => count::<BrokerHeartbeatRequest>(request, body),
        ApiKey::BROKER_REGISTRATION => count::<BrokerRegistrationRequest>(request, body),
        ApiKey::ENVELOPE => count::<EnvelopeRequest>(request, body),
        _ => {}
    }
}

/// Reports a closed connection to the active controller, which may fence the broker.
pub(super) fn connection_closed(handlers: &Handlers, context: &ConnectionContext) {
    if let Some(peer) = peer(context) {
        service::connection_lost(&handlers.broker, &peer);
    }
}

fn peer(context: &ConnectionContext) -> Option<Peer> {
    let HelloRequest { node, incarnation, purpose, .. } = context.hello.get()?;
    (*purpose == ConnectionPurpose::Controller).then_some(Peer { node: *node, incarnation: *incarnation })
}
