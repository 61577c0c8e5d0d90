//! The broker keys that take effect on the active controller.

const ONLY_AUTOMATIC: &str = "applies only to topics that this broker creates automatically";

/// The keys of which the active controller's value applies, each with its effect on a node that is no controller.
pub const CONTROLLER_KEYS: [(&str, &str); 3] = [
    ("default.replication.factor", ONLY_AUTOMATIC),
    ("num.partitions", ONLY_AUTOMATIC),
    ("delete.topic.enable", "has no effect without the controller role"),
];
