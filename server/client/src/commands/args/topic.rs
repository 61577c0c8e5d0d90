//! The arguments of `quorate topic`.

use clap::{ArgGroup, Args, Subcommand};

use super::{
    cluster::ClusterArgs,
    partitions::{DeleteRecordsArgs, ElectLeadersArgs, MoveOptions, PartitionFilter, TopicReassignArgs},
};

#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic.
    Create(TopicCreateArgs),
    /// List all topics.
    List(ClusterArgs),
    /// Describe topics: partitions, leaders, replicas and ISR.
    Describe(TopicDescribeArgs),
    /// List the configs of a topic with their values and sources.
    Configs {
        /// The name of the topic
        topic: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Change the configs or the replication factor of a topic, or add partitions.
    Alter(TopicAlterArgs),
    /// Delete a topic with all its records.
    Delete(TopicDeleteArgs),
    /// Add topics and partitions to the metadata whose logs have survived its loss. No record is deleted.
    Adopt(TopicAdoptArgs),
    /// Restore a deleted tiered topic from the bucket, or list those that can be restored.
    Restore(TopicRestoreArgs),
    /// Delete the oldest records of a topic: those before an offset or a time, or all.
    DeleteRecords(DeleteRecordsArgs),
    /// Move one partition to the brokers that you name, and wait until it has moved.
    Reassign(TopicReassignArgs),
    /// Elect the preferred leaders, or with --unclean any replica for the partitions without a leader.
    ElectLeaders(ElectLeadersArgs),
}

#[derive(Args, Debug)]
pub struct TopicRestoreArgs {
    /// The name of the topic, or its id if the name is ambiguous [default: list the deleted topics]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) topic: Option<String>,
    /// Give the topic another name, because its own is in use again
    #[arg(long = "as", value_name = "NAME", requires = "topic", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) new_name: Option<String>,
    /// List what would be lost, and change nothing
    #[arg(long, requires = "topic")]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, requires = "topic")]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("selection").required(true).multiple(true))]
pub struct TopicAdoptArgs {
    /// The names of the topics, or the id of one whose name is ambiguous
    #[arg(group = "selection")]
    pub(crate) topics: Vec<String>,
    /// Adopt all lost topics and partitions
    #[arg(long, group = "selection", conflicts_with = "topics")]
    pub(crate) all: bool,
    /// List the surviving logs, and change nothing
    #[arg(long, group = "selection")]
    pub(crate) dry_run: bool,
    /// Give up the logs of a broker that is down; may be repeated
    #[arg(long, value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) without: Vec<i32>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct TopicDeleteArgs {
    /// The name of the topic
    pub(crate) topic: String,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct TopicCreateArgs {
    /// The name of the topic
    pub(crate) topic: String,
    /// The number of partitions [default: num.partitions]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub(crate) partitions: Option<i32>,
    /// The number of replicas of each partition [default: default.replication.factor]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    pub(crate) replication_factor: Option<i16>,
    /// A topic config; may be repeated
    #[arg(long = "config", value_name = "KEY=VALUE")]
    pub(crate) configs: Vec<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct TopicDescribeArgs {
    /// The topics [default: all]
    pub(crate) topics: Vec<String>,
    #[command(flatten)]
    pub(crate) filter: PartitionFilter,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

/// The changes of `quorate topic alter` that move no replica, and so have no dry run.
const OTHER_CHANGES: [&str; 3] = ["partitions", "configs", "deleted_configs"];

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
#[command(group = ArgGroup::new("move").args(["dry_run", "throttle", "no_wait"]).multiple(true).conflicts_with_all(OTHER_CHANGES))]
pub struct TopicAlterArgs {
    /// The name of the topic
    pub(crate) topic: String,
    /// The new number of partitions. It cannot be lowered again, and keys then map to other partitions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..), group = "change")]
    pub(crate) partitions: Option<i32>,
    /// A topic config to set; may be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", group = "change")]
    pub(crate) configs: Vec<String>,
    /// A topic config to delete, so that the value of the brokers applies; may be repeated
    #[arg(long = "delete-config", value_name = "KEY", group = "change")]
    pub(crate) deleted_configs: Vec<String>,
    /// The new number of replicas of each partition. The command waits until they are in sync, and continues when it is
    /// repeated
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..), group = "change", conflicts_with_all = OTHER_CHANGES)]
    pub(crate) replication_factor: Option<i16>,
    #[command(flatten)]
    pub(crate) moves: MoveOptions,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

impl TopicAlterArgs {
    pub(crate) fn changes_configs(&self) -> bool {
        !self.configs.is_empty() || !self.deleted_configs.is_empty()
    }
}
