//! Places, finds and renames the partition directories in the log directories of a node.

use std::{
    cmp::Reverse,
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use super::{
    checkpoints::PartitionName,
    log_directory::{DELETED, LogDirectory},
    reconciled_loss, stored_logs, strays,
};
pub(crate) use crate::log::STRAY;
use crate::{
    broker::storage::previous_run::PreviousRun,
    ids::{PartitionId, TopicId},
    log::{
        FileCache, LogContext, PARTITION_METADATA, PageCache, parse_partition_dir_name, partition_dir_name,
        read_topic_id, renamed_dir_name,
        wal::{Replayed, WalNumber},
    },
    metadata::{Image, cordon, lost_topics::StoredLog, settings::is_cleanup_paused},
    runtime::{Disk, ErrorClass, Open, Runtime, is_path_error},
};

const LOGGER: &str = "quorate_core::broker::storage::partition_dirs";

/// An empty file in the directory of a replica that was removed while its disk was offline.
pub(crate) const SUPERSEDED: &str = "superseded";

/// The partition directories of a node. Only one task at a time works on the directories of one name.
pub(crate) struct PartitionDirs {
    pub(crate) previous: PreviousRun,
    /// Without those that were offline at the start.
    pub(crate) directories: Vec<Arc<LogDirectory>>,
    /// A log directory was offline at the start, so its partitions are unknown.
    pub(crate) has_unopened: bool,
    runtime: Runtime,
    file_cache: Arc<FileCache>,
}

/// The result of [`PartitionDirs::find`].
pub(crate) enum Found {
    /// The log directory with the partition's directory.
    In(Arc<LogDirectory>),
    /// The partition has no records here. An earlier topic of its name, or an interrupted creation, has left files.
    Obsolete,
    /// The checkpoints or the WAL list the partition, and this directory is missing or empty. A directory that is lost
    /// before its first checkpoint is not detected.
    Missing(PathBuf),
}

/// The reason why the directories of a name are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disposal {
    /// The replica was removed from this node, or its name is needed for a new one.
    Delete,
    /// No replica has this name at start-up. Without a topic id the directory may be the operator's, and stays.
    LeftOver,
    /// An empty replica replaces a damaged one, whose files are kept as `…-stray` and never deleted.
    Stray,
}

impl PartitionDirs {
    pub(crate) fn new(
        runtime: &Runtime,
        file_cache: Arc<FileCache>,
        directories: Vec<Arc<LogDirectory>>,
        previous: PreviousRun,
    ) -> Self {
        Self { previous, directories, has_unopened: false, runtime: runtime.clone(), file_cache }
    }

    /// The directories that are not [offline](crate::broker::storage::failed_directories).
    pub(crate) fn online(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.directories.iter().filter(|directory| !directory.shared.health.is_offline())
    }

    pub(crate) fn has_offline(&self) -> bool {
        self.has_unopened || self.online().count() < self.directories.len()
    }

    /// The dependencies of a log in `directory`.
    pub(crate) fn log_context(&self, directory: &LogDirectory) -> LogContext {
        LogContext {
            disk: self.runtime.disk.clone(),
            file_cache: self.file_cache.clone(),
            clock: self.runtime.clock.clone(),
            shared: directory.shared.clone(),
        }
    }

    fn disk(&self) -> &dyn Disk {
        &*self.runtime.disk
    }

    /// Places a new partition in the preferred log directory or in that with the fewest, without access to the disk. Filling and
    /// full disks come last, and after them the directories of `cordoned`, the value of `cordoned.log.dirs`: a dormant replica on a
    /// cordoned broker needs one too.
    pub(crate) fn place(
        &self,
        preferred: Option<Arc<LogDirectory>>,
        cordoned: &str,
    ) -> Option<Arc<LogDirectory>> {
        let is_cordoned = |directory: &LogDirectory| cordon::includes(cordoned, &directory.path);
        let fewest = self.online().min_by_key(|directory| {
            (
                is_cordoned(directory),
                directory.shared.health.is_full(),
                directory.is_filling.load(Ordering::Relaxed),
                directory.partitions.load(Ordering::Relaxed),
            )
        });
        let directory = preferred
            .filter(|directory| !is_cordoned(directory) && !directory.shared.health.is_offline())
            .or(fewest.cloned())?;
        directory.partitions.fetch_add(1, Ordering::Relaxed);
        Some(directory)
    }

    /// Returns the log directory with the most space for the copy of a reassignment, and reserves that. Returns `None` for a copy
    /// that is small on every disk. An unknown size counts as a quarter of the space, so that several copies spread.
    pub(crate) fn reserve(&self, bytes: Option<u64>, cordoned: &str) -> Option<Arc<LogDirectory>> {
        const SMALL_DIVISOR: u64 = 10_000;
        let available = |directory: &LogDirectory| directory.available_bytes.load(Ordering::Relaxed);
        let open = || {
            self.online().filter(|one| !one.shared.health.is_full() && !cordon::includes(cordoned, &one.path))
        };
        if open().all(|one| bytes.is_some_and(|bytes| bytes <= available(one) / SMALL_DIVISOR)) {
            return None;
        }
        let best =
            open().min_by_key(|one| (Reverse(available(one)), one.partitions.load(Ordering::Relaxed)))?;
        best.reserve(bytes.unwrap_or(available(best).div_ceil(4)));
        Some(best.clone())
    }

    /// Returns the log directory for a partition without files, whose `placed` one may take no records any more. That of a
    /// reassignment was chosen just now, and may be filling.
    pub(crate) fn place_again(
        &self,
        placed: Arc<LogDirectory>,
        is_reassigned: bool,
        cordoned: impl FnOnce() -> String,
    ) -> Arc<LogDirectory> {
        let health = &placed.shared.health;
        let is_unfit = health.is_full()
            || health.is_offline()
            || (!is_reassigned && placed.is_filling.load(Ordering::Relaxed));
        let Some(other) = is_unfit.then(|| self.place(None, &cordoned())).flatten() else { return placed };
        Self::unplace_from(&placed);
        other
    }

    /// Stops counting the partition at `path` for [`PartitionDirs::place`].
    pub(crate) fn unplace(&self, path: &Path) {
        if let Some(directory) = self.directories.iter().find(|one| Some(&*one.path) == path.parent()) {
            Self::unplace_from(directory);
        }
    }

    /// As [`PartitionDirs::unplace`], for any partition of a log directory.
    pub(crate) fn unplace_from(directory: &LogDirectory) {
        let decrement = |count: usize| count.checked_sub(1);
        let _ = directory.partitions.try_update(Ordering::Relaxed, Ordering::Relaxed, decrement);
    }

    /// Looks up the directory of a partition.
    ///
    /// # Errors
    /// IO errors; [`io::ErrorKind::InvalidData`], with the remedy, for a directory that an operator has to check.
    pub(crate) fn find(&self, name: &PartitionName, partition: PartitionId) -> io::Result<Found> {
        let mut own: Option<(&Arc<LogDirectory>, PathBuf)> = None;
        let (mut others, mut torn) = (Vec::new(), Vec::new());
        for (directory, path) in self.existing(name)? {
            let found = read_topic_id(self.disk(), &path);
            let found = found.map_err(|error| with_path(&path.join(PARTITION_METADATA), error))?;
            if found == Some(partition.topic) {
                if let Some((_, other)) = own.replace((directory, path.clone())) {
                    return Err(invalid(format!(
                        "the partition is in {} and in {}. The replica is restored from another one that has all records; if \
                         there is none, move the older directory away, and start this node again",
                        other.display(),
                        path.display()
                    )));
                }
            } else if found.is_some() {
                others.push((directory, path));
            } else if !self.may_be_torn(directory, name) && has_records(self.disk(), &path)? {
                return Err(invalid(format!(
                    "{} has records, and its {PARTITION_METADATA} is missing or damaged. If the records belong to topic id {id}, \
                     write two lines into that file, 'version: 0' and 'topic_id: {id}', else move the directory away; then start \
                     this node again",
                    path.display(),
                    id = partition.topic
                )));
            } else {
                torn.push((directory, path));
            }
        }
        if let Some((directory, _)) = own {
            others
                .iter()
                .chain(&torn)
                .try_for_each(|(directory, path)| self.set_aside(directory, path, name))?;
            return Ok(Found::In(directory.clone()));
        }
        let lists_it = |directory: &&Arc<LogDirectory>| {
            let is_deferred =
                matches!(directory.replayed.lock().get(&partition), Some(Replayed::Deferred { .. }));
            is_deferred || (others.is_empty() && directory.checkpoints.contains(&name.0, name.1))
        };
        let missing =
            |directory: &Arc<LogDirectory>| directory.path.join(partition_dir_name(&name.0, name.1));
        Ok(self.directories.iter().find(lists_it).map(missing).map_or(Found::Obsolete, Found::Missing))
    }

    /// Sets aside the [`SUPERSEDED`] directories of a partition that has another one. Returns false if that one may be on an offline
    /// disk. Otherwise an only directory loses its mark: an operator or an earlier release may have moved it there.
    pub(crate) async fn resolve_superseded(
        &self,
        name: &PartitionName,
        partition: PartitionId,
    ) -> io::Result<bool> {
        let (mut marked, mut others) = (Vec::new(), Vec::new());
        for (directory, path) in self.existing(name)? {
            if is_superseded(self.disk(), &path)? {
                marked.push((directory, path))
            } else {
                others.push(path)
            }
        }
        let is_own =
            |path: &PathBuf| read_topic_id(self.disk(), path).map_or(true, |id| id == Some(partition.topic));
        if marked.is_empty() || !others.iter().any(is_own) {
            if !marked.is_empty() && self.has_offline() {
                return Ok(false);
            }
            for (_, path) in marked {
                self.disk().remove_file(&path.join(SUPERSEDED))?;
                self.disk().sync_dir(&path)?;
            }
            return Ok(true);
        }
        for (directory, path) in marked {
            // Another replay would miss the directory of these entries.
            directory.shared.wal.entries_up_to(WalNumber::REPLAYED).release().await;
            directory.remove_deferred(self.disk(), |deferred| deferred == name)?;
            self.set_aside(directory, &path, name)?;
            directory.replayed.lock().remove(&partition);
        }
        Ok(true)
    }

    /// Renames the directory of an earlier replica with this name, which was deleted while its disk was offline.
    fn set_aside(&self, directory: &LogDirectory, path: &Path, name: &PartitionName) -> io::Result<()> {
        let dir_name = partition_dir_name(&name.0, name.1);
        let renamed = path.with_file_name(renamed_dir_name(&dir_name, self.runtime.rng.uuid(), STRAY));
        strays::keep_topic_name(self.disk(), path, &renamed, &name.0)?;
        self.disk().rename(path, &renamed).map_err(|error| with_path(path, error))?;
        self.disk().sync_dir(&directory.path)?;
        Self::unplace_from(directory);
        directory.strays.add(self.disk(), &renamed);
        tracing::warn!(target: LOGGER, "{dir_name}: the files of an earlier topic or replica are kept as {}: remove them when they are not needed", renamed.display());
        directory.checkpoints.remove_durably([name])
    }

    /// Returns the logs of `topics`, or of all topics if none is named. Strays that an operator has added count from now on.
    pub(crate) fn list(&self, topics: &[String]) -> io::Result<Vec<StoredLog>> {
        if self.has_offline() {
            let problem = "a log directory is offline, and may have logs: repair it, or run 'quorate log-dirs accept-loss'";
            return Err(io::Error::other(problem));
        }
        let mut logs = Vec::new();
        for directory in self.online() {
            for (log, path) in stored_logs::list(self.disk(), &directory.path, topics)? {
                if log.is_stray {
                    directory.strays.insert(log.partition(), path);
                }
                logs.push(log);
            }
        }
        Ok(logs)
    }

    pub(crate) fn has_stray(&self, partition: PartitionId) -> bool {
        self.online().any(|directory| directory.strays.contains(partition))
    }

    /// Makes the partition's longest stray its directory, durably, unless a directory has that name.
    pub(crate) fn adopt_stray(&self, name: &PartitionName, partition: PartitionId) -> io::Result<()> {
        if !self.has_stray(partition) || !self.existing(name)?.is_empty() {
            return Ok(());
        }
        let mut strays = Vec::new();
        for directory in self.online() {
            strays.extend(
                directory.strays.ranked(self.disk(), partition)?.into_iter().map(|one| (one, directory)),
            );
        }
        let Some(((_, stray), directory)) = strays.into_iter().max_by(|a, b| a.0.cmp(&b.0)) else {
            return Ok(());
        };
        let dir_name = partition_dir_name(&name.0, name.1);
        self.disk()
            .rename(&stray, &directory.path.join(&dir_name))
            .map_err(|error| with_path(&stray, error))?;
        directory.strays.remove(partition, &stray);
        directory.partitions.fetch_add(1, Ordering::Relaxed);
        tracing::info!(target: LOGGER, "{dir_name}: adopted the log in {}", stray.display());
        self.disk().sync_dir(&directory.path)
    }

    /// Returns whether a power cut explains a missing topic id. The directory has no synced record then.
    fn may_be_torn(&self, directory: &LogDirectory, (topic, index): &PartitionName) -> bool {
        self.previous.page_cache() == PageCache::Lost && !directory.checkpoints.contains(topic, *index)
    }

    fn existing(&self, (topic, index): &PartitionName) -> io::Result<Vec<(&Arc<LogDirectory>, PathBuf)>> {
        let mut existing = Vec::new();
        for directory in self.online() {
            let path = directory.path.join(partition_dir_name(topic, *index));
            if self.disk().exists(&path).map_err(|error| with_path(&path, error))? {
                existing.push((directory, path));
            }
        }
        Ok(existing)
    }

    /// Keeps the log start offset of each directory that [`PartitionDirs::rename`] will make a stray for an adoption.
    pub(crate) fn keep_log_start(
        &self,
        name: &PartitionName,
        disposal: Disposal,
        image: &Image,
    ) -> io::Result<()> {
        for (directory, path) in self.existing(name)? {
            if let Some(start) =
                directory.checkpoints.get(&name.0, name.1).local_start.filter(|start| start.0 > 0)
                && self.suffix(directory, name, &path, disposal, image).is_ok_and(|suffix| suffix == STRAY)
            {
                strays::keep_log_start(self.disk(), &path, start)?;
            }
        }
        Ok(())
    }

    /// Renames the directories of a name so that they no longer count as a partition's, without a sync. Adds the new
    /// paths of those to delete to `deleted`.
    ///
    /// # Errors
    /// IO errors; [`io::ErrorKind::InvalidData`] for a directory that stays, because it may be the operator's.
    pub(crate) fn rename(
        &self,
        name: &PartitionName,
        disposal: Disposal,
        image: &Image,
        deleted: &mut Vec<(Arc<LogDirectory>, PathBuf)>,
    ) -> io::Result<()> {
        for (directory, path) in self.existing(name)? {
            let suffix = self.suffix(directory, name, &path, disposal, image)?;
            let dir_name = partition_dir_name(&name.0, name.1);
            let renamed = path.with_file_name(renamed_dir_name(&dir_name, self.runtime.rng.uuid(), suffix));
            strays::keep_topic_name(self.disk(), &path, &renamed, &name.0)
                .map_err(|error| with_path(&path, error))?;
            self.disk().rename(&path, &renamed).map_err(|error| with_path(&path, error))?;
            self.unplace(&path);
            if suffix == DELETED {
                deleted.push((directory.clone(), renamed));
            } else {
                directory.strays.add(self.disk(), &renamed);
                let kept = renamed.display();
                let id = read_topic_id(self.disk(), &renamed).ok().flatten();
                let (files, remedy) = match disposal {
                    Disposal::Stray => ("damaged files", "remove them when they are not needed"),
                    _ if id.is_some_and(|id| is_replaced(image, &name.0, id)) => {
                        ("files from before the resync", "remove them when they are not needed")
                    }
                    _ => (
                        "files of an unknown replica",
                        "run 'quorate topic adopt' if their topic is lost, or remove them when they are not needed",
                    ),
                };
                tracing::warn!(
                    target: LOGGER,
                    "{dir_name}: the {files} are kept as {kept}: {remedy}"
                );
            }
        }
        Ok(())
    }

    fn suffix(
        &self,
        directory: &LogDirectory,
        name: &PartitionName,
        path: &Path,
        disposal: Disposal,
        image: &Image,
    ) -> io::Result<&'static str> {
        if disposal == Disposal::Stray {
            return Ok(STRAY);
        }
        let is_partition = image.topic(&name.0).is_some_and(|topic| topic.partition(name.1).is_some());
        let is_replica = disposal == Disposal::Delete || is_partition;
        let id = match read_topic_id(self.disk(), path) {
            // A rename needs no read, and frees the name for the next replica.
            Err(error) if is_replica && ErrorClass::of(&error) == ErrorClass::Unreadable => return Ok(STRAY),
            id => id.map_err(|error| with_path(path, error))?,
        };
        if let Some(id) = id {
            if is_replaced(image, &name.0, id)
                || reconciled_loss::is_pending(self.disk(), &directory.path, image)
            {
                return Ok(STRAY);
            }
            // A name such as `orders-0.bak-20261225` has the form of a partition's.
            return match image.topics.get(&id) {
                Some(topic) if topic.name != name.0 || topic.partition(name.1).is_none() => {
                    Err(invalid(format!("{} is a renamed directory of topic {}", path.display(), topic.name)))
                }
                // During the pause only the deletion of a topic deletes logs. A reassignment may be an outdated one.
                known if is_cleanup_paused(image) && (known.is_some() || disposal == Disposal::LeftOver) => {
                    Ok(STRAY)
                }
                _ => Ok(DELETED),
            };
        }
        // A power cut may have interrupted the creation of a replica that was reassigned since.
        match has_records(self.disk(), path)? {
            false if is_replica => Ok(DELETED),
            true if self.may_be_torn(directory, name) => Ok(STRAY),
            _ => Err(invalid(format!("{} has no readable {PARTITION_METADATA}", path.display()))),
        }
    }
}

/// Returns whether a log directory has a directory of a partition.
///
/// # Errors
/// The directory cannot be read.
pub(crate) fn has_partitions(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    let names = disk.list(dir)?;
    for name in names.iter().filter(|name| parse_partition_dir_name(name).is_some()) {
        if disk.exists(&dir.join(name).join(PARTITION_METADATA))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the partitions that have a directory in one of the log directories.
///
/// # Errors
/// A directory or the id of a partition cannot be read. The caller treats all other partitions as lost.
pub(crate) fn find_all(disk: &dyn Disk, directories: &[PathBuf]) -> io::Result<Vec<PartitionId>> {
    let mut found = Vec::new();
    for directory in directories {
        let names = match disk.list(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            names => names.map_err(|error| with_path(directory, error))?,
        };
        for name in names {
            let Some((_, index)) = parse_partition_dir_name(&name) else { continue };
            let path = directory.join(&name);
            if is_superseded(disk, &path)? {
                continue;
            }
            let topic = read_topic_id(disk, &path)
                .map_err(|error| with_path(&path.join(PARTITION_METADATA), error))?;
            found.extend(topic.map(|topic| PartitionId { topic, index }));
        }
    }
    Ok(found)
}

/// The read of the topic id reports a directory that cannot be used.
fn is_superseded(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    disk.exists(&dir.join(SUPERSEDED))
        .or_else(|error| if is_path_error(&error) { Ok(false) } else { Err(error) })
}

/// Returns whether a resync has replaced the topic `id` with a new one of its name.
fn is_replaced(image: &Image, name: &str, id: TopicId) -> bool {
    let mirrored = image.topic(name).and_then(|topic| image.mirrors.topics.get(&topic.id));
    mirrored.is_some_and(|mirrored| mirrored.replaced.contains(&id.0.into()))
}

fn invalid(problem: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}

/// Adds the path to an error that concerns this path alone.
pub(crate) fn with_path(path: &Path, error: io::Error) -> io::Error {
    if !is_path_error(&error) {
        return error;
    }
    io::Error::new(error.kind(), AtPath(path.to_owned(), error))
}

/// Undoes [`with_path`], which hides the [`ErrorClass`] of a failed read.
pub(crate) fn without_path(error: &io::Error) -> &io::Error {
    error.get_ref().and_then(|inner| inner.downcast_ref()).map_or(error, |AtPath(_, cause)| cause)
}

#[derive(Debug, thiserror::Error)]
#[error("{path}: {1}", path = .0.display())]
struct AtPath(PathBuf, io::Error);

/// Whether a directory has a segment that is not empty, or whose base offset is above 0: older ones were deleted before
/// it.
fn has_records(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    for name in
        disk.list(dir).map_err(|error| with_path(dir, error))?.iter().filter(|name| name.ends_with(".log"))
    {
        let is_first = name.bytes().all(|byte| !matches!(byte, b'1'..=b'9'));
        if !is_first || disk.open(&dir.join(name), Open::Read)?.len()? > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
#[path = "partition_dirs_test.rs"]
mod tests;
