//! Group commit of a replica: requests a sync, creates the job, and applies the new synced end.
//!
//! One sync runs at a time, through the WAL, in the segments, or with all other files. The next one covers what is appended
//! in the meantime.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use parking_lot::MutexGuard;
use tokio::sync::oneshot;

use crate::{
    ids::Offset,
    log::{
        DiskFailure, SyncJob, SyncPoint, SyncScope,
        wal::{WalAppend, WalNumber},
    },
    partition::{settings::Settings, wakeups, work_queue::WorkQueue},
    runtime::Moment,
};

use super::{Progress, Replica, Role, State};

/// A log of any topic with as many unsynced bytes is synced, so that the disk works evenly and no sync finds much.
const EARLY_SYNC_BYTES: u64 = 16 << 20;

/// Producers wait for the disk if a log has as many unsynced bytes, or has had [`EARLY_SYNC_BYTES`] for this time.
const BACKLOG_BYTES_MAX: u64 = 128 << 20;
const BACKLOG_AGE_MAX: Duration = Duration::from_secs(1);

/// Back-pressure on producers that write faster than the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SyncBacklog {
    /// The time at which the log had [`EARLY_SYNC_BYTES`], and its synced end then.
    since: Option<(Moment, Offset)>,
    /// A producer or the log cleaner waits for the sync of the batches below.
    awaited_end: Offset,
}

impl State {
    /// Returns whether the producer of the last batch has to wait for its sync, whatever `acks` and the topic require.
    pub(super) fn throttle(&mut self, now: Moment) -> bool {
        let (bytes, synced) = (self.log.unsynced_bytes(), self.log.synced_end());
        if bytes < EARLY_SYNC_BYTES {
            return false;
        }
        let since = self.backlog.since.filter(|(_, end)| *end == synced).map_or(now, |(since, _)| since);
        self.backlog.since = Some((since, synced));
        let is_throttled = bytes >= BACKLOG_BYTES_MAX || now.since(since) >= BACKLOG_AGE_MAX;
        if is_throttled {
            self.backlog.awaited_end = self.log.end_offset();
        }
        is_throttled
    }
}

/// Returns the result of a full sync to its requester.
pub type FullSync = oneshot::Sender<io::Result<()>>;

impl Replica {
    /// Requests a sync if it is needed and none is pending: in a `synced` topic for unsynced batches, and in any topic
    /// for a backlog or a requested full sync.
    pub(super) fn request_sync(self: &Arc<Self>, state: &State, settings: &Settings) {
        // A log that is out of service or removed is never synced.
        let is_served = !state.is_stopped() && state.log.unusable().is_none();
        let (log, synced) = (&state.log, state.log.synced_end());
        let has_backlog = log.unsynced_bytes() >= EARLY_SYNC_BYTES || synced < state.backlog.awaited_end;
        let lags = is_served && synced < log.end_offset() && (settings.is_synced() || has_backlog);
        if state.full_sync.is_some() || (lags && !log.fits_wal_entry()) {
            self.enqueue(&self.is_syncing, &self.queues.sync);
        } else if lags {
            self.enqueue(&self.is_syncing, &self.queues.wal);
        }
    }

    /// Syncs the committed records of any topic. Returns early if the log is truncated or out of service.
    pub(super) async fn sync_to_high_watermark(self: &Arc<Self>) {
        let before = {
            let mut state = self.state.lock();
            state.backlog.awaited_end = state.backlog.awaited_end.max(state.high_watermark);
            self.request_sync(&state, &self.settings.load());
            state.progress()
        };
        let is_done = |now: &Progress| {
            now.synced_end >= before.high_watermark
                || now.truncations != before.truncations
                || now.is_out_of_service
        };
        let _ = self.watch().wait_for(is_done).await;
    }

    /// Returns the log end offset if its acknowledgement waits for a commit of the WAL.
    pub(crate) fn pending_wal_end(&self) -> Option<Offset> {
        let state = self.state.lock();
        (self.settings.load().is_synced() && state.log.fits_wal_entry()).then(|| state.log.end_offset())
    }

    /// Returns the unsynced batches for the WAL file `number`; `None` if they have to be synced in their segments.
    #[must_use]
    pub fn begin_wal_append(&self, number: WalNumber) -> Option<WalAppend> {
        let mut state = self.state.lock();
        if state.is_stopped() { None } else { state.log.begin_wal_append(number) }
    }

    /// Applies a committed WAL entry as [`Replica::finish_sync`] does, and allows the next sync.
    pub fn finish_wal_append(self: &Arc<Self>, point: SyncPoint) {
        let mut guard = self.state.lock();
        let before = guard.log.synced_end();
        guard.log.finish_wal_append(point);
        self.is_syncing.store(false, Ordering::Release);
        self.notify_synced(guard, before);
    }

    /// Requests a sync of batches, indexes, leader epochs and producer states. The receiver gets the result at the end:
    /// an error means that a file could not be opened or written, not that an fsync has failed. One request at a time.
    pub fn request_full_sync(self: &Arc<Self>) -> oneshot::Receiver<io::Result<()>> {
        let (request, outcome) = oneshot::channel();
        let mut state = self.state.lock();
        state.full_sync = Some(request);
        self.request_sync(&state, &self.settings.load());
        outcome
    }

    /// Takes the request for a full sync.
    #[must_use]
    pub fn take_full_sync(&self) -> Option<FullSync> {
        self.state.lock().full_sync.take()
    }

    /// Marks the replica as taken from [`WorkQueues::checkpoint`](super::WorkQueues::checkpoint): the next change enqueues it
    /// again.
    pub fn take_checkpoint_update(&self) {
        self.in_checkpoint.store(false, Ordering::Release);
    }

    /// Returns whether this queue has the replica's syncs.
    #[must_use]
    pub fn is_synced_by(&self, queue: &Arc<WorkQueue<Arc<Self>>>) -> bool {
        Arc::ptr_eq(&self.queues.sync, queue)
    }

    #[must_use]
    pub fn needs_sync(&self, scope: SyncScope) -> bool {
        let state = self.state.lock();
        !state.is_stopped() && state.log.unusable().is_none() && state.log.needs_sync(scope)
    }

    /// Creates a sync job; `None` if everything is synced.
    ///
    /// # Errors
    /// As [`crate::log::Log::begin_sync`].
    pub fn begin_sync(&self, scope: SyncScope) -> Result<Option<SyncJob>, DiskFailure> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if state.is_stopped() {
            return Ok(None);
        }
        if scope == SyncScope::Full && state.log.needs_sync(scope) {
            state.snapshot_producers_if_due();
        }
        state.log.begin_sync(scope)
    }

    /// Applies the result of a job: a leader's high watermark may advance, and a follower reports its new synced end.
    pub fn finish_sync(self: &Arc<Self>, job: SyncJob) {
        let mut guard = self.state.lock();
        let before = guard.log.synced_end();
        guard.log.finish_sync(job);
        self.notify_synced(guard, before);
    }

    fn notify_synced(self: &Arc<Self>, guard: MutexGuard<'_, State>, before: Offset) {
        let _wakeups = wakeups::defer();
        if guard.log.synced_end() > before && matches!(guard.role, Role::Follower(_)) {
            self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        }
        self.advance_and_notify(guard, self.clock.now());
    }

    /// Allows the next sync. It is never called after a failed sync, because a further one would not show which writes
    /// are lost.
    pub fn end_sync(self: &Arc<Self>) {
        let _wakeups = wakeups::defer();
        let state = self.state.lock();
        self.is_syncing.store(false, Ordering::Release);
        self.request_sync(&state, &self.settings.load());
    }
}
