//! Broker configs of streams groups.

use std::time::Duration;

use super::{
    ConfigScope::{ClusterWide, ReadOnly},
    Kind::{Int, List, Long},
    MAX, key,
};

keys! {
    table STREAMS_KEYS;

    /// Lag of a state store, in offsets, up to which its task counts as caught up. It is sent to the members.
    GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG: i64 =
        key("group.streams.acceptable.recovery.lag", Long(0, i64::MAX), Some("10000"), ReadOnly);

    /// Minimum time between two target assignments of a streams group, in milliseconds.
    GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS: Duration =
        key("group.streams.assignment.interval.ms", Int(0, MAX), Some("1000"), ClusterWide);

    /// Longest heartbeat interval of the members of streams groups, in milliseconds.
    GROUP_STREAMS_HEARTBEAT_INTERVAL_MS: Duration =
        key("group.streams.heartbeat.interval.ms", Int(1, MAX), Some("5000"), ReadOnly);

    /// Time that an empty streams group waits for further members before its first assignment, in milliseconds.
    GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS: Duration =
        key("group.streams.initial.rebalance.delay.ms", Int(0, MAX), Some("3000"), ReadOnly);

    /// Largest value of the group config streams.assignment.interval.ms.
    GROUP_STREAMS_MAX_ASSIGNMENT_INTERVAL_MS: Duration =
        key("group.streams.max.assignment.interval.ms", Int(0, MAX), Some("15000"), ReadOnly);

    /// Largest value of the group config streams.heartbeat.interval.ms.
    GROUP_STREAMS_MAX_HEARTBEAT_INTERVAL_MS: Duration =
        key("group.streams.max.heartbeat.interval.ms", Int(1, MAX), Some("15000"), ReadOnly);

    /// Largest value of the group config streams.session.timeout.ms.
    GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS: Duration =
        key("group.streams.max.session.timeout.ms", Int(1, MAX), Some("60000"), ReadOnly);

    /// Maximum number of members of a streams group.
    GROUP_STREAMS_MAX_SIZE: usize =
        key("group.streams.max.size", Int(1, MAX), Some("2147483647"), ReadOnly);

    /// Largest value of the group config streams.num.standby.replicas.
    GROUP_STREAMS_MAX_STANDBY_REPLICAS: usize =
        key("group.streams.max.standby.replicas", Int(0, MAX), Some("2"), ReadOnly);

    /// Largest value of the group config streams.num.warmup.replicas.
    GROUP_STREAMS_MAX_WARMUP_REPLICAS: usize =
        key("group.streams.max.warmup.replicas", Int(0, MAX), Some("20"), ReadOnly);

    /// Smallest value of the group config streams.assignment.interval.ms.
    GROUP_STREAMS_MIN_ASSIGNMENT_INTERVAL_MS: Duration =
        key("group.streams.min.assignment.interval.ms", Int(0, MAX), Some("0"), ReadOnly);

    /// Smallest value of the group config streams.heartbeat.interval.ms.
    GROUP_STREAMS_MIN_HEARTBEAT_INTERVAL_MS: Duration =
        key("group.streams.min.heartbeat.interval.ms", Int(1, MAX), Some("5000"), ReadOnly);

    /// Smallest value of the group config streams.session.timeout.ms.
    GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS: Duration =
        key("group.streams.min.session.timeout.ms", Int(1, MAX), Some("45000"), ReadOnly);

    /// Smallest value of the group config streams.task.offset.interval.ms.
    GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS: Duration =
        key("group.streams.min.task.offset.interval.ms", Int(1, MAX), Some("15000"), ReadOnly);

    /// Number of standby tasks for each stateful task.
    GROUP_STREAMS_NUM_STANDBY_REPLICAS: usize =
        key("group.streams.num.standby.replicas", Int(0, MAX), Some("0"), ReadOnly);

    /// Maximum number of warm-up tasks. As in Kafka, the assignor sticky assigns none.
    GROUP_STREAMS_NUM_WARMUP_REPLICAS: usize =
        key("group.streams.num.warmup.replicas", Int(0, MAX), Some("2"), ReadOnly);

    /// Client tags that each member of a streams group is expected to have.
    GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS: String =
        key("group.streams.rack.aware.assignment.tags", List(&[]), Some(""), ReadOnly);

    /// Time without a heartbeat after which a member of a streams group is removed, in milliseconds.
    GROUP_STREAMS_SESSION_TIMEOUT_MS: Duration =
        key("group.streams.session.timeout.ms", Int(1, MAX), Some("45000"), ReadOnly);

    /// Interval in which members report the offsets of their tasks, in milliseconds.
    GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS: Duration =
        key("group.streams.task.offset.interval.ms", Int(1, MAX), Some("60000"), ReadOnly);
}
