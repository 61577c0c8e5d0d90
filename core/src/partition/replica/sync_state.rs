//! The state of a replica's syncs, and its share in those of its log directory.

use std::{sync::Arc, time::Duration};

use super::FullSync;
use crate::{
    ids::Offset,
    log::{Log, SyncScope},
    partition::directory_syncs::DirectorySyncs,
    runtime::Moment,
};

/// While a segment is being synced, the write-back of as many further bytes starts ahead of the next sync.
const EARLY_WRITE_BACK_BYTES: u64 = 1 << 20;

/// The kernel may have written an older backlog, whose sync then says nothing about the rate of the disk.
const UNWRITTEN_AGE_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct SyncState {
    /// Without it, the WAL takes all that fits, and no backlog is limited or flushed.
    pub(super) directory: Option<Arc<DirectorySyncs>>,
    pub(super) full_sync: Option<FullSync>,
    /// The log cleaner waits for the sync of the batches below.
    pub(super) awaited_end: Offset,
    /// The bytes of a `synced` topic count until their sync, and those of others until their write-back starts.
    pub(super) is_synced_topic: bool,
    /// The bytes of this log in the budget of the directory.
    counted_bytes: u64,
    backlog_since: Moment,
    /// The replica counts among the segment syncs of the directory.
    syncs_segments: bool,
    /// Set from the request of a flush to its end.
    is_flushing: bool,
    has_throttled_producers: bool,
}

impl SyncState {
    /// Returns whether the unsynced batches are synced in the WAL, together with those of `round` logs.
    pub(super) fn prefers_wal(&self, log: &Log, round: usize) -> bool {
        let is_small =
            |directory: &Arc<DirectorySyncs>| log.unsynced_bytes() <= directory.wal_append_bytes_max(round);
        log.fits_wal_entry() && self.directory.as_ref().is_none_or(is_small)
    }

    pub(super) fn set_syncs_segments(&mut self, syncs_segments: bool) {
        let Some(directory) = &self.directory else { return };
        match (std::mem::replace(&mut self.syncs_segments, syncs_segments), syncs_segments) {
            (false, true) => directory.segment_sync_queued(),
            (true, false) => directory.segment_sync_ended(),
            _ => {}
        }
    }

    pub(super) fn count_log(&mut self, log: &Log) {
        self.count_unsynced(if self.is_synced_topic { log.unsynced_bytes() } else { log.backlog_bytes() });
    }

    pub(super) fn count_unsynced(&mut self, bytes: u64) {
        if let Some(directory) = &self.directory {
            let was_counted = self.counted_bytes > 0;
            directory.budget.update(&mut self.counted_bytes, bytes);
            if !was_counted && self.counted_bytes > 0 {
                self.backlog_since = directory.times.now();
            }
        }
    }

    /// Precedes a sync of the backlog. Returns whether it is so young that the kernel has not written it.
    pub(super) fn restart_backlog_age(&mut self) -> bool {
        let Some(directory) = &self.directory else { return false };
        let now = directory.times.now();
        now.since(std::mem::replace(&mut self.backlog_since, now)) <= UNWRITTEN_AGE_MAX
    }

    /// Returns whether the producers of this log have to wait.
    pub(super) fn throttle(&mut self, log: &Log) -> bool {
        self.count_log(log);
        let is_throttled = self.is_over_budget();
        self.has_throttled_producers |= is_throttled;
        is_throttled
    }

    /// Returns whether a leader's next sync of its segments has enough to write for an early start.
    pub(super) fn can_write_back_early(&self, log: &Log) -> bool {
        self.syncs_segments && log.backlog_bytes() >= EARLY_WRITE_BACK_BYTES
    }

    /// Returns whether a log that no acknowledgement syncs has to be flushed.
    pub(super) fn is_flush_due(&self, log: &Log) -> bool {
        let is_due = |directory: &Arc<DirectorySyncs>| directory.budget.is_flush_due(log.unsynced_bytes());
        self.has_throttled_producers
            || (self.directory.as_ref().is_some_and(is_due) && log.needs_sync(SyncScope::Batches))
    }

    /// Returns the directory in whose queue the replica belongs now; `None` if it is there already.
    pub(super) fn request_flush(&mut self) -> Option<&DirectorySyncs> {
        let directory = self.directory.as_deref()?;
        (!std::mem::replace(&mut self.is_flushing, true)).then_some(directory)
    }

    /// Allows the next flush. Returns true if throttled producers may resume.
    pub(super) fn end_flush(&mut self) -> bool {
        self.is_flushing = false;
        !self.is_over_budget() && std::mem::take(&mut self.has_throttled_producers)
    }

    pub(super) fn overloads_disk(&self) -> bool {
        self.counted_bytes > 0 && self.directory.as_deref().is_some_and(DirectorySyncs::is_overloaded)
    }

    fn is_over_budget(&self) -> bool {
        self.counted_bytes > 0
            && self.directory.as_ref().is_some_and(|directory| directory.budget.is_exceeded())
    }
}

impl Drop for SyncState {
    fn drop(&mut self) {
        self.count_unsynced(0);
        self.set_syncs_segments(false);
    }
}
