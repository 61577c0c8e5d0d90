//! Exponential backoff.

use std::time::Duration;

use super::rng::Rng;

/// Pauses that double with each consecutive failure, up to a maximum.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    jitter: Option<Rng>,
}

impl Backoff {
    /// `max` is raised to `first`, so that a permanent failure does not keep the node busy.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, jitter: None }
    }

    /// Makes each pause up to 50 % shorter or longer, in whole milliseconds, so that nodes do not retry at the same time.
    #[must_use]
    pub fn with_jitter(self, rng: Rng) -> Self {
        Self { jitter: Some(rng), ..self }
    }

    /// The pause after a failure that follows `failures` others.
    #[must_use]
    pub fn after(&self, failures: u32) -> Duration {
        const DOUBLINGS_MAX: u32 = 20;
        let pause = self.first.saturating_mul(1 << failures.min(DOUBLINGS_MAX)).min(self.max).max(self.first);
        let Some(rng) = &self.jitter else { return pause };
        let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis((pause_ms / 2).saturating_add(rng.below(pause_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum() {
        let backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(300));
        let pauses = [0, 1, 2, 3, u32::MAX].map(|failures| backoff.after(failures).as_millis());
        assert_eq!(pauses, [50, 100, 200, 300, 300]);
    }

    #[test]
    fn pauses_with_jitter_stay_around_the_maximum() {
        for (pause_max_ms, usual) in [(0, 20), (640, 640), (100_000, 100_000)] {
            let backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(pause_max_ms))
                .with_jitter(Rng::seeded(1));
            assert!(backoff.after(0) < Duration::from_millis(30));
            let range = Duration::from_millis(usual / 2)..Duration::from_millis(usual * 3 / 2);
            assert!((100..200).all(|failures| range.contains(&backoff.after(failures))), "{pause_max_ms}");
        }
    }
}
