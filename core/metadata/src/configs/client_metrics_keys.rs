//! Configs of a subscription to metrics of clients (KIP-714).

use super::{ConfigError, ConfigScope, Key, Kind};

pub const INTERVAL: &str = "interval.ms";
pub const MATCH: &str = "match";
pub const METRICS: &str = "metrics";

pub const KEYS: &[Key] = &[
    Key {
        name: INTERVAL,
        kind: Kind::Int(100, 3_600_000),
        default: Some("300000"),
        scope: ConfigScope::ClientMetrics,
        doc: "Interval at which clients push their metrics, in milliseconds.",
    },
    Key {
        name: MATCH,
        kind: Kind::List(&[]),
        default: Some(""),
        scope: ConfigScope::ClientMetrics,
        doc: "Regular expressions that a client must all match, such as client_id=billing-.*; empty for all clients.",
    },
    Key {
        name: METRICS,
        kind: Kind::List(&[]),
        default: Some(""),
        scope: ConfigScope::ClientMetrics,
        doc: "Prefixes of the names of the metrics that clients push, or * for all metrics.",
    },
];

/// Returns the key with this name.
///
/// # Errors
/// [`ConfigError::Unknown`].
pub fn key(name: &str) -> Result<&'static Key, ConfigError> {
    super::find(|| KEYS.iter(), name)
}
