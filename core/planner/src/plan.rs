//! The goals of a plan, and its result.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_consensus::ids::NodeId;

use crate::{Cluster, Load, Nodes, Partition, balance, layout::Layout, leaders, repair};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Goals {
    /// An operator has requested the plan, and sees it. It may use unknown sizes and the last space, and evens out exactly.
    pub is_requested: bool,
    /// The brokers to which no reassignment in progress completes.
    pub abandon: BTreeSet<NodeId>,
    /// The brokers that lose all replicas.
    pub evacuate: BTreeSet<NodeId>,
    /// The brokers that lose the replicas of their offline disks.
    pub replace_offline: BTreeSet<NodeId>,
    /// The demoted brokers that lose their replicas outside of the ISRs.
    pub replace_slow: BTreeSet<NodeId>,
    /// The brokers whose disks are too full.
    pub relieve: BTreeSet<NodeId>,
    /// The topics whose replicas are spread over the racks.
    pub spread: BTreeSet<Arc<str>>,
    /// Spreads all replicas over racks, and evens out their bytes, writes and numbers.
    pub balances_replicas: bool,
    pub balances_leaders: bool,
    /// An earlier plan has begun to even out the bytes.
    pub continues_balance: bool,
}

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Plan {
    /// The new moves and those in progress, the most urgent first.
    pub moves: Vec<Move>,
    /// The replicas of each partition of the cluster after the moves.
    pub replicas: Vec<Nodes>,
    /// The replicas that stay on evacuated brokers, or on offline or slow disks.
    pub unplaced: Vec<Unplaced>,
    /// The brokers that stay too full.
    pub unrelieved: Vec<NodeId>,
}

/// The reassignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Move {
    pub topic: Arc<str>,
    pub index: i32,
    pub from: Nodes,
    pub to: Nodes,
    /// The target of a reassignment in progress.
    pub replaces: Option<Nodes>,
    pub reason: Reason,
    /// The leader, which sends the copies.
    pub source: Option<NodeId>,
    pub load: Option<Load>,
}

/// The goal of a move, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Reason {
    InProgress,
    /// The reassignment in progress waits for a broker that is full or away.
    Stalled,
    /// An operator has named the replicas.
    Requested,
    LostBroker,
    FailedDisk,
    SlowDisk,
    Drain,
    ReplicationFactor,
    DiskSpace,
    Racks,
    Bytes,
    Traffic,
    Counts,
    Leaders,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unplaced {
    pub topic: Arc<str>,
    pub index: i32,
    pub node: NodeId,
    pub obstacle: Obstacle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Obstacle {
    /// Every broker that could get the replica has one already.
    NoBroker,
    NoSpace,
    NoLeader,
    UnknownSize,
    /// See [`Partition::is_pinned`].
    Pinned,
}

/// The replicas of one broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Totals {
    pub replicas: usize,
    pub preferred_leaders: usize,
    pub bytes: u64,
    pub write_rate: u64,
}

/// Plans from the targets of the reassignments in progress, so that their bytes count.
#[must_use]
pub fn plan(cluster: &Cluster, goals: &Goals) -> Plan {
    let mut layout = Layout::new(cluster, goals);
    repair::abandon(&mut layout);
    repair::redirect(&mut layout);
    let unplaced = repair::evacuate(&mut layout);
    let unrelieved = repair::relieve(&mut layout);
    repair::spread_over_racks(&mut layout);
    if goals.balances_replicas {
        balance::balance(&mut layout);
    }
    if goals.balances_leaders {
        leaders::balance(&mut layout);
    }
    let replicas = Vec::from_iter((0..cluster.partitions.len()).map(|at| layout.nodes(at)));
    let reasons = (0..).map(|at| layout.reasons.get(&at).copied());
    let moves = cluster.partitions.iter().zip(&replicas).zip(reasons);
    let moves = by_urgency(moves.map(|((partition, to), reason)| (partition, to.clone(), reason)));
    Plan { moves, replicas, unplaced, unrelieved }
}

/// Returns the moves of the partitions that have a reassignment or other replicas.
pub(crate) fn by_urgency<'a>(
    planned: impl Iterator<Item = (&'a Partition, Nodes, Option<Reason>)>,
) -> Vec<Move> {
    let moving = planned.filter(|(partition, to, _)| partition.target.is_some() || partition.replicas != *to);
    let mut moves = Vec::from_iter(moving.map(|(partition, to, reason)| {
        let is_reordering =
            to.len() == partition.replicas.len() && to.iter().all(|node| partition.is_on(*node));
        let reason = match reason {
            _ if partition.target.as_ref() == Some(&to) => Reason::InProgress,
            // A replica may have left a broker, and another one of the partition may have arrived there.
            _ if is_reordering && partition.target.is_none() => Reason::Leaders,
            reason => reason.unwrap_or(Reason::InProgress),
        };
        (partition.safety(), Move::new(partition, to, reason))
    }));
    // A drain may use the last space, where a large replica fits on one disk only before the small ones.
    moves.sort_by_key(|(safety, one)| {
        (*safety, one.reason, Reverse(one.bytes().filter(|_| one.reason == Reason::Drain)))
    });
    moves.into_iter().map(|(_, one)| one).collect()
}

impl Partition {
    /// Orders the partitions by the failures that they survive. Those with a complete ISR are equal.
    pub(crate) fn safety(&self) -> (isize, usize) {
        match self.isr.len() {
            in_sync if in_sync >= self.replicas.len() => (isize::MAX, 0),
            in_sync => (in_sync.cast_signed() - self.min_isr.cast_signed(), in_sync),
        }
    }
}

impl Move {
    #[must_use]
    pub fn new(partition: &Partition, to: Nodes, reason: Reason) -> Self {
        let Partition { topic, index, replicas: from, target: replaces, leader: source, load, .. } =
            partition.clone();
        Self { topic, index, from, to, replaces, reason, source, load }
    }

    /// Iterates over the brokers that get a replica.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        self.to.iter().copied().filter(|node| !self.from.contains(node))
    }

    /// Returns the size of all copies.
    #[must_use]
    pub fn bytes(&self) -> Option<u64> {
        let copies = self.adding().count() as u64;
        if copies == 0 { Some(0) } else { self.load.map(|load| load.bytes * copies) }
    }
}

impl Reason {
    /// The name in plans, metrics and the metadata. It never changes.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::InProgress => "in-progress",
            Self::Stalled => "stalled",
            Self::Requested => "requested",
            Self::LostBroker => "lost-broker",
            Self::FailedDisk => "failed-disk",
            Self::SlowDisk => "slow-disk",
            Self::Drain => "drain",
            Self::ReplicationFactor => "replication-factor",
            Self::DiskSpace => "disk-space",
            Self::Racks => "racks",
            Self::Bytes => "bytes",
            Self::Traffic => "traffic",
            Self::Counts => "counts",
            Self::Leaders => "leaders",
        }
    }
}

impl Totals {
    /// Sums partitions with these replicas for each broker.
    pub fn of<'a>(partitions: impl Iterator<Item = (&'a Partition, &'a Nodes)>) -> BTreeMap<NodeId, Self> {
        let mut all = BTreeMap::<NodeId, Self>::new();
        for (partition, replicas) in partitions {
            for (position, node) in replicas.iter().enumerate() {
                let (totals, load) = (all.entry(*node).or_default(), partition.known_load());
                totals.replicas += 1;
                totals.preferred_leaders += usize::from(position == 0);
                totals.bytes += load.bytes;
                totals.write_rate += load.write_rate;
            }
        }
        all
    }
}
