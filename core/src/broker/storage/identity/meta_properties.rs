//! Kafka's file `meta.properties` (version 1), which binds a log directory to its cluster and node. Keys of Quorate
//! begin with `quorate.`; unknown keys are kept.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    io,
    path::{Path, PathBuf},
};

use thiserror::Error;
use uuid::Uuid;

use crate::{
    ids::{DirectoryId, NodeId, base64_id, parse_base64_id},
    runtime::{Disk, read_file, replace_file},
};

pub(crate) const NAME: &str = "meta.properties";
/// A copy of the file from before the loss of log directories was accepted.
pub(crate) const PREVIOUS: &str = "meta.properties.previous";

const VERSION: &str = "version";
const CLUSTER: &str = "cluster.id";
const NODE: &str = "node.id";
const DIRECTORY: &str = "directory.id";
const BACKEND: &str = "quorate.consensus";
/// Distinguishes a configuration from before a switch from one that was edited instead of a switch.
const FORMER_BACKENDS: &str = "quorate.consensus.former";
const GENERATION: &str = "quorate.generation";
/// Prefix of a key for each log directory of the node: the directory id follows, and the value is its path.
const SIBLING: &str = "quorate.directory.";

/// More than the file ever has; Kafka's has four short lines.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The `meta.properties` of one log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// The path of the log directory.
    pub dir: PathBuf,
    /// `directory.id` (KIP-858).
    pub directory: DirectoryId,
    /// `None` until the directory belongs to a cluster.
    pub cluster: Option<Uuid>,
    /// The generation of the metadata log, from 1.
    pub generation: u64,
    /// All keys of the file.
    keys: BTreeMap<String, String>,
}

/// This node cannot use a log directory.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the messages describe variants and fields")]
pub enum MetaError {
    #[error("{dir}: {error}")]
    Io { dir: String, error: io::Error },
    #[error(
        "{file} is damaged: {problem}; restore it, or empty the directory if its records are lost anyway"
    )]
    Damaged { file: String, problem: String },
    /// The partitions of another cluster would be deleted, because the metadata does not contain them.
    #[error(
        "{dir} has files of another cluster, for example of Apache Kafka: configure an empty log directory, do not run \
         'kafka-storage.sh format' on it, and copy any topics with 'quorate migrate'. If it is a log directory of this node that \
         lost its {NAME}, restore that file, or move the partition directories away"
    )]
    Foreign { dir: String },
    #[error(
        "{dir} belongs to node {found}, this is node {node}: configure the node's own log.dirs, or correct node.id"
    )]
    Node { dir: String, found: String, node: NodeId },
    #[error(
        "{dir} belongs to a cluster with consensus={found}, but consensus={backend} is configured: set consensus={found}, \
         or use an empty directory for a new cluster. Only 'quorate consensus switch --to BACKEND' changes the backend; \
         if this node has missed a switch, start it after the other controllers"
    )]
    Backend { dir: String, found: String, backend: String },
    #[error("{first} and {second} belong to different clusters: configure the node's own log.dirs")]
    Clusters { first: String, second: String },
    #[error(
        "{first} and {second} have different generations of the cluster's metadata: complete 'quorate consensus \
         accept-restore FILE' (FILE is this node's configuration), or the 'recover', 'restore' or 'rejoin' that was \
         interrupted"
    )]
    Generations { first: String, second: String },
    #[error(
        "the log directory {directory} of this node, last at {last}, is missing: {reason}. If its disk is not mounted, or its \
         path has changed, correct that and start again; if the directory is lost, or was removed on purpose, run 'quorate \
         log-dirs accept-loss FILE'"
    )]
    Missing { directory: DirectoryId, last: String, reason: String },
    /// A log directory with partitions has returned after its loss was accepted, or after it was removed from `log.dirs`.
    #[error(
        "{dir} is the log directory {directory}, and this node has run without it: its partitions are out of date. {remedy}"
    )]
    Outdated { directory: DirectoryId, dir: String, remedy: String },
    /// A log directory is empty, and an earlier release has not recorded whether the node had it.
    #[error(
        "{dir} is empty, and this node ran before with log directories that an earlier release did not record: if the disk \
         of {dir} is not mounted, mount it and start again; if the directory is new, or its disk is lost, run 'quorate \
         log-dirs accept-loss FILE'"
    )]
    Unrecorded { dir: String },
    #[error(
        "the metadata of this node is in {found}, not in {configured}: set metadata.log.dir={found}; it defaults to the first \
         of log.dirs"
    )]
    Metadata { found: String, configured: String },
    #[error(
        "{first} and {second} have the same directory.id: one is a copy of the other; remove the copy from log.dirs"
    )]
    Duplicate { first: String, second: String },
}

impl MetaProperties {
    /// Durably writes the cluster id and the generation into the file, unless it has them.
    ///
    /// # Errors
    /// IO errors. After a failed fsync the state of the disk is unknown.
    pub fn join(&mut self, disk: &dyn Disk, cluster: Uuid, generation: u64) -> io::Result<()> {
        let backend = self.backend().to_owned();
        self.enter(disk, cluster, generation, &backend)
    }

    /// As [`MetaProperties::join`], for a generation that may have another kind of backend.
    ///
    /// # Errors
    /// As [`MetaProperties::join`].
    pub fn enter(
        &mut self,
        disk: &dyn Disk,
        cluster: Uuid,
        generation: u64,
        backend: &str,
    ) -> io::Result<()> {
        if (self.cluster, self.generation, self.backend()) == (Some(cluster), generation, backend) {
            return Ok(());
        }
        if self.backend() != backend {
            let former: Vec<&str> = self.backends().filter(|former| *former != backend).collect();
            self.keys.insert(FORMER_BACKENDS.to_owned(), former.join(","));
        }
        self.set_log(cluster, generation, backend);
        self.write(disk, NAME)
    }

    /// The kind of the consensus backend.
    #[must_use]
    pub fn backend(&self) -> &str {
        self.keys.get(BACKEND).map_or("", String::as_str)
    }

    /// Returns true for the kind of the backend, and for that of an earlier generation of this directory.
    #[must_use]
    pub fn has_had_backend(&self, backend: &str) -> bool {
        self.backends().any(|known| known == backend)
    }

    fn backends(&self) -> impl Iterator<Item = &str> {
        let former = self.keys.get(FORMER_BACKENDS).into_iter().flat_map(|former| former.split(','));
        former.chain([self.backend()])
    }

    /// The ids and paths of the node's log directories. Files of earlier releases list none.
    pub(crate) fn siblings(&self) -> impl Iterator<Item = (DirectoryId, &str)> {
        let siblings = self.keys.iter().filter_map(|(key, path)| Some((key.strip_prefix(SIBLING)?, path)));
        siblings.filter_map(|(id, path)| Some((DirectoryId(parse_base64_id(id)?), path.as_str())))
    }

    /// Durably writes the list of the node's log directories, if it has changed.
    ///
    /// # Errors
    /// IO errors.
    pub(crate) fn record_siblings(
        &mut self,
        disk: &dyn Disk,
        all: &BTreeMap<DirectoryId, String>,
    ) -> io::Result<()> {
        let recorded: BTreeMap<DirectoryId, String> =
            self.siblings().map(|(id, path)| (id, path.to_owned())).collect();
        if recorded == *all {
            return Ok(());
        }
        self.keys.retain(|key, _| !key.starts_with(SIBLING));
        self.keys.extend(all.iter().map(|(id, path)| (format!("{SIBLING}{id}"), path.clone())));
        self.write(disk, NAME)
    }

    /// Takes the cluster, the generation and the backend of another directory of the node.
    pub(crate) fn inherit(&mut self, other: Option<&Self>) {
        let Some(other @ &Self { cluster: Some(cluster), generation, .. }) = other else { return };
        self.set_log(cluster, generation, other.backend());
    }

    fn set_log(&mut self, cluster: Uuid, generation: u64, backend: &str) {
        (self.cluster, self.generation) = (Some(cluster), generation);
        self.keys.insert(CLUSTER.to_owned(), base64_id(cluster));
        self.keys.insert(GENERATION.to_owned(), generation.to_string());
        self.keys.insert(BACKEND.to_owned(), backend.to_owned());
    }

    pub(crate) fn check_node(&self, node: NodeId) -> Result<(), MetaError> {
        let found = self.keys.get(NODE).cloned().unwrap_or_default();
        if found != node.to_string() {
            return Err(MetaError::Node { dir: self.dir.display().to_string(), found, node });
        }
        Ok(())
    }

    /// Compares the kind of the backend.
    ///
    /// # Errors
    /// [`MetaError::Backend`].
    pub fn check_backend(&self, backend: &str) -> Result<(), MetaError> {
        if self.backend() != backend {
            let (dir, found) = (self.dir.display().to_string(), self.backend().to_owned());
            return Err(MetaError::Backend { dir, found, backend: backend.to_owned() });
        }
        Ok(())
    }

    pub(crate) fn compare(&self, other: &Self) -> Result<(), MetaError> {
        let (first, second) = (other.dir.display().to_string(), self.dir.display().to_string());
        if self.directory == other.directory {
            return Err(MetaError::Duplicate { first, second });
        }
        match (self.cluster, other.cluster) {
            (Some(one), Some(another)) if one != another => Err(MetaError::Clusters { first, second }),
            _ => Ok(()),
        }
    }

    pub(crate) fn io_error(&self, error: io::Error) -> MetaError {
        MetaError::Io { dir: self.dir.display().to_string(), error }
    }

    pub(crate) fn write(&self, disk: &dyn Disk, name: &str) -> io::Result<()> {
        let mut text = String::new();
        for (key, value) in &self.keys {
            // Writing to a String does not fail.
            let _ = writeln!(text, "{key}={value}");
        }
        replace_file(disk, &self.dir.join(name), text.as_bytes())
    }
}

/// Removes the [`PREVIOUS`] copy. Called before the first partition directory is created: a lost log directory that
/// returns after that is outdated.
///
/// # Errors
/// IO errors, with the path.
pub(crate) fn remove_previous(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = dir.join(PREVIOUS);
    match disk.remove_file(&path).and_then(|()| disk.sync_dir(dir)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(io::Error::new(error.kind(), format!("{}: {error}", path.display())))
        }
        _ => Ok(()),
    }
}

/// The properties of a new directory, not written yet.
pub(crate) fn new(dir: &Path, directory: DirectoryId, node: NodeId, backend: &str) -> MetaProperties {
    let keys = [
        (VERSION, "1".to_owned()),
        (NODE, node.to_string()),
        (DIRECTORY, directory.to_string()),
        (BACKEND, backend.to_owned()),
        (GENERATION, "1".to_owned()),
    ];
    let keys = keys.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    MetaProperties { dir: dir.to_owned(), directory, cluster: None, generation: 1, keys }
}

/// Reads the file `name` of a directory; `None` if it does not exist.
pub(crate) fn read(disk: &dyn Disk, dir: &Path, name: &str) -> Result<Option<MetaProperties>, MetaError> {
    let path = dir.join(name);
    let io_error = |error| MetaError::Io { dir: path.display().to_string(), error };
    match read_file(disk, &path, FILE_BYTES_MAX) {
        Ok(bytes) => parse(dir, name, &String::from_utf8_lossy(&bytes)).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error(error)),
    }
}

fn parse(dir: &Path, name: &str, text: &str) -> Result<MetaProperties, MetaError> {
    let file = dir.join(name).display().to_string();
    let damaged = |problem: String| MetaError::Damaged { file: file.clone(), problem };
    let mut keys = BTreeMap::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (key, value) =
            line.split_once('=').ok_or_else(|| damaged(format!("'{line}' is not key=value")))?;
        keys.insert(key.trim().to_owned(), value.trim().to_owned());
    }
    match keys.get(VERSION).map(String::as_str) {
        Some("1") => {}
        Some(version) => return Err(damaged(format!("unknown version {version}"))),
        None => return Err(damaged("no version".to_owned())),
    }
    if !keys.contains_key(BACKEND) {
        return Err(MetaError::Foreign { dir: dir.display().to_string() });
    }
    let generation = keys.get(GENERATION).and_then(|text| text.parse().ok()).filter(|number| *number > 0);
    let generation = generation.ok_or_else(|| damaged(format!("{GENERATION} is not a positive number")))?;
    let id = |key: &str| {
        keys.get(key)
            .map(|text| parse_base64_id(text).ok_or_else(|| damaged(format!("{key} is not a valid id"))))
    };
    let directory = id(DIRECTORY).transpose()?.ok_or_else(|| damaged(format!("no {DIRECTORY}")))?;
    let cluster = id(CLUSTER).transpose()?;
    let (dir, directory) = (dir.to_owned(), DirectoryId(directory));
    Ok(MetaProperties { dir, directory, cluster, generation, keys })
}
