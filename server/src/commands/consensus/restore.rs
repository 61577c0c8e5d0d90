//! `quorate consensus restore`: verifies a backup, prints the plan, and prepares its generation.

use std::{fs::File, io::Read as _, path::Path};

use quorate_consensus::{NodeId, ids::base64_id, runtime::Runtime};
use quorate_core::metadata::{
    backup::{self, Backup},
    recovery,
};

use super::{
    args::RestoreArgs,
    local_node::{LocalNode, check_controller, configured_log, load_config},
    summary,
};
use crate::process::exit::Failure;

/// Runs the command.
///
/// # Errors
/// If the backup is invalid, the cluster runs, or the operator declines. The command can be repeated.
pub(super) fn run(args: &RestoreArgs) -> Result<(), Failure> {
    let Backup { image, .. } = read(&args.backup)?;
    if args.loss.dry_run && args.file.is_none() {
        return Ok(());
    }
    let config = load_config(args.file.as_deref(), &args.overrides)?;
    if args.loss.without.contains(&config.node.0) {
        return Err(Failure::new(format!(
            "--without {} is this node: run the command on the others",
            config.node
        )));
    }
    check_controller(&config)?;
    let absent = args.loss.without.iter().copied().map(NodeId).collect();
    let generation = recovery::plan_restore(&image, configured_log(&config)?, absent, args.generation);
    let generation = generation.map_err(Failure::new)?;
    summary::print_plan(&generation, &image)?;
    if args.loss.dry_run {
        // The node may be running, so its directories are not locked.
        let executor =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)?;
        executor
            .block_on(async { summary::print_unknown_logs(&config, &Runtime::real(), &[], &image).await })?;
        outputln!("Dry run: nothing was changed.");
        return Ok(());
    }
    LocalNode::run(config, async |local| {
        local.check_backend(&generation)?;
        let plan = local.node.plan_restore(generation, image, &args.loss.without).await?;
        summary::print_unknown_logs(&local.config, &local.runtime, &plan.remotes, &plan.origin).await?;
        let own = local.node.image().index;
        if own > plan.origin.index {
            outputln!(
                "This node has newer metadata, up to index {own}: 'quorate consensus recover' would keep it."
            );
        }
        if local.node.needs_consent(&plan.generation) {
            summary::confirm(&args.loss)?;
        }
        local.prepare(&plan).await?;
        outputln!(
            "Generation {} is prepared. Run the same command on every voter, then start all nodes.",
            plan.generation.number
        );
        summary::print_pause();
        Ok(())
    })
}

/// Reads and verifies a backup, and prints its content. `-` is the standard input.
fn read(path: &Path) -> Result<Backup, Failure> {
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
    let bootstrap = backup.image.bootstrap.ok_or_else(|| failure(&"the backup has no cluster"))?;
    outputln!(
        "The backup is intact: cluster {}, generation {}, index {}, {}.",
        base64_id(bootstrap.cluster),
        bootstrap.generation,
        backup.image.index,
        summary::content(&backup.image)
    );
    Ok(backup)
}
