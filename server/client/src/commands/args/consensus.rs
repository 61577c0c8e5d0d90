//! The arguments of `quorate consensus backup`, `switch`, `finalize`, `resume-cleanup` and `set-voters`.

use std::path::PathBuf;

use clap::Args;
use quorate_protocol::endpoint::Endpoint;

use super::cluster::ClusterArgs;

#[derive(Args, Debug)]
pub struct BackupArgs {
    /// The file or pipe to write, or - for the standard output. An earlier backup of the same cluster is replaced
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
#[command(mut_arg("timeout", |timeout| {
    let help = "The time to wait for the cluster, and for the target to become ready: the switch is cancelled after it";
    timeout.default_value("60").value_parser(clap::value_parser!(u64).range(1..=86_400)).help(help)
}))]
pub struct SwitchArgs {
    /// raftrs, openraft, etcd, or a NAME that consensus.backend.NAME defines in the configuration of every controller
    #[arg(long, value_name = "BACKEND")]
    pub(crate) to: String,
    /// Start the target and copy the metadata to it, but stay on the current backend
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Stop when the target is ready. The command without this flag completes the switch
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) prepare_only: bool,
    /// Leave a voter that is down out of the target; may be repeated
    #[arg(long, value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) without: Vec<i32>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
#[command(mut_arg("timeout", |timeout| {
    timeout.default_value("30").help("The time to wait for all nodes to enter the new generation")
}))]
pub struct FinalizeArgs {
    /// Do not wait for a node that is down; may be repeated
    #[arg(long, value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) abandon: Vec<i32>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct ResumeCleanupArgs {
    /// Show the effects, and keep the pause
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// End the pause without a question
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
#[command(mut_arg("timeout", |timeout| {
    timeout.default_value("60").help("The time to wait for the cluster, and for new voters to start and catch up")
}))]
pub struct SetVotersArgs {
    /// The voters, as in controller.quorum.voters
    #[arg(value_name = "ID@HOST:PORT,...", required = true, value_delimiter = ',', value_parser = parse_voter)]
    pub(crate) voters: Vec<(i32, Endpoint)>,
    /// Remove the voters that are not listed, and add none
    #[arg(long)]
    pub(crate) remove_only: bool,
    /// Print the changes, and make none
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Fail unless the cluster runs on this backend
    #[arg(long, value_name = "NAME")]
    pub(crate) consensus: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

fn parse_voter(text: &str) -> Result<(i32, Endpoint), String> {
    let invalid = || "a voter is ID@HOST:PORT, with an id of 0 or more".to_owned();
    let (node, endpoint) = text.trim().split_once('@').ok_or_else(invalid)?;
    let (node, endpoint) = (node.parse().ok().filter(|node| *node >= 0), Endpoint::parse(endpoint)?);
    node.filter(|_| !endpoint.host.is_empty()).map(|node| (node, endpoint)).ok_or_else(invalid)
}
