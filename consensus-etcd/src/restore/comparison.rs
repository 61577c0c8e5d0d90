//! The inputs and results of comparing a node's state with the log in etcd.

use quorate_consensus::{Chain, Epoch, LogId, LogIndex, NodeId};
use thiserror::Error;
use uuid::Uuid;

use crate::{
    log_state::{LogCheckError, LogState},
    ownership::Continuation,
    storage::Revision,
};

/// A log that a switch of the backend or a recovery has begun. It has keys of its own, and counts from the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ContinuedLog {
    pub continuation: Continuation,
    /// `None` if the node has not recorded it.
    pub id: Option<LogId>,
    /// The difference between the positions in a node's state and those in the log.
    pub base: (LogIndex, Epoch),
}

/// The newest state that a node has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredState {
    pub node: NodeId,
    /// `None` on a node that has never joined a cluster.
    pub cluster: Option<Uuid>,
    /// The generation of the node's directories.
    pub generation: u64,
    /// The last entry that the state contains; 0 without a state.
    pub index: LogIndex,
    /// The chain at that entry.
    pub chain: Chain,
}

/// The log in etcd, compared with the state that a node has stored.
#[derive(Clone, Debug)]
pub enum LogCheck {
    /// The log contains every entry that the node has applied.
    Complete,
    /// Entries that the node has applied are lost, and no generation with them has been created.
    EntriesLost(Box<EntriesLost>),
    /// A later generation exists.
    Replaced(Generation),
}

/// The loss that `Restore::create_generation` accepts, provided that the log has not changed since.
#[derive(Clone, Debug)]
pub struct EntriesLost {
    /// The generation to create.
    pub generation: u64,
    /// A description for the operator.
    pub reason: String,
    /// The highest index and epoch in etcd.
    pub highest: (LogIndex, Epoch),
    /// The node whose older state is to be replaced in this generation.
    pub replaces: Option<NodeId>,
    /// Nodes whose registration has not expired.
    pub registered: Vec<(NodeId, String)>,
    /// The earlier generations, which end.
    pub(super) earlier: Vec<(u64, LogState)>,
    /// The revision of the tail in the generation to create; 0 if it has none.
    pub(super) tail_revision: Revision,
}

/// A generation that was created after a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation {
    pub generation: u64,
    /// The node whose state it started from.
    pub node: NodeId,
    /// The last entry of the previous generation that the state contains.
    pub index: LogIndex,
    /// True if it has entries of its own.
    pub is_used: bool,
    /// The last entry that the requesting node has applied, if that is more than the state contains.
    pub discarded: Option<LogIndex>,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum RestoreError {
    #[error("etcd does not respond: {0}")]
    Unavailable(String),
    /// The log cannot be restored.
    #[error("{0}")]
    Rejected(String),
}

impl From<LogCheckError> for RestoreError {
    fn from(error: LogCheckError) -> Self {
        Self::Rejected(error.to_string())
    }
}

impl EntriesLost {
    pub(super) fn new(generation: u64, reason: String, earlier: Vec<(u64, LogState)>) -> Self {
        let mut highest = (LogIndex(0), Epoch(0));
        let mut registered = Vec::new();
        for (_, state) in &earlier {
            highest = (highest.0.max(state.tail.index), highest.1.max(state.epoch));
            let candidates = state.candidates.iter();
            registered.extend(candidates.map(|(node, candidate)| (*node, candidate.endpoint.clone())));
            registered.extend(state.leader.iter().map(|(leader, _)| (leader.node, leader.endpoint.clone())));
        }
        registered.sort();
        registered.dedup();
        Self { generation, reason, highest, replaces: None, registered, earlier, tail_revision: 0 }
    }
}
