//! The arguments of `quorate broker can-stop` and `quorate feature`.

use clap::{Args, Subcommand};

use super::cluster::ClusterArgs;

#[derive(Args, Debug)]
pub struct CanStopArgs {
    /// The node.id of each broker or controller that will be stopped at the same time
    #[arg(value_name = "NODE", required_unless_present = "each", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) nodes: Vec<i32>,
    /// Check every node of the cluster, for one stop at a time
    #[arg(long, conflicts_with = "nodes")]
    pub(crate) each: bool,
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
