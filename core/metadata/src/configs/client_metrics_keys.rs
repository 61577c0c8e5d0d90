//! The [configs of a subscription to metrics of clients](client_metrics), by name.

use super::{ConfigError, Key, keys::client_metrics};

pub const INTERVAL: &str = client_metrics::INTERVAL_MS.key.name;
pub const MATCH: &str = client_metrics::MATCH.key.name;
pub const METRICS: &str = client_metrics::METRICS.key.name;

pub const KEYS: &[Key] = client_metrics::CLIENT_METRICS_KEYS;

/// Returns the key with this name.
///
/// # Errors
/// [`ConfigError::Unknown`].
pub fn key(name: &str) -> Result<&'static Key, ConfigError> {
    super::find(|| KEYS.iter(), name)
}
