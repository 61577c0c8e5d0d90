//! The directory of a partition. It is created with the first batch, and becomes durable with the first sync.
//!
//! As in Kafka, it has the name of the topic and its `partition.metadata` has the topic id, so that a topic that was
//! deleted and created again never gets the records of the old one.

use std::{
    io::{self, IoSlice},
    path::Path,
};

use super::{LeaderEpochCache, Log, epoch_recovery::EPOCH_BYTES_MAX, leader_epoch_cache::EPOCH_FILE};
use crate::{
    ids::{LeaderEpoch, TopicId, base64_id, parse_base64_id},
    runtime::{Disk, Open, read_file},
};

pub const PARTITION_METADATA: &str = "partition.metadata";
/// Kafka's file has two short lines.
const METADATA_BYTES_MAX: u64 = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirState {
    Missing(TopicId),
    /// The directory exists, and its `partition.metadata` could not be written.
    WithoutMetadata(TopicId),
    /// A power cut may remove the directory or its `partition.metadata`.
    Unsynced,
    Synced,
}

impl Log {
    /// Returns false for a new log that has written nothing.
    #[must_use]
    pub fn has_dir(&self) -> bool {
        !matches!(self.dir_state, DirState::Missing(_))
    }

    /// Returns whether the directory survives a power cut. Only then may the checkpoints list the log.
    #[must_use]
    pub fn is_dir_synced(&self) -> bool {
        self.dir_state == DirState::Synced
    }

    /// Creates the directory of a new log, without a sync.
    pub(crate) fn create_dir(&mut self) -> io::Result<()> {
        let (disk, dir) = (&*self.files.disk, &self.files.dir);
        if let DirState::Missing(topic) = self.dir_state {
            if disk.exists(dir)? {
                let problem =
                    "the directory has appeared while the node was running: restart the node to load it";
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, problem));
            }
            disk.create_dir_all(dir)?;
            self.dir_state = DirState::WithoutMetadata(topic);
        }
        if let DirState::WithoutMetadata(topic) = self.dir_state {
            write_topic_id(disk, dir, topic)?;
            self.dir_state = DirState::Unsynced;
        }
        Ok(())
    }
}

/// The topic id in a directory's `partition.metadata`; `None` if the file is missing or damaged.
///
/// # Errors
/// IO errors. The directory may belong to any topic then.
pub fn read_topic_id(disk: &dyn Disk, dir: &Path) -> io::Result<Option<TopicId>> {
    use io::ErrorKind::{FileTooLarge, NotADirectory, NotFound};
    let content = match read_file(disk, &dir.join(PARTITION_METADATA), METADATA_BYTES_MAX) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | FileTooLarge) => return Ok(None),
        content => content?,
    };
    let text = String::from_utf8(content).unwrap_or_default();
    let id = text.lines().find_map(|line| line.strip_prefix("topic_id: "));
    Ok(id.and_then(|id| parse_base64_id(id.trim())).map(TopicId))
}

/// The last leader epoch in the checkpoint of a log that is not open; `None` if that file cannot be read. The log may have
/// batches of later epochs.
pub(crate) fn read_leader_epoch(disk: &dyn Disk, dir: &Path) -> Option<LeaderEpoch> {
    let text = String::from_utf8(read_file(disk, &dir.join(EPOCH_FILE), EPOCH_BYTES_MAX).ok()?).ok()?;
    Some(LeaderEpochCache::decode(&text).ok()?.latest()?.epoch)
}

/// Writes `partition.metadata`, without a sync.
pub(super) fn write_topic_id(disk: &dyn Disk, dir: &Path, topic: TopicId) -> io::Result<()> {
    let content = format!("version: 0\ntopic_id: {}\n", base64_id(topic.0));
    let file = disk.open(&dir.join(PARTITION_METADATA), Open::Write)?;
    file.write_at(&mut [IoSlice::new(content.as_bytes())], 0)?;
    if file.len()? > content.len() as u64 { file.set_len(content.len() as u64) } else { Ok(()) }
}

/// Syncs the topic id of a new directory, and its name in the log directory.
pub(super) fn sync_new_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    sync_topic_id(disk, dir)?;
    dir.parent().map_or(Ok(()), |parent| disk.sync_dir(parent))
}

pub(super) fn sync_topic_id(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    match disk.open(&dir.join(PARTITION_METADATA), Open::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        file => file?.sync_now(),
    }
}
