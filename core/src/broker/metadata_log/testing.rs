//! In-memory backends for every generation of a simulated cluster.

use std::{collections::BTreeMap, io, ops::Range, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_consensus::{
    Consensus, LogId,
    memory::{Memory, MemoryCluster, MemoryConfig},
};

use super::{backends::Backends, observer_client::Observer, quorum_node::QuorumNode};
use crate::{
    broker::config::BrokerConfig,
    ids::{DirectoryId, NodeId},
    metadata::generation::Generation,
    runtime::{Rng, Runtime, TaskScope},
};

const ELECTION: Duration = Duration::from_millis(500);
/// So small that an image needs several entries.
const ENTRY_BYTES_MAX: usize = 512;

/// The logs of a cluster by the numbers of their generations, and the backends of its nodes.
#[derive(Clone)]
pub(crate) struct MemoryLogs(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    logs: BTreeMap<u64, MemoryCluster>,
    created: u8,
    /// The tasks of each constructed backend whose files are not removed.
    backends: BTreeMap<(NodeId, u64), TaskScope>,
}

impl MemoryLogs {
    pub(crate) fn new(first: MemoryCluster) -> Self {
        Self(Arc::new(Mutex::new(State { logs: [(1, first)].into(), ..State::default() })))
    }

    pub(crate) fn of(&self, number: u64) -> MemoryCluster {
        self.0.lock().logs[&number].clone()
    }

    /// Replaces a log. Without one, the next backend creates an empty log.
    pub(crate) fn set(&self, number: u64, log: Option<MemoryCluster>) {
        let logs = &mut self.0.lock().logs;
        logs.remove(&number);
        logs.extend(log.map(|log| (number, log)));
    }

    pub(crate) fn kill(&self, node: NodeId) {
        self.0.lock().logs.values().for_each(|log| log.kill(node));
    }

    /// The generations of which a node has files.
    pub(crate) fn files(&self, node: i32) -> Vec<u64> {
        self.0
            .lock()
            .backends
            .keys()
            .filter(|(owner, _)| owner.0 == node)
            .map(|(_, number)| *number)
            .collect()
    }

    pub(crate) fn backends(&self, config: BrokerConfig, directory: DirectoryId) -> Arc<dyn Backends> {
        Arc::new(MemoryBackends { logs: self.clone(), config, directory })
    }
}

/// Has a backend of every name but `missing`.
struct MemoryBackends {
    logs: MemoryLogs,
    config: BrokerConfig,
    directory: DirectoryId,
}

impl Backends for MemoryBackends {
    fn construct(
        &self,
        generation: Option<&Generation>,
        runtime: Runtime,
    ) -> Result<Box<dyn Consensus>, String> {
        let BrokerConfig { node, roles, voters, metadata_dir, .. } = self.config.clone();
        let mut observer = Observer::new(runtime.clone(), node, self.directory, voters, metadata_dir);
        let State { logs, created, backends } = &mut *self.logs.0.lock();
        if let Some(record) = generation {
            self.kind(&record.backend)?;
            observer = observer.of_generation(record);
            logs.entry(record.number).or_insert_with(|| {
                *created += 1;
                let (voters, log_id) = (record.voters.clone(), LogId([*created; 16]));
                let config = MemoryConfig {
                    voters,
                    log_id,
                    max_entry_bytes: ENTRY_BYTES_MAX,
                    ..MemoryConfig::timed(0, ELECTION)
                };
                MemoryCluster::new(config, runtime.clock.clone(), Rng::seeded(record.number))
            });
        }
        let number = generation.map_or(1, |record| record.number);
        backends.insert((node, number), runtime.tasks.clone());
        if !roles.controller {
            return Ok(Box::new(observer));
        }
        let backend = Box::new(Memory::new(logs.get(&number).ok_or("the first log is gone")?, node));
        Ok(Box::new(QuorumNode::new(runtime, node, backend, observer)))
    }

    fn kind(&self, name: &str) -> Result<String, String> {
        (name != "missing")
            .then(|| "memory".to_owned())
            .ok_or_else(|| "set consensus.backend.missing".to_owned())
    }

    fn remove(&self, numbers: Range<u64>) -> io::Result<()> {
        self.logs.0.lock().backends.retain(|(node, number), tasks| {
            let is_removed = *node == self.config.node && numbers.contains(number);
            assert!(!is_removed || tasks.is_stopping(), "node {node} runs generation {number}");
            !is_removed
        });
        Ok(())
    }
}
