//! The broker keys that take effect on the active controller.

use super::keys;

const ONLY_AUTOMATIC: &str = "applies only to topics that this broker creates automatically";

/// The keys of which the active controller's value applies, each with its effect on a node that is no controller.
pub const CONTROLLER_KEYS: [(&str, &str); 3] = [
    (keys::DEFAULT_REPLICATION_FACTOR.key.name, ONLY_AUTOMATIC),
    (keys::NUM_PARTITIONS.key.name, ONLY_AUTOMATIC),
    (keys::DELETE_TOPIC_ENABLE.key.name, "has no effect without the controller role"),
];
