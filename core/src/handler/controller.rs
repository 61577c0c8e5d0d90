//! Requests of brokers to the active controller, served on the controller listener after a Hello.

use quorate_protocol::{
    apis::Pipelining,
    errors::ErrorCode,
    internal::{ConnectionPurpose, HelloRequest},
};

use super::{
    handlers::Handlers,
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::broker::controller::{
    broker_request::BrokerRequestHandler,
    service::{self, ControllerRequest, Peer, ServeError},
};

pub(super) fn begin(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: Request,
    handler: BrokerRequestHandler,
) -> Result<PendingResponse, CloseReason> {
    let peer =
        peer(context).ok_or_else(|| CloseReason(format!("{} without a preceding Hello", request.api.key)))?;
    let broker = handlers.broker.clone();
    let response = async move {
        let (key, version) = (request.api.key, request.version);
        let controller_request = ControllerRequest { key, version, body: request.body.clone() };
        let response =
            match broker.serve_as_controller(&peer, &controller_request, &request.internal_fields).await {
                Ok(response) => response,
                Err(ServeError::NotController) => (handler.failed)(ErrorCode::NOT_CONTROLLER),
                Err(error) => return Response::Close(CloseReason(error.to_string())),
            };
        request.respond_with(&*response.body, &response.internal_fields())
    };
    Ok(PendingResponse::pipelined(response, Pipelining::Controller))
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
