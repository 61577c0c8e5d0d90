//! Checks a request against the declaration of its API, and passes it to the handler.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Permission, StartupWait},
    frame::Frame,
    header,
    primitives::Reader,
};

use super::{
    api_versions, controller, forwarding,
    handlers::{Handler, Handlers, Route},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
    startup,
};
use crate::{broker::Broker, security::authorizer::Caller};

/// Begins a request. Everything that depends on the order of requests is complete when this returns, unless it returns
/// [`PendingResponse::Appending`].
pub(super) fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    frame: Frame,
) -> PendingResponse {
    dispatch(handlers, context, frame)
        .unwrap_or_else(|reason| PendingResponse::Ready(Response::Close(reason)))
}

/// Decodes the header of a request that the listener serves. Its caller has no permission yet.
pub(super) fn decode(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    frame: Frame,
) -> Result<(&'static Route, Request), CloseReason> {
    let Frame { bytes, memory } = frame;
    let peek = header::read_prefix(&bytes)?;
    let unserved =
        || CloseReason(format!("{} version {} is not supported on this listener", peek.key, peek.version));
    let route @ Route { api, .. } = handlers.route(peek.key).ok_or_else(unserved)?;
    if !api.listeners.intersects(context.purposes) || !api.serves(peek.version) {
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
        caller: Caller::default(),
        body: bytes.slice(reader.position()..),
        frame: bytes,
        memory,
        timer: timer.ok_or_else(unserved)?,
    };
    Ok((route, request))
}

fn dispatch(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    frame: Frame,
) -> Result<PendingResponse, CloseReason> {
    let peek = header::read_prefix(&frame.bytes)?;
    if peek.key == ApiKey::API_VERSIONS
        && let Some(route) = handlers.route(peek.key).filter(|route| !route.api.serves(peek.version))
    {
        return Ok(PendingResponse::Ready(api_versions::unsupported(&route.api, peek.correlation_id)));
    }
    let (route, mut request) = decode(handlers, context, frame)?;
    match caller(&handlers.broker, context, route) {
        Ok(caller) if !waits_for_image(&handlers.broker, context, route) => request.caller = caller,
        _ => {
            let waiting = handle_when_loaded(handlers.clone(), context.clone(), route, request);
            return Ok(PendingResponse::cancellable(async { waiting.await.unwrap_or_else(Response::Close) }));
        }
    }
    let named = |CloseReason(reason)| CloseReason(format!("{} version {}: {reason}", peek.key, peek.version));
    handle(handlers, context, route, route.handler, request).map_err(named)
}

fn caller(broker: &Broker, context: &ConnectionContext, route: &Route) -> Result<Caller, CloseReason> {
    if broker.security.authorizer().is_none() {
        return Ok(Caller::unrestricted());
    }
    if route.permission == Permission::Open {
        return Ok(Caller::default());
    }
    let principal =
        context.principal().ok_or_else(|| CloseReason("a request before the login".to_owned()))?;
    broker.caller(principal, context.peer.ip(), route.api.key).map_err(|error| CloseReason(error.to_string()))
}

fn waits_for_image(broker: &Broker, context: &ConnectionContext, route: &Route) -> bool {
    route.startup == StartupWait::Image && startup::must_wait(broker, context)
}

/// Serves a request that has arrived before the metadata that it needs.
async fn handle_when_loaded(
    handlers: Arc<Handlers>,
    context: Arc<ConnectionContext>,
    route: &Route,
    mut request: Request,
) -> Result<Response, CloseReason> {
    let broker = &handlers.broker;
    if caller(broker, &context, route).is_err() {
        startup::wait_for_acls(broker).await;
    }
    request.caller = caller(broker, &context, route)?;
    if waits_for_image(broker, &context, route) {
        startup::wait(broker, &context).await?;
    }
    Ok(handle(&handlers, &context, route, route.handler, request)?.complete().await)
}

fn handle(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    route: &Route,
    handler: Handler,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    match handler {
        Handler::Immediate(respond) => respond(handlers, context, &request).map(PendingResponse::Ready),
        Handler::Deferred(begin) => begin(handlers, context, request),
        Handler::Guarded(handler, denied) => match request.caller.check_declared(route.permission) {
            Ok(()) => handle(handlers, context, route, *handler, request),
            Err(_) => denied(&request).map(PendingResponse::Ready),
        },
        // The active controller checks the permission, with the newest ACLs.
        Handler::Forwarded(handler) => forwarding::begin(handlers, context, request, handler, route.startup),
        Handler::Controller(handler) => match request.caller.check_declared(route.permission) {
            Ok(()) => controller::begin(handlers, context, request, handler),
            Err(error) => Ok(PendingResponse::Ready(request.respond(&*(handler.failed)(error).body))),
        },
    }
}
