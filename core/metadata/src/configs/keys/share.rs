//! Broker configs of share groups, their coordinators and dead letters.

use std::time::Duration;

use super::{
    ConfigScope::{ClusterWide, ReadOnly},
    Kind::{Boolean, Int, Short, Text},
    MAX, key,
};

keys! {
    table SHARE_KEYS;

    /// Whether a missing dead-letter topic is created with its first dead letter.
    ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE: bool =
        key("errors.deadletterqueue.auto.create.topics.enable", Boolean, Some("false"), ClusterWide);

    /// Prefix that the name of a dead-letter topic must have; empty for any name.
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX: String =
        key("errors.deadletterqueue.topic.name.prefix", Text, Some("dlq."), ClusterWide);

    /// Minimum time between two target assignments of a share group, in milliseconds.
    GROUP_SHARE_ASSIGNMENT_INTERVAL_MS: Duration =
        key("group.share.assignment.interval.ms", Int(0, MAX), Some("1000"), ClusterWide);

    /// Number of deliveries after which a record that is not accepted is archived, or becomes a dead letter.
    GROUP_SHARE_DELIVERY_COUNT_LIMIT: i16 =
        key("group.share.delivery.count.limit", Int(2, 10), Some("5"), ReadOnly);

    /// Longest heartbeat interval of the members of share groups, in milliseconds.
    GROUP_SHARE_HEARTBEAT_INTERVAL_MS: Duration =
        key("group.share.heartbeat.interval.ms", Int(1, MAX), Some("5000"), ReadOnly);

    /// Longest time between two attempts to initialize the state of a share-partition, in milliseconds.
    GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS: Duration =
        key("group.share.initialize.retry.interval.ms", Int(1, MAX), Some("30000"), ReadOnly);

    /// Largest value of the group config share.assignment.interval.ms.
    GROUP_SHARE_MAX_ASSIGNMENT_INTERVAL_MS: Duration =
        key("group.share.max.assignment.interval.ms", Int(0, MAX), Some("15000"), ReadOnly);

    /// Largest value of the group config share.delivery.count.limit.
    GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT: usize =
        key("group.share.max.delivery.count.limit", Int(5, 25), Some("10"), ReadOnly);

    /// Largest value of the group config share.heartbeat.interval.ms.
    GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS: Duration =
        key("group.share.max.heartbeat.interval.ms", Int(1, MAX), Some("15000"), ReadOnly);

    /// Largest value of the group config share.partition.max.record.locks.
    GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS: usize =
        key("group.share.max.partition.max.record.locks", Int(2000, 10000), Some("4000"), ReadOnly);

    /// Largest value of the group config share.record.lock.duration.ms.
    GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS: Duration =
        key("group.share.max.record.lock.duration.ms", Int(30000, 3_600_000), Some("60000"), ReadOnly);

    /// Largest value of the group config share.session.timeout.ms.
    GROUP_SHARE_MAX_SESSION_TIMEOUT_MS: Duration =
        key("group.share.max.session.timeout.ms", Int(1, MAX), Some("60000"), ReadOnly);

    /// Maximum number of share sessions on a broker.
    GROUP_SHARE_MAX_SHARE_SESSIONS: usize =
        key("group.share.max.share.sessions", Int(1, MAX), Some("2000"), ReadOnly);

    /// Maximum number of members of a share group.
    GROUP_SHARE_MAX_SIZE: usize =
        key("group.share.max.size", Int(1, 1000), Some("200"), ReadOnly);

    /// Smallest value of the group config share.assignment.interval.ms.
    GROUP_SHARE_MIN_ASSIGNMENT_INTERVAL_MS: Duration =
        key("group.share.min.assignment.interval.ms", Int(0, MAX), Some("0"), ReadOnly);

    /// Smallest value of the group config share.delivery.count.limit.
    GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT: usize =
        key("group.share.min.delivery.count.limit", Int(2, 5), Some("2"), ReadOnly);

    /// Smallest value of the group config share.heartbeat.interval.ms.
    GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS: Duration =
        key("group.share.min.heartbeat.interval.ms", Int(1, MAX), Some("5000"), ReadOnly);

    /// Smallest value of the group config share.partition.max.record.locks.
    GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS: usize =
        key("group.share.min.partition.max.record.locks", Int(100, 2000), Some("100"), ReadOnly);

    /// Smallest value of the group config share.record.lock.duration.ms.
    GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS: Duration =
        key("group.share.min.record.lock.duration.ms", Int(1000, 30000), Some("15000"), ReadOnly);

    /// Smallest value of the group config share.session.timeout.ms.
    GROUP_SHARE_MIN_SESSION_TIMEOUT_MS: Duration =
        key("group.share.min.session.timeout.ms", Int(1, MAX), Some("45000"), ReadOnly);

    /// Maximum number of records of a share-partition that are locked or wait for another delivery.
    GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS: usize =
        key("group.share.partition.max.record.locks", Int(100, 10000), Some("2000"), ReadOnly);

    /// Time in which a member must acknowledge or renew a record, in milliseconds. Then the record is available again.
    GROUP_SHARE_RECORD_LOCK_DURATION_MS: Duration =
        key("group.share.record.lock.duration.ms", Int(1000, 3_600_000), Some("30000"), ReadOnly);

    /// Time without a heartbeat after which a member of a share group is removed, in milliseconds.
    GROUP_SHARE_SESSION_TIMEOUT_MS: Duration =
        key("group.share.session.timeout.ms", Int(1, MAX), Some("45000"), ReadOnly);

    /// Interval of the snapshots of idle share-partitions, in milliseconds. They let the log be pruned.
    SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS: Duration =
        key("share.coordinator.cold.partition.snapshot.interval.ms", Int(1, MAX), Some("300000"), ReadOnly);

    /// Number of updates of a share-partition between two of its snapshots.
    SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT: usize =
        key("share.coordinator.snapshot.update.records.per.snapshot", Int(0, 500), Some("500"), ReadOnly);

    /// The min.insync.replicas of __share_group_state when it is created, at most its replication factor.
    SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: i32 =
        key("share.coordinator.state.topic.min.isr", Short(1, i16::MAX as i64), Some("2"), ReadOnly);

    /// Number of partitions of __share_group_state when it is created.
    SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS: i32 =
        key("share.coordinator.state.topic.num.partitions", Int(1, MAX), Some("50"), ReadOnly);

    /// Interval in which the records of __share_group_state that no state needs are deleted, in milliseconds.
    SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS: Duration =
        key("share.coordinator.state.topic.prune.interval.ms", Int(1, MAX), Some("300000"), ReadOnly);

    /// Replication factor of __share_group_state when it is created. Share groups are not available before that many brokers
    /// run. If it is not set, a lower offsets.topic.replication.factor applies.
    SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: i16 =
        key("share.coordinator.state.topic.replication.factor", Short(1, i16::MAX as i64), Some("3"), ReadOnly);

    /// Segment size of __share_group_state when it is created. A value below 1 MiB counts as 1 MiB.
    SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES: i64 =
        key("share.coordinator.state.topic.segment.bytes", Int(1, MAX), Some("104857600"), ReadOnly);

    /// Time by which the state of a share-partition must be read or stored, in milliseconds. Then the request fails with a
    /// retriable error.
    SHARE_COORDINATOR_WRITE_TIMEOUT_MS: Duration =
        key("share.coordinator.write.timeout.ms", Int(1, MAX), Some("5000"), ReadOnly);
}
