//! Replica fetchers: one task for each other broker, with one connection and one
//! fetch session (KIP-227). An idle partition costs no message; a new fetch position is sent at once. They share a thread
//! of their own, because they write logs.

mod backoff;
mod session;
mod task;
mod throttle;
mod truncation;

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    broker::Broker,
    ids::{BrokerEpoch, NodeId, PartitionId},
    partition::{replica::Replica, work_queue::WorkQueue},
};

/// The updated replicas of one fetcher.
type Updates = Arc<WorkQueue<Arc<Replica>>>;

/// Passes each updated follower to the fetcher of its leader's node, and to the fetcher that had it before.
pub(crate) async fn run(broker: Arc<Broker>) {
    let mut fetchers: BTreeMap<NodeId, Updates> = BTreeMap::new();
    let mut leaders: BTreeMap<PartitionId, NodeId> = BTreeMap::new();
    let mut applied = broker.applied();
    spawn_for_announcements(&broker, &mut fetchers);
    loop {
        let updated = tokio::select! { biased;
            () = broker.runtime.tasks.stopping() => return,
            Ok(()) = applied.changed() => {
                spawn_for_announcements(&broker, &mut fetchers);
                continue;
            }
            updated = broker.partitions.fetch_updates.take() => updated,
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
                fetchers.entry(leader).or_insert_with(|| spawn(&broker, leader)).push(replica);
            }
        }
    }
}

/// Returns whether the fetch session with `leader` stays open without partitions.
fn may_announce(broker: &Broker, leader: NodeId) -> bool {
    super::dormant::may_announce(&broker.image(), leader)
        && leader != broker.node()
        && broker.broker_epoch() != BrokerEpoch::NONE
}

fn spawn_for_announcements(broker: &Arc<Broker>, fetchers: &mut BTreeMap<NodeId, Updates>) {
    for leader in broker.image_arc().brokers.keys().filter(|leader| may_announce(broker, **leader)) {
        fetchers.entry(*leader).or_insert_with(|| spawn(broker, *leader));
    }
}

fn spawn(broker: &Arc<Broker>, leader: NodeId) -> Updates {
    let updates = Updates::default();
    broker.runtime.tasks.here().spawn(task::run(broker.clone(), leader, updates.clone()));
    updates
}
