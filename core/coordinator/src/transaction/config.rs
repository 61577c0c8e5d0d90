//! Settings of transaction coordinators.

use std::time::Duration;

use quorate_metadata::{
    Image,
    configs::{Values, keys},
    internal_topics::TRANSACTION_STATE,
};

/// Settings of transaction coordinators, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`.
    pub timeout_max: Duration,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub id_expiration_check_interval: Duration,
    /// `quorate.transaction.state.max.bytes`: the memory for the transactional ids of all shards.
    pub id_bytes_max: usize,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self::read(Values::DEFAULTS)
    }
}

impl TransactionConfig {
    /// Reads the configs of a broker.
    #[must_use]
    pub fn read(values: Values<'_>) -> Self {
        Self {
            timeout_max: values.get(keys::TRANSACTION_MAX_TIMEOUT_MS),
            id_expiration: values.get(keys::TRANSACTIONAL_ID_EXPIRATION_MS),
            id_expiration_check_interval: values
                .get(keys::TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS),
            id_bytes_max: values.get(keys::QUORATE_TRANSACTION_STATE_MAX_BYTES),
        }
    }

    /// The share of one shard in [`Self::id_bytes_max`].
    pub(super) fn shard_id_bytes_max(&self, image: &Image) -> usize {
        self.id_bytes_max / image.topic(TRANSACTION_STATE).map_or(1, |topic| topic.partitions.len().max(1))
    }
}
