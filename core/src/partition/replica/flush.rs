//! Writes the backlog of a replica to the disk, one step at a time, and resumes its throttled producers.

use std::sync::{Arc, atomic::Ordering};

use parking_lot::MutexGuard;

use super::{Progress, Replica, Role, State};
use crate::{
    ids::Offset,
    log::WriteBackStep,
    partition::{directory_syncs::UnsyncedBudget, settings::Settings, wakeups},
};

/// The work of one flush.
pub(crate) enum Flush {
    /// Bytes for the next sync of acknowledgements.
    EarlyWriteBack(WriteBackStep),
    /// A part of a large backlog.
    Step(WriteBackStep),
    /// A sync of the batches. It has their size if it has to write all of them.
    Sync(Option<u64>),
}

impl State {
    /// Returns whether the producer of the last batch has to wait for the disk, whatever `acks` and the topic require.
    pub(super) fn throttle(&mut self) -> bool {
        self.syncs.throttle(&self.log)
    }

    /// Updates the budget of the log directory.
    pub(super) fn count_unsynced(&mut self, settings: &Settings) {
        self.syncs.is_synced_topic = settings.is_synced();
        if self.is_served() { self.syncs.count_log(&self.log) } else { self.syncs.count_unsynced(0) }
    }

    fn is_flush_due(&self, settings: &Settings) -> bool {
        match settings.is_synced() {
            _ if !self.is_served() => false,
            // A follower may write past the page cache.
            true => matches!(self.role, Role::Leader(_)) && self.syncs.can_write_back_early(&self.log),
            false => self.syncs.is_flush_due(&self.log),
        }
    }
}

impl Replica {
    pub(super) fn request_flush(self: &Arc<Self>, state: &mut State, settings: &Settings) {
        // A truncation gives these offsets to other batches.
        if self.resumed_end.load(Ordering::Relaxed) > state.log.end_offset().0 {
            self.resumed_end.store(state.log.end_offset().0, Ordering::Relaxed);
        }
        if state.is_flush_due(settings)
            && let Some(directory) = state.syncs.request_flush()
        {
            directory.flush_queue.push(self.clone());
        }
    }

    /// Returns whether the throttled producer of the batches below `end` still has to wait.
    pub(super) fn is_throttled(&self, progress: &Progress, end: Offset) -> bool {
        progress.synced_end < end && self.resumed_end.load(Ordering::Acquire) < end.0
    }

    /// Returns whether the fetcher of this follower has to wait for the disk.
    pub(crate) fn overloads_disk(&self) -> bool {
        self.state.lock().syncs.overloads_disk()
    }

    /// Begins a flush. Blocks if the log was rolled: the next roll would otherwise sync the directory under the lock.
    pub(crate) fn begin_flush(&self, budget: &UnsyncedBudget) -> Option<Flush> {
        let (mut state, settings) = (self.state.lock(), self.settings.load_full());
        if !state.is_flush_due(&settings) {
            return None;
        }
        if settings.is_synced() {
            return state.log.take_backlog(u64::MAX).map(Flush::EarlyWriteBack);
        }
        let bytes = state.log.backlog_bytes();
        let Some(step_bytes) = budget.step_bytes(bytes) else {
            let is_unwritten = state.syncs.restart_backlog_age() && bytes == state.log.unsynced_bytes();
            return Some(Flush::Sync(is_unwritten.then_some(bytes)));
        };
        let step = state.log.take_backlog(step_bytes);
        if let Some(sync) = state.log.begin_dir_sync() {
            let result = MutexGuard::unlocked(&mut state, || sync.run());
            if !state.is_stopped() {
                // The disk records a failure, and the next sync of the log reports it.
                let _ = state.log.finish_dir_sync(&sync, result);
            }
        }
        step.map(Flush::Step)
    }

    /// Ends a flush, and requests the next one if necessary.
    pub(crate) fn end_flush(self: &Arc<Self>) {
        let (settings, _wakeups) = (self.settings.load(), wakeups::defer());
        let mut state = self.state.lock();
        state.count_unsynced(&settings);
        if state.syncs.end_flush() {
            self.resumed_end.store(state.log.end_offset().0, Ordering::Release);
            self.waiters.notify_synced();
        }
        self.request_flush(&mut state, &settings);
    }
}
