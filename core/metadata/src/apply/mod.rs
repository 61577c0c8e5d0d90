//! The only place that changes an image: one function of the image and the next entry of the log, the same on every
//! node. A command that does not fit the image is *rejected*, which is an outcome like any other and changes nothing;
//! an entry that this build cannot read is an *error*, and the node must stop rather than diverge from the others.
//!
//! What a command does is frozen once it is released: every node replays it, whatever version it runs. A changed rule
//! is a new command, or belongs to a new level of the [metadata version](super::version).

mod brokers;
mod cluster;
mod partitions;
mod reassignments;
mod topics;

use std::sync::Arc;

use quorate_consensus::ids::{BrokerEpoch, DirectoryId, Epoch, LogIndex, NodeId};
use thiserror::Error;

use super::{
    command::{Command, CommandError},
    election::Exhausted,
    image::{Image, Partition},
    reassignment::ReassignmentError,
    version::{self, MetadataVersion},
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
        "the change requires metadata version {required}, and the cluster has version {finalized}: upgrade all nodes"
    )]
    MetadataVersion { required: u32, finalized: u32 },
    #[error("topic '{0}' already exists")]
    TopicExists(String),
    /// The names differ only in `.` and `_`.
    #[error("topic '{name}' collides with existing topic: {existing}")]
    TopicCollides { name: String, existing: Arc<str> },
    #[error("unknown topic")]
    UnknownTopic,
    /// A replica is assigned to a broker that is not registered, or twice to the same one.
    #[error("invalid replica assignment of partition {0}: empty, or with a duplicate or unregistered broker")]
    InvalidAssignment(i32),
    #[error("all brokers of partition {0} are fenced or shutting down")]
    NoActiveReplica(i32),
    /// Partitions were added to the topic in the meantime.
    #[error("topic '{topic}' has {count} partitions by now")]
    PartitionCount { topic: Arc<str>, count: usize },
    #[error("the range of a number is exhausted")]
    Exhausted,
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

/// Applies the next entry, and returns the new image. `data` is empty for entries of the consensus backend.
///
/// # Errors
/// The node must stop, because its image would differ from that of other nodes.
pub fn apply(
    image: &Image,
    index: LogIndex,
    epoch: Epoch,
    data: &[u8],
) -> Result<(Image, ApplyResult), ApplyError> {
    if index != image.index.next() {
        return Err(ApplyError::Hole { last: image.index, found: index });
    }
    if epoch < image.epoch {
        return Err(ApplyError::EpochFell { index, last: image.epoch, found: epoch });
    }
    let mut next = Image { index, epoch, chain: image.chain.link(epoch, data), ..image.clone() };
    if data.is_empty() {
        return Ok((next, ApplyResult::Empty));
    }
    let command = Command::from_entry(data)?;
    let mut draft = next.clone();
    let outcome = match run(&mut draft, command) {
        Ok(accepted) => {
            next = draft;
            ApplyResult::Applied(accepted)
        }
        Err(rejection) => ApplyResult::Rejected(rejection),
    };
    if let Some(found) = version::unsupported_level(&next) {
        return Err(ApplyError::UnsupportedVersion { found });
    }
    // Debug builds check the whole image after each entry, so that a simulation finds the entry that violates an
    // invariant.
    const CHECKED_TOPICS_MAX: usize = 16;
    let is_unchecked = next.topics.len() > CHECKED_TOPICS_MAX;
    debug_assert!(is_unchecked || super::check::violation(&next).is_none());
    Ok((next, outcome))
}

/// Returns the result that a command would have as the next entry.
///
/// # Errors
/// [`Rejection`].
pub fn validate(image: &Image, command: &Command) -> Result<CommandOutput, Rejection> {
    run(&mut image.clone(), command.clone())
}

/// Changes the draft, which is discarded if the command is rejected.
fn run(draft: &mut Image, command: Command) -> Result<CommandOutput, Rejection> {
    if let Command::ControllerUp(command) = command {
        return cluster::controller_up(draft, command);
    }
    // An old leader cannot append entries in a later epoch, and the leader of an epoch starts with `ControllerUp`. The
    // sender of this command is therefore the controller in the image, and it had applied its own `ControllerUp`.
    if draft.controller.as_ref().is_none_or(|controller| controller.epoch != draft.epoch) {
        return Err(Rejection::NoController(draft.epoch));
    }
    if let Command::BootstrapCluster(command) = command {
        return cluster::bootstrap(draft, command);
    }
    if draft.bootstrap.is_none() {
        return Err(Rejection::NotBootstrapped);
    }
    match command {
        Command::NoOp(_) | Command::ControllerUp(_) | Command::BootstrapCluster(_) => Ok(CommandOutput::Done),
        Command::RegisterBroker(command) => brokers::register(draft, command),
        Command::UnregisterBroker(command) => brokers::unregister(draft, NodeId(command.node)),
        Command::FenceBroker(command) => brokers::fence(draft, command),
        Command::UnfenceBroker(command) => brokers::unfence(draft, command),
        Command::BrokerShuttingDown(command) => brokers::shutting_down(draft, command),
        Command::CreateTopic(command) => topics::create(draft, command),
        Command::DeleteTopic(command) => topics::delete(draft, command),
        Command::AlterPartitions(command) => partitions::alter(draft, &command),
        Command::ElectLeaders(command) => partitions::elect(draft, &command),
        Command::SetConfigs(command) => cluster::set_configs(draft, command),
        Command::ControllerIsolated(command) => cluster::controller_isolated(draft, &command),
        Command::AllocateProducerIds(command) => cluster::allocate_producer_ids(draft, command),
        Command::UpdateFeatures(command) => cluster::update_features(draft, command),
        Command::CreatePartitions(command) => topics::create_partitions(draft, &command),
        Command::ReassignPartitions(command) => reassignments::alter(draft, &command),
    }
}
