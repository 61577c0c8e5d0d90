//! Metadata: the request, and the topics in its response.

use std::collections::BTreeMap;

use quorate_consensus::ids::TopicId;
use quorate_protocol::{
    bodies::{
        BrokerId, MetadataRequest, metadata_request, metadata_response::MetadataResponseTopic, topic_name,
    },
    errors::ErrorCode,
};

use super::error::{AttemptError, Error};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    pub name: String,
    pub id: TopicId,
    /// Ordered by index.
    pub partitions: Vec<PartitionDescription>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDescription {
    pub index: i32,
    /// -1 without a leader.
    pub leader: i32,
    /// The leader is running, and lacks the listener of this connection.
    pub lacks_listener: bool,
    pub epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub offline: Vec<i32>,
}

pub(crate) fn subject(topic: &str, index: i32) -> String {
    format!("partition {index} of topic '{topic}'")
}

impl TopicDescription {
    /// `topics` are ordered by name.
    pub(crate) fn find<'a>(topics: &'a [Self], name: &str) -> Option<&'a Self> {
        topics.get(topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?)
    }

    pub(crate) fn leader(&self, index: i32) -> Result<i32, AttemptError> {
        let partition = self.partition(index).ok_or(ErrorCode::LEADER_NOT_AVAILABLE);
        let leader = partition.and_then(PartitionDescription::reachable_leader);
        leader.map_err(|error| AttemptError::new(error, &subject(&self.name, index), None))
    }

    pub(crate) fn by_name(topics: &[Self]) -> BTreeMap<&String, &Self> {
        topics.iter().map(|topic| (&topic.name, topic)).collect()
    }

    pub(crate) fn partition(&self, index: i32) -> Option<&PartitionDescription> {
        self.partitions.get(self.partitions.binary_search_by_key(&index, |partition| partition.index).ok()?)
    }

    /// Returns all partitions, or the one of `--partition`.
    pub fn select(&self, only: Option<i32>) -> Result<&[PartitionDescription], String> {
        let Some(index) = only else { return Ok(&self.partitions) };
        let (name, count) = (&self.name, self.partitions.len());
        let missing = || format!("topic '{name}' has no partition {index}; it has {count}, from 0");
        self.partition(index).map(std::slice::from_ref).ok_or_else(missing)
    }

    /// Returns the partitions with these indexes, or all if there are none.
    pub(crate) fn select_all(&self, indexes: &[i32]) -> Result<Vec<&PartitionDescription>, Error> {
        if indexes.is_empty() {
            return Ok(self.partitions.iter().collect());
        }
        let selected =
            indexes.iter().map(|index| self.select(Some(*index))).collect::<Result<Vec<_>, _>>()?;
        Ok(selected.into_iter().flatten().collect())
    }
}

impl PartitionDescription {
    /// Returns the leader, or the reason why none can be reached.
    pub fn reachable_leader(&self) -> Result<i32, ErrorCode> {
        match self.leader {
            0.. => Ok(self.leader),
            _ if self.lacks_listener => Err(ErrorCode::LISTENER_NOT_FOUND),
            _ => Err(ErrorCode::LEADER_NOT_AVAILABLE),
        }
    }
}

/// A request for the metadata of the named topics, or of all topics.
pub(crate) fn topics_request(names: Option<Vec<String>>) -> MetadataRequest {
    let topic =
        |name: String| metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    MetadataRequest::default()
        .with_topics(names.map(|names| names.into_iter().map(topic).collect()))
        .with_allow_auto_topic_creation(false)
}

pub(super) fn describe(topic: MetadataResponseTopic) -> (String, Result<TopicDescription, ErrorCode>) {
    let name = topic.name.map(|name| name.0.to_string()).unwrap_or_default();
    if topic.error_code != ErrorCode::NONE.0 {
        return (name, Err(ErrorCode(topic.error_code)));
    }
    let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect();
    let partitions = topic.partitions.iter().map(|partition| PartitionDescription {
        index: partition.partition_index,
        leader: partition.leader_id.0,
        lacks_listener: partition.error_code == ErrorCode::LISTENER_NOT_FOUND.0,
        epoch: partition.leader_epoch,
        replicas: ids(&partition.replica_nodes),
        isr: ids(&partition.isr_nodes),
        offline: ids(&partition.offline_replicas),
    });
    let mut partitions: Vec<PartitionDescription> = partitions.collect();
    partitions.sort_by_key(|partition| partition.index);
    (name.clone(), Ok(TopicDescription { name, id: TopicId(topic.topic_id), partitions }))
}
