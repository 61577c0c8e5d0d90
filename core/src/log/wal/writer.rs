//! Group commit: writes the entries of many logs as one block, and syncs it.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    sync::Arc,
};

use super::{
    EarlyWriteBacks, WalAppend, WalNumber, WalReleases,
    format::{BLOCK_HEADER_BYTES, EntryHeader, Header},
};
use crate::{
    ids::{Offset, PartitionId},
    log::{SyncPoint, partition_dir_name},
    runtime::{DiskFile, ErrorClass},
};

/// Limits the buffer, and the time that the first entry of a block waits for the others.
const BLOCK_BYTES_MAX: usize = 4 << 20;

/// The writer of the active WAL file. One block is in flight at a time.
pub struct WalWriter {
    /// `None` until the replayed entries are written back, and after a write without space.
    active: Option<ActiveFile>,
    number: WalNumber,
    /// The logs with entries in the active file.
    dirty: BTreeMap<PartitionId, DirtyLogFiles>,
    block: Vec<u8>,
    pub(crate) early_write_backs: Arc<EarlyWriteBacks>,
    pub(super) file_bytes_max: u64,
    releases: Arc<WalReleases>,
}

pub(super) struct ActiveFile {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) header: Header,
    /// The position of the next block.
    pub(super) position: u64,
    /// A block that passes this position requests the switch to the other file. The rest of this one takes the blocks until
    /// then, and it grows with them if necessary.
    pub(super) switch_position: u64,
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
            early_write_backs: Arc::default(),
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
        if region.append_to(&mut self.block).is_err() {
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
        self.early_write_backs.add(&region.file, location.position, location.position + region.length as u32);
        Some(point)
    }

    /// Writes and syncs the block, and begins the next one. On a real disk this blocks the polling thread.
    ///
    /// # Errors
    /// [`CommitError`].
    pub async fn commit(&mut self) -> Result<(), CommitError> {
        let committed = self.write_block().await;
        self.block.truncate(BLOCK_HEADER_BYTES);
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
        active.file.sync().await.map_err(CommitError::Failed)?;
        (active.position, active.header.file_bytes) = (end, active.header.file_bytes.max(end));
        if (start..end).contains(&active.switch_position) {
            self.releases.request_write_back();
        }
        Ok(())
    }

    /// The size of the next block.
    pub(crate) fn block_bytes(&self) -> u64 {
        self.block.len() as u64
    }

    /// Returns whether the active file has requested the switch.
    pub(super) fn is_switch_due(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.position > active.switch_position)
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
