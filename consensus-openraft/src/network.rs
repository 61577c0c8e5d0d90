//! Implements openraft's network: sends its requests, and validates the responses.

use std::sync::{Arc, atomic::Ordering};

use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{AppendError, AppendResult, SnapshotResponse, VoteRequest, VoteResponse},
};
use quorate_consensus::ids::{Epoch, LogIndex, NodeId};
use quorate_consensus_kit::{membership::Member, snapshot::SnapshotFile};
use tokio::sync::oneshot;

use crate::{
    peers::Peers,
    transport::{AppendEntries, AppendEntriesResponse, Message, Request, Response, encode_vote},
    types::{EntryId, Snapshot, TypeConfig, index_of, index_or_zero, node_of},
    vote::Vote,
    write_buffer::WriteBuffer,
};

type RequestError = RPCError<TypeConfig>;

pub(crate) struct Network {
    pub(crate) peers: Arc<Peers>,
    pub(crate) buffer: Arc<WriteBuffer>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, member: &Member) -> PeerClient {
        // All ids in a membership are those of nodes. Any other would be unreachable.
        let node = node_of(target).unwrap_or(NodeId(-1));
        // A node that is added again has acknowledged nothing, whether its directory is a new one or was emptied.
        let since = member.since;
        self.peers.acknowledged.lock().retain(|(id, added), _| *id != node || *added == since);
        PeerClient { peers: self.peers.clone(), buffer: self.buffer.clone(), node, since }
    }
}

/// Sends openraft's requests to one peer.
pub(crate) struct PeerClient {
    peers: Arc<Peers>,
    buffer: Arc<WriteBuffer>,
    node: NodeId,
    /// See [`Member::since`].
    since: LogIndex,
}

impl PeerClient {
    async fn request(&self, request: Request, option: &RPCOption) -> Result<Response, RequestError> {
        let response = self.peers.request(self.node, request, option.hard_ttl()).await;
        response.ok_or_else(|| self.unreachable("no response").into())
    }

    fn record_acknowledged(&self, term: u64, index: LogIndex) {
        let mut acknowledged = self.peers.acknowledged.lock();
        let last = acknowledged.entry((self.node, self.since)).or_default();
        *last = (*last).max((Epoch(term), index));
    }

    /// openraft may send a request after the end of its term. By then the next leader may have replaced the peer.
    fn has_acknowledged(&self, term: u64, index: LogIndex) -> bool {
        let last = self.peers.acknowledged.lock().get(&(self.node, self.since)).copied();
        term == self.buffer.hard_state().term
            && last.is_some_and(|(epoch, last)| epoch.0 == term && last >= index)
    }

    /// Converts a conflict at `previous`. openraft requires that a follower keeps the entries that it has acknowledged. One that has
    /// lost some receives a report instead, and fails.
    fn conflict(
        &self,
        term: u64,
        previous: Option<EntryId>,
    ) -> Result<AppendError<TypeConfig>, RequestError> {
        let log_id = previous.ok_or_else(|| self.malformed())?;
        let index = index_of(&log_id);
        if self.has_acknowledged(term, index) {
            // A lost report is repeated with the next request.
            let _lost =
                self.peers.send(self.node, 0, &Message::Request(Request::ReportLostEntry { term, index }));
            return Err(self.unreachable("it has lost entries that it had acknowledged").into());
        }
        Ok(AppendError::Conflict { log_id, hint: None })
    }

    /// Returns the vote of the peer, after a heartbeat of the leader with `vote`.
    ///
    /// openraft counts the response to a snapshot into the quorum of a read index. But a peer that has committed the entries of a
    /// snapshot reports it as installed even if it follows a later leader.
    async fn confirm_leadership(&self, vote: Vote) -> Result<Vote, Unreachable<TypeConfig>> {
        let heartbeat = AppendEntries { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let timeout = self.peers.shared.timings.election_max;
        match self.peers.request(self.node, Request::AppendEntries(heartbeat), timeout).await {
            Some(Response::AppendEntries(AppendEntriesResponse::Success)) => Ok(vote),
            Some(Response::AppendEntries(AppendEntriesResponse::HigherVote(higher)))
                if higher.leader_id.term > vote.leader_id.term =>
            {
                Ok(higher)
            }
            _ => Err(self.unreachable("no response after the snapshot")),
        }
    }

    fn unreachable(&self, problem: &str) -> Unreachable<TypeConfig> {
        Unreachable::from_string(format!("node {}: {problem}", self.node))
    }

    fn malformed(&self) -> NetworkError<TypeConfig> {
        NetworkError::from_string(format!("node {}: its response is malformed", self.node))
    }
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = Arc<SnapshotFile>;

    async fn append_entries(
        &mut self,
        request: AppendEntries,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RequestError> {
        if self.peers.is_replication_paused.load(Ordering::Relaxed) {
            return Err(self
                .unreachable("replication is paused, because this leader has lost its quorum")
                .into());
        }
        // This also stops the heartbeats of a leader whose disk hangs.
        let synced = self.buffer.synced(index_or_zero(request.leader_commit.as_ref())).await;
        synced.map_err(|error| Unreachable::new(&error))?;
        let term = request.vote.leader_id.term;
        let (previous, last) = (request.prev_log_id, request.last_log_id());
        let Response::AppendEntries(response) =
            self.request(Request::AppendEntries(request), &option).await?
        else {
            return Err(self.malformed().into());
        };
        let matching = match response {
            AppendEntriesResponse::Success => last,
            AppendEntriesResponse::PartialSuccess(matching) => {
                let sent = index_or_zero(previous.as_ref())..=index_or_zero(last.as_ref());
                if !sent.contains(&index_or_zero(matching.as_ref())) {
                    return Err(self.malformed().into());
                }
                matching
            }
            AppendEntriesResponse::Conflict => return self.conflict(term, previous).map(Err),
            AppendEntriesResponse::HigherVote(vote) if vote.leader_id.term > term => {
                return Ok(Err(AppendError::HigherVote(vote)));
            }
            AppendEntriesResponse::HigherVote(_) => return Err(self.malformed().into()),
        };
        self.record_acknowledged(term, index_or_zero(matching.as_ref()));
        Ok(Ok(matching))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RequestError> {
        match self.request(Request::Vote(request), &option).await? {
            Response::Vote(response) => Ok(response),
            _ => Err(self.malformed().into()),
        }
    }

    /// Sends a snapshot on a separate connection. A transfer that openraft has cancelled continues; until it ends, no other one to
    /// the same peer is started, so that its result cannot be taken for that of another one.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let index = index_or_zero(snapshot.meta.last_log_id.as_ref());
        let (done, installed) = oneshot::channel();
        {
            let mut sent = self.peers.snapshots_sent.lock();
            if sent.contains_key(&self.node) {
                return Err(self.unreachable("another snapshot is being sent").into());
            }
            sent.insert(self.node, done);
        }
        self.peers.shared.transport.send_snapshot(self.node, encode_vote(&vote), snapshot.snapshot);
        tokio::select! { biased;
            installed = installed => match installed {
                Ok(true) => {
                    self.record_acknowledged(vote.leader_id.term, index);
                    Ok(SnapshotResponse::new(self.confirm_leadership(vote).await?))
                }
                _ => Err(self.unreachable("it has not installed the snapshot").into()),
            },
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(self.peers.shared.timings.heartbeat)))
    }
}
