//! Runs with tiered storage. The clients, topics and faults are those of other runs, but every topic that is not compacted is
//! tiered, and keeps few records on the disks. The nodes share a store that has faults of its own.

mod objects;
mod store;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_consensus::{
    NodeId,
    ids::TopicId,
    runtime::{Clock, Rng, TaskScope},
};
use quorate_core::{
    broker::Broker,
    tiered::{
        keys,
        store::{ObjectStore, StoreErrorKind},
    },
};
use uuid::Uuid;

use self::store::{Connection, Faults, SimulatedStore};
pub(crate) use self::{
    objects::Change,
    store::{Failure, LISTING_AGE_MAX_MS, NO_NODE},
};
use crate::{
    cluster::SimulatedCluster,
    invariants::tiering::VisibleBatches,
    topics::{LATEST, Topic, is_internal},
};

/// A topic that has an object in the bucket, and is in no image.
pub(crate) const UNKNOWN_TOPIC: TopicId = TopicId(Uuid::from_u128(0x57_4A7));

/// Segments expire, and prefixes are removed, many times in a run.
pub(crate) const BROKER_CONFIGS: [(&str, &str); 8] = [
    ("quorate.tiered.url", "s3://simulated"),
    ("quorate.tiered.backup.interval.ms", "1000"),
    ("quorate.tiered.delete.delay.ms", "300"),
    ("quorate.tiered.owner.timeout.ms", "600"),
    ("quorate.tiered.segment.ms", "800"),
    ("quorate.tiered.sweep.interval.ms", "700"),
    ("quorate.tiered.topic.delete.delay.ms", "1200"),
    ("remote.fetch.max.wait.ms", "200"),
];

/// The local retentions of which a topic has one: none, or about a segment.
const LOCAL_RETENTIONS: [(&str, &str); 3] =
    [("local.retention.bytes", "0"), ("local.retention.ms", "400"), ("local.retention.bytes", "1000")];

const OUTAGES: [Failure; 3] = [
    Failure::Refused(StoreErrorKind::Unavailable),
    Failure::Refused(StoreErrorKind::Throttled),
    Failure::Refused(StoreErrorKind::Rejected),
];

/// The state that the nodes of a run share with the checks.
#[derive(Clone)]
pub(crate) struct Tiering {
    pub(crate) store: Arc<SimulatedStore>,
    pub(crate) visible: Arc<Mutex<VisibleBatches>>,
}

impl Tiering {
    pub(crate) fn new(clock: &Clock, tasks: &TaskScope, seed: u64) -> Self {
        let store = SimulatedStore::new(clock.clone(), tasks.clone(), Rng::seeded(seed ^ 0x57_04E));
        store.insert(format!("{}0/object", keys::topic_prefix(UNKNOWN_TOPIC, 1)), "of a lost topic".into());
        Self { store: Arc::new(store), visible: Arc::default() }
    }

    /// Returns the store of a process. Its batches are recorded when it uploads them: it may delete them before the next check.
    pub(crate) fn connect(&self, broker: &Arc<Broker>) -> Arc<dyn ObjectStore> {
        let (node, broker, visible) = (broker.node(), Arc::downgrade(broker), self.visible.clone());
        let on_write = move |key: &str| {
            let topic = keys::parse_topic_prefix(key).filter(|_| key.ends_with(".log"));
            let Some(((topic, _), broker)) = topic.zip(broker.upgrade()) else { return };
            for replica in broker.partitions.all().iter().filter(|one| one.partition.topic == topic) {
                visible.lock().observe(replica);
            }
        };
        Arc::new(Connection { store: self.store.clone(), node, on_write: Box::new(on_write) })
    }

    /// Returns the store of a command.
    pub(crate) fn connect_command(&self, node: NodeId) -> Arc<dyn ObjectStore> {
        Arc::new(Connection { store: self.store.clone(), node, on_write: Box::new(|_| ()) })
    }
}

/// Returns the configs that a topic has in addition to its own.
pub(crate) fn topic_configs(topic: &Topic, rng: &Rng) -> Vec<(&'static str, &'static str)> {
    if topic.name == LATEST.name || is_internal(topic.name) {
        return Vec::new();
    }
    let mut configs = vec![("remote.storage.enable", "true")];
    configs.extend(LOCAL_RETENTIONS.get(rng.below(LOCAL_RETENTIONS.len() as u64) as usize));
    // Replicas roll at different offsets.
    configs
        .extend(topic.configs.iter().all(|(key, _)| *key != "segment.ms").then_some(("segment.ms", "350")));
    configs
}

/// Changes the faults of the store, which the healing of other faults does not end. Does nothing in a run without one.
pub(crate) fn inject(cluster: &mut SimulatedCluster) {
    let Some(Tiering { store, .. }) = cluster.shared.tiering.clone() else { return };
    // A failure of the claim may hold up all uploads until the faults end.
    let is_claimed = cluster.expected.newest().tiered.bucket.is_some_and(|claim| claim.is_confirmed);
    if !is_claimed && cluster.shared.seed % 4 != 2 {
        return;
    }
    if cluster.rng.below(5) == 0 {
        let nodes = if cluster.rng.below(2) == 0 { vec![cluster.any_node()] } else { cluster.nodes() };
        return cut_off(cluster, &nodes, cluster.random_duration(100, 1500));
    }
    let one_of = |values: &[u64]| cluster.any_of(values).unwrap_or(0);
    let faults = Faults {
        delay_ms_max: one_of(&[3, 10, 30, 150]),
        failed_percent: one_of(&[0, 0, 5, 25]),
        failed_commits_percent: one_of(&[0, 10, 50]),
        damaged_percent: one_of(&[0, 0, 5, 30]),
    };
    store.set_faults(faults);
    cluster.note(format!("the store has {faults:?}"));
}

/// Makes all requests of some nodes fail for a time.
pub(crate) fn cut_off(cluster: &mut SimulatedCluster, nodes: &[NodeId], time: Duration) {
    let Some(Tiering { store, .. }) = cluster.shared.tiering.clone() else { return };
    let failure = cluster.any_of(&OUTAGES).unwrap_or(Failure::Dropped);
    nodes.iter().for_each(|node| store.cut_off(*node, failure, time));
    cluster.note(format!("the store is down for {nodes:?} for {time:?}: {failure:?}"));
}

pub(crate) fn heal(cluster: &mut SimulatedCluster) {
    let Some(Tiering { store, .. }) = cluster.shared.tiering.clone() else { return };
    store.heal();
    cluster.note("the store is healed");
}
