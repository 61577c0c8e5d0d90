//! Limits a rate of bytes.

use std::time::Duration;

use super::clock::Moment;

/// A token bucket of bytes. Transfers are recorded when their size is known, so the bucket can be in debt. The caller passes
/// the time, and does the waiting.
#[derive(Clone, Debug)]
pub struct RateLimiter {
    bytes_per_second: f64,
    burst_seconds: f64,
    available_bytes: f64,
    refilled_at: Moment,
}

impl RateLimiter {
    /// Creates a limiter that saves nothing while it is idle.
    #[must_use]
    pub const fn new(bytes_per_second: f64) -> Self {
        Self { bytes_per_second, burst_seconds: 0.0, available_bytes: 0.0, refilled_at: Moment(0) }
    }

    /// Saves the unused bytes of up to `burst`.
    #[must_use]
    pub fn with_burst(self, burst: Duration) -> Self {
        Self { burst_seconds: burst.as_secs_f64(), ..self }
    }

    /// The rate.
    #[must_use]
    pub fn bytes_per_second(&self) -> f64 {
        self.bytes_per_second
    }

    /// Changes the rate, from the last refill on. The debt stays.
    pub fn set_bytes_per_second(&mut self, bytes_per_second: f64) {
        self.bytes_per_second = bytes_per_second;
    }

    /// Adds the bytes that the rate permits until `now`.
    pub fn refill(&mut self, now: Moment) -> &mut Self {
        let added = self.bytes_per_second * now.since(self.refilled_at).as_secs_f64();
        self.available_bytes = (self.available_bytes + added).min(self.bytes_per_second * self.burst_seconds);
        self.refilled_at = self.refilled_at.max(now);
        self
    }

    /// Counts a transfer at the time of the last refill.
    pub fn record(&mut self, bytes: usize) {
        self.available_bytes -= bytes as f64;
    }

    /// Returns whether no byte is left from the last refill.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.available_bytes <= 0.0
    }

    /// The time at which the debt is repaid; that of the last refill if there is none.
    #[must_use]
    pub fn repaid_at(&self) -> Moment {
        let seconds = (-self.available_bytes / self.bytes_per_second).max(0.0);
        self.refilled_at.plus(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::default().plus(Duration::from_millis(ms))
    }

    #[test]
    fn transfers_queue_behind_each_other_and_idle_time_is_lost() {
        let mut limiter = RateLimiter::new(1000.0);
        assert_eq!(limiter.repaid_at(), at(0));
        for (now_ms, bytes, repaid_ms) in [(5000, 300, 5300), (5100, 300, 5600), (9000, 1, 9001)] {
            limiter.refill(at(now_ms)).record(bytes);
            assert_eq!(limiter.repaid_at(), at(repaid_ms));
        }
    }

    #[test]
    fn at_most_the_burst_is_saved() {
        let mut limiter = RateLimiter::new(1000.0).with_burst(Duration::from_secs(1));
        limiter.refill(at(60_000)).record(999);
        assert!(!limiter.is_exhausted());
        limiter.record(1);
        assert!(limiter.is_exhausted());
    }

    #[test]
    fn a_debt_is_repaid_at_the_new_rate() {
        let mut limiter = RateLimiter::new(0.0);
        limiter.record(500);
        assert_eq!(limiter.refill(at(1000)).repaid_at(), Moment(u64::MAX));
        limiter.set_bytes_per_second(1000.0);
        assert_eq!(limiter.repaid_at(), at(1500));
    }
}
