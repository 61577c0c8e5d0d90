//! Opens the log directories of a broker, and starts their tasks.

use std::sync::Arc;

use thiserror::Error;

use super::{
    Replicas, Storage,
    identity::{broker_epoch_file, disk_check::is_disk_failure, superseded},
    layout::{
        checkpoints::PartitionName,
        log_directory::{LogDirectory, OpenedDirectory},
        partition_dirs::PartitionDirs,
    },
    maintenance::{
        file_deletion, local_retention,
        log_cleaner::{self, LogCleaner},
        log_maintenance,
    },
    previous_run::{PreviousRun, RunFile},
    sync::{flusher, syncer::Syncer, wal},
};
use crate::{
    broker::{node::NodeContext, settings::StorageSettings},
    log::{PageCache, wal::WalError},
    metadata::configs::keys,
    partition::directory_syncs::SyncLimits,
    runtime::watch,
};

/// A log directory cannot be opened.
#[derive(Debug, Error)]
#[error("the log directory {dir} cannot be used: {error}")]
pub struct LogDirectoryError {
    /// The entry of `log.dirs`.
    pub dir: String,
    /// The cause, from its checkpoints or its WAL.
    pub error: WalError,
}

/// The log directories of a broker before their tasks run.
#[derive(Default)]
pub(crate) struct OpenedDirectories(Vec<OpenedDirectory>);

impl OpenedDirectories {
    /// Reads the checkpoints and replays the WALs.
    pub(crate) fn open(node: &NodeContext, previous: &PreviousRun) -> Result<Self, LogDirectoryError> {
        // With a selector, consumers read from followers.
        let has_selector = node.settings(|values| values.text(keys::REPLICA_SELECTOR_CLASS).is_some());
        let writes_directly = node.value(keys::QUORATE_LOG_DIRECT_WRITES) && !has_selector;
        let limits = SyncLimits {
            direct_block_bytes: writes_directly.then(|| node.runtime.disk.direct_block_bytes()),
            wal_bytes: node.settings(StorageSettings::read).wal_bytes,
            unsynced_bytes: node.value(keys::QUORATE_LOG_UNSYNCED_BYTES),
        };
        let mut opened = Self::default();
        for (at, path) in node.config.log_dirs.iter().enumerate().filter(|(_, path)| !node.is_offline(path)) {
            let id = previous.storage.directories.get(at).copied().unwrap_or_default();
            let health = node.disk.health_of(path).cloned().unwrap_or_default();
            let mark = |directory| {
                let marked = superseded::apply(&*node.runtime.disk, &node.config.metadata_dir, (path, id));
                if let Some(error) = marked.as_ref().err().filter(|_| node.can_spare(path)) {
                    health.record_failure(format!("its outdated replicas cannot be marked: {error}"), false);
                }
                marked.map(|()| directory).map_err(WalError::Io)
            };
            match LogDirectory::open(&node.runtime, path, id, previous, limits, health.clone()).and_then(mark)
            {
                Ok(directory) => opened.0.push(directory),
                Err(WalError::Io(error))
                    if (is_disk_failure(&error) || health.failure().is_some()) && node.can_spare(path) =>
                {
                    health.record_failure(error.to_string(), false);
                }
                Err(error) => return Err(LogDirectoryError { dir: path.display().to_string(), error }),
            }
        }
        // The source of a move may be in the missing one.
        if opened.0.len() == node.config.log_dirs.len() {
            opened.resolve_moves(node)?;
        }
        Ok(opened)
    }

    /// Completes or cancels the moves between log directories that the previous process has left.
    fn resolve_moves(&mut self, node: &NodeContext) -> Result<(), LogDirectoryError> {
        let all: Vec<_> = self.0.iter().map(|opened| opened.directory.clone()).collect();
        for opened in &mut self.0 {
            for future in opened.futures.drain(..) {
                let dir = opened.directory.path.display().to_string();
                match future.resolve(&*node.runtime.disk, &all) {
                    Ok(true) => opened.stored.push(future.name),
                    Ok(false) => {
                        let (topic, index) = future.name;
                        tracing::warn!(
                            "{topic}-{index}: the restart has cancelled the move to {dir}; repeat it"
                        );
                    }
                    Err(error) => return Err(LogDirectoryError { dir, error: error.into() }),
                }
            }
        }
        Ok(())
    }

    /// Logs damage of the WALs. Returns true if acknowledged records may be lost because of it.
    pub(crate) fn report_wal_damage(&self, previous: &PreviousRun) -> bool {
        let mut is_lost = false;
        for damage in self.0.iter().filter_map(|opened| opened.wal_damage.as_ref()) {
            if previous.page_cache() == PageCache::Kept {
                tracing::warn!(
                    "the write-ahead log is damaged: {damage}. The segments have all records; check the disk"
                );
                continue;
            }
            is_lost = true;
            tracing::error!(
                "the write-ahead log is damaged: {damage}. Records from before the power cut may be lost: the replicas of this \
                 node leave the ISR and fetch them from other replicas. Check the disk"
            );
        }
        is_lost
    }
}

impl Storage {
    pub(crate) fn new(
        node: Arc<NodeContext>,
        run: Arc<RunFile>,
        opened: &OpenedDirectories,
        replicas: Arc<dyn Replicas>,
    ) -> Arc<Self> {
        let directories = opened.0.iter().map(|opened| opened.directory.clone()).collect();
        let mut dirs = PartitionDirs::new(
            &node.runtime,
            node.disk.file_cache.clone(),
            directories,
            run.previous.clone(),
        );
        dirs.has_unopened = node.config.roles.broker && opened.0.len() < node.config.log_dirs.len();
        let paths = Vec::from_iter(dirs.directories.iter().map(|directory| directory.path.clone()));
        let previous_epoch = broker_epoch_file::oldest(&*node.runtime.disk, &paths);
        let log_cleaner = LogCleaner::new(&node.runtime);
        Arc::new(Self {
            log_cleaner,
            node,
            run,
            dirs: Arc::new(dirs),
            replicas,
            previous_epoch,
            load: arc_swap::ArcSwapOption::empty(),
            went_offline: tokio::sync::Notify::new(),
            reconciled_losses: 0.into(),
        })
    }

    /// Spawns the tasks of the directories and the log cleaner. Returns the names that are in use on the disks.
    pub(crate) fn spawn(self: &Arc<Self>, opened: OpenedDirectories) -> Vec<PartitionName> {
        let (node, mut names) = (&self.node, Vec::new());
        for (number, opened) in opened.0.into_iter().enumerate() {
            let OpenedDirectory { directory, write_back, stored, .. } = opened;
            let name = |task: &str| format!("{task}-{number}");
            let (requests, requested) = watch::channel(());
            Syncer::start(self, &name("sync"), directory.clone(), requested.clone());
            let flushes = flusher::flush_backlogs(self.clone(), directory.clone(), requested.clone());
            node.spawn_disk_thread(&name("flush"), flushes);
            let commits = wal::commit_appends(self.clone(), directory.clone(), requested.clone());
            node.spawn_disk_thread(&name("wal"), commits);
            let write_back = wal::write_back(self.clone(), directory.clone(), write_back, requested);
            node.spawn_disk_thread(&name("write-back"), write_back);
            let checkpoints = log_maintenance::write_checkpoints(self.clone(), directory.clone(), requests);
            node.spawn_disk_thread(&name("checkpoint"), checkpoints);
            let retention = log_maintenance::apply_retention(self.clone(), directory.clone());
            let local_retention = local_retention::run(self.clone(), directory.clone());
            node.spawn_disk_thread(&name("retention"), async {
                _ = tokio::join!(retention, local_retention)
            });
            let deletion = file_deletion::delete_files(node.clone(), directory.clone());
            node.spawn_disk_thread(&name("delete"), deletion);
            node.spawn_disk_thread(&name("monitor"), log_maintenance::monitor_disk(node.clone(), directory));
            names.extend(stored);
        }
        log_cleaner::start(self);
        names
    }
}
