//! Decides which appends may use `quorate.log.reserve.bytes` of a full disk: those without which no space is freed.
//!
//! An open transaction blocks the log cleaner, and the consumers that would delete what they have read. Its marker has to reach
//! every replica, and so have the records before it. A kept segment is deleted only when its records are fetched again.

use quorate_protocol::{
    batch::{Batch, MemoryRecords},
    record_filter::DecompressedBatch,
};

use super::State;
use crate::{
    ids::Offset,
    log::{AppendClass, Log},
    metadata::internal_topics::{TRANSACTION_STATE, is_internal},
};

/// A replica's use of the reserve.
pub(super) struct ReserveUse {
    /// The classes of this topic's ordinary records, and of those that free space.
    ordinary: AppendClass,
    cleanup: AppendClass,
    /// The class of the last batch that this follower has refused.
    refused: AppendClass,
    /// The log end offset at which this follower has found the disk full. It continues until the transactions before it have
    /// ended. Later ones do not count, because a busy partition always has one.
    full_since: Option<Offset>,
    /// The active segment has tombstones that were appended on a full disk.
    has_tombstones: bool,
}

impl ReserveUse {
    pub(super) fn of(topic: &str) -> Self {
        let (ordinary, cleanup) = match topic {
            TRANSACTION_STATE => (AppendClass::InternalCleanup, AppendClass::InternalCleanup),
            _ if is_internal(topic) => (AppendClass::InternalTopics, AppendClass::InternalCleanup),
            _ => (AppendClass::Records, AppendClass::Cleanup),
        };
        Self { ordinary, cleanup, refused: ordinary, full_since: None, has_tombstones: false }
    }

    /// Returns whether a leader has space for a valid batch.
    pub(super) fn has_space_for(&mut self, log: &Log, batch: &[u8]) -> bool {
        if !log.health().is_full_for(self.ordinary) {
            return true;
        }
        let class = Batch::split_first(batch).map_or(self.ordinary, |(batch, _)| self.classify(log, &batch));
        !log.health().is_full_for(class)
    }

    fn classify(&mut self, log: &Log, batch: &Batch<'_>) -> AppendClass {
        let attributes = batch.header().attributes;
        if attributes.is_control() {
            return AppendClass::InternalCleanup;
        }
        // In a transaction, tombstones would block the log cleaner themselves.
        if log.is_compacted() && !attributes.is_transactional() && has_only_tombstones(batch) {
            self.has_tombstones = true;
            return self.cleanup;
        }
        self.ordinary
    }
}

impl State {
    /// Returns whether the disk is still too full for the batch that this follower has refused, or else for ordinary records.
    pub(super) fn is_disk_full(&self) -> bool {
        self.log.health().is_full_for(self.reserve.refused)
    }

    /// Returns whether a follower has space to append batches of its kept segments.
    pub(super) fn has_space_to_restore(&self) -> bool {
        !self.log.health().is_full_for(self.reserve.cleanup)
    }

    /// Returns the size of the first batches of a fetch that a follower has space for.
    pub(super) fn bytes_with_space(&mut self, records: &MemoryRecords<'_>) -> usize {
        if !self.log.health().is_full_for(self.reserve.ordinary) {
            (self.reserve.full_since, self.reserve.refused) = (None, self.reserve.ordinary);
            return records.bytes().len();
        }
        let frees_space = self.awaits_marker() || self.log.kept().exceed_log_end();
        let mut bytes = 0;
        for batch in records.batches() {
            let class = match self.reserve.classify(&self.log, &batch) {
                class if frees_space && class == self.reserve.ordinary => self.reserve.cleanup,
                class => class,
            };
            if self.log.health().is_full_for(class) {
                self.reserve.refused = class;
                break;
            }
            bytes += batch.bytes().len();
        }
        bytes
    }

    /// Makes the active segment cleanable on a full disk, if that can free space.
    pub(super) fn roll_for_log_cleaner(&mut self) {
        let rolled = match self.reserve.has_tombstones {
            true => self.log.roll_if_disk_full_from(1),
            false => self.log.roll_if_disk_full(),
        };
        match rolled {
            Ok(true) => self.snapshot_producers_if_due(),
            Ok(false) => {}
            Err(failure) => {
                return tracing::warn!("the active segment cannot be rolled for the log cleaner: {failure}");
            }
        }
        self.reserve.has_tombstones = false;
    }

    /// Returns whether a transaction is still open that began before the disk was full.
    fn awaits_marker(&mut self) -> bool {
        let end = self.log.end_offset();
        let first_open = self.producers.first_open_transaction();
        if self.reserve.full_since.is_none() && first_open.is_some() {
            // A later transaction must not begin in the segment that the log cleaner waits for.
            self.roll_for_log_cleaner();
        }
        let full_since = *self.reserve.full_since.get_or_insert(end);
        first_open.is_some_and(|first| first < full_since)
    }
}

fn has_only_tombstones(batch: &Batch<'_>) -> bool {
    DecompressedBatch::new(batch)
        .is_ok_and(|batch| batch.records().all(|record| record.is_ok_and(|record| record.value.is_none())))
}
