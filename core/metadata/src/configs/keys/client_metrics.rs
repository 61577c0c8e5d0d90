//! Configs of a subscription to metrics of clients (KIP-714).

use std::time::Duration;

use super::{
    ConfigScope::ClientMetrics,
    Kind::{Int, List},
    key,
};

keys! {
    table CLIENT_METRICS_KEYS;

    /// Interval at which clients push their metrics, in milliseconds.
    INTERVAL_MS: Duration = key("interval.ms", Int(100, 3_600_000), Some("300000"), ClientMetrics);

    /// Regular expressions that a client must all match, such as client_id=billing-.*; empty for all clients.
    MATCH: String = key("match", List(&[]), Some(""), ClientMetrics);

    /// Prefixes of the names of the metrics that clients push, or * for all metrics.
    METRICS: String = key("metrics", List(&[]), Some(""), ClientMetrics);
}
