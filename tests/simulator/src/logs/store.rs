//! An external store like etcd: any node that reaches it can lead, it has a registry, and an operator can empty or rewind it.

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use async_trait::async_trait;
use quorate_consensus::{
    Chain, Consensus as _, LogIndex, NodeId, Resume,
    memory::{Elections, Memory, MemoryCluster, MemoryConfig},
    runtime::Rng,
};
use quorate_core::{
    broker::metadata_log::registry::{Registered, Registry},
    metadata::{Image, generation::Generation},
};
use uuid::Uuid;

use super::{Log, MetadataLogs, backend::FIRST_HIDDEN_MEMBER};

/// Voters of each log that always run and never lead. They are a majority without any node.
const SERVERS: i32 = 6;
const LEASE: Duration = Duration::from_millis(300);
const ROUND_TRIP: Duration = Duration::from_millis(4);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The content of the store beside its logs.
#[derive(Clone, Default)]
pub(super) struct Records {
    registered: Registered,
    origin: Option<(Uuid, Arc<Image>)>,
    /// A later generation has the prefix, so empty nodes bootstrap no other cluster in it.
    is_reserved: bool,
}

/// The content of the store at one time. The default is an empty store.
#[derive(Clone, Default)]
pub(crate) struct StoreBackup {
    records: Records,
    logs: BTreeMap<Uuid, (Log, LogIndex)>,
}

impl MetadataLogs {
    pub(crate) fn back_up_store(&self) -> StoreBackup {
        let logs = self.logs.lock();
        let logs = logs.iter().map(|(key, log)| (*key, (log.clone(), log.consensus.committed())));
        StoreBackup { records: self.records.lock().clone(), logs: logs.collect() }
    }

    /// Replaces the content of the store with its latest backup, or with nothing. The running backends fail.
    pub(crate) fn restore_store(&self, backup: &StoreBackup) {
        let mut logs = self.logs.lock();
        for log in std::mem::take(&mut *logs).values().filter_map(|log| log.consensus.model()) {
            self.first.voters.keys().for_each(|node| log.fail(*node, "the store has lost entries"));
        }
        for (key, (log, committed)) in &backup.logs {
            log.consensus.model().inspect(|log| log.forget(log.committed().0.saturating_sub(committed.0)));
            logs.insert(*key, log.clone());
        }
        self.records.lock().clone_from(&backup.records);
        *self.erasures.lock() += 1;
    }

    /// Returns whether the store has all entries of an image, or an error if it lacks that log.
    pub(crate) fn has_entries(&self, image: &Image) -> Result<bool, String> {
        let log = self.find(image.generation.as_deref()).filter(|log| log.log_id() == image.log_id);
        let entries = log.ok_or("the log of this node's cluster is not in the store")?.entries(LogIndex(0));
        let last = image.base().backend_index(image.index).unwrap_or_default();
        let applied = entries.iter().take_while(|(index, ..)| *index <= last);
        let chain =
            applied.fold(Chain::start(image.log_id), |chain, (_, epoch, data)| chain.link(*epoch, data));
        Ok(chain == image.chain)
    }

    pub(super) fn create_in_store(
        &self,
        config: MemoryConfig,
        rng: Rng,
        record: &Generation,
    ) -> MemoryCluster {
        let servers = (FIRST_HIDDEN_MEMBER..FIRST_HIDDEN_MEMBER + SERVERS).map(NodeId);
        let voters =
            self.first.voters.clone().into_iter().chain(servers.clone().map(|id| (id, String::new())));
        let config = MemoryConfig {
            voters: voters.collect(),
            bootstrapped: true,
            elections: Elections::Driven,
            // A log is rewound without its snapshots.
            catch_up_entries: u64::MAX,
            ..config
        };
        let consensus = MemoryCluster::new(config, self.clock.clone(), rng.clone());
        for server in servers.map(|id| Box::new(Memory::new(&consensus, id))) {
            self.tasks.spawn(async move {
                let _running = server.start(Resume::default()).await;
                pending::<()>().await;
            });
        }
        let (log, records, cut_off) = (consensus.clone(), self.records.clone(), self.cut_off.clone());
        let (nodes, is_foreign) = (self.first.voters.clone(), record.number == 1 && self.erasures() > 0);
        self.tasks.spawn(async move {
            loop {
                log.clock().sleep(LEASE).await;
                let may_lead = !is_foreign || !records.lock().is_reserved;
                elect(&log, nodes.keys().copied().collect(), &rng, may_lead);
                cut_off.lock().iter().for_each(|node| log.suspect(*node));
            }
        });
        consensus
    }

    fn find(&self, generation: Option<&Generation>) -> Option<MemoryCluster> {
        self.logs
            .lock()
            .get(&self.key(generation.unwrap_or(&self.first)))
            .filter(|log| !log.is_lost)?
            .consensus
            .model()
            .cloned()
    }
}

/// Elects a leader if there is none.
fn elect(log: &MemoryCluster, mut nodes: Vec<NodeId>, rng: &Rng, may_lead: bool) {
    if log.leader().is_none() || !may_lead {
        log.depose();
        let first = rng.below(nodes.len() as u64) as usize;
        nodes.rotate_left(first);
        let _ = nodes.iter().find_map(|node| may_lead.then(|| log.elect(*node))?);
    }
}

/// The connection of a node to the registry.
pub(super) struct StoreRegistry {
    pub(super) logs: Arc<MetadataLogs>,
    pub(super) node: NodeId,
}

impl StoreRegistry {
    /// Executes a request. Its response may be lost after it has taken effect.
    async fn request<T>(&self, execute: impl FnOnce(&MetadataLogs) -> T) -> Result<T, String> {
        self.transmit().await?;
        let response = execute(&self.logs);
        self.transmit().await.map(|()| response)
    }

    async fn transmit(&self) -> Result<(), String> {
        let is_cut_off = self.logs.cut_off.lock().contains(&self.node);
        self.logs.clock.sleep(if is_cut_off { REQUEST_TIMEOUT } else { ROUND_TRIP / 2 }).await;
        if is_cut_off { Err("the store does not respond".to_owned()) } else { Ok(()) }
    }
}

#[async_trait]
impl Registry for StoreRegistry {
    async fn read(&self) -> Result<Registered, String> {
        self.request(|logs| logs.records.lock().registered.clone()).await
    }

    async fn write(&self, next: &Registered, origin: Option<Arc<Image>>) -> Result<bool, String> {
        let write = |logs: &MetadataLogs| {
            let (mut records, prepared) = (logs.records.lock(), next.prepared.as_ref().map(|one| one.id));
            records.is_reserved |= origin.is_some();
            if records.registered.revision != next.revision {
                return false;
            }
            let kept = records.origin.take().filter(|(id, _)| Some(*id) == prepared);
            records.origin = prepared.zip(origin).or(kept);
            records.registered = next.clone();
            records.registered.revision += 1;
            next.started.iter().for_each(|started| logs.begin(started));
            true
        };
        self.request(write).await
    }

    async fn origin(&self, id: Uuid) -> Result<Arc<Image>, String> {
        let found = self.request(|logs| logs.records.lock().origin.clone()).await?;
        let (_, origin) = found.filter(|(found, _)| *found == id).ok_or("the store has no such origin")?;
        Ok(origin)
    }

    async fn leader(&self, generation: Option<&Generation>) -> Result<Option<NodeId>, String> {
        self.request(|logs| Some(logs.find(generation)?.leader()?.0)).await
    }

    async fn has_log(&self, image: &Image) -> Result<bool, String> {
        self.request(|logs| logs.has_entries(image) == Ok(true)).await
    }
}
