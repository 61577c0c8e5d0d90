//! The usage of all quotas on one node.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use hashbrown::HashMap;
use parking_lot::Mutex;
use quorate_consensus::runtime::Moment;
use quorate_metadata::{
    configs::{Values, keys},
    security::{QuotaEntity, QuotaKey, SecurityMetadata},
};

use super::{
    precedence::Client,
    rate::{Rate, Window},
    token_bucket::TokenBucket,
    usage::{Meter, Quota, QuotaUsage, Usage},
};

/// Limits the usages of names that match a default, to about 1 kB each. Further names share the allowance of their default.
pub(super) const USAGES_MAX: usize = 50_000;
/// The minimal interval between two scans for idle usages.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

pub struct QuotaTable {
    window: Window,
    mutation_window: Window,
    usages: Mutex<Usages>,
    throttled_ms: [AtomicU64; QuotaKey::VALUES.len()],
}

#[derive(Default)]
struct Usages {
    by_entity: HashMap<(QuotaKey, QuotaEntity), Arc<Mutex<Usage>>>,
    next_expiry: Moment,
}

impl QuotaTable {
    #[must_use]
    pub fn new(values: Values<'_>) -> Self {
        let positive = |key| values.get::<i32>(key).max(1).unsigned_abs();
        let window = |samples, seconds| Window {
            samples: positive(samples),
            sample: Duration::from_secs(positive(seconds).into()),
        };
        Self {
            window: window(keys::QUOTA_WINDOW_NUM, keys::QUOTA_WINDOW_SIZE_SECONDS),
            mutation_window: window(
                keys::CONTROLLER_QUOTA_WINDOW_NUM,
                keys::CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS,
            ),
            usages: Mutex::default(),
            throttled_ms: Default::default(),
        }
    }

    /// The window of all quotas but that of controller mutations.
    #[must_use]
    pub fn window(&self) -> Window {
        self.window
    }

    /// Returns the quota of a client; `None` if it is unlimited. It can be kept until the metadata changes.
    pub fn find(
        &self,
        metadata: &SecurityMetadata,
        key: QuotaKey,
        client: &Client,
        now: Moment,
    ) -> Option<Quota> {
        let (entity, limit) = client.find(metadata, key)?;
        let (window, unused) = match key {
            QuotaKey::ControllerMutationRate => {
                (self.mutation_window, Meter::Bucket(TokenBucket::new(self.mutation_window)))
            }
            _ => (self.window, Meter::Rate(Rate::new(self.window))),
        };
        let own = (key, client.resolve(&entity));
        let Usages { by_entity, next_expiry } = &mut *self.usages.lock();
        if now >= *next_expiry {
            *next_expiry = now.plus(EXPIRY_INTERVAL);
            // Entries that only the metrics need must not take the places of active clients.
            let has_room = by_entity.len() < USAGES_MAX / 2;
            let is_needed =
                |usage: &Usage| !usage.is_idle(now) || (has_room && usage.was_throttled_recently(now));
            by_entity.retain(|_, usage| Arc::strong_count(usage) > 1 || is_needed(&usage.lock()));
        }
        let fits = by_entity.len() < USAGES_MAX || by_entity.contains_key(&own);
        let entry = by_entity.entry(if fits { own } else { (key, entity) });
        let usage = entry.or_insert_with(|| Arc::new(Mutex::new(Usage::new(unused)))).clone();
        Some(Quota { key, limit, window, usage })
    }

    /// The entities that have used a quota recently, in no order.
    #[must_use]
    pub fn usages(&self, now: Moment) -> Vec<QuotaUsage> {
        let by_entity = self.usages.lock().by_entity.clone();
        by_entity
            .into_iter()
            .filter_map(|((key, entity), usage)| usage.lock().report(key, entity, now))
            .collect()
    }

    /// Counts a throttle time that was imposed on a connection.
    pub fn count_throttle(&self, key: QuotaKey, throttle: Duration) {
        if let Some(total) = self.throttled_ms.get(key as usize) {
            total.fetch_add(u64::try_from(throttle.as_millis()).unwrap_or_default(), Relaxed);
        }
    }

    /// The sums of [`QuotaTable::count_throttle`].
    pub fn throttled(&self) -> impl Iterator<Item = (QuotaKey, Duration)> {
        let totals = self.throttled_ms.iter().map(|total| Duration::from_millis(total.load(Relaxed)));
        QuotaKey::VALUES.into_iter().zip(totals)
    }
}
