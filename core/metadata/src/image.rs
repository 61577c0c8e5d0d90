//! The metadata image: an immutable state of the cluster. It is a persistent data structure: a new version shares all
//! unchanged parts with the previous one, and an `Arc<Image>` is a consistent snapshot.

use std::{collections::BTreeMap, sync::Arc};

use imbl::OrdMap;
use quorate_consensus::{
    Chain, LogId, activation,
    ids::{
        BrokerEpoch, DirectoryId, Epoch, LeaderEpoch, LogIndex, NodeId, PartitionEpoch, PartitionId, TopicId,
    },
};
use smallvec::SmallVec;
use uuid::Uuid;

pub use super::{
    command::{DurabilityLevel, SecurityProtocol},
    partitions::Partitions,
};
use super::{
    lineage::{generation::Generation, switch::Switch},
    longest_log::LogSummary,
    mirror::MirrorMetadata,
    reassignment::Reassignment,
    security::SecurityMetadata,
    tiered::TieredMetadata,
};

/// State of the cluster after the entry at [`Image::index`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// Metadata log that the image belongs to.
    pub log_id: LogId,
    /// Index of the last applied entry.
    pub index: LogIndex,
    pub epoch: Epoch,
    /// Hash chain over the log up to that entry.
    pub chain: Chain,
    /// `None` until the cluster is bootstrapped.
    pub bootstrap: Option<BootstrapMetadata>,
    /// `None` unless the log began with an adoption.
    pub generation: Option<Arc<Generation>>,
    /// The latest switch of the consensus backend.
    pub switch: Option<Arc<Switch>>,
    pub controller: Option<Controller>,
    /// Set after a controller has stepped down because it was isolated; kept for one more controller epoch.
    pub isolated_controller: Option<IsolatedController>,
    /// Registered brokers, fenced ones included.
    pub brokers: OrdMap<NodeId, Arc<BrokerRegistration>>,
    pub topics: OrdMap<TopicId, Arc<Topic>>,
    /// Topic ids by name.
    pub names: OrdMap<Arc<str>, TopicId>,
    /// Reassignments in progress.
    pub reassignments: OrdMap<PartitionId, Reassignment>,
    /// Dynamic configs of all brokers.
    pub cluster_configs: Arc<Configs>,
    /// Dynamic configs by broker; brokers without any have no entry.
    pub broker_configs: OrdMap<NodeId, Arc<Configs>>,
    /// Dynamic configs by group; groups without any have no entry. A group can have configs before it exists.
    pub group_configs: OrdMap<Arc<str>, Arc<Configs>>,
    /// Subscriptions to metrics of clients (KIP-714) by name; each has at least one config.
    pub client_metrics_configs: OrdMap<Arc<str>, Arc<Configs>>,
    /// ACLs, users, delegation tokens and quotas.
    pub security: Arc<SecurityMetadata>,
    /// Mirrors of other clusters, and their topics.
    pub mirrors: Arc<MirrorMetadata>,
    /// The bucket, and the topics that have objects in it.
    pub tiered: Arc<TieredMetadata>,
    /// Finalized features with a level above 0.
    pub features: OrdMap<Arc<str>, u32>,
    /// First producer id that is not allocated.
    pub next_producer_id: i64,
    /// Number of elections of replicas that may lack acknowledged records.
    pub unclean_elections: u64,
}

/// Config values as text, by key.
pub type Configs = BTreeMap<String, String>;

/// Brokers of a partition, in order of preference.
pub type Nodes = SmallVec<[NodeId; 4]>;

/// Metadata that the first controller writes when it creates the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BootstrapMetadata {
    pub cluster: Uuid,
    /// Generation of the log, from 1.
    pub generation: u64,
    /// Durability of topics that do not set one.
    pub durability: DurabilityLevel,
}

/// The controller that opened the newest epoch, see [`Command::ControllerUp`](super::Command::ControllerUp).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Controller {
    pub epoch: Epoch,
    pub node: NodeId,
    pub incarnation: Uuid,
    /// Address of the node's controller listener.
    pub host: String,
    pub port: u16,
}

/// A controller that stepped down because it received heartbeats of too few brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsolatedController {
    pub epoch: Epoch,
    /// Brokers whose heartbeats arrived, in order of their ids.
    pub reachable: Vec<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerRegistration {
    pub node: NodeId,
    pub epoch: BrokerEpoch,
    pub incarnation: Uuid,
    /// Log directories, sorted.
    pub directories: Vec<DirectoryId>,
    /// Listeners except for the controller's.
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    pub roles: ProcessRoles,
    /// Lowest and highest supported level by feature.
    pub features: BTreeMap<String, (u32, u32)>,
    /// The broker leads no partition and is in no ISR.
    pub fenced: bool,
    /// The broker is in a controlled shutdown: it leads no partition and is in no ISR, but still serves requests.
    pub shutting_down: bool,
    /// The last broker epoch in which the node was unfenced. Its log directories have at least this one.
    pub unfenced_epoch: Option<BrokerEpoch>,
}

/// Roles of a node: Kafka's `process.roles`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessRoles {
    pub broker: bool,
    pub controller: bool,
}

/// Advertised address of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub listener: String,
    pub host: String,
    pub port: u16,
    pub protocol: SecurityProtocol,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    /// Partitions in order of their index.
    pub partitions: Partitions,
    /// Configs that are set for the topic.
    pub configs: Arc<Configs>,
    /// The last entry that has changed the topic's durability from `replicated` to `synced`.
    pub synced_since: Option<LogIndex>,
}

impl Topic {
    #[must_use]
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index).ok()?)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// [`NodeId::NONE`] if the partition has no leader.
    pub leader: NodeId,
    /// Grows with every change of the leader.
    pub leader_epoch: LeaderEpoch,
    /// Grows with every change of the partition's state.
    pub partition_epoch: PartitionEpoch,
    /// The leader was elected uncleanly and has not finished its recovery (KIP-704).
    pub recovering: bool,
    /// Assigned replicas, the preferred leader first.
    pub replicas: Nodes,
    /// Number of `replicas` that a reassignment in progress has added. It fits into the padding of this struct.
    pub added_replicas: u16,
    /// In-sync replicas; the leader is one of them.
    pub isr: Nodes,
    /// Eligible leader replicas (KIP-966): they left the ISR while it was below the minimum, and have all acknowledged
    /// records.
    pub elr: Nodes,
    /// Replicas that have left ISR and ELR since the ISR fell below the minimum (KIP-966): whom an unclean election
    /// prefers.
    pub last_known_elr: Nodes,
    /// Last known leader of a partition without a leader (KIP-966). It leads again if ISR and ELR are empty. `None` if it
    /// has lost its log, or may have lost synced records.
    pub last_leader: Option<NodeId>,
    /// Replicas whose log was lost or damaged, or that a reassignment has added, and that have not been in the ISR since.
    /// The first has had the most time to fetch records again.
    pub lost_logs: Nodes,
    /// Replicas that have been in the ISR since the last unclean election, and have kept their logs. Every later leader must
    /// have the records below their high watermarks. It is complete from the first change of the partition on.
    pub consistent: Nodes,
    /// Set while the replicas of a partition without a leader report their logs, see [`super::longest_log`].
    pub log_summaries: Option<Vec<LogSummary>>,
    /// Metadata was lost since the last election, so any replica with a log may be the only complete one.
    pub is_isr_unknown: bool,
}

impl ProcessRoles {
    /// Encodes the roles for the registration command: 1 for broker, 2 for controller.
    #[must_use]
    pub fn bits(self) -> u32 {
        u32::from(self.broker) | u32::from(self.controller) << 1
    }

    /// Decodes [`ProcessRoles::bits`].
    #[must_use]
    pub fn from_bits(bits: u32) -> Self {
        Self { broker: bits & 1 != 0, controller: bits & 2 != 0 }
    }
}

impl BrokerRegistration {
    /// Returns whether a log directory with this broker epoch may lack records that the node has acknowledged.
    #[must_use]
    pub fn has_served_after(&self, epoch: Option<BrokerEpoch>) -> bool {
        epoch.zip(self.unfenced_epoch).is_some_and(|(epoch, unfenced)| epoch < unfenced)
    }

    /// Returns whether the broker may lead and be in an ISR.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.shutting_down
    }

    /// Returns the address of the listener with this name.
    #[must_use]
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }
}

impl Partition {
    /// Returns the number of replicas before a reassignment in progress. It limits `min.insync.replicas`, so that writes do
    /// not wait for the copy of an added replica.
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        self.replicas.len().saturating_sub(usize::from(self.added_replicas))
    }

    #[must_use]
    pub fn has_replica(&self, node: NodeId) -> bool {
        self.replicas.contains(&node)
    }

    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.leader != NodeId::NONE
    }

    /// Returns whether the replica of `node` can be replaced by an empty one without loss: it is neither in the ISR nor
    /// in the ELR, and it can fetch all records from the leader, which is another node.
    #[must_use]
    pub fn can_refetch(&self, node: NodeId) -> bool {
        !self.is_complete(node) && self.has_leader() && self.leader != node
    }

    /// Returns whether only the replica of `node` may have all acknowledged records. The candidates are ISR and ELR; if both
    /// are empty, the last known ELR; and if that is empty too, all replicas. Replicas with a lost log do not count.
    #[must_use]
    pub fn depends_on(&self, node: NodeId) -> bool {
        let holders = match (self.isr.is_empty() && self.elr.is_empty(), self.last_known_elr.is_empty()) {
            (false, _) => [&self.isr, &self.elr],
            (true, false) => [&self.last_known_elr, &self.elr],
            (true, true) => [&self.replicas, &self.elr],
        };
        let mut holders = holders.into_iter().flatten().filter(|holder| !self.has_lost_log(**holder));
        holders.next() == Some(&node) && holders.next().is_none()
    }

    /// Returns whether the replica of `node` is in the ISR or the ELR.
    #[must_use]
    pub fn is_complete(&self, node: NodeId) -> bool {
        self.isr.contains(&node) || self.elr.contains(&node)
    }

    /// Returns whether another replica was elected uncleanly since that of `node`, which has its log, was in the ISR.
    #[must_use]
    pub fn was_passed_over(&self, node: NodeId) -> bool {
        !self.consistent.is_empty() && !self.consistent.contains(&node) && !self.has_lost_log(node)
    }

    /// Returns whether the replica of `node` has to send the summary of its log.
    #[must_use]
    pub fn awaits_log_summary(&self, node: NodeId) -> bool {
        self.log_summaries.as_ref().is_some_and(|summaries| summaries.iter().all(|one| one.node != node.0))
    }

    /// Returns the state without the summary of a log that may have changed.
    pub(super) fn without_log_summary(&self, node: NodeId) -> Self {
        let mut partition = self.clone();
        partition.log_summaries.iter_mut().for_each(|summaries| summaries.retain(|one| one.node != node.0));
        partition
    }

    /// Returns whether the replica of `node` has lost its log, and was not in the ISR since.
    #[must_use]
    pub fn has_lost_log(&self, node: NodeId) -> bool {
        self.lost_logs.contains(&node)
    }
}

impl Image {
    /// Returns the image of an empty log.
    #[must_use]
    pub fn new(log_id: LogId) -> Self {
        Self { log_id, chain: Chain::start(log_id), ..Self::default() }
    }

    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(self.names.get(name)?)
    }

    /// Returns the topic whose name differs from `name` only in `.` and `_`. Metrics have `_` for both, so that Kafka rejects
    /// the second topic.
    #[must_use]
    pub fn colliding_topic(&self, name: &str) -> Option<&Arc<str>> {
        if !name.contains(['.', '_']) {
            return None;
        }
        let first_from = |start: &str| self.names.get_next(start).map(|(name, _)| name);
        let mut parts = name.split(['.', '_']);
        // The spellings of the name so far with which a topic begins, in order.
        let mut spellings = vec![parts.next()?.to_owned()];
        for part in parts {
            let longer = spellings
                .iter()
                .flat_map(|start| ['.', '_'].map(|separator| format!("{start}{separator}{part}")));
            spellings = longer
                .filter(|start| first_from(start).is_some_and(|name| name.starts_with(start)))
                .collect();
        }
        let mut others = spellings.iter().filter(|spelling| *spelling != name);
        others.find_map(|spelling| first_from(spelling).filter(|other| ***other == **spelling))
    }

    #[must_use]
    pub fn partition(&self, partition: PartitionId) -> Option<&Partition> {
        self.topics.get(&partition.topic)?.partition(partition.index)
    }

    /// Returns whether the broker is registered and may lead and be in an ISR.
    #[must_use]
    pub fn is_active(&self, node: NodeId) -> bool {
        self.brokers.get(&node).is_some_and(|broker| broker.is_active())
    }

    /// Returns whether the broker may have been removed for good: it is fenced and has no replica.
    #[must_use]
    pub fn may_be_removed(&self, broker: &BrokerRegistration) -> bool {
        let mut partitions = self.topics.values().flat_map(|topic| &topic.partitions);
        broker.fenced && !partitions.any(|partition| partition.has_replica(broker.node))
    }

    /// Returns the unfenced brokers in order of their ids, as in a Metadata response.
    pub fn live_brokers(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.brokers.values().filter(|broker| !broker.fenced)
    }

    /// Returns the broker's current epoch; [`BrokerEpoch::NONE`] if it is not registered.
    #[must_use]
    pub fn broker_epoch(&self, node: NodeId) -> BrokerEpoch {
        self.brokers.get(&node).map_or(BrokerEpoch::NONE, |broker| broker.epoch)
    }

    /// Returns the partitions, also as `topic-index`, whose acknowledged records are lost if the replicas of `node`
    /// are.
    pub fn dependent_on(&self, node: NodeId) -> impl Iterator<Item = (PartitionId, String)> {
        self.topics.values().flat_map(move |topic| {
            let partitions = (0_i32..).zip(&topic.partitions);
            let dependent = partitions.filter(move |(_, partition)| partition.depends_on(node));
            dependent
                .map(|(index, _)| (PartitionId { topic: topic.id, index }, format!("{}-{index}", topic.name)))
        })
    }

    /// Returns the partitions, as `topic-index`, that have elected a leader uncleanly since `earlier`.
    pub fn unclean_since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = String> + 'a {
        self.topics.values().flat_map(move |topic| {
            let before = earlier.topics.get(&topic.id);
            let unclean = topic.partitions.iter().enumerate().filter(move |(index, partition)| {
                let before = before.and_then(|topic| topic.partitions.get(*index));
                partition.recovering
                    && before.map(|before| before.leader_epoch) != Some(partition.leader_epoch)
            });
            unclean.map(|(index, _)| format!("{}-{index}", topic.name))
        })
    }

    /// Returns the applied index and the controller, on which leader events wait.
    #[must_use]
    pub fn applied(&self) -> activation::ApplyProgress {
        let controller = self.controller.as_ref().map(|controller| (controller.epoch, controller.node));
        activation::ApplyProgress { index: self.index, controller }
    }
}
