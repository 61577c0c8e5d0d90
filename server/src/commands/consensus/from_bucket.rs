//! `quorate consensus restore --from-bucket`: reads the bucket, prints what is lost, and prepares the generation.

use std::path::Path;

use quorate_consensus::runtime::{Clock, Runtime};
use quorate_core::{
    broker::{bucket::Bucket, bucket_restore::BucketBackup},
    metadata::{backup::Backup, configs::keys::QUORATE_TIERED_URL},
};

use super::{
    args::RestoreArgs,
    bucket_losses,
    local_node::{LocalNode, configured_log},
    restore, summary,
};
use crate::{config::ServerConfig, node, process::exit::Failure};

/// Runs the command. A single path is the configuration, and of two the first is a backup of the metadata.
///
/// # Errors
/// If the bucket cannot be read, the cluster runs, or the operator declines. The command can be repeated.
pub(super) fn run(args: &RestoreArgs) -> Result<(), Failure> {
    restore::begin_json(args);
    let (file, config): (_, Option<&Path>) = match (&args.backup, &args.file) {
        (Some(backup), Some(config)) => (Some(restore::read(backup)?), Some(config)),
        (config, _) => (None, config.as_deref()),
    };
    let config = restore::controller_config(config, args)?;
    let backup = read(&config, file.clone())?;
    let (generation, image) =
        backup.plan(configured_log(&config)?, restore::absent(args), args.generation)?;
    summary::print_plan(&generation, &image)?;
    bucket_losses::print(&backup, &image, &config, Clock::system().wall_ms());
    if args.loss.dry_run {
        return restore::end_dry_run(&config, &image);
    }
    LocalNode::run(config, async |local| {
        let plan = restore::check(&local, generation, image, args).await?;
        // Even on empty disks the restore takes the bucket from a cluster that this node may not reach.
        summary::confirm(&args.loss)?;
        let again = BucketBackup::read(&open(&local.config, &local.runtime)?, file).await?;
        if let Some(key) = again.changed_since(&backup) {
            return Err(Failure::new(format!(
                "the cluster still writes to the bucket: {key} has just changed. Stop all its nodes, and repeat this command"
            )));
        }
        restore::prepare(&local, &plan).await
    })
}

/// Locks no directory, because the node may be running during a dry run.
fn read(config: &ServerConfig, file: Option<Backup>) -> Result<BucketBackup, Failure> {
    let executor =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)?;
    let backup = executor.block_on(async {
        let bucket = open(config, &Runtime::real())?;
        Ok::<_, Failure>(BucketBackup::read(&bucket, file.clone()).await?)
    });
    // A read of a hanging volume would block the drop.
    executor.shutdown_background();
    let backup = backup?;
    if file.is_none() {
        restore::print_content(&backup.metadata.image);
    }
    Ok(backup)
}

fn open(config: &ServerConfig, runtime: &Runtime) -> Result<Bucket, Failure> {
    let store = node::object_store(config).map_err(Failure::Config)?.ok_or_else(|| {
        Failure::config(format!(
            "--from-bucket needs {}: set it as in the lost cluster",
            QUORATE_TIERED_URL.name
        ))
    })?;
    Ok(Bucket::standalone(store, runtime))
}
