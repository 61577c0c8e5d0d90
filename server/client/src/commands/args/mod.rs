//! The arguments of the commands. Their doc comments are the help texts.

mod acl;
mod cluster;
mod consensus;
mod group;
mod lifecycle;
mod mirror;
mod quota;
mod reassign;
mod topic;
mod transaction;
mod user;

use clap::{Args, Subcommand};
use quorate_protocol::endpoint::Endpoint;

use self::cluster::ConfigArgs;
pub use self::{
    acl::{AclArgs, AclCommand, AclResources, WhyArgs},
    cluster::ClusterArgs,
    consensus::{BackupArgs, FinalizeArgs, ResumeCleanupArgs, SetVotersArgs, SwitchArgs},
    group::{
        GroupCommand, GroupDeleteArgs, GroupDescribeArgs, GroupListArgs, ResetOffsetsArgs, ResetScope,
        ResetTarget, TopicPartitions,
    },
    lifecycle::{CanStopArgs, FeatureCommand},
    mirror::{
        MigrateArgs, MirrorArgs, MirrorCommand, MirrorStatusArgs, PromotionArgs, SelectionArgs, SpecArgs,
        TopicsArgs,
    },
    quota::{EntityArgs, QuotaCommand},
    reassign::{BrokerCommand, CordonArgs, DrainArgs, ReassignArgs, RebalanceArgs, UnregisterArgs},
    topic::{
        TopicAdoptArgs, TopicAlterArgs, TopicCommand, TopicCreateArgs, TopicDeleteArgs, TopicDescribeArgs,
        TopicRestoreArgs,
    },
    transaction::{TransactionArgs, TransactionCommand},
    user::{PasswordArgs, UserCommand},
};
pub(crate) use self::{mirror::Start, transaction::TransactionTarget};
use crate::offsets::Isolation;

#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Create, list, describe, alter, delete and adopt topics.
    #[command(subcommand)]
    Topic(TopicCommand),
    /// Write records: one for each line of standard input, or the one of --value.
    Produce(ProduceArgs),
    /// Read records and print their values.
    Consume(ConsumeArgs),
    /// List, describe and delete consumer, share and streams groups, and reset their offsets.
    #[command(subcommand)]
    Group(GroupCommand),
    /// List, describe and abort transactions.
    #[command(subcommand)]
    Transaction(TransactionCommand),
    /// Check that a node can stop, empty a broker, and remove it from the cluster.
    #[command(subcommand)]
    Broker(BrokerCommand),
    /// Spread replicas and preferred leaders evenly over racks and running brokers, and wait until they have moved.
    Rebalance(RebalanceArgs),
    /// Create, list and delete users with passwords (SCRAM).
    #[command(subcommand)]
    User(UserCommand),
    /// Add, remove and list ACLs, and explain a decision.
    #[command(subcommand)]
    Acl(AclCommand),
    /// Set, delete and list the quotas of clients.
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// Move topics and groups here from another cluster, with the same offsets: check, copy, verify and promote.
    ///
    /// It continues when it is repeated. The source is not changed before a confirmation.
    Migrate(MigrateArgs),
    /// Copy the topics and groups of another cluster with the same offsets, take over from it, and move back.
    #[command(subcommand)]
    Mirror(MirrorCommand),
    /// Describe the versions of the cluster's features, and finalize an upgrade.
    #[command(subcommand)]
    Feature(FeatureCommand),
    /// Test a cluster as a client uses it, and print the first problem with its remedy.
    Doctor(DoctorArgs),
}

#[derive(Debug, Subcommand)]
pub enum QuorumCommand {
    /// Add a running node to the voters once it has caught up. To replace a voter whose disk was lost, mount an empty one,
    /// run `quorate log-dirs accept-loss` there, start the node, remove the voter, and add it.
    AddVoter(AddVoterArgs),
    /// Remove a voter, or cancel the addition of one.
    RemoveVoter(RemoveVoterArgs),
    /// Describe the controller quorum: leader, voters, learners, observers, the backend, and a change in progress.
    Status(ClusterArgs),
    /// Write the metadata of a running cluster to a file. It contains credentials, and no records.
    Backup(BackupArgs),
    /// Move the metadata of a running cluster to another backend. Repeat the command to watch a switch in progress.
    Switch(SwitchArgs),
    /// Cancel a switch before its barrier.
    Cancel(ClusterArgs),
    /// End a switch: the nodes stop the earlier backend and delete its files.
    Finalize(FinalizeArgs),
}

#[derive(Args, Clone, Debug)]
pub struct AddVoterArgs {
    /// The node.id of the voter
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) node: i32,
    /// The address of its controller listener
    #[arg(value_name = "HOST:PORT")]
    pub(crate) endpoint: String,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Clone, Debug)]
pub struct RemoveVoterArgs {
    /// The node.id of the voter
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) node: i32,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct AcceptLossArgs {
    /// The node.id of the waiting broker
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) node: i32,
    /// Accept the loss without a question
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct DoctorArgs {
    /// The address of a broker [default: the first of bootstrap.servers in --command-config, or 127.0.0.1:9092]
    #[arg(value_name = "HOST:PORT", value_parser = Endpoint::parse)]
    broker: Option<Endpoint>,
    /// The time for which a request is retried
    #[arg(long, value_name = "SECONDS", default_value_t = 15)]
    timeout: u64,
    #[command(flatten)]
    config: ConfigArgs,
}

impl DoctorArgs {
    pub(crate) fn cluster(&self) -> ClusterArgs {
        let bootstrap_server = self.broker.as_ref().map(Endpoint::to_string);
        ClusterArgs { bootstrap_server, timeout: self.timeout, config: self.config.clone() }
    }
}

#[derive(Args, Debug)]
pub struct ProduceArgs {
    /// The topic
    pub(crate) topic: String,
    /// The value of a single record, instead of the lines of standard input
    #[arg(long, value_name = "TEXT")]
    pub(crate) value: Option<String>,
    /// Write a single record without a value, which deletes its key from a compacted topic
    #[arg(long, conflicts_with = "value")]
    pub(crate) tombstone: bool,
    /// The key of each record
    #[arg(long, value_name = "TEXT")]
    pub(crate) key: Option<String>,
    /// A header of each record; may be repeated
    #[arg(long = "header", value_name = "NAME=VALUE")]
    pub(crate) headers: Vec<String>,
    /// The partition [default: by the hash of the key, as Kafka's clients do, or round robin without a key]
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Option<i32>,
    /// The acknowledgements to wait for: all in-sync replicas, or 1, the leader only; a retry may then duplicate records
    #[arg(long, default_value = "all", value_parser = ["all", "1"])]
    pub(crate) acks: String,
    /// The compression codec
    #[arg(long, default_value = "none", value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    pub(crate) compression: String,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct ConsumeArgs {
    /// The topic
    pub(crate) topic: String,
    /// Read as a member of this consumer group: start at its committed offsets, commit the offsets of the printed records,
    /// and share the partitions with the other members
    #[arg(long, value_name = "GROUP")]
    pub(crate) group: Option<String>,
    /// Read as a member of this share group, a queue: accept each record once it is printed. The group's configs
    /// share.auto.offset.reset (default: latest) and share.isolation.level apply instead of --offset and --isolation
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "partition", "offset", "isolation"])]
    pub(crate) share: Option<String>,
    /// The partition [default: all]
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(i32).range(0..), conflicts_with = "group")]
    pub(crate) partition: Option<i32>,
    /// The offset to start from, `beginning` or `end`; with --group, for partitions without a committed offset
    #[arg(long, value_name = "OFFSET", default_value = "beginning")]
    pub(crate) offset: String,
    /// Same as --offset beginning, the default; with --share, start there in partitions that the group has never read
    #[arg(long, conflicts_with = "offset")]
    pub(crate) from_beginning: bool,
    /// With read_committed, skip aborted transactions, and read only up to the first open one
    #[arg(long, value_name = "LEVEL", default_value = "read_uncommitted")]
    pub(crate) isolation: Isolation,
    /// Wait for new records at the end of the log
    #[arg(long)]
    pub(crate) follow: bool,
    /// The maximum number of records to read before exiting
    #[arg(long, value_name = "N")]
    pub(crate) max: Option<u64>,
    /// Print partition, offset, timestamp, headers and key before each value
    #[arg(long)]
    pub(crate) details: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}
