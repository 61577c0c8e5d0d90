//! OffsetDelete (KIP-496): deletes committed offsets of topics that the group does not consume.

use std::{collections::BTreeMap, sync::Arc};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        OffsetDeleteRequest, OffsetDeleteResponse,
        offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic},
    },
    errors::ErrorCode,
};

use super::coordinator::Group;
use crate::{
    controller::distinct,
    coordinator::group::request::DeleteOffsets,
    handler::{
        handlers::{Handler, Handlers},
        partitions::find_named_topic,
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::Operation,
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::OFFSET_DELETE,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Delete on the group and Read on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: OffsetDeleteRequest = request.decode()?;
    let group = match request.caller.check(Operation::Delete, Group::new(&requested.group_id)) {
        Ok(group) => group,
        Err(error) => return Ok(request.ready(&OffsetDeleteResponse::default().with_error_code(error.0))),
    };
    let image = handlers.broker.image_arc();
    // For each topic, the error of the partitions that the coordinator does not get.
    let (mut known, mut errors) = (Vec::new(), Vec::new());
    for topic in &requested.topics {
        let found = find_named_topic(&image, &request.caller, Operation::Read, &topic.name);
        errors.push(found.err().unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        let Ok(found) = found else { continue };
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        let existing = indexes.filter(|index| found.partition(*index).is_some());
        known.extend(existing.map(|index| (found.name.clone(), index)));
    }
    let known = distinct(known, Clone::clone);
    let delete = DeleteOffsets { group: group.id(), partitions: known.clone() };
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let results = match handlers.call_named_group(&group, delete).await {
            Ok(results) => results,
            Err(error) => {
                return request.respond(&OffsetDeleteResponse::default().with_error_code(error.0));
            }
        };
        let results: BTreeMap<_, _> = known.into_iter().zip(results).collect();
        let topics = requested.topics.into_iter().zip(errors).map(|(topic, error)| {
            let name: Arc<str> = (**topic.name).into();
            let partitions = topic.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                let error = results.get(&(name.clone(), index)).unwrap_or(&error);
                OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(error.0)
            });
            let partitions = partitions.collect();
            OffsetDeleteResponseTopic::default().with_name(topic.name).with_partitions(partitions)
        });
        request.respond(&OffsetDeleteResponse::default().with_topics(topics.collect()))
    }))
}
