//! A limit together with the usage that counts against it.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_consensus::runtime::Moment;
use quorate_metadata::security::QuotaKey;

use super::{
    rate::{Rate, Window},
    token_bucket::TokenBucket,
};

/// One quota of a client. Amounts are bytes, hundredths of a second, partitions or connections.
#[derive(Clone, Debug)]
pub struct Quota {
    pub(super) key: QuotaKey,
    /// The amount per second.
    pub(super) limit: f64,
    pub(super) window: Window,
    /// Shared by all connections of the entity.
    pub(super) usage: Arc<Mutex<Usage>>,
}

#[derive(Debug)]
pub(super) enum Usage {
    Rate(Rate),
    Bucket(TokenBucket),
}

impl Usage {
    /// True if a new one would return the same throttle times.
    pub(super) fn is_idle(&self, now: Moment) -> bool {
        match self {
            Self::Rate(rate) => rate.is_idle(now),
            Self::Bucket(bucket) => bucket.is_full(now),
        }
    }
}

impl Quota {
    /// Counts an amount that was used. Returns the throttle time.
    pub fn record(&self, amount: f64, now: Moment) -> Duration {
        self.bounded(match &mut *self.usage.lock() {
            Usage::Rate(rate) => rate.record(amount, self.limit, now),
            Usage::Bucket(bucket) => bucket.take(amount, self.limit, now),
        })
    }

    /// Counts an amount if the quota permits it. Returns the throttle time in both cases.
    ///
    /// # Errors
    /// The amount must not be used.
    pub fn try_record(&self, amount: f64, now: Moment) -> Result<Duration, Duration> {
        let permit =
            |throttle: Duration| if throttle.is_zero() { Ok(()) } else { Err(self.bounded(throttle)) };
        match &mut *self.usage.lock() {
            Usage::Rate(rate) => {
                // More than a burst never fits, so it passes whenever the rate is within the limit.
                let fitting = if amount > self.burst() { 0.0 } else { amount };
                permit(rate.throttle_with(fitting, self.limit, now))?;
                Ok(self.bounded(rate.record(amount, self.limit, now)))
            }
            Usage::Bucket(bucket) => {
                permit(bucket.take(0.0, self.limit, now))?;
                // A debt rejects the next amount instead of delaying this one.
                bucket.take(amount, self.limit, now);
                Ok(Duration::ZERO)
            }
        }
    }

    /// The amount that an idle client can use at once without being throttled.
    #[must_use]
    pub fn burst(&self) -> f64 {
        self.limit * self.window.length_min().as_secs_f64()
    }

    /// As in Kafka, one slow request or a wave of connections delays a client by one sample at most.
    fn bounded(&self, throttle: Duration) -> Duration {
        match self.key {
            QuotaKey::RequestPercentage | QuotaKey::ConnectionCreationRate => {
                throttle.min(self.window.sample)
            }
            _ => throttle,
        }
    }
}
