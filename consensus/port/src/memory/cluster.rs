//! The controls of a memory cluster.

use std::{fmt, sync::Arc};

use crate::runtime::watch;
use bytes::Bytes;
use parking_lot::Mutex;

use super::{MemoryConfig, nodes::Node, state::State};
use crate::runtime::{Clock, Rng};
use crate::{Epoch, LogId, LogIndex, NodeId};

/// The state that all nodes of a memory cluster share, with the controls for elections and faults. Clones are the same
/// cluster.
#[derive(Clone)]
pub struct MemoryCluster(pub(super) Arc<Shared>);

pub(super) struct Shared {
    state: Mutex<State>,
    pub(super) clock: Clock,
    /// Counts the changes, and wakes streams and engines.
    pub(super) changed: watch::Sender<u64>,
}

impl Shared {
    /// Accesses the state for reads, or for changes that wake no task.
    pub(super) fn read<T>(&self, read: impl FnOnce(&mut State) -> T) -> T {
        read(&mut self.state.lock())
    }

    /// Changes the state, and wakes the waiting tasks if a visible part of it has changed.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let before = visible_state(&state);
        let result = change(&mut state);
        let changed = before != visible_state(&state);
        drop(state);
        if changed {
            self.changed.send_modify(|count| *count += 1);
        }
        result
    }
}

type VisibleState = (Epoch, bool, LogIndex, LogIndex, Vec<(LogIndex, LogIndex, Option<u64>, [bool; 4])>);

fn visible_state(state: &State) -> VisibleState {
    let node = |node: &Node| {
        let fatal = node.process.as_ref().is_some_and(|process| process.fatal.is_some());
        let number = node.process.as_ref().map(|process| process.number);
        (node.committed, node.first, number, [node.is_cut_off, node.is_paused, node.is_held, fatal])
    };
    let nodes = state.nodes.values().map(node).collect();
    (state.epoch, state.leadership.is_some(), state.last(), state.committed, nodes)
}

impl MemoryCluster {
    /// Creates a cluster with an empty log.
    #[must_use]
    pub fn new(config: MemoryConfig, clock: Clock, rng: Rng) -> Self {
        let state = Mutex::new(State::new(config, clock.clone(), rng));
        Self(Arc::new(Shared { state, clock, changed: watch::channel(0).0 }))
    }

    /// Makes `node` the leader of a new epoch, even if there is a leader. `None` if the node or a quorum is not
    /// available, or the cluster is not bootstrapped. A seeded part of the former leader's uncommitted entries is kept.
    pub fn elect(&self, node: NodeId) -> Option<Epoch> {
        self.0.update(|state| state.elect(node))
    }

    /// Ends the current leadership; there is no leader until the next election.
    pub fn depose(&self) {
        self.0.update(State::depose);
    }

    /// Makes `node` detect that it has no contact to a leader, or, as the leader, to a quorum.
    pub fn suspect(&self, node: NodeId) {
        self.0.update(|state| state.suspect(node));
    }

    /// Cuts `node` off from all other nodes.
    pub fn cut(&self, node: NodeId) {
        self.set(node, |node| node.is_cut_off = true);
    }

    /// Reconnects `node`. If it was the leader and there was no election since, it resumes its epoch.
    pub fn heal(&self, node: NodeId) {
        self.set(node, |node| node.is_cut_off = false);
    }

    /// Pauses `node`: it neither sends nor receives, and calls to it wait.
    pub fn pause(&self, node: NodeId) {
        self.set(node, |node| node.is_paused = true);
    }

    /// Ends [`MemoryCluster::pause`].
    pub fn resume(&self, node: NodeId) {
        self.set(node, |node| node.is_paused = false);
    }

    /// Stops the replication of new entries to `node`, which still takes part in everything else.
    pub fn hold(&self, node: NodeId) {
        self.set(node, |node| node.is_held = true);
    }

    /// Ends [`MemoryCluster::hold`].
    pub fn release(&self, node: NodeId) {
        self.set(node, |node| node.is_held = false);
    }

    /// Kills the process of `node`, as `kill -9` does: pending calls return `Unknown`, streams end, durable state
    /// remains. The next start of its [`Memory`](super::Memory) is a restart.
    pub fn kill(&self, node: NodeId) {
        self.0.update(|state| {
            let process = state.nodes.get(&node).and_then(|here| here.process.as_ref());
            if let Some(number) = process.map(|process| process.number) {
                state.end_process(node, number);
            }
        });
    }

    /// Makes the backend of `node` fail with a fatal error.
    pub fn fail(&self, node: NodeId, reason: &str) {
        self.0.update(|state| state.fail(node, reason));
    }

    /// Commits the next `count` proposals, whose callers receive `Unknown`.
    pub fn lose_responses(&self, count: u32) {
        self.0.read(|state| state.lost_responses = count);
    }

    /// Deletes the last `count` committed entries, as disks do that lose synced data. This violates the port's
    /// contract.
    pub fn forget(&self, count: u64) {
        self.0.update(|state| state.forget(count));
    }

    /// The id of the log.
    #[must_use]
    pub fn log_id(&self) -> LogId {
        self.0.read(|state| state.config.log_id)
    }

    /// The newest epoch.
    #[must_use]
    pub fn newest_epoch(&self) -> Epoch {
        self.0.read(|state| state.epoch)
    }

    /// The cluster's clock.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.0.clock.clone()
    }

    /// The leader and its epoch, if the leader and a quorum are available.
    #[must_use]
    pub fn leader(&self) -> Option<(NodeId, Epoch)> {
        self.0.read(|state| state.active_leader().map(|led| (led.node, led.epoch)))
    }

    /// The last committed entry.
    #[must_use]
    pub fn committed(&self) -> LogIndex {
        self.0.read(|state| state.committed)
    }

    /// Returns whether the node is one of the current voters.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.0.read(|state| state.voters.contains_key(&node))
    }

    /// The committed entries after `after` that at least one node still has, for comparison in tests.
    #[must_use]
    pub fn entries(&self, after: LogIndex) -> Vec<(LogIndex, Epoch, Bytes)> {
        self.0.read(|state| {
            let indexes = (after.0 + 1..=state.committed.0).map(LogIndex);
            let entry = |index| state.entry(index).map(|entry| (index, entry.epoch, entry.data.clone()));
            indexes.filter_map(entry).collect()
        })
    }

    fn set(&self, node: NodeId, set: impl FnOnce(&mut Node)) {
        self.0.update(|state| {
            if let Some(node) = state.nodes.get_mut(&node) {
                set(node);
            }
            state.advance();
        });
    }
}

impl fmt::Debug for MemoryCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryCluster").field("leader", &self.leader()).finish_non_exhaustive()
    }
}
