//! OffsetDelete (KIP-496): deletes committed offsets of topics that the group does not consume.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    controller::distinct,
    coordinator::group::request::DeleteOffsets,
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    protocol::{
        apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
        bodies::{
            OffsetDeleteRequest, OffsetDeleteResponse,
            offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic},
        },
        errors::ErrorCode,
    },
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
    let image = handlers.broker.image_arc();
    let partitions = requested.topics.iter().flat_map(|topic| {
        let name: Arc<str> = (**topic.name).into();
        topic.partitions.iter().map(move |partition| (name.clone(), partition.partition_index))
    });
    let known: Vec<_> = partitions
        .filter(|(name, index)| image.topic(name).is_some_and(|topic| topic.partition(*index).is_some()))
        .collect();
    let known = distinct(known, Clone::clone);
    let delete = DeleteOffsets { group: (**requested.group_id).into(), partitions: known.clone() };
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let group = delete.group.clone();
        let results = match handlers.broker.call_named_group(&group, delete).await {
            Ok(results) => results,
            Err(error) => {
                return request.respond(&OffsetDeleteResponse::default().with_error_code(error.0));
            }
        };
        let results: BTreeMap<_, _> = known.into_iter().zip(results).collect();
        let topics = requested.topics.into_iter().map(|topic| {
            let name: Arc<str> = (**topic.name).into();
            let partitions = topic.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                let error =
                    results.get(&(name.clone(), index)).unwrap_or(&ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(error.0)
            });
            let partitions = partitions.collect();
            OffsetDeleteResponseTopic::default().with_name(topic.name).with_partitions(partitions)
        });
        request.respond(&OffsetDeleteResponse::default().with_topics(topics.collect()))
    }))
}
