//! The file `quorate.offline-superseded` in the metadata directory: the replicas whose directories are outdated if an offline log
//! directory has them. A line has the id of that log directory, and the name of the replica.
//!
//! A name is recorded before a new replica gets it. So an outdated copy does not serve while the new one exists, or may be on an
//! offline disk.

use std::{collections::BTreeSet, io, path::Path};

use super::offline_epochs::{online, with_ids};
use crate::{
    broker::{
        node::NodeContext,
        storage::{
            layout::{checkpoints::PartitionName, partition_dirs::SUPERSEDED},
            previous_run::RunFile,
        },
    },
    ids::DirectoryId,
    log::partition_dir_name,
    runtime::{Disk, read_file, replace_file},
};

const NAME: &str = "quorate.offline-superseded";
/// About a million lines.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Records that the log directories which are offline have no valid replica with one of these names.
pub(crate) fn record<'a>(
    node: &NodeContext,
    run: &RunFile,
    names: impl Iterator<Item = &'a PartitionName>,
) -> io::Result<()> {
    let (_, online) = online(node, run);
    let offline = Vec::from_iter(with_ids(node, run).map(|(_, id)| id).filter(|id| !online.contains(id)));
    if offline.is_empty() {
        return Ok(());
    }
    let (disk, metadata_dir) = (&*node.runtime.disk, &node.config.metadata_dir);
    let mut lines = load(disk, metadata_dir)?;
    for (topic, index) in names {
        lines.extend(offline.iter().map(|id| format!("{id} {}", partition_dir_name(topic, *index))));
    }
    save(disk, metadata_dir, &lines)
}

/// Marks the outdated replicas in a log directory, if it has returned. Returns the other lines, if it has any of its own.
pub(super) fn mark(
    disk: &dyn Disk,
    metadata_dir: &Path,
    (dir, id): (&Path, DirectoryId),
) -> io::Result<Option<BTreeSet<String>>> {
    let (mut lines, prefix) = (load(disk, metadata_dir)?, format!("{id} "));
    let own = Vec::from_iter(lines.extract_if(.., |line| line.starts_with(&prefix)));
    for replica in own.iter().filter_map(|line| Some(dir.join(line.strip_prefix(&prefix)?))) {
        if disk.exists(&replica)? {
            replace_file(disk, &replica.join(SUPERSEDED), &[])?;
        }
    }
    Ok((!own.is_empty()).then_some(lines))
}

/// Replaces the lines of a log directory with marks. Must follow the replay of its WAL, which may create a replica again.
pub(crate) fn apply(disk: &dyn Disk, metadata_dir: &Path, (dir, id): (&Path, DirectoryId)) -> io::Result<()> {
    let Some(others) = mark(disk, metadata_dir, (dir, id))? else { return Ok(()) };
    // The replay syncs no directory that it creates.
    disk.sync_dir(dir)?;
    save(disk, metadata_dir, &others)
}

fn load(disk: &dyn Disk, metadata_dir: &Path) -> io::Result<BTreeSet<String>> {
    match read_file(disk, &metadata_dir.join(NAME), FILE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        read => Ok(String::from_utf8_lossy(&read?).lines().map(str::to_owned).collect()),
    }
}

fn save(disk: &dyn Disk, metadata_dir: &Path, lines: &BTreeSet<String>) -> io::Result<()> {
    let text = String::from_iter(lines.iter().flat_map(|line| [line.as_str(), "\n"]));
    replace_file(disk, &metadata_dir.join(NAME), text.as_bytes())
}
