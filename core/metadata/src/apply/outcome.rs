//! The results, rejections and errors of applying an entry.

use std::sync::Arc;

use quorate_consensus::ids::{BrokerEpoch, DirectoryId, Epoch, LogIndex, NodeId};
use thiserror::Error;

use crate::{
    command::CommandError,
    election::Exhausted,
    image::Partition,
    mirror::MirrorError,
    reassignment::ReassignmentError,
    security::{Acl, DelegationToken, InvalidCredential, ScramMechanism},
    switch::SwitchError,
    version::MetadataVersion,
};

/// Result of applying an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApplyResult {
    /// The entry is empty: the consensus backend wrote it.
    Empty,
    /// The command was applied. The image may have been in the requested state before.
    Applied(CommandOutput),
    /// The command was rejected, and the image did not change.
    Rejected(Rejection),
}

/// Result of an applied command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandOutput {
    /// The command has no further result.
    Done,
    /// The broker's epoch.
    Registered(BrokerEpoch),
    /// For each change, the new state of the partition, or an error.
    Altered(Vec<Result<Partition, AlterPartitionError>>),
    /// For each partition, success or an error.
    Elected(Vec<Result<(), ElectionError>>),
    /// For each partition, success or an error.
    Reassigned(Vec<Result<(), ReassignmentError>>),
    /// The first producer id of the block.
    ProducerIds(i64),
    /// The ACLs that were created or deleted.
    Acls(Arc<[Arc<Acl>]>),
    /// The token after its creation or change.
    Token(Arc<DelegationToken>),
}

/// A command was rejected.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Rejection {
    /// The command is invalid in itself. No correct controller writes it.
    #[error("malformed command: {0}")]
    Malformed(&'static str),
    /// The controller of the epoch has not applied its `ControllerUp`, or is another node.
    #[error("the active controller of epoch {0} is not known yet, or is another node")]
    NoController(Epoch),
    #[error("the cluster is not bootstrapped yet")]
    NotBootstrapped,
    #[error("the cluster is already bootstrapped")]
    AlreadyBootstrapped,
    /// Another process with this node id is registered and not fenced.
    #[error(
        "node {0} is registered by another process with other log directories; if that process has exited, its session \
         expires soon; otherwise correct node.id"
    )]
    DuplicateBroker(NodeId),
    /// The broker repeats its registration.
    #[error("the replicas that are assigned to node {0} have changed during its registration")]
    AssignmentChanged(NodeId),
    /// Another node has registered one of the log directories.
    #[error(
        "log directory {directory} is registered by node {owner}: copies of a log directory must not be started"
    )]
    DirectoryInUse { directory: DirectoryId, owner: NodeId },
    /// A registered log directory is missing, no operator has confirmed its loss, and a partition depends on this
    /// broker.
    #[error(
        "node {node} registers without its log directory {directory}, and no other node may have all records of \
         {partition}: mount the directory's disk, or run 'quorate log-dirs accept-loss FILE' on that node if it is lost"
    )]
    DirectoryMissing {
        node: NodeId,
        directory: DirectoryId,
        /// One of the partitions, as `topic-index`.
        partition: String,
    },
    #[error("node {0} is not registered")]
    UnknownBroker(NodeId),
    #[error("broker {0} is running: move its replicas with 'quorate broker drain {0}', stop it, and retry")]
    BrokerRunning(NodeId),
    #[error(
        "only broker {node} may have all records of {partition}: start the broker and run 'quorate broker drain {node}'; if it \
         is lost, drain it too, and accept the loss of records by an unclean leader election while the drain waits"
    )]
    BrokerNeeded { node: NodeId, partition: String },
    /// The broker has registered again.
    #[error("the current broker epoch of node {node} is {present}")]
    StaleBrokerEpoch { node: NodeId, present: BrokerEpoch },
    /// The broker does not support the finalized level of a feature.
    #[error("node {node} does not support version {level} of {feature}: upgrade this node")]
    UnsupportedFeature { node: NodeId, feature: String, level: u32 },
    #[error("{feature} has version {finalized}, which is never lowered")]
    FeatureLowered { feature: String, finalized: u32 },
    /// Nodes of an earlier release would compute other images.
    #[error(
        "the change requires metadata version {required}, and the cluster has version {finalized}: upgrade all nodes, \
         then run 'quorate feature upgrade'"
    )]
    MetadataVersion { required: u32, finalized: u32 },
    #[error("topic '{0}' already exists")]
    TopicExists(String),
    /// The names differ only in `.` and `_`.
    #[error("topic '{name}' collides with existing topic: {existing}")]
    TopicCollides { name: String, existing: Arc<str> },
    #[error("unknown topic")]
    UnknownTopic,
    /// A replica is assigned to a broker that is not registered or is cordoned, or twice to the same one.
    #[error(
        "invalid replica assignment of partition {0}: empty, or with a duplicate, cordoned or unregistered broker"
    )]
    InvalidAssignment(i32),
    #[error("all brokers of partition {0} are fenced or shutting down")]
    NoActiveReplica(i32),
    /// Partitions were added to the topic in the meantime.
    #[error("topic '{topic}' has {count} partitions by now")]
    PartitionCount { topic: Arc<str>, count: usize },
    #[error("the range of a number is exhausted")]
    Exhausted,
    #[error("the change exceeds the limit of {max} {unit}")]
    Limit { max: usize, unit: &'static str },
    #[error(transparent)]
    InvalidCredential(#[from] InvalidCredential),
    #[error("the user has no credential for {0}")]
    UnknownCredential(ScramMechanism),
    #[error("unknown delegation token")]
    UnknownToken,
    /// The command follows a barrier. It can be repeated in the next generation.
    #[error("the metadata log continues on another consensus backend: retry")]
    LogEnded,
    #[error(transparent)]
    Switch(#[from] SwitchError),
    #[error(transparent)]
    Mirror(#[from] MirrorError),
}

/// Errors of ISR changes, in Kafka's order of checks.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum AlterPartitionError {
    #[error("unknown partition")]
    UnknownPartition,
    /// The sender has newer metadata, so that this node is not the active controller any more.
    #[error("the request is newer than this controller's metadata")]
    NotController,
    #[error("the leader epoch is old")]
    FencedLeaderEpoch,
    /// The request contradicts itself or the partition's state.
    #[error("invalid request: {0}")]
    Invalid(&'static str),
    #[error("the partition epoch is old")]
    InvalidUpdateVersion,
    /// A member of the new ISR is fenced or shutting down, or has registered again.
    #[error("a replica of the new ISR is not eligible")]
    IneligibleReplica,
}

/// Errors of elections.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum ElectionError {
    #[error("unknown partition")]
    UnknownPartition,
    /// The preferred leader leads already, or an unclean election is requested for a partition with a leader.
    #[error("the partition needs no election")]
    NotNeeded,
    #[error("the preferred leader is not in the ISR")]
    PreferredNotAvailable,
    #[error("no replica is available")]
    EligibleNotAvailable,
}

/// The node cannot apply an entry, and must stop.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ApplyError {
    #[error("entry {found} of the metadata log follows entry {last}")]
    Hole {
        /// Last applied entry.
        last: LogIndex,
        found: LogIndex,
    },
    #[error("entry {index} of the metadata log has epoch {found}, after epoch {last}")]
    EpochFell { index: LogIndex, last: Epoch, found: Epoch },
    #[error(transparent)]
    Command(#[from] CommandError),
    /// A later build has raised the metadata version.
    #[error(
        "the cluster has metadata version {found}, this build supports up to {}: upgrade this node",
        MetadataVersion::LATEST.level()
    )]
    UnsupportedVersion { found: u32 },
}

impl From<Exhausted> for Rejection {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}
