//! The replicated state of a shard: for each share-partition the last snapshot, merged with the updates after it.

use std::{collections::BTreeMap, ops::Bound};

use quorate_consensus::ids::{LeaderEpoch, Offset};
use quorate_protocol::share::SharePartitionId;

use super::{record::Change, state::State};

/// With its ranges and group id, in a B-tree whose nodes are half full, an idle share-partition takes about 400 bytes.
const _: () = assert!(size_of::<(SharePartitionId, Entry)>() <= 160);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) state: State,
    /// The highest leader epoch that has read the share-partition. It outlasts an initialization, as in Kafka.
    pub(super) fencing_epoch: LeaderEpoch,
    /// The offset of the snapshot.
    pub(super) snapshot: Offset,
    /// The number of updates after it.
    pub(super) updates: usize,
    /// The offset after the last record.
    pub(super) end: Offset,
}

#[derive(Debug, Default)]
pub(super) struct StateTable {
    entries: BTreeMap<SharePartitionId, Entry>,
    /// The offset after the last record.
    end: Offset,
    /// The offset after the last tombstone of any share-partition.
    deleted_end: Offset,
}

impl StateTable {
    /// Returns the share-partition after the change, if it exists.
    pub(super) fn apply(&mut self, offset: Offset, id: &SharePartitionId, change: Change) -> Option<&Entry> {
        let end = offset.plus(1);
        self.end = end;
        match change {
            Change::Snapshot(state) => {
                let before = self.entries.get(id).map_or(LeaderEpoch::NONE, |entry| entry.fencing_epoch);
                let fencing_epoch = before.max(state.leader_epoch);
                self.entries
                    .insert(id.clone(), Entry { state, fencing_epoch, snapshot: offset, updates: 0, end });
                self.entries.get(id)
            }
            Change::Update(update) => {
                // The snapshot of this update was pruned, so a later snapshot or a tombstone follows.
                let entry = self.entries.get_mut(id)?;
                entry.state.merge(&update);
                entry.fencing_epoch = entry.fencing_epoch.max(update.leader_epoch);
                (entry.updates, entry.end) = (entry.updates + 1, end);
                Some(entry)
            }
            Change::Tombstone => {
                self.entries.remove(id);
                self.deleted_end = end;
                None
            }
        }
    }

    pub(super) fn get(&self, id: &SharePartitionId) -> Option<&Entry> {
        self.entries.get(id)
    }

    /// Returns true only if the state was neither created nor deleted since the log ended at `log_end`.
    pub(super) fn is_unchanged(&self, id: &SharePartitionId, log_end: Offset) -> bool {
        let changed_end = self.get(id).map_or(self.deleted_end, |entry| entry.snapshot.plus(1));
        (changed_end..=self.end).contains(&log_end)
    }

    /// The share-partitions above `after`, or all, in ascending order.
    pub(super) fn scan(
        &self,
        after: Option<&SharePartitionId>,
    ) -> impl Iterator<Item = (&SharePartitionId, &Entry)> + use<'_> {
        self.entries.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn end(&self) -> Offset {
        self.end
    }

    /// The offset of the oldest snapshot in use. The records from there on give the same state as the whole log.
    pub(super) fn pruning_offset(&self) -> Offset {
        self.entries.values().map(|entry| entry.snapshot).min().unwrap_or(self.end)
    }
}
