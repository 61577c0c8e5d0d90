//! Broker configs of group coordinators and committed offsets.

use super::{ConfigScope, Key, Kind};

const MAX: i64 = i32::MAX as i64;

/// Sorted by name.
pub(super) const COORDINATOR_KEYS: &[Key] = &[
    Key {
        name: "group.consumer.assignment.interval.ms",
        kind: Kind::Int(0, MAX),
        default: Some("1000"),
        scope: ConfigScope::ReadOnly,
        doc: "Minimum time between two target assignments of a consumer group, in milliseconds.",
    },
    Key {
        name: "group.consumer.assignors",
        kind: Kind::List(&["uniform", "range"]),
        default: Some("uniform,range"),
        scope: ConfigScope::ReadOnly,
        doc: "Assignors that members of consumer groups can choose. The first is the default.",
    },
    Key {
        name: "group.consumer.heartbeat.interval.ms",
        kind: Kind::Int(1, MAX),
        default: Some("5000"),
        scope: ConfigScope::ReadOnly,
        doc: "Longest heartbeat interval of the members of consumer groups, in milliseconds. It is shorter in small \
        groups, so that a rebalance takes about a second.",
    },
    Key {
        name: "group.consumer.max.assignment.interval.ms",
        kind: Kind::Int(0, MAX),
        default: Some("15000"),
        scope: ConfigScope::ReadOnly,
        doc: "Largest value of the group config consumer.assignment.interval.ms.",
    },
    Key {
        name: "group.consumer.max.heartbeat.interval.ms",
        kind: Kind::Int(1, MAX),
        default: Some("15000"),
        scope: ConfigScope::ReadOnly,
        doc: "Largest value of the group config consumer.heartbeat.interval.ms.",
    },
    Key {
        name: "group.consumer.max.session.timeout.ms",
        kind: Kind::Int(1, MAX),
        default: Some("60000"),
        scope: ConfigScope::ReadOnly,
        doc: "Largest value of the group config consumer.session.timeout.ms.",
    },
    Key {
        name: "group.consumer.max.size",
        kind: Kind::Int(1, MAX),
        default: Some("2147483647"),
        scope: ConfigScope::ReadOnly,
        doc: "Maximum number of members of a consumer group.",
    },
    Key {
        name: "group.consumer.migration.policy",
        kind: Kind::OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]),
        default: Some("bidirectional"),
        scope: ConfigScope::ReadOnly,
        doc: "Whether groups with members can change to the consumer protocol (upgrade) and back to the classic \
        protocol (downgrade). Empty groups always can.",
    },
    Key {
        name: "group.consumer.min.assignment.interval.ms",
        kind: Kind::Int(0, MAX),
        default: Some("0"),
        scope: ConfigScope::ReadOnly,
        doc: "Smallest value of the group config consumer.assignment.interval.ms.",
    },
    Key {
        name: "group.consumer.min.heartbeat.interval.ms",
        kind: Kind::Int(1, MAX),
        default: Some("5000"),
        scope: ConfigScope::ReadOnly,
        doc: "Smallest value of the group config consumer.heartbeat.interval.ms.",
    },
    Key {
        name: "group.consumer.min.session.timeout.ms",
        kind: Kind::Int(1, MAX),
        default: Some("45000"),
        scope: ConfigScope::ReadOnly,
        doc: "Smallest value of the group config consumer.session.timeout.ms.",
    },
    Key {
        name: "group.consumer.session.timeout.ms",
        kind: Kind::Int(1, MAX),
        default: Some("45000"),
        scope: ConfigScope::ReadOnly,
        doc: "Time without a heartbeat after which a member of a consumer group is removed, in milliseconds.",
    },
    Key {
        name: "group.initial.rebalance.delay.ms",
        kind: Kind::Int(0, MAX),
        default: Some("3000"),
        scope: ConfigScope::ReadOnly,
        doc: "Time that an empty group waits for further members before its first rebalance, in milliseconds.",
    },
    Key {
        name: "group.max.session.timeout.ms",
        kind: Kind::Int(1, MAX),
        default: Some("1800000"),
        scope: ConfigScope::ReadOnly,
        doc: "Longest session timeout that a member of a classic group can request, in milliseconds.",
    },
    Key {
        name: "group.max.size",
        kind: Kind::Int(1, MAX),
        default: Some("2147483647"),
        scope: ConfigScope::ReadOnly,
        doc: "Maximum number of members of a classic group.",
    },
    Key {
        name: "group.min.session.timeout.ms",
        kind: Kind::Int(0, MAX),
        default: Some("6000"),
        scope: ConfigScope::ReadOnly,
        doc: "Shortest session timeout that a member of a classic group can request, in milliseconds.",
    },
    Key {
        name: "offset.metadata.max.bytes",
        kind: Kind::Int(0, MAX),
        default: Some("4096"),
        scope: ConfigScope::ReadOnly,
        doc: "Maximum length of the metadata that a client stores with an offset, in characters.",
    },
    Key {
        name: "offsets.commit.timeout.ms",
        kind: Kind::Int(1, MAX),
        default: Some("5000"),
        scope: ConfigScope::ReadOnly,
        doc: "Time by which the records of a group coordinator must be replicated, in milliseconds. Then the \
        request fails with a retriable error.",
    },
    Key {
        name: "offsets.retention.check.interval.ms",
        kind: Kind::Long(1, i64::MAX),
        default: Some("600000"),
        scope: ConfigScope::ReadOnly,
        doc: "Interval in which expired offsets are deleted, in milliseconds.",
    },
    Key {
        name: "offsets.retention.minutes",
        kind: Kind::Int(1, MAX),
        default: Some("10080"),
        scope: ConfigScope::ReadOnly,
        doc: "Retention of committed offsets after their group became empty, or after the commit if the group \
        never had members.",
    },
    Key {
        name: "offsets.topic.num.partitions",
        kind: Kind::Int(1, MAX),
        default: Some("50"),
        scope: ConfigScope::ReadOnly,
        doc: "Number of partitions of __consumer_offsets when it is created.",
    },
    Key {
        name: "offsets.topic.replication.factor",
        kind: Kind::Short(1, i16::MAX as i64),
        default: Some("3"),
        scope: ConfigScope::ReadOnly,
        doc: "Replication factor of __consumer_offsets when it is created. Consumer groups are not available \
        before that many brokers run.",
    },
    Key {
        name: "offsets.topic.segment.bytes",
        kind: Kind::Int(1 << 20, MAX),
        default: Some("104857600"),
        scope: ConfigScope::ReadOnly,
        doc: "Segment size of __consumer_offsets when it is created.",
    },
];
