//! The brokers and topics of a source.

use std::collections::BTreeMap;

use quorate_protocol::{
    bodies::{
        MetadataRequest, MetadataResponse, metadata_request::MetadataRequestTopic,
        metadata_response::MetadataResponseTopic, topic_name,
    },
    endpoint::Endpoint,
    errors::ErrorCode,
};

use super::error::{SourceError, printable};
use crate::ids::{LeaderEpoch, NodeId, TopicId};

/// Limits the connections of a client.
const BROKERS_MAX: usize = 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SourceMetadata {
    pub(crate) cluster_id: String,
    /// The running brokers, with `host:port`.
    pub(crate) brokers: BTreeMap<NodeId, String>,
    /// The broker for admin requests.
    pub(crate) controller: NodeId,
    /// By name, which may be any text. A list of all topics omits those that the login may not describe.
    pub(crate) topics: BTreeMap<String, TopicMetadata>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TopicMetadata {
    /// `None` if the source's `inter.broker.protocol.version` is below 2.8.
    pub(crate) id: Option<TopicId>,
    pub(crate) error: ErrorCode,
    /// Each at the position of its index. Empty after an error.
    pub(crate) partitions: Vec<PartitionMetadata>,
    /// The least number of replicas: a partition has more during its reassignment.
    pub(crate) replication_factor: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionMetadata {
    pub(crate) index: i32,
    pub(crate) leader: Option<NodeId>,
    pub(crate) leader_epoch: LeaderEpoch,
}

impl SourceMetadata {
    pub(crate) fn partition(&self, topic: &str, index: i32) -> Option<&PartitionMetadata> {
        self.topics.get(topic)?.partitions.get(usize::try_from(index).ok()?)
    }

    /// Ignores the controller, for which Kafka with KRaft names a random broker in each response.
    pub(crate) fn has_leaders_of(&self, other: &Self) -> bool {
        self.brokers == other.brokers && self.topics == other.topics
    }

    /// Returns a request that creates no topic.
    pub(super) fn request(names: Option<&[String]>) -> MetadataRequest {
        let topic = |name: &String| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        MetadataRequest::default()
            .with_topics(names.map(|names| names.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(false)
    }

    pub(super) fn read(response: MetadataResponse, endpoint: &str) -> Result<Self, SourceError> {
        let invalid = |fault| SourceError::Connection(format!("the metadata of {endpoint} has {fault}"));
        if response.error_code != ErrorCode::NONE.0 {
            return Err(SourceError::Code(ErrorCode(response.error_code)));
        }
        let cluster_id =
            response.cluster_id.filter(|id| !id.is_empty()).ok_or_else(|| invalid("no cluster id"))?;
        if response.brokers.len() > BROKERS_MAX {
            return Err(invalid("too many brokers"));
        }
        let mut brokers = BTreeMap::new();
        for broker in &response.brokers {
            let port = u16::try_from(broker.port).map_err(|_| invalid("an invalid port"))?;
            let address = Endpoint { host: printable(&broker.host), port };
            brokers.insert(NodeId(broker.node_id.0), address.to_string());
        }
        let (controller, topics) = (NodeId(response.controller_id.0), response.topics.into_iter());
        let topics =
            topics.filter_map(|topic| Some((topic.name.as_ref()?.to_string(), TopicMetadata::read(&topic))));
        Ok(Self { cluster_id: printable(&cluster_id), brokers, controller, topics: topics.collect() })
    }
}

impl TopicMetadata {
    fn read(topic: &MetadataResponseTopic) -> Self {
        let partitions = topic.partitions.iter().map(|partition| PartitionMetadata {
            index: partition.partition_index,
            leader: (partition.leader_id.0 >= 0).then_some(NodeId(partition.leader_id.0)),
            leader_epoch: LeaderEpoch(partition.leader_epoch),
        });
        let mut partitions: Vec<_> = partitions.collect();
        partitions.sort_by_key(|partition| partition.index);
        // A broker with ZooKeeper may learn the partitions of a new topic in several steps.
        let is_complete = !partitions.is_empty()
            && partitions.iter().zip(0..).all(|(partition, index)| partition.index == index);
        let error = match ErrorCode(topic.error_code) {
            ErrorCode::NONE if !is_complete => ErrorCode::LEADER_NOT_AVAILABLE,
            error => error,
        };
        if !error.is_none() {
            partitions.clear();
        }
        let replication_factor =
            topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min().unwrap_or(0);
        Self {
            id: (!topic.topic_id.is_nil()).then_some(TopicId(topic.topic_id)),
            error,
            partitions,
            replication_factor,
        }
    }
}
