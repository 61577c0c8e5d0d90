//! UnregisterController (KIP-1312). The metadata has no registrations of controllers, so nothing remains of one that has
//! left the quorum. The request changes nothing, and succeeds if that is the case.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    newer_bodies,
};

use super::{
    describe_quorum,
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{ids::NodeId, security::authorizer::denial_message};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::UNREGISTER_CONTROLLER,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Deferred(begin), denied),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let node = newer_bodies::decode_unregister_controller(&request.body)?;
    let broker = handlers.broker.clone();
    Ok(PendingResponse::later(async move {
        let (error, message) = match check_removed(&describe_quorum::controllers(&broker).await, node) {
            Ok(()) => (ErrorCode::NONE, None),
            Err((error, message)) => (error, Some(message)),
        };
        request.respond_raw(&error, |buffer| {
            newer_bodies::encode_unregister_controller(buffer, error, message.as_deref())
        })
    }))
}

fn check_removed(
    controllers: &describe_quorum::Controllers,
    node: NodeId,
) -> Result<(), (ErrorCode, String)> {
    if controllers.active == NodeId::NONE || controllers.members.is_empty() {
        let message = "No active controller has responded. Repeat the request when the quorum has a leader.";
        return Err((ErrorCode::REQUEST_TIMED_OUT, message.to_owned()));
    }
    if controllers.members.iter().any(|member| member.node == node) {
        let message =
            format!("Controller {node} is a member of the quorum. Remove it from the voters first.");
        return Err((ErrorCode::INVALID_REQUEST, message));
    }
    Ok(())
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    let error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Ok(request.respond_raw(&error, |buffer| {
        newer_bodies::encode_unregister_controller(buffer, error, Some(denial_message(error)));
    }))
}
