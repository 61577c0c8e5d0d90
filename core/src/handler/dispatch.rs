//! Checks a request against the declaration of its API, and passes it to the handler.

use std::sync::Arc;

use super::{
    api_versions, controller, forwarding,
    handlers::{Handler, Handlers, Route},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
    startup,
};
use crate::protocol::{
    apis::{ApiKey, StartupWait},
    frame::Frame,
    header,
    primitives::Reader,
};

/// Begins a request. Everything that depends on the order of requests is complete when this returns.
pub(super) fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    frame: Frame,
) -> PendingResponse {
    dispatch(handlers, context, frame)
        .unwrap_or_else(|reason| PendingResponse::Ready(Response::Close(reason)))
}

fn dispatch(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    frame: Frame,
) -> Result<PendingResponse, CloseReason> {
    let Frame { bytes, memory } = frame;
    let peek = header::read_prefix(&bytes)?;
    let unserved =
        || CloseReason(format!("{} version {} is not supported on this listener", peek.key, peek.version));
    let route @ Route { api, .. } = handlers.route(peek.key).ok_or_else(unserved)?;
    if !api.listeners.intersects(context.purposes) {
        return Err(unserved());
    }
    if !api.serves(peek.version) {
        if peek.key == ApiKey::API_VERSIONS {
            return Ok(PendingResponse::Ready(api_versions::unsupported(api, peek.correlation_id)));
        }
        return Err(unserved());
    }
    let bytes = bytes.freeze();
    let mut reader = Reader::new(&bytes);
    let (header, _) = header::decode_request(&mut reader).map_err(|error| CloseReason(error.to_string()))?;
    let timer = handlers.request_metrics.begin(api, header.version, context.hello.get().is_some());
    let request = Request {
        api,
        version: header.version,
        correlation_id: header.correlation_id,
        internal_fields: header.internal_fields,
        body: bytes.slice(reader.position()..),
        frame: bytes,
        memory,
        timer: timer.ok_or_else(unserved)?,
    };
    if route.startup == StartupWait::Image && startup::must_wait(&handlers.broker, context) {
        let (handlers, context) = (handlers.clone(), context.clone());
        return Ok(PendingResponse::cancellable(async move {
            let waited = startup::wait(&handlers.broker, &context).await;
            match waited.and_then(|()| handle(&handlers, &context, route, request)) {
                Ok(PendingResponse::Ready(response)) => response,
                Ok(PendingResponse::Waiting { response, .. }) => response.await,
                Err(reason) => Response::Close(reason),
            }
        }));
    }
    let named = |CloseReason(reason)| CloseReason(format!("{} version {}: {reason}", peek.key, peek.version));
    handle(handlers, context, route, request).map_err(named)
}

fn handle(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    route: &Route,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    match route.handler {
        Handler::Immediate(respond) => respond(handlers, context, &request).map(PendingResponse::Ready),
        Handler::Deferred(begin) => begin(handlers, context, request),
        Handler::Forwarded(handler) => forwarding::begin(handlers, context, request, handler, route.startup),
        Handler::Controller(handler) => controller::begin(handlers, context, request, handler),
    }
}
