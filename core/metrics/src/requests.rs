//! Requests by API: their number, latency and errors. Only the first request of an API allocates.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use quorate_consensus::runtime::{Clock, Moment};
use quorate_protocol::{
    apis::{Api, ApiKey},
    errors::ErrorCode,
    response_errors::ResponseErrors,
    schemas,
};

use super::{Histogram, HistogramSnapshot};

/// The number of error codes with a counter, from UNKNOWN_SERVER_ERROR (-1) on. Kafka has about 140.
const ERROR_CODES: usize = 256;

/// The metrics of all APIs of a node.
#[derive(Debug)]
pub struct RequestMetrics {
    /// In the order of [`schemas::ALL`].
    apis: Vec<OnceLock<Arc<ApiMetrics>>>,
    follower_fetch: OnceLock<Arc<ApiMetrics>>,
    clock: Clock,
}

#[derive(Debug)]
struct ApiMetrics {
    key: ApiKey,
    is_follower_fetch: bool,
    by_version: Vec<AtomicU64>,
    by_error: [AtomicU64; ERROR_CODES],
    latency: Histogram,
    clock: Clock,
}

/// A request in progress. Its latency is recorded on drop.
#[derive(Debug)]
pub struct RequestTimer {
    api: Arc<ApiMetrics>,
    begun: Moment,
}

/// The metrics of one API since the start of the node.
#[derive(Clone, Debug)]
pub struct ApiSnapshot {
    pub key: ApiKey,
    /// Fetch requests of followers are counted apart from those of consumers.
    pub is_follower_fetch: bool,
    pub by_version: Vec<(i16, u64)>,
    /// The error codes in responses, without NONE.
    pub by_error: Vec<(ErrorCode, u64)>,
    pub in_progress: usize,
    pub latency: HistogramSnapshot,
}

impl RequestMetrics {
    #[must_use]
    pub fn new(clock: Clock) -> Self {
        Self { apis: vec![OnceLock::new(); schemas::ALL.len()], follower_fetch: OnceLock::new(), clock }
    }

    /// Counts a request. Returns `None` for an API or a version that is not in [`schemas::ALL`].
    #[must_use]
    pub fn begin(&self, api: &Api, version: i16, is_from_node: bool) -> Option<RequestTimer> {
        let is_follower_fetch = is_from_node && api.key == ApiKey::FETCH;
        let slot = if is_follower_fetch {
            &self.follower_fetch
        } else {
            self.apis.get(schemas::ALL.iter().position(|known| known.key == api.key)?)?
        };
        let metrics = slot.get_or_init(|| {
            Arc::new(ApiMetrics {
                key: api.key,
                is_follower_fetch,
                by_version: (0..=api.max).map(|_| AtomicU64::new(0)).collect(),
                by_error: [const { AtomicU64::new(0) }; ERROR_CODES],
                latency: Histogram::default(),
                clock: self.clock.clone(),
            })
        });
        metrics.by_version.get(usize::try_from(version).ok()?)?.fetch_add(1, Relaxed);
        Some(RequestTimer { api: metrics.clone(), begun: self.clock.now() })
    }

    /// The metrics of the APIs that have had requests.
    #[must_use]
    pub fn snapshot(&self) -> Vec<ApiSnapshot> {
        let used = self.apis.iter().chain([&self.follower_fetch]).filter_map(OnceLock::get);
        used.map(|api| ApiSnapshot {
            key: api.key,
            is_follower_fetch: api.is_follower_fetch,
            by_version: nonzero_counts(0.., &api.by_version),
            by_error: nonzero_counts((-1..).map(ErrorCode), &api.by_error),
            // Every other reference is a timer.
            in_progress: Arc::strong_count(api) - 1,
            latency: api.latency.snapshot(),
        })
        .collect()
    }
}

fn nonzero_counts<K>(keys: impl Iterator<Item = K>, counters: &[AtomicU64]) -> Vec<(K, u64)> {
    let counts = counters.iter().map(|counter| counter.load(Relaxed));
    keys.zip(counts).filter(|(_, count)| *count > 0).collect()
}

impl RequestTimer {
    /// Counts each error of the request's response.
    pub fn count_errors(&self, response: &impl ResponseErrors) {
        response.for_each_code(&mut |code| {
            if !code.is_none()
                && let Ok(index) = usize::try_from(i32::from(code.0) + 1)
                && let Some(counter) = self.api.by_error.get(index)
            {
                counter.fetch_add(1, Relaxed);
            }
        });
    }
}

impl Drop for RequestTimer {
    fn drop(&mut self) {
        self.api.latency.record(self.api.clock.now().since(self.begun));
    }
}
