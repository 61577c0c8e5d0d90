//! Limits the reads and writes of the log cleaner.

use std::time::Duration;

use parking_lot::Mutex;

use super::CleanError;
use crate::runtime::{Clock, Moment, TaskScope};

/// Reads and writes that need no pause: a pause for each batch would be too short for the timer.
const BURST_DURATION: Duration = Duration::from_millis(50);

/// Limits the reads and writes of all cleaner threads together, and interrupts their passes when the node stops.
pub struct Throttler {
    clock: Clock,
    tasks: TaskScope,
    state: Mutex<State>,
}

struct State {
    bytes_per_second: f64,
    /// The time at which the transferred bytes would be complete at the permitted rate.
    busy_until: Moment,
}

impl Throttler {
    /// Creates a throttler without a limit.
    #[must_use]
    pub fn new(clock: Clock, tasks: TaskScope) -> Self {
        let state = State { bytes_per_second: f64::MAX, busy_until: Moment::default() };
        Self { clock, tasks, state: Mutex::new(state) }
    }

    /// Sets `log.cleaner.io.max.bytes.per.second`.
    pub fn set_limit(&self, bytes_per_second: f64) {
        self.state.lock().bytes_per_second = bytes_per_second.max(1.0);
    }

    /// Waits until `bytes` more may have been read or written.
    ///
    /// # Errors
    /// [`CleanError::Stopped`].
    pub(super) async fn transferred(&self, bytes: usize) -> Result<(), CleanError> {
        if self.tasks.is_stopping() {
            return Err(CleanError::Stopped);
        }
        let now = self.clock.now();
        let ahead = {
            let mut state = self.state.lock();
            let time = Duration::try_from_secs_f64(bytes as f64 / state.bytes_per_second);
            state.busy_until = state.busy_until.max(now).plus(time.unwrap_or(Duration::MAX));
            state.busy_until.since(now)
        };
        if ahead <= BURST_DURATION {
            return Ok(());
        }
        self.unless_stopped(self.clock.sleep(ahead)).await
    }

    /// Waits for `event`.
    ///
    /// # Errors
    /// [`CleanError::Stopped`].
    pub(super) async fn unless_stopped(&self, event: impl Future<Output = ()>) -> Result<(), CleanError> {
        tokio::select! { biased;
            () = self.tasks.stopping() => Err(CleanError::Stopped),
            () = event => Ok(()),
        }
    }
}
