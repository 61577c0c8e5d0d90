//! Maps group ids, transactional ids and share-partitions to the partitions of their internal topics.

use quorate_consensus::ids::PartitionId;
use quorate_metadata::{
    Image,
    internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE},
};
use quorate_protocol::{java_hash, share::SharePartitionId};

/// The partition of `__consumer_offsets` that a group belongs to; `None` before the creation of the topic.
#[must_use]
pub fn partition_of_group(image: &Image, group: &str) -> Option<PartitionId> {
    partition_of_key(image, CONSUMER_OFFSETS, group)
}

/// The partition of `__transaction_state` that a transactional id belongs to; `None` before the creation of the topic.
#[must_use]
pub fn partition_of_transaction(image: &Image, transactional_id: &str) -> Option<PartitionId> {
    partition_of_key(image, TRANSACTION_STATE, transactional_id)
}

/// The partition of `__share_group_state` that a share-partition belongs to; `None` before the creation of the topic.
#[must_use]
pub fn partition_of_share(image: &Image, id: &SharePartitionId) -> Option<PartitionId> {
    let key = format!("{}:{}:{}", id.group, id.partition.topic, id.partition.index);
    partition_of_key(image, SHARE_GROUP_STATE, &key)
}

fn partition_of_key(image: &Image, topic: &str, key: &str) -> Option<PartitionId> {
    let topic = image.topic(topic)?;
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    Some(PartitionId { topic: topic.id, index: partition_for(key, partitions) })
}

/// The index of a key's partition: Java's hash of the id.
fn partition_for(key: &str, partitions: i32) -> i32 {
    // As in Kafka, the absolute value of the smallest number is 0.
    java_hash::of_string(key).checked_abs().unwrap_or(0) % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::partition_for;

    #[test]
    fn a_group_belongs_to_the_partition_that_kafka_chooses() {
        let groups = [("my-group", 12), ("grüppe", 12), ("🦀", 2), ("polygenelubricants", 0)];
        for (group, partition) in groups {
            assert_eq!(partition_for(group, 50), partition, "{group}");
        }
    }
}
