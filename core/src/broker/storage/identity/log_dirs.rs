//! Validates `log.dirs` at start-up. Each directory has a list of all log directories of the node, so that a missing
//! one is detected: an empty directory may be a new log directory, or the mount point of a disk that is not mounted.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use super::{
    backend_dirs, generation_file,
    meta_properties::{self, MetaError, MetaProperties},
    observer_file,
};
pub use super::{
    backend_dirs::CONSENSUS_DIR,
    dir_generation::{follow_generations, record_cluster, repair},
    disk_check::{FailedDirectory, find_failed},
};
use crate::{
    broker::storage::{layout::partition_dirs, previous_run},
    ids::{DirectoryId, NodeId, PartitionId, parse_base64_id},
    runtime::{Disk, Runtime, create_dir_durably, read_file, replace_file},
};

/// The file in `metadata.log.dir` with the directory id by which the other voters identify this one.
const VOTER_ID: &str = "voter-directory-id";
const VOTER_ID_BYTES_MAX: u64 = 64;

/// Reads `meta.properties` of every log directory, in the order of `dirs`. New directories are created and added to all
/// lists, unless the start is rejected. Blocks.
///
/// # Errors
/// [`MetaError`], with the remedy; [`MetaError::Missing`] if `dirs` lacks a log directory of the node.
pub fn open(
    runtime: &Runtime,
    (dirs, metadata_dir): (&[PathBuf], &Path),
    node: NodeId,
    backend: &str,
) -> Result<Vec<MetaProperties>, MetaError> {
    let found = LogDirs::read(runtime, dirs, node, backend)?;
    found.check_backend(backend)?;
    found.open(runtime, dirs, metadata_dir)
}

/// As [`open`], for directories of any backend. `backend` is that of a node whose directories are all new.
///
/// # Errors
/// As [`open`].
pub fn open_any_backend(
    runtime: &Runtime,
    (dirs, metadata_dir): (&[PathBuf], &Path),
    node: NodeId,
    backend: &str,
) -> Result<Vec<MetaProperties>, MetaError> {
    open_without(runtime, (dirs, metadata_dir), &[], node, backend)
}

/// As [`open_any_backend`], while the `failed` directories are not among `dirs`. They stay in the lists.
///
/// # Errors
/// As [`open`].
pub fn open_without(
    runtime: &Runtime,
    (dirs, metadata_dir): (&[PathBuf], &Path),
    failed: &[FailedDirectory],
    node: NodeId,
    backend: &str,
) -> Result<Vec<MetaProperties>, MetaError> {
    LogDirs { failed: failed.to_vec(), ..LogDirs::read(runtime, dirs, node, backend)? }.open(
        runtime,
        dirs,
        metadata_dir,
    )
}

/// Accepts the loss of all missing log directories: they are removed from the lists, and the next registration reports them. If the
/// votes are lost as well, the node observes until it is a voter again. Returns the remaining directories. Until the node has
/// registered, a lost directory can return as if its loss had not been accepted. `backend` is that of a node whose directories are
/// all new. The start judges it, because only the controllers know of a switch that the node has missed.
///
/// # Errors
/// As [`open`]. The command can be repeated.
pub fn accept_loss(
    runtime: &Runtime,
    (dirs, metadata_dir): (&[PathBuf], &Path),
    node: NodeId,
    backend: &str,
) -> Result<Vec<MetaProperties>, MetaError> {
    let found = LogDirs::read(runtime, dirs, node, backend)?;
    if let Some(error) = found.outdated(runtime) {
        return Err(error);
    }
    check_metadata_dir(runtime, dirs, metadata_dir)?;
    let disk = runtime.disk.as_ref();
    found.keep_previous(disk)?;
    // Written before the lists: after a crash in between, the directories are still missing and the command is repeated.
    let record_loss = || {
        create_dir_durably(disk, metadata_dir)?;
        if lacks_votes(runtime, metadata_dir)? {
            observer_file::record_observing(disk, metadata_dir)?;
        }
        for meta in &found.all {
            super::superseded::mark(disk, metadata_dir, (&meta.dir, meta.directory))?;
        }
        previous_run::record_lost_directories(disk, metadata_dir)
    };
    record_loss().map_err(|error| MetaError::Io { dir: metadata_dir.display().to_string(), error })?;
    found.record(runtime)
}

/// Whether the backend of the node's generation has no files, so that the votes of a voter are lost.
///
/// # Errors
/// IO errors.
pub fn lacks_votes(runtime: &Runtime, metadata_dir: &Path) -> io::Result<bool> {
    let disk = runtime.disk.as_ref();
    let number = generation_file::load(disk, metadata_dir)?.map_or(1, |record| record.number);
    Ok(!backend_dirs::have_files(disk, metadata_dir, &(number..=number))?)
}

/// Returns the directory id of a voter. A new voter takes `first`, that of its first log directory, and keeps it as long as
/// its votes in any generation, whatever happens to `log.dirs`.
///
/// # Errors
/// IO errors.
pub fn voter_id(runtime: &Runtime, metadata_dir: &Path, first: DirectoryId) -> io::Result<DirectoryId> {
    let (disk, path) = (runtime.disk.as_ref(), metadata_dir.join(VOTER_ID));
    if backend_dirs::have_files(disk, metadata_dir, &..)? && disk.exists(&path)? {
        let bytes = read_file(disk, &path, VOTER_ID_BYTES_MAX)?;
        if let Some(id) = parse_base64_id(String::from_utf8_lossy(&bytes).trim()) {
            return Ok(DirectoryId(id));
        }
    }
    // The directory of the votes exists before the backend starts, so that it is private before it has a file.
    let dir = metadata_dir.join(CONSENSUS_DIR);
    create_dir_durably(disk, &dir)?;
    // A volume may have no modes. Each start tries again, and warns.
    let _ = disk.make_private(&dir);
    replace_file(disk, &path, format!("{first}\n").as_bytes())?;
    Ok(first)
}

/// Returns the partitions that have a directory in the log directories.
///
/// # Errors
/// A directory or the id of a partition cannot be read.
pub fn replicas(runtime: &Runtime, dirs: &[PathBuf]) -> io::Result<Vec<PartitionId>> {
    partition_dirs::find_all(runtime.disk.as_ref(), dirs)
}

/// The log directories as they are on disk.
struct LogDirs {
    all: Vec<MetaProperties>,
    /// Positions in `all` of directories without a `meta.properties`.
    new: Vec<usize>,
    /// Copies from before a loss was accepted, if the node has not registered since.
    previous: Vec<MetaProperties>,
    /// They are not in `all`.
    failed: Vec<FailedDirectory>,
}

impl LogDirs {
    fn read(runtime: &Runtime, dirs: &[PathBuf], node: NodeId, backend: &str) -> Result<Self, MetaError> {
        let disk = runtime.disk.as_ref();
        let mut found = Self { all: Vec::new(), new: Vec::new(), previous: Vec::new(), failed: Vec::new() };
        for dir in dirs {
            let io_error = |error| MetaError::Io { dir: dir.display().to_string(), error };
            create_dir_durably(disk, dir).map_err(io_error)?;
            found.previous.extend(meta_properties::read(disk, dir, meta_properties::PREVIOUS)?);
            let existing = meta_properties::read(disk, dir, meta_properties::NAME)?;
            if existing.is_none() && partition_dirs::has_partitions(disk, dir).map_err(io_error)? {
                return Err(MetaError::Foreign { dir: dir.display().to_string() });
            }
            let meta = existing.unwrap_or_else(|| {
                found.new.push(found.all.len());
                meta_properties::new(dir, DirectoryId(runtime.rng.uuid()), node, backend)
            });
            meta.check_node(node)?;
            for other in &found.all {
                meta.compare(other)?;
            }
            found.all.push(meta);
        }
        Ok(found)
    }

    fn check_backend(&self, backend: &str) -> Result<(), MetaError> {
        self.all.iter().try_for_each(|meta| meta.check_backend(backend))
    }

    fn open(
        self,
        runtime: &Runtime,
        dirs: &[PathBuf],
        metadata_dir: &Path,
    ) -> Result<Vec<MetaProperties>, MetaError> {
        if let Some(error) = self.outdated(runtime).or_else(|| self.missing()) {
            return Err(error);
        }
        check_metadata_dir(runtime, dirs, metadata_dir)?;
        self.record(runtime)
    }

    /// The error for a listed directory that is not among the configured ones.
    fn missing(&self) -> Option<MetaError> {
        let mut previous = self.previous.iter().flat_map(MetaProperties::siblings);
        if !self.previous.is_empty() && previous.all(|(id, _)| self.contains(id)) {
            // The directories that were accepted as lost have returned, and their replacements were never used.
            return None;
        }
        self.missing_from_lists().or_else(|| self.unrecorded())
    }

    fn contains(&self, directory: DirectoryId) -> bool {
        self.all.iter().any(|meta| meta.directory == directory)
            || self.failed.iter().any(|one| one.directory == directory)
    }

    /// The error for a directory with partitions that no other one lists: the node has run without it, and may have
    /// newer replicas of them elsewhere.
    fn outdated(&self, runtime: &Runtime) -> Option<MetaError> {
        if self.previous.iter().any(|meta| meta.siblings().next().is_none()) {
            // An earlier release kept no list: the directory may be the one that was accepted as lost.
            return None;
        }
        let is_outdated = |meta: &&MetaProperties| {
            let others =
                self.all.iter().chain(&self.previous).filter(|other| other.directory != meta.directory);
            let listed: Vec<DirectoryId> =
                others.flat_map(MetaProperties::siblings).map(|(id, _)| id).collect();
            let is_listed = listed.is_empty() || listed.contains(&meta.directory);
            let found = replicas(runtime, std::slice::from_ref(&meta.dir));
            !is_listed && found.is_ok_and(|found| !found.is_empty())
        };
        let outdated = self.all.iter().find(is_outdated)?;
        let dir = outdated.dir.display().to_string();
        let remedy = match self.first_missing() {
            Some((newer, last)) => format!(
                "The log directory {newer}, last at {last}, has replaced it and is missing: move the old one away or unmount it, \
                 make {newer} available, and start again. If {newer} is lost as well, delete everything in {dir}, and \
                 run 'quorate log-dirs accept-loss FILE'"
            ),
            None => format!(
                "Remove {dir} from log.dirs, or delete everything in it to use it as a new log directory"
            ),
        };
        Some(MetaError::Outdated { directory: outdated.directory, dir, remedy })
    }

    /// Copies the files as they were when the node ran last.
    fn keep_previous(&self, disk: &dyn Disk) -> Result<(), MetaError> {
        if !self.previous.is_empty() {
            return Ok(());
        }
        let used = self.all.iter().enumerate().filter(|(at, _)| !self.new.contains(at));
        for (_, meta) in used {
            meta.write(disk, meta_properties::PREVIOUS).map_err(|error| meta.io_error(error))?;
        }
        Ok(())
    }

    fn first_missing(&self) -> Option<(DirectoryId, &str)> {
        self.all.iter().flat_map(MetaProperties::siblings).find(|(id, _)| !self.contains(*id))
    }

    /// The error for a new directory of a node whose files have no lists yet: it may be an empty mount point.
    fn unrecorded(&self) -> Option<MetaError> {
        let has_no_list = |meta: &MetaProperties| meta.cluster.is_some() && meta.siblings().next().is_none();
        let empty = self.all.get(*self.new.first()?)?;
        let dir = empty.dir.display().to_string();
        self.all.iter().any(has_no_list).then_some(MetaError::Unrecorded { dir })
    }

    fn missing_from_lists(&self) -> Option<MetaError> {
        let (directory, last) = self.first_missing()?;
        let new = self.new.iter().filter_map(|at| self.all.get(*at));
        let empty: Vec<String> = new.map(|meta| meta.dir.display().to_string()).collect();
        let instead = self.all.iter().find(|meta| meta.dir.as_path() == Path::new(last));
        let reason = match (empty.as_slice(), instead) {
            ([], Some(other)) => format!("the log directory {} is there now", other.directory),
            ([], None) => "it is not in log.dirs".to_owned(),
            (empty, _) => format!("no meta.properties found in {}", empty.join(", ")),
        };
        Some(MetaError::Missing { directory, last: last.to_owned(), reason })
    }

    /// Writes the files of new directories before it adds them to all lists: an interrupted start lists no directory
    /// that does not exist.
    fn record(mut self, runtime: &Runtime) -> Result<Vec<MetaProperties>, MetaError> {
        let disk = runtime.disk.as_ref();
        let known = self.all.iter().find(|meta| meta.cluster.is_some()).cloned();
        for (at, meta) in self.all.iter_mut().enumerate() {
            if self.new.contains(&at) || (meta.cluster.is_none() && known.is_some()) {
                meta.inherit(known.as_ref());
                meta.write(disk, meta_properties::NAME).map_err(|error| meta.io_error(error))?;
            }
        }
        let path = |meta: &MetaProperties| (meta.directory, meta.dir.display().to_string());
        let failed = self.failed.iter().map(|one| (one.directory, one.dir.display().to_string()));
        let paths: BTreeMap<DirectoryId, String> = self.all.iter().map(path).chain(failed).collect();
        for meta in &mut self.all {
            let written = meta.record_siblings(disk, &paths);
            written.map_err(|error| meta.io_error(error))?;
        }
        Ok(self.all)
    }
}

/// Rejects directories of different generations, which an interrupted `accept-restore` leaves behind.
///
/// # Errors
/// [`MetaError::Generations`].
pub fn check_generations(all: &[MetaProperties]) -> Result<(), MetaError> {
    let Some(one) = all.first() else { return Ok(()) };
    match all.iter().find(|meta| meta.generation != one.generation) {
        None => Ok(()),
        Some(other) => Err(MetaError::Generations {
            first: one.dir.display().to_string(),
            second: other.dir.display().to_string(),
        }),
    }
}

/// Rejects an unused metadata directory if a log directory has the metadata. The metadata directory defaults to the first of
/// `log.dirs`, whose order may have changed.
///
/// # Errors
/// [`MetaError::Metadata`]; [`MetaError::Io`] if a directory cannot be looked up.
pub fn check_metadata_dir(runtime: &Runtime, dirs: &[PathBuf], metadata_dir: &Path) -> Result<(), MetaError> {
    let disk = runtime.disk.as_ref();
    let has_metadata = |dir: &Path| {
        let found = previous_run::exists(disk, dir);
        found.map_err(|error| MetaError::Io { dir: dir.display().to_string(), error })
    };
    if has_metadata(metadata_dir)? {
        return Ok(());
    }
    for dir in dirs {
        if has_metadata(dir)? {
            return Err(MetaError::Metadata {
                found: dir.display().to_string(),
                configured: metadata_dir.display().to_string(),
            });
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "log_dirs_test.rs"]
mod tests;
