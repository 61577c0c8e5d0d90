//! SyncGroup: the leader of a classic group sends the assignment, and every member receives its part.

use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{SyncGroupRequest, SyncGroupResponse, WithNulls as _, text},
    errors::ErrorCode,
};

use super::{coordinator::Group, member};
use crate::{
    coordinator::group::request::SyncGroup,
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::Operation,
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::SYNC_GROUP,
    versions: 0..=5,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version in which a member must name its protocol (KIP-559).
const NAMED_PROTOCOL: i16 = 5;

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: SyncGroupRequest = request.decode()?;
    let has_protocol = requested.protocol_type.is_some() && requested.protocol_name.is_some();
    if request.version >= NAMED_PROTOCOL && !has_protocol {
        let response =
            SyncGroupResponse::with_nulls().with_error_code(ErrorCode::INCONSISTENT_GROUP_PROTOCOL.0);
        return Ok(PendingResponse::Ready(request.respond(&response)));
    }
    let group = match request.caller.check(Operation::Read, Group::new(&requested.group_id)) {
        Ok(group) => group,
        Err(error) => return Ok(request.ready(&SyncGroupResponse::with_nulls().with_error_code(error.0))),
    };
    let assignments = requested.assignments.iter();
    let assignments =
        assignments.map(|one| ((*one.member_id).into(), Bytes::copy_from_slice(&one.assignment))).collect();
    let sync = SyncGroup {
        group: group.id(),
        identity: member::identity(&requested.member_id, requested.group_instance_id.as_ref()),
        generation: requested.generation_id,
        protocol_type: requested.protocol_type.as_deref().map(Arc::from),
        protocol: requested.protocol_name.as_deref().map(Arc::from),
        assignments,
    };
    drop(requested);
    let request = request.without_body();
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let response = match handlers.call_named_group(&group, sync).await {
            Ok(synced) => SyncGroupResponse::with_nulls()
                .with_protocol_type(synced.protocol_type.map(|name| text(&*name)))
                .with_protocol_name(synced.protocol.map(|name| text(&*name)))
                .with_assignment(synced.assignment),
            Err(error) => SyncGroupResponse::with_nulls().with_error_code(error.0),
        };
        request.respond(&response)
    }))
}
