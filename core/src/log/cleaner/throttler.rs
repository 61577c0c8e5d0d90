//! Limits the reads and writes of the log cleaner.

use std::time::Duration;

use parking_lot::Mutex;

use super::CleanError;
use crate::runtime::{Clock, RateLimiter, TaskScope};

/// Reads and writes that need no pause: a pause for each batch would be too short for the timer.
const BURST_DURATION: Duration = Duration::from_millis(50);

/// The time after which a pause notices a new limit.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Limits the reads and writes of all cleaner threads together, and interrupts their passes when the node stops.
pub struct Throttler {
    clock: Clock,
    tasks: TaskScope,
    limiter: Mutex<RateLimiter>,
}

impl Throttler {
    /// Creates a throttler without a limit.
    #[must_use]
    pub fn new(clock: Clock, tasks: TaskScope) -> Self {
        Self { clock, tasks, limiter: Mutex::new(RateLimiter::new(f64::MAX)) }
    }

    /// Sets `log.cleaner.io.max.bytes.per.second`. A change ends the current pauses.
    pub fn set_limit(&self, bytes_per_second: f64) {
        let (mut limiter, bytes_per_second) = (self.limiter.lock(), bytes_per_second.max(1.0));
        if limiter.bytes_per_second() != bytes_per_second {
            *limiter = RateLimiter::new(bytes_per_second);
        }
    }

    /// Waits until `bytes` more may have been read or written.
    ///
    /// # Errors
    /// [`CleanError::Stopped`].
    pub(super) async fn transferred(&self, bytes: usize) -> Result<(), CleanError> {
        if self.tasks.is_stopping() {
            return Err(CleanError::Stopped);
        }
        let end = {
            let mut limiter = self.limiter.lock();
            limiter.refill(self.clock.now()).record(bytes);
            limiter.repaid_at()
        };
        loop {
            let ahead = end.min(self.limiter.lock().repaid_at()).since(self.clock.now());
            if ahead <= BURST_DURATION {
                return Ok(());
            }
            self.unless_stopped(self.clock.sleep(ahead.min(RECHECK_INTERVAL))).await?;
        }
    }

    /// Waits for `event`.
    ///
    /// # Errors
    /// [`CleanError::Stopped`].
    pub(crate) async fn unless_stopped(&self, event: impl Future<Output = ()>) -> Result<(), CleanError> {
        tokio::select! { biased;
            () = self.tasks.stopping() => Err(CleanError::Stopped),
            () = event => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_limit_ends_a_pause() {
        let (clock, _) = Clock::simulated(0);
        let throttler = Throttler::new(clock.clone(), TaskScope::threaded());
        throttler.set_limit(1.0);
        let mut pause = Box::pin(throttler.transferred(1 << 20));
        assert!(clock.timeout(Duration::from_secs(10), &mut pause).await.is_err());
        throttler.set_limit(f64::MAX);
        assert!(clock.timeout(2 * RECHECK_INTERVAL, pause).await.is_ok());
    }
}
