//! `quorate log-dirs`: manages the log directories of a node that is not running.

use std::collections::BTreeSet;

use quorate_client::terminal::{Printer, json};
use quorate_consensus::{ids::PartitionId, runtime::Runtime};
use quorate_core::broker::{metadata_log::stopped_node, storage::log_dirs};
use serde_json::json;

use super::{
    args::{AcceptLossArgs, LogDirsCommand},
    server,
};
use crate::{
    backend::selection,
    config::{self, ServerConfig},
    node::{directories, generation},
    process::exit::Failure,
};

/// The most partitions to print.
const PARTITIONS_PRINTED_MAX: usize = 100;

/// Runs the command.
///
/// # Errors
/// If the command fails. The error contains the remedy.
pub(crate) fn run(command: &LogDirsCommand) -> Result<(), Failure> {
    match command {
        LogDirsCommand::AcceptLoss(args) => Printer::run(args.json, |out| accept_loss(args, out)),
    }
}

/// Removes missing log directories from the node's `meta.properties`, after which their replicas count as lost.
fn accept_loss(args: &AcceptLossArgs, out: &mut Printer) -> Result<(), Failure> {
    let (settings, mut config) = server::load(args.file.as_deref(), &args.overrides, config::environment())?;
    // Afterwards a new metadata directory looks used, and needs the file of the host name.
    config.advertise_canonical_name(|| None);
    for note in &settings.notes {
        errorln!("quorate: {note}");
    }
    let executor = super::executor()?;
    let _entered = executor.enter();
    let runtime = Runtime::real();
    let _locks = directories::lock(&config, &runtime)?;
    let kind = generation::kind(&config)?;
    let lacks_votes = config.roles.controller
        && selection::may_store_votes(&kind)
        && log_dirs::lacks_votes(&runtime, &config.metadata_dir).map_err(Failure::new)?;
    let is_only_voter = selection::stores_votes(&kind) && config.voters.keys().eq([&config.node]);
    if lacks_votes && is_only_voter && !args.recovery {
        return Err(Failure::config(
            "the metadata log of this node is lost, and controller.quorum.voters lists no other voter: the node would \
             bootstrap a new cluster. If the cluster has other voters, list them and repeat this command. Otherwise \
             repeat it with --recovery, then run 'quorate consensus recover' or 'restore': see docs/recovery.md",
        ));
    }
    let directories = (config.log_dirs.as_slice(), config.metadata_dir.as_path());
    let accepted = log_dirs::accept_loss(&runtime, directories, config.node, &kind);
    let accepted = accepted.map_err(directories::log_dir_failure)?;
    config.store_host_names(&*runtime.disk).map_err(Failure::new)?;
    out.set(json!({
        "node": config.node.0, "log_dirs": [], "lacks_votes": lacks_votes, "lost_partition_count": null, "lost_partitions": [],
    }));
    for meta in accepted {
        let item =
            json!({ "log_dir": meta.dir.display().to_string(), "directory_id": meta.directory.to_string() });
        out.push("log_dirs", item);
        out.line(format!("Log directory {}: {}", meta.directory, meta.dir.display()));
    }
    if args.recovery {
        outputln!("Run 'quorate consensus recover' or 'restore' before you start the node.");
        return Ok(());
    }
    report(&config, &runtime, lacks_votes, out)?;
    outputln!("Start the node now. It will register with these log directories only.");
    Ok(())
}

/// Prints the lost votes and partitions, according to the metadata on this node.
fn report(
    config: &ServerConfig,
    runtime: &Runtime,
    lacks_votes: bool,
    out: &mut Printer,
) -> Result<(), Failure> {
    let image = stopped_node::newest_image(runtime, &config.metadata_dir).map_err(Failure::new)?;
    if lacks_votes {
        outputln!(
            "The Raft votes of this node are lost too. If it is a voter, start it and replace the voter: 'quorate \
             consensus remove-voter {0}', then 'quorate consensus add-voter {0} HOST:PORT'.",
            config.node
        );
    }
    if image.bootstrap.is_none() {
        outputln!(
            "The metadata of this node is lost too, so the lost partitions are not known here. Those without another complete \
             replica start empty. 'quorate topic describe' on another node lists the replicas of node {}.",
            config.node
        );
        return Ok(());
    }
    let kept = log_dirs::replicas(runtime, &config.log_dirs).map_err(Failure::new)?;
    let kept: BTreeSet<PartitionId> = kept.into_iter().collect();
    let lost: Vec<String> = image
        .dependent_on(config.node)
        .filter(|(partition, _)| !kept.contains(partition))
        .map(|(_, name)| name)
        .collect();
    let partitions = Vec::from_iter(lost.iter().map(|name| json::partition(name)));
    out.set(json!({ "lost_partition_count": lost.len(), "lost_partitions": partitions }));
    if !lost.is_empty() {
        let printed =
            lost.iter().take(PARTITIONS_PRINTED_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
        outputln!(
            "{} partitions have no other complete replica. Their records, if they had any, are lost unless their \
             directories are restored before the node is started: {printed}{}",
            lost.len(),
            if lost.len() > PARTITIONS_PRINTED_MAX { ", …" } else { "" }
        );
    }
    Ok(())
}
