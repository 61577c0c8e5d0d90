//! The replicas on this node. The reconciler adds and removes them; request handlers look them up.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::RwLock;

use super::load_queue::LoadQueue;
use crate::{
    ids::PartitionId,
    partition::{replica::Replica, traffic::TrafficCounts, work_queue::WorkQueue},
};

/// The replicas of a node by partition, and the queues of their tasks.
#[derive(Default)]
pub struct Partitions {
    running: RwLock<BTreeMap<PartitionId, Arc<Replica>>>,
    /// Leader replicas with an AlterPartition request to send.
    pub(crate) alter_partition: Arc<WorkQueue<Arc<Replica>>>,
    /// Followers with a new fetch position or another leader.
    pub(crate) fetch_updates: Arc<WorkQueue<Arc<Replica>>>,
    pub(super) loads: LoadQueue,
    pub(super) are_logs_loaded: AtomicBool,
}

impl Partitions {
    /// Returns a replica that is in memory.
    #[must_use]
    pub fn get(&self, partition: PartitionId) -> Option<Arc<Replica>> {
        self.running.read().get(&partition).cloned()
    }

    /// Returns the replica for a request. If its log waits to be loaded, it is loaded next.
    #[must_use]
    pub fn get_or_prioritize(&self, partition: PartitionId) -> Option<Arc<Replica>> {
        let replica = self.get(partition);
        if replica.is_none() {
            self.loads.prioritize(partition);
        }
        replica
    }

    /// Returns whether the logs that were on the disks at start-up are loaded or removed.
    #[must_use]
    pub fn are_logs_loaded(&self) -> bool {
        self.are_logs_loaded.load(Ordering::Acquire)
    }

    /// All replicas in the order of their partitions.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Replica>> {
        self.running.read().values().cloned().collect()
    }

    /// Adds a replica and returns the one that it replaces.
    pub fn insert(&self, replica: Arc<Replica>) -> Option<Arc<Replica>> {
        self.running.write().insert(replica.partition, replica)
    }

    /// The traffic of each topic whose partitions this node has led since its start.
    #[must_use]
    pub fn traffic(&self) -> BTreeMap<Arc<str>, TrafficCounts> {
        let mut topics: BTreeMap<Arc<str>, TrafficCounts> = BTreeMap::new();
        for replica in self.running.read().values() {
            let counts = replica.traffic.counts();
            if counts != TrafficCounts::default() {
                *topics.entry(replica.topic.clone()).or_default() += counts;
            }
        }
        topics
    }

    /// Takes a replica out of the map. Its files are not affected.
    pub fn remove(&self, partition: PartitionId) -> Option<Arc<Replica>> {
        self.running.write().remove(&partition)
    }
}
