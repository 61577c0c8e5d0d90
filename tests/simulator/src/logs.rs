//! The metadata logs of a run: one memory cluster for each generation, also for the target of a cancelled switch.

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
    memory::{Memory, MemoryCluster, MemoryConfig},
    runtime::{Clock, Rng, Runtime, TaskScope},
};
use quorate_core::{
    broker::metadata_log::backends::Backends,
    metadata::generation::Generation,
    planted::{Bug, is_planted},
};
use uuid::Uuid;

/// The largest entry after the first generation: enough for any command, but not for most images.
pub(super) const ENTRY_BYTES_MAX: usize = 2048;

/// A member of each log that never compacts it, so that the checks can read every entry.
const ARCHIVE: NodeId = NodeId(0);

pub(super) struct MetadataLogs {
    clock: Clock,
    tasks: TaskScope,
    seed: u64,
    /// Stands in for the record that the first generation lacks.
    first: Generation,
    logs: Mutex<BTreeMap<Uuid, Log>>,
    cut_off: Mutex<BTreeSet<NodeId>>,
}

#[derive(Clone)]
pub(super) struct Log {
    /// The record with which the log was created, which may be undecided.
    pub(super) record: Arc<Generation>,
    pub(super) consensus: MemoryCluster,
    /// The state of each node that has started the backend on its current disk.
    pub(super) files: BTreeMap<NodeId, Files>,
    /// No node reaches the log any more.
    is_lost: bool,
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
    pub(super) fn new(clock: Clock, tasks: TaskScope, seed: u64, voters: BTreeMap<NodeId, String>) -> Self {
        let first = Generation { number: 1, voters, ..Generation::default() };
        Self { clock, tasks, seed, first, logs: Mutex::default(), cut_off: Mutex::default() }
    }

    /// Returns the log of a generation, and creates it at the first call.
    pub(super) fn of(&self, generation: Option<&Generation>) -> MemoryCluster {
        self.with_log(generation, |log| log.consensus.clone())
    }

    /// Returns the logs that are not lost.
    pub(super) fn all(&self) -> Vec<Log> {
        self.logs.lock().values().filter(|log| !log.is_lost).cloned().collect()
    }

    pub(super) fn kill(&self, node: NodeId) {
        self.logs.lock().values().for_each(|log| log.consensus.kill(node));
    }

    /// Cuts a node off in all logs, also in those that are created later.
    pub(super) fn cut(&self, node: NodeId) {
        self.cut_off.lock().insert(node);
        self.logs.lock().values().for_each(|log| log.consensus.cut(node));
    }

    pub(super) fn lose_all(&self) {
        for log in self.logs.lock().values_mut() {
            log.is_lost = true;
            self.first.voters.keys().for_each(|node| log.consensus.cut(*node));
        }
    }

    pub(super) fn has_cut(&self) -> bool {
        !self.cut_off.lock().is_empty()
    }

    pub(super) fn heal(&self, node: NodeId) {
        self.cut_off.lock().remove(&node);
        for log in self.all() {
            log.consensus.heal(node);
            log.consensus.release(node);
        }
    }

    /// Forgets the files of a node whose disk was replaced. Its entries remain, as they do in etcd.
    pub(super) fn forget_files(&self, node: NodeId) {
        for log in self.logs.lock().values_mut() {
            log.files.remove(&node);
        }
    }

    fn with_log<T>(&self, generation: Option<&Generation>, access: impl FnOnce(&mut Log) -> T) -> T {
        let record = generation.unwrap_or(&self.first);
        access(self.logs.lock().entry(record.id).or_insert_with(|| self.create(record)))
    }

    fn create(&self, record: &Generation) -> Log {
        let rng = Rng::seeded(self.seed ^ 0x3E3 ^ record.id.as_u64_pair().0);
        let timed = |timeout_ms| MemoryConfig {
            voters: record.voters.clone(),
            delay: Duration::from_micros(500)..Duration::from_millis(4),
            yields_uncommitted: is_planted(Bug::YieldsUncommitted),
            ..MemoryConfig::timed(0, Duration::from_millis(timeout_ms))
        };
        let config = match record.number {
            1 => timed(500),
            _ => MemoryConfig {
                log_id: LogId(rng.uuid().into_bytes()),
                max_entry_bytes: ENTRY_BYTES_MAX,
                // A late node reads the copy of the image in some logs, and a snapshot in others.
                catch_up_entries: rng.below(2) * 10_000,
                ..timed(50 << rng.below(4))
            },
        };
        let consensus = MemoryCluster::new(config, self.clock.clone(), rng);
        self.cut_off.lock().iter().for_each(|node| consensus.cut(*node));
        let archive = Box::new(Memory::new(&consensus, ARCHIVE));
        self.tasks.spawn(async move { drop(archive.start(Resume::default()).await) });
        Log { record: Arc::new(record.clone()), consensus, files: BTreeMap::new(), is_lost: false }
    }
}

/// The backends of one node. Every name is a kind of its own.
pub(super) struct NodeBackends {
    pub(super) logs: Arc<MetadataLogs>,
    pub(super) node: NodeId,
}

impl Backends for NodeBackends {
    fn construct(&self, generation: Option<&Generation>, _: Runtime) -> Result<Box<dyn Consensus>, String> {
        Ok(self.logs.with_log(generation, |log| {
            let files = log.files.entry(self.node).or_insert(Files::Present);
            if *files == Files::Removed {
                *files = Files::Recreated;
            }
            Box::new(Memory::new(&log.consensus, self.node))
        }))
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
}
