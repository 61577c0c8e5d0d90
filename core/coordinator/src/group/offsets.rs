//! The committed offsets of a shard's groups.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Bound,
    sync::Arc,
};

use quorate_consensus::ids::{Offset, ProducerId, TopicId};
use quorate_protocol::transaction::TransactionResult;

pub use super::offset_and_metadata::OffsetAndMetadata;
use super::{
    pending_offsets::PendingOffsets,
    record::{OffsetCommitKey, OffsetCommitValue},
    request::GroupId,
    topic_offsets::TopicOffsets,
};

/// The capacity that the queue of replaced values keeps: some thousand commits in flight.
const REPLACED_CAPACITY: usize = 4096;

/// The offsets of one group by topic and partition.
pub type GroupOffsets = BTreeMap<Arc<str>, TopicOffsets>;

/// The offsets of all groups. Readers see committed records alone: the offsets that uncommitted records have replaced are
/// kept until the high watermark passes those.
#[derive(Debug, Default)]
pub struct Offsets {
    groups: BTreeMap<GroupId, GroupOffsets>,
    replaced: VecDeque<Replaced>,
    pub(super) pending: PendingOffsets,
}

/// The value that an uncommitted record has replaced.
#[derive(Debug)]
struct Replaced {
    /// The offset of the uncommitted record.
    by: Offset,
    key: OffsetCommitKey,
    value: Option<OffsetCommitValue>,
}

/// The committed offsets of one group.
#[derive(Debug)]
pub struct CommittedOffsets<'a> {
    newest: Option<&'a GroupOffsets>,
    /// The committed values of partitions with uncommitted records.
    replaced: BTreeMap<(&'a str, i32), Option<&'a OffsetCommitValue>>,
    /// The end of these records.
    in_flight_end: Option<Offset>,
}

impl Offsets {
    /// Applies the record at `offset`.
    pub(super) fn apply(&mut self, offset: Offset, key: OffsetCommitKey, value: Option<OffsetCommitValue>) {
        self.pending.discard(&key);
        self.replace(offset, key, value);
    }

    /// Applies the marker at `offset`.
    pub(super) fn apply_marker(&mut self, offset: Offset, producer: ProducerId, result: TransactionResult) {
        for (key, value) in self.pending.end(producer, result) {
            self.replace(offset, key, Some(value));
        }
    }

    fn replace(&mut self, offset: Offset, key: OffsetCommitKey, value: Option<OffsetCommitValue>) {
        let before = match value {
            Some(value) => self.insert(&key, value),
            None => self.remove(&key),
        };
        self.replaced.push_back(Replaced { by: offset, key, value: before });
    }

    /// Forgets the values that records below the high watermark have replaced.
    pub(super) fn commit(&mut self, high_watermark: Offset) {
        while self.replaced.front().is_some_and(|replaced| replaced.by < high_watermark) {
            self.replaced.pop_front();
        }
        // The queue grows while a log is loaded.
        if self.replaced.is_empty() {
            self.replaced.shrink_to(REPLACED_CAPACITY);
        }
    }

    fn insert(&mut self, key: &OffsetCommitKey, value: OffsetCommitValue) -> Option<OffsetCommitValue> {
        let topics = self.groups.entry(key.group.clone()).or_default();
        topics.entry(key.topic.clone()).or_default().insert(key.partition, value)
    }

    fn remove(&mut self, key: &OffsetCommitKey) -> Option<OffsetCommitValue> {
        let topics = self.groups.get_mut(&key.group)?;
        let partitions = topics.get_mut(&key.topic)?;
        let removed = partitions.remove(key.partition);
        if partitions.is_empty() {
            topics.remove(&key.topic);
        }
        if topics.is_empty() {
            self.groups.remove(&key.group);
        }
        removed
    }

    /// The offsets of a group, uncommitted ones included.
    #[must_use]
    pub fn group(&self, group: &str) -> Option<&GroupOffsets> {
        self.groups.get(group)
    }

    /// The groups with offsets, in order of their ids.
    pub fn groups(&self) -> impl Iterator<Item = (&GroupId, &GroupOffsets)> {
        self.groups.iter()
    }

    /// As [`Offsets::groups`], from this id on.
    pub(super) fn groups_from(&self, first: &str) -> impl Iterator<Item = (&GroupId, &GroupOffsets)> {
        self.groups.range::<str, _>((Bound::Included(first), Bound::Unbounded))
    }

    /// Returns whether a group has offsets, pending ones included.
    pub(super) fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group) || self.pending.has_group(group)
    }

    /// The groups with offsets, pending ones included.
    pub(super) fn group_ids(&self) -> impl Iterator<Item = &GroupId> {
        self.groups.keys().chain(self.pending.groups().filter(|id| !self.groups.contains_key(*id)))
    }

    /// The partitions for which a group has offsets, pending ones included.
    pub(super) fn partitions(&self, group: &str) -> impl Iterator<Item = (&Arc<str>, i32)> {
        let topics = self.group(group).into_iter().flatten();
        let stored =
            topics.flat_map(|(topic, offsets)| offsets.partitions().map(move |index| (topic, index)));
        let stable = stored.filter(move |(topic, index)| !self.pending.contains(group, topic, *index));
        stable.chain(self.pending.partitions(group))
    }

    /// The values that a tombstone deletes: the offset of a partition, and its pending ones.
    pub(super) fn values(
        &self,
        group: &str,
        topic: &Arc<str>,
        partition: i32,
    ) -> impl Iterator<Item = OffsetCommitValue> {
        let stored = self.group(group).and_then(|topics| topics.get(topic)?.get(partition));
        stored.into_iter().chain(self.pending.get(group, topic, partition).cloned())
    }

    /// The committed offsets of a group.
    #[must_use]
    pub fn committed<'a>(&'a self, group: &str) -> CommittedOffsets<'a> {
        // Of several uncommitted records for a partition, the oldest has replaced the committed value.
        let replaced = self.replaced.iter().rev().filter(|replaced| *replaced.key.group == *group);
        let mut replaced = replaced.peekable();
        let in_flight_end = replaced.peek().map(|newest| newest.by.plus(1));
        let replaced = replaced
            .map(|replaced| ((&*replaced.key.topic, replaced.key.partition), replaced.value.as_ref()));
        CommittedOffsets { newest: self.groups.get(group), replaced: replaced.collect(), in_flight_end }
    }
}

impl CommittedOffsets<'_> {
    /// Includes the records above the high watermark. Returns their end, if there are any: the reader must wait for it.
    pub(super) fn include_in_flight(&mut self) -> Option<Offset> {
        self.replaced.clear();
        self.in_flight_end
    }

    /// The committed offset of a partition; `None` if there is none, or if it belongs to a deleted topic with the same name.
    #[must_use]
    pub fn get(&self, topic: &str, topic_id: Option<TopicId>, partition: i32) -> Option<OffsetAndMetadata> {
        let value = match self.replaced.get(&(topic, partition)) {
            Some(before) => (*before)?.clone(),
            None => self.newest?.get(topic)?.get(partition)?,
        };
        value.belongs_to(topic_id).then_some(value.offset)
    }

    /// The partitions that may have a committed offset, by topic.
    #[must_use]
    pub fn partitions(&self) -> BTreeMap<&str, BTreeSet<i32>> {
        let mut partitions: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
        for (topic, offsets) in self.newest.into_iter().flatten() {
            partitions.entry(topic).or_default().extend(offsets.partitions());
        }
        for (topic, partition) in self.replaced.keys() {
            partitions.entry(topic).or_default().insert(*partition);
        }
        partitions
    }
}
