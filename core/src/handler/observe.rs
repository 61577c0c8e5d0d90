//! Observe (key 32001): sends the committed metadata log to brokers that are not voters.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    internal::ConnectionPurpose,
    observe::ObserveRequest,
};

use super::{
    handlers::{Handler, Handlers},
    password_hashes::may_read_log,
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::broker;

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::OBSERVE,
    versions: 0..=0,
    listeners: ListenerPurposes::CONTROLLER,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Deferred(begin), denied),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let is_identified = context.hello.get().is_some_and(|hello| hello.purpose == ConnectionPurpose::Observe);
    if !is_identified {
        return Err(CloseReason(format!("{} without a preceding Hello", request.api.key)));
    }
    if !may_read_log(handlers, context) {
        return denied(&request).map(PendingResponse::Ready);
    }
    let requested = ObserveRequest::decode(&request.body)?;
    let broker = handlers.broker.clone();
    Ok(PendingResponse::later(async move {
        match broker::observe(&broker, &requested).await {
            Some(response) => request.respond_raw(&response, |buffer| response.encode(buffer)),
            None => Response::Close(CloseReason("the metadata log is not started".to_owned())),
        }
    }))
}

fn denied(_: &Request) -> Result<Response, CloseReason> {
    // The response has no error code.
    Err(CloseReason("the principal lacks ClusterAction on the cluster".to_owned()))
}
