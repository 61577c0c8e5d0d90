//! The cluster of a case: constructs, starts, kills and reads its nodes.

use std::{
    cell::Cell,
    collections::BTreeMap,
    future::Future,
    sync::{Arc, mpsc},
    time::Duration,
};

use bytes::Bytes;
use futures_util::StreamExt as _;
use quorate_consensus::{
    Chain, Committed, Consensus, ConsensusHandle, Epoch, Leader, LeaderEvent, LogIndex, NodeId, ProposeError,
    Resume, SnapshotMeta, StartError,
    runtime::{Clock, TaskScope},
};
use tokio::sync::oneshot;

use super::{Backend, Capability, Constructor, NotPassed, TestCluster, ensure};

/// The time limit of `start()`.
const START_TIMEOUT: Duration = Duration::from_secs(1);

/// The time limit of a constructor, as in the broker. It includes the start of the node's process
/// and the loading of the library, which can take more than a second on a busy machine.
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval between checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A leader as its node has announced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ElectedLeader {
    pub(super) node: NodeId,
    pub(super) epoch: Epoch,
    pub(super) opened_at: LogIndex,
}

/// An item of the committed log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Item {
    Entry(LogIndex, Epoch, Bytes),
    Snapshot(SnapshotMeta, Bytes),
}

impl Item {
    pub(super) fn index(&self) -> LogIndex {
        match self {
            Self::Entry(index, ..) => *index,
            Self::Snapshot(meta, _) => meta.index,
        }
    }

    pub(super) fn epoch(&self) -> Epoch {
        match self {
            Self::Entry(_, epoch, _) => *epoch,
            Self::Snapshot(meta, _) => meta.epoch,
        }
    }

    pub(super) fn data(&self) -> &Bytes {
        match self {
            Self::Entry(.., data) | Self::Snapshot(_, data) => data,
        }
    }
}

/// The cluster of a case, and the nodes of it that run.
pub(super) struct Cluster {
    pub(super) nodes: Box<dyn TestCluster>,
    pub(super) clock: Clock,
    size: usize,
    simulated: bool,
    running: BTreeMap<NodeId, Arc<dyn ConsensusHandle>>,
}

pub(super) fn require(backend: &dyn Backend, capability: Capability) -> Result<(), NotPassed> {
    backend.supports(capability).map_err(|reason| NotPassed::Skipped(format!("{capability}: {reason}")))
}

impl Cluster {
    /// Creates a cluster of `size` nodes, none started.
    pub(super) async fn new(backend: &dyn Backend, size: usize) -> Self {
        let nodes = backend.test_cluster(size).await;
        let clock = nodes.clock();
        Self { nodes, clock, size, simulated: backend.is_simulated(), running: BTreeMap::new() }
    }

    /// Creates a cluster of `size` nodes and starts all.
    pub(super) async fn started(backend: &dyn Backend, size: usize) -> Result<Self, NotPassed> {
        let mut cluster = Self::new(backend, size).await;
        cluster.start_all().await?;
        Ok(cluster)
    }

    pub(super) fn voters(&self) -> Vec<NodeId> {
        (1..=self.size).filter_map(|node| i32::try_from(node).ok()).map(NodeId).collect()
    }

    pub(super) fn running_nodes(&self) -> Vec<NodeId> {
        self.running.keys().copied().collect()
    }

    pub(super) fn node(&self, node: NodeId) -> Result<&Arc<dyn ConsensusHandle>, NotPassed> {
        self.running.get(&node).ok_or_else(|| NotPassed::Failed(format!("node {node} does not run")))
    }

    pub(super) fn construct(&mut self, node: NodeId) -> Result<Box<dyn Consensus>, NotPassed> {
        let (backend, _) = construct(self.nodes.constructor(node))?;
        backend.map_err(|error| NotPassed::Failed(format!("constructing node {node}: {error}")))
    }

    pub(super) async fn start_all(&mut self) -> Result<(), NotPassed> {
        for node in self.voters() {
            if !self.running.contains_key(&node) {
                self.start(node).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn start(&mut self, node: NodeId) -> Result<(), NotPassed> {
        self.start_from(node, Resume::default()).await
    }

    pub(super) async fn start_from(&mut self, node: NodeId, resume: Resume) -> Result<(), NotPassed> {
        let started = self.try_start(node, resume).await?;
        let running = started.map_err(|error| NotPassed::Failed(format!("starting node {node}: {error}")))?;
        self.running.insert(node, running);
        Ok(())
    }

    /// Starts a node within [`START_TIMEOUT`]. The inner error is the backend's.
    pub(super) async fn try_start(
        &mut self,
        node: NodeId,
        resume: Resume,
    ) -> Result<Result<Arc<dyn ConsensusHandle>, StartError>, NotPassed> {
        let backend = self.construct(node)?;
        let late =
            || NotPassed::Failed(format!("start() of node {node} did not return within {START_TIMEOUT:?}"));
        if self.simulated {
            let start = self.clock.timeout(START_TIMEOUT, backend.start(resume));
            return start.await.map_err(|_| late());
        }
        // On a task of its own, so that a start() that blocks its thread fails too.
        let (done, result) = oneshot::channel();
        TaskScope::threaded().spawn(async move {
            let _ = done.send(backend.start(resume).await);
        });
        match self.clock.timeout(START_TIMEOUT, result).await {
            Ok(Ok(started)) => Ok(started),
            Ok(Err(_)) => Err(NotPassed::Failed(format!("start() of node {node} panicked"))),
            Err(_) => Err(late()),
        }
    }

    /// Adds a node that [`Cluster::try_start`] has started.
    pub(super) fn adopt(&mut self, node: NodeId, running: Arc<dyn ConsensusHandle>) {
        self.running.insert(node, running);
    }

    pub(super) async fn kill(&mut self, node: NodeId) {
        drop(self.running.remove(&node));
        self.nodes.crash(node).await;
    }

    pub(super) async fn kill_all(&mut self) {
        for node in self.running_nodes() {
            drop(self.running.remove(&node));
        }
        for node in self.voters() {
            self.nodes.crash(node).await;
        }
    }

    /// Stops a node with `shutdown()`.
    pub(super) async fn shut_down(&mut self, node: NodeId) {
        if let Some(running) = self.running.remove(&node) {
            running.shutdown().await;
            drop(running);
        }
        self.nodes.crash(node).await;
    }

    // --- leaders

    pub(super) fn last_event(&self, node: NodeId) -> Option<LeaderEvent> {
        self.running.get(&node)?.leader_events().last()
    }

    /// The leader of the highest epoch that a running node announces for itself.
    pub(super) fn announced_leader(&self) -> Option<ElectedLeader> {
        let mine = |node: &NodeId| match self.last_event(*node)? {
            LeaderEvent { epoch, leader: Leader::Me { opened_at }, .. } => {
                Some(ElectedLeader { node: *node, epoch, opened_at })
            }
            _ => None,
        };
        self.running.keys().filter_map(mine).max_by_key(|leader| leader.epoch)
    }

    /// The running nodes other than the leader.
    pub(super) fn followers(&self, leader: ElectedLeader) -> Vec<NodeId> {
        self.running_nodes().into_iter().filter(|&node| node != leader.node).collect()
    }

    pub(super) fn follower(&self, leader: ElectedLeader) -> Result<NodeId, NotPassed> {
        self.followers(leader).first().copied().ok_or_else(|| NotPassed::Failed("no follower".to_owned()))
    }

    /// Waits for a leader of an epoch above `epoch`.
    pub(super) async fn leader_after(&mut self, epoch: Epoch) -> Result<ElectedLeader, NotPassed> {
        let settle_timeout = self.nodes.settle_timeout();
        let newer = || self.announced_leader().filter(|leader| leader.epoch > epoch);
        self.wait(settle_timeout, newer).await.ok_or_else(|| {
            let exit_reason =
                |node| self.nodes.exit_reason(node).map_or_else(String::new, |reason| format!(" ({reason})"));
            let state = |&node: &NodeId| {
                let missing = self.running.get(&node).map(|running| running.status().waiting_for());
                format!(
                    "node {node} {}, waits for {}{}",
                    describe(self.last_event(node)),
                    missing.unwrap_or_default(),
                    exit_reason(node)
                )
            };
            let states: Vec<String> = self.running.keys().map(state).collect();
            NotPassed::Failed(format!(
                "no leader of an epoch after {epoch} within {settle_timeout:?}: {}",
                states.join("; ")
            ))
        })
    }

    pub(super) async fn leader(&mut self) -> Result<ElectedLeader, NotPassed> {
        self.leader_after(Epoch(0)).await
    }

    /// Makes the leader resign, and waits for the next one.
    pub(super) async fn change_leader(&mut self) -> Result<ElectedLeader, NotPassed> {
        let leader = self.leader().await?;
        self.node(leader.node)?.resign(leader.epoch).await;
        let next = self.leader_after(leader.epoch).await;
        next.map_err(|error| match error {
            NotPassed::Failed(reason) => NotPassed::Failed(format!(
                "after node {} resigned epoch {}: {reason}",
                leader.node, leader.epoch
            )),
            skipped @ NotPassed::Skipped(_) => skipped,
        })
    }

    /// Waits until a condition holds, for `limit` at most.
    pub(super) async fn wait<T>(&self, limit: Duration, condition: impl Fn() -> Option<T>) -> Option<T> {
        let deadline = self.clock.now().plus(limit);
        loop {
            if let Some(met) = condition() {
                return Some(met);
            }
            if self.clock.now() >= deadline {
                return None;
            }
            self.clock.sleep(POLL_INTERVAL).await;
        }
    }

    // --- entries

    /// Commits an entry. Retries after a rejection, and also if the result of a proposal is unknown, so that
    /// the entry may be in the log twice.
    pub(super) async fn commit(&mut self, data: impl Into<Bytes>) -> Result<LogIndex, NotPassed> {
        let data = data.into();
        let mut last = String::new();
        for _ in 0..50 {
            let leader = self.leader().await?;
            let proposed = self.node(leader.node)?.propose(leader.epoch, data.clone());
            match self.in_time("a proposal", proposed).await? {
                Ok(index) => {
                    ensure!(
                        index > leader.opened_at,
                        "the proposal of epoch {} is entry {index}, and node {} announced entry {} as the opening entry of the \
                         epoch: the opening entry is missing. A leader appends an empty entry of its epoch, and then announces \
                         its leadership with the index of that entry",
                        leader.epoch,
                        leader.node,
                        leader.opened_at
                    );
                    return Ok(index);
                }
                Err(ProposeError::TooLarge) => {
                    return Err(NotPassed::Failed("a small entry was rejected as too large".to_owned()));
                }
                Err(error) => last = error.to_string(),
            }
            self.clock.sleep(POLL_INTERVAL * 4).await;
        }
        Err(NotPassed::Failed(format!("no proposal was committed in 50 attempts, the last: {last}")))
    }

    /// Reads the log of a node after `after`, up to `until`.
    pub(super) async fn read(
        &self,
        node: NodeId,
        after: LogIndex,
        until: LogIndex,
    ) -> Result<Vec<Item>, NotPassed> {
        let mut items = Vec::new();
        let mut stream = self.node(node)?.committed(after);
        while items.last().map_or(after, Item::index) < until {
            let next = self.clock.timeout(self.nodes.settle_timeout(), stream.next()).await;
            let last = items.last().map(Item::index);
            let Ok(next) = next else {
                let reason = format!(
                    "node {node} yields no entry after {}; entry {until} was acknowledged to a proposal or announced as an \
                         opening entry",
                    last.unwrap_or(after)
                );
                return Err(NotPassed::Failed(reason));
            };
            let Some(committed) = next else {
                return Err(NotPassed::Failed(format!(
                    "the committed log of node {node} ends after entry {}",
                    last.unwrap_or(after)
                )));
            };
            items.push(item(committed).await?);
        }
        Ok(items)
    }

    /// Reads the log of each running node up to `until`. All logs must be the same and have no gaps.
    pub(super) async fn assert_same_log(&self, until: LogIndex) -> Result<Vec<Item>, NotPassed> {
        let mut first: Option<Vec<Item>> = None;
        for node in self.running_nodes() {
            let items = self.read(node, LogIndex(0), until).await?;
            // Entries after a snapshot have no gaps either.
            let start = items.first().map_or(0, |item| item.index().0);
            for (item, expected) in items.iter().zip(start..) {
                let index = item.index();
                ensure!(index == LogIndex(expected), "node {node} yields {index} where {expected} was due");
            }
            let reference = first.get_or_insert_with(|| items.clone());
            // Another node may keep entries that a snapshot replaces here.
            let (one, other) = (common_entries(reference, &items), common_entries(&items, reference));
            let differs = one.iter().zip(other).find(|(one, other)| one != other);
            ensure!(differs.is_none(), "the log of node {node} differs from another node's: {differs:?}");
        }
        Ok(first.unwrap_or_default())
    }

    pub(super) async fn in_time<F: Future>(&self, what: &str, future: F) -> Result<F::Output, NotPassed> {
        let settle_timeout = self.nodes.settle_timeout();
        let late = |_| NotPassed::Failed(format!("{what} did not end within {settle_timeout:?}"));
        self.clock.timeout(settle_timeout, future).await.map_err(late)
    }

    /// The position of a state machine that has applied the log of `node` up to `index`.
    pub(super) async fn resume_at(&self, node: NodeId, index: LogIndex) -> Result<Resume, NotPassed> {
        let log_id = self.node(node)?.status().log_id;
        let Some(log_id) = log_id else {
            return Err(NotPassed::Failed("the cluster has a leader, but its log has no id".to_owned()));
        };
        let mut chain = Chain::start(log_id);
        for item in self.read(node, LogIndex(0), index).await? {
            chain = match item {
                Item::Entry(at, epoch, data) if at <= index => chain.link(epoch, &data),
                Item::Entry(..) => chain,
                Item::Snapshot(meta, _) => meta.chain,
            };
        }
        Ok(Resume { log_id: Some(log_id), applied: index, chain })
    }
}

/// Describes the last leader event of a node.
fn describe(event: Option<LeaderEvent>) -> String {
    match event {
        None => "has announced no leader".to_owned(),
        Some(LeaderEvent { epoch, leader, .. }) => match leader {
            Leader::Unknown => format!("has no leader since epoch {epoch}"),
            Leader::Other(node) => format!("follows node {node} in epoch {epoch}"),
            Leader::Me { opened_at } => format!("leads epoch {epoch} with the opening entry {opened_at}"),
        },
    }
}

/// The entries of `items` from the first index on that both logs have as an entry.
fn common_entries<'a>(items: &'a [Item], other: &[Item]) -> &'a [Item] {
    let entry = |item: &&Item| matches!(item, Item::Entry(..));
    let first = |items: &[Item]| items.iter().find(entry).map_or(LogIndex(u64::MAX), Item::index);
    let from = first(items).max(first(other));
    let start = items.iter().position(|item| item.index() >= from && matches!(item, Item::Entry(..)));
    items.get(start.unwrap_or(items.len())..).unwrap_or_default()
}

async fn item(committed: Committed) -> Result<Item, NotPassed> {
    match committed {
        Committed::Entry { index, epoch, data } => Ok(Item::Entry(index, epoch, data)),
        Committed::Snapshot(mut snapshot) => {
            let mut data = Vec::new();
            while let Some(chunk) = snapshot.chunks.next().await {
                data.extend_from_slice(&chunk.map_err(|error| NotPassed::Failed(error.to_string()))?);
            }
            ensure!(
                data.len() as u64 == snapshot.meta.bytes,
                "the length of a snapshot differs from its meta"
            );
            Ok(Item::Snapshot(snapshot.meta, data.into()))
        }
    }
}

type Constructed = Result<Box<dyn Consensus>, StartError>;

thread_local! {
    /// The duration of the backend's constructor in another process, which excludes the start of that process. Is set by
    /// the [`Constructor`] that runs on this thread, whose type has no place for it.
    pub(super) static REMOTE_DURATION: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Runs a constructor on a thread without a runtime, within [`LOAD_TIMEOUT`]. Returns its duration too.
pub(super) fn construct(constructor: Constructor) -> Result<(Constructed, Duration), NotPassed> {
    let (done, result) = mpsc::channel();
    let clock = Clock::system();
    let started_at = clock.now();
    let body = move || {
        let clock = Clock::system();
        let started_at = clock.now();
        let constructed = constructor();
        let took = REMOTE_DURATION.get().unwrap_or_else(|| clock.now().since(started_at));
        let _ = done.send((constructed, took));
    };
    let thread = std::thread::Builder::new().name("construct".to_owned()).spawn(body);
    if let Err(error) = thread {
        return Err(NotPassed::Failed(format!("cannot start a thread: {error}")));
    }
    match result.recv_timeout(LOAD_TIMEOUT) {
        Ok((constructed, took)) => Ok((constructed, took)),
        Err(mpsc::RecvTimeoutError::Timeout) => {
            let waited = clock.now().since(started_at).as_millis();
            Err(NotPassed::Failed(format!(
                "the constructor has not returned after {waited} ms: it must not block"
            )))
        }
        Err(mpsc::RecvTimeoutError::Disconnected) => {
            Err(NotPassed::Failed("the constructor panicked; it must not need a runtime".to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slow_start_of_a_process_is_not_the_duration_of_its_constructor() {
        let slow: Constructor = Box::new(|| {
            let (_sender, never) = mpsc::channel::<()>();
            let _ = never.recv_timeout(START_TIMEOUT + Duration::from_millis(200));
            REMOTE_DURATION.set(Some(Duration::ZERO));
            Err(StartError::Config("returned".to_owned()))
        });
        assert!(matches!(construct(slow), Ok((Err(StartError::Config(_)), took)) if took.is_zero()));
    }
}
