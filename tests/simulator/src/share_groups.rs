//! The share groups of a run, and the settings that their members and their invariants both depend on.

use std::time::Duration;

use quorate_consensus::runtime::Rng;

use crate::{
    Choice, World,
    topics::{self, DEAD_LETTERS, JOBS, ORDERS, Topic},
};

/// `group.share.record.lock.duration.ms`, at its minimum.
pub(super) const LOCK_DURATION: Duration = Duration::from_secs(1);
/// `group.share.delivery.count.limit`.
pub(super) const DELIVERY_LIMIT: i16 = 4;
/// The session timeout of share groups and streams groups.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(super) struct ShareGroup {
    pub(super) name: &'static str,
    pub(super) members: u64,
    pub(super) topics: Vec<Topic>,
    /// Starts at `latest` instead of `earliest`.
    pub(super) is_latest: bool,
    pub(super) is_read_committed: bool,
    pub(super) has_dead_letters: bool,
    /// An operator resets and deletes its offsets.
    pub(super) is_operated: bool,
}

impl ShareGroup {
    /// One group reads all topics of the run and keeps its history. The other one reads two, and starts again repeatedly.
    pub(super) fn of_run(seed: u64, world: &World) -> Vec<Self> {
        if !world.has(Choice::ShareGroups) || world.migration().is_some() {
            return Vec::new();
        }
        let rng = Rng::seeded(seed ^ 0x5A_4E);
        let group = |name, members, topics, is_operated| Self {
            name,
            members,
            topics,
            is_latest: rng.below(if is_operated { 2 } else { 4 }) == 0,
            is_read_committed: world.has(Choice::Transactions) && rng.below(4) > 0,
            has_dead_letters: rng.below(2) == 0,
            is_operated,
        };
        vec![
            group("workers", 4, topics::of_run(seed, world), false),
            group("trials", 2, vec![ORDERS, JOBS], true),
        ]
    }

    /// The group of a run with a mirror has the default configs, so it skips records if a cluster lacks its start offsets.
    pub(super) fn moving() -> Self {
        Self {
            name: "queue",
            members: 2,
            topics: vec![ORDERS],
            is_latest: true,
            is_read_committed: false,
            has_dead_letters: false,
            is_operated: false,
        }
    }

    pub(super) fn configs(&self) -> [(&'static str, &'static str); 4] {
        [
            ("share.auto.offset.reset", if self.is_latest { "latest" } else { "earliest" }),
            (
                "share.isolation.level",
                if self.is_read_committed { "read_committed" } else { "read_uncommitted" },
            ),
            ("errors.deadletterqueue.topic.name", if self.has_dead_letters { DEAD_LETTERS.name } else { "" }),
            ("errors.deadletterqueue.copy.record.enable", if self.is_operated { "false" } else { "true" }),
        ]
    }
}

/// Returns the broker configs of share groups and streams groups. Snapshots and pruning happen many times in a run.
pub(super) fn broker_configs() -> Vec<(String, String)> {
    let mut configs = vec![
        ("group.share.record.lock.duration.ms", LOCK_DURATION.as_millis()),
        ("group.share.min.record.lock.duration.ms", LOCK_DURATION.as_millis()),
        ("group.share.delivery.count.limit", DELIVERY_LIMIT.unsigned_abs().into()),
        ("group.share.partition.max.record.locks", 100),
        ("group.streams.num.standby.replicas", 1),
        ("group.streams.initial.rebalance.delay.ms", 100),
        ("share.coordinator.state.topic.num.partitions", 2),
        ("share.coordinator.write.timeout.ms", 1500),
        ("share.coordinator.snapshot.update.records.per.snapshot", 10),
        ("share.coordinator.state.topic.prune.interval.ms", 400),
        ("share.coordinator.cold.partition.snapshot.interval.ms", 2000),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value.to_string()))
    .collect::<Vec<_>>();
    for (key, ms) in [
        ("session.timeout.ms", SESSION_TIMEOUT.as_millis()),
        ("min.session.timeout.ms", SESSION_TIMEOUT.as_millis()),
        ("heartbeat.interval.ms", 100),
        ("min.heartbeat.interval.ms", 100),
        ("assignment.interval.ms", 100),
    ] {
        configs.extend(["share", "streams"].map(|kind| (format!("group.{kind}.{key}"), ms.to_string())));
    }
    configs
}
