//! Locks and opens the log directories of a node, and maps their errors to exit codes.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use quorate_consensus::runtime::Runtime;
use quorate_core::{
    broker::{
        StorageState,
        storage::{
            directory_lock::{self, DirectoryLocks, LockError},
            log_dirs::{self, FailedDirectory},
            meta_properties::{MetaError, MetaProperties},
        },
    },
    metadata::configs::keys,
};

use super::{mounts::Mounts, pinned_disk::PinnedDisk};
use crate::{
    backend::selection,
    config::{ServerConfig, environment},
    process::{exit::Failure, user},
};

/// The directories of a running node.
pub(super) struct NodeDirectories {
    pub(super) disk: Arc<PinnedDisk>,
    /// The log directories that work.
    pub(super) dirs: Vec<MetaProperties>,
    pub(super) failed: Vec<FailedDirectory>,
    pub(super) _locks: DirectoryLocks,
}

/// Checks the disks of a node, then locks and opens the directories of those that work.
pub(super) fn open(config: &ServerConfig, runtime: &Runtime) -> Result<NodeDirectories, Failure> {
    let mounts = check_mounts(config)?;
    let mut failed = log_dirs::find_failed(runtime, (&config.log_dirs, &config.metadata_dir));
    failed.retain(|_| config.roles.broker);
    let disk = Arc::new(PinnedDisk::open(working(config, &failed).iter().chain([&config.metadata_dir])));
    let runtime = Runtime { disk: disk.clone(), ..runtime.clone() };
    let _locks = lock_without(config, &runtime, &failed)?;
    let dirs = open_without(config, &runtime, &failed)?;
    mounts.remember();
    // A full disk must not stop a node whose retention would make room.
    if let Err(error) = config.store_host_names(&*runtime.disk) {
        tracing::warn!("the host name cannot be stored in {}: {error}", config.metadata_dir.display());
    }
    Ok(NodeDirectories { disk, dirs, failed, _locks })
}

/// Locks the log directories until the process ends, so that no other process uses them.
pub(crate) fn lock(config: &ServerConfig, runtime: &Runtime) -> Result<DirectoryLocks, Failure> {
    check_mounts(config)?;
    lock_without(config, runtime, &[])
}

fn check_mounts(config: &ServerConfig) -> Result<Mounts, Failure> {
    let state_dirs =
        environment().into_iter().find(|(name, _)| name == "STATE_DIRECTORY").map(|(_, dirs)| dirs);
    let state_dir = state_dirs.as_ref().and_then(|dirs| dirs.split(':').next()).map(Path::new);
    let mounts = Mounts::read(config, config.path.as_deref(), state_dir);
    mounts.check().map(|()| mounts)
}

/// As [`lock`], for a node that runs without the `failed` directories.
fn lock_without(
    config: &ServerConfig,
    runtime: &Runtime,
    failed: &[FailedDirectory],
) -> Result<DirectoryLocks, Failure> {
    directory_lock::lock(runtime, &working(config, failed)).map_err(|error| match error {
        LockError::Duplicate(_) => Failure::config(error),
        LockError::InUse(_) => Failure::new(error),
        LockError::Io { dir, error } => io_failure(keys::LOG_DIRS.name, &dir.display(), &error),
    })
}

/// Opens the log directories, whatever backend and generations they have, and creates missing ones. Those of an empty node get
/// the configured backend.
pub(crate) fn open_recorded(
    config: &ServerConfig,
    runtime: &Runtime,
) -> Result<Vec<MetaProperties>, Failure> {
    open_without(config, runtime, &[])
}

/// As [`open_recorded`], for a node that runs without the `failed` directories.
fn open_without(
    config: &ServerConfig,
    runtime: &Runtime,
    failed: &[FailedDirectory],
) -> Result<Vec<MetaProperties>, Failure> {
    // The library of an earlier backend may have been removed.
    let kind = selection::configured(config)
        .map_or_else(|_| config.consensus.name.clone(), |found| found.recorded_name);
    let directories = (&working(config, failed)[..], config.metadata_dir.as_path());
    log_dirs::open_without(runtime, directories, failed, config.node, &kind).map_err(log_dir_failure)
}

fn working(config: &ServerConfig, failed: &[FailedDirectory]) -> Vec<PathBuf> {
    config.log_dirs.iter().filter(|dir| failed.iter().all(|one| one.dir != **dir)).cloned().collect()
}

/// As [`storage_state`], with the ids of the `failed` directories at their places.
pub(super) fn storage_state_with(
    config: &ServerConfig,
    dirs: &[MetaProperties],
    failed: &[FailedDirectory],
) -> StorageState {
    let ids = || {
        dirs.iter()
            .map(|meta| (&meta.dir, meta.directory))
            .chain(failed.iter().map(|one| (&one.dir, one.directory)))
    };
    let directories =
        config.log_dirs.iter().filter_map(|dir| Some(ids().find(|(other, _)| *other == dir)?.1));
    StorageState { directories: directories.collect(), ..storage_state(dirs) }
}

/// Returns the identity of the log directories.
pub(crate) fn storage_state(dirs: &[MetaProperties]) -> StorageState {
    StorageState {
        cluster: dirs.iter().find_map(|dir| dir.cluster),
        generation: dirs.first().map_or(1, |dir| dir.generation),
        directories: dirs.iter().map(|dir| dir.directory).collect(),
        ..StorageState::default()
    }
}

/// The failure for a log directory that cannot be used.
pub(crate) fn log_dir_failure(error: MetaError) -> Failure {
    match error {
        MetaError::Io { dir, error } => io_failure(keys::LOG_DIRS.name, &dir, &error),
        _ => Failure::config(error),
    }
}

/// The failure for an I/O error on `path`. Missing permissions are an error of the configuration: a restart does not help.
pub(super) fn io_failure(key: &str, path: &dyn std::fmt::Display, error: &io::Error) -> Failure {
    use io::ErrorKind::{IsADirectory, NotADirectory, PermissionDenied, ReadOnlyFilesystem};
    match error.kind() {
        PermissionDenied => Failure::Config(format!(
            "{key}: {path} is not writable by {}: {error}; change its owner, or configure another directory",
            user::current()
        )),
        IsADirectory | NotADirectory | ReadOnlyFilesystem => {
            Failure::Config(format!("{key}: {path} cannot be used: {error}"))
        }
        _ => Failure::Failed(format!("{key}: {path}: {error}")),
    }
}
