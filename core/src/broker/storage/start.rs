//! Opens the log directories of a broker, and starts their tasks.

use std::sync::Arc;

use thiserror::Error;

use super::{
    checkpoints::PartitionName,
    log_directory::{LogDirectory, OpenedDirectory, PreviousRun},
    log_maintenance, log_removal,
    partition_dirs::PartitionDirs,
    syncer::Syncer,
    wal,
};
use crate::{
    broker::Broker,
    ids::DirectoryId,
    log::{PageCache, wal::WalError},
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
pub(crate) struct Storage {
    directories: Vec<OpenedDirectory>,
    previous: PreviousRun,
}

impl Storage {
    /// `ids` are in the order of `log.dirs`.
    pub(crate) fn open(
        broker: &Broker,
        ids: &[DirectoryId],
        previous: PreviousRun,
    ) -> Result<Self, LogDirectoryError> {
        let wal_bytes = broker.numeric_setting("quorate.log.wal.bytes").unwrap_or_default();
        let directories = broker.config.log_dirs.iter().enumerate().map(|(at, path)| {
            let id = ids.get(at).copied().unwrap_or_default();
            let health = broker.disk.health_of(path).cloned().unwrap_or_default();
            LogDirectory::open(&broker.runtime, path, id, previous, wal_bytes, health)
                .map_err(|error| LogDirectoryError { dir: path.display().to_string(), error })
        });
        let mut storage = Self { directories: directories.collect::<Result<_, _>>()?, previous };
        storage.resolve_moves(broker)?;
        Ok(storage)
    }

    /// Completes or cancels the moves between log directories that the previous process has left.
    fn resolve_moves(&mut self, broker: &Broker) -> Result<(), LogDirectoryError> {
        let all: Vec<_> = self.directories.iter().map(|opened| opened.directory.clone()).collect();
        for opened in &mut self.directories {
            for future in opened.futures.drain(..) {
                let dir = opened.directory.path.display().to_string();
                match future.resolve(&*broker.runtime.disk, &all) {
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
    pub(crate) fn report_wal_damage(&self) -> bool {
        let mut is_lost = false;
        for damage in self.directories.iter().filter_map(|opened| opened.wal_damage.as_ref()) {
            if self.previous.page_cache == PageCache::Kept {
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

    /// Starts the tasks. Returns the partition directories, and the names that are in use on the disks.
    pub(crate) fn start(self, broker: &Arc<Broker>) -> (Arc<PartitionDirs>, Vec<PartitionName>) {
        let (mut directories, mut names) = (Vec::new(), Vec::new());
        for (number, opened) in self.directories.into_iter().enumerate() {
            let OpenedDirectory { directory, write_back, stored, .. } = opened;
            let name = |task: &str| format!("{task}-{number}");
            let (requests, requested) = watch::channel(());
            Syncer::start(broker, &name("sync"), directory.clone(), requested.clone());
            let commits = wal::commit_appends(broker.clone(), directory.clone(), requested.clone());
            broker.spawn_disk_thread(&name("wal"), commits);
            let write_back = wal::write_back(broker.clone(), directory.clone(), write_back, requested);
            broker.spawn_disk_thread(&name("write-back"), write_back);
            let checkpoints = log_maintenance::write_checkpoints(broker.clone(), directory.clone(), requests);
            broker.spawn_disk_thread(&name("checkpoint"), checkpoints);
            let retention = log_maintenance::apply_retention(broker.clone(), directory.clone());
            broker.spawn_disk_thread(&name("retention"), retention);
            broker.spawn_disk_thread(
                &name("delete"),
                log_removal::delete_files(broker.clone(), directory.clone()),
            );
            broker.spawn_disk_thread(
                &name("monitor"),
                log_maintenance::monitor_disk(broker.clone(), directory.clone()),
            );
            directories.push(directory);
            names.extend(stored);
        }
        broker.log_directories.get_or_init(|| directories.clone());
        (Arc::new(PartitionDirs::new(&broker.runtime, directories, self.previous)), names)
    }
}
