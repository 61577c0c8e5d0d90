//! Group commit: writes the entries of many logs as one block, and syncs it.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    sync::Arc,
};

use super::{
    WalAppend, WalNumber, WalReleases,
    format::{ALIGNMENT, BLOCK_HEADER_BYTES, EntryHeader, Header},
};
use crate::{
    ids::{Offset, PartitionId},
    log::{SyncPoint, partition_dir_name},
    runtime::{DiskFile, ErrorClass},
};

/// Limits the buffer, and the time that the first entry of a block waits for the others.
const BLOCK_BYTES_MAX: usize = 4 << 20;

/// A file grows by zeros ahead of its blocks: the sync of a file that has grown also commits the file system's journal.
const GROWTH_BYTES: u64 = 256 << 10;

/// The write-back of a segment starts whenever it has grown by this size. The fsyncs of the WAL would otherwise wait behind
/// the content of a whole WAL file at once.
pub(super) const EARLY_WRITE_BACK_BYTES: u32 = 256 << 10;

/// Limits the descriptors and the time that one block takes for them. The next write-back of a segment covers a skipped one.
const EARLY_WRITE_BACKS_MAX: usize = 16;

/// The writer of the active WAL file. One block is in flight at a time.
pub struct WalWriter {
    /// `None` until the replayed entries are written back, and after a write without space.
    active: Option<ActiveFile>,
    number: WalNumber,
    /// The logs with entries in the active file.
    dirty: BTreeMap<PartitionId, DirtyLogFiles>,
    block: Vec<u8>,
    /// Segments with an entry in the block, and the length up to which their write-back starts.
    early_write_backs: Vec<(Arc<dyn DiskFile>, u32)>,
    file_bytes_max: u64,
    releases: Arc<WalReleases>,
}

pub(super) struct ActiveFile {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) header: Header,
    /// The position of the next block.
    pub(super) position: u64,
}

/// The files of a log that the write-back has to sync.
pub(super) struct DirtyLogFiles {
    pub(super) dir_name: String,
    /// The base offset of the first segment with an entry.
    pub(super) first_segment: Offset,
    pub(super) is_new_dir: bool,
    /// All segments with an entry stay open until they are synced.
    pub(super) is_pinned: bool,
}

/// The entries of a block are not durable.
#[derive(Debug)]
pub enum CommitError {
    /// The WAL or its disk is full. The segments can be synced instead.
    NoSpace,
    /// The disk failed: do not retry.
    Failed(io::Error),
}

impl ActiveFile {
    fn write(&self, bytes: &[u8], position: u64) -> Result<(), CommitError> {
        self.file.write_at(&mut [IoSlice::new(bytes)], position).map_err(|error| {
            match ErrorClass::of(&error) {
                ErrorClass::NoSpace => CommitError::NoSpace,
                _ => CommitError::Failed(error),
            }
        })
    }
}

impl WalWriter {
    pub(super) fn new(file_bytes_max: u64, releases: Arc<WalReleases>) -> Self {
        Self {
            active: None,
            number: WalNumber::REPLAYED.next(),
            dirty: BTreeMap::new(),
            block: vec![0; BLOCK_HEADER_BYTES],
            early_write_backs: Vec::new(),
            file_bytes_max,
            releases,
        }
    }

    /// The number of the active file; `None` if the WAL takes no entries at present.
    #[must_use]
    pub fn number(&self) -> Option<WalNumber> {
        self.active.as_ref().filter(|active| active.position < self.file_bytes_max).map(|_| self.number)
    }

    /// Returns whether the block should be committed before further entries are added.
    #[must_use]
    pub fn is_block_full(&self) -> bool {
        self.block.len() >= BLOCK_BYTES_MAX
    }

    /// Copies the batches of `append` from their segment into the block. Returns the point for
    /// [`Log::finish_wal_append`](crate::log::Log); `None` if they cannot be read, for example after a truncation.
    pub fn add(&mut self, partition: PartitionId, topic: &str, append: &WalAppend) -> Option<SyncPoint> {
        let WalAppend { location, ref region, is_new_dir, is_pinned, point } = *append;
        let entry_start = self.block.len();
        EntryHeader { partition, topic, location }.encode(region.length, &mut self.block);
        let batches_start = self.block.len();
        self.block.resize(batches_start + region.length, 0);
        let batches = self.block.get_mut(batches_start..).unwrap_or_default();
        if region.file.read_at(batches, region.position).ok() != Some(region.length) {
            self.block.truncate(entry_start);
            return None;
        }
        let dirty = self.dirty.entry(partition).or_insert_with(|| DirtyLogFiles {
            dir_name: partition_dir_name(topic, partition.index),
            first_segment: location.base,
            is_new_dir,
            is_pinned,
        });
        dirty.is_pinned &= is_pinned;
        dirty.first_segment = dirty.first_segment.min(location.base);
        // Whole steps only: appends never change a page that is being written.
        let len =
            (location.position + region.length as u32) / EARLY_WRITE_BACK_BYTES * EARLY_WRITE_BACK_BYTES;
        if len > location.position && self.early_write_backs.len() < EARLY_WRITE_BACKS_MAX {
            self.early_write_backs.push((region.file.clone(), len));
        }
        Some(point)
    }

    /// Writes and syncs the block, and begins the next one. On a real disk this blocks the polling thread.
    ///
    /// # Errors
    /// [`CommitError`].
    pub async fn commit(&mut self) -> Result<(), CommitError> {
        let committed = self.write_block().await;
        self.block.truncate(BLOCK_HEADER_BYTES);
        self.early_write_backs.drain(..).for_each(|(segment, len)| segment.start_write_back(len));
        if committed.is_err() {
            // The block may be valid or torn: none may follow it.
            self.active = None;
        }
        committed
    }

    async fn write_block(&mut self) -> Result<(), CommitError> {
        let active = self.active.as_mut().ok_or(CommitError::NoSpace)?;
        active.header.seal_block(&mut self.block);
        let (start, end) = (active.position, active.position + self.block.len() as u64);
        active.write(&self.block, start)?;
        let mut file_bytes = active.header.file_bytes;
        if (end + GROWTH_BYTES / 2).min(self.file_bytes_max).max(end) > file_bytes {
            let written = file_bytes.max(end);
            file_bytes = (end + GROWTH_BYTES).min(self.file_bytes_max).max(end);
            if file_bytes > written {
                active.write(&vec![0; (file_bytes - written) as usize], written)?;
            }
        }
        active.file.sync().await.map_err(CommitError::Failed)?;
        (active.position, active.header.file_bytes) = (end, file_bytes);
        // The rest of the file takes the blocks until the write-back has switched to the other one.
        let nearly_full = (self.file_bytes_max / 8 * 7).max(ALIGNMENT as u64);
        if start <= nearly_full && nearly_full < end {
            self.releases.request_write_back();
        }
        Ok(())
    }

    pub(super) fn has_entries(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Continues in another file. Returns the number of the previous one, and the logs with entries in it.
    pub(super) fn switch(&mut self, next: Option<ActiveFile>) -> (WalNumber, Vec<DirtyLogFiles>) {
        let previous = self.number;
        (self.active, self.number) = (next, previous.next());
        (previous, std::mem::take(&mut self.dirty).into_values().collect())
    }
}
