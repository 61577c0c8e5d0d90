//! LeaveGroup: removes members from a classic group, several from version 3 on (KIP-345).

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        LeaveGroupRequest, LeaveGroupResponse, leave_group_request::MemberIdentity,
        leave_group_response::MemberResponse,
    },
    errors::ErrorCode,
};

use super::{coordinator::Group, member};
use crate::{
    coordinator::group::request::LeaveGroup,
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::Operation,
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::LEAVE_GROUP,
    versions: 0..=5,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version with several members.
const MEMBERS: i16 = 3;

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: LeaveGroupRequest = request.decode()?;
    let group = match request.caller.check(Operation::Read, Group::new(&requested.group_id)) {
        Ok(group) => group,
        Err(error) => return Ok(request.ready(&LeaveGroupResponse::default().with_error_code(error.0))),
    };
    let members = if request.version >= MEMBERS {
        requested.members
    } else {
        vec![MemberIdentity::default().with_member_id(requested.member_id).with_group_instance_id(None)]
    };
    let identities =
        members.iter().map(|member| member::identity(&member.member_id, member.group_instance_id.as_ref()));
    let leave = LeaveGroup { group: group.id(), members: identities.collect() };
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let results = match handlers.call_named_group(&group, leave).await {
            // An unknown group has none of the members.
            Err(ErrorCode::UNKNOWN_MEMBER_ID) => Ok(vec![ErrorCode::UNKNOWN_MEMBER_ID; members.len()]),
            results => results,
        };
        request.respond(&response(members, results, request.version))
    }))
}

fn response(
    members: Vec<MemberIdentity>,
    results: Result<Vec<ErrorCode>, ErrorCode>,
    version: i16,
) -> LeaveGroupResponse {
    let response = LeaveGroupResponse::default();
    let results = match results {
        Ok(results) => results,
        Err(error) => return response.with_error_code(error.0),
    };
    if version < MEMBERS {
        return response.with_error_code(results.first().map_or(0, |error| error.0));
    }
    let members = members.into_iter().zip(results).map(|(member, error)| {
        MemberResponse::default()
            .with_member_id(member.member_id)
            .with_group_instance_id(member.group_instance_id)
            .with_error_code(error.0)
    });
    response.with_members(members.collect())
}
