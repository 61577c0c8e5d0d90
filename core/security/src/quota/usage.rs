//! A limit together with the usage that counts against it.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_consensus::runtime::Moment;
use quorate_metadata::security::{QuotaEntity, QuotaKey};

use super::{
    rate::{Rate, Window},
    token_bucket::TokenBucket,
};

/// A throttle time is reported for so long after its end, so that one scrape a minute misses none.
const THROTTLE_REPORT_TIME: Duration = Duration::from_secs(75);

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

/// The recent use of one quota by one entity.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QuotaUsage {
    pub key: QuotaKey,
    /// The names that share the allowance.
    pub entity: QuotaEntity,
    /// The amount per second, as `limit` is.
    pub rate: f64,
    pub limit: f64,
    /// The latest throttle time; zero if there was none in the last minute.
    pub throttle: Duration,
}

#[derive(Debug)]
pub(super) struct Usage {
    meter: Meter,
    /// The limit of the latest amount.
    limit: f64,
    /// The latest throttle time above zero, and its end.
    throttle: Duration,
    throttled_until: Moment,
}

#[derive(Debug)]
pub(super) enum Meter {
    Rate(Rate),
    Bucket(TokenBucket),
}

impl Usage {
    pub(super) fn new(meter: Meter) -> Self {
        Self { meter, limit: 0.0, throttle: Duration::ZERO, throttled_until: Moment::default() }
    }

    /// Returns `None` if the entity has not used the quota recently.
    pub(super) fn report(&mut self, key: QuotaKey, entity: QuotaEntity, now: Moment) -> Option<QuotaUsage> {
        let throttle = if self.was_throttled_recently(now) { self.throttle } else { Duration::ZERO };
        let rate = match &mut self.meter {
            Meter::Rate(rate) => rate.per_second(now),
            Meter::Bucket(bucket) => bucket.per_second(now),
        };
        (rate > 0.0 || !throttle.is_zero()).then_some(QuotaUsage {
            key,
            entity,
            rate,
            limit: self.limit,
            throttle,
        })
    }

    pub(super) fn was_throttled_recently(&self, now: Moment) -> bool {
        !self.throttle.is_zero() && now.since(self.throttled_until) < THROTTLE_REPORT_TIME
    }

    fn record_throttle(&mut self, throttle: Duration, limit: f64, now: Moment) {
        self.limit = limit;
        if !throttle.is_zero() {
            (self.throttle, self.throttled_until) = (throttle, now.plus(throttle));
        }
    }

    /// True if a new one would return the same throttle times.
    pub(super) fn is_idle(&self, now: Moment) -> bool {
        match &self.meter {
            Meter::Rate(rate) => rate.is_idle(now),
            Meter::Bucket(bucket) => bucket.is_full(now),
        }
    }
}

impl Quota {
    /// Counts an amount that was used. Returns the throttle time.
    pub fn record(&self, amount: f64, now: Moment) -> Duration {
        let mut usage = self.usage.lock();
        let throttle = self.bounded(match &mut usage.meter {
            Meter::Rate(rate) => rate.record(amount, self.limit, now),
            Meter::Bucket(bucket) => bucket.take(amount, self.limit, now),
        });
        usage.record_throttle(throttle, self.limit, now);
        throttle
    }

    /// Counts an amount if the quota permits it. Returns the throttle time in both cases.
    ///
    /// # Errors
    /// The amount must not be used.
    pub fn try_record(&self, amount: f64, now: Moment) -> Result<Duration, Duration> {
        let mut usage = self.usage.lock();
        let result = self.try_take(&mut usage.meter, amount, now);
        let (Ok(throttle) | Err(throttle)) = result;
        usage.record_throttle(throttle, self.limit, now);
        result
    }

    fn try_take(&self, meter: &mut Meter, amount: f64, now: Moment) -> Result<Duration, Duration> {
        let permit =
            |throttle: Duration| if throttle.is_zero() { Ok(()) } else { Err(self.bounded(throttle)) };
        match meter {
            Meter::Rate(rate) => {
                // More than a burst never fits, so it passes whenever the rate is within the limit.
                let fitting = if amount > self.burst() { 0.0 } else { amount };
                permit(rate.throttle_with(fitting, self.limit, now))?;
                Ok(self.bounded(rate.record(amount, self.limit, now)))
            }
            Meter::Bucket(bucket) => {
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
