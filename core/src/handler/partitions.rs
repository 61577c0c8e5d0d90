//! Looks up the topics and partitions of requests, and the current leaders for clients with outdated metadata.
//!
//! Handlers reach topics only through this module, and so only through a check of their caller.

use std::{collections::BTreeMap, sync::Arc};

use quorate_protocol::{
    counts::PartitionCount,
    current_leader::{CurrentLeader, NodeEndpoint},
    errors::ErrorCode,
    topics::TopicRef,
};

use crate::{
    broker::Broker,
    ids::{NodeId, PartitionId},
    metadata::{Image, image::Topic},
    partition::replica::Replica,
    security::authorizer::{Allowed, Caller, Operation, ResourceType},
};

/// Returns a requested topic, if the caller may perform `operation` on it.
pub(super) fn find_topic<'i>(
    image: &'i Image,
    caller: &Caller,
    operation: Operation,
    topic: &TopicRef,
) -> Result<Allowed<&'i Topic>, ErrorCode> {
    match topic {
        TopicRef::Name(name) => find_named_topic(image, caller, operation, name),
        TopicRef::Id(id) => match image.topics.get(id) {
            Some(topic) => caller.check(operation, &**topic),
            None => Err(missing(image, ErrorCode::UNKNOWN_TOPIC_ID)),
        },
    }
}

/// Like [`find_topic`]. A denied caller gets the same error whether the topic exists or not.
pub(super) fn find_named_topic<'i>(
    image: &'i Image,
    caller: &Caller,
    operation: Operation,
    name: &str,
) -> Result<Allowed<&'i Topic>, ErrorCode> {
    let Some(topic) = image.topic(name) else {
        caller.check(operation, (ResourceType::Topic, name))?;
        return Err(missing(image, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    };
    caller.check(operation, &**topic)
}

/// Without an image, the topic may exist.
fn missing(image: &Image, error: ErrorCode) -> ErrorCode {
    if image.bootstrap.is_some() { error } else { ErrorCode::NOT_LEADER_OR_FOLLOWER }
}

/// Returns the topics that the caller may describe, sorted by name, beginning at the name `first`.
pub(super) fn visible_topics<'i>(
    image: &'i Image,
    caller: &Caller,
    first: &str,
) -> impl Iterator<Item = Allowed<&'i Topic>> {
    let names = image.names.iter().skip_while(move |(name, _)| ***name < *first);
    names.filter_map(|(_, id)| caller.filter(Operation::Describe, &**image.topics.get(id)?))
}

/// True if the caller lacks the permission for a topic. As in Kafka, this error has precedence over most others.
pub(super) fn is_denied<T>(found: &Result<T, ErrorCode>) -> bool {
    matches!(found, Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED))
}

/// Returns the replica for a request of a consumer or producer.
pub(super) fn find_replica(
    broker: &Broker,
    topic: Allowed<&Topic>,
    index: i32,
) -> Result<Arc<Replica>, ErrorCode> {
    let id = PartitionId { topic: topic.id, index };
    let state = topic.partition(index).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    // Until the reconciler has applied the image, the replica may still have the role of the leader.
    let is_current = |replica: &Arc<Replica>| {
        state.leader == broker.node() || replica.progress().leader_epoch >= state.leader_epoch
    };
    // The log may not be loaded yet. The error is retriable.
    broker.replica(id).filter(is_current).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
}

/// Returns the size of a replica without activating it; `None` also while its log is loaded or truncated.
pub(super) fn replica_size(broker: &Broker, topic: Allowed<&Topic>, index: i32) -> Option<u64> {
    topic.partition(index)?;
    let id = PartitionId { topic: topic.id, index };
    match broker.partitions.get(id) {
        Some(replica) => replica.inspect_log(|log, _| log.size_bytes()).ok(),
        None => broker.partitions.is_dormant(id).then_some(0),
    }
}

/// Counts the offsets of a replica without activating it; `None` unless it serves as the leader. The count has no name.
pub(super) fn leader_count(broker: &Broker, topic: Allowed<&Topic>, index: i32) -> Option<PartitionCount> {
    topic.partition(index).filter(|state| state.leader == broker.node())?;
    let (id, mut count) = (PartitionId { topic: topic.id, index }, PartitionCount::default());
    let Some(replica) = broker.partitions.get(id) else {
        return broker.partitions.is_dormant(id).then_some(count);
    };
    let progress = replica.progress();
    (count.log_start, count.high_watermark) = (progress.log_start.0, progress.high_watermark.0);
    let log = replica.inspect_log(|log, _| (log.size_bytes(), log.is_compacted() || log.has_markers()));
    (count.bytes, count.has_gaps) = log.ok()?;
    count.has_gaps |= progress.open_transactions > 0;
    progress.leads.then_some(count)
}

/// The current leaders and their endpoints for one response (KIP-951).
pub(super) struct CurrentLeaders<'a> {
    image: &'a Image,
    listener: &'a str,
    leaders: BTreeMap<NodeId, NodeEndpoint>,
}

impl<'a> CurrentLeaders<'a> {
    pub(super) fn new(image: &'a Image, listener: &'a str) -> Self {
        Self { image, listener, leaders: BTreeMap::new() }
    }

    /// Returns the current leader if `error` means that this broker is not the leader, and the client can reach that one.
    pub(super) fn for_error(
        &mut self,
        topic: &TopicRef,
        index: i32,
        error: ErrorCode,
    ) -> Option<CurrentLeader> {
        if error != ErrorCode::NOT_LEADER_OR_FOLLOWER && error != ErrorCode::FENCED_LEADER_EPOCH {
            return None;
        }
        let id = match topic {
            TopicRef::Name(name) => *self.image.names.get(name.as_str())?,
            TopicRef::Id(id) => *id,
        };
        let partition = self.image.partition(PartitionId { topic: id, index })?;
        let broker = self.image.brokers.get(&partition.leader).filter(|broker| !broker.fenced)?;
        let endpoint = broker.endpoint(self.listener)?;
        self.leaders.entry(broker.node).or_insert_with(|| NodeEndpoint {
            node: broker.node,
            host: endpoint.host.clone(),
            port: endpoint.port,
            rack: broker.rack.clone(),
        });
        Some(CurrentLeader { leader: partition.leader, epoch: partition.leader_epoch })
    }

    /// Returns the endpoints of the leaders that the response names.
    pub(super) fn into_endpoints(self) -> Vec<NodeEndpoint> {
        self.leaders.into_values().collect()
    }
}
