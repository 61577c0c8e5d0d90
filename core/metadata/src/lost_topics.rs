//! Topics and partitions whose logs have survived a loss of metadata, and the commands that adopt them.
//!
//! A directory has the name, the id and the index of its partition, and nothing else of the topic. A partition without records
//! has no directory, so the last partitions of a topic may leave no trace.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use prost::Message;
use quorate_consensus::ids::{NodeId, PartitionId, TopicId};
use thiserror::Error;

use super::{
    command::{Assignment, Command, ConfigEntry, Id, uuid},
    configs::keys::topic::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS},
    cordon,
    image::Image,
};

/// Limits the partitions of one adoption, as those of one CreateTopics request.
const PARTITIONS_MAX: i32 = 10_000;

/// See [`Command::AdoptPartitions`]. The partitions have no leader until their replicas have reported their logs.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct AdoptPartitions {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The topic id in the logs.
    #[prost(message, optional, tag = "2")]
    pub topic: Option<Id>,
    /// The number of partitions that the topic has; 0 if it does not exist. The command is rejected if that has changed.
    #[prost(int32, tag = "3")]
    pub first: i32,
    /// The further partitions in order of their index.
    #[prost(message, repeated, tag = "4")]
    pub partitions: Vec<Assignment>,
    /// The configs of a topic that does not exist.
    #[prost(message, repeated, tag = "5")]
    pub configs: Vec<ConfigEntry>,
    /// The highest leader epoch in the logs.
    #[prost(int32, tag = "6")]
    pub leader_epoch: i32,
    /// Brokers for whose logs the elections do not wait.
    #[prost(int32, repeated, tag = "7")]
    pub absent: Vec<i32>,
}

/// A directory with the log of a partition.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct StoredLog {
    /// The name of the topic. The strays of earlier releases have only the beginning of a very long one.
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(message, optional, tag = "2")]
    id: Option<Id>,
    #[prost(int32, tag = "3")]
    index: i32,
    /// The last leader epoch in the log's checkpoint; 0 without one.
    #[prost(int32, tag = "4")]
    pub leader_epoch: i32,
    /// The directory was renamed to `…-stray`.
    #[prost(bool, tag = "5")]
    pub is_stray: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct StoredLogs {
    #[prost(message, repeated, tag = "1")]
    logs: Vec<StoredLog>,
}

impl StoredLog {
    #[must_use]
    pub fn new(topic: &str, partition: PartitionId, leader_epoch: i32, is_stray: bool) -> Self {
        let (id, index) = (Some(partition.topic.0.into()), partition.index);
        Self { topic: topic.to_owned(), id, index, leader_epoch, is_stray }
    }

    #[must_use]
    pub fn partition(&self) -> PartitionId {
        PartitionId { topic: TopicId(uuid(self.id)), index: self.index }
    }

    /// Encodes the logs of a node for another one.
    #[must_use]
    pub fn encode_all(logs: Vec<Self>) -> Vec<u8> {
        StoredLogs { logs }.encode_to_vec()
    }

    /// Reverses [`StoredLog::encode_all`]; `None` if the bytes are malformed.
    #[must_use]
    pub fn decode_all(bytes: &[u8]) -> Option<Vec<Self>> {
        StoredLogs::decode(bytes).ok().map(|decoded| decoded.logs)
    }
}

/// The logs of one topic that an image lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostTopic {
    pub name: String,
    pub id: TopicId,
    /// The number of partitions in the image; 0 if it lacks the whole topic.
    pub known_partitions: i32,
    /// The nodes with a log, by the index of each further partition that has one.
    pub logs: BTreeMap<i32, BTreeSet<NodeId>>,
    leader_epoch: i32,
}

/// The properties of a topic that its logs do not show.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicDefaults {
    pub partitions_min: i32,
    pub replicas_min: usize,
    pub configs: Vec<ConfigEntry>,
}

impl Default for TopicDefaults {
    /// The topic keeps all records, whatever the defaults of the brokers are.
    fn default() -> Self {
        let configs =
            [(CLEANUP_POLICY.name, "delete"), (RETENTION_MS.name, "-1"), (RETENTION_BYTES.name, "-1")];
        let configs =
            configs.map(|(name, value)| ConfigEntry { name: name.to_owned(), value: value.to_owned() });
        Self { partitions_min: 1, replicas_min: 1, configs: configs.into() }
    }
}

/// A lost topic cannot be adopted.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdoptionError {
    #[error(
        "the topic '{0}' exists with another id: copy its records if you need them, delete it, and adopt again"
    )]
    NameInUse(String),
    #[error("it has a directory of partition {0}, and one adoption adds at most {PARTITIONS_MAX} partitions")]
    TooManyPartitions(i32),
}

/// Returns the topics, in order of their names, of which the nodes have logs of partitions that `image` lacks.
#[must_use]
pub fn find(image: &Image, logs: &BTreeMap<NodeId, Vec<StoredLog>>) -> Vec<LostTopic> {
    let mut lost = BTreeMap::new();
    for (node, log) in logs.iter().flat_map(|(node, logs)| logs.iter().map(move |log| (*node, log))) {
        let PartitionId { topic: id, index } = log.partition();
        let known = image.topics.get(&id);
        // An operator's copy, such as `orders-0.bak-20261225`, has the form of a partition's name.
        let is_copy = known.is_some_and(|known| !known.name.starts_with(&log.topic));
        if index < 0 || is_copy || image.partition(log.partition()).is_some() {
            continue;
        }
        let name = known.map_or(log.topic.as_str(), |known| &known.name);
        let topic = lost.entry((name, id)).or_insert_with(|| LostTopic {
            name: name.to_owned(),
            id,
            known_partitions: known.map_or(0, |known| known.partitions.len().try_into().unwrap_or(i32::MAX)),
            logs: BTreeMap::new(),
            leader_epoch: 0,
        });
        topic.logs.entry(index).or_default().insert(node);
        topic.leader_epoch = topic.leader_epoch.max(log.leader_epoch);
    }
    lost.into_values().collect()
}

impl LostTopic {
    /// Returns the command that adopts the partitions. Each gets its nodes with a log as replicas, and further ones up to the
    /// topic's replication factor: first those of `present`, the brokers whose logs were listed, then the absent ones.
    ///
    /// # Errors
    /// [`AdoptionError`].
    pub fn plan(
        &self,
        image: &Image,
        present: &BTreeSet<NodeId>,
        defaults: TopicDefaults,
    ) -> Result<Command, AdoptionError> {
        let same_name = image.topic(&self.name).map(|topic| &topic.name);
        if let Some(other) =
            same_name.or(image.colliding_topic(&self.name)).filter(|_| self.known_partitions == 0)
        {
            return Err(AdoptionError::NameInUse(other.to_string()));
        }
        let deleted = image.tiered.last_restorable(self.id).filter(|_| self.known_partitions == 0);
        let in_bucket = deleted.and_then(|(_, deleted)| i32::try_from(deleted.partitions).ok()).unwrap_or(0);
        let partitions_min = defaults.partitions_min.max(in_bucket);
        let last = self.logs.keys().copied().fold(partitions_min.saturating_sub(1), i32::max);
        if last.saturating_sub(self.known_partitions) >= PARTITIONS_MAX {
            return Err(AdoptionError::TooManyPartitions(last));
        }
        let first = PartitionId { topic: self.id, index: 0 };
        let known = image.partition(first);
        let factor = known.map_or_else(
            || self.logs.values().map(BTreeSet::len).fold(defaults.replicas_min, usize::max),
            |known| image.reassignments.get(&first).map_or(&known.replicas, |ongoing| &ongoing.target).len(),
        );
        let absent: BTreeSet<NodeId> =
            image.brokers.keys().filter(|node| !present.contains(node)).copied().collect();
        let assignment = |index: i32| {
            let mut replicas = self.logs.get(&index).map(|nodes| rotated(nodes, index)).unwrap_or_default();
            let mut others = [rotated(present, index), rotated(&absent, index)].concat();
            others.sort_by_key(|node| cordon::is_cordoned(image, NodeId(*node)));
            for node in others {
                if replicas.len() < factor && !replicas.contains(&node) {
                    replicas.push(node);
                }
            }
            Assignment { replicas }
        };
        Ok(Command::AdoptPartitions(AdoptPartitions {
            name: self.name.clone(),
            topic: Some(self.id.0.into()),
            first: self.known_partitions,
            partitions: (self.known_partitions..=last).map(assignment).collect(),
            configs: if known.is_some() { Vec::new() } else { defaults.configs },
            leader_epoch: self.leader_epoch,
            absent: absent.iter().map(|node| node.0).collect(),
        }))
    }
}

/// Spreads the preferred leaders and the added replicas over the brokers.
fn rotated(nodes: &BTreeSet<NodeId>, index: i32) -> Vec<i32> {
    let skipped = usize::try_from(index).unwrap_or(0) % nodes.len().max(1);
    nodes.iter().cycle().skip(skipped).take(nodes.len()).map(|node| node.0).collect()
}

impl fmt::Display for LostTopic {
    /// Writes `orders (2 partitions on nodes 1,2,3)`.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes: BTreeSet<NodeId> = self.logs.values().flatten().copied().collect();
        let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
        let (count, further) = (self.logs.len(), if self.known_partitions > 0 { "further " } else { "" });
        let [partitions_end, nodes_end] = [count, nodes.len()].map(|count| if count == 1 { "" } else { "s" });
        let (name, nodes) = (&self.name, nodes.join(","));
        write!(formatter, "{name} ({count} {further}partition{partitions_end} on node{nodes_end} {nodes})")
    }
}
