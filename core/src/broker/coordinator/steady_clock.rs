//! A clock that stands still while the process does, so that a pause of the process ends no sessions.
//!
//! The members could not reach their coordinator during the pause, so their silence proves nothing.

use std::time::Duration;

use parking_lot::Mutex;

use crate::runtime::{Clock, Moment};

/// The interval in which the clock is read.
const TICK_INTERVAL: Duration = Duration::from_millis(250);

/// The longest time that counts between two ticks.
const TICK_MAX: Duration = Duration::from_secs(1);

/// A monotonic clock that leaves out the time in which the process was stopped or starved. The requests of members wait in
/// the sockets meanwhile, and must be read before their sessions are judged.
pub(super) struct SteadyClock {
    clock: Clock,
    last: Mutex<Tick>,
}

#[derive(Clone, Copy)]
struct Tick {
    at: Moment,
    steady: Moment,
    /// The end of the last pause.
    resumed: Moment,
}

impl SteadyClock {
    pub(super) fn new(clock: Clock) -> Self {
        let now = clock.now();
        Self { clock, last: Mutex::new(Tick { at: now, steady: now, resumed: Moment::default() }) }
    }

    pub(super) fn now(&self) -> Moment {
        self.last.lock().steady_at(self.clock.now())
    }

    /// Returns whether the process has paused since a time of the monotonic clock.
    pub(super) fn has_paused_since(&self, moment: Moment) -> bool {
        let last = *self.last.lock();
        last.resumed > moment || last.is_paused_at(self.clock.now())
    }

    /// Keeps the clock running, until it is dropped.
    pub(super) async fn run(&self) {
        loop {
            self.clock.sleep(TICK_INTERVAL).await;
            let now = self.clock.now();
            let mut last = self.last.lock();
            let resumed = if last.is_paused_at(now) { now } else { last.resumed };
            *last = Tick { at: now, steady: last.steady_at(now), resumed };
        }
    }
}

impl Tick {
    /// Returns whether a pause has just ended.
    fn is_paused_at(self, now: Moment) -> bool {
        now.since(self.at) > TICK_MAX
    }

    fn steady_at(self, now: Moment) -> Moment {
        self.steady.plus(now.since(self.at).min(TICK_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_process_counts_for_a_second() {
        let (clock, _) = Clock::simulated(0);
        let steady = SteadyClock::new(clock.clone());
        let start = steady.now();
        let run = steady.run();
        tokio::pin!(run);
        assert!(clock.timeout(Duration::from_millis(5500), &mut run).await.is_err());
        assert_eq!(steady.now().since(start), Duration::from_millis(5500));
        let before = clock.now();
        assert!(!steady.has_paused_since(start));
        // Without ticks, as in a stopped process.
        clock.sleep(Duration::from_secs(60)).await;
        assert_eq!(steady.now().since(start), Duration::from_millis(6500));
        assert!(steady.has_paused_since(before));
        assert!(clock.timeout(Duration::from_secs(1), &mut run).await.is_err());
        assert_eq!(steady.now().since(start), Duration::from_millis(7500));
        assert!(steady.has_paused_since(before) && !steady.has_paused_since(clock.now()));
    }
}
