//! The client instances that have sent telemetry requests to this broker, each with the series of its last push.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_consensus::runtime::Moment;
use quorate_metrics::Usage;
use quorate_protocol::{compression::Codec, errors::ErrorCode};
use uuid::Uuid;

use super::{ClientSeries, ClientSubscription};

/// The size of Kafka's cache of client instances.
pub(super) const INSTANCES_MAX: usize = 16_384;
/// An instance expires after this number of push intervals without a request, as in Kafka.
const EXPIRY_INTERVALS: u32 = 3;
/// The shortest time until an instance expires, and the time for a scrape of a terminated client's last push.
const EXPIRY_MIN: Duration = Duration::from_secs(60);

/// A cache that is limited in instances and in the bytes of their series.
#[derive(Debug, Default)]
pub struct Instances {
    by_id: BTreeMap<Uuid, Instance>,
    /// In the order of eviction: those without series first, then by the time of expiry.
    order: BTreeSet<(bool, Moment, Uuid)>,
    memory: Usage,
    dropped_series: u64,
}

#[derive(Debug, Default)]
struct Instance {
    subscription_id: i32,
    /// Earlier GetTelemetrySubscriptions requests are throttled.
    next_subscribe: Moment,
    /// Earlier PushTelemetry requests are throttled.
    next_push: Moment,
    /// The last push had an error after which a client requests its subscription at once.
    may_resubscribe: bool,
    is_terminated: bool,
    expires: Moment,
    series: Option<Arc<ClientSeries>>,
}

/// The fields of a PushTelemetry request besides its payload.
#[derive(Clone, Copy, Debug)]
pub struct Push {
    pub instance: Uuid,
    pub subscription_id: i32,
    pub is_terminating: bool,
    pub compression_type: i8,
}

/// The metrics of the cache itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TelemetryStatus {
    pub instances: usize,
    pub memory: Usage,
    /// Pushed series that were not stored, or were evicted.
    pub dropped_series: u64,
}

impl Instances {
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self { memory: Usage { used: 0, limit: bytes_max }, ..Self::default() }
    }

    /// Admits a GetTelemetrySubscriptions request.
    ///
    /// # Errors
    /// THROTTLING_QUOTA_EXCEEDED within the push interval of an unchanged subscription.
    pub fn subscribe(
        &mut self,
        id: Uuid,
        subscription: &ClientSubscription,
        now: Moment,
    ) -> Result<(), ErrorCode> {
        self.update(id, subscription, now, |instance| {
            let may_resubscribe = std::mem::take(&mut instance.may_resubscribe);
            if now < instance.next_subscribe {
                return may_resubscribe.then_some(()).ok_or(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
            }
            instance.next_subscribe = now.plus(subscription.interval);
            // Clients add a jitter to the time of their first push.
            instance.next_push = now;
            Ok(())
        })
    }

    /// Admits a PushTelemetry request, and returns the codec of its payload.
    ///
    /// # Errors
    /// Those of KIP-714, in the order of Kafka's checks.
    pub fn admit(
        &mut self,
        push: Push,
        subscription: &ClientSubscription,
        now: Moment,
    ) -> Result<Codec, ErrorCode> {
        // Kafka reserves the ids 0 and 1.
        if push.instance.as_u128() <= 1 {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        self.update(push.instance, subscription, now, |instance| instance.admit(push, subscription, now))
    }

    /// Replaces the series of an admitted push's instance, except for counters that it omits. They are dropped if the memory
    /// does not suffice for all.
    pub fn store(&mut self, id: Uuid, mut series: ClientSeries) {
        let Some(mut instance) = self.remove(id) else { return };
        if let Some(previous) = &instance.series {
            series.keep_counters(previous);
        }
        let fits = self.memory.used + series.bytes <= self.memory.limit;
        self.dropped_series += series.dropped + if fits { 0 } else { series.values.len() as u64 };
        instance.series = (fits && !series.values.is_empty()).then(|| Arc::new(series));
        self.insert(id, instance);
    }

    pub fn series(&mut self, now: Moment) -> Vec<Arc<ClientSeries>> {
        self.expire(now);
        self.by_id.values().filter_map(|instance| instance.series.clone()).collect()
    }

    pub fn status(&mut self, now: Moment) -> TelemetryStatus {
        self.expire(now);
        TelemetryStatus {
            instances: self.by_id.len(),
            memory: self.memory,
            dropped_series: self.dropped_series,
        }
    }

    /// Applies a request to an instance, and postpones its expiry. A changed subscription resets the instance.
    fn update<T>(
        &mut self,
        id: Uuid,
        subscription: &ClientSubscription,
        now: Moment,
        apply: impl FnOnce(&mut Instance) -> T,
    ) -> T {
        self.expire(now);
        let known = self.remove(id).filter(|instance| instance.subscription_id == subscription.id);
        let mut instance =
            known.unwrap_or(Instance { subscription_id: subscription.id, ..Instance::default() });
        let result = apply(&mut instance);
        let intervals = if instance.is_terminated { 0 } else { EXPIRY_INTERVALS };
        instance.expires = now.plus(EXPIRY_MIN.max(subscription.interval * intervals));
        if self.by_id.len() >= INSTANCES_MAX {
            self.evict();
        }
        self.insert(id, instance);
        result
    }

    fn evict(&mut self) {
        let Some(&(.., id)) = self.order.first() else { return };
        let series = self.remove(id).and_then(|instance| instance.series);
        self.dropped_series += series.map_or(0, |series| series.values.len() as u64);
    }

    fn expire(&mut self, now: Moment) {
        for has_series in [false, true] {
            let expired = (has_series, Moment(0), Uuid::nil())..=(has_series, now, Uuid::max());
            while let Some(&(.., id)) = self.order.range(expired.clone()).next() {
                self.remove(id);
            }
        }
    }

    fn insert(&mut self, id: Uuid, instance: Instance) {
        self.memory.used += instance.bytes();
        self.order.insert((instance.series.is_some(), instance.expires, id));
        self.by_id.insert(id, instance);
    }

    fn remove(&mut self, id: Uuid) -> Option<Instance> {
        let instance = self.by_id.remove(&id)?;
        self.memory.used -= instance.bytes();
        self.order.remove(&(instance.series.is_some(), instance.expires, id));
        Some(instance)
    }
}

impl Instance {
    fn admit(
        &mut self,
        push: Push,
        subscription: &ClientSubscription,
        now: Moment,
    ) -> Result<Codec, ErrorCode> {
        if self.is_terminated {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        if now < self.next_push && !push.is_terminating {
            return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
        }
        self.is_terminated = push.is_terminating;
        self.next_push = now.plus(subscription.interval);
        self.next_subscribe = self.next_push;
        let codec = if push.subscription_id == subscription.id {
            Codec::from_id(push.compression_type.into()).ok_or(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE)
        } else {
            Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID)
        };
        self.may_resubscribe = codec.is_err();
        codec
    }

    fn bytes(&self) -> usize {
        self.series.as_ref().map_or(0, |series| series.bytes)
    }
}
