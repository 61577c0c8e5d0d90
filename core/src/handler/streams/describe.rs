//! StreamsGroupDescribe (KIP-1071): the topologies, members and tasks of streams groups.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        StrBytes, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
        streams_group_describe_response::DescribedGroup, text,
    },
    errors::ErrorCode,
};

use super::check_enabled;
use crate::{
    controller::distinct,
    coordinator::group::request::streams::DescribeStreamsGroup,
    handler::{
        authorized_operations,
        group::coordinator::Group,
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::{Caller, Operation, ResourceType},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::STREAMS_GROUP_DESCRIBE,
    versions: 0..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the group and the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The status of a requested topology description (KIP-1331).
const NOT_STORED: i8 = 1;

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: StreamsGroupDescribeRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let mut groups = Vec::with_capacity(requested.group_ids.len());
        for id in distinct(requested.group_ids, Clone::clone) {
            groups.push(match describe(&handlers, &request.caller, &id).await {
                Ok(group) => {
                    let wants_operations = requested.include_authorized_operations;
                    let operations =
                        authorized_operations::of(&request.caller, Group::new(&id), wants_operations);
                    let status = if requested.include_topology_description { NOT_STORED } else { 0 };
                    group.with_authorized_operations(operations).with_topology_description_status(status)
                }
                Err(error) => failed(id, error),
            });
        }
        request.respond(&StreamsGroupDescribeResponse::default().with_groups(groups))
    }))
}

async fn describe(handlers: &Handlers, caller: &Caller, id: &str) -> Result<DescribedGroup, ErrorCode> {
    check_enabled(handlers)?;
    let group = caller.check(Operation::Describe, Group::new(id))?;
    let described =
        handlers.call_named_group(&group, DescribeStreamsGroup::new(group.id())).await?.into_response();
    for subtopology in described.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten())
    {
        let internal =
            subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        let plain = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
        for name in plain.chain(internal.map(|topic| &topic.name)) {
            caller.check(Operation::Describe, (ResourceType::Topic, name.as_str()))?;
        }
    }
    Ok(described)
}

fn failed(id: StrBytes, error: ErrorCode) -> DescribedGroup {
    let message = match error {
        ErrorCode::GROUP_ID_NOT_FOUND => {
            Some(text(format!("Group {} not found, or not a streams group.", &*id)))
        }
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            Some(text("The described group uses topics that the client is not authorized to describe."))
        }
        _ => None,
    };
    DescribedGroup::default().with_group_id(id).with_error_code(error.0).with_error_message(message)
}
