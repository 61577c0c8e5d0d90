//! The state of the disk under a log directory, as the node's `MonitoredDisk` records it.

use std::{
    io,
    path::Path,
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use tokio::sync::Notify;

use crate::runtime::ErrorClass;

/// The state of one log directory's disk, shared by its logs.
#[derive(Debug, Default)]
pub struct DiskHealth {
    full: AtomicBool,
    full_for_cleanup: AtomicBool,
    full_for_internal_topics: AtomicBool,
    full_for_internal_cleanup: AtomicBool,
    short_of_space: AtomicBool,
    spare_bytes: AtomicU64,
    cleanup_floor: AtomicU64,
    /// True if the failure may have been a failed sync.
    in_doubt: AtomicBool,
    failure: OnceLock<String>,
    failed: Notify,
    offline: AtomicBool,
    foreground: Rounds,
    background: Rounds,
    /// Set by the end of any call.
    has_progress: AtomicBool,
    begun_bytes: AtomicU64,
    completed_bytes: AtomicU64,
}

/// Determines how much of `quorate.log.reserve.bytes` an append may use. A later class may use more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendClass {
    Records,
    /// Records that let a log shrink: tombstones, and those that a follower lacks before a marker or has in kept segments.
    Cleanup,
    InternalTopics,
    /// [`Self::Cleanup`] in an internal topic, markers, and the records of the transaction coordinator.
    InternalCleanup,
}

/// Determines the time that a call may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// Writes and syncs of files, for which acknowledgements wait, and the probe of an idle disk.
    Foreground,
    /// Any other call. It may be slow on a disk that serves producers well.
    Background,
}

/// Calls are counted by the round in which they begin. A round starts when the one before the last has no call left.
#[derive(Debug, Default)]
struct Rounds {
    round: AtomicU64,
    even_calls: AtomicU64,
    odd_calls: AtomicU64,
}

impl Rounds {
    fn calls_of(&self, round: u64) -> &AtomicU64 {
        if round.is_multiple_of(2) { &self.even_calls } else { &self.odd_calls }
    }
}

/// A call of the disk. It counts as complete when this is dropped.
pub(crate) struct Call<'a> {
    health: &'a DiskHealth,
    /// The calls of its round; `None` if it has no time limit.
    calls: Option<&'a AtomicU64>,
    synced_bytes: u64,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if let Some(calls) = self.calls {
            calls.fetch_sub(1, Ordering::Relaxed);
        }
        self.health.has_progress.store(true, Ordering::Relaxed);
        if self.synced_bytes > 0 {
            self.health.completed_bytes.fetch_add(self.synced_bytes, Ordering::Relaxed);
        }
    }
}

impl DiskHealth {
    /// True if produced records are rejected to keep the remaining space for other writes.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Sets [`DiskHealth::is_full`]; returns true if it changed.
    pub fn set_full(&self, full: bool) -> bool {
        self.full.swap(full, Ordering::Relaxed) != full
    }

    /// True if the records of internal topics, which may use a part of the reserve, are rejected too.
    #[must_use]
    pub fn is_full_for_internal_topics(&self) -> bool {
        self.full_for_internal_topics.load(Ordering::Relaxed)
    }

    /// Sets [`DiskHealth::is_full_for_internal_topics`]; returns true if it changed.
    pub fn set_full_for_internal_topics(&self, full: bool) -> bool {
        self.full_for_internal_topics.swap(full, Ordering::Relaxed) != full
    }

    /// True while the segments of tiered topics are uploaded and deleted early, before the disk is full.
    pub(crate) fn is_short_of_space(&self) -> bool {
        self.short_of_space.load(Ordering::Relaxed)
    }

    pub(crate) fn set_short_of_space(&self, is_short: bool) {
        self.short_of_space.store(is_short, Ordering::Relaxed);
    }

    pub(crate) fn is_full_for(&self, class: AppendClass) -> bool {
        self.flag_of(class).load(Ordering::Relaxed)
    }

    pub(crate) fn set_full_for(&self, class: AppendClass, full: bool) {
        self.flag_of(class).store(full, Ordering::Relaxed);
    }

    fn flag_of(&self, class: AppendClass) -> &AtomicBool {
        match class {
            AppendClass::Records => &self.full,
            AppendClass::Cleanup => &self.full_for_cleanup,
            AppendClass::InternalTopics => &self.full_for_internal_topics,
            AppendClass::InternalCleanup => &self.full_for_internal_cleanup,
        }
    }

    /// The free space that writes of [`AppendClass::Cleanup`] leave.
    pub(super) fn cleanup_floor(&self) -> u64 {
        self.cleanup_floor.load(Ordering::Relaxed)
    }

    pub(crate) fn set_cleanup_floor(&self, bytes: u64) {
        self.cleanup_floor.store(bytes, Ordering::Relaxed);
    }

    /// Sets the space that segments may preallocate until the next call. Partitions that grow at the same rate take their
    /// steps at the same time, and must not fill the disk between two checks.
    pub(crate) fn set_spare_bytes(&self, bytes: u64) {
        self.spare_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Takes `bytes` of the spare space; returns false if less is left.
    pub(super) fn take_spare_bytes(&self, bytes: u64) -> bool {
        self.spare_bytes
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |spare| spare.checked_sub(bytes))
            .is_ok()
    }

    pub(crate) fn begin_call(&self, kind: CallKind) -> Call<'_> {
        let rounds = self.rounds(kind);
        let calls = rounds.calls_of(rounds.round.load(Ordering::Relaxed));
        calls.fetch_add(1, Ordering::Relaxed);
        Call { health: self, calls: Some(calls), synced_bytes: 0 }
    }

    pub(crate) fn begin_sync(&self, bytes: u64) -> Call<'_> {
        self.begun_bytes.fetch_add(bytes, Ordering::Relaxed);
        let mut call = self.begin_call(CallKind::Foreground);
        call.synced_bytes = bytes;
        call
    }

    /// Begins a sync without a time limit. Its bytes extend the limit of the calls that it delays.
    pub(crate) fn begin_untimed_sync(&self, bytes: u64) -> Call<'_> {
        self.begun_bytes.fetch_add(bytes, Ordering::Relaxed);
        Call { health: self, calls: None, synced_bytes: bytes }
    }

    /// Returns whether a call has ended since the last time. One task calls this.
    pub(crate) fn take_progress(&self) -> bool {
        self.has_progress.swap(false, Ordering::Relaxed)
    }

    /// The bytes of all syncs that have begun, and of those that have completed.
    pub(crate) fn synced_bytes(&self) -> (u64, u64) {
        (self.begun_bytes.load(Ordering::Relaxed), self.completed_bytes.load(Ordering::Relaxed))
    }

    /// Returns a number while a call is in progress. As long as it stays the same, the disk blocks one call, whatever happens
    /// to later ones. One task calls this.
    pub(crate) fn oldest_round(&self, kind: CallKind) -> Option<u64> {
        let rounds = self.rounds(kind);
        let is_pending = |round: u64| rounds.calls_of(round).load(Ordering::Relaxed) > 0;
        let round = rounds.round.load(Ordering::Relaxed);
        if let Some(previous) = round.checked_sub(1).filter(|previous| is_pending(*previous)) {
            return Some(previous);
        }
        rounds.round.store(round + 1, Ordering::Relaxed);
        is_pending(round).then_some(round)
    }

    fn rounds(&self, kind: CallKind) -> &Rounds {
        match kind {
            CallKind::Foreground => &self.foreground,
            CallKind::Background => &self.background,
        }
    }

    /// Returns when there is a [`DiskHealth::failure`]. One task calls this.
    pub(crate) async fn failed(&self) {
        if self.failure().is_none() {
            self.failed.notified().await;
        }
    }

    /// Fails if writes may be lost: the kernel reports that once, and later syncs succeed without them.
    pub(crate) fn check_no_lost_writes(&self) -> io::Result<()> {
        if !self.may_have_lost_writes() {
            return Ok(());
        }
        Err(io::Error::other(format!("the disk failed before: {}", self.failure().unwrap_or_default())))
    }

    /// Lets syncs succeed again, as in a new process.
    #[cfg(test)]
    pub(super) fn forget_lost_writes(&self) {
        self.in_doubt.store(false, Ordering::Relaxed);
    }

    /// The first failure other than a full disk.
    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// True if the directory has failed, and its node continues without it.
    pub(crate) fn is_offline(&self) -> bool {
        self.offline.load(Ordering::Acquire)
    }

    /// Sets [`DiskHealth::is_offline`]; returns true if it changed.
    pub(crate) fn set_offline(&self) -> bool {
        !self.offline.swap(true, Ordering::AcqRel)
    }

    /// Records a failure that no call has returned. `is_in_doubt` if writes may be lost.
    pub(crate) fn record_failure(&self, failure: String, is_in_doubt: bool) {
        self.in_doubt.fetch_or(is_in_doubt, Ordering::Relaxed);
        self.failure.get_or_init(|| failure);
        self.failed.notify_one();
    }

    /// True if the failure may have been a failed sync, after which unsynced writes may be lost.
    #[must_use]
    pub fn may_have_lost_writes(&self) -> bool {
        self.in_doubt.load(Ordering::Relaxed)
    }

    /// Records the error of a call other than a sync. Those that concern one file are left to the caller.
    pub(crate) fn record_error(&self, path: &Path, error: &io::Error) {
        match ErrorClass::of(error) {
            ErrorClass::NoSpace => {
                for class in [AppendClass::Cleanup, AppendClass::InternalTopics, AppendClass::InternalCleanup]
                {
                    self.set_full_for(class, true);
                }
                if self.set_full(true) {
                    tracing::error!(
                        "{}: {error}: disk full; in a log directory, produce requests are rejected until there is free space; \
                         delete topics or reduce retention.ms or retention.bytes",
                        path.display()
                    );
                }
            }
            // Without the path, so that the line counts as repeated.
            ErrorClass::NoDescriptors => tracing::error!(
                "too many open files: retrying until file descriptors are free. Raise the limit of this process \
                 (LimitNOFILE= of its service, or ulimit -n), or lower max.connections"
            ),
            ErrorClass::Failed if ErrorClass::is_from_disk(error) => self.set_failure(path, error),
            ErrorClass::Failed | ErrorClass::Path | ErrorClass::Unreadable => {}
        }
    }

    /// Records a failed sync, and returns its error as [`ErrorClass::Failed`]: pages are lost, also for a lack of space.
    pub(crate) fn record_failed_sync(&self, path: &Path, error: io::Error) -> io::Error {
        let error = io::Error::other(format!("fsync failed: {error}"));
        self.set_failure(path, &error);
        error
    }

    /// Records an error that interrupted a change of several files. Files and memory differ until the log is opened
    /// again, so every error counts, except for a missing file: its partition may be being deleted.
    pub(super) fn record_partial_change(&self, path: &Path, error: &io::Error) {
        if error.kind() != io::ErrorKind::NotFound {
            self.set_failure(path, error);
        }
    }

    fn set_failure(&self, path: &Path, error: &io::Error) {
        self.record_failure(
            format!("{}: {error}", path.display()),
            ErrorClass::of(error) != ErrorClass::Path,
        );
    }
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn a_blocked_call_stays_the_oldest_while_others_complete() {
        let health = DiskHealth::default();
        assert_eq!(health.oldest_round(CallKind::Foreground), None);
        let blocked = health.begin_call(CallKind::Foreground);
        let oldest = health.oldest_round(CallKind::Foreground);
        drop(health.begin_call(CallKind::Foreground));
        let next = health.begin_call(CallKind::Foreground);
        assert!(oldest.is_some() && health.oldest_round(CallKind::Foreground) == oldest);
        drop(blocked);
        assert!(health.oldest_round(CallKind::Foreground).is_some_and(|round| Some(round) != oldest));
        drop(next);
        assert_eq!(health.oldest_round(CallKind::Foreground), None);
    }

    #[test]
    fn a_full_disk_recovers_and_a_failure_is_permanent() {
        let health = DiskHealth::default();
        let record_error = |code: Errno| health.record_error("/data/orders-0".as_ref(), &code.into());
        record_error(Errno::NOSPC);
        assert!(health.is_full() && health.is_full_for_internal_topics());
        assert!(health.set_full(false));
        [Errno::MFILE, Errno::NOENT, Errno::ACCESS, Errno::BUSY, Errno::NOMEM]
            .into_iter()
            .for_each(record_error);
        assert_eq!(health.failure(), None);
        for (code, may_have_lost_writes) in [(Errno::MFILE, true), (Errno::ISDIR, false)] {
            let partial = DiskHealth::default();
            partial.record_partial_change("/data/orders-0".as_ref(), &code.into());
            assert!(partial.failure().is_some());
            assert_eq!(partial.may_have_lost_writes(), may_have_lost_writes);
        }
        record_error(Errno::ROFS);
        record_error(Errno::IO);
        assert!(health.failure().unwrap().starts_with("/data/orders-0: Read-only"));
        assert!(health.may_have_lost_writes() && !health.is_full());
    }
}
