//! Replays the WAL entries of one log into its segments. It never shortens a file, and writes only bytes that differ.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    WalOptions,
    epoch::{read_wal_epoch, write_wal_epoch},
    format::{BLOCK_HEADER_BYTES, EntryHeader, Header, Location},
    open::FILE_BYTES_MAX,
};
use crate::{
    ids::{Offset, PartitionId},
    log::{
        PageCache,
        file_names::{FileKind, file_path, parse_file_name},
        partition_dir::{PARTITION_METADATA, read_topic_id, sync_new_dir, write_topic_id},
        partition_dir_name,
    },
    runtime::{Disk, Open, is_path_error, read_file, replace_file},
};

/// Ends the name of a file with the entries of one partition that could not be replayed.
pub(super) const DEFERRED_SUFFIX: &str = ".deferred.wal";

/// The result of the replay for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replayed {
    /// The log was synced up to this offset. A shorter one is damaged.
    UpTo(Offset),
    /// The partition's files are missing or denied, and may lack synced records. The loader or the next start replays the
    /// entries from `file`; the log must not be opened while it exists.
    Deferred { topic: Arc<str>, file: PathBuf, reason: String },
}

/// The directory of a log that is not open.
#[derive(Clone, Copy)]
pub(crate) struct ReplayTarget<'a> {
    pub(crate) disk: &'a dyn Disk,
    pub(crate) dir: &'a Path,
    /// The opposite of [`WalOptions::is_checkpointed`].
    pub(crate) is_new_dir: bool,
    /// See [`WalOptions::rewrite`].
    pub(crate) rewrite: bool,
}

impl ReplayTarget<'_> {
    /// Repeats the replay of a [`Replayed::Deferred`] file, and removes it. Returns the end offset of its last entry that is not void.
    pub(crate) fn replay_deferred(self, file: &Path) -> io::Result<Option<Offset>> {
        let content = read_file(self.disk, file, FILE_BYTES_MAX)?;
        let mut log = None;
        let damage = Header::decode(&content).and_then(|header| {
            header.scan(&content, |entry, batches| {
                log.get_or_insert_with(|| LogEntries::new(&entry)).push(entry.location, batches);
            })
        });
        let log = log.filter(|_| damage.is_none()).ok_or(io::ErrorKind::InvalidData)?;
        let end = log.write_segments(self, true)?;
        self.remove_deferred(file)?;
        Ok(end)
    }

    fn remove_deferred(self, file: &Path) -> io::Result<()> {
        self.disk.sync_dir(self.dir)?;
        sync_new_dir(self.disk, self.dir)?;
        self.disk.remove_file(file)?;
        file.parent().map_or(Ok(()), |log_dir| self.disk.sync_dir(log_dir))
    }
}

/// The entries of one log.
pub(super) struct LogEntries {
    partition: PartitionId,
    topic: Arc<str>,
    /// Consecutive entries are merged.
    ranges: Vec<(Location, Vec<u8>)>,
}

impl LogEntries {
    pub(super) fn new(first: &EntryHeader<'_>) -> Self {
        Self { partition: first.partition, topic: first.topic.into(), ranges: Vec::new() }
    }

    pub(super) fn push(&mut self, location: Location, batches: &[u8]) {
        match self.ranges.last_mut() {
            Some((last, bytes))
                if (last.epoch, last.base) == (location.epoch, location.base)
                    && last.position as usize + bytes.len() == location.position as usize =>
            {
                last.end = location.end;
                bytes.extend_from_slice(batches);
            }
            _ => self.ranges.push((location, batches.to_vec())),
        }
    }

    /// Returns `None` if no entry applies to the log.
    pub(super) fn replay(mut self, options: &WalOptions<'_>) -> io::Result<Option<Replayed>> {
        self.ranges.sort_by_key(|(location, _)| *location);
        let PartitionId { topic, index } = self.partition;
        let dir = options.dir.join(partition_dir_name(&self.topic, index));
        let file = options.dir.join(format!("{}.{index}{DEFERRED_SUFFIX}", topic.0.simple()));
        let was_deferred = options.disk.exists(&file)?;
        let is_new_dir = !(options.is_checkpointed)(&self.topic, index);
        let target = ReplayTarget { disk: &*options.disk, dir: &dir, is_new_dir, rewrite: options.rewrite };
        match self.write_segments(target, was_deferred) {
            Ok(end) => {
                if was_deferred {
                    target.remove_deferred(&file)?;
                }
                Ok(end.map(Replayed::UpTo))
            }
            Err(error) if !is_path_error(&error) => Err(error),
            Err(error) if was_deferred || options.rewrite || options.page_cache == PageCache::Lost => {
                replace_file(&*options.disk, &file, &self.encode(options))?;
                let reason =
                    format!("the write-ahead log cannot be replayed into {}: {error}", dir.display());
                Ok(Some(Replayed::Deferred { topic: self.topic, file, reason }))
            }
            // The page cache has all bytes of the segments, wherever they are now.
            Err(_) => Ok(None),
        }
    }

    /// Returns the end offset of the last entry that is not void. With `sync`, the segments are synced.
    fn write_segments(&self, target: ReplayTarget<'_>, sync: bool) -> io::Result<Option<Offset>> {
        let ReplayTarget { disk, dir, rewrite, .. } = target;
        self.restore_dir(target)?;
        let stored = read_wal_epoch(disk, dir)?;
        let epoch = self.ranges.iter().map(|(location, _)| location.epoch).fold(stored, i64::max);
        if epoch > stored {
            write_wal_epoch(disk, dir, epoch)?;
        }
        let files = disk.list(dir)?.into_iter().filter_map(|name| parse_file_name(&name));
        let first_segment = files.filter(|(_, kind)| *kind == FileKind::Log).map(|(base, _)| base).min();
        let mut end = None;
        for (location, bytes) in self.ranges.iter().filter(|(location, _)| location.epoch == epoch) {
            end = end.max(Some(location.end));
            let (path, position) =
                (file_path(dir, location.base, FileKind::Log), u64::from(location.position));
            // Retention has deleted the segment, or it is lost: recovery reports that as damage.
            if Some(location.base) < first_segment || (position > 0 && !disk.exists(&path)?) {
                continue;
            }
            let segment = disk.open(&path, Open::Write)?;
            let mut found = vec![0; bytes.len()];
            let is_intact = segment.read_at(&mut found, position)? == bytes.len() && found == *bytes;
            if !is_intact || rewrite {
                segment.write_at(&mut [IoSlice::new(bytes)], position)?;
            }
            if sync {
                segment.sync_now()?;
            }
        }
        Ok(end)
    }

    /// Creates the directory of a new partition again if a power cut has removed it, or its topic id.
    fn restore_dir(&self, target: ReplayTarget<'_>) -> io::Result<()> {
        let ReplayTarget { disk, dir, is_new_dir, rewrite } = target;
        let has_first_batch =
            self.ranges.first().is_some_and(|(first, _)| first.base == Offset(0) && first.position == 0);
        let problem = match read_topic_id(disk, dir)? {
            Some(found) if found == self.partition.topic => {
                let is_suspect = rewrite && is_new_dir;
                return if is_suspect { write_topic_id(disk, dir, found) } else { Ok(()) };
            }
            Some(found) => format!("it belongs to topic id {found}"),
            None if has_first_batch && is_new_dir => {
                disk.create_dir_all(dir)?;
                return write_topic_id(disk, dir, self.partition.topic);
            }
            None => format!("the directory or its {PARTITION_METADATA} is missing or damaged"),
        };
        Err(io::Error::new(io::ErrorKind::InvalidData, problem))
    }

    /// Returns a WAL file with these entries.
    fn encode(&self, options: &WalOptions<'_>) -> Vec<u8> {
        let mut block = vec![0; BLOCK_HEADER_BYTES];
        for (location, bytes) in &self.ranges {
            let entry = EntryHeader { partition: self.partition, topic: &self.topic, location: *location };
            entry.encode(bytes.len(), &mut block);
            block.extend_from_slice(bytes);
        }
        let header = Header { directory: options.directory, salt: options.rng.next_u64(), file_bytes: 0 };
        header.seal_block(&mut block);
        // A valid block after the entries shows that they are damaged, not torn.
        let mut last = vec![0; BLOCK_HEADER_BYTES];
        header.seal_block(&mut last);
        [header.encode(), block, last].concat()
    }
}
