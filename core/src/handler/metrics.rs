//! The metrics of the request handlers.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use quorate_protocol::apis::ApiKey;

use super::handlers::Handlers;
use crate::metrics::{ApiSnapshot, Histogram, HistogramSnapshot, RequestPhases, Usage};

/// The state of the handlers at one time.
#[derive(Clone, Debug, Default)]
pub struct HandlerMetrics {
    /// The APIs that have had requests.
    pub apis: Vec<ApiSnapshot>,
    /// The bytes of each memory budget, by its name.
    pub memory: Vec<(&'static str, Usage)>,
    /// The number of cached fetch sessions.
    pub fetch_sessions: usize,
    /// The number of partitions in all cached fetch sessions.
    pub fetch_session_partitions: usize,
}

impl Handlers {
    /// Reads the metrics. The cost does not depend on the number of partitions or connections.
    #[must_use]
    pub fn metrics(&self) -> HandlerMetrics {
        let pools = [
            (["small_client_requests", "large_client_requests"], &self.client_memory),
            (["small_node_requests", "large_node_requests"], &self.node_memory),
        ];
        let parts = pools.into_iter().flat_map(|(names, pool)| names.into_iter().zip(pool.usage()));
        let memory = parts.map(|(name, (used, limit))| (name, Usage { used, limit })).collect();
        let (fetch_sessions, fetch_session_partitions) = self.sessions.size();
        HandlerMetrics {
            apis: self.request_metrics.snapshot(),
            memory,
            fetch_sessions,
            fetch_session_partitions,
        }
    }

    /// Divides the latency of Produce or Fetch. Other APIs do not mark each of their waits.
    #[must_use]
    pub fn request_phases(&self, api: &ApiSnapshot) -> Option<RequestPhases> {
        matches!(api.key, ApiKey::PRODUCE | ApiKey::FETCH).then(|| self.request_metrics.phases(api))?
    }

    /// The times in which the responses of Produce or Fetch were written to their sockets.
    #[must_use]
    pub fn response_send_times(&self, api: &ApiSnapshot) -> Option<HistogramSnapshot> {
        self.send_times.of(api.key, api.is_follower_fetch).map(Histogram::snapshot)
    }

    /// The number of fetch sessions that were closed to make room for others.
    #[must_use]
    pub fn fetch_session_evictions(&self) -> u64 {
        self.sessions.evictions.load(Relaxed)
    }

    /// The time that pooled threads have spent on compressed and large batches.
    #[must_use]
    pub fn validation_time(&self) -> Duration {
        self.validation_pool.busy_time()
    }
}

#[cfg(test)]
#[path = "metrics_test.rs"]
mod tests;
