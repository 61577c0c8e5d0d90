//! The replicas that run on this node: opened as the metadata places them, fetched from their leaders, kept in ISRs.

mod alter_partition;
mod disk_relief;
mod dormant;
mod durability_changes;
mod fetcher;
mod isr_joins;
mod load;
mod load_queue;
mod loader;
pub(crate) mod moves;
mod offline_partitions;
pub(crate) mod partitions;
pub(crate) mod quota;
mod reconciler;
mod repairs;
mod replacements;
pub(crate) mod replica_state;

#[cfg(test)]
mod dormant_test;
#[cfg(test)]
mod durable_metadata_test;
#[cfg(test)]
mod fetchers_test;
#[cfg(test)]
mod follower_fetch_test;
#[cfg(test)]
mod mirror_test;
#[cfg(test)]
mod reassignment_test;
#[cfg(test)]
pub(crate) mod replication_test;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tiered_test;

use std::sync::Arc;

use tokio::sync::Semaphore;

use self::{partitions::Partitions, quota::ReplicationQuota};
use crate::broker::{
    controller_client::ControllerClient,
    node::NodeContext,
    storage::{Storage, layout::checkpoints::PartitionName},
};

/// Opens the replicas of this node in its storage, and keeps them in sync.
pub(crate) struct Replication {
    pub(super) node: Arc<NodeContext>,
    pub(super) storage: Arc<Storage>,
    pub(super) controller: Arc<ControllerClient>,
    pub(super) partitions: Arc<Partitions>,
    follower_quota: ReplicationQuota,
    /// Limits the followers that load their start from the bucket.
    tiered_starts: Semaphore,
}

impl Replication {
    pub(super) fn new(
        storage: &Arc<Storage>,
        controller: &Arc<ControllerClient>,
        partitions: &Arc<Partitions>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: storage.node.clone(),
            storage: storage.clone(),
            controller: controller.clone(),
            partitions: partitions.clone(),
            follower_quota: ReplicationQuota::of_followers(),
            tiered_starts: Semaphore::new(fetcher::TIERED_STARTS_MAX),
        })
    }

    /// Spawns the tasks. `stored` has the names that are in use on the disks.
    pub(super) fn spawn(self: &Arc<Self>, stored: Vec<PartitionName>) {
        let tasks = &self.node.runtime.tasks;
        tasks.spawn_thread("reconciler", reconciler::run(self.clone(), stored));
        tasks.spawn_thread("fetcher-manager", fetcher::run(self.clone()));
        tasks.spawn_thread("alter-partition", alter_partition::run(self.clone()));
        self.node.spawn_disk_thread("durability", durability_changes::run(self.clone()));
        self.node.spawn_disk_thread("load", load::run(self.clone()));
        self.node.spawn_disk_thread("log-repair", repairs::run(self.clone()));
    }
}
