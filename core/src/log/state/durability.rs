//! Tracks which writes of a log survive a power cut.
//!
//! ```text
//!  recovery point        flushed            synced end        log end offset
//!  ------|------------------|-------------------|-------------------|
//!  with indexes    batches in segments   batches in the WAL    page cache
//! ```
//! Syncs run without the replica's lock. So writes are numbered, and a sync covers those up to its [`SyncPoint`].

use crate::ids::Offset;

/// The files that a sync covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncScope {
    /// Record batches: raises the synced end.
    Batches,
    /// Record batches, indexes and leader epochs: raises the synced end and the recovery point. Needs more syncs, so it
    /// runs less often.
    Full,
}

/// The state of a log when a sync begins.
#[derive(Clone, Copy, Debug)]
pub struct SyncPoint {
    truncations: u64,
    write: u64,
    end: Offset,
    appended_bytes: u64,
}

impl SyncPoint {
    pub(in crate::log) fn end(&self) -> Offset {
        self.end
    }

    pub(in crate::log) fn covers(&self, write: u64) -> bool {
        write <= self.write
    }
}

#[derive(Debug, Default)]
pub(in crate::log) struct Durability {
    synced_end: Offset,
    flushed: Offset,
    recovery_point: Offset,
    /// The number of the last write.
    last_write: u64,
    /// The last write that created, renamed or deleted a file, until it is synced.
    unsynced_dir_write: Option<u64>,
    /// Bytes that were appended, or recovered above the recovery point, since the log was opened.
    appended_bytes: u64,
    /// The part of `appended_bytes` that survives a power cut.
    synced_bytes: u64,
    /// The part of `appended_bytes` whose write-back has started.
    started_bytes: u64,
    bytes_past_recovery_point: u64,
    /// The content of the leader epoch checkpoint, if this process has synced it.
    synced_epochs: Option<String>,
    /// A sync from before the last truncation is ignored.
    truncations: u64,
    full_truncations: u64,
}

impl Durability {
    /// The state of a log that is synced up to `recovery_point`, with `unsynced_bytes` after it.
    pub(in crate::log) fn new(recovery_point: Offset, unsynced_bytes: u64) -> Self {
        let mut durability =
            Self { synced_end: recovery_point, flushed: recovery_point, recovery_point, ..Self::default() };
        durability.appended(unsynced_bytes);
        // The last process may have died before it synced the directory.
        durability.dir_changed();
        durability
    }

    pub(in crate::log) fn synced_end(&self) -> Offset {
        self.synced_end
    }

    pub(in crate::log) fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    pub(in crate::log) fn unsynced_bytes(&self) -> u64 {
        self.appended_bytes - self.synced_bytes
    }

    /// The unsynced bytes whose write-back has not started.
    pub(in crate::log) fn backlog_bytes(&self) -> u64 {
        self.appended_bytes - self.synced_bytes.max(self.started_bytes)
    }

    /// Records that the write-back of the oldest `bytes` of the backlog has started.
    pub(in crate::log) fn write_back_started(&mut self, bytes: u64) {
        self.started_bytes = self.appended_bytes - self.backlog_bytes().saturating_sub(bytes);
    }

    pub(in crate::log) fn bytes_past_recovery_point(&self) -> u64 {
        self.bytes_past_recovery_point
    }

    pub(in crate::log) fn truncations(&self) -> u64 {
        self.truncations
    }

    pub(in crate::log) fn full_truncations(&self) -> u64 {
        self.full_truncations
    }

    pub(in crate::log) fn unsynced_dir_write(&self) -> Option<u64> {
        self.unsynced_dir_write
    }

    /// Returns whether the name of the segment at `base` is durable.
    pub(in crate::log) fn is_name_synced(&self, base: Offset) -> bool {
        self.unsynced_dir_write.is_none() || base < self.flushed
    }

    /// Numbers a write, from 1 on.
    pub(in crate::log) fn next_write(&mut self) -> u64 {
        self.last_write += 1;
        self.last_write
    }

    pub(in crate::log) fn appended(&mut self, bytes: u64) {
        self.appended_bytes += bytes;
        self.bytes_past_recovery_point += bytes;
    }

    /// Records that a file was created, renamed or deleted.
    pub(in crate::log) fn dir_changed(&mut self) {
        self.unsynced_dir_write = Some(self.next_write());
    }

    /// Records a sync of the directory that began after `write`.
    pub(in crate::log) fn dir_synced(&mut self, write: u64) {
        self.unsynced_dir_write.take_if(|unsynced| *unsynced <= write);
    }

    pub(in crate::log) fn sync_point(&self, end: Offset) -> SyncPoint {
        let Self { truncations, last_write: write, appended_bytes, .. } = *self;
        SyncPoint { truncations, write, end, appended_bytes }
    }

    /// Returns `epochs` unless their checkpoint has this content. Its content is then unknown until the sync has finished.
    pub(in crate::log) fn begin_epochs_write(&mut self, epochs: String) -> Option<String> {
        self.synced_epochs.take_if(|synced| *synced != epochs);
        self.synced_epochs.is_none().then_some(epochs)
    }

    /// Records that the batches up to `point` are durable, at least in the WAL. Returns false if the log was truncated since.
    pub(in crate::log) fn batches_synced(&mut self, point: SyncPoint) -> bool {
        if point.truncations != self.truncations {
            return false;
        }
        self.synced_end = self.synced_end.max(point.end);
        self.synced_bytes = self.synced_bytes.max(point.appended_bytes);
        true
    }

    /// As [`Self::batches_synced`], for a sync of the log's own files, which may have written `epochs`.
    pub(in crate::log) fn files_synced(
        &mut self,
        point: SyncPoint,
        scope: SyncScope,
        epochs: Option<String>,
    ) -> bool {
        if !self.batches_synced(point) {
            return false;
        }
        self.dir_synced(point.write);
        self.synced_epochs = epochs.or(self.synced_epochs.take());
        self.flushed = self.flushed.max(point.end);
        if scope == SyncScope::Full {
            self.recovery_point = self.recovery_point.max(point.end);
            self.bytes_past_recovery_point = 0;
        }
        true
    }

    /// Counts the deleted records below a checkpointed local start as synced.
    pub(in crate::log) fn start_recovered(&mut self, start: Offset) {
        self.synced_end = self.synced_end.max(start);
    }

    /// Records a synced truncation.
    pub(in crate::log) fn truncated(&mut self, end: Offset) {
        self.truncations += 1;
        self.synced_end = self.synced_end.min(end);
        self.flushed = self.flushed.min(end);
        self.recovery_point = self.recovery_point.min(end);
        self.synced_bytes = self.appended_bytes;
    }

    /// Follows [`Self::truncated`] if the log is empty and begins at `start`.
    pub(in crate::log) fn restarted(&mut self, start: Offset) {
        self.full_truncations += 1;
        (self.synced_end, self.recovery_point) = (start, start);
    }

    /// Checks the order of the offsets, in debug builds.
    pub(in crate::log) fn validate(&self, end: Offset) {
        debug_assert!(self.recovery_point <= self.synced_end, "{self:?}");
        debug_assert!(self.synced_end <= end, "{self:?}: log end offset {end}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_covers_only_the_writes_before_its_point() {
        let mut durability = Durability::new(Offset(0), 100);
        let point = durability.sync_point(Offset(5));
        durability.appended(30);
        durability.dir_changed();
        assert!(durability.files_synced(point, SyncScope::Batches, None));
        assert_eq!((durability.recovery_point(), durability.synced_end()), (Offset(0), Offset(5)));
        assert_eq!(durability.unsynced_bytes(), 30);
        assert!(durability.is_name_synced(Offset(0)) && !durability.is_name_synced(Offset(5)));
    }

    #[test]
    fn a_sync_from_before_a_truncation_is_ignored() {
        let mut durability = Durability::new(Offset(3), 100);
        let point = durability.sync_point(Offset(5));
        durability.truncated(Offset(2));
        assert!(!durability.files_synced(point, SyncScope::Full, None));
        assert_eq!((durability.recovery_point(), durability.synced_end()), (Offset(2), Offset(2)));
    }
}
