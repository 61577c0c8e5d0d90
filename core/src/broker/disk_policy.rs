//! The reaction of a node to a disk that hangs or fails. It runs on a thread that calls no disk and locks no replica.
//!
//! ```text
//!   working ──a call is overdue──► hanging ──log.dir.failure.timeout.ms──► the process exits
//!      ▲                              │ no heartbeats, no connections of clients and brokers
//!      └─────calls return in time─────┘
//! ```
//! A failed write or sync takes its [directory offline](super::storage::failed_directories), or ends the process, at once.
//!
//! The node closes its connections because a client waits on an open one until its request times out, after 30 or 60 s,
//! but looks for the new leader at once when it closes. Calls are counted in rounds instead of timed one by one, so
//! that a call takes no lock and reads no clock.

use std::{path::Path, sync::Arc, time::Duration};

use futures_util::future::select_all;

use crate::{
    broker::{settings::StorageSettings, storage::Storage},
    log::{CallKind, DiskHealth},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A disk that writes at least this many bytes per second is busy, not hanging.
const BYTES_PER_SECOND_MIN: f64 = 10e6;

/// Limits the time that the bytes add to the timeout: Kafka's default of `request.timeout.ms`.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(30);

/// While other calls complete, a background call may take this multiple of the timeout.
const BACKGROUND_TIMEOUT_FACTOR: u32 = 20;

/// Times one kind of calls of one directory. It counts checks instead of reading the clock, so that a paused process does not take
/// its disk for hanging.
#[derive(Debug, Default)]
struct CallTimer {
    /// See [`DiskHealth::oldest_round`].
    round: Option<u64>,
    /// The bytes of the syncs that had completed when `round` became the oldest.
    completed_bytes: u64,
    waited: Duration,
    /// The part of `waited` since the last call of the directory has ended.
    stalled: Duration,
    /// The part of `waited` after the timeout.
    overdue: Option<Duration>,
    /// From an overdue round until one completes in time.
    is_hanging: bool,
}

impl CallTimer {
    /// A call may take `timeout` longer than a slow disk needs for the bytes of all syncs that overlap with it.
    fn check(&mut self, health: &DiskHealth, kind: CallKind, has_progress: bool, timeout: Duration) {
        let (round, (begun_bytes, completed_bytes)) = (health.oldest_round(kind), health.synced_bytes());
        if round.is_none() || round != self.round {
            let is_hanging = round.is_some() && self.overdue.is_some();
            *self = Self { round, completed_bytes, is_hanging, ..Self::default() };
            return;
        }
        let seconds = begun_bytes.saturating_sub(self.completed_bytes) as f64 / BYTES_PER_SECOND_MIN;
        let transfer = Duration::from_secs_f64(seconds).min(TRANSFER_TIME_MAX);
        self.waited += CHECK_INTERVAL;
        self.stalled = if has_progress { Duration::ZERO } else { self.stalled + CHECK_INTERVAL };
        let limit = match kind {
            CallKind::Foreground => timeout,
            CallKind::Background => timeout * BACKGROUND_TIMEOUT_FACTOR,
        };
        let is_late = self.waited >= limit + transfer || self.stalled >= timeout + transfer;
        self.overdue = match self.overdue {
            Some(overdue) => Some(overdue + CHECK_INTERVAL),
            None => is_late.then_some(Duration::ZERO),
        };
        self.is_hanging |= self.overdue.is_some();
    }
}

#[derive(Debug, Default)]
struct DirectoryTimer {
    foreground: CallTimer,
    background: CallTimer,
}

impl DirectoryTimer {
    fn check(&mut self, health: &DiskHealth, timeout: Duration) {
        let has_progress = health.take_progress();
        self.foreground.check(health, CallKind::Foreground, has_progress, timeout);
        self.background.check(health, CallKind::Background, has_progress, timeout);
    }

    fn is_hanging(&self) -> bool {
        self.foreground.is_hanging || self.background.is_hanging
    }

    /// The age of a call that has been overdue for at least `time`.
    fn overdue_for(&self, time: Duration) -> Option<Duration> {
        let is_overdue = |timer: &&CallTimer| timer.overdue.is_some_and(|overdue| overdue >= time);
        [&self.foreground, &self.background].into_iter().find(is_overdue).map(|timer| timer.waited)
    }
}

/// Applies the policy until the node stops or fails.
pub(crate) async fn run(storage: Arc<Storage>) {
    let timeout = storage.node.disk_call_timeout();
    let exit_timeout = storage.node.settings(StorageSettings::read).failure_timeout;
    let mut timers: Vec<_> =
        storage.node.disk.directories().map(|dir| (dir, DirectoryTimer::default())).collect();
    let mut working = Vec::from_iter(storage.node.disk.directories().map(|(_, health)| health));
    while storage.node.fatal.borrow().is_none() {
        let failure = async { select_all(working.iter().map(|health| Box::pin(health.failed()))).await.1 };
        let failed = tokio::select! { biased;
            () = storage.node.runtime.tasks.stopping() => return,
            at = failure, if !working.is_empty() => Some(at),
            () = storage.node.runtime.clock.sleep(CHECK_INTERVAL) => None,
        };
        if let Some(at) = failed {
            working.remove(at);
            // On another thread, because the record of lost writes may block.
            let owned = storage.clone();
            storage.node.spawn_disk_thread("disk-failure", async move { owned.handle_failures() });
        }
        for ((dir, health), timer) in &mut timers {
            timer.check(health, timeout);
            if let Some(waited) = timer.overdue_for(exit_timeout) {
                return storage.node.fail(&format!(
                    "the disk of {} has not responded for {} s (log.dir.failure.timeout.ms). The process exits; other \
                     replicas take over. Check the disk before the restart",
                    dir.display(),
                    waited.as_secs()
                ));
            }
        }
        let hanging = timers.iter().find(|(_, timer)| timer.is_hanging()).map(|((dir, _), _)| *dir);
        let is_changed = storage.node.hanging_disk.borrow().as_deref() != hanging;
        // The heartbeat thread logs a hang, because the node's log may be on that disk.
        if is_changed
            && let (Some(dir), None) =
                (storage.node.hanging_disk.send_replace(hanging.map(Path::to_owned)), hanging)
        {
            tracing::info!("the disk of {} responds again: heartbeats and connections resume", dir.display());
        }
    }
}

#[cfg(test)]
#[path = "disk_policy_test.rs"]
mod tests;
