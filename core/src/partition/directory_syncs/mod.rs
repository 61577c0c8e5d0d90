//! The state that the replicas of one log directory share to decide how and when their batches are synced.
//!
//! ```text
//!  an acknowledgement waits ─┬─ few bytes ──► the WAL
//!                            └─ many bytes ─► the segment, by the `Syncer`
//!  none waits, many bytes ──────────────────► the segment, in paced steps, by the flusher
//! ```

mod budget;
#[cfg(test)]
mod tests;
mod times;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

pub(crate) use budget::UnsyncedBudget;
pub(crate) use times::SyncTimes;

use super::{replica::Replica, work_queue::WorkQueue};
use crate::{log::DirectBuffers, runtime::Clock};

/// The segments of a log directory that are synced for acknowledgements at the same time, each by a thread.
pub(crate) const SEGMENT_SYNCS_MAX: usize = 32;

/// A sync of a segment takes several writes of the device and the time of a thread, even if the disk is very fast.
const WAL_APPEND_BYTES_MIN: u64 = 32 << 10;

/// The limit while a thread is free for each segment. Larger appends would delay the small ones in their block.
const UNCROWDED_WAL_APPEND_BYTES_MAX: u64 = 256 << 10;

/// The limit for more segments than threads, until the time of their syncs is measured.
const CROWDED_WAL_APPEND_BYTES: u64 = 128 << 10;

/// The WAL has space for at least as many appends.
const WAL_APPENDS_MIN: u64 = 64;

/// Limits the pause after a step, so that backlogs drain even if fsyncs are slow for another reason.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Above this multiple of the budget, followers wait too, and steps have no pauses. Producers stay below it.
const OVERLOAD_BUDGETS: u64 = 2;

/// The configs of a log directory's syncs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SyncLimits {
    /// `quorate.log.wal.bytes`.
    pub(crate) wal_bytes: u64,
    /// `quorate.log.unsynced.bytes`.
    pub(crate) unsynced_bytes: u64,
    /// The unit of the direct writes of followers; `None` if they use the page cache.
    pub(crate) direct_block_bytes: Option<usize>,
}

pub(crate) struct DirectorySyncs {
    pub(crate) times: SyncTimes,
    pub(crate) budget: UnsyncedBudget,
    pub(crate) direct_buffers: Option<Arc<DirectBuffers>>,
    /// The replicas with a backlog to write.
    pub(crate) flush_queue: WorkQueue<Arc<Replica>>,
    /// The tiered replicas that may have segments to delete, or a checkpoint to write.
    pub(crate) retention_queue: WorkQueue<Arc<Replica>>,
    /// The replicas whose segments are being synced for acknowledgements, or are queued for that.
    segment_syncs: AtomicUsize,
    wal_bytes: u64,
}

impl DirectorySyncs {
    pub(crate) fn new(clock: Clock, limits: SyncLimits) -> Self {
        Self {
            times: SyncTimes::new(clock),
            budget: UnsyncedBudget::new(limits.unsynced_bytes),
            direct_buffers: limits.direct_block_bytes.map(DirectBuffers::new),
            flush_queue: WorkQueue::default(),
            retention_queue: WorkQueue::default(),
            segment_syncs: AtomicUsize::new(0),
            wal_bytes: limits.wal_bytes,
        }
    }

    /// The unsynced bytes up to which a log is synced in the WAL, together with `round` logs. Up to this size, writing them twice
    /// takes the disk less time than a sync of their segment.
    pub(crate) fn wal_append_bytes_max(&self, round: usize) -> u64 {
        let usual = self.times.usual().unwrap_or(times::DEFAULT_SYNC_TIME);
        let mut bytes =
            self.times.wal_bytes_in(usual / 2).clamp(WAL_APPEND_BYTES_MIN, UNCROWDED_WAL_APPEND_BYTES_MAX);
        if self.segment_syncs() + round >= SEGMENT_SYNCS_MAX {
            // The syncs of the segments would wait for each other.
            let measured = self.times.per_crowded_segment().map(|time| self.times.wal_bytes_in(time / 2));
            bytes = bytes.max(measured.unwrap_or(CROWDED_WAL_APPEND_BYTES));
        }
        bytes.min(self.wal_bytes / WAL_APPENDS_MIN)
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.budget.used_bytes() / OVERLOAD_BUDGETS > self.budget.limit()
    }

    /// Acknowledgements are delayed by the disk's queue. A pause of that length keeps about one step of a backlog in it.
    pub(crate) fn pause_after_step(&self) -> Duration {
        let times = self.times.recent().zip(self.times.usual()).filter(|_| !self.is_overloaded());
        times.map_or(Duration::ZERO, |(recent, usual)| recent.saturating_sub(usual).min(PAUSE_MAX))
    }

    pub(crate) fn segment_syncs(&self) -> usize {
        self.segment_syncs.load(Ordering::Relaxed)
    }

    pub(super) fn segment_sync_queued(&self) {
        self.segment_syncs.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn segment_sync_ended(&self) {
        self.segment_syncs.fetch_sub(1, Ordering::Relaxed);
    }
}
