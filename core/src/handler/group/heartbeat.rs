//! Heartbeat: keeps a member of a classic group in it, and reports that a rebalance has begun.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{HeartbeatRequest, HeartbeatResponse},
    errors::ErrorCode,
};

use super::{coordinator::Group, member};
use crate::{
    coordinator::group::request::Heartbeat,
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::Operation,
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::HEARTBEAT,
    versions: 0..=4,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group"),
    // A member that commits often must not lose its session.
    pipelining: Pipelining::OffsetCommit,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: HeartbeatRequest = request.decode()?;
    let group = match request.caller.check(Operation::Read, Group::new(&requested.group_id)) {
        Ok(group) => group,
        Err(error) => return Ok(request.ready(&HeartbeatResponse::default().with_error_code(error.0))),
    };
    let heartbeat = Heartbeat {
        group: group.id(),
        identity: member::identity(&requested.member_id, requested.group_instance_id.as_ref()),
        generation: requested.generation_id,
    };
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let error = match handlers.call_named_group(&group, heartbeat).await {
            // All sessions begin when the coordinator is loaded, so that no heartbeat is missed.
            Ok(()) | Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => {
                handlers.broker.record_member_heartbeat();
                ErrorCode::NONE
            }
            Err(ErrorCode::REBALANCE_IN_PROGRESS) => {
                handlers.broker.record_member_heartbeat();
                ErrorCode::REBALANCE_IN_PROGRESS
            }
            Err(error) => error,
        };
        request.respond(&HeartbeatResponse::default().with_error_code(error.0))
    }))
}
