//! Implements openraft's network: sends its requests, and validates the responses.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use openraft::{
    OptionalSend, RaftNetwork, RaftNetworkFactory, Vote,
    error::{Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse},
};
use quorate_consensus::ids::{Epoch, LogIndex, NodeId};
use quorate_consensus_kit::membership::Member;
use tokio::sync::oneshot;

use crate::{
    peers::Peers,
    transport::{Message, Request, Response, encode_vote},
    types::{Snapshot, TypeConfig, index_or_zero, node_of},
    write_buffer::WriteBuffer,
};

type RequestError = RPCError<u64, Member, RaftError<u64>>;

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

    fn unreachable(&self, problem: &str) -> Unreachable {
        Unreachable::new(&io::Error::other(format!("node {}: {problem}", self.node)))
    }

    fn malformed(&self) -> NetworkError {
        NetworkError::new(&io::Error::other(format!("node {}: its response is malformed", self.node)))
    }
}

impl RaftNetwork<TypeConfig> for PeerClient {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RequestError> {
        if self.peers.is_replication_paused.load(Ordering::Relaxed) {
            return Err(self
                .unreachable("replication is paused, because this leader has lost its quorum")
                .into());
        }
        // This also stops the heartbeats of a leader whose disk hangs.
        let synced = self.buffer.synced(index_or_zero(request.leader_commit.as_ref())).await;
        synced.map_err(|error| Unreachable::new(&error))?;
        let term = request.vote.leader_id.term;
        let previous = index_or_zero(request.prev_log_id.as_ref());
        let last = request.entries.last().map_or(previous, |last| index_or_zero(Some(&last.log_id)));
        let Response::AppendEntries(response) =
            self.request(Request::AppendEntries(request), &option).await?
        else {
            return Err(self.malformed().into());
        };
        match &response {
            AppendEntriesResponse::Success => self.record_acknowledged(term, last),
            AppendEntriesResponse::PartialSuccess(matching) => {
                let matching = index_or_zero(matching.as_ref());
                if matching < previous || matching > last {
                    return Err(self.malformed().into());
                }
                self.record_acknowledged(term, matching);
            }
            // openraft would panic if a follower has lost an acknowledged entry. The follower receives a report instead, and fails.
            AppendEntriesResponse::Conflict if self.has_acknowledged(term, previous) => {
                let report = Request::ReportLostEntry { term, index: previous };
                // A lost report is repeated with the next request.
                let _lost = self.peers.send(self.node, 0, &Message::Request(report));
                return Err(self.unreachable("it has lost entries that it had acknowledged").into());
            }
            AppendEntriesResponse::Conflict if previous == LogIndex(0) => {
                return Err(self.malformed().into());
            }
            AppendEntriesResponse::Conflict => {}
            AppendEntriesResponse::HigherVote(vote) if vote.leader_id.term > term => {}
            AppendEntriesResponse::HigherVote(_) => return Err(self.malformed().into()),
        }
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, RequestError> {
        match self.request(Request::Vote(request), &option).await? {
            Response::Vote(response) => Ok(response),
            _ => Err(self.malformed().into()),
        }
    }

    /// Sends a snapshot on a separate connection. A transfer that openraft has cancelled continues; until it ends, no other one to
    /// the same peer is started, so that its result cannot be taken for that of another one.
    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        let index = index_or_zero(snapshot.meta.last_log_id.as_ref());
        let file = snapshot.snapshot.ok_or_else(|| self.unreachable("there is no snapshot to send"))?;
        let (done, installed) = oneshot::channel();
        {
            let mut sent = self.peers.snapshots_sent.lock();
            if sent.contains_key(&self.node) {
                return Err(self.unreachable("another snapshot is being sent").into());
            }
            sent.insert(self.node, done);
        }
        self.peers.shared.transport.send_snapshot(self.node, encode_vote(&vote), file);
        tokio::select! { biased;
            installed = installed => match installed {
                Ok(true) => {
                    self.record_acknowledged(vote.leader_id.term, index);
                    Ok(SnapshotResponse::new(vote))
                }
                _ => Err(self.unreachable("it has not installed the snapshot").into()),
            },
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(self.peers.shared.timings.heartbeat))
    }
}
