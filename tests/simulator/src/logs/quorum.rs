//! One metadata log as the faults and the checks see it, whichever backend runs it.

use std::sync::Arc;

use bytes::Bytes;
use quorate_consensus::{Epoch, LogId, LogIndex, NodeId, memory::MemoryCluster};

use super::raft::RaftCluster;

/// The methods are those of a [`MemoryCluster`].
#[derive(Clone)]
pub(crate) enum Quorum {
    Memory(MemoryCluster),
    Raft(Arc<RaftCluster>),
}

macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)+) => {$(
        pub(crate) fn $name(&self, $($argument: $kind),*) $(-> $result)? {
            match self {
                Self::Memory(cluster) => cluster.$name($($argument),*),
                Self::Raft(cluster) => cluster.$name($($argument),*),
            }
        }
    )+};
}

impl Quorum {
    delegate! {
        fn log_id() -> LogId;
        fn newest_epoch() -> Epoch;
        fn leader() -> Option<(NodeId, Epoch)>;
        fn committed() -> LogIndex;
        fn is_voter(node: NodeId) -> bool;
        fn entries(after: LogIndex) -> Vec<(LogIndex, Epoch, Bytes)>;
        fn cut(node: NodeId);
        fn heal(node: NodeId);
        fn hold(node: NodeId);
        fn release(node: NodeId);
        fn kill(node: NodeId);
    }

    /// Returns the model, which has faults that a real backend lacks.
    pub(crate) fn model(&self) -> Option<&MemoryCluster> {
        if let Self::Memory(cluster) = self { Some(cluster) } else { None }
    }

    /// A real backend draws the id of its log at the bootstrap.
    pub(crate) fn has_id(&self) -> bool {
        self.model().is_some() || self.committed().0 > 0
    }

    /// Ends the current leadership. A real backend chooses the successor itself.
    pub(crate) fn depose(&self, successor: Option<NodeId>) {
        match (self, successor) {
            (Self::Memory(cluster), Some(node)) => _ = cluster.elect(node),
            (Self::Memory(cluster), None) => cluster.depose(),
            (Self::Raft(cluster), _) => cluster.depose(),
        }
    }
}
