//! The data directory of `quorate dev`, its lock and the description of its cluster.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use quorate_client::terminal::plural::plural;
use quorate_consensus::runtime::RealDisk;
use quorate_core::{
    broker::storage::generation_file,
    metadata::generation::{Generation, is_backend_name},
};
use rustix::fs::{FlockOperation, flock};
use thiserror::Error;

use super::plan::{log_dir, node_dir};
use crate::config::properties;

const DESCRIPTION: &str = "dev.properties";
const LOCK: &str = "dev.lock";

/// The description of the cluster in the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterSpec {
    /// The number of nodes.
    pub(crate) nodes: u16,
    /// The value of `consensus` at the first start.
    pub(crate) consensus: String,
    /// The first port.
    pub(crate) port: u16,
    pub(crate) secure: bool,
}

/// The cluster that the command line requests; `None` for what it does not specify.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestedSpec {
    pub(crate) nodes: Option<u16>,
    pub(crate) consensus: Option<String>,
    pub(crate) port: Option<u16>,
    /// Without `--secure`, a secured cluster remains secured.
    pub(crate) secure: bool,
}

#[derive(Debug, Error)]
pub(crate) enum DataDirError {
    /// It contains another cluster than the requested one.
    #[error(
        "{path} contains {existing}, not {requested}: omit the flag to start the existing cluster, choose another directory \
         with --data-dir, or delete this one"
    )]
    Mismatch { path: String, existing: String, requested: String },
    /// It was not created by `quorate dev`.
    #[error(
        "{0} is not empty and was not created by 'quorate dev': choose another directory with --data-dir"
    )]
    Foreign(String),
    /// Its description is invalid.
    #[error("invalid {0}: delete the directory to start a new cluster")]
    Damaged(String),
    /// Another `quorate dev` uses it.
    #[error("another 'quorate dev' is running in {0}: stop it, or choose another directory with --data-dir")]
    InUse(String),
    #[error("{path}: {error}")]
    System { path: String, error: io::Error },
}

/// A data directory, locked while the value exists.
#[derive(Debug)]
pub(crate) struct DataDir {
    /// Absolute.
    pub(crate) path: PathBuf,
    pub(crate) spec: ClusterSpec,
    _lock: fs::File,
}

impl DataDir {
    /// Creates the directory if it is missing, locks it, and determines the cluster to run. Writes nothing into
    /// a directory of something else.
    ///
    /// # Errors
    /// [`DataDirError`].
    pub(crate) fn open(path: &Path, requested: &RequestedSpec) -> Result<Self, DataDirError> {
        let system = |error| DataDirError::System { path: path.display().to_string(), error };
        fs::create_dir_all(path).map_err(system)?;
        let path = fs::canonicalize(path).map_err(system)?;
        let shown = path.display().to_string();
        let description = path.join(DESCRIPTION);
        let spec = match fs::read_to_string(&description) {
            Ok(text) => {
                let existing =
                    parse(&text).ok_or_else(|| DataDirError::Damaged(description.display().to_string()))?;
                let records = (1..=existing.nodes).filter_map(|node| record(&path, node));
                let latest = records.max_by_key(|record| record.number).map(|record| record.backend);
                merge(&shown, existing, latest, requested)?
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                check_empty(&path).map_err(system)?.map_or(Ok(()), Err)?;
                ClusterSpec {
                    nodes: requested.nodes.unwrap_or(1),
                    consensus: requested.consensus.clone().unwrap_or_else(|| "raftrs".to_owned()),
                    port: requested.port.unwrap_or(9092),
                    secure: requested.secure,
                }
            }
            Err(error) => return Err(system(error)),
        };
        let lock = fs::File::create(path.join(LOCK)).map_err(system)?;
        if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
            return Err(DataDirError::InUse(shown));
        }
        Ok(Self { path, spec, _lock: lock })
    }

    /// Writes the description of the cluster, so that no other cluster is started in the directory later.
    ///
    /// # Errors
    /// If it cannot be written.
    pub(crate) fn save(&self) -> io::Result<()> {
        let ClusterSpec { nodes, consensus, port, secure } = &self.spec;
        let text = format!(
            "# The cluster of 'quorate dev' in this directory, with its first backend. Another number of nodes needs another directory.\n\
             nodes={nodes}\nconsensus={consensus}\nport={port}\nsecure={secure}\n"
        );
        let new = self.path.join("dev.properties.new");
        fs::write(&new, text)?;
        fs::rename(new, self.path.join(DESCRIPTION))
    }
}

/// The record of a node that has switched its backend. The node itself reports one that cannot be read.
pub(crate) fn record(path: &Path, node: u16) -> Option<Generation> {
    let record = generation_file::load(&RealDisk, &log_dir(&node_dir(path, node))).ok()?;
    record.filter(|record| is_backend_name(&record.backend))
}

/// The cluster to run: the existing one, on another port if requested. The command line may name its first backend, or the
/// one that it has `switched` to.
fn merge(
    path: &str,
    existing: ClusterSpec,
    switched: Option<String>,
    requested: &RequestedSpec,
) -> Result<ClusterSpec, DataDirError> {
    let mismatch =
        |existing, requested| DataDirError::Mismatch { path: path.to_owned(), existing, requested };
    if let Some(nodes) = requested.nodes.filter(|nodes| *nodes != existing.nodes) {
        return Err(mismatch(plural(existing.nodes, "node"), nodes.to_string()));
    }
    let consensus = requested
        .consensus
        .clone()
        .filter(|name| Some(name) != switched.as_ref())
        .unwrap_or_else(|| existing.consensus.clone());
    // The plugin's file may have moved. The nodes check the name of the plugin in their log directories.
    let is_plugin = |name: &str| name.starts_with("plugin:");
    if consensus != existing.consensus && !(is_plugin(&consensus) && is_plugin(&existing.consensus)) {
        let requested =
            format!("on {consensus} ('quorate consensus switch' changes the backend while it runs)");
        return Err(mismatch(format!("a cluster on {}", switched.unwrap_or(existing.consensus)), requested));
    }
    if requested.secure && !existing.secure {
        return Err(mismatch("an open cluster".to_owned(), "a secured one".to_owned()));
    }
    Ok(ClusterSpec { port: requested.port.unwrap_or(existing.port), consensus, ..existing })
}

fn parse(text: &str) -> Option<ClusterSpec> {
    let properties = properties::read(text).ok()?;
    let value = |key: &str| properties.iter().find(|property| property.key == key).map(|p| p.value.clone());
    Some(ClusterSpec {
        nodes: value("nodes")?.parse().ok().filter(|nodes| (1..=15).contains(nodes))?,
        consensus: value("consensus")?,
        port: value("port")?.parse().ok()?,
        secure: value("secure").map_or(Ok(false), |secure| secure.parse()).ok()?,
    })
}

/// Returns an error if the directory contains anything but the lock.
fn check_empty(path: &Path) -> io::Result<Option<DataDirError>> {
    for entry in fs::read_dir(path)? {
        if entry?.file_name() != LOCK {
            return Ok(Some(DataDirError::Foreign(path.display().to_string())));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(nodes: Option<u16>, consensus: Option<&str>) -> RequestedSpec {
        RequestedSpec { nodes, consensus: consensus.map(str::to_owned), port: None, secure: false }
    }

    fn created(nodes: u16, consensus: &str) -> tempfile::TempDir {
        let parent = tempfile::tempdir().unwrap();
        let dir = DataDir::open(&parent.path().join("d"), &requested(Some(nodes), Some(consensus))).unwrap();
        dir.save().unwrap();
        parent
    }

    #[test]
    fn a_new_directory_contains_one_node_on_raftrs_by_default() {
        let parent = tempfile::tempdir().unwrap();
        let dir = DataDir::open(&parent.path().join("d"), &RequestedSpec::default()).unwrap();
        assert_eq!(
            dir.spec,
            ClusterSpec { nodes: 1, consensus: "raftrs".to_owned(), port: 9092, secure: false }
        );
        assert!(dir.path.is_absolute());
    }

    #[test]
    fn another_number_of_nodes_or_another_backend_is_an_error_with_the_remedy() {
        let parent = created(3, "raftrs");
        let path = parent.path().join("d");
        for (requested, reason) in [
            (RequestedSpec { secure: true, ..RequestedSpec::default() }, "contains an open cluster"),
            (requested(Some(5), None), "contains 3 nodes, not 5"),
            (requested(Some(3), Some("etcd")), "contains a cluster on raftrs, not on etcd"),
            (requested(None, Some("plugin:/x.so")), "contains a cluster on raftrs, not on plugin:/x.so"),
        ] {
            let error = DataDir::open(&path, &requested).unwrap_err().to_string();
            assert!(error.contains(reason) && error.contains("--data-dir"), "{error}");
        }
        assert_eq!(DataDir::open(&path, &RequestedSpec::default()).unwrap().spec.nodes, 3);
    }

    #[test]
    fn the_file_of_a_plugin_may_have_moved() {
        let parent = created(1, "plugin:/old/x.so");
        let dir =
            DataDir::open(&parent.path().join("d"), &requested(None, Some("plugin:/new/x.so"))).unwrap();
        assert_eq!(dir.spec.consensus, "plugin:/new/x.so");
    }

    #[test]
    fn a_directory_is_locked_while_in_use() {
        let parent = created(1, "raftrs");
        let path = parent.path().join("d");
        let first = DataDir::open(&path, &RequestedSpec::default()).unwrap();
        let error = DataDir::open(&path, &RequestedSpec::default()).unwrap_err();
        assert!(matches!(error, DataDirError::InUse(_)), "{error}");
        drop(first);
        assert!(DataDir::open(&path, &RequestedSpec::default()).is_ok());
    }

    #[test]
    fn a_directory_of_something_else_is_an_error() {
        let parent = tempfile::tempdir().unwrap();
        fs::write(parent.path().join("thesis.txt"), "").unwrap();
        let error = DataDir::open(parent.path(), &RequestedSpec::default()).unwrap_err();
        assert!(matches!(error, DataDirError::Foreign(_)), "{error}");
        fs::remove_file(parent.path().join("thesis.txt")).unwrap();
        fs::write(parent.path().join(DESCRIPTION), "nodes=many").unwrap();
        let error = DataDir::open(parent.path(), &RequestedSpec::default()).unwrap_err();
        assert!(matches!(error, DataDirError::Damaged(_)), "{error}");
    }
}
