//! OffsetForLeaderEpoch (KIP-101, KIP-279, KIP-320): the end offset of a leader epoch in the leader's log.

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
        offset_for_leader_epoch_request::OffsetForLeaderPartition, offset_for_leader_epoch_response::*,
    },
    errors::ErrorCode,
    fetch_response,
};

use super::{
    handlers::{Handler, Handlers},
    partitions::{find_named_topic, find_replica},
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::{
    ids::LeaderEpoch,
    metadata::image::Topic,
    security::authorizer::{Allowed, Caller, Cluster, Operation},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::OFFSET_FOR_LEADER_EPOCH,
    versions: 2..=4,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the topic or ClusterAction on the cluster"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Immediate(handle),
};

fn handle(handlers: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    let requested: OffsetForLeaderEpochRequest = request.decode()?;
    let image = handlers.broker.image_arc();
    let is_node = request.caller.may(Operation::ClusterAction, Cluster);
    let caller = if is_node { &Caller::unrestricted() } else { &request.caller };
    let topics = requested.topics.iter().map(|topic| {
        let found = find_named_topic(&image, caller, Operation::Describe, &topic.topic);
        let partitions = topic.partitions.iter().map(|partition| {
            let described = EpochEndOffset::default()
                .with_partition(partition.partition)
                .with_leader_epoch(-1)
                .with_end_offset(-1);
            match found.and_then(|topic| find(handlers, topic, partition)) {
                Ok(Some(end)) => described.with_leader_epoch(end.epoch.0).with_end_offset(end.end.0),
                Ok(None) => described,
                Err(error) => described.with_error_code(error.0),
            }
        });
        let partitions = partitions.collect();
        OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone()).with_partitions(partitions)
    });
    let response = OffsetForLeaderEpochResponse::default().with_topics(topics.collect());
    Ok(request.respond(&response))
}

fn find(
    handlers: &Handlers,
    topic: Allowed<&Topic>,
    partition: &OffsetForLeaderPartition,
) -> Result<Option<fetch_response::EpochEndOffset>, ErrorCode> {
    let replica = find_replica(&handlers.broker, topic, partition.partition)?;
    let current = LeaderEpoch(partition.current_leader_epoch);
    let found = replica.epoch_end(current, LeaderEpoch(partition.leader_epoch));
    found.map_err(|reason| reason.error_code())
}
