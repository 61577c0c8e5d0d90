//! The nodes of a cluster, with their roles, racks and disks.

use std::{collections::BTreeSet, path::PathBuf};

use quorate_consensus::NodeId;

use crate::{Choice, World};

#[derive(Clone)]
pub(crate) struct Topology {
    pub(crate) voters: Vec<NodeId>,
    pub(crate) brokers: Vec<NodeId>,
    racks: Option<i32>,
    /// The same on every node.
    pub(crate) log_dirs: Vec<PathBuf>,
}

impl Topology {
    /// The ids begin with `first`.
    pub(crate) fn of(world: &World, first: NodeId) -> Self {
        let [voters, brokers, disks] =
            [Choice::Voters, Choice::Brokers, Choice::Disks].map(|choice| world.count(choice).unwrap_or(1));
        let first_broker = first.0 + if world.has(Choice::Dedicated) { voters } else { 0 };
        Self {
            voters: (first.0..first.0 + voters).map(NodeId).collect(),
            brokers: (first_broker..first_broker + brokers).map(NodeId).collect(),
            racks: world.count(Choice::Racks),
            log_dirs: (0..disks).map(|disk| format!("/data/disk{disk}").into()).collect(),
        }
    }

    pub(crate) fn nodes(&self) -> BTreeSet<NodeId> {
        self.voters.iter().chain(&self.brokers).copied().collect()
    }

    pub(crate) fn rack(&self, node: NodeId) -> Option<String> {
        self.racks.map(|racks| format!("rack{}", node.0 % racks))
    }

    pub(crate) fn replication_factor(&self) -> i16 {
        self.brokers.len().min(3) as i16
    }

    pub(crate) fn bootstrap_servers(&self) -> Vec<String> {
        self.brokers.iter().map(|node| format!("{}:9092", crate::node::name(*node))).collect()
    }
}
