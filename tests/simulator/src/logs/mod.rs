//! The metadata logs of a run: one for each generation, also for the target of a cancelled switch.

mod backend;
mod quorum;
mod raft;
mod store;
mod voter_disks;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_consensus::{
    Consensus, LogId, NodeId, Resume,
    ids::DirectoryId,
    memory::{Memory, MemoryCluster, MemoryConfig},
    runtime::{Clock, Moment, Rng, Runtime, TaskScope, simulated::SimulatedNetwork},
};
use quorate_core::{
    broker::metadata_log::{
        backends::Backends, observer_client::Observer, quorum_node::QuorumNode, registry::Registry,
    },
    metadata::generation::Generation,
    planted::{Bug, is_planted},
};
use uuid::Uuid;

use self::{
    backend::{Backend, observer},
    raft::RaftCluster,
    store::{Records, StoreRegistry},
    voter_disks::VoterDisks,
};
pub(super) use self::{quorum::Quorum, store::StoreBackup};
use crate::{Choice, Options, Scenario, World, node::METADATA};

/// The largest entry after the first generation: enough for any command, but not for most images.
pub(super) const ENTRY_BYTES_MAX: usize = 2048;

/// A member of each log that never compacts it, so that the checks can read every entry.
const ARCHIVE: NodeId = NodeId(0);

/// The place where the backend of a run keeps its logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Location {
    /// Unknown to the nodes, as with a plugin. A majority of the voters must run, and needs no disks.
    Opaque,
    /// On the disks of the voters, as with Raft.
    Voters,
    /// In an external [store] with a registry, as with etcd.
    Store,
}

impl Location {
    fn of(world: &World) -> Self {
        match (world.has(Choice::Store), world.has(Choice::Raftrs) || world.has_tired_operator()) {
            (true, _) => Self::Store,
            (false, true) => Self::Voters,
            (false, false) => Self::Opaque,
        }
    }
}

pub(super) struct MetadataLogs {
    pub(super) location: Location,
    /// Set in a run in which voters of a model are replaced automatically.
    voter_disks: Option<Mutex<VoterDisks>>,
    clock: Clock,
    tasks: TaskScope,
    network: SimulatedNetwork,
    /// The backend is `raftrs`, and no model.
    is_real: bool,
    seed: u64,
    /// Stands in for the record that the first generation lacks.
    first: Generation,
    logs: Mutex<BTreeMap<Uuid, Log>>,
    cut_off: Arc<Mutex<BTreeSet<NodeId>>>,
    records: Arc<Mutex<Records>>,
    /// Counts the times that logs were destroyed. A log that replaces one has another id.
    erasures: Mutex<u64>,
    /// The time at which a node has first started the backend of each generation, or has claimed it in the registry.
    begun: Mutex<BTreeMap<Uuid, (Moment, Arc<Generation>)>>,
}

#[derive(Clone)]
pub(super) struct Log {
    /// The record with which the log was created, which may be undecided.
    pub(super) record: Arc<Generation>,
    pub(super) consensus: Quorum,
    /// The state of each node that has started the backend on its current disk.
    pub(super) files: BTreeMap<NodeId, Files>,
    /// No node reaches the log any more.
    is_lost: bool,
    /// The nodes whose disks were replaced while they had files of this log.
    emptied: BTreeSet<NodeId>,
}

/// The state of a backend's files on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Files {
    Present,
    Removed,
    /// The backend was started again after the removal. A real one would have forgotten its votes.
    Recreated,
}

impl MetadataLogs {
    pub(super) fn new(
        clock: Clock,
        tasks: TaskScope,
        network: SimulatedNetwork,
        options: &Options,
        voters: BTreeMap<NodeId, String>,
    ) -> Self {
        let first = Generation { number: 1, voters, ..Generation::default() };
        let (location, is_real, seed) =
            (Location::of(&options.world), options.world.has(Choice::Raftrs), options.seed);
        let (logs, cut_off, records, erasures, begun) = Default::default();
        let joins = options.world.scenario() == Some(Scenario::EmptiedVoters) && !is_real;
        let voter_disks = joins.then(Mutex::default);
        Self {
            location,
            voter_disks,
            clock,
            tasks,
            network,
            is_real,
            seed,
            first,
            logs,
            cut_off,
            records,
            erasures,
            begun,
        }
    }

    /// Returns the log of a generation, and creates it at the first call.
    pub(super) fn of(&self, generation: Option<&Generation>) -> Quorum {
        self.with_log(generation, |log| log.consensus.clone())
    }

    /// Returns the logs that are not lost.
    pub(super) fn all(&self) -> Vec<Log> {
        self.logs.lock().values().filter(|log| !log.is_lost).cloned().collect()
    }

    /// Returns the generations that nodes have begun, with the time of that.
    pub(super) fn begun(&self) -> Vec<(Moment, Arc<Generation>)> {
        self.begun.lock().values().cloned().collect()
    }

    /// Returns the number of times that logs were destroyed or rewound.
    pub(super) fn erasures(&self) -> u64 {
        *self.erasures.lock()
    }

    pub(super) fn kill(&self, node: NodeId) {
        self.set_running_disk(node, None);
        for log in self.logs.lock().values() {
            self.members(node).for_each(|member| log.consensus.kill(member));
        }
    }

    /// Cuts a node off in all logs, also in those that are created later.
    pub(super) fn cut(&self, node: NodeId) {
        self.cut_off.lock().insert(node);
        for log in self.logs.lock().values() {
            self.members(node).for_each(|member| log.consensus.cut(member));
        }
    }

    pub(super) fn lose_all(&self) {
        for log in self.logs.lock().values_mut() {
            log.is_lost = true;
            self.first.voters.keys().for_each(|node| log.consensus.cut(*node));
        }
        *self.records.lock() = Records::default();
        self.voter_disks.iter().for_each(|disks| *disks.lock() = VoterDisks::default());
    }

    pub(super) fn has_cut(&self) -> bool {
        !self.cut_off.lock().is_empty()
    }

    pub(super) fn heal(&self, node: NodeId) {
        self.cut_off.lock().remove(&node);
        for log in self.all() {
            self.members(node)
                .filter(|_| !self.lacks_votes(node))
                .for_each(|member| log.consensus.heal(member));
            log.consensus.release(node);
        }
    }

    /// Forgets the files of a node whose disk was replaced. Its entries remain, unless the voters store them.
    pub(super) fn forget_files(&self, node: NodeId) {
        let mut logs = self.logs.lock();
        for log in logs.values_mut() {
            if log.files.remove(&node).is_some() && log.consensus.committed().0 > 0 {
                log.emptied.insert(node);
            }
        }
        if self.location == Location::Voters && !self.is_real {
            logs.retain(|_, log| log.record.voters.keys().any(|voter| !log.emptied.contains(voter)));
            *self.erasures.lock() += 1;
        }
    }

    /// Returns the ids under which a node may take part in a log.
    fn members(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        [node].into_iter().chain((self.location == Location::Voters).then(|| observer(node)))
    }

    fn begin(&self, record: &Generation) {
        self.begun.lock().entry(record.id).or_insert_with(|| (self.clock.now(), Arc::new(record.clone())));
    }

    /// Restores of one backup have the same id. Different sets of voters bootstrap different logs for it.
    fn key(&self, record: &Generation) -> Uuid {
        let voters = record.voters.keys().filter(|_| self.location == Location::Voters && !self.is_real);
        Uuid::from_u128(voters.fold(record.id.as_u128(), |key, voter| key ^ (1 << voter.0)))
    }

    fn with_log<T>(&self, generation: Option<&Generation>, access: impl FnOnce(&mut Log) -> T) -> T {
        let record = generation.unwrap_or(&self.first);
        access(self.logs.lock().entry(self.key(record)).or_insert_with(|| self.create(record)))
    }

    fn create(&self, record: &Generation) -> Log {
        let voters = self.first.voters.keys().copied().collect();
        let consensus = match self.is_real {
            true => Quorum::Raft(RaftCluster::new(record, self.network.clone(), self.tasks.clone(), voters)),
            false => Quorum::Memory(self.create_model(record)),
        };
        self.cut_off.lock().iter().for_each(|node| consensus.cut(*node));
        let (files, emptied) = Default::default();
        Log { record: Arc::new(record.clone()), consensus, files, is_lost: false, emptied }
    }

    fn create_model(&self, record: &Generation) -> MemoryCluster {
        let ((high, low), erasures) = (self.key(record).as_u64_pair(), self.erasures());
        let voters = low ^ record.id.as_u64_pair().1;
        let rng = Rng::seeded(self.seed ^ 0x3E3 ^ high ^ (voters << 32) ^ (erasures << 48));
        let timed = |timeout_ms| MemoryConfig {
            voters: record.voters.clone(),
            delay: Duration::from_micros(500)..Duration::from_millis(4),
            yields_uncommitted: is_planted(Bug::YieldsUncommitted),
            ..MemoryConfig::timed(0, Duration::from_millis(timeout_ms))
        };
        let config = match record.number {
            1 if erasures == 0 && record.voters.contains_key(&NodeId(1)) => timed(500),
            // The id of the first log is that of the cluster, and the second cluster of a run needs another.
            1 if erasures == 0 => MemoryConfig { log_id: LogId(rng.uuid().into_bytes()), ..timed(500) },
            _ => MemoryConfig {
                log_id: LogId(rng.uuid().into_bytes()),
                max_entry_bytes: ENTRY_BYTES_MAX,
                // A late node reads the copy of the image in some logs, and a snapshot in others.
                catch_up_entries: rng.below(2) * 10_000,
                ..timed(50 << rng.below(4))
            },
        };
        let consensus = match self.location {
            Location::Store => self.create_in_store(config, rng, record),
            Location::Opaque | Location::Voters => MemoryCluster::new(config, self.clock.clone(), rng),
        };
        let archive = Box::new(Memory::new(&consensus, ARCHIVE));
        self.tasks.spawn(async move { drop(archive.start(Resume::default()).await) });
        consensus
    }
}

/// The backends of one node. Every name is a kind of its own.
#[derive(Clone)]
pub(super) struct NodeBackends {
    pub(super) directory: DirectoryId,
    pub(super) logs: Arc<MetadataLogs>,
    pub(super) node: NodeId,
}

impl Backends for NodeBackends {
    fn construct(
        &self,
        generation: Option<&Generation>,
        runtime: Runtime,
    ) -> Result<Box<dyn Consensus>, String> {
        generation.into_iter().for_each(|record| self.logs.begin(record));
        let Self { logs, node, directory } = self;
        let mut observer =
            Observer::new(runtime.clone(), *node, *directory, logs.first.voters.clone(), METADATA.into());
        if let Some(record) = generation {
            observer = observer.of_generation(record);
        }
        if !logs.first.voters.contains_key(node) {
            return Ok(Box::new(observer));
        }
        let quorum = logs.with_log(generation, |log| {
            let files = log.files.entry(*node).or_insert(Files::Present);
            if *files == Files::Removed {
                *files = Files::Recreated;
            }
            log.consensus.clone()
        });
        let backend: Box<dyn Consensus> = match quorum {
            Quorum::Raft(raft) => {
                Box::new(raft.construct(self, generation, &runtime).map_err(|error| error.to_string())?)
            }
            Quorum::Memory(model) if logs.location == Location::Opaque && !logs.replaces_voters() => {
                Box::new(Memory::new(&model, *node))
            }
            Quorum::Memory(model) => Box::new(Backend::new(logs, model, *node, generation, &runtime)?),
        };
        Ok(if logs.replaces_voters() {
            Box::new(QuorumNode::new(runtime, *node, backend, observer))
        } else {
            backend
        })
    }

    fn kind(&self, name: &str) -> Result<String, String> {
        Ok(name.to_owned())
    }

    fn remove(&self, numbers: Range<u64>) -> io::Result<()> {
        for log in self.logs.logs.lock().values_mut().filter(|log| numbers.contains(&log.record.number)) {
            log.files.entry(self.node).and_modify(|files| *files = Files::Removed);
        }
        Ok(())
    }

    fn stores_votes(&self, _: &str) -> bool {
        self.logs.location == Location::Voters
    }

    fn registry(&self, _: Option<&str>) -> Result<Option<Arc<dyn Registry>>, String> {
        let registry = StoreRegistry { logs: self.logs.clone(), node: self.node };
        Ok((self.logs.location == Location::Store).then(|| Arc::new(registry) as Arc<dyn Registry>))
    }
}
