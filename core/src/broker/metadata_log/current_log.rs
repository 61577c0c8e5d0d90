//! One [`ConsensusHandle`] over all generations. It calls the backend of the current one and adds that generation's base, so
//! that the rest of the node has indexes and epochs that only grow.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use quorate_consensus::{
    Committed, CompactError, ConsensusHandle, Leader, LeaderAnnouncer, LeaderEvents, MembershipChange,
    MembershipError, ProposeError, Snapshot, SnapshotMeta, Status, Unavailable, leader_channel,
};

use super::running_backends::RunningBackends;
use crate::{
    ids::{Epoch, LogIndex, NodeId},
    metadata::generation::{Base, Generation},
};

const NO_BACKEND: &str = "this node runs no consensus backend";

pub(super) struct CurrentLog {
    pub(super) backends: RunningBackends,
    record: Mutex<Option<Arc<Generation>>>,
    announcer: LeaderAnnouncer,
}

impl CurrentLog {
    pub(super) fn new(backends: RunningBackends, record: Option<Arc<Generation>>) -> Self {
        Self { backends, record: Mutex::new(record), announcer: leader_channel().0 }
    }

    /// The record of the current generation, if it has one.
    pub(super) fn record(&self) -> Option<Arc<Generation>> {
        self.record.lock().clone()
    }

    pub(super) fn enter(&self, record: Option<Arc<Generation>>) {
        *self.record.lock() = record;
    }

    /// `None` while the node waits for a recovery, and while the backend starts.
    pub(super) fn backend(&self) -> Option<(Arc<dyn ConsensusHandle>, Base)> {
        let (id, base) = self.record().map(|record| (record.id, record.base)).unzip();
        Some((self.backends.find(id)?.handle.clone(), base.unwrap_or_default()))
    }

    /// Announces the leaders of the current backend until it stops.
    pub(super) async fn announce_leaders(&self) {
        let Some((backend, base)) = self.backend() else { return };
        let mut events = backend.leader_events();
        while let Some(event) = events.next().await {
            let leader = match event.leader {
                Leader::Me { opened_at } => Leader::Me { opened_at: base.index(opened_at) },
                other => other,
            };
            if !self.announcer.announce(base.epoch(event.epoch), leader) {
                // The leader has resumed its epoch, and this subscriber has skipped the event in between.
                self.announce_no_leader();
                self.announcer.announce(base.epoch(event.epoch), leader);
            }
        }
        self.announce_no_leader();
    }

    pub(super) fn announce_no_leader(&self) {
        if let Some(last) = self.announcer.last() {
            self.announcer.announce(last.epoch, Leader::Unknown);
        }
    }

    pub(super) fn end_leader_events(&self) {
        self.announcer.stop();
    }

    /// The backend with its own number of `epoch`; `None` for an epoch of an earlier generation.
    fn backend_of(&self, epoch: Epoch) -> Option<(Arc<dyn ConsensusHandle>, Base, Epoch)> {
        let (backend, base) = self.backend()?;
        Some((backend, base, base.backend_epoch(epoch)?))
    }
}

#[async_trait]
impl ConsensusHandle for CurrentLog {
    fn leader_events(&self) -> LeaderEvents {
        self.announcer.subscribe()
    }

    /// The stream stays with the generation that is current at the call.
    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        let Some((backend, base)) = self.backend() else { return stream::empty().boxed() };
        let add_base = move |item| match item {
            Committed::Entry { index, epoch, data } => {
                Committed::Entry { index: base.index(index), epoch: base.epoch(epoch), data }
            }
            Committed::Snapshot(Snapshot { meta, chunks }) => {
                let meta =
                    SnapshotMeta { index: base.index(meta.index), epoch: base.epoch(meta.epoch), ..meta };
                Committed::Snapshot(Snapshot { meta, chunks })
            }
        };
        backend.committed(base.backend_index(after).unwrap_or_default()).map(add_base).boxed()
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        let (backend, base, epoch) = self.backend_of(epoch).ok_or(ProposeError::NotLeader { hint: None })?;
        Ok(base.index(backend.propose(epoch, entry).await?))
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        let (backend, base) = self.backend().ok_or_else(|| Unavailable(NO_BACKEND.to_owned()))?;
        Ok(base.index(backend.read_barrier().await?))
    }

    async fn compact(&self, Snapshot { meta, chunks }: Snapshot) -> Result<(), CompactError> {
        let Some((backend, base, epoch)) = self.backend_of(meta.epoch) else { return Ok(()) };
        let index = base.backend_index(meta.index).ok_or(CompactError::Foreign)?;
        backend.compact(Snapshot { meta: SnapshotMeta { index, epoch, ..meta }, chunks }).await
    }

    async fn change_membership(&self, change: MembershipChange) -> Result<(), MembershipError> {
        self.backend().ok_or(MembershipError::NotLeader)?.0.change_membership(change).await
    }

    fn emptied_voters(&self) -> Option<BTreeSet<NodeId>> {
        self.backend()?.0.emptied_voters()
    }

    async fn resign(&self, epoch: Epoch) {
        if let Some((backend, _, epoch)) = self.backend_of(epoch) {
            backend.resign(epoch).await;
        }
    }

    fn status(&self) -> Status {
        let Some((backend, base)) = self.backend() else {
            return Status { backend: "none", ..Status::default() };
        };
        let mut status = backend.status();
        status.epoch = base.epoch(status.epoch);
        let snapshot = Some(&mut status.snapshot).filter(|index| index.0 > 0);
        let matched = status.peers.iter_mut().filter_map(|peer| peer.matched.as_mut());
        for index in matched.chain(snapshot).chain([&mut status.first, &mut status.committed]) {
            *index = base.index(*index);
        }
        status
    }

    async fn shutdown(&self) {
        self.backends.shutdown().await;
        self.end_leader_events();
    }
}
