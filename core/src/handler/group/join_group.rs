//! JoinGroup: a member of a classic group takes part in a rebalance. The response comes when all members have joined.

use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        JoinGroupRequest, JoinGroupResponse, StrBytes, WithNulls as _,
        join_group_response::JoinGroupResponseMember, text,
    },
    errors::ErrorCode,
};

use super::{coordinator::Group, member};
use crate::{
    coordinator::group::request::{JoinGroup, JoinedGroup, Protocol},
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::Operation,
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::JOIN_GROUP,
    versions: 0..=9,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version in which a new member gets its id before it joins (KIP-394).
const REQUIRES_MEMBER_ID: i16 = 4;
/// The first version in which the protocol of a response can be null.
const NULLABLE_PROTOCOL: i16 = 7;
/// The first version in which the leader can be told to keep the assignment (KIP-814).
const SKIP_ASSIGNMENT: i16 = 9;

/// Clients offer a few protocols. Those of all members are compared in pairs.
const PROTOCOLS_MAX: usize = 100;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: JoinGroupRequest = request.decode()?;
    let group = match request.caller.check(Operation::Read, Group::new(&requested.group_id)) {
        Ok(group) => group,
        Err(error) => {
            return Ok(request.ready(&response(JoinedGroup::failed("".into(), error), request.version)));
        }
    };
    if requested.protocols.len() > PROTOCOLS_MAX {
        let failed =
            JoinedGroup::failed((*requested.member_id).into(), ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        return Ok(PendingResponse::Ready(request.respond(&response(failed, request.version))));
    }
    let join = join_group(&group, &requested, context, &request);
    handlers.broker.record_member_join(&join.group);
    // The request may wait for minutes, and needs none of the frame.
    drop(requested);
    let request = request.without_body();
    let handlers = handlers.clone();
    Ok(PendingResponse::cancellable(async move {
        let member = join.member.clone();
        let joined = handlers.call_named_group(&group, join).await;
        let joined = joined.unwrap_or_else(|error| JoinedGroup::failed(member, error));
        // The leader of a group gets one response in each generation, and another one if it restarts as a static member.
        if joined.error.is_none() && joined.leader == joined.member && !joined.skip_assignment {
            handlers.broker.group_counters().rebalance_completed();
        }
        request.respond(&response(joined, request.version))
    }))
}

/// Copies the request, so that the frame can be freed.
fn join_group(
    group: &Group,
    requested: &JoinGroupRequest,
    context: &ConnectionContext,
    request: &Request,
) -> JoinGroup {
    let session_timeout = member::milliseconds(requested.session_timeout_ms);
    let mut protocols: Vec<Protocol> = Vec::with_capacity(requested.protocols.len());
    for protocol in &requested.protocols {
        // A name counts once, as in Kafka.
        if protocols.iter().all(|known| *known.name != *protocol.name) {
            let metadata = Bytes::copy_from_slice(&protocol.metadata);
            protocols.push(Protocol { name: (*protocol.name).into(), metadata });
        }
    }
    JoinGroup {
        group: group.id(),
        member: (*requested.member_id).into(),
        instance: requested.group_instance_id.as_deref().map(Arc::from),
        client_id: request.client_id().into(),
        client_host: member::client_host(context),
        session_timeout,
        rebalance_timeout: if request.version >= 1 {
            member::milliseconds(requested.rebalance_timeout_ms)
        } else {
            session_timeout
        },
        protocol_type: (*requested.protocol_type).into(),
        protocols,
        requires_member_id: request.version >= REQUIRES_MEMBER_ID,
        supports_skip_assignment: request.version >= SKIP_ASSIGNMENT,
    }
}

fn response(joined: JoinedGroup, version: i16) -> JoinGroupResponse {
    let shared = |name: Option<Arc<str>>| name.map(|name| text(&*name));
    let protocol = match shared(joined.protocol) {
        None if version < NULLABLE_PROTOCOL => Some(StrBytes::default()),
        protocol => protocol,
    };
    let members = joined.members.into_iter().map(|member| {
        JoinGroupResponseMember::default()
            .with_member_id(text(&*member.member))
            .with_group_instance_id(member.instance.map(|instance| text(&*instance)))
            .with_metadata(member.metadata)
    });
    JoinGroupResponse::with_nulls()
        .with_error_code(joined.error.0)
        .with_generation_id(joined.generation)
        .with_protocol_type(shared(joined.protocol_type))
        .with_protocol_name(protocol)
        .with_leader(text(&*joined.leader))
        .with_skip_assignment(joined.skip_assignment)
        .with_member_id(text(&*joined.member))
        .with_members(members.collect())
}
