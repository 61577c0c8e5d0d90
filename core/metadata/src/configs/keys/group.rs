//! Configs of groups. They are those of the consumer protocol (KIP-848).

use std::time::Duration;

use super::group_override;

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
}
