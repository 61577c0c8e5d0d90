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
        balancer::{AutomaticMove, Settings, is_demoted},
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
    /// One move between the disks, with this write rate.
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

    pub(super) fn of_moves() -> Self {
        Self {
            rate_key: keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND,
            replicas_key: None,
            automatic: Automatic::None,
            state: Mutex::default(),
        }
    }

    /// Sets the write rate of the next move between the disks, if it is automatic. The debt of earlier moves stays.
    pub(super) fn begin_move(&mut self, write_rate: Option<u64>) {
        self.automatic = write_rate.map_or(Automatic::None, Automatic::Move);
        self.state.get_mut().image = LogIndex::default();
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
        // A demoted follower has to keep up as a member does.
        if topic.partition(id.index).is_none_or(|partition| partition.isr.contains(&follower))
            || (is_demoted(&image, follower) && !image.reassignments.contains_key(&id))
        {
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

    /// An automatic copy has to outrun the producers of its partition.
    fn rate(&self, node: &NodeContext) -> u64 {
        let (image, configured) = (node.image(), node.value(self.rate_key));
        let writes = match self.automatic {
            Automatic::None => None,
            Automatic::Move(write_rate) => Some(write_rate),
            Automatic::Followers => {
                let added = image.reassignments.iter().filter(|(_, one)| one.target.contains(&node.id()));
                let copies = added.filter_map(|(id, _)| automatic_copy(&image, *id, node.id()));
                copies.map(|one| one.write_rate).reduce(u64::saturating_add)
            }
        };
        match writes {
            Some(writes) if configured == i64::MAX => {
                Settings::of(&image).throttled_rate.saturating_add(writes)
            }
            writes => configured.unsigned_abs().saturating_add(writes.unwrap_or(0)),
        }
    }

    fn refilled(&self, node: &NodeContext, image: LogIndex) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.image, image) != image {
            state.limiter.set_bytes_per_second(self.rate(node) as f64);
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
