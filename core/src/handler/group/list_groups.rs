//! ListGroups: the groups whose coordinator is on this node. Clients ask every broker.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        GroupId, ListGroupsRequest, ListGroupsResponse, StrBytes, list_groups_response::ListedGroup, text,
    },
    errors::ErrorCode,
};

use crate::{
    coordinator::group::request::ListGroups,
    handler::{
        handlers::{Handler, Handlers},
        internal_topic::InternalTopic,
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::{Cluster, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::LIST_GROUPS,
    versions: 0..=5,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the group or cluster"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: ListGroupsRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let response = match list(&handlers, &requested, request.version).await {
            Ok(mut groups) => {
                if !request.caller.may(Operation::Describe, Cluster) {
                    groups.retain(|group| request.caller.may(Operation::Describe, &group.group_id));
                }
                ListGroupsResponse::default().with_groups(groups)
            }
            Err(error) => ListGroupsResponse::default().with_error_code(error.0),
        };
        request.respond(&response)
    }))
}

async fn list(
    handlers: &Handlers,
    requested: &ListGroupsRequest,
    version: i16,
) -> Result<Vec<ListedGroup>, ErrorCode> {
    let broker = &handlers.broker;
    let list_partition = |index| broker.call_group_partition(index, ListGroups);
    let groups = InternalTopic::Offsets.list_led_partitions(broker, list_partition).await?;
    let matches = |filter: &[StrBytes], value: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(value))
    };
    let groups = groups.into_iter().filter(|group| {
        // Kafka's filter spells this state of streams groups differently.
        let has_state = matches(&requested.states_filter, group.state)
            || (group.state == "NotReady" && matches(&requested.states_filter, "not_ready"));
        has_state && matches(&requested.types_filter, group.group_type)
    });
    let listed = groups.map(|group| {
        let mut listed = ListedGroup::default()
            .with_group_id(GroupId(text(&*group.group)))
            .with_protocol_type(text(&*group.protocol_type));
        if version >= 4 {
            listed.group_state = text(group.state);
        }
        if version >= 5 {
            listed.group_type = text(group.group_type);
        }
        listed
    });
    Ok(listed.collect())
}
