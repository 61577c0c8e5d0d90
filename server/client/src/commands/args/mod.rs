//! The arguments of the commands. Their doc comments are the help texts.

mod acl;
mod cluster;
mod config;
mod consensus;
mod group;
mod mirror;
mod partitions;
mod profile;
mod quota;
mod reassign;
mod records;
mod token;
mod topic;
mod transaction;
mod user;

use clap::{Args, Subcommand};
use quorate_protocol::endpoint::Endpoint;

use self::cluster::ConfigArgs;
pub use self::{
    acl::{AclArgs, AclCommand, AclResources, WhyArgs},
    cluster::ClusterArgs,
    config::{ConfigCommand, ConfigKeysArgs, ConfigListArgs, ConfigSetArgs},
    consensus::{BackupArgs, FinalizeArgs, ResumeCleanupArgs, SetVotersArgs, SwitchArgs},
    group::{
        DeleteOffsetsArgs, GroupCommand, GroupDeleteArgs, GroupDescribeArgs, GroupListArgs, ResetOffsetsArgs,
        ResetScope, ResetTarget, TopicPartitions,
    },
    mirror::{
        MigrateArgs, MirrorArgs, MirrorCommand, MirrorStatusArgs, PromotionArgs, SelectionArgs, SpecArgs,
        TopicsArgs,
    },
    partitions::{DeleteRecordsArgs, DisksArgs, ElectLeadersArgs, MoveReplicaArgs, TopicReassignArgs},
    profile::ProfileArgs,
    quota::{EntityArgs, QuotaCommand},
    reassign::{
        AcceptLossArgs, BrokerCommand, CanStopArgs, CordonArgs, DrainArgs, ReassignArgs, RebalanceArgs,
        UnregisterArgs,
    },
    records::{ConsumeArgs, DumpLogArgs, ProduceArgs},
    token::{TokenArgs, TokenCommand, TokenCreateArgs},
    topic::{
        TopicAdoptArgs, TopicAlterArgs, TopicCommand, TopicCreateArgs, TopicDeleteArgs, TopicDescribeArgs,
        TopicRestoreArgs,
    },
    transaction::{TransactionArgs, TransactionCommand},
    user::{PasswordArgs, UserCommand},
};
pub(crate) use self::{
    config::ConfigTarget,
    mirror::Start,
    partitions::{MoveOptions, PartitionFilter},
    profile::{ProfileCommand, ProfileCreateArgs},
    records::{Input, Layout, PrintArgs},
    transaction::TransactionTarget,
};

#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Create, list, describe, alter, delete and adopt topics, delete their records, and move their partitions.
    #[command(subcommand)]
    Topic(TopicCommand),
    /// Write records: one for each line of standard input, or the one of --value.
    Produce(ProduceArgs),
    /// Read, decode and filter records, and print them.
    Consume(ConsumeArgs),
    /// List, describe and delete consumer, share and streams groups, and reset or delete their offsets.
    #[command(subcommand)]
    Group(GroupCommand),
    /// List, describe and abort transactions.
    #[command(subcommand)]
    Transaction(TransactionCommand),
    /// Check that a node can stop, list the disks of a broker, empty it, and remove it from the cluster.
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

#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum FeatureCommand {
    /// Print the finalized version of each feature, and the versions that the running brokers support.
    Describe(ClusterArgs),
    /// Finalize an upgrade: raise the metadata version, group.version, transaction.version, share.version,
    /// streams.version and quorate.mirror.version. No node can return to an earlier release afterwards.
    Upgrade {
        /// Check that all nodes support the versions, and change nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
}

#[derive(Args, Debug)]
pub struct DoctorArgs {
    /// The address of a broker [default: the first of bootstrap.servers in --command-config, or 127.0.0.1:9092]
    #[arg(value_name = "HOST:PORT", value_parser = Endpoint::parse)]
    broker: Option<Endpoint>,
    /// The same as a list, as in the other commands; the test starts at its first broker
    #[arg(short, long, visible_alias = "bootstrap", value_name = "HOST:PORT", conflicts_with = "broker")]
    bootstrap_server: Option<String>,
    /// The time for which a request is retried
    #[arg(long, value_name = "SECONDS", default_value_t = 15)]
    timeout: u64,
    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    config: ConfigArgs,
}

impl DoctorArgs {
    pub(crate) fn cluster(&self) -> ClusterArgs {
        let bootstrap_server =
            self.broker.as_ref().map(Endpoint::to_string).or_else(|| self.bootstrap_server.clone());
        ClusterArgs { bootstrap_server, timeout: self.timeout, json: self.json, config: self.config.clone() }
    }
}
