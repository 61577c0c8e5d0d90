//! Implements the consensus port with openraft.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use quorate_consensus::{
    Committed, CompactError, Consensus, ConsensusHandle, Leader, LeaderEvent, LeaderEvents, LogIndex,
    MembershipChange, MembershipError, NodeId, ProposeError, Resume, Snapshot, StartError, Status,
    Unavailable, ids::Epoch,
};
use quorate_consensus_kit::{monitor::VoterMonitor, startup::start_voter};

use crate::{
    config::{Handle, OpenraftConfig},
    engine::Engine,
    node::Node,
    storage::CODEC,
};

/// A configured voter that is not started.
pub struct Openraft {
    config: OpenraftConfig,
    monitor: VoterMonitor,
    /// Shared with the handle, and set by the engine.
    pub(crate) node: Arc<OnceLock<Arc<Node>>>,
}

impl Openraft {
    /// Checks the configuration. No file is opened before [`Consensus::start`].
    ///
    /// # Errors
    /// [`StartError::Config`], which names the key.
    pub fn new(config: OpenraftConfig) -> Result<Self, StartError> {
        config.check()?;
        Ok(Self { config, monitor: VoterMonitor::default(), node: Arc::default() })
    }

    /// Returns the source of this voter's metrics.
    #[must_use]
    pub fn monitor(&self) -> VoterMonitor {
        self.monitor.clone()
    }
}

#[async_trait]
impl Consensus for Openraft {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let (voter, context) = start_voter("openraft", self.config, resume)?;
        self.monitor.attach(&voter.shared);
        let node = self.node;
        let started = node.clone();
        let engine = |context, recovered| async move {
            let engine = Engine::start(context, recovered).await?;
            // Set once: a voter has one engine.
            let _first = started.set(engine.node());
            engine.run().await
        };
        context.run(resume, &CODEC, engine).await?;
        Ok(Arc::new(OpenraftHandle { voter, node }))
    }
}

struct OpenraftHandle {
    voter: Handle,
    /// Set once the cluster has been bootstrapped.
    node: Arc<OnceLock<Arc<Node>>>,
}

impl OpenraftHandle {
    async fn save_snapshot(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        self.node.get().ok_or(CompactError::Foreign)?.save_snapshot(snapshot).await
    }
}

#[async_trait]
impl ConsensusHandle for OpenraftHandle {
    fn leader_events(&self) -> LeaderEvents {
        self.voter.shared.announcer.subscribe()
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        self.voter.shared.committed(after)
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        if self.voter.is_stopped() {
            return Err(ProposeError::Stopped);
        }
        let Some(node) = self.node.get() else { return Err(ProposeError::NotLeader { hint: None }) };
        if !node.leads(epoch) {
            return Err(ProposeError::NotLeader { hint: node.other_leader() });
        }
        let permit = self.voter.proposal_limit.acquire(&entry)?;
        node.propose(epoch, entry, permit).await
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        match self.node.get() {
            Some(node) => node.read_barrier().await,
            None => Err(Unavailable(self.voter.shared.status().waiting_for())),
        }
    }

    async fn compact(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        self.voter.compact(self.save_snapshot(snapshot)).await
    }

    async fn change_membership(&self, change: MembershipChange) -> Result<(), MembershipError> {
        let events = self.leader_events();
        // Without a quorum openraft remains the leader, and would wait for one without a limit.
        tokio::select! { biased;
            changed = self.voter.change_membership(change) => changed,
            () = lost_leadership(events) => {
                let reason = "this node has lost its quorum; the change may still be committed";
                Err(MembershipError::Unavailable(reason.to_owned()))
            }
        }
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

/// Returns when this node, if it is the leader now, is not the leader any more. On another node it does not return.
async fn lost_leadership(mut events: LeaderEvents) {
    let leads = |event: LeaderEvent| matches!(event.leader, Leader::Me { .. });
    if !events.next().await.is_some_and(leads) {
        return std::future::pending().await;
    }
    while events.next().await.is_some_and(leads) {}
}
