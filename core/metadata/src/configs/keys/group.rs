//! Configs of groups.

use std::time::Duration;

use super::{
    ConfigScope::GroupOnly,
    Key,
    Kind::{Boolean, Int, OneOf, Text},
    MAX, group_override, key,
};

keys! {
    table GROUP_KEYS;

    /// Minimum time between two target assignments of the group, in milliseconds.
    CONSUMER_ASSIGNMENT_INTERVAL_MS: Duration =
        group_override("consumer.assignment.interval.ms", super::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS);

    /// Heartbeat interval of the group's members, in milliseconds. It is shorter for members that wait for partitions.
    CONSUMER_HEARTBEAT_INTERVAL_MS: Duration =
        group_override("consumer.heartbeat.interval.ms", super::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS);

    /// Time without a heartbeat after which a member is removed from the group, in milliseconds.
    CONSUMER_SESSION_TIMEOUT_MS: Duration =
        group_override("consumer.session.timeout.ms", super::GROUP_CONSUMER_SESSION_TIMEOUT_MS);

    /// Whether a dead letter has the key and the value of its record, and not only headers.
    ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE: bool =
        key("errors.deadletterqueue.copy.record.enable", Boolean, Some("false"), GroupOnly);

    /// Topic for the records that a share group rejects, or that reach the delivery count limit; empty for none.
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME: String =
        key("errors.deadletterqueue.topic.name", Text, Some(""), GroupOnly);

    /// Minimum time between two target assignments of the group, in milliseconds.
    SHARE_ASSIGNMENT_INTERVAL_MS: Duration =
        group_override("share.assignment.interval.ms", super::GROUP_SHARE_ASSIGNMENT_INTERVAL_MS);

    /// Start of a share group in a topic that is new to it: latest, earliest, or by_duration:PT1H for an hour ago.
    SHARE_AUTO_OFFSET_RESET: String =
        key("share.auto.offset.reset", Text, Some("latest"), GroupOnly);

    /// Number of deliveries after which a record that is not accepted is archived, or becomes a dead letter.
    SHARE_DELIVERY_COUNT_LIMIT: i16 = Key {
        kind: Int(2, MAX),
        ..group_override("share.delivery.count.limit", super::GROUP_SHARE_DELIVERY_COUNT_LIMIT)
    };

    /// Longest heartbeat interval of the group's members, in milliseconds.
    SHARE_HEARTBEAT_INTERVAL_MS: Duration =
        group_override("share.heartbeat.interval.ms", super::GROUP_SHARE_HEARTBEAT_INTERVAL_MS);

    /// With read_committed, a share group gets the records of a transaction only after its commit.
    SHARE_ISOLATION_LEVEL: String =
        key("share.isolation.level", OneOf(&["read_committed", "read_uncommitted"]), Some("read_uncommitted"), GroupOnly);

    /// Maximum number of records of a share-partition that are locked or wait for another delivery.
    SHARE_PARTITION_MAX_RECORD_LOCKS: usize = Key {
        kind: Int(100, MAX),
        ..group_override("share.partition.max.record.locks", super::GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS)
    };

    /// Time in which a member must acknowledge or renew a record, in milliseconds. Then the record is available again.
    SHARE_RECORD_LOCK_DURATION_MS: Duration = Key {
        kind: Int(1000, MAX),
        ..group_override("share.record.lock.duration.ms", super::GROUP_SHARE_RECORD_LOCK_DURATION_MS)
    };

    /// Whether members can renew the lock of a record.
    SHARE_RENEW_ACKNOWLEDGE_ENABLE: bool =
        key("share.renew.acknowledge.enable", Boolean, Some("true"), GroupOnly);

    /// Time without a heartbeat after which a member of the group is removed, in milliseconds.
    SHARE_SESSION_TIMEOUT_MS: Duration =
        group_override("share.session.timeout.ms", super::GROUP_SHARE_SESSION_TIMEOUT_MS);

    /// Lag of a state store, in offsets, up to which its task counts as caught up. It is sent to the members.
    STREAMS_ACCEPTABLE_RECOVERY_LAG: i64 =
        group_override("streams.acceptable.recovery.lag", super::GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG);

    /// Minimum time between two target assignments of the group, in milliseconds.
    STREAMS_ASSIGNMENT_INTERVAL_MS: Duration =
        group_override("streams.assignment.interval.ms", super::GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS);

    /// Longest heartbeat interval of the group's members, in milliseconds.
    STREAMS_HEARTBEAT_INTERVAL_MS: Duration =
        group_override("streams.heartbeat.interval.ms", super::GROUP_STREAMS_HEARTBEAT_INTERVAL_MS);

    /// Time that the empty group waits for further members before its first assignment, in milliseconds.
    STREAMS_INITIAL_REBALANCE_DELAY_MS: Duration =
        group_override("streams.initial.rebalance.delay.ms", super::GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS);

    /// Number of standby tasks for each stateful task.
    STREAMS_NUM_STANDBY_REPLICAS: usize =
        group_override("streams.num.standby.replicas", super::GROUP_STREAMS_NUM_STANDBY_REPLICAS);

    /// Maximum number of warm-up tasks. As in Kafka, the assignor sticky assigns none.
    STREAMS_NUM_WARMUP_REPLICAS: usize =
        group_override("streams.num.warmup.replicas", super::GROUP_STREAMS_NUM_WARMUP_REPLICAS);

    /// Client tags that each member of the group is expected to have.
    STREAMS_RACK_AWARE_ASSIGNMENT_TAGS: String =
        group_override("streams.rack.aware.assignment.tags", super::GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS);

    /// Time without a heartbeat after which a member of the group is removed, in milliseconds.
    STREAMS_SESSION_TIMEOUT_MS: Duration =
        group_override("streams.session.timeout.ms", super::GROUP_STREAMS_SESSION_TIMEOUT_MS);

    /// Interval in which members report the offsets of their tasks, in milliseconds.
    STREAMS_TASK_OFFSET_INTERVAL_MS: Duration =
        group_override("streams.task.offset.interval.ms", super::GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS);
}
