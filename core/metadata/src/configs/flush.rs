//! Kafka's flush intervals. `synced` durability satisfies any interval, and `replicated` durability none.

use super::{Configs, keys};
use crate::{image::DurabilityLevel, settings};

const INTERVALS: [&str; 3] =
    [keys::topic::FLUSH_MS.key.name, "log.flush.interval.messages", "log.flush.interval.ms"];

/// Returns whether a change of this key can cause a [`flush_conflict`].
#[must_use]
pub fn affects_flushes(name: &str) -> bool {
    INTERVALS.contains(&name)
        || [keys::topic::FLUSH_MESSAGES.name, keys::QUORATE_DURABILITY.name].contains(&name)
}

/// Returns the reason if the configs of a topic or broker have a flush interval that would not be kept in a cluster
/// with this durability.
#[must_use]
pub fn flush_conflict(configs: &Configs, cluster: DurabilityLevel) -> Option<String> {
    if settings::own_durability(configs).unwrap_or(cluster) == DurabilityLevel::Synced {
        return None;
    }
    let mut intervals = INTERVALS.into_iter().filter_map(|name| configs.get_key_value(name));
    let (name, value) = intervals.find(|(_, value)| value.parse() != Ok(i64::MAX))?;
    Some(format!(
        "{name}={value} is not supported with the durability 'replicated': remove it, and set flush.messages=1 on the \
         topics that need an fsync"
    ))
}
