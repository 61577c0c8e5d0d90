//! The Raft node of openraft: its state, and its responses to the other nodes.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use bytes::Bytes;
use openraft::{
    Instant as _, RaftMetrics, ReadPolicy, ServerState,
    async_runtime::WatchReceiver as _,
    raft::{AppendError, VoteRequest, VoteResponse},
};
use parking_lot::Mutex;
use quorate_consensus::{
    CompactError, Leader, Snapshot as PortSnapshot,
    ids::{Epoch, LogIndex, NodeId},
    runtime::TaskScope,
};
use quorate_consensus_kit::{
    config::REPLACE_DISK_AND_VOTER, membership::Membership, snapshot::StagedSnapshot, transport::Event,
};
use tokio::sync::Semaphore;

use crate::{
    config::{Shared, VoterStorage},
    election_timer::ElectionTimer,
    peers::Peers,
    state_machine::StateMachine,
    storage::CODEC,
    transport::{AppendEntriesResponse, Message, Request, Response, decode, decode_vote},
    types::{
        EntryId, Snapshot, TypeConfig, entry_id_at, index_of, node_of, raft_id, snapshot_meta,
        to_kit_membership,
    },
    vote::{LeaderId, Vote},
    write_buffer::WriteBuffer,
};

/// Requests of peers in progress. Further ones are discarded, and repeated by the peer.
const REQUESTS_MAX: usize = 128;

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

pub(crate) struct Node {
    pub(crate) shared: Arc<Shared>,
    pub(crate) raft: Raft,
    pub(crate) storage: VoterStorage,
    pub(crate) buffer: Arc<WriteBuffer>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) election_timer: Mutex<ElectionTimer>,
    /// True during a transfer of leadership. Proposals are rejected, so that the successor's log becomes complete.
    pub(crate) is_transferring: AtomicBool,
    tasks: TaskScope,
    requests: Arc<Semaphore>,
    /// One snapshot is saved at a time, whether it comes from this node or from the leader.
    saving_snapshot: tokio::sync::Mutex<()>,
}

/// The state that openraft has reported last.
#[derive(Clone, Debug)]
pub(crate) struct RaftStatus {
    pub(crate) term: u64,
    pub(crate) is_leader: bool,
    /// The leader of the term, once a quorum has voted for it.
    pub(crate) leader: Option<NodeId>,
    pub(crate) last: LogIndex,
    /// The time since a quorum has responded to this node as leader, at the time of the report.
    pub(crate) quorum_contact_age: Option<Duration>,
    pub(crate) matched: BTreeMap<NodeId, LogIndex>,
    /// The error that has ended openraft.
    pub(crate) failure: Option<String>,
}

impl RaftStatus {
    pub(crate) fn of(metrics: &RaftMetrics<TypeConfig>) -> Self {
        let matched = metrics.replication.iter().flatten();
        let matched = matched.filter_map(|(id, entry)| Some((node_of(*id)?, index_of(entry.as_ref()?))));
        let is_leader = metrics.state == ServerState::Leader;
        // The only voter is its own quorum, and receives no responses.
        let quorum_contact_age = if is_leader && metrics.membership_config.voter_ids().eq([metrics.id]) {
            Some(Duration::ZERO)
        } else {
            metrics.last_quorum_acked.map(|sent| sent.elapsed())
        };
        Self {
            term: metrics.current_term,
            is_leader,
            leader: metrics.current_leader.and_then(node_of),
            last: LogIndex(metrics.last_log_index.map_or(0, |index| index.saturating_add(1))),
            quorum_contact_age,
            matched: matched.collect(),
            failure: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }
}

impl Node {
    pub(crate) fn new(
        raft: Raft,
        storage: VoterStorage,
        buffer: Arc<WriteBuffer>,
        peers: Arc<Peers>,
        election_timer: ElectionTimer,
        tasks: TaskScope,
    ) -> Self {
        Self {
            shared: peers.shared.clone(),
            raft,
            storage,
            buffer,
            peers,
            election_timer: Mutex::new(election_timer),
            is_transferring: AtomicBool::new(false),
            tasks,
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            saving_snapshot: tokio::sync::Mutex::new(()),
        }
    }

    /// Copies the current metrics, because openraft cannot update them while they are borrowed.
    fn status(&self) -> RaftStatus {
        RaftStatus::of(&self.raft.metrics().borrow_watched())
    }

    pub(crate) fn membership(&self) -> Membership {
        to_kit_membership(&self.storage.membership().1)
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.shared.progress.borrow().stopped
    }

    /// Returns the leader that this node has announced.
    pub(crate) fn leader(&self) -> Leader {
        self.shared.announcer.last().map_or(Leader::Unknown, |last| last.leader)
    }

    /// Returns the leader if it is another node.
    pub(crate) fn other_leader(&self) -> Option<NodeId> {
        match self.leader() {
            Leader::Other(node) => Some(node),
            _ => None,
        }
    }

    /// Returns whether this node leads an epoch.
    pub(crate) fn leads(&self, epoch: Epoch) -> bool {
        let last = self.shared.announcer.last();
        last.is_some_and(|last| last.epoch == epoch && matches!(last.leader, Leader::Me { .. }))
    }

    /// Handles an event of the transport. It does not wait for openraft.
    pub(crate) fn handle_event(self: &Arc<Self>, event: Event) {
        match event {
            Event::Message { from, body } => self.handle_message(from, body),
            Event::Unreachable(node) => self.peers.pending.fail(node),
            Event::ConnectionRefused(node) => self.handle_refused_connection(node),
            Event::SnapshotSent { to, installed } => {
                if let Some(sent) = self.peers.snapshots_sent.lock().remove(&to) {
                    // openraft may have cancelled the transfer.
                    let _gone = sent.send(installed);
                }
            }
            Event::Snapshot { from, body, membership, staged, installed } => {
                let node = self.clone();
                self.tasks.spawn(async move {
                    let result = node.install_snapshot(from, body, &membership, staged).await;
                    if let Err(problem) = &result {
                        tracing::info!(node = from.0, problem, "a received snapshot was not installed");
                    }
                    // The sender may have stopped waiting.
                    let _gone = installed.send(result.is_ok());
                });
            }
        }
    }

    /// Campaigns before the election timeout if the leader's process has ended. With Pre-Vote, a node that is wrong about it
    /// disturbs no leader.
    fn handle_refused_connection(&self, node: NodeId) {
        if self.status().leader == Some(node) {
            let voters = self.membership().voters.into_keys();
            let before = voters.filter(|voter| *voter != node && *voter < self.shared.me).count();
            self.election_timer.lock().record_refusal(self.shared.clock.now(), before);
        }
    }

    fn handle_message(self: &Arc<Self>, from: NodeId, body: Bytes) {
        let Some((id, message)) = decode(body, from) else {
            tracing::debug!(node = from.0, "discarded a malformed message");
            return;
        };
        self.shared.engine.lock().contacts.insert(from, self.shared.clock.now());
        match message {
            Message::Response(response) => {
                self.shared.transport.count_response();
                self.peers.pending.complete(from, id, response);
            }
            Message::Request(request) => {
                let Ok(permit) = self.requests.clone().try_acquire_owned() else { return };
                let node = self.clone();
                self.tasks.spawn(async move {
                    if let Some(response) = node.respond(from, request).await {
                        // The peer repeats a request without a response.
                        let _lost = node.peers.send(from, id, &Message::Response(response));
                    }
                    drop(permit);
                });
            }
        }
    }

    /// Returns `None` if openraft has ended, or if the request needs no response.
    async fn respond(&self, from: NodeId, request: Request) -> Option<Response> {
        match request {
            Request::AppendEntries(request) => {
                let response = match self.raft.append_entries(request).await.ok()? {
                    Ok(_) => AppendEntriesResponse::Success,
                    Err(AppendError::Conflict { .. }) => AppendEntriesResponse::Conflict,
                    Err(AppendError::HigherVote(vote)) => AppendEntriesResponse::HigherVote(vote),
                };
                if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
                    self.record_contact();
                }
                Some(Response::AppendEntries(response))
            }
            Request::Vote(request) => self.vote(request).await.map(Response::Vote),
            Request::PreVote(last) => Some(Response::PreVote(self.pre_vote(from, last))),
            Request::ReadIndex => Some(Response::ReadIndex(self.read_index().await)),
            Request::EndTerm { term, campaign } => {
                self.handle_end_of_term(from, term, campaign).await?;
                Some(Response::TermEnded)
            }
            Request::ReportLostEntry { term, index } => {
                self.handle_lost_entry(from, term, index);
                None
            }
        }
    }

    async fn vote(&self, request: VoteRequest<TypeConfig>) -> Option<VoteResponse<TypeConfig>> {
        let (term, status) = (request.vote.leader_id.term, self.status());
        let has_leader_ended = self.election_timer.lock().has_leader_ended(self.shared.clock.now());
        // openraft rejects every candidate during the lease of a leader, unless its term ends.
        if has_leader_ended && status.leader.is_some() && !status.is_leader && term > status.term {
            self.end_term(status.term).await?;
        }
        let response = self.raft.vote(request).await.ok()?;
        if response.vote_granted {
            self.record_contact();
        } else if response.vote == Vote::new(term, raft_id(self.shared.me)) {
            // Both nodes are candidates in this term.
            self.election_timer.lock().retry_pre_vote(self.shared.clock.now());
        }
        Some(response)
    }

    fn record_contact(&self) {
        self.election_timer.lock().record_contact(self.shared.clock.now());
    }

    /// Returns whether this node would vote for a candidate whose last entry is `last` (Raft thesis 9.6).
    fn pre_vote(&self, from: NodeId, last: Option<EntryId>) -> bool {
        let leads = matches!(self.leader(), Leader::Me { .. });
        let own_last = entry_id_at(self.storage.log.last());
        let (mut timer, now) = (self.election_timer.lock(), self.shared.clock.now());
        let is_granted = !leads && last >= own_last && timer.grants_pre_vote(now);
        if is_granted {
            timer.record_pre_vote(now, from < self.shared.me);
        }
        is_granted
    }

    /// Returns a commit index that a quorum has confirmed (ReadIndex). Only the leader can.
    pub(crate) async fn read_index(&self) -> Result<LogIndex, String> {
        let read = self.raft.get_read_log_id(ReadPolicy::ReadIndex).await;
        let (entry, _applied) = read.map_err(|error| error.to_string())?;
        let index = index_of(entry.log_id());
        self.buffer.synced(index).await.map_err(|error| error.to_string())?;
        Ok(index)
    }

    /// Ends the term because its leader steps down, and campaigns if the leader has chosen this node as its successor.
    async fn handle_end_of_term(&self, from: NodeId, term: u64, campaign: bool) -> Option<()> {
        let status = self.status();
        // The status lags while openraft writes: a follower may hold the lease of a leader that it has not reported yet.
        if status.term > term || status.term == term && status.leader.is_some_and(|leader| leader != from) {
            return None;
        }
        if campaign {
            self.raft.trigger().elect(false).await.ok()?;
            self.election_timer.lock().draw_timeout(self.shared.clock.now());
        } else {
            self.end_term(term).await?;
            self.record_contact();
        }
        Some(())
    }

    /// Ends a term: openraft receives a vote of the next term for no candidate. A leader steps down, and a follower may vote for
    /// another node at once.
    pub(crate) async fn end_term(&self, term: u64) -> Option<()> {
        let vote = Vote { leader_id: LeaderId::of(term.saturating_add(1), None), committed: false };
        // This request elects no leader, so it may pass the comparison of the logs with any entry.
        let mut request = VoteRequest::new(vote, Some(EntryId::new(Epoch(u64::MAX), u64::MAX - 1)));
        loop {
            let current = self.raft.vote(request.clone()).await.ok()?.vote;
            if current >= vote {
                return Some(());
            }
            // During a lease, openraft grants only a request that names the leader, as in a transfer of leadership.
            request.leadership_transfer_from = Some(current);
        }
    }

    /// Fails if the log does not contain an entry that the leader reports as acknowledged by this node.
    fn handle_lost_entry(&self, from: NodeId, term: u64, index: LogIndex) {
        let last = self.storage.log.last().index;
        let status = self.status();
        if status.term == term && status.leader == Some(from) && last < index {
            self.shared.fail(format!(
                "the disk of this node has lost writes that it had acknowledged (the log ends at entry {last}, \
                 entry {index} was acknowledged); {REPLACE_DISK_AND_VOTER}"
            ));
        }
    }

    /// Makes a received snapshot durable, and passes it to openraft. Its entries are committed whichever node has sent it, so
    /// that no entry is lost if openraft rejects it.
    async fn install_snapshot(
        &self,
        from: NodeId,
        body: Bytes,
        membership: &[u8],
        staged: StagedSnapshot,
    ) -> Result<(), String> {
        let vote = decode_vote(body, from).ok_or("its sender is not a leader")?;
        let position = staged.meta();
        // openraft would panic.
        if position.epoch.0 > vote.leader_id.term {
            return Err("it ends in a later term than that of its sender".to_owned());
        }
        let meta = snapshot_meta(&position, membership).ok_or("it contains no valid membership")?;
        let _one_at_a_time = self.saving_snapshot.lock().await;
        if position.index <= self.shared.progress.borrow().committed {
            return Ok(());
        }
        if self.status().term > vote.leader_id.term {
            return Err("its sender is the leader of an older term".to_owned());
        }
        let file = self.storage.snapshots.publish(staged).await.map_err(|error| {
            self.shared.fail(error.to_string());
            error.to_string()
        })?;
        let snapshot = Snapshot { meta, snapshot: file };
        let response = self.raft.install_full_snapshot(vote, snapshot).await;
        let response = response.map_err(|error| error.to_string())?;
        self.record_contact();
        if response.vote != vote || self.shared.progress.borrow().committed < position.index {
            return Err("openraft has rejected it".to_owned());
        }
        Ok(())
    }

    /// Saves a snapshot, and waits until openraft has deleted the entries that it replaces. openraft keeps those that a follower
    /// still needs; therefore the wait is limited.
    pub(crate) async fn save_snapshot(&self, snapshot: PortSnapshot) -> Result<(), CompactError> {
        let _one_at_a_time = self.saving_snapshot.lock().await;
        let committed = self.shared.progress.borrow().committed;
        let saved = self.storage.save_snapshot(committed, snapshot, &CODEC).await?;
        // A received snapshot that openraft has rejected may be ahead of openraft's commit index.
        if saved > committed || self.raft.trigger().snapshot().await.is_err() {
            return Ok(());
        }
        let unneeded = LogIndex(saved.0.saturating_sub(self.shared.catch_up_entries));
        let clock = &self.shared.clock;
        let deadline = clock.now().plus(self.shared.timings.election_max);
        while self.storage.log.base().index < unneeded && !self.is_stopped() && clock.now() < deadline {
            clock.sleep(self.shared.timings.tick()).await;
        }
        Ok(())
    }
}
