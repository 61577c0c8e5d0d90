//! Replica fetchers: one task for each other broker, with one connection and one
//! fetch session (KIP-227). An idle partition costs no message; a new fetch position is sent at once. They share a thread
//! of their own, because they write logs.

mod session;
mod sync_wait;
mod task;
mod throttle;
mod truncation;

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    broker::{node::NodeContext, replication::Replication},
    ids::{BrokerEpoch, NodeId, PartitionId},
    partition::{replica::Replica, work_queue::WorkQueue},
};

/// The updated replicas of one fetcher.
type Updates = Arc<WorkQueue<Arc<Replica>>>;

/// Passes each updated follower to the fetcher of its leader's node, and to the fetcher that had it before.
pub(crate) async fn run(replication: Arc<Replication>) {
    let mut fetchers: BTreeMap<NodeId, Updates> = BTreeMap::new();
    let mut leaders: BTreeMap<PartitionId, NodeId> = BTreeMap::new();
    let mut applied = replication.node.applied();
    spawn_for_announcements(&replication, &mut fetchers);
    loop {
        let updated = tokio::select! { biased;
            () = replication.node.runtime.tasks.stopping() => return,
            Ok(()) = applied.changed() => {
                spawn_for_announcements(&replication, &mut fetchers);
                continue;
            }
            updated = replication.partitions.fetch_updates.take() => updated,
        };
        for replica in updated {
            // Updates after this are queued again.
            replica.take_fetch_update();
            let leader = replica.position().map(|position| position.leader);
            let before = match leader {
                Some(leader) => leaders.insert(replica.partition, leader),
                None => leaders.remove(&replica.partition),
            };
            if before != leader
                && let Some(updates) = before.and_then(|before| fetchers.get(&before))
            {
                updates.push(replica.clone());
            }
            if let Some(leader) = leader {
                fetchers.entry(leader).or_insert_with(|| spawn(&replication, leader)).push(replica);
            }
        }
    }
}

/// Returns whether the fetch session with `leader` stays open without partitions.
fn may_announce(node: &NodeContext, leader: NodeId) -> bool {
    super::dormant::may_announce(&node.image(), leader)
        && leader != node.id()
        && node.broker_epoch() != BrokerEpoch::NONE
}

fn spawn_for_announcements(replication: &Arc<Replication>, fetchers: &mut BTreeMap<NodeId, Updates>) {
    for leader in
        replication.node.image_arc().brokers.keys().filter(|leader| may_announce(&replication.node, **leader))
    {
        fetchers.entry(*leader).or_insert_with(|| spawn(replication, *leader));
    }
}

fn spawn(replication: &Arc<Replication>, leader: NodeId) -> Updates {
    let updates = Updates::default();
    replication.node.runtime.tasks.here().spawn(task::run(replication.clone(), leader, updates.clone()));
    updates
}
