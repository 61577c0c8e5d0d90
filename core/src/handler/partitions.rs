//! Looks up the partitions of requests, and the current leaders for clients with outdated metadata.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    broker::Broker,
    ids::{NodeId, PartitionId},
    metadata::{
        Image,
        image::{Partition, Topic},
    },
    partition::replica::Replica,
    protocol::{
        current_leader::{CurrentLeader, NodeEndpoint},
        errors::ErrorCode,
        topics::TopicRef,
    },
};

/// Returns a requested topic.
pub(super) fn find_topic<'i>(image: &'i Image, topic: &TopicRef) -> Result<&'i Topic, ErrorCode> {
    let (found, missing) = match topic {
        TopicRef::Name(name) => (image.topic(name), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        TopicRef::Id(id) => (image.topics.get(id), ErrorCode::UNKNOWN_TOPIC_ID),
    };
    found.map(|topic| &**topic).ok_or(missing)
}

/// Returns the id and state of a requested partition.
fn locate<'i>(
    image: &'i Image,
    topic: &TopicRef,
    index: i32,
) -> Result<(PartitionId, &'i Partition), ErrorCode> {
    if image.bootstrap.is_none() {
        return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    let topic = find_topic(image, topic)?;
    let partition = topic.partition(index).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    Ok((PartitionId { topic: topic.id, index }, partition))
}

/// Returns the replica for a request of a consumer or producer.
pub(super) fn find_replica(
    broker: &Broker,
    image: &Image,
    topic: &TopicRef,
    index: i32,
) -> Result<Arc<Replica>, ErrorCode> {
    let (id, state) = locate(image, topic, index)?;
    // Until the reconciler has applied the image, the replica may still have the role of the leader.
    let is_current = |replica: &Arc<Replica>| {
        state.leader == broker.node() || replica.progress().leader_epoch >= state.leader_epoch
    };
    // The log may not be loaded yet. The error is retriable.
    broker.replica(id).filter(is_current).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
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
