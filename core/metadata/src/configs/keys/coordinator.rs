//! Broker configs of group coordinators and committed offsets.

use std::time::Duration;

use super::{
    ConfigScope::ReadOnly,
    Kind::{Int, List, Long, OneOf, Short},
    MAX, key,
};

keys! {
    table COORDINATOR_KEYS;

    /// Minimum time between two target assignments of a consumer group, in milliseconds.
    GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS: Duration =
        key("group.consumer.assignment.interval.ms", Int(0, MAX), Some("1000"), ReadOnly);

    /// Assignors that members of consumer groups can choose. The first is the default.
    GROUP_CONSUMER_ASSIGNORS: String =
        key("group.consumer.assignors", List(&["uniform", "range"]), Some("uniform,range"), ReadOnly);

    /// Longest heartbeat interval of the members of consumer groups, in milliseconds. It is shorter in small groups, so
    /// that a rebalance takes about a second.
    GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS: Duration =
        key("group.consumer.heartbeat.interval.ms", Int(1, MAX), Some("5000"), ReadOnly);

    /// Largest value of the group config consumer.assignment.interval.ms.
    GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS: Duration =
        key("group.consumer.max.assignment.interval.ms", Int(0, MAX), Some("15000"), ReadOnly);

    /// Largest value of the group config consumer.heartbeat.interval.ms.
    GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS: Duration =
        key("group.consumer.max.heartbeat.interval.ms", Int(1, MAX), Some("15000"), ReadOnly);

    /// Largest value of the group config consumer.session.timeout.ms.
    GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS: Duration =
        key("group.consumer.max.session.timeout.ms", Int(1, MAX), Some("60000"), ReadOnly);

    /// Maximum number of members of a consumer group.
    GROUP_CONSUMER_MAX_SIZE: usize =
        key("group.consumer.max.size", Int(1, MAX), Some("2147483647"), ReadOnly);

    /// Whether groups with members can change to the consumer protocol (upgrade) and back to the classic protocol
    /// (downgrade). Empty groups always can.
    GROUP_CONSUMER_MIGRATION_POLICY: String = key(
        "group.consumer.migration.policy",
        OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]),
        Some("bidirectional"),
        ReadOnly,
    );

    /// Smallest value of the group config consumer.assignment.interval.ms.
    GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS: Duration =
        key("group.consumer.min.assignment.interval.ms", Int(0, MAX), Some("0"), ReadOnly);

    /// Smallest value of the group config consumer.heartbeat.interval.ms.
    GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS: Duration =
        key("group.consumer.min.heartbeat.interval.ms", Int(1, MAX), Some("5000"), ReadOnly);

    /// Smallest value of the group config consumer.session.timeout.ms.
    GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS: Duration =
        key("group.consumer.min.session.timeout.ms", Int(1, MAX), Some("45000"), ReadOnly);

    /// Time without a heartbeat after which a member of a consumer group is removed, in milliseconds.
    GROUP_CONSUMER_SESSION_TIMEOUT_MS: Duration =
        key("group.consumer.session.timeout.ms", Int(1, MAX), Some("45000"), ReadOnly);

    /// Maximum number of threads of the group coordinator, and of the transaction coordinator. The default is half
    /// the cores, from 1 to 8, and lower with few open files.
    GROUP_COORDINATOR_THREADS: Option<usize> = key("group.coordinator.threads", Int(1, MAX), None, ReadOnly);

    /// Time that an empty group waits for further members before its first rebalance, in milliseconds.
    GROUP_INITIAL_REBALANCE_DELAY_MS: Duration =
        key("group.initial.rebalance.delay.ms", Int(0, MAX), Some("3000"), ReadOnly);

    /// Longest session timeout that a member of a classic group can request, in milliseconds.
    GROUP_MAX_SESSION_TIMEOUT_MS: Duration =
        key("group.max.session.timeout.ms", Int(1, MAX), Some("1800000"), ReadOnly);

    /// Maximum number of members of a classic group.
    GROUP_MAX_SIZE: usize = key("group.max.size", Int(1, MAX), Some("2147483647"), ReadOnly);

    /// Shortest session timeout that a member of a classic group can request, in milliseconds.
    GROUP_MIN_SESSION_TIMEOUT_MS: Duration =
        key("group.min.session.timeout.ms", Int(0, MAX), Some("6000"), ReadOnly);

    /// Maximum length of the metadata that a client stores with an offset, in characters.
    OFFSET_METADATA_MAX_BYTES: usize = key("offset.metadata.max.bytes", Int(0, MAX), Some("4096"), ReadOnly);

    /// Time by which the records of a group coordinator must be replicated, in milliseconds. Then the request fails
    /// with a retriable error.
    OFFSETS_COMMIT_TIMEOUT_MS: Duration =
        key("offsets.commit.timeout.ms", Int(1, MAX), Some("5000"), ReadOnly);

    /// Interval in which expired offsets are deleted, in milliseconds.
    OFFSETS_RETENTION_CHECK_INTERVAL_MS: Duration =
        key("offsets.retention.check.interval.ms", Long(1, i64::MAX), Some("600000"), ReadOnly);

    /// Retention of committed offsets after their group became empty, or after the commit if the group never had
    /// members.
    OFFSETS_RETENTION_MINUTES: i64 = key("offsets.retention.minutes", Int(1, MAX), Some("10080"), ReadOnly);

    /// Number of partitions of __consumer_offsets when it is created.
    OFFSETS_TOPIC_NUM_PARTITIONS: i32 =
        key("offsets.topic.num.partitions", Int(1, MAX), Some("50"), ReadOnly);

    /// Replication factor of __consumer_offsets when it is created. Consumer groups are not available before that many
    /// brokers run.
    OFFSETS_TOPIC_REPLICATION_FACTOR: i16 =
        key("offsets.topic.replication.factor", Short(1, i16::MAX as i64), Some("3"), ReadOnly);

    /// Segment size of __consumer_offsets when it is created.
    OFFSETS_TOPIC_SEGMENT_BYTES: i64 =
        key("offsets.topic.segment.bytes", Int(1 << 20, MAX), Some("104857600"), ReadOnly);
}
