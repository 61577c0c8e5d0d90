//! The state that a plan starts from.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use hashbrown::HashMap;
use quorate_consensus::ids::NodeId;
use smallvec::SmallVec;

use crate::{DiskReport, LoadReport};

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
    /// Those above [`FILL_LOW`].
    pub(crate) filling_disks: Vec<Disk>,
    /// The partitions of each broker that are on an offline disk.
    pub(crate) offline: BTreeMap<NodeId, Vec<usize>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub(crate) node: NodeId,
    pub(crate) space: Space,
    /// The size and the partition of each replica.
    pub(crate) replicas: Vec<(u64, usize)>,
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
    /// The broker is demoted for a slow disk, or keeps failing.
    pub is_slow: bool,
    /// An operator is moving replicas to the broker, and may have planned with its space. Only a repair uses that.
    pub is_reserved: bool,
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
    /// The part of `free_bytes` that no new replica may use.
    pub(crate) cordoned_bytes: u64,
    /// The used and the free bytes of the disk that gets a large copy: a replica has to fit on one.
    pub(crate) next_disk: [u64; 2],
    /// See [`DiskReport::file_system`](crate::DiskReport::file_system), for that disk.
    pub file_system: u64,
    /// See [`DiskReport::is_unrelieved`](crate::DiskReport::is_unrelieved).
    pub(crate) has_unrelieved_disk: bool,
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
    pub(crate) is_tiered: bool,
}

impl Load {
    /// The bytes that a balance evens out. A new tiered replica has only the newest records, so its broker would get ever more.
    pub(crate) fn balanced_bytes(self) -> u64 {
        if self.is_tiered { 0 } else { self.bytes }
    }
}

impl Space {
    pub(crate) fn of_disk(used_bytes: u64, free_bytes: u64) -> Self {
        Self { used_bytes, free_bytes, next_disk: [used_bytes, free_bytes], ..Self::default() }
    }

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
        self.has_unrelieved_disk || self.fill(self.used_bytes) > FILL_HIGH
    }

    /// Returns whether a new replica should go elsewhere.
    #[must_use]
    pub fn is_filling(self) -> bool {
        self.fill(self.used_bytes) > FILL_LOW
    }

    /// Returns whether a copy, beside `pending_bytes` of other copies, stays below the limit for a repair.
    #[must_use]
    pub fn fits(self, pending_bytes: u64, bytes: u64) -> bool {
        self.fill_with_copy(self.used_bytes.saturating_add(pending_bytes), bytes) <= FILL_REPAIRING
    }

    /// Returns the highest fill of the broker or of a disk, if a copy is added to replicas of `planned_bytes`.
    pub(crate) fn fill_with_copy(self, planned_bytes: u64, bytes: u64) -> f64 {
        let open = Self::of_disk(self.used_bytes, self.free_bytes - self.cordoned_bytes);
        let disk = Self::of_disk(self.next_disk[0], self.next_disk[1]);
        open.fill(planned_bytes.saturating_add(bytes)).max(disk.fill(disk.used_bytes.saturating_add(bytes)))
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
        (self.filling_disks, self.offline) = Default::default();
        for (node, report) in reports {
            let Some(broker) = self.brokers.get_mut(&node) else { continue };
            broker.space = Some(report.space());
            broker.is_disk_full |= report.has_full_disk();
            let disks = Vec::from_iter(report.disks.iter().map(|disk| self.read_disk(node, disk, &firsts)));
            if report.has_offline_disk {
                let online =
                    BTreeSet::from_iter(disks.iter().flat_map(|disk| &disk.replicas).map(|(_, at)| *at));
                let offline =
                    self.partitions.iter().enumerate().filter(|(at, one)| {
                        one.is_on(node) && !one.isr.contains(&node) && !online.contains(at)
                    });
                self.offline.insert(node, offline.map(|(at, _)| at).collect());
            }
            self.filling_disks.extend(disks.into_iter().filter(|disk| disk.space.is_filling()));
        }
        // A report omits empty replicas, and those on offline disks.
        let has_report = |node: &NodeId| {
            !self.offline.contains_key(node)
                && self.brokers.get(node).is_some_and(|broker| broker.space.is_some())
        };
        for partition in self.partitions.iter_mut().filter(|partition| partition.load.is_none()) {
            partition.load = partition.isr.iter().any(has_report).then(Load::default);
        }
    }

    /// Adds the loads on a disk to their partitions. `firsts` has the first partition of each topic.
    fn read_disk(&mut self, node: NodeId, disk: &DiskReport, firsts: &HashMap<Arc<str>, usize>) -> Disk {
        let (space, mut replicas) = (disk.space(), Vec::new());
        for topic in &disk.topics {
            let Some(first) = firsts.get(topic.name.as_str()) else { continue };
            for replica in &topic.replicas {
                let at = first.saturating_add(replica.index as usize);
                let Some(partition) = self.partitions.get_mut(at).filter(|one| *one.topic == topic.name)
                else {
                    continue;
                };
                replicas.extend((replica.bytes > 0).then_some((replica.bytes, at)));
                if partition.isr.contains(&node) {
                    partition.load = Some(replica.merged_with(topic.is_tiered, partition.load));
                }
            }
        }
        Disk { node, space, replicas }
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
