//! The configs of a share group that a partition leader applies.

use crate::{
    broker::node::NodeContext,
    metadata::{
        configs::{Values, group_value, keys::group},
        share::dead_letter_topic,
    },
    partition::{replica::Isolation, share::ShareRules},
};

#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareConfig {
    pub(crate) rules: ShareRules,
    pub(super) isolation: Isolation,
}

impl ShareConfig {
    pub(crate) fn of(node: &NodeContext, id: &str) -> Self {
        let image = node.image();
        let broker = Values::of_broker(&image, node.id(), &node.config.file);
        let record_locks_max = group_value(&image, id, group::SHARE_PARTITION_MAX_RECORD_LOCKS, broker);
        let rules = ShareRules {
            lock_duration: group_value(&image, id, group::SHARE_RECORD_LOCK_DURATION_MS, broker),
            delivery_count_limit: group_value(&image, id, group::SHARE_DELIVERY_COUNT_LIMIT, broker),
            record_locks_max: i64::try_from(record_locks_max).unwrap_or(i64::MAX),
            may_renew: group_value(&image, id, group::SHARE_RENEW_ACKNOWLEDGE_ENABLE, broker),
            has_dead_letters: dead_letter_topic(&image, id).is_some(),
        };
        let is_committed = group_value(&image, id, group::SHARE_ISOLATION_LEVEL, broker) == "read_committed";
        Self { rules, isolation: Isolation::from_level(is_committed.into()) }
    }
}
