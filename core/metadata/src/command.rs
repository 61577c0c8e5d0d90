//! Commands of the metadata log. They are encoded as protobuf: field numbers are explicit, persisted, and never reused.
//! A field that a later build adds has a default with which the command does what it did before.

use bytes::Bytes;
use prost::{Message, Oneof};
use thiserror::Error;
use uuid::Uuid;

use super::lineage::commands::{
    Adoption, Barrier, CancelSwitch, FinalizeSwitch, PrepareSwitch, SwitchPrepared,
};
pub use super::{
    config_change::{ConfigChange, ConfigOperation},
    isr_change::{AlterPartitions, IsrChange, IsrMember},
    lost_topics::AdoptPartitions,
    mirror::command::AlterMirror,
    reassignment::{ReassignPartitions, TargetAssignment},
    security::{AclList, AlterQuotas, AlterToken, AlterUsers, DelegationToken, RemoveExpiredTokens},
    security_protocol::SecurityProtocol,
    tiered::command::AlterTiered,
};

/// Format version that this build writes, and the highest that it reads.
pub const FORMAT: u32 = 1;

/// An entry of the metadata log.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Command {
    /// Changes nothing. Probes whether the log commits.
    #[prost(message, tag = "16")]
    NoOp(NoOp),
    /// Opens an epoch: names the active controller.
    #[prost(message, tag = "17")]
    ControllerUp(ControllerUp),
    /// Creates the cluster. Follows the first [`Command::ControllerUp`].
    #[prost(message, tag = "18")]
    BootstrapCluster(BootstrapCluster),
    /// Registers a broker process (KIP-631).
    #[prost(message, tag = "19")]
    RegisterBroker(RegisterBroker),
    /// Fences a broker: removes it from every ISR and elects other leaders.
    #[prost(message, tag = "20")]
    FenceBroker(FenceBroker),
    /// Unfences a broker: it may lead and join ISRs.
    #[prost(message, tag = "21")]
    UnfenceBroker(UnfenceBroker),
    /// Starts a controlled shutdown: leaderships move to other brokers while this one still serves.
    #[prost(message, tag = "22")]
    BrokerShuttingDown(BrokerShuttingDown),
    /// Creates a topic with its partitions and configs.
    #[prost(message, tag = "23")]
    CreateTopic(CreateTopic),
    /// Deletes a topic with its configs.
    #[prost(message, tag = "24")]
    DeleteTopic(DeleteTopic),
    /// Changes ISRs at the request of leaders (KIP-497), and removes damaged replicas from them.
    #[prost(message, tag = "25")]
    AlterPartitions(AlterPartitions),
    /// Elects leaders at the request of an operator (KIP-460) or to restore preferred leaders.
    #[prost(message, tag = "26")]
    ElectLeaders(ElectLeaders),
    /// Changes configs of one resource (KIP-339).
    #[prost(message, tag = "27")]
    SetConfigs(SetConfigs),
    /// Allocates a block of producer ids to a broker (KIP-730).
    #[prost(message, tag = "28")]
    AllocateProducerIds(AllocateProducerIds),
    /// Records that the active controller receives heartbeats of too few brokers, before it steps down.
    #[prost(message, tag = "29")]
    ControllerIsolated(ControllerIsolated),
    /// Raises levels of finalized features (KIP-584), such as the metadata version.
    #[prost(message, tag = "30")]
    UpdateFeatures(UpdateFeatures),
    /// Adds partitions to a topic (KIP-195).
    #[prost(message, tag = "31")]
    CreatePartitions(CreatePartitions),
    /// Starts, replaces or cancels reassignments of partitions (KIP-455).
    #[prost(message, tag = "32")]
    ReassignPartitions(ReassignPartitions),
    /// Removes the registration of a fenced broker (KIP-631).
    #[prost(message, tag = "33")]
    UnregisterBroker(UnregisterBroker),
    /// Creates the ACLs that do not exist yet (KIP-140).
    #[prost(message, tag = "34")]
    CreateAcls(AclList),
    /// Deletes the ACLs that still exist.
    #[prost(message, tag = "35")]
    DeleteAcls(AclList),
    /// Sets and deletes SCRAM credentials (KIP-554).
    #[prost(message, tag = "36")]
    AlterUsers(AlterUsers),
    /// Creates users, and replaces those with their names. Applied once; rejected after that.
    #[prost(message, tag = "37")]
    CreateFirstUsers(AlterUsers),
    /// Creates a delegation token (KIP-48).
    #[prost(message, tag = "38")]
    CreateToken(DelegationToken),
    /// Renews or expires a delegation token.
    #[prost(message, tag = "39")]
    AlterToken(AlterToken),
    /// Removes the delegation tokens that have expired by the clock of the controller.
    #[prost(message, tag = "40")]
    RemoveExpiredTokens(RemoveExpiredTokens),
    /// Sets and removes quotas of clients (KIP-546).
    #[prost(message, tag = "41")]
    AlterQuotas(AlterQuotas),
    /// Begins or continues a switch of the consensus backend.
    #[prost(message, tag = "42")]
    PrepareSwitch(PrepareSwitch),
    /// Ends a dry run, or holds a switch before its barrier.
    #[prost(message, tag = "43")]
    SwitchPrepared(SwitchPrepared),
    /// Ends this log: the cluster continues in the target of the switch.
    #[prost(message, tag = "44")]
    Barrier(Barrier),
    /// Ends a switch before its barrier.
    #[prost(message, tag = "45")]
    CancelSwitch(CancelSwitch),
    /// Releases the source of a switch.
    #[prost(message, tag = "46")]
    FinalizeSwitch(FinalizeSwitch),
    /// Copies an image into the log of a new generation. Rejected once that log has an image.
    #[prost(message, tag = "47")]
    Adoption(Adoption),
    /// Adds a topic, or partitions of one, whose logs have survived a loss of metadata.
    #[prost(message, tag = "48")]
    AdoptPartitions(AdoptPartitions),
    /// Changes a mirror, its topics, or the ACLs and quotas that it copies.
    #[prost(message, tag = "49")]
    AlterMirror(AlterMirror),
    /// Claims the bucket, or removes or restores the objects of a topic.
    #[prost(message, tag = "50")]
    AlterTiered(AlterTiered),
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Entry {
    #[prost(uint32, tag = "1")]
    format: u32,
    /// Id of the client request that the command executes; absent if the controller decided by itself.
    #[prost(message, optional, tag = "2")]
    request: Option<Id>,
    #[prost(
        oneof = "Command",
        tags = "16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, \
                42, 43, 44, 45, 46, 47, 48, 49, 50"
    )]
    command: Option<Command>,
}

/// The part of an [`Entry`] that holds the request id.
#[derive(Clone, PartialEq, Eq, Message)]
struct EntryRequest {
    #[prost(message, optional, tag = "2")]
    request: Option<Id>,
}

/// Returns the request id that [`Command::to_entry_of`] wrote.
#[must_use]
pub fn request_of(entry: &[u8]) -> Option<Uuid> {
    EntryRequest::decode(entry).ok()?.request.map(Uuid::from)
}

/// The entry cannot be decoded by this build. The node must stop: if it skipped the entry, its image would diverge.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum CommandError {
    /// The bytes are damaged or have another format.
    #[error("an entry of the metadata log cannot be decoded: {0}")]
    Malformed(String),
    /// A later build wrote the entry.
    #[error(
        "an entry of the metadata log has format {found}, this build reads up to {FORMAT}: upgrade this node"
    )]
    Newer { found: u32 },
    /// A later build added the command.
    #[error(
        "an entry of the metadata log holds a command that this build does not support: upgrade this node"
    )]
    Unknown,
}

impl Command {
    /// Encodes the command as an entry. The entry is never empty.
    #[must_use]
    pub fn to_entry(&self) -> Bytes {
        Entry { format: FORMAT, request: None, command: Some(self.clone()) }.encode_to_vec().into()
    }

    /// Encodes a command that executes a client request, or a part of one. The id does not change the command's effect.
    #[must_use]
    pub fn to_entry_of(&self, request: Uuid) -> Bytes {
        let command = Some(self.clone());
        Entry { format: FORMAT, request: Some(request.into()), command }.encode_to_vec().into()
    }

    /// Decodes an entry of [`Command::to_entry`].
    ///
    /// # Errors
    /// [`CommandError`]: the node must stop.
    pub fn from_entry(bytes: &[u8]) -> Result<Self, CommandError> {
        let entry = Entry::decode(bytes).map_err(|error| CommandError::Malformed(error.to_string()))?;
        if entry.format > FORMAT {
            return Err(CommandError::Newer { found: entry.format });
        }
        entry.command.ok_or(CommandError::Unknown)
    }

    /// Returns the command's name, for logs.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::NoOp(_) => "NoOp",
            Self::ControllerUp(_) => "ControllerUp",
            Self::BootstrapCluster(_) => "BootstrapCluster",
            Self::RegisterBroker(_) => "RegisterBroker",
            Self::FenceBroker(_) => "FenceBroker",
            Self::UnfenceBroker(_) => "UnfenceBroker",
            Self::BrokerShuttingDown(_) => "BrokerShuttingDown",
            Self::CreateTopic(_) => "CreateTopic",
            Self::DeleteTopic(_) => "DeleteTopic",
            Self::AlterPartitions(_) => "AlterPartitions",
            Self::ElectLeaders(_) => "ElectLeaders",
            Self::SetConfigs(_) => "SetConfigs",
            Self::AllocateProducerIds(_) => "AllocateProducerIds",
            Self::ControllerIsolated(_) => "ControllerIsolated",
            Self::UpdateFeatures(_) => "UpdateFeatures",
            Self::CreatePartitions(_) => "CreatePartitions",
            Self::ReassignPartitions(_) => "ReassignPartitions",
            Self::UnregisterBroker(_) => "UnregisterBroker",
            Self::CreateAcls(_) => "CreateAcls",
            Self::DeleteAcls(_) => "DeleteAcls",
            Self::AlterUsers(_) => "AlterUsers",
            Self::CreateFirstUsers(_) => "CreateFirstUsers",
            Self::CreateToken(_) => "CreateToken",
            Self::AlterToken(_) => "AlterToken",
            Self::RemoveExpiredTokens(_) => "RemoveExpiredTokens",
            Self::AlterQuotas(_) => "AlterQuotas",
            Self::PrepareSwitch(_) => "PrepareSwitch",
            Self::SwitchPrepared(_) => "SwitchPrepared",
            Self::Barrier(_) => "Barrier",
            Self::CancelSwitch(_) => "CancelSwitch",
            Self::FinalizeSwitch(_) => "FinalizeSwitch",
            Self::Adoption(_) => "Adoption",
            Self::AdoptPartitions(_) => "AdoptPartitions",
            Self::AlterMirror(_) => "AlterMirror",
            Self::AlterTiered(_) => "AlterTiered",
        }
    }
}

/// A UUID. Where a field is absent, the nil UUID is meant.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Id {
    #[prost(fixed64, tag = "1")]
    pub high: u64,
    #[prost(fixed64, tag = "2")]
    pub low: u64,
}

impl From<Uuid> for Id {
    fn from(id: Uuid) -> Self {
        let (high, low) = id.as_u64_pair();
        Self { high, low }
    }
}

impl From<Id> for Uuid {
    fn from(id: Id) -> Self {
        Self::from_u64_pair(id.high, id.low)
    }
}

/// Returns the UUID of an optional [`Id`] field; nil if it is absent.
#[must_use]
pub fn uuid(id: Option<Id>) -> Uuid {
    id.unwrap_or_default().into()
}

/// See [`Command::NoOp`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct NoOp {}

/// See [`Command::ControllerUp`]. Rejected unless `epoch` is the epoch of the entry.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ControllerUp {
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    #[prost(int32, tag = "2")]
    pub node: i32,
    #[prost(message, optional, tag = "3")]
    pub incarnation: Option<Id>,
    /// Address of the node's controller listener.
    #[prost(string, tag = "4")]
    pub host: String,
    #[prost(uint32, tag = "5")]
    pub port: u32,
}

/// See [`Command::BootstrapCluster`]. Applied once; rejected after that.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BootstrapCluster {
    #[prost(message, optional, tag = "1")]
    pub cluster: Option<Id>,
    /// Generation of the log, from 1.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// Durability of topics that do not set one.
    #[prost(enumeration = "DurabilityLevel", tag = "3")]
    pub durability: i32,
    /// Finalized feature levels, such as `metadata.version`.
    #[prost(message, repeated, tag = "4")]
    pub features: Vec<FeatureLevel>,
    /// Dynamic configs of all brokers, such as `default.replication.factor`.
    #[prost(message, repeated, tag = "5")]
    pub defaults: Vec<ConfigEntry>,
}

/// Failures that an acknowledged record survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum DurabilityLevel {
    /// A power cut: the record is synced (`fdatasync`) by every member of the maximal ISR.
    Synced = 0,
    /// A crash of the process: the record is in the page cache of every member of the maximal ISR, as in Kafka.
    Replicated = 1,
}

/// A finalized feature (KIP-584).
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FeatureLevel {
    #[prost(string, tag = "1")]
    pub name: String,
    /// 0 disables the feature.
    #[prost(uint32, tag = "2")]
    pub level: u32,
}

/// A feature that a broker supports (KIP-584).
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FeatureRange {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, tag = "2")]
    pub min: u32,
    #[prost(uint32, tag = "3")]
    pub max: u32,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ConfigEntry {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

/// See [`Command::RegisterBroker`]. The index of the entry is the broker epoch. The broker is fenced until
/// [`Command::UnfenceBroker`]. A repeated registration of the same incarnation keeps its epoch and state.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RegisterBroker {
    #[prost(int32, tag = "1")]
    pub node: i32,
    #[prost(message, optional, tag = "2")]
    pub incarnation: Option<Id>,
    /// Ids of the log directories (KIP-858).
    #[prost(message, repeated, tag = "3")]
    pub directories: Vec<Id>,
    /// Listeners except for the controller's.
    #[prost(message, repeated, tag = "4")]
    pub endpoints: Vec<ListenerEndpoint>,
    #[prost(string, optional, tag = "5")]
    pub rack: Option<String>,
    /// A sum of 1 (broker) and 2 (controller).
    #[prost(uint32, tag = "6")]
    pub roles: u32,
    #[prost(message, repeated, tag = "7")]
    pub features: Vec<FeatureRange>,
    /// Since the last registration, the machine was rebooted without a clean shutdown of the broker: records that were
    /// only in the page cache are lost.
    #[prost(bool, tag = "8")]
    pub page_cache_lost: bool,
    /// An fsync failed in the previous process: the content of all logs is uncertain.
    #[prost(bool, tag = "9")]
    pub sync_failed: bool,
    /// Missing log directories may come back, because no operator has confirmed their loss. The registration is
    /// rejected if a partition depends on them. Earlier builds do not set this field.
    #[prost(bool, tag = "10")]
    pub directories_may_return: bool,
    /// Replicas in the remaining log directories, if others are lost.
    #[prost(message, repeated, tag = "11")]
    pub intact: Vec<PartitionKey>,
    /// Replaces `intact` from the metadata version `LostLogs` on: a list of more than 40,000 replicas exceeds an entry.
    #[prost(message, optional, tag = "12")]
    pub intact_bitmap: Option<ReplicaBitmap>,
    /// The oldest broker epoch in the log directories.
    #[prost(int64, optional, tag = "13")]
    pub previous_epoch: Option<i64>,
    /// Replicas in the other log directories, if some are outdated.
    #[prost(message, optional, tag = "14")]
    pub up_to_date: Option<ReplicaBitmap>,
    /// The index of the last change of a topic to `synced` after which the broker has synced its earlier records; 0 if none.
    #[prost(uint64, tag = "15")]
    pub synced_durability_change: u64,
}

/// A subset of the replicas that are assigned to a broker.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReplicaBitmap {
    /// A bit for each assigned replica, in order of topic id and partition index, lowest bit first.
    #[prost(bytes = "vec", tag = "1")]
    pub bits: Vec<u8>,
    /// Identifies the assigned replicas, which may change before the command is applied.
    #[prost(bytes = "vec", tag = "2")]
    pub assignment_sha256: Vec<u8>,
}

/// Advertised address of a listener.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ListenerEndpoint {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub host: String,
    #[prost(uint32, tag = "3")]
    pub port: u32,
    #[prost(enumeration = "SecurityProtocol", tag = "4")]
    pub protocol: i32,
}

/// See [`Command::UnregisterBroker`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct UnregisterBroker {
    #[prost(int32, tag = "1")]
    pub node: i32,
}

/// See [`Command::FenceBroker`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct FenceBroker {
    #[prost(int32, tag = "1")]
    pub node: i32,
    /// Broker epoch that the command is valid for.
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
}

/// See [`Command::UnfenceBroker`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct UnfenceBroker {
    #[prost(int32, tag = "1")]
    pub node: i32,
    /// Broker epoch that the command is valid for.
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
}

/// See [`Command::BrokerShuttingDown`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct BrokerShuttingDown {
    #[prost(int32, tag = "1")]
    pub node: i32,
    /// Broker epoch that the command is valid for.
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
}

/// See [`Command::CreateTopic`]. The first ISR of a partition holds the replicas whose brokers are unfenced when the
/// entry is applied.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CreateTopic {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Id of the new topic.
    #[prost(message, optional, tag = "2")]
    pub topic: Option<Id>,
    /// Partitions in order of their index.
    #[prost(message, repeated, tag = "3")]
    pub partitions: Vec<Assignment>,
    #[prost(message, repeated, tag = "4")]
    pub configs: Vec<ConfigEntry>,
}

/// See [`Command::CreatePartitions`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CreatePartitions {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    /// The index of the first new partition. The command is rejected if the topic has another number of partitions by now.
    #[prost(int32, tag = "2")]
    pub first: i32,
    /// The new partitions in order of their index.
    #[prost(message, repeated, tag = "3")]
    pub partitions: Vec<Assignment>,
}

/// Replica assignment of a partition.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Assignment {
    /// Broker ids, the preferred leader first.
    #[prost(int32, repeated, tag = "1")]
    pub replicas: Vec<i32>,
}

/// See [`Command::DeleteTopic`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeleteTopic {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
}

/// See [`Command::ElectLeaders`]. Each partition has a result of its own.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ElectLeaders {
    #[prost(enumeration = "Election", tag = "1")]
    pub election: i32,
    #[prost(message, repeated, tag = "2")]
    pub partitions: Vec<PartitionKey>,
    /// Brokers that a preferred election moves leaderships away from.
    #[prost(int32, repeated, tag = "3")]
    pub demoted: Vec<i32>,
}

/// Election types with Kafka's ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Election {
    /// Elects the preferred leader, which is the first replica, if it is in the ISR.
    Preferred = 0,
    /// Elects any live replica, though it may lack acknowledged records, if the partition has no leader.
    Unclean = 1,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PartitionKey {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    #[prost(int32, tag = "2")]
    pub partition: i32,
}

/// See [`Command::SetConfigs`]. Applies all changes or none.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SetConfigs {
    #[prost(oneof = "ConfigTarget", tags = "1, 2, 3, 5, 6")]
    pub target: Option<ConfigTarget>,
    /// Changes in order.
    #[prost(message, repeated, tag = "4")]
    pub changes: Vec<ConfigChange>,
}

#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum ConfigTarget {
    #[prost(message, tag = "1")]
    Topic(Id),
    #[prost(int32, tag = "2")]
    Broker(i32),
    /// All brokers: Kafka's broker resource with an empty name.
    #[prost(message, tag = "3")]
    Cluster(NoOp),
    /// A group, which need not exist. Rejected below [`GroupConfigs`](super::version::MetadataVersion::GroupConfigs).
    #[prost(string, tag = "5")]
    Group(String),
    /// A subscription to metrics of clients (KIP-714).
    #[prost(string, tag = "6")]
    ClientMetrics(String),
}

/// See [`Command::AllocateProducerIds`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct AllocateProducerIds {
    /// Broker that gets the block.
    #[prost(int32, tag = "1")]
    pub node: i32,
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
    #[prost(int32, tag = "3")]
    pub count: i32,
}

/// See [`Command::ControllerIsolated`]. If the next controller receives heartbeats of the same brokers only, it fences
/// the others.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ControllerIsolated {
    /// Unfenced brokers whose heartbeats arrive, in order of their ids.
    #[prost(int32, repeated, tag = "1")]
    pub reachable: Vec<i32>,
}

/// See [`Command::UpdateFeatures`]. Applies all levels or none.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UpdateFeatures {
    #[prost(message, repeated, tag = "1")]
    pub features: Vec<FeatureLevel>,
}
