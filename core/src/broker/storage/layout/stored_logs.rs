//! Lists the logs in log directories, strays included, without opening them.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::strays;
use crate::{
    ids::PartitionId,
    log::{parse_partition_dir_name, read_leader_epoch, read_topic_id},
    metadata::lost_topics::StoredLog,
    runtime::{Disk, Runtime},
};

/// Passes over a log directory in which a running node renames directories.
const PASSES_MAX: usize = 5;

/// Returns the logs of a stopped node. A log directory that does not exist has none.
///
/// # Errors
/// IO errors, with the path.
pub fn stored_logs(runtime: &Runtime, log_dirs: &[PathBuf]) -> io::Result<Vec<StoredLog>> {
    let mut logs = Vec::new();
    for dir in log_dirs {
        logs.extend(list(&*runtime.disk, dir, &[])?.into_iter().map(|(log, _)| log));
    }
    Ok(logs)
}

/// Returns the logs of `topics`, or of all topics if none is named, with their paths.
pub(crate) fn list(disk: &dyn Disk, dir: &Path, topics: &[String]) -> io::Result<Vec<(StoredLog, PathBuf)>> {
    let names = || {
        let mut names = match disk.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            names => names.map_err(|error| at(dir, &error))?,
        };
        // The name of a stray may have only the beginning of its topic's.
        let is_selected = |topic: &str| topics.is_empty() || topics.iter().any(|one| one.starts_with(topic));
        names.retain(|name| parse(name).is_some_and(|(topic, ..)| is_selected(topic)));
        names.sort_unstable();
        io::Result::Ok(names)
    };
    let mut listed = names()?;
    for _ in 0..PASSES_MAX {
        let mut logs = Vec::new();
        for name in &listed {
            let path = dir.join(name);
            let log = read(disk, &path, name).map_err(|error| at(&path, &error))?;
            logs.extend(
                log.filter(|log| topics.is_empty() || topics.contains(&log.topic)).map(|log| (log, path)),
            );
        }
        // A directory that was renamed meanwhile would be missing under both names.
        let before = std::mem::replace(&mut listed, names()?);
        if before == listed {
            return Ok(logs);
        }
    }
    Err(at(dir, &io::Error::other("its partition directories are changing: retry")))
}

/// Returns the topic and the index in the name of a directory, and whether it is a stray.
fn parse(name: &str) -> Option<(&str, i32, bool)> {
    let stray = || strays::parse_name(name).map(|(topic, index)| (topic, index, true));
    parse_partition_dir_name(name).map(|(topic, index)| (topic, index, false)).or_else(stray)
}

/// `None` for a directory without a topic id.
fn read(disk: &dyn Disk, path: &Path, name: &str) -> io::Result<Option<StoredLog>> {
    let Some((topic, index, is_stray)) = parse(name) else { return Ok(None) };
    let Some(id) = read_topic_id(disk, path)? else { return Ok(None) };
    let whole = is_stray.then(|| strays::read_topic_name(disk, path, topic)).flatten();
    let epoch = read_leader_epoch(disk, path).map_or(0, |epoch| epoch.0);
    Ok(Some(StoredLog::new(
        whole.as_deref().unwrap_or(topic),
        PartitionId { topic: id, index },
        epoch,
        is_stray,
    )))
}

/// Adds the path to every error, unlike `partition_dirs::with_path`, which keeps the code of an error of the disk.
fn at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
