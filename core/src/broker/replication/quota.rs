//! Replication quotas (KIP-73): limit the rate at which replicas outside of the ISR catch up.
//!
//! Unlike in Kafka, the traffic of the ISR does not use up a quota, so that a copy always gets the configured rate.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};

use crate::{
    broker::node::NodeContext,
    ids::{LogIndex, NodeId, PartitionId, TopicId},
    metadata::{
        Image,
        balancer::{AutomaticMove, Settings},
        configs::{TypedKey, items, keys},
    },
    runtime::RateLimiter,
};

/// A token bucket that the throttled leaders, the throttled followers, or the moves between the log directories of a
/// broker share.
pub(crate) struct ReplicationQuota {
    rate_key: &'static TypedKey<i64>,
    replicas_key: Option<&'static TypedKey<String>>,
    automatic: Automatic,
    state: Mutex<State>,
}

/// The moves of the balancer that a quota limits, unless the operator has set its rate.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Automatic {
    None,
    /// The replicas that it adds to this broker.
    Followers,
    /// One move between the disks, at this rate.
    Move(u64),
}

struct State {
    /// The image that the rate and `listed` are from.
    image: LogIndex,
    limiter: RateLimiter,
    /// The partitions that the topics' configs list for this broker, parsed at the first use.
    listed: BTreeMap<TopicId, BTreeSet<i32>>,
}

impl Default for State {
    fn default() -> Self {
        let limiter = RateLimiter::new(0.0).with_burst(Duration::from_secs(1));
        Self { image: LogIndex::default(), limiter, listed: BTreeMap::new() }
    }
}

impl ReplicationQuota {
    pub(crate) fn of_leaders() -> Self {
        Self {
            rate_key: keys::LEADER_REPLICATION_THROTTLED_RATE,
            replicas_key: Some(keys::topic::LEADER_REPLICATION_THROTTLED_REPLICAS),
            automatic: Automatic::None,
            state: Mutex::default(),
        }
    }

    pub(crate) fn of_followers() -> Self {
        Self {
            rate_key: keys::FOLLOWER_REPLICATION_THROTTLED_RATE,
            replicas_key: Some(keys::topic::FOLLOWER_REPLICATION_THROTTLED_REPLICAS),
            automatic: Automatic::Followers,
            state: Mutex::default(),
        }
    }

    pub(super) fn of_move(automatic_rate: Option<u64>) -> Self {
        Self {
            rate_key: keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND,
            replicas_key: None,
            automatic: automatic_rate.map_or(Automatic::None, Automatic::Move),
            state: Mutex::default(),
        }
    }

    /// Returns whether this broker's replica is throttled, and `follower` is outside of the ISR.
    pub(crate) fn applies(&self, node: &NodeContext, id: PartitionId, follower: NodeId) -> bool {
        let image = node.image();
        if self.automatic == Automatic::Followers && automatic_copy(&image, id, follower).is_some() {
            return true;
        }
        let Some(topic) = image.topics.get(&id.topic) else { return false };
        let Some(replicas) = self.replicas_key.and_then(|key| topic.configs.get(key.name)) else {
            return false;
        };
        if topic.partition(id.index).is_none_or(|partition| partition.isr.contains(&follower)) {
            return false;
        }
        let parse = || listed_partitions(replicas, node.id());
        replicas == "*"
            || self
                .refilled(node, image.index)
                .listed
                .entry(id.topic)
                .or_insert_with(parse)
                .contains(&id.index)
    }

    pub(crate) fn is_exceeded(&self, node: &NodeContext) -> bool {
        self.refilled(node, node.image().index).limiter.is_exhausted()
    }

    /// Counts replicated bytes that the quota applies to.
    pub(crate) fn record(&self, node: &NodeContext, bytes: usize) {
        self.refilled(node, node.image().index).limiter.record(bytes);
    }

    /// A copy has to outrun the producers of its partition.
    fn automatic_rate(&self, node: &NodeContext) -> Option<u64> {
        let image = node.image();
        match self.automatic {
            Automatic::None => None,
            Automatic::Move(rate) => Some(rate),
            Automatic::Followers => {
                let copies =
                    AutomaticMove::all(&image).filter_map(|(id, _)| automatic_copy(&image, id, node.id()));
                let writes = copies.map(|one| one.write_rate).reduce(u64::saturating_add)?;
                Some(Settings::of(&image).throttled_rate.saturating_add(writes))
            }
        }
    }

    fn refilled(&self, node: &NodeContext, image: LogIndex) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.image, image) != image {
            let rate = node.value(self.rate_key);
            let automatic = (rate == i64::MAX).then(|| self.automatic_rate(node)).flatten();
            state.limiter.set_bytes_per_second(automatic.map_or(rate as f64, |rate| rate as f64));
            state.listed.clear();
        }
        state.limiter.refill(node.runtime.clock.now());
        state
    }
}

/// Returns the move of the balancer for which `follower` is copying a partition.
fn automatic_copy(image: &Image, id: PartitionId, follower: NodeId) -> Option<AutomaticMove> {
    image.reassignments.get(&id)?.adding().find(|node| *node == follower)?;
    image.partition(id).filter(|partition| !partition.isr.contains(&follower))?;
    AutomaticMove::of(image, id)
}

/// Returns whether the quota of the leader or of `follower` may apply to a partition.
pub(super) fn may_apply(image: &Image, id: PartitionId, follower: NodeId) -> bool {
    let Some(topic) = image.topics.get(&id.topic) else { return false };
    let lists = [
        keys::topic::LEADER_REPLICATION_THROTTLED_REPLICAS,
        keys::topic::FOLLOWER_REPLICATION_THROTTLED_REPLICAS,
    ];
    let is_listed =
        lists.iter().any(|key| topic.configs.get(key.name).is_some_and(|replicas| !replicas.is_empty()));
    (is_listed && topic.partition(id.index).is_some_and(|partition| !partition.isr.contains(&follower)))
        || automatic_copy(image, id, follower).is_some()
}

/// Returns the partitions of `node` in a list of `partition:broker`.
fn listed_partitions(replicas: &str, node: NodeId) -> BTreeSet<i32> {
    let pairs = items(replicas).into_iter().filter_map(|item| item.split_once(':'));
    let own = pairs.filter(|(_, broker)| broker.parse() == Ok(node.0));
    own.filter_map(|(partition, _)| partition.parse().ok()).collect()
}
