//! The directory of a future replica, and the steps by which it replaces the partition's directory on another disk.
//!
//! ```text
//!     source                 destination             after a crash
//!  1  orders-0               orders-0.ID-future      the copy is deleted
//!  2  orders-0               orders-0.ID-copied      the copy is deleted
//!  3  orders-0.ID-delete     orders-0.ID-copied      the copy is promoted
//!  4  orders-0.ID-delete     orders-0
//! ```
//! Each step is durable before the next one. From step 2 on the replica is closed, the copy is complete and synced, and no
//! WAL has an entry of the partition. Recovery never deletes a partition's directory in favour of a copy.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use uuid::Uuid;

use super::{
    checkpoints::{Checkpoint, PartitionName},
    log_directory::{DELETED, LogDirectory},
    partition_dirs::PartitionDirs,
};
use crate::{
    log::{parse_renamed_dir_name, partition_dir_name, renamed_dir_name},
    runtime::{Disk, ErrorClass},
};

const LOGGER: &str = "quorate_core::broker::storage::future_dir";

/// Kafka's suffix of a copy in progress.
const FUTURE: &str = "-future";
const COPIED: &str = "-copied";

pub(crate) struct FutureDir {
    pub(crate) name: PartitionName,
    pub(crate) destination: Arc<LogDirectory>,
    pub(crate) id: Uuid,
}

impl FutureDir {
    /// Returns `None` for other entries of the log directory.
    pub(crate) fn parse(destination: &Arc<LogDirectory>, entry: &str) -> Option<Self> {
        let (topic, index, id) =
            [FUTURE, COPIED].into_iter().find_map(|suffix| parse_renamed_dir_name(entry, suffix))?;
        Some(Self { name: (topic.into(), index), destination: destination.clone(), id })
    }

    /// Returns whether the name of the directory has space for the whole name of the topic.
    pub(crate) fn fits((topic, index): &PartitionName) -> bool {
        let name = partition_dir_name(topic, *index);
        renamed_dir_name(&name, Uuid::nil(), FUTURE).starts_with(&format!("{name}."))
    }

    /// The directory while the log is copied.
    pub(crate) fn path(&self) -> PathBuf {
        self.renamed_in(&self.destination, FUTURE)
    }

    fn current_in(&self, directory: &LogDirectory) -> PathBuf {
        directory.path.join(partition_dir_name(&self.name.0, self.name.1))
    }

    fn renamed_in(&self, directory: &LogDirectory, suffix: &str) -> PathBuf {
        directory.path.join(renamed_dir_name(&partition_dir_name(&self.name.0, self.name.1), self.id, suffix))
    }

    /// Fails if a log directory other than `source` has a directory with the partition's name, which
    /// [`FutureDir::resolve`] would take for the replica's.
    pub(crate) fn check_name_is_free(
        &self,
        disk: &dyn Disk,
        directories: &[Arc<LogDirectory>],
        source: &LogDirectory,
    ) -> io::Result<()> {
        for other in directories.iter().filter(|other| other.path != source.path) {
            if self.is_partition_in(disk, other)? {
                let message = format!(
                    "{} exists, but is not the replica's directory",
                    self.current_in(other).display()
                );
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, message));
            }
        }
        Ok(())
    }

    pub(crate) fn is_partition_in(&self, disk: &dyn Disk, directory: &LogDirectory) -> io::Result<bool> {
        disk.exists(&self.current_in(directory))
    }

    /// Steps 2 and 3. Whatever the result is, the replica stays closed until [`FutureDir::resolve`] has succeeded.
    pub(crate) fn commit(
        &self,
        disk: &dyn Disk,
        source: &LogDirectory,
        offsets: Checkpoint,
    ) -> io::Result<()> {
        let LogDirectory { path, checkpoints, .. } = &*self.destination;
        disk.sync_dir(&self.path())?;
        disk.rename(&self.path(), &self.renamed_in(&self.destination, COPIED))?;
        disk.sync_dir(path)?;
        while !checkpoints.write(checkpoints.removals(), &[(self.name.clone(), offsets)].into())? {}
        // A replica without records may have no directory.
        if disk.exists(&self.current_in(source))? {
            disk.rename(&self.current_in(source), &self.renamed_in(source, DELETED))?;
        }
        Ok(())
    }

    /// Durably promotes a complete copy if the partition has no other directory, and deletes the copy otherwise. Returns
    /// whether the partition is in the destination. Can be repeated after an error or a crash.
    pub(crate) fn resolve(&self, disk: &dyn Disk, directories: &[Arc<LogDirectory>]) -> io::Result<bool> {
        let copied = self.renamed_in(&self.destination, COPIED);
        if disk.exists(&copied)? {
            let mut owner = None;
            for directory in directories {
                disk.sync_dir(&directory.path)?;
                owner = owner.or(disk.exists(&self.current_in(directory))?.then_some(directory));
            }
            self.remove_checkpoints(directories, owner.unwrap_or(&self.destination))?;
            if owner.is_some() {
                disk.rename(&copied, &self.path())?;
            } else {
                disk.rename(&copied, &self.current_in(&self.destination))?;
                self.destination.partitions.fetch_add(1, Ordering::Relaxed);
            }
        }
        disk.sync_dir(&self.destination.path)?;
        self.discard(disk);
        disk.exists(&self.current_in(&self.destination))
    }

    /// An entry that stays on a full disk is harmless, because a log is opened with the entries of its own log directory.
    fn remove_checkpoints(&self, directories: &[Arc<LogDirectory>], owner: &LogDirectory) -> io::Result<()> {
        for directory in directories.iter().filter(|directory| directory.path != owner.path) {
            match directory.checkpoints.remove_durably([&self.name]) {
                Err(error) if ErrorClass::of(&error) != ErrorClass::Failed => {}
                removed => removed?,
            }
        }
        Ok(())
    }

    /// Deletes an incomplete copy in the background.
    pub(crate) fn discard(&self, disk: &dyn Disk) {
        let deleted = self.renamed_in(&self.destination, DELETED);
        match disk.rename(&self.path(), &deleted) {
            Ok(()) => self.destination.shared.deleted_files.push(deleted),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(target: LOGGER, "{}: {error}; remove it to free its space", self.path().display())
            }
        }
    }

    /// Deletes the former directory in the background, after the promotion of the copy.
    pub(crate) fn delete_source(&self, source: &LogDirectory) {
        PartitionDirs::unplace_from(source);
        source.shared.deleted_files.push(self.renamed_in(source, DELETED));
    }
}
