//! The stray directories of a log directory. One becomes a replica's directory again when its partition is adopted.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;

use super::log_start_copy::checksum;
use crate::{
    ids::{Offset, PartitionId},
    log::{
        STRAY, parse_partition_dir_name, parse_renamed_dir_name, partition_dir_name, read_leader_epoch,
        read_topic_id,
    },
    runtime::{Disk, Open, read_file, replace_file},
};

/// The file with the name of a topic that is too long for the name of a stray.
const TOPIC_NAME: &str = "topic-name";
/// More than the longest name of a topic.
const TOPIC_NAME_BYTES_MAX: u64 = 256;

/// The file with the log start offset, which the checkpoints lose when a directory becomes a stray.
const LOG_START: &str = "log-start-offset";
/// A file of its own, because earlier releases parse all of [`LOG_START`] as a number.
const LOG_START_CHECKSUM: &str = "log-start-offset.crc";

/// The paths of the strays by partition, so that the placement of a replica needs no access to the disk.
#[derive(Default)]
pub(crate) struct Strays(Mutex<BTreeMap<PartitionId, BTreeSet<PathBuf>>>);

impl Strays {
    /// Adds a directory if it is a stray with a readable topic id.
    pub(crate) fn add(&self, disk: &dyn Disk, path: &Path) {
        if let Some((_, index)) = path.file_name().and_then(|name| parse_name(name.to_str()?))
            && let Ok(Some(topic)) = read_topic_id(disk, path)
        {
            self.insert(PartitionId { topic, index }, path.to_owned());
        }
    }

    pub(crate) fn insert(&self, partition: PartitionId, path: PathBuf) {
        self.0.lock().entry(partition).or_default().insert(path);
    }

    pub(crate) fn remove(&self, partition: PartitionId, path: &Path) {
        let mut strays = self.0.lock();
        if strays.get_mut(&partition).is_some_and(|paths| paths.remove(path) && paths.is_empty()) {
            strays.remove(&partition);
        }
    }

    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        self.0.lock().contains_key(&partition)
    }

    /// Returns the strays of a partition, each with a rank that grows with its log. Forgets those that an operator has removed.
    pub(crate) fn ranked(
        &self,
        disk: &dyn Disk,
        partition: PartitionId,
    ) -> io::Result<Vec<(impl Ord + use<>, PathBuf)>> {
        let paths = self.0.lock().get(&partition).cloned().unwrap_or_default();
        let mut ranked = Vec::new();
        for path in paths {
            if read_topic_id(disk, &path)? != Some(partition.topic) {
                self.remove(partition, &path);
                continue;
            }
            // The names of segments are their base offsets, with leading zeros.
            let last = disk.list(&path)?.into_iter().filter(|name| name.ends_with(".log")).max();
            let bytes =
                last.as_ref().map(|last| disk.open(&path.join(last), Open::Read)?.len()).transpose()?;
            ranked.push(((read_leader_epoch(disk, &path), last, bytes), path));
        }
        Ok(ranked)
    }
}

/// Parses topic and index in the name of a stray.
pub(crate) fn parse_name(name: &str) -> Option<(&str, i32)> {
    parse_renamed_dir_name(name, STRAY).map(|(topic, index, _)| (topic, index))
}

/// Stores the name of the topic in `dir`, if its new path `stray` lacks a part of it.
pub(crate) fn keep_topic_name(disk: &dyn Disk, dir: &Path, stray: &Path, topic: &str) -> io::Result<()> {
    match stray.file_name().and_then(|name| parse_name(name.to_str()?)) {
        Some((kept, _)) if kept != topic => replace_file(disk, &dir.join(TOPIC_NAME), topic.as_bytes()),
        _ => Ok(()),
    }
}

/// Reads the name that [`keep_topic_name`] has stored, if it is a legal one that begins with `start`.
pub(crate) fn read_topic_name(disk: &dyn Disk, stray: &Path, start: &str) -> Option<String> {
    let name =
        String::from_utf8(read_file(disk, &stray.join(TOPIC_NAME), TOPIC_NAME_BYTES_MAX).ok()?).ok()?;
    (name.starts_with(start) && parse_partition_dir_name(&partition_dir_name(&name, 0)).is_some())
        .then_some(name)
}

/// Stores the log start offset in `dir`, so that an adoption returns no record that DeleteRecords has removed.
pub(crate) fn keep_log_start(disk: &dyn Disk, dir: &Path, start: Offset) -> io::Result<()> {
    let offset = start.0.to_string();
    replace_file(disk, &dir.join(LOG_START_CHECKSUM), checksum(&offset).as_bytes())?;
    replace_file(disk, &dir.join(LOG_START), offset.as_bytes())
}

/// Reads the offset that [`keep_log_start`] has stored, unless it is damaged. Earlier releases wrote no checksum.
pub(crate) fn read_log_start(disk: &dyn Disk, dir: &Path) -> Option<Offset> {
    let bytes = read_file(disk, &dir.join(LOG_START), 32).ok()?;
    let text = str::from_utf8(&bytes).ok()?;
    let stored = read_file(disk, &dir.join(LOG_START_CHECKSUM), 32).ok();
    text.parse().ok().filter(|_| stored.is_none_or(|sum| sum == checksum(text).as_bytes())).map(Offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{Clock, Rng, simulated::SimulatedDisk};

    #[test]
    fn a_log_start_with_a_wrong_digit_is_not_used() {
        let (disk, dir) = (SimulatedDisk::new(Clock::system(), Rng::seeded(1)), Path::new("/"));
        let path = dir.join(LOG_START);
        replace_file(&disk, &path, b"100").unwrap();
        assert_eq!(read_log_start(&disk, dir), Some(Offset(100)), "the file of an earlier release");
        keep_log_start(&disk, dir, Offset(150)).unwrap();
        assert_eq!(read_file(&disk, &path, 32).unwrap(), b"150", "an earlier release reads it");
        assert_eq!(read_log_start(&disk, dir), Some(Offset(150)));
        replace_file(&disk, &path, b"950").unwrap();
        assert_eq!(read_log_start(&disk, dir), None);
    }
}
