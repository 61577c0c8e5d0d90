//! The settings of a broker's subsystems. Each struct is a snapshot: a task reads it again to apply dynamic configs.

use std::time::Duration;

use crate::metadata::configs::{Configs, TypedKey, Values, keys};

/// The minimum of `segment.bytes`.
const SEGMENT_BYTES_MIN: i64 = 1 << 20;

const IDLE_WAIT_MAX: Duration = Duration::from_secs(10);

/// Settings of the log directories.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StorageSettings {
    pub(crate) recovery_threads_per_directory: usize,
    pub(crate) wal_bytes: u64,
    pub(crate) reserve_bytes: u64,
    pub(crate) retention_check_interval: Duration,
    pub(crate) failure_timeout: Duration,
}

impl StorageSettings {
    pub(crate) fn read(values: Values<'_>) -> Self {
        // An invalid size disables the feature.
        let bytes = |key| values.try_get(key).unwrap_or(0);
        Self {
            recovery_threads_per_directory: values.get(keys::NUM_RECOVERY_THREADS_PER_DATA_DIR),
            wal_bytes: bytes(keys::QUORATE_LOG_WAL_BYTES),
            reserve_bytes: bytes(keys::QUORATE_LOG_RESERVE_BYTES),
            retention_check_interval: values.get(keys::LOG_RETENTION_CHECK_INTERVAL_MS),
            failure_timeout: values.get(keys::LOG_DIR_FAILURE_TIMEOUT_MS),
        }
    }
}

/// Settings of the log cleaner. All but `is_enabled` are dynamic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CleanerSettings {
    pub(crate) is_enabled: bool,
    pub(crate) threads: usize,
    pub(crate) backoff: Duration,
    pub(crate) bytes_per_second_max: f64,
    /// Memory for the offset maps of all threads together.
    pub(crate) map_bytes: usize,
    pub(crate) map_load_factor: f64,
}

impl CleanerSettings {
    pub(crate) fn read(values: Values<'_>) -> Self {
        Self {
            is_enabled: values.get(keys::LOG_CLEANER_ENABLE),
            threads: values.get(keys::LOG_CLEANER_THREADS),
            backoff: values.get(keys::LOG_CLEANER_BACKOFF_MS),
            bytes_per_second_max: values.get(keys::LOG_CLEANER_IO_MAX_BYTES_PER_SECOND),
            map_bytes: values.get(keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE),
            map_load_factor: values.get(keys::LOG_CLEANER_IO_BUFFER_LOAD_FACTOR),
        }
    }
}

/// Limits of a follower's fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetcherSettings {
    pub(crate) wait_ms: i32,
    /// The wait of a session in which nothing changes.
    pub(crate) idle_wait_ms: i32,
    pub(crate) bytes_min: i32,
    pub(crate) bytes_max: i32,
    pub(crate) partition_bytes_max: i32,
    /// The timeout of a response, in addition to `wait_ms`.
    pub(crate) timeout: Duration,
}

impl FetcherSettings {
    pub(crate) fn read(values: Values<'_>) -> Self {
        let wait_ms = values.get(keys::REPLICA_FETCH_WAIT_MAX_MS);
        // The age of its last request is the lag of an idle follower, and decides whether it serves consumers.
        let idle_wait = match values.text(keys::REPLICA_SELECTOR_CLASS) {
            Some(_) => Duration::ZERO,
            None => IDLE_WAIT_MAX.min(values.get(keys::REPLICA_LAG_TIME_MAX_MS) / 3),
        };
        Self {
            wait_ms,
            idle_wait_ms: wait_ms.max(i32::try_from(idle_wait.as_millis()).unwrap_or(0)),
            bytes_min: values.get(keys::REPLICA_FETCH_MIN_BYTES),
            bytes_max: values.get(keys::REPLICA_FETCH_RESPONSE_MAX_BYTES),
            partition_bytes_max: values.get(keys::REPLICA_FETCH_MAX_BYTES),
            timeout: Duration::from_millis(values.get(keys::REPLICA_SOCKET_TIMEOUT_MS).unsigned_abs().into()),
        }
    }
}

/// Settings for the choice of the replica that a consumer fetches from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SelectorSettings {
    pub(crate) is_rack_aware: bool,
    /// The time for which the fetch of an idle follower waits.
    pub(crate) follower_wait: Duration,
}

impl SelectorSettings {
    pub(crate) fn read(values: Values<'_>) -> Self {
        let wait_ms = values.text(keys::REPLICA_FETCH_WAIT_MAX_MS).and_then(|text| text.parse().ok());
        Self {
            is_rack_aware: values.text(keys::REPLICA_SELECTOR_CLASS).is_some(),
            follower_wait: wait_ms.map_or(Duration::ZERO, Duration::from_millis),
        }
    }
}

/// Settings for the creation of an internal topic. An invalid one is -1, as in CreateTopics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InternalTopicSettings {
    pub(crate) partitions: i32,
    pub(crate) replication_factor: i16,
    pub(crate) segment_bytes: i32,
    /// `None` for that of the cluster.
    pub(crate) min_isr: Option<i32>,
}

impl InternalTopicSettings {
    pub(crate) fn of_offsets(values: Values<'_>) -> Self {
        let segment_bytes = values.try_get(keys::OFFSETS_TOPIC_SEGMENT_BYTES);
        Self {
            partitions: values.try_get(keys::OFFSETS_TOPIC_NUM_PARTITIONS).unwrap_or(-1),
            replication_factor: values.try_get(keys::OFFSETS_TOPIC_REPLICATION_FACTOR).unwrap_or(-1),
            segment_bytes: segment_bytes.and_then(|bytes| bytes.try_into().ok()).unwrap_or(-1),
            min_isr: None,
        }
    }

    pub(crate) fn of_transactions(values: Values<'_>, file: &Configs) -> Self {
        let replication_factor =
            replication_factor(values, file, keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR);
        let segment_bytes = values.get(keys::TRANSACTION_STATE_LOG_SEGMENT_BYTES).max(SEGMENT_BYTES_MIN);
        Self {
            partitions: values.get(keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS),
            replication_factor,
            segment_bytes: segment_bytes.try_into().unwrap_or(-1),
            min_isr: Some(values.get(keys::TRANSACTION_STATE_LOG_MIN_ISR).min(replication_factor.into())),
        }
    }

    pub(crate) fn of_share_state(values: Values<'_>, file: &Configs) -> Self {
        let replication_factor =
            replication_factor(values, file, keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR);
        let segment_bytes =
            values.get(keys::SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES).max(SEGMENT_BYTES_MIN);
        Self {
            partitions: values.get(keys::SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS),
            replication_factor,
            segment_bytes: segment_bytes.try_into().unwrap_or(-1),
            min_isr: Some(
                values.get(keys::SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR).min(replication_factor.into()),
            ),
        }
    }
}

/// A small cluster that is configured for consumer groups has the other coordinators too.
fn replication_factor(values: Values<'_>, file: &Configs, key: &'static TypedKey<i16>) -> i16 {
    match file.contains_key(key.name) {
        true => values.get(key),
        false => values.get(key).min(values.get(keys::OFFSETS_TOPIC_REPLICATION_FACTOR)),
    }
}

/// Settings for the metrics that clients push.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TelemetrySettings {
    pub(crate) is_enabled: bool,
    pub(crate) push_bytes_max: usize,
    pub(crate) memory_bytes: usize,
}

impl TelemetrySettings {
    pub(crate) fn read(values: Values<'_>) -> Self {
        // No push fits into a negative size.
        let bytes = |key| values.try_get(key).unwrap_or(0);
        Self {
            is_enabled: values.is(keys::QUORATE_TELEMETRY_ENABLE, true),
            push_bytes_max: bytes(keys::TELEMETRY_MAX_BYTES),
            memory_bytes: bytes(keys::QUORATE_TELEMETRY_MEMORY_BYTES),
        }
    }
}
