//! Group configs that have an effect. They are those of the consumer protocol (KIP-848).

use super::{ConfigScope, Key, Kind};

const MAX: i64 = i32::MAX as i64;

/// Sorted by name.
pub(super) const GROUP_KEYS: &[Key] = &[
    Key {
        name: "consumer.assignment.interval.ms",
        kind: Kind::Int(0, MAX),
        default: Some("1000"),
        scope: ConfigScope::Group { broker: "group.consumer.assignment.interval.ms" },
        doc: "Minimum time between two target assignments of the group, in milliseconds.",
    },
    Key {
        name: "consumer.heartbeat.interval.ms",
        kind: Kind::Int(1, MAX),
        default: Some("5000"),
        scope: ConfigScope::Group { broker: "group.consumer.heartbeat.interval.ms" },
        doc: "Heartbeat interval of the group's members, in milliseconds. It is shorter for members that wait for \
        partitions.",
    },
    Key {
        name: "consumer.session.timeout.ms",
        kind: Kind::Int(1, MAX),
        default: Some("45000"),
        scope: ConfigScope::Group { broker: "group.consumer.session.timeout.ms" },
        doc: "Time without a heartbeat after which a member is removed from the group, in milliseconds.",
    },
];
