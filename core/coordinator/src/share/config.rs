//! Settings of share coordinators.

use std::time::Duration;

use quorate_metadata::configs::{Values, keys};

/// Settings of share coordinators, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareStateConfig {
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub updates_per_snapshot: usize,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`.
    pub cold_snapshot_interval: Duration,
}

impl Default for ShareStateConfig {
    fn default() -> Self {
        Self::read(Values::DEFAULTS)
    }
}

impl ShareStateConfig {
    /// Reads the configs of a broker.
    #[must_use]
    pub fn read(values: Values<'_>) -> Self {
        Self {
            updates_per_snapshot: values.get(keys::SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT),
            cold_snapshot_interval: values.get(keys::SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS),
        }
    }
}
