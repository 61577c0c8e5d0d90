//! The committed offsets of a group for one topic, in a compact form: a node may hold millions of them.

use std::collections::VecDeque;

use quorate_consensus::ids::TopicId;

use super::{offset_and_metadata::OffsetAndMetadata, record::OffsetCommitValue};

/// A full array grows by an eighth. Doubling would leave up to half of it unused, because partitions are rarely added.
const GROWTH_DIVISOR: usize = 8;

/// Offsets in order of their partitions. Tombstones are written in this order too, and so remove the first entry.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TopicOffsets(VecDeque<Entry>);

#[derive(Debug, PartialEq, Eq)]
struct Entry {
    partition: i32,
    leader_epoch: i32,
    offset: i64,
    commit_time_ms: i64,
    topic_id: TopicId,
    optional: Option<Box<OptionalFields>>,
}

/// The fields that most clients do not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OptionalFields {
    metadata: Box<str>,
    expire_time_ms: Option<i64>,
    is_import: bool,
    image_index: u64,
}

impl TopicOffsets {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn get(&self, partition: i32) -> Option<OffsetCommitValue> {
        self.0.get(self.search(partition).ok()?).map(Entry::value)
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = i32> {
        self.0.iter().map(|entry| entry.partition)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (i32, OffsetCommitValue)> {
        self.0.iter().map(|entry| (entry.partition, entry.value()))
    }

    /// Stores the offset of a partition, and returns the previous one.
    pub(super) fn insert(&mut self, partition: i32, value: OffsetCommitValue) -> Option<OffsetCommitValue> {
        let entry = Entry::new(partition, value);
        match self.search(partition) {
            Ok(at) => Some(std::mem::replace(self.0.get_mut(at)?, entry).value()),
            Err(at) => {
                if self.len() == self.0.capacity() {
                    self.0.reserve_exact((self.len() / GROWTH_DIVISOR).max(1));
                }
                self.0.insert(at, entry);
                None
            }
        }
    }

    pub(super) fn remove(&mut self, partition: i32) -> Option<OffsetCommitValue> {
        let removed = self.0.remove(self.search(partition).ok()?)?;
        if self.len() < self.0.capacity() / 2 {
            self.0.shrink_to_fit();
        }
        Some(removed.value())
    }

    fn search(&self, partition: i32) -> Result<usize, usize> {
        self.0.binary_search_by_key(&partition, |entry| entry.partition)
    }
}

impl Entry {
    fn new(partition: i32, value: OffsetCommitValue) -> Self {
        let OffsetAndMetadata { offset, leader_epoch, metadata, commit_time_ms, expire_time_ms } =
            value.offset;
        let OffsetCommitValue { is_import, image_index, .. } = value;
        let optional = OptionalFields { metadata, expire_time_ms, is_import, image_index };
        let optional = (optional != OptionalFields::default()).then(|| Box::new(optional));
        Self { partition, leader_epoch, offset, commit_time_ms, topic_id: value.topic_id, optional }
    }

    fn value(&self) -> OffsetCommitValue {
        let Self { leader_epoch, offset, commit_time_ms, topic_id, .. } = *self;
        let OptionalFields { metadata, expire_time_ms, is_import, image_index } =
            self.optional.as_deref().cloned().unwrap_or_default();
        let offset = OffsetAndMetadata { offset, leader_epoch, metadata, commit_time_ms, expire_time_ms };
        OffsetCommitValue { offset, topic_id, is_import, image_index }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_consensus::runtime::Rng;

    use super::*;

    #[test]
    fn the_offsets_behave_as_a_map() {
        let rng = Rng::seeded(1);
        let (mut offsets, mut model) = (TopicOffsets::default(), BTreeMap::new());
        for step in 0..2000 {
            let partition = i32::try_from(rng.below(40)).unwrap();
            let offset = OffsetAndMetadata {
                offset: step,
                leader_epoch: partition + 1,
                metadata: if rng.below(2) == 0 { "" } else { "text" }.into(),
                commit_time_ms: step + 1,
                expire_time_ms: (rng.below(2) == 0).then_some(step + 2),
            };
            let value = OffsetCommitValue {
                offset,
                topic_id: TopicId(rng.uuid()),
                is_import: rng.below(2) == 0,
                image_index: rng.below(2),
            };
            if step % 200 < 100 {
                assert_eq!(offsets.insert(partition, value.clone()), model.insert(partition, value));
            } else {
                assert_eq!(offsets.remove(partition), model.remove(&partition));
            }
            assert_eq!(offsets.get(partition).as_ref(), model.get(&partition));
            assert!(offsets.iter().eq(model.clone()));
        }
    }
}
