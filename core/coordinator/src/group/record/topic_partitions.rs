//! Lists of partitions by topic, as the records of consumer and share groups contain them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut as _, BytesMut};
use quorate_consensus::ids::{PartitionId, TopicId};
use quorate_protocol::primitives::{Malformed, Reader, Writer as _};

/// The member epoch in which each partition was assigned.
const TAG_ASSIGNMENT_EPOCHS: u32 = 0;

/// The minimum size of a topic: its id, the number of partitions and the number of tagged fields.
const TOPIC_BYTES_MIN: usize = 18;

/// Appends the partitions of a target assignment.
pub(super) fn write_partitions(buffer: &mut BytesMut, partitions: &BTreeSet<PartitionId>) {
    let topics = by_topic(partitions.iter().copied());
    buffer.count(true, Some(topics.len()));
    for (topic, indexes) in topics {
        write_topic(buffer, topic, &indexes);
        buffer.unsigned_varint(0);
    }
}

/// Appends partitions with the epochs in which they were assigned.
pub(super) fn write_partitions_with_epochs(buffer: &mut BytesMut, partitions: &BTreeMap<PartitionId, i32>) {
    let topics = by_topic(partitions.keys().copied());
    buffer.count(true, Some(topics.len()));
    for (topic, indexes) in topics {
        write_topic(buffer, topic, &indexes);
        let mut epochs = BytesMut::new();
        epochs.count(true, Some(indexes.len()));
        for index in indexes {
            epochs.put_i32(partitions.get(&PartitionId { topic, index }).copied().unwrap_or_default());
        }
        buffer.unsigned_varint(1);
        buffer.tag(TAG_ASSIGNMENT_EPOCHS, &epochs);
    }
}

pub(super) fn read_partitions(reader: &mut Reader<'_>) -> Result<BTreeSet<PartitionId>, Malformed> {
    Ok(read_partitions_with_epochs(reader, 0)?.into_keys().collect())
}

/// Reads partitions with the epochs in which they were assigned. Records before KIP-1251 lack the epochs: `default` is used.
pub(super) fn read_partitions_with_epochs(
    reader: &mut Reader<'_>,
    default: i32,
) -> Result<BTreeMap<PartitionId, i32>, Malformed> {
    let mut partitions = BTreeMap::new();
    for _ in 0..reader.count(true, TOPIC_BYTES_MIN)? {
        let topic = TopicId(reader.uuid()?);
        let indexes = read_numbers(reader)?;
        let mut epochs = Vec::new();
        reader.tags(true, |tag, mut field| {
            if tag == TAG_ASSIGNMENT_EPOCHS {
                epochs = read_numbers(&mut field)?;
            }
            Ok(())
        })?;
        let epochs = epochs.into_iter().chain(std::iter::repeat(default));
        partitions.extend(
            indexes.into_iter().zip(epochs).map(|(index, epoch)| (PartitionId { topic, index }, epoch)),
        );
    }
    Ok(partitions)
}

fn by_topic(partitions: impl Iterator<Item = PartitionId>) -> BTreeMap<TopicId, Vec<i32>> {
    let mut topics: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(partition.topic).or_default().push(partition.index);
    }
    topics
}

fn write_topic(buffer: &mut BytesMut, topic: TopicId, indexes: &[i32]) {
    buffer.uuid(topic.0);
    write_numbers(buffer, indexes);
}

pub(in crate::group) fn write_numbers(buffer: &mut BytesMut, numbers: &[i32]) {
    buffer.count(true, Some(numbers.len()));
    numbers.iter().for_each(|number| buffer.put_i32(*number));
}

/// Reads an array, which may be null if it is a tagged field.
pub(in crate::group) fn read_numbers(reader: &mut Reader<'_>) -> Result<Vec<i32>, Malformed> {
    (0..reader.nullable_count(true, 4)?.unwrap_or(0)).map(|_| reader.i32()).collect()
}
