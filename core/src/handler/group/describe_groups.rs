//! DescribeGroups: the state and members of classic groups.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeGroupsRequest, DescribeGroupsResponse, GroupId, WithNulls as _,
        describe_groups_response::{DescribedGroup, DescribedGroupMember},
        text,
    },
    errors::ErrorCode,
};

use super::coordinator::Group;
use crate::{
    controller::distinct,
    coordinator::group::request::DescribeGroup,
    handler::{
        authorized_operations,
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::{Caller, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_GROUPS,
    versions: 0..=6,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the group"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version with an error for unknown groups (KIP-1043). Before, they are in the state Dead.
const GROUP_ID_NOT_FOUND: i16 = 6;

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeGroupsRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let mut groups = Vec::with_capacity(requested.groups.len());
        for group in distinct(requested.groups, Clone::clone) {
            let mut described = describe(&handlers, &request.caller, group, request.version).await;
            if request.version >= 3 && described.error_code == 0 {
                described.authorized_operations = authorized_operations::of(
                    &request.caller,
                    &described.group_id,
                    requested.include_authorized_operations,
                );
            }
            groups.push(described);
        }
        request.respond(&DescribeGroupsResponse::default().with_groups(groups))
    }))
}

async fn describe(handlers: &Handlers, caller: &Caller, id: GroupId, version: i16) -> DescribedGroup {
    let found = match caller.check(Operation::Describe, Group::new(&id)) {
        Ok(group) => handlers.call_group(&group, DescribeGroup { group: group.id() }).await,
        Err(error) => Err(error),
    };
    let described = DescribedGroup::with_nulls();
    let group = match found {
        Ok(group) => group,
        Err(ErrorCode::GROUP_ID_NOT_FOUND) if version < GROUP_ID_NOT_FOUND => {
            return described.with_group_id(id).with_group_state(text("Dead"));
        }
        Err(ErrorCode::GROUP_ID_NOT_FOUND) => {
            let message = format!("Group {} not found.", &**id);
            return described
                .with_group_id(id)
                .with_group_state(text("Dead"))
                .with_error_code(ErrorCode::GROUP_ID_NOT_FOUND.0)
                .with_error_message(Some(text(message)));
        }
        Err(error) => return described.with_group_id(id).with_error_code(error.0),
    };
    let members = group.members.into_iter().map(|member| {
        DescribedGroupMember::default()
            .with_member_id(text(&*member.member))
            .with_group_instance_id(member.instance.map(|instance| text(&*instance)))
            .with_client_id(text(&*member.client_id))
            .with_client_host(text(&*member.client_host))
            .with_member_metadata(member.metadata)
            .with_member_assignment(member.assignment)
    });
    described
        .with_group_id(id)
        .with_group_state(text(group.state))
        .with_protocol_type(text(&*group.protocol_type))
        .with_protocol_data(text(&*group.protocol))
        .with_members(members.collect())
}
