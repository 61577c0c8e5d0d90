//! The topics of coordinators. Clients read them at most.

/// The topic with the groups and their committed offsets.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";

/// The topic with the states of transactions.
pub const TRANSACTION_STATE: &str = "__transaction_state";

/// The topic with the delivery states of share groups.
pub const SHARE_GROUP_STATE: &str = "__share_group_state";

/// Returns whether a topic belongs to a coordinator.
#[must_use]
pub fn is_internal(topic: &str) -> bool {
    [CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE].contains(&topic)
}
