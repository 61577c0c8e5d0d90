//! The reaction of a node to a disk that hangs or fails. It runs on a thread that calls no disk and locks no replica.
//!
//! ```text
//!   working ──a call is overdue──► hanging ──log.dir.failure.timeout.ms──► the process exits
//!      ▲                              │ no heartbeats, no connections of clients and brokers
//!      └─────calls return in time─────┘
//! ```
//! A failed write or sync ends the process at once.

use std::{path::Path, sync::Arc, time::Duration};

use crate::{broker::Broker, log::DiskHealth};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A disk that writes at least this many bytes per second is busy, not hanging.
const BYTES_PER_SECOND_MIN: f64 = 10e6;

/// Limits the time that the bytes add to the timeout: Kafka's default of `request.timeout.ms`.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(30);

/// Times the calls of one directory. It counts checks instead of reading the clock, so that a paused process does not take
/// its disk for hanging.
#[derive(Debug, Default)]
struct CallTimer {
    /// See [`DiskHealth::oldest_round`].
    round: Option<u64>,
    /// The bytes of the syncs that had completed when `round` became the oldest.
    completed_bytes: u64,
    waited: Duration,
    /// The part of `waited` after the timeout.
    overdue: Option<Duration>,
    /// From an overdue round until one completes in time.
    is_hanging: bool,
}

impl CallTimer {
    /// A call may take `timeout` longer than a slow disk needs for the bytes of all syncs that overlap with it.
    fn check(&mut self, health: &DiskHealth, timeout: Duration) {
        let (round, (begun_bytes, completed_bytes)) = (health.oldest_round(), health.synced_bytes());
        if round.is_none() || round != self.round {
            let is_hanging = round.is_some() && self.overdue.is_some();
            *self = Self { round, completed_bytes, is_hanging, ..Self::default() };
            return;
        }
        let seconds = begun_bytes.saturating_sub(self.completed_bytes) as f64 / BYTES_PER_SECOND_MIN;
        let transfer = Duration::from_secs_f64(seconds).min(TRANSFER_TIME_MAX);
        self.waited += CHECK_INTERVAL;
        self.overdue = match self.overdue {
            Some(overdue) => Some(overdue + CHECK_INTERVAL),
            None => (self.waited >= timeout + transfer).then_some(Duration::ZERO),
        };
        self.is_hanging |= self.overdue.is_some();
    }
}

/// Applies the policy until the node stops or fails.
pub(crate) async fn run(broker: Arc<Broker>) {
    let timeout = call_timeout(&broker);
    let exit_timeout =
        Duration::from_millis(broker.numeric_setting("log.dir.failure.timeout.ms").unwrap_or(30_000));
    let mut timers: Vec<_> = broker.disk.directories().map(|dir| (dir, CallTimer::default())).collect();
    let mut has_failed = false;
    while broker.fatal.borrow().is_none() {
        tokio::select! { biased;
            () = broker.runtime.tasks.stopping() => return,
            () = broker.runtime.clock.sleep(CHECK_INTERVAL) => {}
        }
        for ((dir, health), timer) in &mut timers {
            if !has_failed && let Some(failure) = health.failure() {
                has_failed = true;
                fail(&broker, dir, failure, health.may_have_lost_writes());
            }
            timer.check(health, timeout);
            if timer.overdue.is_some_and(|overdue| overdue >= exit_timeout) {
                return broker.fail(&format!(
                    "the disk of {} has not responded for {} s (log.dir.failure.timeout.ms). The process exits; other \
                     replicas take over. Check the disk before the restart",
                    dir.display(),
                    timer.waited.as_secs()
                ));
            }
        }
        let hanging = timers.iter().find(|(_, timer)| timer.is_hanging).map(|((dir, _), _)| *dir);
        let is_changed = broker.hanging_disk.borrow().as_deref() != hanging;
        // The heartbeat thread logs a hang, because the node's log may be on that disk.
        if is_changed
            && let (Some(dir), None) =
                (broker.hanging_disk.send_replace(hanging.map(Path::to_owned)), hanging)
        {
            tracing::info!("the disk of {} responds again: heartbeats and connections resume", dir.display());
        }
    }
}

fn call_timeout(broker: &Broker) -> Duration {
    broker.config.timings.session * 2
}

/// Another thread records lost writes on the disk, which may block.
fn fail(broker: &Arc<Broker>, dir: &Path, failure: &str, may_have_lost_writes: bool) {
    let reason = format!(
        "the log directory {} failed: {failure}. The process exits; other replicas take over. Check the disk before the \
         restart",
        dir.display()
    );
    if !may_have_lost_writes {
        return broker.fail(&reason);
    }
    let failed = broker.clone();
    broker.spawn_disk_thread("disk-failure", async move { failed.fail_sync(&reason) });
}

impl Broker {
    /// Describes a disk that hangs, for the operator.
    #[must_use]
    pub fn hanging_disk_warning(&self) -> Option<String> {
        let dir = self.hanging_disk.borrow().clone()?;
        Some(format!(
            "a read, write or fsync in {} takes more than {} s: check the disk. Until it ends, this node sends no heartbeats \
             and refuses clients; it exits after log.dir.failure.timeout.ms",
            dir.display(),
            call_timeout(self).as_secs_f64()
        ))
    }
}

#[cfg(test)]
#[path = "disk_policy_test.rs"]
mod tests;
