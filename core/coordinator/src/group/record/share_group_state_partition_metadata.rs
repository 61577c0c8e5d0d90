//! The share-partitions of a group, and the changes of their states that share coordinators have not confirmed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::TopicId;
use quorate_protocol::{
    primitives::{Malformed, Reader, Writer as _},
    share::UNRESOLVED_OFFSET,
};

use super::{
    fields::{RecordError, versioned},
    topic_partitions::{read_numbers, write_numbers},
};

/// Quorate's own field of an initializing topic, which Kafka's tools skip: the start offset of each partition. With it, the next
/// coordinator completes a reset.
const TAG_START_OFFSETS: u32 = 10_000;

/// The minimum size of a topic: its id, the length of its name and the number of tagged fields.
const TOPIC_BYTES_MIN: usize = 18;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShareGroupStatePartitionMetadata {
    pub topics: BTreeMap<TopicId, SharedTopic>,
}

/// The entries of one topic in the three lists of the record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SharedTopic {
    pub name: Arc<str>,
    /// The partitions with their start offsets. They are initialized after the deletion, if there is one.
    pub initializing: BTreeMap<i32, i64>,
    /// The partitions that may be assigned.
    pub initialized: BTreeSet<i32>,
    pub is_deleting: bool,
}

impl SharedTopic {
    /// The number of partitions that have a state, or get one.
    pub(crate) fn partition_count(&self) -> usize {
        self.initializing.len() + self.initialized.len()
    }

    pub(crate) fn is_changing(&self) -> bool {
        self.is_deleting || !self.initializing.is_empty()
    }
}

impl ShareGroupStatePartitionMetadata {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        let is_initializing = |topic: &SharedTopic| !topic.initializing.is_empty();
        self.write_list(&mut buffer, is_initializing, |buffer, topic| {
            write_numbers(buffer, &topic.initializing.keys().copied().collect::<Vec<_>>());
            let has_offsets = topic.initializing.values().any(|offset| *offset != UNRESOLVED_OFFSET);
            buffer.unsigned_varint(u32::from(has_offsets));
            if has_offsets {
                let mut offsets = BytesMut::new();
                offsets.count(true, Some(topic.initializing.len()));
                topic.initializing.values().for_each(|offset| offsets.put_i64(*offset));
                buffer.tag(TAG_START_OFFSETS, &offsets);
            }
        });
        let is_initialized = |topic: &SharedTopic| !topic.initialized.is_empty();
        self.write_list(&mut buffer, is_initialized, |buffer, topic| {
            write_numbers(buffer, &topic.initialized.iter().copied().collect::<Vec<_>>());
            buffer.unsigned_varint(0);
        });
        self.write_list(&mut buffer, |topic| topic.is_deleting, |buffer, _| buffer.unsigned_varint(0));
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    fn write_list(
        &self,
        buffer: &mut BytesMut,
        is_listed: impl Fn(&SharedTopic) -> bool,
        write_rest: impl Fn(&mut BytesMut, &SharedTopic),
    ) {
        let listed = || self.topics.iter().filter(|(_, topic)| is_listed(topic));
        buffer.count(true, Some(listed().count()));
        for (id, topic) in listed() {
            buffer.uuid(id.0);
            buffer.nullable_string(true, Some(&topic.name));
            write_rest(buffer, topic);
        }
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let mut states = Self::default();
        states.read_list(&mut reader, |reader, topic| {
            let (indexes, mut offsets) = (read_numbers(reader)?, Vec::new());
            reader.tags(true, |tag, mut field| {
                if tag == TAG_START_OFFSETS {
                    offsets = (0..field.count(true, 8)?).map(|_| field.i64()).collect::<Result<_, _>>()?;
                }
                Ok(())
            })?;
            let offsets = offsets.into_iter().chain(std::iter::repeat(UNRESOLVED_OFFSET));
            topic.initializing = indexes.into_iter().zip(offsets).collect();
            Ok(())
        })?;
        states.read_list(&mut reader, |reader, topic| {
            topic.initialized = read_numbers(reader)?.into_iter().collect();
            reader.skip_tags(true)
        })?;
        states.read_list(&mut reader, |reader, topic| {
            topic.is_deleting = true;
            reader.skip_tags(true)
        })?;
        reader.skip_tags(true)?;
        Ok(states)
    }

    fn read_list(
        &mut self,
        reader: &mut Reader<'_>,
        read_rest: impl Fn(&mut Reader<'_>, &mut SharedTopic) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        for _ in 0..reader.count(true, TOPIC_BYTES_MIN)? {
            let topic = self.topics.entry(TopicId(reader.uuid()?)).or_default();
            topic.name = reader.string(true)?.into();
            read_rest(reader, topic)?;
        }
        Ok(())
    }
}
