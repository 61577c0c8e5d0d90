//! Broker configs of transaction coordinators.

use std::time::Duration;

use super::{
    ConfigScope::ReadOnly,
    Kind::{Int, Long, Short},
    MAX, key,
};

keys! {
    table TRANSACTION_KEYS;

    /// Memory for transactional ids, divided evenly among the partitions of __transaction_state. Above it, new ids get
    /// POLICY_VIOLATION.
    QUORATE_TRANSACTION_STATE_MAX_BYTES: usize =
        key("quorate.transaction.state.max.bytes", Long(1, i64::MAX), Some("1073741824"), ReadOnly);

    /// Longest transaction timeout that a producer can request, in milliseconds.
    TRANSACTION_MAX_TIMEOUT_MS: Duration =
        key("transaction.max.timeout.ms", Int(1, MAX), Some("900000"), ReadOnly);

    /// Interval in which expired transactional ids are deleted, in milliseconds.
    TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS: Duration =
        key("transaction.remove.expired.transaction.cleanup.interval.ms", Int(1, MAX), Some("3600000"), ReadOnly);

    /// The min.insync.replicas of __transaction_state when it is created, at most its replication factor.
    TRANSACTION_STATE_LOG_MIN_ISR: i32 = key("transaction.state.log.min.isr", Int(1, MAX), Some("2"), ReadOnly);

    /// Number of partitions of __transaction_state when it is created.
    TRANSACTION_STATE_LOG_NUM_PARTITIONS: i32 =
        key("transaction.state.log.num.partitions", Int(1, MAX), Some("50"), ReadOnly);

    /// Replication factor of __transaction_state when it is created. Transactions are not available before that many
    /// brokers run. If it is not set, a lower offsets.topic.replication.factor applies.
    TRANSACTION_STATE_LOG_REPLICATION_FACTOR: i16 =
        key("transaction.state.log.replication.factor", Short(1, i16::MAX as i64), Some("3"), ReadOnly);

    /// Segment size of __transaction_state when it is created. A value below 1 MiB counts as 1 MiB.
    TRANSACTION_STATE_LOG_SEGMENT_BYTES: i64 =
        key("transaction.state.log.segment.bytes", Int(1, MAX), Some("104857600"), ReadOnly);

    /// Time without a transaction after which a transactional id expires, in milliseconds.
    TRANSACTIONAL_ID_EXPIRATION_MS: Duration =
        key("transactional.id.expiration.ms", Int(1, MAX), Some("604800000"), ReadOnly);
}
