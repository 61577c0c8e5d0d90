//! The arguments of `quorate broker` and `quorate rebalance`.

use clap::{Args, Subcommand};

use super::{AcceptLossArgs, CanStopArgs, cluster::ClusterArgs};

#[derive(Debug, Subcommand)]
pub enum BrokerCommand {
    /// Cordon a broker, move all its replicas to the other running brokers, and wait until they have moved.
    ///
    /// The moves continue if the command is interrupted: 'quorate rebalance --cancel' stops them.
    #[command(name = "drain")]
    DrainBrokers(DrainArgs),
    /// Remove the registration of a stopped broker, so that it gets no new replicas.
    #[command(name = "unregister")]
    UnregisterBrokers(UnregisterArgs),
    /// Place no new replicas on a broker. Its replicas stay, and it need not be running.
    Cordon(CordonArgs),
    /// Place new replicas on a cordoned or drained broker again.
    Uncordon(CordonArgs),
    /// Check that nodes can stop: every partition keeps its minimum ISR, and the controllers their quorum.
    ///
    /// It waits up to --timeout for that. An outage that no wait prevents, such as that of a single replica, is only a warning.
    CanStop(CanStopArgs),
    /// Admit a broker that waits because it has lost the last complete replica of partitions. It first shows them.
    AcceptLoss(AcceptLossArgs),
    /// [`Self::DrainBrokers`] without `--keep`.
    #[command(skip)]
    Drain { nodes: Vec<i32>, args: ReassignArgs },
    /// [`Self::UnregisterBrokers`] without `--keep`.
    #[command(skip)]
    Unregister { node: i32, cluster: ClusterArgs },
}

#[derive(Args, Debug)]
pub struct DrainArgs {
    /// The node.id of each broker that will be removed; it need not be running
    #[arg(value_name = "NODE", required_unless_present = "keep", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) nodes: Vec<i32>,
    /// Drain all brokers except these, which need not be registered. If there are no others, nothing changes
    #[arg(long, value_name = "ID,...", value_delimiter = ',', conflicts_with = "nodes", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) keep: Vec<i32>,
    /// With --keep: change nothing, and fail if another broker has replicas
    #[arg(long, conflicts_with = "nodes")]
    pub(crate) check: bool,
    #[command(flatten)]
    pub(crate) reassign: ReassignArgs,
}

#[derive(Args, Debug)]
pub struct UnregisterArgs {
    /// The node.id of the broker
    #[arg(value_name = "NODE", required_unless_present = "keep", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) node: Option<i32>,
    /// Unregister all brokers except these. It waits up to --timeout for them to stop, and fails if they have replicas
    #[arg(long, value_name = "ID,...", value_delimiter = ',', conflicts_with = "node", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) keep: Vec<i32>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct CordonArgs {
    /// The node.id of each broker
    #[arg(value_name = "NODE", required = true, value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) nodes: Vec<i32>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct RebalanceArgs {
    /// Cancel all moves between brokers, also those of drain and of other tools, and remove the throttle
    #[arg(long, conflicts_with = "throttle")]
    pub(crate) cancel: bool,
    #[command(flatten)]
    pub(crate) reassign: ReassignArgs,
}

#[derive(Args, Debug)]
pub struct ReassignArgs {
    /// Print the reassignments without starting them
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// The rate at which each broker sends and receives the copies; the throttle is removed at the end [default: no limit]
    #[arg(long, value_name = "BYTES_PER_SECOND", value_parser = clap::value_parser!(i64).range(1..))]
    pub(crate) throttle: Option<i64>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}
