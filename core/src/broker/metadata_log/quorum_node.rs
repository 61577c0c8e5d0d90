//! A controller node that reads the log from its own backend while it is a voter, and as an observer while it is not:
//! because it was not added yet, was removed, or lost its disk.
//!
//! The node observes whenever its backend has no leader or no quorum, so these cases need no distinction. A voter that
//! has lost its disk keeps running, and reports the problem until it is removed and added again. An observer does not
//! serve other observers.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use quorate_consensus::{
    Committed, CompactError, Consensus, ConsensusHandle, Leader, LeaderAnnouncer, LeaderEvents,
    MembershipChange, MembershipError, ProposeError, Resume, Snapshot, StartError, Status, Unavailable,
    leader_channel,
};

use crate::{
    broker::metadata_log::observer_client::{Observer, ObserverHandle, QUORUM_CONTACT_AGE_MAX},
    ids::{Epoch, LogIndex, NodeId},
    runtime::{Moment, Runtime, watch},
};

/// Time without a leader after which the node also reads from other controllers. The sum with an election timeout is
/// below the session timeout of a broker, so that a removed voter is not fenced.
const NO_LEADER_TIMEOUT: Duration = Duration::from_millis(250);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A backend with the observer that replaces it while the node is not a voter; not started.
pub struct QuorumNode {
    runtime: Runtime,
    node: NodeId,
    backend: Box<dyn Consensus>,
    observer: Observer,
}

impl QuorumNode {
    /// Combines a backend with the observer that replaces it while it has no quorum. Starts neither.
    #[must_use]
    pub fn new(runtime: Runtime, node: NodeId, backend: Box<dyn Consensus>, observer: Observer) -> Self {
        Self { runtime, node, backend, observer }
    }
}

#[async_trait]
impl Consensus for QuorumNode {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        // The backend's own log may lack entries that were applied as an observer.
        let has_observed = self.observer.has_observed()?;
        let own = if has_observed { Resume::default() } else { resume };
        let backend = self.backend.start(own).await?;
        let observer = self.observer.start_observing(resume.log_id)?;
        if has_observed {
            observer.record_observed(resume.applied).await;
        }
        let (announcer, _) = leader_channel();
        let sources = watch::Sender::new(Sources::Backend);
        let node = Arc::new(QuorumNodeHandle { node: self.node, backend, observer, sources, announcer });
        self.runtime.tasks.spawn(node.clone().run(self.runtime.clone()));
        Ok(node)
    }
}

/// The sources of committed entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sources {
    Backend,
    /// The backend and other controllers.
    BackendAndObserver,
    /// None, because the two belong to different clusters.
    None,
}

struct QuorumNodeHandle {
    node: NodeId,
    backend: Arc<dyn ConsensusHandle>,
    observer: Arc<ObserverHandle>,
    sources: watch::Sender<Sources>,
    announcer: LeaderAnnouncer,
}

impl QuorumNodeHandle {
    /// Updates the sources and the leader until the backend or the observer stops.
    async fn run(self: Arc<Self>, runtime: Runtime) {
        let (mut own, mut observed) = (self.backend.leader_events(), self.observer.leader_events());
        let mut leaderless_since: Option<Moment> = None;
        loop {
            let now = runtime.clock.now();
            let has_leader = own.last().is_some_and(|event| event.leader != Leader::Unknown);
            let since = leaderless_since.filter(|_| !has_leader).unwrap_or(now);
            leaderless_since = (!has_leader).then_some(since);
            self.update(now.since(since) >= NO_LEADER_TIMEOUT);
            let ended = tokio::select! { biased;
                () = runtime.tasks.stopping() => true,
                event = own.next() => event.is_none(),
                event = observed.next() => event.is_none(),
                () = runtime.clock.sleep(CHECK_INTERVAL) => false,
            };
            if ended {
                return self.announcer.stop();
            }
        }
    }

    /// Selects the sources, and announces the leader of the backend if it takes part in the quorum, else that of the
    /// observer.
    fn update(&self, is_leaderless: bool) {
        let status = self.backend.status();
        let is_partitioned = status.quorum_contact_age.is_none_or(|age| age > QUORUM_CONTACT_AGE_MAX);
        let is_behind = status.committed < self.observer.observed();
        let takes_part = !is_leaderless && !is_partitioned;
        let sources = match (log_mismatch(&status, &self.observer.status()), takes_part && !is_behind) {
            (Some(_), _) => Sources::None,
            (None, true) => Sources::Backend,
            (None, false) => Sources::BackendAndObserver,
        };
        self.sources.send_if_modified(|present| std::mem::replace(present, sources) != sources);
        if takes_part {
            self.observer.caught_up(status.committed);
        }
        let source: &dyn ConsensusHandle =
            if takes_part { self.backend.as_ref() } else { self.observer.as_ref() };
        let event = source.leader_events().last();
        let leader = event.map_or(Leader::Unknown, |event| event.leader);
        // The other controllers may still report this node as the leader after it has lost contact.
        let leader = if !takes_part && leader == Leader::Other(self.node) { Leader::Unknown } else { leader };
        let last = self.announcer.last().map(|event| event.epoch);
        // Without a leader, the epoch may exist on this node alone.
        let epoch = event.filter(|_| leader != Leader::Unknown).map(|event| event.epoch).or(last);
        if let Some(epoch) = epoch {
            self.announcer.announce(epoch, leader);
        }
    }
}

#[async_trait]
impl ConsensusHandle for QuorumNodeHandle {
    fn leader_events(&self) -> LeaderEvents {
        self.announcer.subscribe()
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        let reader = Reader {
            backend: self.backend.clone(),
            observer: self.observer.clone(),
            sources: self.sources.subscribe(),
            own: self.backend.committed(after),
            observed: None,
            after,
        };
        stream::unfold(reader, |mut reader| async move { reader.next().await.map(|item| (item, reader)) })
            .boxed()
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        self.backend.propose(epoch, entry).await
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        self.backend.read_barrier().await
    }

    async fn compact(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        if snapshot.meta.index > self.backend.status().committed {
            // The image was read from other controllers and is ahead of this node's own log.
            return Ok(());
        }
        self.backend.compact(snapshot).await
    }

    async fn change_membership(&self, change: MembershipChange) -> Result<(), MembershipError> {
        self.backend.change_membership(change).await
    }

    fn emptied_voters(&self) -> Option<BTreeSet<NodeId>> {
        self.backend.emptied_voters()
    }

    async fn resign(&self, epoch: Epoch) {
        self.backend.resign(epoch).await;
    }

    fn status(&self) -> Status {
        let own =
            Status { has_volatile_entries: self.observer.has_volatile_entries(), ..self.backend.status() };
        if *self.sources.borrow() == Sources::Backend {
            return own;
        }
        let observed = self.observer.status();
        // A voter reports the state of its backend, which should take part. Any other node reports that of the observer.
        let is_voter = observed.quorum_contact_age.is_none() || observed.voters.contains_key(&self.node);
        let fatal = own.fatal.clone().or(log_mismatch(&own, &observed)).or_else(|| observed.fatal.clone());
        Status {
            backend: own.backend,
            log_id: own.log_id.or(observed.log_id),
            epoch: own.epoch.max(observed.epoch),
            committed: own.committed.max(observed.committed),
            snapshot: own.snapshot,
            max_entry_bytes: own.max_entry_bytes,
            fatal,
            is_observer: true,
            ..if is_voter { own } else { observed }
        }
    }

    async fn shutdown(&self) {
        self.backend.shutdown().await;
        self.observer.shutdown().await;
        self.announcer.stop();
    }
}

/// The fatal error if the backend's log and the node's metadata belong to different clusters.
fn log_mismatch(own: &Status, observed: &Status) -> Option<String> {
    let (own, known) = (own.log_id?, observed.log_id?);
    (own != known).then(|| {
        format!(
            "the consensus directory belongs to cluster {own}, this node's metadata belongs to cluster {known}: configure \
             directories of one cluster"
        )
    })
}

/// Reads committed entries from the source that has the next one first.
struct Reader {
    backend: Arc<dyn ConsensusHandle>,
    observer: Arc<ObserverHandle>,
    sources: watch::Receiver<Sources>,
    own: BoxStream<'static, Committed>,
    observed: Option<BoxStream<'static, Committed>>,
    after: LogIndex,
}

impl Reader {
    async fn next(&mut self) -> Option<Committed> {
        loop {
            let sources = *self.sources.borrow_and_update();
            if sources == Sources::None {
                return None;
            }
            if sources == Sources::Backend {
                // A stream that is not polled would keep its connection, and resume with an outdated response.
                self.observed = None;
            }
            let (observer, observed, after) = (&self.observer, &mut self.observed, self.after);
            let from_observer =
                async { observed.get_or_insert_with(|| observer.committed(after)).next().await };
            tokio::select! { biased;
                item = self.own.next() => {
                    let item = item?;
                    self.after = index_of(&item);
                    self.observed = None;
                    return Some(item);
                }
                item = from_observer, if sources == Sources::BackendAndObserver => {
                    let item = item?;
                    self.after = index_of(&item);
                    self.own = self.backend.committed(self.after);
                    return Some(item);
                }
                changed = self.sources.changed() => changed.ok()?,
            }
        }
    }
}

fn index_of(item: &Committed) -> LogIndex {
    match item {
        Committed::Entry { index, .. } => *index,
        Committed::Snapshot(snapshot) => snapshot.meta.index,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use futures_util::FutureExt as _;
    use quorate_consensus::memory::Memory;

    use super::*;
    use crate::{broker::cluster_test::SimulatedCluster, ids::DirectoryId};

    #[tokio::test(start_paused = true)]
    async fn the_observer_stops_reading_when_the_backend_takes_over_without_a_new_entry() {
        let cluster = SimulatedCluster::of_three().await;
        let (runtime, node) = (cluster.broker(1).runtime.clone(), NodeId(1));
        let directory = DirectoryId(runtime.rng.uuid());
        let observer = Observer::new(runtime, node, directory, BTreeMap::new(), "/observer".into());
        let backend = Box::new(Memory::new(&SimulatedCluster::new(1).consensus, node));
        let sources = watch::Sender::new(Sources::BackendAndObserver);
        let mut reader = Reader {
            backend: backend.start(Resume::default()).await.unwrap(),
            observer: observer.start_observing(None).unwrap(),
            sources: sources.subscribe(),
            own: stream::pending().boxed(),
            observed: None,
            after: LogIndex(0),
        };
        assert!(reader.next().now_or_never().is_none() && reader.observed.is_some());
        sources.send_replace(Sources::Backend);
        assert!(reader.next().now_or_never().is_none() && reader.observed.is_none());
    }
}
