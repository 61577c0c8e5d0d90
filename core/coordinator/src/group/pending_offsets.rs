//! The offsets of open transactions.
//!
//! Log compaction keeps the last record of a key, whatever the order of the markers. So an offset or tombstone that takes
//! effect discards the pending offsets in earlier records, and a compacted log gives the same state as the whole one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_consensus::ids::ProducerId;
use quorate_protocol::transaction::TransactionResult;

use super::{
    ids::GroupId,
    record::{OffsetCommitKey, OffsetCommitValue},
};

/// The pending offsets of one group by topic and partition, in the order of their records. A producer has at most one.
type PendingOfGroup = BTreeMap<(Arc<str>, i32), Vec<(ProducerId, OffsetCommitValue)>>;

#[derive(Debug, Default)]
pub(super) struct PendingOffsets {
    /// Has no empty collections.
    groups: BTreeMap<GroupId, PendingOfGroup>,
    /// The keys that each open transaction has written, discarded ones included.
    transactions: BTreeMap<ProducerId, BTreeSet<OffsetCommitKey>>,
}

impl PendingOffsets {
    pub(super) fn insert(&mut self, producer: ProducerId, key: OffsetCommitKey, value: OffsetCommitValue) {
        self.transactions.entry(producer).or_default().insert(key.clone());
        let values = self.groups.entry(key.group).or_default().entry((key.topic, key.partition)).or_default();
        values.retain(|(other, _)| *other != producer);
        values.push((producer, value));
    }

    /// Discards the offsets of all producers for a key.
    pub(super) fn discard(&mut self, key: &OffsetCommitKey) {
        let Some(group) = self.groups.get_mut(&key.group) else { return };
        group.remove(&(key.topic.clone(), key.partition));
        if group.is_empty() {
            self.groups.remove(&key.group);
        }
    }

    /// Ends a transaction, and returns the offsets that take effect.
    pub(super) fn end(
        &mut self,
        producer: ProducerId,
        result: TransactionResult,
    ) -> Vec<(OffsetCommitKey, OffsetCommitValue)> {
        let mut committed = Vec::new();
        for key in self.transactions.remove(&producer).unwrap_or_default() {
            let Some(group) = self.groups.get_mut(&key.group) else { continue };
            let Some(values) = group.get_mut(&(key.topic.clone(), key.partition)) else { continue };
            let Some(at) = values.iter().position(|(other, _)| *other == producer) else { continue };
            let (_, value) = values.remove(at);
            if result.is_commit() {
                values.drain(..at);
                committed.push((key.clone(), value));
            }
            if values.is_empty() {
                self.discard(&key);
            }
        }
        committed
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = &GroupId> {
        self.groups.keys()
    }

    pub(super) fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    pub(super) fn partitions(&self, group: &str) -> impl Iterator<Item = (&Arc<str>, i32)> {
        self.groups.get(group).into_iter().flat_map(BTreeMap::keys).map(|(topic, index)| (topic, *index))
    }

    pub(super) fn get(
        &self,
        group: &str,
        topic: &Arc<str>,
        partition: i32,
    ) -> impl Iterator<Item = &OffsetCommitValue> {
        let values = self.groups.get(group).and_then(|group| group.get(&(topic.clone(), partition)));
        values.into_iter().flatten().map(|(_, value)| value)
    }

    pub(super) fn contains(&self, group: &str, topic: &Arc<str>, partition: i32) -> bool {
        self.get(group, topic, partition).next().is_some()
    }
}
