//! Group commit of a replica: requests a sync, creates the job, and applies the new synced end.
//!
//! One sync for acknowledgements runs at a time, through the WAL or in the segments. The next one covers what is appended in the
//! meantime. Checkpoints and flushes run beside it.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use parking_lot::MutexGuard;
use tokio::sync::oneshot;

use crate::{
    ids::Offset,
    log::{
        DiskFailure, SyncJob, SyncPoint, SyncScope,
        wal::{WalAppend, WalNumber},
    },
    partition::{directory_syncs::DirectorySyncs, settings::Settings, wakeups, work_queue::WorkQueue},
};

use super::{Progress, Replica, State};

impl State {
    /// A log that is out of service or removed is never synced.
    pub(super) fn is_served(&self) -> bool {
        !self.is_stopped() && self.log.unusable().is_none()
    }
}

/// Returns the result of a full sync to its requester.
pub type FullSync = oneshot::Sender<io::Result<()>>;

impl Replica {
    /// Adds the replica to the syncs of its log directory, before it serves.
    pub(crate) fn join_syncs(&self, directory: &Arc<DirectorySyncs>) {
        self.state.lock().syncs.directory = Some(directory.clone());
    }

    /// Requests a sync if one is awaited and none is pending, and the flush of a backlog.
    pub(super) fn request_sync(self: &Arc<Self>, state: &mut State, settings: &Settings) {
        // No sync will write them: a `replicated` topic relies on the page cache, and a repair reads the files by name.
        if !settings.is_synced() || !state.is_served() {
            state.log.move_buffers_to_page_cache();
        }
        state.count_unsynced(settings);
        self.request_flush(state, settings);
        let synced = state.log.synced_end();
        let is_awaited = settings.is_synced() || synced < state.syncs.awaited_end;
        let lags = is_awaited && synced < state.log.end_offset() && state.is_served();
        let is_full = state.syncs.full_sync.is_some();
        if !(lags || is_full) || self.is_syncing.swap(true, Ordering::AcqRel) {
            return;
        }
        let prefers_wal = !is_full && state.syncs.prefers_wal(&state.log, 0);
        state.syncs.set_syncs_segments(!prefers_wal);
        let queue = if prefers_wal { &self.queues.wal } else { &self.queues.sync };
        queue.push(self.clone());
    }

    /// Passes a sync that the WAL has not taken to the segments.
    pub(crate) fn sync_in_segments(self: Arc<Self>) {
        self.state.lock().syncs.set_syncs_segments(true);
        self.queues.sync.push(self.clone());
    }

    /// Syncs the committed records of any topic. Returns early if the log is truncated or out of service.
    pub(super) async fn sync_to_high_watermark(self: &Arc<Self>) {
        let before = {
            let mut state = self.state.lock();
            state.syncs.awaited_end = state.syncs.awaited_end.max(state.high_watermark);
            self.request_sync(&mut state, &self.settings.load());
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
        let is_pending = self.settings.load().is_synced() && state.syncs.prefers_wal(&state.log, 0);
        is_pending.then(|| state.log.end_offset())
    }

    /// Returns the unsynced batches for the WAL file `number`; `None` if they have to be synced in their segments.
    #[must_use]
    pub fn begin_wal_append(&self, number: WalNumber) -> Option<WalAppend> {
        self.begin_wal_append_among(number, 1)
    }

    /// As [`Replica::begin_wal_append`], in a round of `round` replicas.
    pub(crate) fn begin_wal_append_among(&self, number: WalNumber, round: usize) -> Option<WalAppend> {
        let mut state = self.state.lock();
        let is_taken = !state.is_stopped() && state.syncs.prefers_wal(&state.log, round);
        if is_taken { state.log.begin_wal_append(number) } else { None }
    }

    /// Applies a committed WAL entry as [`Replica::finish_sync`] does, and allows the next sync.
    pub fn finish_wal_append(self: &Arc<Self>, point: SyncPoint) {
        let mut guard = self.state.lock();
        guard.log.finish_wal_append(point);
        self.is_syncing.store(false, Ordering::Release);
        self.notify_synced(guard);
    }

    /// Requests a sync of batches, indexes, leader epochs and producer states. The receiver gets the result at the end:
    /// an error means that a file could not be opened or written, not that an fsync has failed. One request at a time.
    pub fn request_full_sync(self: &Arc<Self>) -> oneshot::Receiver<io::Result<()>> {
        let (request, outcome) = oneshot::channel();
        let mut state = self.state.lock();
        state.syncs.full_sync = Some(request);
        self.request_sync(&mut state, &self.settings.load());
        outcome
    }

    /// Takes the request for a full sync.
    #[must_use]
    pub fn take_full_sync(&self) -> Option<FullSync> {
        self.state.lock().syncs.full_sync.take()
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
        state.is_served() && state.log.needs_sync(scope)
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

    /// Creates the job that acknowledgements wait for, and returns it with its bytes.
    pub(crate) fn begin_sync_for_acks(&self) -> Result<Option<(SyncJob, u64)>, DiskFailure> {
        let mut state = self.state.lock();
        if state.is_stopped() {
            return Ok(None);
        }
        state.log.clear_backlog();
        Ok(state.log.begin_sync(SyncScope::Batches)?.map(|job| (job, state.log.unsynced_bytes())))
    }

    /// Applies the result of a job: a leader's high watermark may advance, and a follower reports its new synced end.
    pub fn finish_sync(self: &Arc<Self>, job: SyncJob) {
        let mut guard = self.state.lock();
        guard.log.finish_sync(job);
        self.notify_synced(guard);
    }

    fn notify_synced(self: &Arc<Self>, guard: MutexGuard<'_, State>) {
        let _wakeups = wakeups::defer();
        self.advance_and_notify(guard, self.clock.now());
    }

    /// Allows the next sync. It is never called after a failed sync, because a further one would not show which writes
    /// are lost.
    pub fn end_sync(self: &Arc<Self>) {
        let _wakeups = wakeups::defer();
        let mut state = self.state.lock();
        state.syncs.set_syncs_segments(false);
        self.is_syncing.store(false, Ordering::Release);
        self.request_sync(&mut state, &self.settings.load());
    }
}
