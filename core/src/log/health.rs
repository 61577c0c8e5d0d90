//! The state of the disk under a log directory, updated by failed reads and writes of its logs.

use std::{
    io,
    path::Path,
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use tokio::sync::Notify;

use crate::runtime::{is_out_of_descriptors, is_path_error};

/// The state of one log directory's disk, shared by its logs.
#[derive(Debug, Default)]
pub struct DiskHealth {
    full: AtomicBool,
    full_for_internal_topics: AtomicBool,
    /// True if the failure may have been a failed sync.
    in_doubt: AtomicBool,
    failure: OnceLock<String>,
    failed: Notify,
    /// Operations are appends and long waits for the mutex of a replica. They are counted by the round in which they begin. A round
    /// starts when the one before the last has no operation left.
    round: AtomicU64,
    even_round_operations: AtomicU64,
    odd_round_operations: AtomicU64,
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

    /// Returns the round for [`DiskHealth::complete_operation`].
    pub(crate) fn begin_operation(&self) -> u64 {
        let round = self.round.load(Ordering::SeqCst);
        self.operations_of(round).fetch_add(1, Ordering::SeqCst);
        round
    }

    pub(crate) fn complete_operation(&self, round: u64) {
        self.operations_of(round).fetch_sub(1, Ordering::SeqCst);
    }

    /// Returns a number while an operation is in progress. If it stays the same between calls, the disk blocks one, whatever
    /// happens to later ones. One task calls this.
    #[must_use]
    pub fn oldest_operation(&self) -> Option<u64> {
        let is_pending = |round: u64| self.operations_of(round).load(Ordering::SeqCst) > 0;
        let round = self.round.load(Ordering::SeqCst);
        if let Some(previous) = round.checked_sub(1).filter(|previous| is_pending(*previous)) {
            return Some(previous);
        }
        self.round.store(round + 1, Ordering::SeqCst);
        is_pending(round).then_some(round)
    }

    fn operations_of(&self, round: u64) -> &AtomicU64 {
        if round.is_multiple_of(2) { &self.even_round_operations } else { &self.odd_round_operations }
    }

    /// The first failure other than a full disk.
    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// True if the failure may have been a failed sync, after which unsynced writes may be lost.
    #[must_use]
    pub fn may_have_lost_writes(&self) -> bool {
        self.in_doubt.load(Ordering::Relaxed)
    }

    /// Waits for a failure.
    pub async fn failed(&self) -> &str {
        loop {
            let failed = self.failed.notified();
            if let Some(failure) = self.failure() {
                return failure;
            }
            failed.await;
        }
    }

    /// Records an I/O error. A full disk recovers. A missing or short file may belong to a partition that is being
    /// deleted, and a lack of file descriptors is not a disk failure: both are ignored.
    pub(super) fn record_error(&self, path: &Path, error: &io::Error) {
        use rustix::io::Errno;
        let code = Errno::from_io_error(error);
        match (error.kind(), code) {
            (io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded, _) => {
                self.set_full_for_internal_topics(true);
                if self.set_full(true) {
                    tracing::error!(
                        "{}: {error}: disk full, produce requests are rejected until there is free space; delete topics \
                         or reduce retention.ms or retention.bytes",
                        path.display()
                    );
                }
            }
            (io::ErrorKind::NotFound, _) | (_, None | Some(Errno::NOMEM)) => {}
            _ if is_out_of_descriptors(error) => {}
            _ => self.set_failure(path, error),
        }
    }

    /// Records an error that interrupted a change of several files. Files and memory differ until the log is opened
    /// again, so every error counts, except for a missing file: its partition may be being deleted.
    pub(super) fn record_partial_change(&self, path: &Path, error: &io::Error) {
        if error.kind() != io::ErrorKind::NotFound {
            self.set_failure(path, error);
        }
    }

    fn set_failure(&self, path: &Path, error: &io::Error) {
        if !is_path_error(error) {
            self.in_doubt.store(true, Ordering::Relaxed);
        }
        if self.failure.set(format!("{}: {error}", path.display())).is_ok() {
            self.failed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_append_stays_the_oldest_while_others_complete() {
        let health = DiskHealth::default();
        assert_eq!(health.oldest_operation(), None);
        let blocked = health.begin_operation();
        let oldest = health.oldest_operation();
        health.complete_operation(health.begin_operation());
        let next = health.begin_operation();
        assert!(oldest.is_some() && health.oldest_operation() == oldest);
        health.complete_operation(blocked);
        assert!(health.oldest_operation().is_some_and(|round| Some(round) != oldest));
        health.complete_operation(next);
        assert_eq!(health.oldest_operation(), None);
    }

    #[tokio::test]
    async fn a_full_disk_recovers_and_a_failure_is_permanent() {
        let health = DiskHealth::default();
        let record_error =
            |code: rustix::io::Errno| health.record_error("/data/orders-0".as_ref(), &code.into());
        record_error(rustix::io::Errno::NOSPC);
        assert!(health.is_full() && health.is_full_for_internal_topics());
        assert!(health.set_full(false));
        record_error(rustix::io::Errno::MFILE);
        health.record_error("/data".as_ref(), &io::ErrorKind::NotFound.into());
        assert_eq!(health.failure(), None);
        let partial = DiskHealth::default();
        partial.record_partial_change("/data/orders-0".as_ref(), &rustix::io::Errno::MFILE.into());
        assert!(partial.failure().is_some() && partial.may_have_lost_writes());
        let denied = DiskHealth::default();
        denied.record_error("/data/orders-0".as_ref(), &rustix::io::Errno::ACCESS.into());
        assert!(
            denied.failure().is_some() && !denied.may_have_lost_writes(),
            "a denied path is not a failed sync"
        );
        record_error(rustix::io::Errno::IO);
        record_error(rustix::io::Errno::ROFS);
        assert!(health.failed().await.starts_with("/data/orders-0: "));
        assert!(!health.is_full());
    }
}
