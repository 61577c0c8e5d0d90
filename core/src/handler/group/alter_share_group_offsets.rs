//! AlterShareGroupOffsets (KIP-932): sets the start offsets of an empty share group, and discards its delivery states.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
        alter_share_group_offsets_response::{
            AlterShareGroupOffsetsResponsePartition as ResponsePartition,
            AlterShareGroupOffsetsResponseTopic as ResponseTopic,
        },
    },
    errors::ErrorCode,
};

use super::share_group::{authorize, message};
use crate::{
    coordinator::group::request::AlterShareOffsets,
    handler::{
        handlers::{Handler, Handlers},
        partitions::find_named_topic,
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    ids::PartitionId,
    security::authorizer::{Caller, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::ALTER_SHARE_GROUP_OFFSETS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group and the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: AlterShareGroupOffsetsRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let response = AlterShareGroupOffsetsResponse::default();
        request.respond(&match alter(&handlers, &request.caller, &requested).await {
            Ok(topics) => response.with_responses(topics),
            Err(error) => {
                response.with_error_code(error.0).with_error_message(message(error, &requested.group_id))
            }
        })
    }))
}

async fn alter(
    handlers: &Handlers,
    caller: &Caller,
    requested: &AlterShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, ErrorCode> {
    let image = handlers.broker.image_arc();
    let group = authorize(&image, caller, Operation::Read, &requested.group_id)?;
    let (mut ids, mut start_offsets) = (Vec::new(), Vec::new());
    for topic in &requested.topics {
        let id = find_named_topic(&image, caller, Operation::Read, &topic.topic_name).map(|topic| topic.id);
        if let Ok(id) = id {
            let partitions = topic.partitions.iter();
            start_offsets.extend(
                partitions
                    .map(|one| (PartitionId { topic: id, index: one.partition_index }, one.start_offset)),
            );
        }
        ids.push(id);
    }
    let reset = AlterShareOffsets::new(group.id(), start_offsets);
    let mut codes = handlers.call_named_group(&group, reset).await?.into_iter();
    let topics = requested.topics.iter().zip(ids).map(|(topic, id)| {
        let partitions = topic.partitions.iter().map(|partition| {
            let error = id.err().or_else(|| codes.next()).unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
            ResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.0)
                .with_error_message(message(error, &requested.group_id))
        });
        ResponseTopic::default()
            .with_topic_name(topic.topic_name.clone())
            .with_topic_id(id.unwrap_or_default().0)
            .with_partitions(partitions.collect())
    });
    Ok(topics.collect())
}
