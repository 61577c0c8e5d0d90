//! Backends that violate one rule each. They prove that each case of the suite can fail.

mod running;

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicI32, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_conformance::{Backend, Capability, Constructor, TestCluster};
use quorate_consensus::{
    Consensus, ConsensusHandle, Epoch, Leader, LeaderAnnouncer, LogIndex, NodeId, Resume, StartError,
    leader_channel,
    memory::{Memory, MemoryCluster},
    runtime::Clock,
};
use running::MutantHandle;

use super::memory::{MemoryBackend, MemoryTestCluster};

/// A violation of the port's contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Announces a leader in the constructor.
    AnnouncesBeforeStart,
    /// Announces an `opened_at` one entry too low.
    AnnouncesBeforeOpening,
    /// Starts again at epoch 1 when all nodes restart.
    ReusesEpoch,
    /// Omits an entry.
    DropsEntry,
    /// Yields an entry twice.
    RepeatsEntry,
    /// Yields two entries in the wrong order.
    SwapsEntries,
    /// Acknowledges the last entry before it is durable: it is lost when all nodes are killed.
    AcksBeforeDurable,
    /// Commits proposals of any epoch.
    AcceptsAnyEpoch,
    /// Omits the entry after a snapshot.
    HoleAfterSnapshot,
    /// Blocks in the constructor of the first node.
    BlocksInConstruct,
    /// Announces a second leader of an epoch.
    SecondLeader,
    /// Yields applied entries again after a restart.
    ForgetsAfterRestart,
    /// Waits for a leader in the constructor.
    ConstructAwaitsLeader,
    /// Waits for a leader in `start()`.
    StartAwaitsLeader,
    /// Announces no leader.
    NeverAnnounces,
    /// Creates a file in the constructor.
    ConstructLeavesTraces,
    /// Omits the missing nodes from the status.
    MissingUnnamed,
    /// Does not end the streams of entries on shutdown.
    StreamsOutliveShutdown,
    /// Loses the log in a crash of its only node.
    CrashForgets,
    /// Does not transfer the leadership on shutdown.
    NoLeadershipTransfer,
    /// Does not announce the current leader to a new subscriber.
    LateSubscriberWaits,
    /// Does not step down when it is cut off.
    IsolatedStaysLeader,
    /// Elects a node that returns from a partition.
    ReturnDeposes,
    /// Needs all three nodes to commit.
    NeedsEveryone,
    /// Resumes a suspended epoch with another opening entry.
    ResumesElsewhere,
    /// Accepts entries one byte larger than `max_entry_bytes`.
    LimitOffByOne,
    /// Accepts any number of pending proposals.
    UnboundedQueue,
    /// Rejects a proposal whose result is unknown.
    UnknownIsRefused,
    /// Commits the second of two equal proposals as the first.
    Deduplicates,
    /// Commits the second of two proposals before the first.
    ReordersProposals,
    /// Forwards proposals from a follower.
    FollowerForwards,
    /// Returns a read barrier one entry too low.
    BarrierBehind,
    /// Returns a read barrier without a quorum.
    BarrierAlone,
    /// Starts with a state of any history.
    AnyHistory,
    /// Starts with a state of any log id.
    AnyLogId,
    /// Rejects a snapshot that it keeps already.
    CompactsOnce,
    /// Announces itself as the leader from the start, without a quorum.
    LeadsAlone,
    /// Yields entries of a lower epoch after those of a higher one.
    FallingEpoch,
    /// Yields different data on different nodes.
    AltersData,
    /// Yields a snapshot with different data.
    AltersSnapshot,
    /// Waits for a silent peer before it commits.
    SilenceHoldsUp,
    /// Keeps a snapshot ahead of the log.
    SnapshotAhead,
    /// Accepts a snapshot of any chain.
    SnapshotOfAnyChain,
    /// Acknowledges membership changes without making them.
    IgnoresChanges,
    /// Steps down when a removed node restarts.
    RemovedDisturbs,
    /// Reads the entries of all logs through one cache, by index.
    MixesLogs,
    /// Reports another log id on node 3.
    LogIdOfNode,
    /// Stops the other logs on shutdown.
    ShutdownStopsAll,
    /// Waits for a first leader in `shutdown()`.
    ShutdownAwaitsLeader,
    /// Applies `max_entry_bytes` to a batch of largest entries.
    LimitsBatch,
    /// Yields a snapshot only together with the next entry.
    SnapshotAwaitsEntry,
    /// Is unavailable for every snapshot.
    NeverCompacts,
    /// Is unavailable for every other snapshot, which the contract allows.
    CompactsOnRetry,
}

/// The memory backend with one violation.
#[derive(Debug)]
pub struct Mutant {
    pub mutation: Mutation,
    memory: MemoryBackend,
    globals: Mutex<Weak<Globals>>,
}

impl Mutant {
    /// On paused time.
    #[must_use]
    pub fn new(mutation: Mutation) -> Self {
        let memory = match mutation {
            Mutation::UnknownIsRefused => MemoryBackend::delayed(),
            _ => MemoryBackend::instant(),
        };
        Self { mutation, memory, globals: Mutex::default() }
    }

    /// On real time.
    #[must_use]
    pub fn in_real_time(mutation: Mutation) -> Self {
        Self { memory: MemoryBackend { simulated: false, ..MemoryBackend::instant() }, ..Self::new(mutation) }
    }
}

#[async_trait]
impl Backend for Mutant {
    fn name(&self) -> String {
        format!("the mutant {:?}", self.mutation)
    }

    fn is_simulated(&self) -> bool {
        self.memory.simulated
    }

    fn runtime(&self) -> io::Result<tokio::runtime::Runtime> {
        super::runtime(self.memory.simulated)
    }

    /// The short list finds all mutations.
    fn thorough(&self) -> bool {
        false
    }

    fn supports(&self, capability: Capability) -> Result<(), String> {
        self.memory.supports(capability)
    }

    async fn test_cluster(&self, nodes: usize) -> Box<dyn TestCluster> {
        let unbounded = self.mutation == Mutation::UnboundedQueue;
        let inner = self.memory.cluster_with(nodes, |config| {
            if unbounded {
                config.max_waiting = usize::MAX;
            }
        });
        let globals = self.globals.lock().upgrade().unwrap_or_default();
        *self.globals.lock() = Arc::downgrade(&globals);
        let shared = Arc::new(SharedState { globals, ..SharedState::default() });
        Box::new(MutantTestCluster { mutation: self.mutation, inner, nodes, shared })
    }
}

/// The state that concurrent test clusters share, like the global variables of a library.
#[derive(Default)]
struct Globals {
    entries: Mutex<BTreeMap<LogIndex, Bytes>>,
    /// True if a node of any cluster was shut down.
    shut_down: AtomicBool,
}

/// The state that the nodes of a test cluster share.
#[derive(Default)]
struct SharedState {
    /// The number of running nodes.
    running: AtomicUsize,
    /// The number of starts.
    started: AtomicUsize,
    /// The highest epoch at the time when all nodes were last down.
    offset: AtomicU64,
    /// True if a node was replaced by a silent listener.
    silenced: AtomicBool,
    /// The node that was removed last.
    removed: AtomicI32,
    /// True if a node of this cluster was shut down.
    shut_down: AtomicBool,
    globals: Arc<Globals>,
}

struct MutantTestCluster {
    mutation: Mutation,
    inner: MemoryTestCluster,
    nodes: usize,
    shared: Arc<SharedState>,
}

#[async_trait]
impl TestCluster for MutantTestCluster {
    fn clock(&self) -> Clock {
        self.inner.clock()
    }

    fn settle_timeout(&self) -> Duration {
        self.inner.settle_timeout()
    }

    fn quiet_period(&self) -> Duration {
        self.inner.quiet_period()
    }

    fn leaked_resources(&self, _node: NodeId) -> Option<String> {
        (self.mutation == Mutation::ConstructLeavesTraces).then(|| "a file".to_owned())
    }

    fn constructor(&mut self, node: NodeId) -> Constructor {
        let (mutation, cluster, shared) = (self.mutation, self.inner.cluster.clone(), self.shared.clone());
        Box::new(move || {
            if mutation == Mutation::BlocksInConstruct && shared.started.load(Ordering::SeqCst) == 0 {
                std::thread::sleep(Duration::from_millis(150));
            }
            while mutation == Mutation::ConstructAwaitsLeader && cluster.leader().is_none() {
                std::thread::sleep(Duration::from_millis(10));
            }
            let (announcer, _) = leader_channel();
            if mutation == Mutation::LeadsAlone {
                announcer.announce(Epoch(0), Leader::Me { opened_at: LogIndex(1) });
            }
            if mutation == Mutation::AnnouncesBeforeStart {
                announcer.announce(Epoch(0), Leader::Other(NodeId(99)));
            }
            Ok::<Box<dyn Consensus>, StartError>(Box::new(MutantConsensus {
                mutation,
                cluster,
                node,
                shared,
                announcer,
            }))
        })
    }

    async fn crash(&mut self, node: NodeId) {
        self.inner.crash(node).await;
        if self.shared.running.load(Ordering::SeqCst) > 0 {
            return;
        }
        match (self.mutation, self.nodes) {
            (Mutation::AcksBeforeDurable, 3..) => self.inner.cluster.forget(1),
            (Mutation::CrashForgets, 1) => self.inner.cluster.forget(u64::MAX),
            _ => {}
        }
    }

    async fn cut(&mut self, node: NodeId) {
        self.inner.cut(node).await;
    }

    async fn heal(&mut self, node: NodeId) {
        self.inner.heal(node).await;
        if self.mutation == Mutation::ReturnDeposes {
            self.inner.cluster.elect(node);
        }
    }

    async fn silence(&mut self, node: NodeId) {
        self.shared.silenced.store(true, Ordering::SeqCst);
        self.inner.silence(node).await;
    }

    async fn add_node(&mut self) -> Option<NodeId> {
        self.inner.add_node().await
    }

    fn endpoint(&self, node: NodeId) -> String {
        self.inner.endpoint(node)
    }
}

/// The constructed backend.
struct MutantConsensus {
    mutation: Mutation,
    cluster: MemoryCluster,
    node: NodeId,
    shared: Arc<SharedState>,
    announcer: LeaderAnnouncer,
}

#[async_trait]
impl Consensus for MutantConsensus {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let given = match self.mutation {
            Mutation::AnyHistory => Resume::default(),
            Mutation::AnyLogId => Resume { log_id: None, ..resume },
            _ => resume,
        };
        let inner = Box::new(Memory::new(&self.cluster, self.node)).start(given).await?;
        if self.shared.running.fetch_add(1, Ordering::SeqCst) == 0 && self.mutation == Mutation::ReusesEpoch {
            let newest = self.cluster.newest_epoch();
            self.shared.offset.store(newest.0, Ordering::SeqCst);
        }
        self.shared.started.fetch_add(1, Ordering::SeqCst);
        let removed = self.shared.removed.load(Ordering::SeqCst) == self.node.0;
        if self.mutation == Mutation::RemovedDisturbs && removed {
            self.cluster.depose();
        }
        if self.mutation == Mutation::StartAwaitsLeader {
            let _ = inner.leader_events().next().await;
        }
        Ok(Arc::new(MutantHandle::new(*self, inner, resume)))
    }
}
