//! The arguments of `quorate broker` and `quorate rebalance`.

use clap::{Args, Subcommand};

use super::cluster::ClusterArgs;

#[derive(Debug, Subcommand)]
pub enum BrokerCommand {
    /// Move all replicas of a broker to the other running brokers, and wait until they have moved.
    ///
    /// The moves continue if the command is interrupted: 'quorate rebalance --cancel' stops them.
    Drain {
        /// The node.id of each broker that will be removed; it need not be running
        #[arg(value_name = "NODE", required = true, value_parser = clap::value_parser!(i32).range(0..))]
        nodes: Vec<i32>,
        #[command(flatten)]
        args: ReassignArgs,
    },
    /// Remove the registration of a stopped broker, so that it gets no new replicas.
    Unregister {
        /// The node.id of the broker
        #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
        node: i32,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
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
