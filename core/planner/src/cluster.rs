//! The state that a plan starts from.

use std::{collections::BTreeMap, sync::Arc};

use hashbrown::HashMap;
use quorate_consensus::ids::NodeId;
use smallvec::SmallVec;

use crate::LoadReport;

/// Above this fill, replicas leave a disk.
pub(crate) const FILL_HIGH: f64 = 0.8;
/// They leave until this fill, and no move for racks or balance exceeds it.
pub(crate) const FILL_LOW: f64 = 0.7;
/// The limit for a disk that relieves another one. It leaves a distance to the next relief.
pub(crate) const FILL_RELIEVING: f64 = 0.75;
/// The limit for a disk that restores a replication factor.
pub(crate) const FILL_REPAIRING: f64 = 0.9;

/// The brokers of a partition, the preferred leader first.
pub type Nodes = SmallVec<[NodeId; 4]>;

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Cluster {
    /// The registered brokers.
    pub brokers: BTreeMap<NodeId, Broker>,
    /// The partitions of each topic are adjacent, and in the order of their indexes.
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Broker {
    /// Brokers without a rack share one.
    pub rack: Option<String>,
    pub is_running: bool,
    /// The broker gets no replicas, and no balance moves its own.
    pub is_cordoned: bool,
    /// A disk rejects records.
    pub is_disk_full: bool,
    /// The broker is demoted for a slow disk.
    pub is_slow: bool,
    /// `None` without a report.
    pub space: Option<Space>,
}

/// The space of a disk, or of all disks of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Space {
    /// The size of the replicas.
    pub used_bytes: u64,
    /// The size by which they can grow.
    pub free_bytes: u64,
    /// A replica has to fit on one disk.
    pub(crate) largest_free_bytes: u64,
}

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Partition {
    pub topic: Arc<str>,
    pub index: i32,
    /// The replicas before a reassignment in progress.
    pub replicas: Nodes,
    /// The replicas after a reassignment in progress.
    pub target: Option<Nodes>,
    pub isr: Nodes,
    pub leader: Option<NodeId>,
    pub min_isr: usize,
    /// `None` if no member of the ISR has a report.
    pub load: Option<Load>,
    /// No plan changes the partition.
    pub is_pinned: bool,
}

/// The size of one replica, and the traffic of its partition in bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    pub bytes: u64,
    pub write_rate: u64,
    pub read_rate: u64,
}

impl Space {
    #[must_use]
    pub fn capacity_bytes(self) -> u64 {
        self.used_bytes.saturating_add(self.free_bytes).max(1)
    }

    /// Returns the fill with replicas of this size.
    #[must_use]
    pub fn fill(self, bytes: u64) -> f64 {
        bytes as f64 / self.capacity_bytes() as f64
    }

    /// Returns whether replicas have to leave.
    #[must_use]
    pub fn needs_relief(self) -> bool {
        self.fill(self.used_bytes) > FILL_HIGH
    }

    /// Returns whether a new replica should go elsewhere.
    #[must_use]
    pub fn is_filling(self) -> bool {
        self.fill(self.used_bytes) > FILL_LOW
    }

    /// Returns whether a copy, beside `pending_bytes` of other copies, stays below the limit for a repair.
    #[must_use]
    pub fn fits(self, pending_bytes: u64, bytes: u64) -> bool {
        let used_bytes = self.used_bytes.saturating_add(pending_bytes).saturating_add(bytes);
        bytes <= self.largest_free_bytes && self.fill(used_bytes) <= FILL_REPAIRING
    }
}

impl Partition {
    /// Returns the replicas after a reassignment in progress.
    #[must_use]
    pub fn next_replicas(&self) -> &Nodes {
        self.target.as_ref().unwrap_or(&self.replicas)
    }

    /// Returns whether a broker has a replica now.
    pub(crate) fn is_on(&self, node: NodeId) -> bool {
        self.replicas.contains(&node) || self.next_replicas().contains(&node)
    }

    pub(crate) fn known_load(&self) -> Load {
        self.load.unwrap_or_default()
    }
}

impl Cluster {
    /// Sets the space of the brokers that have a report, and the loads of their partitions.
    pub fn add_reports(&mut self, reports: impl IntoIterator<Item = (NodeId, LoadReport)>) {
        let mut firsts = HashMap::new();
        for (at, partition) in
            self.partitions.iter().enumerate().filter(|(_, partition)| partition.index == 0)
        {
            firsts.insert(partition.topic.clone(), at);
        }
        for (node, report) in reports {
            let Some(broker) = self.brokers.get_mut(&node) else { continue };
            broker.space = Some(report.space());
            broker.is_disk_full |= report.has_full_disk();
            for topic in report.disks.iter().flat_map(|disk| &disk.topics) {
                let Some(first) = firsts.get(topic.name.as_str()) else { continue };
                for replica in &topic.replicas {
                    let found = self.partitions.get_mut(first.saturating_add(replica.index as usize));
                    if let Some(partition) =
                        found.filter(|one| *one.topic == topic.name && one.isr.contains(&node))
                    {
                        partition.load = Some(replica.merged_with(partition.load));
                    }
                }
            }
        }
        // A report omits empty replicas.
        let has_report = |node: &NodeId| self.brokers.get(node).is_some_and(|broker| broker.space.is_some());
        for partition in self.partitions.iter_mut().filter(|partition| partition.load.is_none()) {
            partition.load = partition.isr.iter().any(has_report).then(Load::default);
        }
    }

    /// Returns whether one of `replicas` is on a full broker, and fewer than `min.insync.replicas` are on running brokers with
    /// space. The others drop out of the ISR: then producers with `acks=all` are rejected, and a move to them does not complete.
    #[must_use]
    pub fn lacks_space(&self, partition: &Partition, replicas: &[NodeId]) -> bool {
        let brokers = || replicas.iter().filter_map(|node| self.brokers.get(node));
        brokers().any(|broker| broker.is_disk_full)
            && brokers().filter(|broker| broker.is_running && !broker.is_disk_full).count()
                < partition.min_isr.max(1)
    }
}
