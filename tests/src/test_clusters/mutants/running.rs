//! The running node of a mutant: the memory backend with one violation.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use quorate_consensus::{
    Committed, CompactError, ConsensusHandle, Epoch, Leader, LeaderEvents, LogId, LogIndex, MembershipChange,
    MembershipError, NodeId, ProposeError, Resume, Snapshot, Status, Unavailable, runtime::TaskScope,
};

use super::{MutantConsensus, Mutation};

/// The entry that three mutations omit, repeat or reorder.
const AFFECTED_INDEX: LogIndex = LogIndex(60);

/// The epoch in which [`Mutation::SecondLeader`] announces a second leader.
const CONTESTED_EPOCH: Epoch = Epoch(8);

pub(super) struct MutantHandle {
    mutant: MutantConsensus,
    inner: Arc<dyn ConsensusHandle>,
    resume: Resume,
    offset: u64,
    tasks: TaskScope,
    seen: Mutex<BTreeMap<Bytes, LogIndex>>,
    compacted: Mutex<Option<LogIndex>>,
    first: tokio::sync::Mutex<bool>,
    batch: tokio::sync::Mutex<()>,
}

impl MutantHandle {
    pub(super) fn new(mutant: MutantConsensus, inner: Arc<dyn ConsensusHandle>, resume: Resume) -> Self {
        let tasks = TaskScope::threaded();
        let offset = mutant.shared.offset.load(Ordering::SeqCst);
        let relay = EventRelay {
            mutation: mutant.mutation,
            node: mutant.node,
            offset,
            announcer: mutant.announcer.clone(),
            events: inner.leader_events(),
        };
        tasks.spawn(relay.run());
        let seen = Mutex::new(BTreeMap::new());
        Self {
            mutant,
            inner,
            resume,
            offset,
            tasks,
            seen,
            compacted: Mutex::new(None),
            first: tokio::sync::Mutex::new(true),
            batch: tokio::sync::Mutex::new(()),
        }
    }

    fn mutation(&self) -> Mutation {
        self.mutant.mutation
    }

    /// The epoch of the memory backend for an epoch of the mutant.
    fn inner_epoch(&self, epoch: Epoch) -> Epoch {
        match self.mutation() {
            Mutation::AcceptsAnyEpoch => self.inner.status().epoch,
            _ => Epoch(epoch.0.saturating_add(self.offset)),
        }
    }
}

/// Forwards leader events, with the mutation.
struct EventRelay {
    mutation: Mutation,
    node: NodeId,
    offset: u64,
    announcer: quorate_consensus::LeaderAnnouncer,
    events: LeaderEvents,
}

impl EventRelay {
    async fn run(mut self) {
        let mut suspended = false;
        while let Some(event) = self.events.next().await {
            let mut leader = event.leader;
            match (self.mutation, &mut leader) {
                (Mutation::NeverAnnounces, _) => continue,
                (Mutation::IsolatedStaysLeader, Leader::Unknown) => continue,
                (Mutation::AnnouncesBeforeOpening, Leader::Me { opened_at }) if event.epoch > Epoch(1) => {
                    opened_at.0 -= 1;
                }
                (Mutation::ResumesElsewhere, Leader::Me { opened_at }) if suspended => opened_at.0 += 1,
                (Mutation::SecondLeader, Leader::Other(_))
                    if event.epoch >= CONTESTED_EPOCH && self.node == NodeId(2) =>
                {
                    leader = Leader::Me { opened_at: LogIndex(1) };
                }
                _ => {}
            }
            suspended = leader == Leader::Unknown;
            self.announcer.announce(Epoch(event.epoch.0.saturating_sub(self.offset)), leader);
        }
        self.announcer.stop();
    }
}

impl Drop for MutantHandle {
    fn drop(&mut self) {
        self.tasks.kill();
        self.mutant.announcer.stop();
        self.mutant.shared.running.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The committed entries, with the mutation.
fn mutate_log(
    mutation: Mutation,
    node: NodeId,
    inner: BoxStream<'static, Committed>,
) -> BoxStream<'static, Committed> {
    let mut after_snapshot = false;
    let mut held: Option<Committed> = None;
    let mutated = inner.flat_map(move |item| {
        let index = match &item {
            Committed::Entry { index, .. } => *index,
            Committed::Snapshot(snapshot) => snapshot.meta.index,
        };
        let after_snapshot_item =
            std::mem::replace(&mut after_snapshot, matches!(item, Committed::Snapshot(_)));
        let items = match mutation {
            Mutation::DropsEntry if index == AFFECTED_INDEX => vec![],
            Mutation::HoleAfterSnapshot if after_snapshot_item => vec![],
            Mutation::RepeatsEntry if index == AFFECTED_INDEX => match item {
                Committed::Entry { index, epoch, data } => {
                    let again = Committed::Entry { index, epoch, data: data.clone() };
                    vec![again, Committed::Entry { index, epoch, data }]
                }
                other @ Committed::Snapshot(_) => vec![other],
            },
            Mutation::FallingEpoch | Mutation::AltersData | Mutation::AltersSnapshot => {
                vec![mutate_item(mutation, node, item)]
            }
            Mutation::SwapsEntries if index == AFFECTED_INDEX => {
                held = Some(item);
                vec![]
            }
            Mutation::SnapshotAwaitsEntry if after_snapshot => {
                held = Some(item);
                vec![]
            }
            Mutation::SnapshotAwaitsEntry => held.take().into_iter().chain([item]).collect(),
            _ => std::iter::once(item).chain(held.take()).collect(),
        };
        stream::iter(items)
    });
    mutated.boxed()
}

/// Modifies an item of the log.
fn mutate_item(mutation: Mutation, node: NodeId, item: Committed) -> Committed {
    match (mutation, item) {
        (Mutation::FallingEpoch, Committed::Entry { index, epoch: Epoch(5), data }) => {
            Committed::Entry { index, epoch: Epoch(2), data }
        }
        (Mutation::AltersData, Committed::Entry { index, epoch, data })
            if node > NodeId(1) && !data.is_empty() =>
        {
            Committed::Entry { index, epoch, data: data.slice(1..) }
        }
        (Mutation::AltersSnapshot, Committed::Snapshot(Snapshot { meta, .. })) => {
            let zeros = Bytes::from(vec![0; usize::try_from(meta.bytes).unwrap_or(0)]);
            Committed::Snapshot(Snapshot { meta, chunks: stream::iter([Ok(zeros)]).boxed() })
        }
        (_, item) => item,
    }
}

#[async_trait]
impl ConsensusHandle for MutantHandle {
    fn leader_events(&self) -> LeaderEvents {
        let mut events = self.mutant.announcer.subscribe();
        if self.mutation() == Mutation::LateSubscriberWaits {
            // Removes the current event from the subscription.
            let _ = futures_util::FutureExt::now_or_never(events.next());
        }
        events
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        let repeats = self.mutation() == Mutation::ForgetsAfterRestart && self.resume.applied > LogIndex(0);
        let stream = self.inner.committed(if repeats { LogIndex(0) } else { after });
        match self.mutation() {
            Mutation::StreamsOutliveShutdown => stream.chain(stream::pending()).boxed(),
            Mutation::MixesLogs => {
                let globals = self.mutant.shared.globals.clone();
                let cached = move |mut item| {
                    if let Committed::Entry { index, data, .. } = &mut item {
                        *data = globals.entries.lock().entry(*index).or_insert_with(|| data.clone()).clone();
                    }
                    item
                };
                stream.map(cached).boxed()
            }
            mutation => mutate_log(mutation, self.mutant.node, stream),
        }
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        let limit = self.inner.status().max_entry_bytes;
        let entry = match self.mutation() {
            Mutation::LimitOffByOne if entry.len() == limit + 1 => entry.slice(..limit),
            _ => entry,
        };
        match self.mutation() {
            Mutation::Deduplicates => {
                if let Some(&index) = self.seen.lock().get(&entry) {
                    return Ok(index);
                }
            }
            // The first of several proposals waits for the second.
            Mutation::ReordersProposals if entry.starts_with(b"entry 0") => {
                let mut first = self.first.lock().await;
                if std::mem::take(&mut *first) {
                    self.mutant.cluster.clock().sleep(Duration::from_millis(1)).await;
                }
            }
            Mutation::SilenceHoldsUp if self.mutant.shared.silenced.load(Ordering::SeqCst) => {
                self.mutant.cluster.clock().sleep(Duration::from_millis(200)).await;
            }
            Mutation::LimitsBatch if entry.len() == limit => {
                let _alone = self.batch.try_lock().map_err(|_| ProposeError::TooLarge)?;
                self.mutant.cluster.clock().sleep(Duration::from_millis(1)).await;
            }
            Mutation::ShutdownStopsAll => {
                let shared = &self.mutant.shared;
                if shared.globals.shut_down.load(Ordering::SeqCst) && !shared.shut_down.load(Ordering::SeqCst)
                {
                    return Err(ProposeError::Stopped);
                }
            }
            Mutation::NeedsEveryone => {
                let missing = self.inner.status().peers.iter().filter(|peer| peer.problem.is_some()).count();
                if missing > 1 {
                    return Err(ProposeError::Busy);
                }
            }
            _ => {}
        }
        let result = self.inner.propose(self.inner_epoch(epoch), entry.clone()).await;
        match (self.mutation(), result) {
            (Mutation::Deduplicates, Ok(index)) => {
                self.seen.lock().insert(entry, index);
                Ok(index)
            }
            (Mutation::UnknownIsRefused, Err(ProposeError::Unknown)) => {
                Err(ProposeError::NotLeader { hint: None })
            }
            (Mutation::FollowerForwards, Err(ProposeError::NotLeader { hint: Some(_) })) => {
                Ok(self.mutant.cluster.committed())
            }
            (_, result) => result,
        }
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        match self.mutation() {
            Mutation::BarrierBehind => self.inner.read_barrier().await.map(|index| LogIndex(index.0 - 1)),
            Mutation::BarrierAlone => Ok(self.mutant.cluster.committed()),
            _ => self.inner.read_barrier().await,
        }
    }

    async fn compact(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        match self.mutation() {
            Mutation::CompactsOnce if self.compacted.lock().replace(snapshot.meta.index).is_some() => {
                Err(CompactError::Foreign)
            }
            Mutation::NeverCompacts => Err(CompactError::Unavailable("never".to_owned())),
            Mutation::CompactsOnRetry if self.compacted.lock().take().is_none() => {
                *self.compacted.lock() = Some(snapshot.meta.index);
                Err(CompactError::Unavailable("not now".to_owned()))
            }
            Mutation::SnapshotAhead if snapshot.meta.index > self.inner.status().committed => Ok(()),
            Mutation::SnapshotOfAnyChain if snapshot.meta.index <= self.inner.status().committed => {
                match self.inner.compact(snapshot).await {
                    Err(CompactError::Foreign) => Ok(()),
                    other => other,
                }
            }
            _ => self.inner.compact(snapshot).await,
        }
    }

    async fn change_membership(&self, change: MembershipChange) -> Result<(), MembershipError> {
        if self.mutation() == Mutation::IgnoresChanges {
            return Ok(());
        }
        if let MembershipChange::Remove(node) = change {
            self.mutant.shared.removed.store(node.0, Ordering::SeqCst);
        }
        self.inner.change_membership(change).await
    }

    async fn resign(&self, epoch: Epoch) {
        self.inner.resign(self.inner_epoch(epoch)).await;
    }

    fn status(&self) -> Status {
        let mut status = self.inner.status();
        status.epoch.0 = status.epoch.0.saturating_sub(self.offset);
        if self.mutation() == Mutation::MissingUnnamed {
            status.peers.iter_mut().for_each(|peer| peer.problem = None);
            status.bootstrap.iter_mut().for_each(|bootstrap| bootstrap.missing.clear());
        }
        if self.mutation() == Mutation::LogIdOfNode && self.mutant.node == NodeId(3) {
            status.log_id = Some(LogId([3; 16]));
        }
        status
    }

    async fn shutdown(&self) {
        if self.mutation() == Mutation::NoLeadershipTransfer {
            self.mutant.cluster.kill(self.mutant.node);
        }
        if self.mutation() == Mutation::ShutdownAwaitsLeader {
            self.inner.leader_events().next().await;
        }
        self.mutant.shared.shut_down.store(true, Ordering::SeqCst);
        self.mutant.shared.globals.shut_down.store(true, Ordering::SeqCst);
        self.inner.shutdown().await;
    }
}
