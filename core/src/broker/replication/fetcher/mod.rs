//! Replica fetchers: `num.replica.fetchers` threads, which write the logs of a share of the followers each. A thread has one
//! task for each leader of its partitions, with one connection and one fetch session (KIP-227). An idle partition costs no
//! message; a new fetch position is sent at once.
//!
//! The first fetcher stays connected to each broker with a common partition, for announcements. The others have a thread and
//! connections only for running replicas. A connection holds at most two responses of `replica.fetch.response.max.bytes` in memory.

mod fetch_size;
mod pool;
mod session;
mod sync_wait;
mod task;
mod throttle;
mod tiered_start;
mod truncation;

use std::sync::Arc;

use self::pool::FetcherPool;
pub(super) use self::tiered_start::TIERED_STARTS_MAX;
use crate::{
    broker::{node::NodeContext, replication::Replication},
    ids::{BrokerEpoch, NodeId},
    metadata::{
        Image,
        configs::keys,
        version::{self, MetadataVersion},
    },
    partition::fetcher_id::FETCHERS_MAX,
};

/// Assigns followers to fetchers when their leaders or the number of fetchers change. Responses and syncs do not pass here.
pub(crate) async fn run(replication: Arc<Replication>) {
    let node = &replication.node;
    let default = node.default_threads();
    let mut applied = node.applied();
    let mut pool = FetcherPool::new(replication.clone(), fetcher_count(node, default));
    pool.connect_for_announcements();
    loop {
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return pool.stop().await,
            Ok(()) = applied.changed() => {
                pool.resize(fetcher_count(node, default)).await;
                pool.connect_for_announcements();
            }
            updated = replication.partitions.fetch_updates.take() => {
                for replica in updated {
                    // Updates after this are queued again.
                    replica.take_fetch_update();
                    pool.assign(replica);
                }
            }
        }
    }
}

fn fetcher_count(node: &NodeContext, default: usize) -> usize {
    // A leader that lacks this version keeps one session for each follower.
    if version::of(&node.image()) < MetadataVersion::Adoptions {
        return 1;
    }
    node.value(keys::NUM_REPLICA_FETCHERS).unwrap_or(default).clamp(1, FETCHERS_MAX)
}

/// Returns whether the first fetcher's session with `leader` stays open without partitions.
fn needs_announcements(node: &NodeContext, leader: NodeId) -> bool {
    may_announce(node, leader)
        && node.count(|tally| tally.is_peer(leader) || !knows_idle_sessions(tally.image(), leader))
}

/// A leader before 0.4.0 expects a session of every broker, and ends no long wait at a change. It does not register this feature.
fn knows_idle_sessions(image: &Image, leader: NodeId) -> bool {
    image.brokers.get(&leader).is_some_and(|broker| broker.features.contains_key(version::MIRROR_VERSION.0))
}

fn may_announce(node: &NodeContext, leader: NodeId) -> bool {
    super::dormant::may_announce(&node.image(), leader)
        && leader != node.id()
        && node.broker_epoch() != BrokerEpoch::NONE
}
