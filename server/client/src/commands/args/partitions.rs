//! The arguments of the commands for the records, leaders and replicas of partitions.

use clap::{ArgGroup, Args};

use super::cluster::ClusterArgs;
use crate::offsets::parse_time;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("before").required(true))]
pub struct DeleteRecordsArgs {
    /// The name of the topic
    pub(crate) topic: String,
    /// The partitions [default: all]
    #[arg(long = "partition", value_name = "P,...", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partitions: Vec<i32>,
    /// Delete the records below this offset
    #[arg(long, value_name = "OFFSET", group = "before", value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) before_offset: Option<i64>,
    /// Delete the records before the first one with this timestamp or a later one: 2026-01-31T12:00:00, in UTC or with an
    /// offset; ms since 1970; or a time ago such as 2h or 7d
    #[arg(long, value_name = "TIME", group = "before", value_parser = |text: &str| parse_time(text, 0).map(|_| text.to_owned()))]
    pub(crate) before_time: Option<String>,
    /// Delete all records that the partitions have now
    #[arg(long, group = "before")]
    all: bool,
    /// Print the offsets, and delete nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct ElectLeadersArgs {
    /// The name of the topic [default: all topics]
    pub(crate) topic: Option<String>,
    /// The partitions [default: all]
    #[arg(long = "partition", value_name = "P,...", requires = "topic", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partitions: Vec<i32>,
    /// Elect any running replica for the partitions without a leader. The records that it lacks are lost
    #[arg(long)]
    pub(crate) unclean: bool,
    /// List the partitions, and elect no leader
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation of an unclean election
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct TopicReassignArgs {
    /// The name of the topic
    pub(crate) topic: String,
    /// The partition
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: i32,
    /// The brokers that shall have it, the preferred leader first
    #[arg(long, value_name = "ID,...", required = true, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) replicas: Vec<i32>,
    #[command(flatten)]
    pub(crate) moves: MoveOptions,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub(crate) struct MoveOptions {
    /// Print the reassignments without starting them
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// The rate at which each broker sends and receives the copies; the throttle is removed at the end [default: no limit]
    #[arg(long, value_name = "BYTES_PER_SECOND", value_parser = clap::value_parser!(i64).range(1..))]
    pub(crate) throttle: Option<i64>,
    /// Start the reassignments, and do not wait for them. Repeat the command without it to wait, and to remove a throttle
    #[arg(long)]
    pub(crate) no_wait: bool,
}

/// The problems that select partitions in `quorate topic describe`.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct PartitionFilter {
    /// List only the partitions with fewer in-sync replicas than their replication factor
    #[arg(long)]
    pub(crate) under_replicated: bool,
    /// List only the partitions with fewer in-sync replicas than min.insync.replicas
    #[arg(long)]
    pub(crate) under_min_isr: bool,
    /// List only the partitions without a leader
    #[arg(long)]
    pub(crate) offline: bool,
}

impl PartitionFilter {
    pub(crate) fn is_set(self) -> bool {
        self.under_replicated || self.under_min_isr || self.offline
    }
}

#[derive(Args, Debug)]
pub struct DisksArgs {
    /// The node.id of each broker [default: all that are running]
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) nodes: Vec<i32>,
    /// List the replicas instead of the directories, the largest first
    #[arg(long)]
    pub(crate) replicas: bool,
    /// List only the replicas of this topic; may be repeated
    #[arg(long = "topic", value_name = "TOPIC")]
    pub(crate) topics: Vec<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct MoveReplicaArgs {
    /// The node.id of the broker
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) node: i32,
    /// The topic of the replica
    #[arg(long, value_name = "TOPIC")]
    pub(crate) topic: String,
    /// The partition of the replica
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: i32,
    /// An entry of the broker's log.dirs. The replica's present directory cancels its move
    #[arg(long, value_name = "DIR")]
    pub(crate) to: String,
    /// Start the move, and do not wait for it
    #[arg(long)]
    pub(crate) no_wait: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}
