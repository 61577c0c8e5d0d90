//! A memory backend with the behavior that follows from the [`Location`] of its log.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use quorate_consensus::{
    BootstrapStatus, Committed, CompactError, Consensus, ConsensusHandle, Epoch, LeaderEvents, LogIndex,
    MembershipChange, MembershipError, NodeId, ProposeError, Resume, Snapshot, StartError, Status,
    Unavailable,
    memory::{Memory, MemoryCluster},
    runtime::{Runtime, create_dir_durably, replace_file},
};
use quorate_core::{broker::storage::backend_dirs, metadata::generation::Generation};

use super::{Location, MetadataLogs, raft::RaftCluster};
use crate::node::{BACKEND, METADATA};

/// The ids from here on are those of members that no machine has as its node id.
pub(super) const FIRST_HIDDEN_MEMBER: i32 = 30;

/// Returns the id under which an emptied voter reads a log without a vote.
pub(super) fn observer(node: NodeId) -> NodeId {
    NodeId(2 * FIRST_HIDDEN_MEMBER + node.0)
}

pub(super) struct Backend {
    logs: Arc<MetadataLogs>,
    consensus: MemoryCluster,
    node: NodeId,
    member: NodeId,
}

impl Backend {
    pub(super) fn new(
        logs: &Arc<MetadataLogs>,
        consensus: MemoryCluster,
        node: NodeId,
        generation: Option<&Generation>,
        runtime: &Runtime,
    ) -> Result<Self, String> {
        let stores_votes = logs.location == Location::Voters;
        let is_emptied = logs.with_log(generation, |log| {
            // With a leader, the operator replaces the voter.
            if log.consensus.leader().is_some() {
                log.emptied.remove(&node);
            }
            stores_votes && log.emptied.contains(&node)
        });
        if stores_votes && !is_emptied {
            let (disk, dir) = (&*runtime.disk, backend_dirs::path(Path::new(METADATA), BACKEND, generation));
            create_dir_durably(disk, &dir)
                .and_then(|()| replace_file(disk, &dir.join("votes"), &[]))
                .map_err(|error| error.to_string())?;
        }
        let member = if is_emptied { observer(node) } else { node };
        Ok(Self { logs: logs.clone(), consensus, node, member })
    }
}

#[async_trait]
impl Consensus for Backend {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let Self { logs, consensus, node, member } = *self;
        // The store may have been restored with the log of an earlier process.
        consensus.kill(member);
        let start = |resume| Box::new(Memory::new(&consensus, member)).start(resume);
        let inner = match start(resume).await {
            // The start does not wait for the store.
            Err(StartError::Foreign(reason)) if logs.location == Location::Store => {
                let inner = start(Resume::default()).await?;
                consensus.fail(member, &reason);
                inner
            }
            started => started?,
        };
        let is_cut_off = logs.cut_off.lock().contains(&node);
        match is_cut_off || logs.lacks_votes(node) {
            true => consensus.cut(member),
            false => consensus.heal(member),
        }
        Ok(Arc::new(Handle { inner, logs, node, lacks_votes: member != node, raft: None }))
    }
}

/// Leaves the hidden members out of the status, and shows the entries of a real backend to the checks.
pub(super) struct Handle {
    pub(super) inner: Arc<dyn ConsensusHandle>,
    pub(super) logs: Arc<MetadataLogs>,
    pub(super) node: NodeId,
    pub(super) lacks_votes: bool,
    pub(super) raft: Option<Arc<RaftCluster>>,
}

#[async_trait]
impl ConsensusHandle for Handle {
    fn leader_events(&self) -> LeaderEvents {
        self.inner.leader_events()
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        self.raft
            .clone()
            .map_or_else(|| self.inner.committed(after), |raft| raft.observe(self.inner.clone(), after))
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        self.inner.propose(epoch, entry).await
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        self.inner.read_barrier().await
    }

    async fn compact(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        self.inner.compact(snapshot).await
    }

    async fn change_membership(&self, change: MembershipChange) -> Result<(), MembershipError> {
        self.logs.begin_change(&change, &self.status())?;
        self.inner.change_membership(change).await
    }

    fn emptied_voters(&self) -> Option<BTreeSet<NodeId>> {
        self.logs.emptied_voters(&self.status()).or_else(|| self.inner.emptied_voters())
    }

    async fn resign(&self, epoch: Epoch) {
        self.inner.resign(epoch).await;
    }

    fn status(&self) -> Status {
        let mut status = self.inner.status();
        status.voters.retain(|node, _| node.0 < FIRST_HIDDEN_MEMBER);
        status.peers.retain(|peer| peer.node.is_some_and(|id| id != self.node && id.0 < FIRST_HIDDEN_MEMBER));
        if self.lacks_votes {
            status.bootstrap = Some(BootstrapStatus { joined: Default::default(), missing: Vec::new() });
        }
        status
    }

    async fn shutdown(&self) {
        self.inner.shutdown().await;
    }
}
