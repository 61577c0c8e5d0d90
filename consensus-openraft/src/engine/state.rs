//! The state of the engine.

use quorate_consensus::{ids::LogIndex, runtime::Moment};
use quorate_consensus_kit::commands::PendingCommands;
use tokio::sync::oneshot;

use crate::node::RaftStatus;

/// The state that openraft does not keep.
pub(super) struct State {
    pub(super) raft: RaftStatus,
    /// The time at which openraft has reported it.
    pub(super) reported: Moment,
    pub(super) started: Moment,
    pub(super) next_tick: Moment,
    pub(super) next_heartbeat: Moment,
    /// The time at which this node has lost its quorum as leader.
    pub(super) quorum_lost: Option<Moment>,
    /// Receives whether a quorum would vote for this node.
    pub(super) pre_vote: Option<oneshot::Receiver<bool>>,
    pub(super) commands: PendingCommands,
    /// Receives the index of the membership entry that openraft appends.
    pub(super) membership_step: Option<oneshot::Receiver<Result<LogIndex, String>>>,
    pub(super) transfer: Option<LeadershipTransfer>,
    /// Receives the end of the requests that end this node's term.
    pub(super) ending_term: Option<oneshot::Receiver<()>>,
}

/// A transfer of leadership in progress.
pub(super) struct LeadershipTransfer {
    /// The beginning of the wait for the successor's log, or, once the term is ended, that of the requests.
    pub(super) since: Moment,
    pub(super) is_ending_term: bool,
}

impl State {
    pub(super) fn new(raft: RaftStatus, now: Moment) -> Self {
        Self {
            raft,
            reported: now,
            started: now,
            next_tick: now,
            next_heartbeat: now,
            quorum_lost: None,
            pre_vote: None,
            commands: PendingCommands::default(),
            membership_step: None,
            transfer: None,
            ending_term: None,
        }
    }
}
