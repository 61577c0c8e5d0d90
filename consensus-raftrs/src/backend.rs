//! Implements the consensus port with raft-rs.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use quorate_consensus::{
    Committed, CompactError, Consensus, ConsensusHandle, LeaderEvents, LogIndex, MembershipChange,
    MembershipError, NodeId, ProposeError, Resume, Snapshot, StartError, Status, Unavailable, ids::Epoch,
};
use quorate_consensus_kit::{monitor::VoterMonitor, startup::start_voter};
use tokio::sync::{mpsc, oneshot};

use crate::{
    config::{Handle, REQUESTS_MAX, RaftrsConfig},
    engine::{Engine, Request},
    proposals::ProposalReply,
    storage::CODEC,
};

/// A configured voter that is not started.
pub struct Raftrs {
    config: RaftrsConfig,
    monitor: VoterMonitor,
}

impl Raftrs {
    /// Checks the configuration. No file is opened before [`Consensus::start`].
    ///
    /// # Errors
    /// [`StartError::Config`], which names the key.
    pub fn new(config: RaftrsConfig) -> Result<Self, StartError> {
        config.check()?;
        Ok(Self { config, monitor: VoterMonitor::default() })
    }

    /// Returns the source of this voter's metrics.
    #[must_use]
    pub fn monitor(&self) -> VoterMonitor {
        self.monitor.clone()
    }
}

#[async_trait]
impl Consensus for Raftrs {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let (voter, context) = start_voter("raftrs", self.config, resume)?;
        self.monitor.attach(&voter.shared);
        let (requests, received) = mpsc::channel(REQUESTS_MAX);
        let engine = |context, recovered| async {
            let engine = Engine::new(context, recovered, received);
            engine.map_err(|error| error.0)?.run().await.map_err(|error| error.0)
        };
        context.run(resume, &CODEC, engine).await?;
        Ok(Arc::new(RaftrsHandle { voter, requests, compacting: tokio::sync::Mutex::new(()) }))
    }
}

struct RaftrsHandle {
    voter: Handle,
    requests: mpsc::Sender<Request>,
    /// One snapshot is saved at a time.
    compacting: tokio::sync::Mutex<()>,
}

impl RaftrsHandle {
    async fn save_snapshot(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        let shared = &self.voter.shared;
        let storage = shared.storage.get().ok_or(CompactError::Foreign)?;
        let _one_at_a_time = self.compacting.lock().await;
        let committed = shared.progress.borrow().committed;
        let saved = storage.save_snapshot(committed, snapshot, &CODEC).await?;
        let unneeded = LogIndex(saved.0.saturating_sub(shared.catch_up_entries));
        storage.log.compact(unneeded).await.map_err(|error| CompactError::Storage(error.to_string()))
    }
}

#[async_trait]
impl ConsensusHandle for RaftrsHandle {
    fn leader_events(&self) -> LeaderEvents {
        self.voter.shared.announcer.subscribe()
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        self.voter.shared.committed(after)
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        let shared = &self.voter.shared;
        if self.voter.is_stopped() {
            return Err(ProposeError::Stopped);
        }
        if shared.storage.get().is_none() {
            return Err(ProposeError::NotLeader { hint: None });
        }
        let permit = self.voter.proposal_limit.acquire(&entry)?;
        let (done, result) = oneshot::channel();
        let request = Request::Propose { epoch, entry, reply: ProposalReply { permit, done } };
        match self.requests.try_send(request) {
            Ok(()) if self.voter.is_stopped() => return Err(ProposeError::Unknown),
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(_)) => return Err(ProposeError::Busy),
            Err(mpsc::error::TrySendError::Closed(_)) => return Err(ProposeError::Stopped),
        }
        // The engine limits the wait for a quorum; this timeout limits the wait for a disk that hangs.
        let result = shared.clock.timeout(shared.timings.election_max * 10, result).await;
        result.unwrap_or(Ok(Err(ProposeError::Unknown))).unwrap_or(Err(ProposeError::Unknown))
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        let shared = &self.voter.shared;
        let stopped = || Unavailable("the backend has stopped".to_owned());
        if shared.storage.get().is_none() {
            return Err(Unavailable(shared.status().waiting_for()));
        }
        let (done, barrier) = oneshot::channel();
        self.requests.send(Request::Read { done }).await.map_err(|_| stopped())?;
        match shared.clock.timeout(shared.timings.election_max * 10, barrier).await {
            Ok(barrier) => barrier.unwrap_or_else(|_| Err(stopped())),
            Err(_) => Err(Unavailable("the disk of this node hangs".to_owned())),
        }
    }

    async fn compact(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        self.voter.compact(self.save_snapshot(snapshot)).await
    }

    async fn change_membership(&self, change: MembershipChange) -> Result<(), MembershipError> {
        self.voter.change_membership(change).await
    }

    async fn resign(&self, epoch: Epoch) {
        self.voter.step_down(epoch).await;
    }

    fn emptied_voters(&self) -> Option<BTreeSet<NodeId>> {
        Some(self.voter.shared.transport.emptied_voters())
    }

    fn status(&self) -> Status {
        self.voter.shared.status()
    }

    async fn shutdown(&self) {
        self.voter.shutdown().await;
    }
}
