//! Replica fetchers: one task per node that leads a partition which this node follows, with one connection and one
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
    ids::{NodeId, PartitionId},
    partition::{replica::Replica, work_queue::WorkQueue},
};

/// The updated replicas of one fetcher.
type Updates = Arc<WorkQueue<Arc<Replica>>>;

/// Passes each updated follower to the fetcher of its leader's node, and to the fetcher that had it before.
pub(crate) async fn run(broker: Arc<Broker>) {
    let mut fetchers: BTreeMap<NodeId, Updates> = BTreeMap::new();
    let mut leaders: BTreeMap<PartitionId, NodeId> = BTreeMap::new();
    loop {
        let updated = tokio::select! { biased;
            () = broker.runtime.tasks.stopping() => return,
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

fn spawn(broker: &Arc<Broker>, leader: NodeId) -> Updates {
    let updates = Updates::default();
    broker.runtime.tasks.here().spawn(task::run(broker.clone(), leader, updates.clone()));
    updates
}
