//! The file `quorate.offline` in the metadata directory: what a log directory that has been offline brings with it when it returns.
//!
//! A line has its id, the last broker epoch that it had to store, and whether it may have lost writes. Its replicas have
//! acknowledged nothing since, so it returns with the epoch of the others, and is not taken for a backup. Lost writes are reported
//! only then, because the report concerns all replicas of the node.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use super::broker_epoch_file;
use crate::{
    broker::{node::NodeContext, storage::previous_run::RunFile},
    ids::{BrokerEpoch, DirectoryId, parse_base64_id},
    runtime::{read_file, replace_file},
};

const NAME: &str = "quorate.offline";
/// More than a thousand lines.
const FILE_BYTES_MAX: u64 = 64 << 10;

type Entries = BTreeMap<DirectoryId, (BrokerEpoch, bool)>;

pub(super) fn with_ids<'a>(
    node: &'a NodeContext,
    run: &'a RunFile,
) -> impl Iterator<Item = (&'a PathBuf, DirectoryId)> {
    let ids =
        run.previous.storage.directories.iter().copied().chain(std::iter::repeat(DirectoryId::default()));
    node.config.log_dirs.iter().zip(ids)
}

/// Returns the log directories that work, and their ids.
pub(crate) fn online(node: &NodeContext, run: &RunFile) -> (Vec<PathBuf>, Vec<DirectoryId>) {
    let works = |dir: &PathBuf| {
        !node.can_spare(dir) || node.disk.health_of(dir).is_none_or(|health| health.failure().is_none())
    };
    with_ids(node, run).filter(|(dir, _)| works(dir)).map(|(dir, id)| (dir.clone(), id)).unzip()
}

/// Records the log directories that have failed, and that `in_doubt` may have lost writes.
pub(crate) fn record(node: &NodeContext, run: &RunFile, in_doubt: Option<&Path>) -> io::Result<()> {
    let (_turn, (dirs, online)) = (run.offline_file.lock(), online(node, run));
    if dirs.len() == node.config.log_dirs.len() {
        return Ok(());
    }
    let (mut entries, last) =
        (load(node)?, broker_epoch_file::oldest(&*node.runtime.disk, &dirs).unwrap_or(BrokerEpoch(0)));
    for (dir, id) in with_ids(node, run).filter(|(_, id)| !online.contains(id)) {
        entries.entry(id).or_insert((last, false)).1 |= in_doubt == Some(dir);
    }
    save(node, &entries)
}

/// Writes a new epoch to the log directories that work.
pub(crate) fn store(node: &NodeContext, run: &RunFile, epoch: BrokerEpoch) -> io::Result<()> {
    let (dirs, _) = online(node, run);
    record(node, run, None)?;
    broker_epoch_file::store(&*node.runtime.disk, &dirs, epoch)
}

/// Gives the directories that have returned the epoch of the others, and adds their lost writes to the report of `run`.
pub(crate) fn readmit(node: &NodeContext, run: &mut RunFile) -> io::Result<()> {
    let (disk, mut entries, (dirs, online)) = (&*node.runtime.disk, load(node)?, online(node, run));
    if !online.iter().any(|id| entries.contains_key(id)) {
        return Ok(());
    }
    let current = dirs.iter().filter_map(|dir| broker_epoch_file::read(disk, dir)).max();
    for (dir, id) in dirs.iter().zip(&online) {
        let Some((last, is_in_doubt)) = entries.remove(id) else { continue };
        run.mark_wal_opened(disk, is_in_doubt)?;
        if let Some(current) = current.filter(|_| broker_epoch_file::read(disk, dir) >= Some(last)) {
            broker_epoch_file::store(disk, std::slice::from_ref(dir), current)?;
        }
    }
    save(node, &entries)
}

fn load(node: &NodeContext) -> io::Result<Entries> {
    let bytes = match read_file(&*node.runtime.disk, &node.config.metadata_dir.join(NAME), FILE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    let parse = |line: &str| {
        let mut fields = line.split_ascii_whitespace();
        let (id, epoch) = (parse_base64_id(fields.next()?)?, fields.next()?.parse().ok()?);
        Some((DirectoryId(id), (BrokerEpoch(epoch), fields.next() != Some("false"))))
    };
    Ok(String::from_utf8_lossy(&bytes).lines().filter_map(parse).collect())
}

fn save(node: &NodeContext, entries: &Entries) -> io::Result<()> {
    let lines = Vec::from_iter(
        entries.iter().map(|(id, (epoch, is_in_doubt))| format!("{id} {epoch} {is_in_doubt}\n")),
    );
    replace_file(&*node.runtime.disk, &node.config.metadata_dir.join(NAME), lines.concat().as_bytes())
}
