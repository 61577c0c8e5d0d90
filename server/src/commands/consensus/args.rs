//! The arguments of `quorate consensus`.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use quorate_client::commands::args::{QuorumCommand, ResumeCleanupArgs, SetVotersArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum ConsensusCommand {
    /// Recover the metadata after etcd was restored from an old backup: continue with the copy on this node, and accept the
    /// loss of what it does not contain. Run it on all nodes before starting any; the most recent copy is used.
    AcceptRestore(StoppedNodeArgs),
    #[command(flatten)]
    Quorum(QuorumCommand),
    /// Add and remove voters, one at a time, until they are those of a list. It waits for new nodes, and can be repeated.
    SetVoters(SetVotersArgs),
    /// End the pause of retention and compaction that follows a recovery or a restore. It first shows the topics that are still
    /// to adopt, and the records that retention would delete at once.
    ResumeCleanup(ResumeCleanupArgs),
    /// Continue after the loss of the majority of the voters, or of etcd, with the newest metadata on the surviving nodes. Run
    /// it on one stopped controller, while the other survivors run.
    Recover(RecoverArgs),
    /// Start a cluster from a backup of its metadata, or from its bucket, on the configured backend. Run it on every controller.
    Restore(RestoreArgs),
    /// Return a node to a cluster that was recovered or restored without it. Its records are kept.
    Rejoin(StoppedNodeArgs),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct StoppedNodeArgs {
    /// The configuration file of this node, which must not be running. Optional if the environment configures it
    #[arg(value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// A config that overrides the file and the environment; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub(crate) overrides: Vec<String>,
    /// Print the result as one line of JSON
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct RecoverArgs {
    #[command(flatten)]
    pub(crate) node: StoppedNodeArgs,
    /// The inter-broker listener of a surviving broker, if no controller has kept any metadata; may be repeated
    #[arg(long = "broker", value_name = "HOST:PORT")]
    pub(crate) brokers: Vec<String>,
    #[command(flatten)]
    pub(crate) loss: LossArgs,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct RestoreArgs {
    /// A file of `quorate consensus backup`, or - for the standard input
    #[arg(value_name = "BACKUP", required_unless_present = "from_bucket")]
    pub(crate) backup: Option<PathBuf>,
    /// The configuration file of this controller, which must not be running. Optional if the environment configures it.
    /// Without it, --dry-run only verifies the backup
    #[arg(value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// A config that overrides the file and the environment; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub(crate) overrides: Vec<String>,
    /// Restore the metadata, the tiered topics and the offsets of groups from the bucket of quorate.tiered.url. A single path is
    /// then FILE; with two, BACKUP replaces the metadata in the bucket
    #[arg(long)]
    pub(crate) from_bucket: bool,
    /// Rehearse the restore beside the running cluster: the new one reads the bucket, and never writes to it
    #[arg(long, requires = "from_bucket")]
    pub(crate) drill: bool,
    /// The number of the new generation, above every one that the cluster has had [default: 10 above the backup's]
    #[arg(long, value_name = "N")]
    pub(crate) generation: Option<u64>,
    /// Print the result as one line of JSON
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) loss: LossArgs,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct LossArgs {
    /// A node that is gone: the cluster continues without its vote and its records; may be repeated
    #[arg(long, value_name = "NODE", value_parser = value_parser!(i32).range(0..))]
    pub(crate) without: Vec<i32>,
    /// Print the plan, and start no generation
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Accept the loss without a question
    #[arg(long)]
    pub(crate) yes: bool,
}
