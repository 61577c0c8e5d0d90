//! Runs the long steps of repairs, for the replicas that have a damaged segment to copy, kept segments or a resync.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use super::Replication;
use crate::{
    ids::PartitionId,
    partition::{
        replica::{RepairStep, Replica},
        work_queue::WorkQueue,
    },
};

/// Replicas with kept segments are visited this often.
const STEP_INTERVAL: Duration = Duration::from_secs(1);

/// The queues between the reconciler and the repair task.
#[derive(Default)]
pub(super) struct Repairs {
    pub(super) requested: WorkQueue<Arc<Replica>>,
    /// Replicas whose logs can be truncated now, were truncated by a resync, or have to be opened again.
    pub(super) ready: WorkQueue<PartitionId>,
}

/// Runs until the node stops.
pub(super) async fn run(replication: Arc<Replication>) {
    let (runtime, repairs) = (&replication.node.runtime, &replication.partitions.repairs);
    let mut replicas: BTreeMap<PartitionId, Arc<Replica>> = BTreeMap::new();
    loop {
        let mut has_progress = false;
        replicas.retain(|partition, replica| {
            let step = replica.repair_step();
            if step == RepairStep::Copied {
                repairs.ready.push(*partition);
            }
            has_progress |= step == RepairStep::Progress;
            step != RepairStep::Done
        });
        tokio::select! { biased;
            () = runtime.tasks.stopping() => return,
            requested = repairs.requested.take() => {
                replicas.extend(requested.into_iter().map(|replica| (replica.partition, replica)));
            }
            () = tokio::task::yield_now(), if has_progress => {}
            () = runtime.clock.sleep(STEP_INTERVAL), if !replicas.is_empty() => {}
        }
    }
}
