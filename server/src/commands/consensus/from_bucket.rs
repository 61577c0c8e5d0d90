//! `quorate consensus restore --from-bucket`: reads the bucket, prints what is lost, and prepares the generation.

use std::path::Path;

use quorate_client::terminal::Printer;
use quorate_consensus::runtime::Clock;
use quorate_core::{
    broker::bucket_restore::{BucketBackup, check_owner_has_stopped},
    metadata::backup::Backup,
};

use super::{
    args::RestoreArgs,
    bucket_losses,
    local_node::{LocalNode, configured_log},
    restore, summary,
};
use crate::{
    commands::bucket::{open, with_bucket},
    config::ServerConfig,
    process::exit::Failure,
};

/// Runs the command. A single path is the configuration, and of two the first is a backup of the metadata.
///
/// # Errors
/// If the bucket cannot be read, the cluster runs, or the operator declines. The command can be repeated.
pub(super) fn run(args: &RestoreArgs, out: &mut Printer) -> Result<(), Failure> {
    restore::begin_json(args, out);
    let (file, config): (_, Option<&Path>) = match (&args.backup, &args.file) {
        (Some(backup), Some(config)) => (Some(restore::read(backup, out)?), Some(config)),
        (config, _) => (None, config.as_deref()),
    };
    let config = restore::controller_config(config, args)?;
    let mut backup = read(&config, file.clone(), out)?;
    if args.drill {
        backup.make_drill();
    }
    let (generation, image) =
        backup.plan(configured_log(&config)?, restore::absent(args), args.generation)?;
    summary::print_plan(&generation, &image, out)?;
    bucket_losses::print(&backup, &image, &config, args.drill, Clock::system().wall_ms(), out);
    if args.loss.dry_run {
        return restore::end_dry_run(&config, &image, out);
    }
    LocalNode::run(config, async |local| {
        let plan = restore::check(&local, generation, image, args, out).await?;
        if !args.drill {
            take_bucket(&local, args, &backup, file).await?;
        }
        restore::prepare(&local, &plan, out).await
    })
}

/// Even on empty disks the restore takes the bucket from a cluster that this node may not reach.
async fn take_bucket(
    local: &LocalNode,
    args: &RestoreArgs,
    backup: &BucketBackup,
    file: Option<Backup>,
) -> Result<(), Failure> {
    summary::confirm(&args.loss)?;
    let bucket = open(&local.config, &local.runtime)?;
    check_owner_has_stopped(&bucket, &local.runtime).await?;
    // Brokers upload without a controller, and an earlier release answers no challenge.
    if let Some(key) = BucketBackup::read(&bucket, file).await?.changed_since(backup) {
        return Err(Failure::new(format!(
            "the cluster still writes to the bucket: {key} has just changed. Stop all its nodes, and repeat this command"
        )));
    }
    Ok(backup.repair(&bucket, &local.runtime).await?)
}

/// Locks no directory, because the node may be running during a dry run.
fn read(config: &ServerConfig, file: Option<Backup>, out: &mut Printer) -> Result<BucketBackup, Failure> {
    let backup = with_bucket(config, async |bucket, _| Ok(BucketBackup::read(bucket, file.clone()).await?))?;
    if file.is_none() {
        restore::print_content(&backup.metadata.image, out);
    }
    Ok(backup)
}
