//! `quorate consensus restore`: continues the image of a backup in a new generation. It runs on every controller, and each
//! computes the same record.

use std::path::Path;

use quorate_consensus::{
    NodeId,
    ids::base64_id,
    runtime::{RealDisk, read_file},
};
use quorate_core::{
    broker::metadata_log::stopped_node::NextGeneration,
    metadata::{
        backup::{self, Backup},
        generation::Generation,
        recovery,
        report::NodeReport,
    },
};

use super::{
    args::RestoreArgs,
    local_node::{LocalNode, configured_log, load_config},
    summary,
    survey::Survey,
};
use crate::process::exit::Failure;

/// Runs the command.
///
/// # Errors
/// If the backup is invalid, the cluster runs, or the operator declines. The command can be repeated.
pub(super) fn run(args: &RestoreArgs) -> Result<(), Failure> {
    let Backup { image, .. } = read(&args.backup)?;
    let Some(file) = &args.file else { return Ok(()) };
    let config = load_config(file, &args.overrides)?;
    if args.loss.without.contains(&config.node.0) {
        return Err(Failure::new(format!(
            "--without {} is this node: run the command on the others",
            config.node
        )));
    }
    let absent = args.loss.without.iter().copied().map(NodeId).collect();
    let generation = recovery::plan_restore(&image, configured_log(&config)?, absent, args.generation);
    let generation = generation.map_err(Failure::new)?;
    summary::print_plan(&generation, &image)?;
    if args.loss.dry_run {
        outputln!("Dry run: nothing was changed.");
        return Ok(());
    }
    LocalNode::run(config, async |mut local| {
        local.check_backend(&generation)?;
        let own = local.report();
        check_replaces(&local, &own, &generation, &args.loss.without).await?;
        summary::print_unknown_replicas(&local, &image)?;
        if own.index > image.index.0 {
            outputln!(
                "This node has newer metadata, up to index {}: 'quorate consensus recover' would keep it.",
                own.index
            );
        }
        if !own.cluster.is_empty() && !is_in(&own, &generation) {
            summary::confirm(&args.loss)?;
        }
        local.enter(NextGeneration::Begin(&generation, &image)).await?;
        outputln!(
            "This node is in generation {}. Run the same command on every voter, then start all nodes.",
            generation.number
        );
        outputln!(
            "Retention and compaction are paused until you delete the config quorate.log.cleanup.paused."
        );
        Ok(())
    })
}

/// Reads and verifies a backup, and prints its content.
fn read(path: &Path) -> Result<Backup, Failure> {
    let failure = |error: &dyn std::fmt::Display| Failure::new(format!("{}: {error}", path.display()));
    let bytes = read_file(&RealDisk, path, backup::FILE_BYTES_MAX).map_err(|error| failure(&error))?;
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

/// Other controllers may have started the generation already. This one must not have: it would keep its later entries.
async fn check_replaces(
    local: &LocalNode,
    own: &NodeReport,
    generation: &Generation,
    without: &[i32],
) -> Result<(), Failure> {
    let mut survey = Survey::new(local, without);
    survey.collect().await;
    survey.check_complete()?;
    let own = Some(own).filter(|own| !is_in(own, generation) || own.image_generation >= generation.number);
    let mut reports = survey.reports().filter(|report| !is_in(report, generation)).chain(own);
    reports.try_for_each(|report| recovery::check_replaces(generation, report)).map_err(Failure::new)
}

fn is_in(report: &NodeReport, generation: &Generation) -> bool {
    report.generation.as_ref().is_some_and(|own| Generation { log_id: None, ..own.clone() } == *generation)
}
