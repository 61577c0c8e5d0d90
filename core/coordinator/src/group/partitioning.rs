//! Maps groups to the partitions of `__consumer_offsets`.

use quorate_consensus::ids::PartitionId;
use quorate_metadata::{Image, internal_topics::CONSUMER_OFFSETS};

/// The partition of `__consumer_offsets` that a group belongs to; `None` before the creation of the topic.
#[must_use]
pub fn partition_of_group(image: &Image, group: &str) -> Option<PartitionId> {
    let topic = image.topic(CONSUMER_OFFSETS)?;
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    Some(PartitionId { topic: topic.id, index: partition_for(group, partitions) })
}

/// The index of a group's partition: Java's hash of the id.
fn partition_for(group: &str, partitions: i32) -> i32 {
    let hash =
        group.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // As in Kafka, the absolute value of the smallest number is 0.
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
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
