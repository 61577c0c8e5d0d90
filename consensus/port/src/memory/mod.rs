//! The reference backend: a cluster in the memory of one process that implements the port's contract exactly.
//!
//! All nodes share one [`MemoryCluster`], which replaces their disks and the network. Each node has a [`Memory`].
//! Leaders are elected by the owner of the cluster ([`Elections::Driven`]) or by timeout ([`Elections::Timed`]). Tests,
//! the simulator and the conformance suite use it.

mod cluster;
mod engine;
#[cfg(test)]
mod memory_test;
mod nodes;
mod running;
mod state;

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
pub use cluster::MemoryCluster;

use super::{Consensus, ConsensusHandle, LogId, NodeId, Resume, StartError};

/// The way in which leaders are elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elections {
    /// Only by [`MemoryCluster::elect`].
    Driven,
    /// By a node that had no contact to a leader for one to two times this timeout.
    Timed(Duration),
}

/// The configuration of a memory cluster.
#[derive(Clone, Debug)]
pub struct MemoryConfig {
    /// The initial voters and their endpoints.
    pub voters: BTreeMap<NodeId, String>,
    /// The id of the log, which the nodes report after the bootstrap.
    pub log_id: LogId,
    /// True if the cluster is bootstrapped already. Otherwise this happens when all voters run at the same time.
    pub bootstrapped: bool,
    /// The way in which leaders are elected.
    pub elections: Elections,
    /// The delay until an entry is committed, and then until each follower has it.
    pub delay: Range<Duration>,
    /// Entries kept before a snapshot's index for slow readers.
    pub catch_up_entries: u64,
    /// The largest entry, in bytes.
    pub max_entry_bytes: usize,
    /// Entries that may be uncommitted at a time. Further proposals return `Busy`.
    pub max_waiting: usize,
    /// Violates the contract: returns entries before they are committed. For tests of the conformance suite.
    pub yields_uncommitted: bool,
}

impl MemoryConfig {
    /// A bootstrapped cluster with the voters 1 to `nodes`, elections by its owner, and replication without delay.
    #[must_use]
    pub fn driven(nodes: i32) -> Self {
        Self {
            voters: (1..=nodes).map(|node| (NodeId(node), format!("memory:{node}"))).collect(),
            log_id: LogId([0x51; 16]),
            bootstrapped: true,
            elections: Elections::Driven,
            delay: Duration::ZERO..Duration::ZERO,
            catch_up_entries: 10_000,
            max_entry_bytes: 1 << 20,
            max_waiting: 1024,
            yields_uncommitted: false,
        }
    }

    /// As [`MemoryConfig::driven`], but with elections by timeout, and not bootstrapped yet.
    #[must_use]
    pub fn timed(nodes: i32, election: Duration) -> Self {
        Self { bootstrapped: false, elections: Elections::Timed(election), ..Self::driven(nodes) }
    }
}

/// The backend of one node before its start.
#[derive(Clone, Debug)]
pub struct Memory {
    cluster: MemoryCluster,
    node: NodeId,
}

impl Memory {
    /// The backend of `node` in `cluster`. A node that is not a voter follows and never leads.
    #[must_use]
    pub fn new(cluster: &MemoryCluster, node: NodeId) -> Self {
        Self { cluster: cluster.clone(), node }
    }
}

#[async_trait]
impl Consensus for Memory {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let running = running::MemoryHandle::start(&self.cluster, self.node, resume)?;
        Ok(Arc::new(running))
    }
}
