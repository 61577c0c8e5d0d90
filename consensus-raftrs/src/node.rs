//! The Raft node of raft-rs. raft-rs panics on a state that should be impossible; here a panic becomes an error.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use parking_lot::Mutex;
use quorate_consensus::ids::{Epoch, LogIndex, NodeId};
use quorate_consensus_kit::config::{MESSAGE_ENTRIES_BYTES, REPLACE_DISK_AND_VOTER};
use raft::{
    Config, ProgressState, RawNode, ReadOnlyOption, Ready, SnapshotStatus, StateRole, eraftpb::Message,
};

use crate::{
    config::Timings,
    logger::logger,
    storage::Store,
    transport::{node_of, raft_id},
};

/// Messages in flight to one peer.
const IN_FLIGHT_MAX: usize = 64;
/// Ticks between the campaigns of two voters after the leader's process has ended: time for one election.
const CAMPAIGN_STAGGER_TICKS: usize = 2;
/// Committed entries that are applied at once, in bytes.
const COMMITTED_BYTES: u64 = 4 << 20;

/// The reason why the node cannot continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EngineError(pub(crate) String);

pub(crate) struct Node {
    raw: RawNode<Store>,
    storage_error: Arc<Mutex<Option<String>>>,
    /// The least election timeout and its exclusive limit, in ticks.
    election_ticks: (usize, usize),
    seed: u64,
    ticks: u64,
    /// The node does not campaign before this tick.
    suppressed_until: u64,
}

impl Node {
    /// A node that continues with the state in `store`, of which everything up to the commit index is applied.
    pub(crate) fn new(me: NodeId, store: Store, timings: &Timings, seed: u64) -> Result<Self, EngineError> {
        let least = timings.ticks(timings.election_min).max(3);
        let election_ticks = (least, timings.ticks(timings.election_max).max(least + 1));
        let config = Config {
            id: raft_id(me),
            election_tick: election_ticks.0,
            heartbeat_tick: 2,
            min_election_tick: election_ticks.0,
            max_election_tick: election_ticks.1,
            applied: store.hard_state.commit.0,
            max_size_per_msg: MESSAGE_ENTRIES_BYTES,
            max_inflight_msgs: IN_FLIGHT_MAX,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            max_committed_size_per_ready: COMMITTED_BYTES,
            ..Config::default()
        };
        let storage_error = store.error.clone();
        let made = catch_unwind(AssertUnwindSafe(|| RawNode::new(&config, store, &logger())));
        let raw = match made {
            Ok(Ok(raw)) => raw,
            Ok(Err(error)) => return Err(EngineError(error.to_string())),
            Err(panic) => return Err(panic_error(&*panic, &storage_error)),
        };
        let mut node = Self { raw, storage_error, election_ticks, seed, ticks: 0, suppressed_until: 0 };
        node.draw_election_timeout();
        Ok(node)
    }

    fn call<T>(&mut self, call: impl FnOnce(&mut RawNode<Store>) -> T) -> Result<T, EngineError> {
        let result = catch_unwind(AssertUnwindSafe(|| call(&mut self.raw)));
        let result = result.map_err(|panic| panic_error(&*panic, &self.storage_error))?;
        self.draw_election_timeout();
        Ok(result)
    }

    /// raft-rs draws the election timeout from the thread's generator. Here it is a pure function of the node's seed, the
    /// term and the time, so that a simulation can be replayed.
    fn draw_election_timeout(&mut self) {
        let (least, limit) = self.election_ticks;
        let mixed = mix(self.seed ^ self.term().0.rotate_left(32) ^ (self.ticks / 64));
        let span = (limit - least) as u64;
        let timeout = least + usize::try_from(mixed % span.max(1)).unwrap_or(0);
        self.raw.raft.set_randomized_election_timeout(timeout);
    }

    pub(crate) fn term(&self) -> Epoch {
        Epoch(self.raw.raft.term)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        node_of(self.raw.raft.leader_id)
    }

    /// Returns a follower's matched index, whether it has responded lately, and whether a snapshot is being sent to it.
    pub(crate) fn progress(&self, node: NodeId) -> Option<(LogIndex, bool, bool)> {
        let progress = self.raw.raft.prs().get(raft_id(node))?;
        let snapshot = progress.state == ProgressState::Snapshot;
        Some((LogIndex(progress.matched), progress.recent_active, snapshot))
    }

    fn last_index(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.last_index())
    }

    pub(crate) fn is_transferring(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    pub(crate) fn has_pending_change(&self) -> bool {
        self.raw.raft.has_pending_conf()
    }

    /// Advances the clock by a tick. A node that is not a voter, or whose campaigns are suppressed, starts no election.
    pub(crate) fn tick(&mut self, is_voter: bool) -> Result<(), EngineError> {
        self.ticks += 1;
        let raft = &mut self.raw.raft;
        let due = raft.election_elapsed + 1 >= raft.randomized_election_timeout();
        if raft.state != StateRole::Leader && due && (!is_voter || self.ticks < self.suppressed_until) {
            // From the least timeout on the node votes for other candidates.
            raft.election_elapsed = self.election_ticks.0;
            return Ok(());
        }
        self.call(|raw| raw.tick()).map(|_| ())
    }

    /// Does not campaign for a number of ticks.
    pub(crate) fn suppress_campaign(&mut self, ticks: u64) {
        self.suppressed_until = self.ticks.saturating_add(ticks);
    }

    pub(crate) fn campaign(&mut self) -> Result<(), EngineError> {
        self.call(|raw| raw.campaign()).map(|_| ())
    }

    /// Stops following the leader of the term, and campaigns soon: after `candidates_before` others, each of which has time
    /// for its election, so that they do not split the votes. The vote of the term remains.
    pub(crate) fn forget_leader(&mut self, candidates_before: usize) -> Result<(), EngineError> {
        let term = self.term().0;
        self.call(|raw| {
            if raw.raft.state == StateRole::Follower {
                raw.raft.become_follower(term, raft::INVALID_ID);
            }
        })?;
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Follower {
            let wait = candidates_before.saturating_mul(CAMPAIGN_STAGGER_TICKS).saturating_add(1);
            raft.election_elapsed = raft.randomized_election_timeout().saturating_sub(wait);
        }
        Ok(())
    }

    /// Passes a peer's message to Raft. A message that Raft rejects is no failure of the node.
    pub(crate) fn step(&mut self, message: Message) -> Result<(), EngineError> {
        let stepped = self.call(|raw| raw.step(message))?;
        if let Err(error) = stepped {
            tracing::debug!(%error, "Raft has rejected a message");
        }
        Ok(())
    }

    /// Appends an entry as leader. Returns `None` if Raft rejects it because leadership is being transferred.
    pub(crate) fn propose(&mut self, data: Vec<u8>) -> Result<Option<LogIndex>, EngineError> {
        self.append(|raw| raw.propose(Vec::new(), data).is_ok())
    }

    /// Appends a change of the members, as [`Node::propose`] does an entry.
    pub(crate) fn propose_change(
        &mut self,
        change: raft::eraftpb::ConfChangeV2,
    ) -> Result<Option<LogIndex>, EngineError> {
        self.append(|raw| raw.propose_conf_change(Vec::new(), change).is_ok())
    }

    fn append(
        &mut self,
        append: impl FnOnce(&mut RawNode<Store>) -> bool,
    ) -> Result<Option<LogIndex>, EngineError> {
        let before = self.last_index();
        let appended = self.call(append)?;
        let after = self.last_index();
        Ok((appended && after > before).then_some(after))
    }

    /// Requests an index that a quorum confirms (ReadIndex). It is part of a later [`Ready`].
    pub(crate) fn read_index(&mut self, context: Vec<u8>) -> Result<(), EngineError> {
        self.call(|raw| raw.read_index(context))
    }

    pub(crate) fn transfer(&mut self, to: NodeId) -> Result<(), EngineError> {
        self.call(|raw| raw.transfer_leader(raft_id(to)))
    }

    /// Ends leadership without a successor, as a leader that has lost its quorum does.
    pub(crate) fn step_down(&mut self) -> Result<(), EngineError> {
        let term = self.term().0;
        self.call(|raw| {
            if raw.raft.state == StateRole::Leader {
                raw.raft.become_follower(term, raft::INVALID_ID);
            }
        })
    }

    pub(crate) fn unreachable(&mut self, node: NodeId) -> Result<(), EngineError> {
        self.call(|raw| raw.report_unreachable(raft_id(node)))
    }

    pub(crate) fn snapshot_sent(&mut self, node: NodeId, installed: bool) -> Result<(), EngineError> {
        let status = if installed { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.call(|raw| raw.report_snapshot(raft_id(node), status))
    }

    /// A node can be elected with its own removal in its log. raft-rs would keep it as a leader that rejects all proposals.
    pub(crate) fn apply_change(&mut self, change: &raft::eraftpb::ConfChangeV2) -> Result<(), EngineError> {
        let applied = self.call(|raw| raw.apply_conf_change(change))?;
        applied.map_err(|error| EngineError(format!("a change of the voters cannot be applied: {error}")))?;
        if self.raw.raft.promotable() { Ok(()) } else { self.step_down() }
    }

    /// Returns the node's output, if there is any. It must be processed and then passed to [`Node::advance`].
    pub(crate) fn ready(&mut self) -> Result<Option<Ready>, EngineError> {
        self.call(|raw| raw.has_ready().then(|| raw.ready()))
    }

    pub(crate) fn advance(&mut self, ready: Ready) -> Result<raft::LightReady, EngineError> {
        self.call(|raw| raw.advance(ready))
    }

    pub(crate) fn advance_apply(&mut self) -> Result<(), EngineError> {
        self.call(RawNode::advance_apply)
    }
}

/// The finalizer of SplitMix64, which maps similar numbers to unrelated ones.
fn mix(mut z: u64) -> u64 {
    z = z.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Returns the cause of a panic of raft-rs: the storage error that raft-rs cannot return, or its own message.
fn panic_error(panic: &(dyn std::any::Any + Send), storage_error: &Mutex<Option<String>>) -> EngineError {
    if let Some(error) = storage_error.lock().clone() {
        return EngineError(error);
    }
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
    let text = text.unwrap_or_else(|| "no reason was given".to_owned());
    if text.contains("to_commit") && text.contains("out of range") {
        return EngineError(format!(
            "the disk of this node has lost writes that it had acknowledged ({text}); \
             {REPLACE_DISK_AND_VOTER}"
        ));
    }
    EngineError(format!("the Raft engine reached an impossible state: {text}"))
}
