//! Clusters for the tests.

use std::collections::BTreeSet;

use quorate_consensus::ids::NodeId;

use crate::{Broker, Cluster, DiskReport, Goals, LoadReport, Nodes, Partition, Plan, Totals};

pub(crate) fn nodes<T: FromIterator<NodeId>>(ids: &[i32]) -> T {
    ids.iter().copied().map(NodeId).collect()
}

pub(crate) fn space(used_bytes: u64, capacity: u64) -> crate::Space {
    crate::Space::of_disk(used_bytes, capacity - used_bytes)
}

pub(crate) fn partition(topic: &str, index: i32, replicas: &[i32], isr: &[i32]) -> Partition {
    let (replicas, isr): (Nodes, Nodes) = (nodes(replicas), nodes(isr));
    Partition {
        topic: topic.into(),
        index,
        leader: isr.first().copied(),
        replicas,
        isr,
        min_isr: 2,
        ..Partition::default()
    }
}

/// Running brokers from id 1 on, with a letter for the rack of each. Each topic has a name, partitions, a replication factor,
/// and the number of the first brokers over which it is striped.
pub(crate) fn cluster(racks: &str, topics: &[(&str, i32, i32, i32)]) -> Cluster {
    let broker = |rack: char| Broker { rack: Some(rack.into()), is_running: true, ..Broker::default() };
    let partitions = topics.iter().flat_map(|&(topic, partitions, factor, brokers)| {
        (0..partitions).map(move |index| {
            let replicas = Vec::from_iter((index..index + factor).map(|at| at % brokers + 1));
            partition(topic, index, &replicas, &replicas)
        })
    });
    Cluster {
        brokers: (1..).map(NodeId).zip(racks.chars().map(broker)).collect(),
        partitions: partitions.collect(),
        ..Cluster::default()
    }
}

/// The goals of `quorate rebalance`.
pub(crate) fn rebalance() -> Goals {
    Goals { is_requested: true, balances_replicas: true, balances_leaders: true, ..Goals::default() }
}

pub(crate) fn drain(ids: &[i32]) -> Goals {
    Goals { is_requested: true, evacuate: nodes(ids), ..Goals::default() }
}

impl Cluster {
    pub(crate) fn with(mut self, ids: &[i32], change: impl Fn(&mut Broker)) -> Self {
        ids.iter().for_each(|id| change(self.brokers.get_mut(&NodeId(*id)).unwrap()));
        self
    }

    /// Lets each running broker report one disk. `load` returns the bytes, the write rate and the read rate of a partition.
    pub(crate) fn reporting(
        mut self,
        capacity: impl Fn(i32) -> u64,
        load: impl Fn(&Partition) -> [u64; 3],
    ) -> Self {
        let running = self.brokers.iter().filter(|(_, broker)| broker.is_running);
        let reports = Vec::from_iter(running.map(|(node, _)| {
            let mut disk = DiskReport::default();
            for partition in self.partitions.iter().filter(|partition| partition.isr.contains(node)) {
                let [bytes, write_rate, read_rate] = load(partition);
                let read_rate = if partition.leader == Some(*node) { read_rate } else { 0 };
                disk.add((&partition.topic, partition.index), bytes, [write_rate, read_rate]);
            }
            disk.free_bytes = capacity(node.0).saturating_sub(disk.used_bytes);
            (*node, LoadReport { disks: vec![disk], ..LoadReport::default() })
        }));
        self.partitions.iter_mut().for_each(|partition| partition.load = None);
        self.add_reports(reports);
        self
    }

    /// Returns the cluster when all moves of a plan have completed.
    pub(crate) fn completed(&self, plan: &Plan) -> Self {
        let mut after = self.clone();
        for (partition, replicas) in after.partitions.iter_mut().zip(&plan.replicas) {
            (partition.replicas, partition.target, partition.isr) =
                (replicas.clone(), None, replicas.clone());
            partition.leader = replicas.first().copied();
        }
        after
    }

    pub(crate) fn after(&self, goals: &Goals) -> Self {
        self.completed(&crate::plan(self, goals))
    }

    /// Returns a sum of each broker over the topics with this prefix.
    pub(crate) fn totals<T>(&self, prefix: &str, sum: impl Fn(Totals) -> T) -> Vec<T> {
        let selected = self.partitions.iter().filter(|partition| partition.topic.starts_with(prefix));
        let totals = Totals::of(selected.map(|partition| (partition, &partition.replicas)));
        self.brokers.keys().map(|node| sum(totals.get(node).copied().unwrap_or_default())).collect()
    }

    pub(crate) fn counts(&self) -> Vec<usize> {
        self.totals("", |totals| totals.replicas)
    }

    pub(crate) fn bytes(&self) -> Vec<u64> {
        self.totals("", |totals| totals.bytes)
    }

    pub(crate) fn has_distinct_racks(&self) -> bool {
        self.partitions.iter().all(|Partition { replicas, .. }| {
            BTreeSet::from_iter(replicas.iter().map(|node| &self.brokers[node].rack)).len() == replicas.len()
        })
    }
}

impl Plan {
    pub(crate) fn copies(&self) -> usize {
        self.moves.iter().map(|one| one.adding().count()).sum()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.moves.iter().filter_map(|one| one.bytes()).sum()
    }
}
