//! Converts the partitions in the messages of classic consumers: clients use topic names, the coordinator topic ids.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_consensus::ids::PartitionId;
use quorate_metadata::Image;
use quorate_protocol::{
    consumer_protocol::{Assignment, TopicPartitions},
    primitives::Malformed,
};

/// Reads an assignment. Returns `None` if it contains user data of a custom assignor.
pub(super) fn decode_assignment(
    bytes: &Bytes,
    image: &Image,
) -> Result<Option<BTreeSet<PartitionId>>, Malformed> {
    let assignment = Assignment::decode(bytes)?;
    Ok((!assignment.has_user_data).then(|| partition_ids(&assignment.partitions, image)))
}

/// Encodes an assignment in the version of the consumer's subscription.
pub(super) fn encode_assignment(
    version: i16,
    partitions: impl Iterator<Item = PartitionId>,
    image: &Image,
) -> Bytes {
    let mut topics = TopicPartitions::new();
    for partition in partitions {
        if let Some(topic) = image.topics.get(&partition.topic) {
            topics.entry(topic.name.to_string()).or_default().push(partition.index);
        }
    }
    Assignment::encode(version, &topics)
}

/// The ids of partitions, without those of deleted topics.
pub(super) fn partition_ids(partitions: &TopicPartitions, image: &Image) -> BTreeSet<PartitionId> {
    let topics =
        partitions.iter().filter_map(|(name, indexes)| Some((*image.names.get(name.as_str())?, indexes)));
    topics
        .flat_map(|(topic, indexes)| indexes.iter().map(move |index| PartitionId { topic, index: *index }))
        .collect()
}
