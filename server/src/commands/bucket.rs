//! `quorate bucket`: compares the objects of tiered storage with each other. It needs a node's configuration, and no running node.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_client::terminal::{Printer, plural::plural};
use quorate_consensus::runtime::Runtime;
use quorate_core::{
    broker::{
        bucket::{
            Bucket,
            inspection::{Fault, Inspection, Purpose},
        },
        bucket_restore::{self, BucketBackup},
    },
    metadata::configs::keys::QUORATE_TIERED_URL,
};
use serde_json::json;

use super::server;
use crate::{
    config::{self, ServerConfig},
    node,
    process::exit::Failure,
};

/// The most faults to print.
const FAULTS_PRINTED_MAX: usize = 100;

#[derive(Debug, Subcommand)]
pub(crate) enum BucketCommand {
    /// Check the backups, and compare the manifest of each tiered partition with its segments. The cluster may be running.
    Verify(VerifyArgs),
}

#[derive(Args, Debug)]
pub(crate) struct VerifyArgs {
    /// The configuration file of any node of the cluster. Optional if the environment configures it
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// A config that overrides the file and the environment; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// Also download every segment, and verify its checksums
    #[arg(long)]
    checksums: bool,
    /// Rebuild the manifests that are missing, damaged or outdated. No segment is changed
    #[arg(long)]
    repair: bool,
    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,
}

/// Runs the command.
///
/// # Errors
/// If the bucket cannot be read, or a fault remains.
pub(crate) fn run(BucketCommand::Verify(args): &BucketCommand) -> Result<(), Failure> {
    Printer::run(args.json, |out| {
        let (_, config) = server::load(args.file.as_deref(), &args.overrides, config::environment())?;
        with_bucket(&config, async |bucket, runtime| verify(bucket, runtime, args, out).await)
    })
}

async fn verify(
    bucket: &Bucket,
    runtime: &Runtime,
    args: &VerifyArgs,
    out: &mut Printer,
) -> Result<(), Failure> {
    let backup = BucketBackup::read_backups(bucket, None).await?;
    let purpose = if args.checksums { Purpose::Checksums } else { Purpose::Verification };
    let inspections =
        bucket_restore::inspect(bucket, &backup.metadata.image, purpose, runtime.clock.wall_ms()).await?;
    let (segments, repairs) = (
        inspections.iter().map(|found| found.segments).sum::<usize>(),
        inspections.iter().filter(|found| found.needs_repair()).count(),
    );
    out.set(json!({ "partition_count": inspections.len(), "segment_count": segments, "rebuilt_count": 0 }));
    outputln!(
        "Checked the backups, and {} in {}.",
        plural(segments, "segment"),
        plural(inspections.len(), "tiered partition")
    );
    print_faults(&inspections, &backup, out);
    if repairs > 0 && !args.repair {
        return Err(Failure::new(format!("{} must be rebuilt: add --repair", plural(repairs, "manifest"))));
    }
    for found in &inspections {
        found
            .repair(bucket, runtime)
            .await
            .map_err(|error| Failure::new(format!("{error}: repeat this command")))?;
    }
    if repairs > 0 {
        out.set(json!({ "rebuilt_count": repairs }));
        outputln!("Rebuilt {}.", plural(repairs, "manifest"));
    }
    if inspections.iter().flat_map(|found| &found.faults).any(|fault| matches!(fault, Fault::Missing(_))) {
        return Err(Failure::new(
            "segments are missing or damaged: restore them from the bucket's versions or a copy. 'quorate topic delete-records' \
             gives up all records up to their end, also the intact ones",
        ));
    }
    if backup.missing_backups().next().is_some() {
        return Err(Failure::new(
            "backups of topics are missing: their leaders write them within quorate.tiered.backup.interval.ms",
        ));
    }
    Ok(())
}

pub(super) fn print_faults(inspections: &[Inspection], backup: &BucketBackup, out: &mut Printer) {
    let faults = inspections
        .iter()
        .flat_map(|found| found.faults.iter().map(|fault| (found.owner.partition, fault.to_string())));
    let faults = faults.chain(backup.missing_backups().map(|id| (id, "its backup is missing".to_owned())));
    let name = |topic| {
        backup.metadata.image.topics.get(&topic).map(|topic| topic.name.to_string()).unwrap_or_default()
    };
    let faults = Vec::from_iter(faults.map(|(id, fault)| (name(id.topic), id.index, fault)));
    let items = faults
        .iter()
        .map(|(topic, partition, fault)| json!({ "topic": topic, "partition": partition, "fault": fault }));
    out.set(json!({ "faults": Vec::from_iter(items) }));
    for (topic, index, fault) in faults.iter().take(FAULTS_PRINTED_MAX) {
        outputln!("{topic}-{index}: {fault}");
    }
    if faults.len() > FAULTS_PRINTED_MAX {
        outputln!("and {}", plural(faults.len() - FAULTS_PRINTED_MAX, "more fault"));
    }
}

/// Runs `command` with the bucket of a configuration.
pub(super) fn with_bucket<T>(
    config: &ServerConfig,
    command: impl AsyncFnOnce(&Bucket, &Runtime) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let executor = super::executor()?;
    let result = executor.block_on(async {
        let runtime = Runtime::real();
        command(&open(config, &runtime)?, &runtime).await
    });
    // A read of a hanging volume would block the drop.
    executor.shutdown_background();
    result
}

pub(super) fn open(config: &ServerConfig, runtime: &Runtime) -> Result<Bucket, Failure> {
    let missing = || {
        Failure::config(format!("this command needs {}: set it as in the cluster", QUORATE_TIERED_URL.name))
    };
    Ok(Bucket::standalone(node::object_store(config).map_err(Failure::Config)?.ok_or_else(missing)?, runtime))
}
