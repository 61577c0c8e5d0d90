//! The lock of a replica. A truncation syncs files with the lock held, so event loops do not wait for it.
//!
//! Under this lock, only these steps may wait for an fsync: a truncation, the roll of a segment, and the marker files (gaps,
//! removed tombstones, first compaction) of a compacted log. Appends and the creation of files hold the lock, and rely on the
//! page cache. Moving buffered batches there waits for at most one direct write.
//!
//! A truncation in a repair may first copy the rest of a segment. The reconciler copies up to 1 MiB in this way, but all of
//! it after an unclean election or a failed copy.

use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use super::{NotServed, Replica, State};
use crate::log::{Log, producer_states::ProducerStates};

/// Marks a replica as truncating until it is dropped. Exists only while the lock is held.
pub(super) struct Truncating<'a>(&'a Replica);

impl<'a> Truncating<'a> {
    pub(super) fn begin(replica: &'a Replica) -> Self {
        replica.is_truncating.store(true, Ordering::Release);
        Self(replica)
    }
}

impl Drop for Truncating<'_> {
    fn drop(&mut self) {
        self.0.is_truncating.store(false, Ordering::Release);
    }
}

impl Replica {
    /// Returns whether the lock is held for a truncation.
    #[must_use]
    pub fn is_truncating(&self) -> bool {
        self.is_truncating.load(Ordering::Acquire)
    }

    /// Takes the lock. A former leader truncates just when clients with old metadata still send to it.
    pub(super) fn lock_unless_truncating(&self) -> Result<MutexGuard<'_, State>, NotServed> {
        const RECHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(2);
        while !self.is_truncating() {
            if let Some(guard) = self.state.try_lock_for(RECHECK_INTERVAL) {
                return Ok(guard);
            }
        }
        Err(NotServed::NotLeader)
    }

    /// As [`Replica::with_log`], for network threads.
    ///
    /// # Errors
    /// The log is being truncated.
    pub fn inspect_log<T>(&self, inspect: impl FnOnce(&Log, &ProducerStates) -> T) -> Result<T, NotServed> {
        self.lock_unless_truncating().map(|state| inspect(&state.log, &state.producers))
    }

    /// Does something with the log that changes no offset but the start: checkpoints, sizes, a snapshot at a clean end.
    pub fn with_log<T>(&self, work: impl FnOnce(&mut Log, &ProducerStates) -> T) -> T {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        work(&mut state.log, &state.producers)
    }
}
