//! `quorate consensus restore`: verifies a backup, prints the plan, and prepares its generation.

use std::{collections::BTreeSet, fs::File, io::Read as _, path::Path, sync::Arc};

use quorate_client::terminal::{Printer, json};
use quorate_consensus::{NodeId, ids::base64_id, runtime::Runtime};
use quorate_core::{
    broker::metadata_log::commands::Plan,
    metadata::{
        Image,
        backup::{self, Backup},
        generation::Generation,
        recovery,
    },
};
use serde_json::json;

use super::{
    args::RestoreArgs,
    local_node::{LocalNode, check_controller, configured_log, load_config},
    summary,
};
use crate::{config::ServerConfig, process::exit::Failure};

/// Runs the command for the backup at `path`.
///
/// # Errors
/// If the backup is invalid, the cluster runs, or the operator declines. The command can be repeated.
pub(super) fn run(path: &Path, args: &RestoreArgs, out: &mut Printer) -> Result<(), Failure> {
    begin_json(args, out);
    let Backup { image, .. } = read(path, out)?;
    if args.loss.dry_run && args.file.is_none() {
        return Ok(());
    }
    let config = controller_config(args.file.as_deref(), args)?;
    let generation = recovery::plan_restore(&image, configured_log(&config)?, absent(args), args.generation);
    let generation = generation.map_err(Failure::new)?;
    summary::print_plan(&generation, &image, out)?;
    if image.tiered.bucket.is_some() {
        outputln!(
            "If the disks are lost, add --from-bucket: otherwise the cluster starts without the offsets of groups."
        );
    }
    if args.loss.dry_run {
        return end_dry_run(&config, &image, out);
    }
    LocalNode::run(config, async |local| {
        let plan = check(&local, generation, image, args, out).await?;
        if local.node.needs_consent(&plan.generation) {
            summary::confirm(&args.loss)?;
        }
        prepare(&local, &plan, out).await
    })
}

pub(super) fn begin_json(args: &RestoreArgs, out: &mut Printer) {
    out.set(json!({ "dry_run": args.loss.dry_run, "prepared": false }));
    summary::begin_json(out);
}

pub(super) fn controller_config(file: Option<&Path>, args: &RestoreArgs) -> Result<ServerConfig, Failure> {
    let config = load_config(file, &args.overrides)?;
    if args.loss.without.contains(&config.node.0) {
        return Err(Failure::new(format!(
            "--without {} is this node: run the command on the others",
            config.node
        )));
    }
    check_controller(&config)?;
    Ok(config)
}

pub(super) fn absent(args: &RestoreArgs) -> BTreeSet<NodeId> {
    args.loss.without.iter().copied().map(NodeId).collect()
}

pub(super) fn end_dry_run(config: &ServerConfig, image: &Image, out: &mut Printer) -> Result<(), Failure> {
    // The node may be running, so its directories are not locked.
    let executor = crate::commands::executor()?;
    executor
        .block_on(async { summary::print_unknown_logs(config, &Runtime::real(), &[], image, out).await })?;
    outputln!("Dry run: nothing was changed.");
    Ok(())
}

/// Checks that the generation may replace that of each node, and prints what the nodes have beyond `image`.
pub(super) async fn check(
    local: &LocalNode,
    generation: Generation,
    image: Arc<Image>,
    args: &RestoreArgs,
    out: &mut Printer,
) -> Result<Plan, Failure> {
    local.check_backend(&generation)?;
    let plan = local.node.plan_restore(generation, image, &args.loss.without).await?;
    summary::print_unknown_logs(&local.config, &local.runtime, &plan.remotes, &plan.origin, out).await?;
    let own = local.node.image().index;
    if own > plan.origin.index {
        outputln!(
            "This node has newer metadata, up to index {own}: 'quorate consensus recover' would keep it."
        );
    }
    Ok(plan)
}

pub(super) async fn prepare(local: &LocalNode, plan: &Plan, out: &mut Printer) -> Result<(), Failure> {
    local.prepare(plan).await?;
    out.set(json!({ "prepared": true }));
    outputln!(
        "Generation {} is prepared. Run the same command on every voter, then start all nodes.",
        plan.generation.number
    );
    summary::print_pause();
    Ok(())
}

/// Reads and verifies a backup, and prints its content. `-` is the standard input.
pub(super) fn read(path: &Path, out: &mut Printer) -> Result<Backup, Failure> {
    let failure = |error: &dyn std::fmt::Display| Failure::new(format!("{}: {error}", path.display()));
    let (limit, mut bytes) = (backup::FILE_BYTES_MAX + 1, Vec::new());
    // A pipe has no length, and no positions.
    let read = match path.to_str() {
        Some("-") => std::io::stdin().take(limit).read_to_end(&mut bytes),
        _ => File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)),
    };
    if read.map_err(|error| failure(&error))? as u64 == limit {
        return Err(failure(&format!("no backup has more than {} MiB", backup::FILE_BYTES_MAX >> 20)));
    }
    let backup = backup::decode(&bytes).map_err(|error| failure(&error))?;
    print_content(&backup.image, out);
    Ok(backup)
}

pub(super) fn print_content(image: &Image, out: &mut Printer) {
    let (cluster, generation) = image.bootstrap.map(|one| (one.cluster, one.generation)).unwrap_or_default();
    let identity = json!({ "cluster_id": base64_id(cluster), "generation": generation });
    out.set(json!({ "backup": json::merged(summary::content_json(image), identity) }));
    outputln!(
        "The backup is intact: cluster {}, generation {generation}, index {}, {}.",
        base64_id(cluster),
        image.index,
        summary::content(image)
    );
}
