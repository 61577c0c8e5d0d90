//! The simulated cluster: three nodes on the model of etcd, a client that proposes on every leader, and random faults.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use quorate_consensus::{
    Chain, Committed, ConsensusHandle as _, Epoch, Leader, LogId, LogIndex, NodeId, Resume, Snapshot,
    SnapshotMeta,
    runtime::{Clock, RealDisk, Rng, Runtime, TaskScope, simulated::SimulatedNetwork},
};

use super::{
    link::{Link, ModelStore},
    model::{Model, PlantedBug},
    oracle::Oracle,
};
use crate::{
    backend::{Handle, start},
    config::EtcdConfig,
};

const NODES: i32 = 3;
/// The simulated time with faults. Afterwards the faults end, and the cluster must settle within [`SETTLE_TIMEOUT`].
const FAULT_PERIOD: Duration = Duration::from_secs(40);
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(40);
const TTL: Duration = Duration::from_secs(2);
/// Every proposal completes within this: [`Shared::step_down_timeout`](crate::shared::Shared) in the queue, the same in
/// flight, and the requests at the end.
pub(super) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(4);
/// Small, so that snapshots have several chunks.
const CHUNK_BYTES: usize = 256;

/// The content of a snapshot at this index.
pub(super) fn state(index: LogIndex) -> Vec<u8> {
    format!("{index}").repeat(1000).into_bytes()
}

/// The durable state of a node's applier.
#[derive(Clone, Debug, Default)]
pub(super) struct Applied {
    log: Option<LogId>,
    pub(super) index: LogIndex,
    pub(super) epoch: Epoch,
    pub(super) chain: Chain,
}

pub(super) struct Node {
    pub(super) handle: Arc<Handle>,
    pub(super) tasks: TaskScope,
}

pub(super) struct SimulatedCluster {
    seed: u64,
    pub(super) clock: Clock,
    rng: Rng,
    tasks: TaskScope,
    clients: TaskScope,
    /// The network between the nodes. No node listens on it.
    network: SimulatedNetwork,
    pub(super) model: Arc<Model>,
    pub(super) links: BTreeMap<NodeId, Arc<Link>>,
    pub(super) nodes: BTreeMap<NodeId, Node>,
    pub(super) applied: BTreeMap<NodeId, Arc<Mutex<Applied>>>,
    pub(super) oracle: Arc<Mutex<Oracle>>,
    proposals: u64,
    configure: fn(&mut EtcdConfig),
}

impl Applied {
    pub(super) fn snapshot(&self) -> Snapshot {
        let (index, state) = (self.index, Bytes::from(state(self.index)));
        let meta = SnapshotMeta { index, epoch: self.epoch, chain: self.chain, bytes: state.len() as u64 };
        Snapshot { meta, chunks: stream::iter([Ok(state)]).boxed() }
    }
}

impl SimulatedCluster {
    pub(super) fn new(seed: u64, planted: PlantedBug) -> Self {
        Self::configured(seed, planted, |_| {})
    }

    /// A cluster with a change to the configuration of every node.
    pub(super) fn configured(seed: u64, planted: PlantedBug, configure: fn(&mut EtcdConfig)) -> Self {
        let (clock, rng, tasks) = (Clock::simulated(0).0, Rng::seeded(seed), TaskScope::single_threaded());
        let model = Model::new(clock.clone(), rng.clone(), tasks.clone(), planted);
        let network = SimulatedNetwork::new(clock.clone(), rng.clone(), tasks.clone());
        let ids = || (1..=NODES).map(NodeId);
        let mut cluster = Self {
            network,
            links: ids().map(|node| (node, Arc::default())).collect(),
            applied: ids().map(|node| (node, Arc::default())).collect(),
            nodes: BTreeMap::new(),
            oracle: Arc::default(),
            proposals: 0,
            configure,
            seed,
            clock,
            rng,
            tasks,
            clients: TaskScope::single_threaded(),
            model,
        };
        ids().for_each(|node| cluster.start(node));
        cluster
    }

    pub(super) fn start(&mut self, id: NodeId) {
        let (clock, rng, tasks) = (self.clock.clone(), self.rng.clone(), self.tasks.child());
        let runtime = Runtime {
            clock,
            rng,
            disk: Arc::new(RealDisk),
            network: self.network.machine(&format!("node-{id}")),
            tasks: tasks.child(),
        };
        let endpoints = vec!["model:1".to_owned()];
        let mut config = EtcdConfig::new(id, format!("node-{id}:1"), endpoints, runtime);
        (config.lease_ttl, config.catch_up_entries, config.chunk_bytes) = (TTL, 20, CHUNK_BYTES);
        (self.configure)(&mut config);
        let applied = self.applied.get(&id).unwrap().clone();
        let from = applied.lock().clone();
        let resume = Resume { log_id: from.log, applied: from.index, chain: from.chain };
        let store = ModelStore { model: self.model.clone(), link: self.links.get(&id).unwrap().clone() };
        let handle = Arc::new(start(&config, None, resume, Arc::new(store)));
        let mut events = handle.leader_events();
        let oracle = self.oracle.clone();
        tasks.spawn(async move {
            while let Some(event) = events.next().await {
                oracle.lock().announced(id, event);
            }
        });
        tasks.spawn(apply(id, handle.clone(), applied, self.oracle.clone()));
        self.nodes.insert(id, Node { handle, tasks });
    }

    pub(super) fn kill(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.remove(&id) {
            node.tasks.kill();
        }
    }

    fn random_node(&self) -> NodeId {
        NodeId(1 + i32::try_from(self.rng.below(3)).unwrap())
    }

    pub(super) async fn advance(&self, longest_ms: u64) {
        self.clock.sleep(Duration::from_millis(1 + self.rng.below(longest_ms))).await;
    }

    /// Proposes on every node that announces itself as the leader; several may do so.
    pub(super) fn propose(&mut self) {
        for node in self.nodes.values() {
            let event = node.handle.leader_events().last();
            let Some(epoch) =
                event.filter(|event| matches!(event.leader, Leader::Me { .. })).map(|e| e.epoch)
            else {
                continue;
            };
            for _ in 0..=self.rng.below(5) {
                self.proposals += 1;
                let data = Bytes::from(format!("entry {}", self.proposals));
                let (handle, oracle) = (node.handle.clone(), self.oracle.clone());
                let (clock, begun) = (self.clock.clone(), self.clock.now());
                // The client runs in its own task scope, so that it outlives a killed node.
                self.clients.spawn(async move {
                    let result = handle.propose(epoch, data.clone()).await;
                    drop(handle);
                    oracle.lock().proposed(data, result, clock.now().since(begun));
                });
            }
        }
    }

    fn compact(&self, id: NodeId) {
        let Some(node) = self.nodes.get(&id) else { return };
        let applied = self.applied.get(&id).unwrap().lock().clone();
        if applied.index == LogIndex(0) {
            return;
        }
        let snapshot = applied.snapshot();
        let handle = node.handle.clone();
        node.tasks.spawn(async move {
            let _ = handle.compact(snapshot).await;
        });
    }

    /// Starts or ends a random fault. With a seed that is a multiple of three the network is slow and never cut:
    /// requests arrive long after their timeout, while the leader continues.
    fn fault(&mut self) {
        let node = self.random_node();
        let link = self.links.get(&node).unwrap().clone();
        if self.seed.is_multiple_of(3) {
            link.delay_ms.store(self.rng.below(300), Ordering::Relaxed);
            link.lost_replies.store(self.rng.below(30), Ordering::Relaxed);
            return;
        }
        match self.rng.below(16) {
            0 | 1 => link.cut.store(true, Ordering::Relaxed),
            2..=4 => link.cut.store(false, Ordering::Relaxed),
            5 => self.kill(node),
            6 | 7 if !self.nodes.contains_key(&node) => self.start(node),
            6 => link.delay_ms.store(self.rng.below(400), Ordering::Relaxed),
            7 => link.lost_replies.store(self.rng.below(40), Ordering::Relaxed),
            8 => link.lost_requests.store(self.rng.below(40), Ordering::Relaxed),
            9 if self.rng.below(2) == 0 => {
                link.repeated_events.store(self.rng.below(60), Ordering::Relaxed);
            }
            9 => link.lost_events.store(self.rng.below(100), Ordering::Relaxed),
            10 => self.model.down.store(self.rng.below(2) == 0, Ordering::Relaxed),
            11 if self.rng.below(3) == 0 => self.model.drop_leases(),
            11 => self.model.renew_leases(),
            12 => self.model.compact(self.model.revision(), self.rng.below(2) == 0),
            13 => match self.rng.below(3) {
                0 => self.model.set_full(true),
                1 => self.model.overflow(),
                _ => self.model.set_full(false),
            },
            14 => self.compact(node),
            _ => link.delay_ms.store(10, Ordering::Relaxed),
        }
    }

    pub(super) fn heal(&mut self) {
        for link in self.links.values() {
            link.cut.store(false, Ordering::Relaxed);
            link.delay_ms.store(5, Ordering::Relaxed);
            let percentages =
                [&link.lost_requests, &link.lost_replies, &link.lost_events, &link.repeated_events];
            percentages.iter().for_each(|percentage| percentage.store(0, Ordering::Relaxed));
        }
        self.model.down.store(false, Ordering::Relaxed);
        self.model.set_full(false);
        for node in (1..=NODES).map(NodeId) {
            if !self.nodes.contains_key(&node) {
                self.start(node);
            }
        }
    }

    pub(super) fn violation(&self) -> Result<(), String> {
        match self.oracle.lock().violation.clone() {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    pub(super) fn no_fatal_error(&self) -> Result<(), String> {
        let fatal = self.nodes.iter().find_map(|(id, node)| Some((id, node.handle.status().fatal?)));
        fatal.map_or(Ok(()), |(id, fatal)| Err(format!("node {id}: {fatal}")))
    }

    pub(super) async fn run(&mut self) -> Result<u64, String> {
        let end = self.clock.now().plus(FAULT_PERIOD);
        while self.clock.now() < end {
            self.advance(60).await;
            self.model.tick();
            self.propose();
            if self.rng.below(4) == 0 {
                self.fault();
            }
            self.violation()?;
            self.no_fatal_error()?;
        }
        self.heal();
        self.settle().await?;
        self.check_compaction().await?;
        let nodes = std::mem::take(&mut self.nodes);
        for node in nodes.values() {
            node.handle.shutdown().await;
        }
        // By now every proposal has completed, even those on killed nodes.
        let answered = self.clock.timeout(SETTLE_TIMEOUT, self.clients.stop()).await;
        answered.map_err(|_| "a proposal has not completed".to_owned())?;
        let mut oracle = self.oracle.lock();
        oracle.settle();
        if let Some(reason) = oracle.violation.take() {
            return Err(reason);
        }
        if oracle.committed == 0 {
            return Err("no proposal was committed".to_owned());
        }
        println!(
            "committed {}, unknown {}, snapshots installed {}, epochs {}",
            oracle.committed,
            oracle.unknown,
            oracle.installed,
            oracle.leaderships()
        );
        Ok(oracle.digest)
    }

    /// Waits until a new entry is committed and every node has applied the whole log.
    pub(super) async fn settle(&mut self) -> Result<(), String> {
        let end = self.clock.now().plus(SETTLE_TIMEOUT);
        let before = self.oracle.lock().committed;
        loop {
            self.advance(200).await;
            self.model.tick();
            self.violation()?;
            self.no_fatal_error()?;
            let positions: Vec<LogIndex> =
                self.applied.values().map(|applied| applied.lock().index).collect();
            let tail =
                self.nodes.values().map(|node| node.handle.status().committed).max().unwrap_or_default();
            let fresh = self.oracle.lock().committed > before;
            if fresh && positions.iter().all(|index| *index == tail) {
                return Ok(());
            }
            if !fresh {
                self.propose();
            }
            if self.clock.now() > end {
                let events: Vec<_> =
                    self.nodes.values().map(|node| node.handle.leader_events().last()).collect();
                return Err(format!(
                    "not settled: committed {fresh}, applied {positions:?} of {tail}, {events:?}"
                ));
            }
        }
    }

    /// Restores a backup after more entries were committed: every node must stop with an error.
    pub(super) async fn run_restore(&mut self) -> Result<(), String> {
        self.heal();
        self.settle().await?;
        let backup = self.model.back_up();
        self.settle().await?;
        self.model.restore(backup);
        let end = self.clock.now().plus(SETTLE_TIMEOUT);
        loop {
            self.advance(100).await;
            self.model.tick();
            self.violation()?;
            let fatal: Vec<_> = self.nodes.values().map(|node| node.handle.status().fatal).collect();
            if fatal
                .iter()
                .all(|fatal| fatal.as_ref().is_some_and(|sentence| sentence.contains("accept-restore")))
            {
                return Ok(());
            }
            if self.clock.now() > end {
                return Err(format!("a node has not detected the restore: {fatal:?}"));
            }
        }
    }
}

/// A node's applier: reads the log and records the applied entries.
async fn apply(id: NodeId, handle: Arc<Handle>, applied: Arc<Mutex<Applied>>, oracle: Arc<Mutex<Oracle>>) {
    let mut position = applied.lock().index;
    let mut stream = handle.committed(position);
    while let Some(item) = stream.next().await {
        match item {
            Committed::Entry { index, epoch, data } => {
                oracle.lock().read(id, position, index, (epoch, data.clone()));
                let mut applied = applied.lock();
                let log = applied.log.or(handle.status().log_id);
                let before =
                    if position == LogIndex(0) { log.map(Chain::start).unwrap() } else { applied.chain };
                *applied = Applied { log, index, epoch, chain: before.link(epoch, &data) };
                position = index;
                // As after a switch, the next reader may begin before the end of this one's page.
                if index.0 % 4 == 0 {
                    stream = handle.committed(position);
                }
            }
            Committed::Snapshot(mut snapshot) => {
                let mut state = Vec::new();
                let mut failed = false;
                while let Some(chunk) = snapshot.chunks.next().await {
                    match chunk {
                        Ok(chunk) => state.extend_from_slice(&chunk),
                        Err(_) => failed = true,
                    }
                }
                if failed {
                    // The snapshot was replaced, or etcd is unreachable: read the log again from the last applied
                    // entry.
                    stream = handle.committed(position);
                    continue;
                }
                oracle.lock().installed(id, snapshot.meta.index, &state);
                let SnapshotMeta { index, epoch, chain, .. } = snapshot.meta;
                let log = handle.status().log_id;
                *applied.lock() = Applied { log, index, epoch, chain };
                position = index;
            }
        }
    }
}
