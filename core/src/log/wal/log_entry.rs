//! The part of a log in a group commit: its unsynced bytes become an entry of the WAL.

use quorate_protocol::outgoing::FileRegion;

use super::{WalEntries, WalNumber, early_write_backs::EARLY_WRITE_BACK_BYTES, format::Location};
use crate::{
    ids::Offset,
    log::{DiskFailure, Log, state::SyncPoint},
};

/// Limits the bytes by which a block exceeds its size. The caller chooses among the logs that fit.
const ENTRY_BYTES_MAX: u32 = 1 << 20;

/// The unsynced bytes of a log, for [`WalWriter::add`](super::WalWriter::add).
#[derive(Debug)]
pub struct WalAppend {
    pub(super) location: Location,
    pub(super) region: FileRegion,
    /// The partition's directory is not durable yet.
    pub(super) is_new_dir: bool,
    /// The segment stays open until it is synced, so that the kernel keeps an error of its write-back.
    pub(super) is_pinned: bool,
    pub(super) point: SyncPoint,
}

impl Log {
    /// Returns whether the unsynced batches fit into a WAL entry.
    #[must_use]
    pub fn fits_wal_entry(&self) -> bool {
        self.unsynced_position().is_some()
    }

    /// While set, all batches are synced in their segments, so that the WAL gets no further entry of this log.
    pub fn bypass_wal(&mut self, bypasses: bool) {
        self.wal.bypass(bypasses);
    }

    /// The position of the unsynced batches, if they are few and all in the active segment.
    fn unsynced_position(&self) -> Option<u32> {
        let bytes = u32::try_from(self.unsynced_bytes()).ok()?;
        let active = self.segments.last().filter(|active| active.base() <= self.synced_end())?;
        // A replay restores a lost directory only from its first batch on.
        let has_dir = self.is_dir_synced() || active.base() == Offset(0);
        let fits =
            !self.wal.is_bypassed() && has_dir && self.is_usable() && (1..=ENTRY_BYTES_MAX).contains(&bytes);
        active.size().checked_sub(bytes).filter(|_| fits)
    }

    /// Returns the unsynced batches for the WAL file `number`; `None` if they have to be synced in their segments.
    pub fn begin_wal_append(&mut self, number: WalNumber) -> Option<WalAppend> {
        let position = self.unsynced_position()?;
        let point = self.durability.sync_point(self.end);
        let is_new_dir = !self.is_dir_synced();
        let end = self.active().0.size();
        let starts_write_back = position / EARLY_WRITE_BACK_BYTES < end / EARLY_WRITE_BACK_BYTES;
        let copied = self.recent.copied_region(position, end - position).filter(|_| !starts_write_back);
        let (active, files, _) = self.active();
        // The sync of the segment reports the error.
        let file = copied.map(|copied| copied.file).or_else(|| active.file(files).ok())?;
        active.wal_number = number;
        let is_pinned = active.unsynced.as_ref().is_none_or(|unsynced| unsynced.file.is_some());
        let region = FileRegion { file, position: u64::from(position), length: (end - position) as usize };
        let base = active.base();
        let location = Location { epoch: self.wal.add_entry(number), base, position, end: self.end };
        Some(WalAppend { location, region, is_new_dir, is_pinned, point })
    }

    /// Records a committed WAL entry and returns the synced end. An entry from before a truncation is ignored.
    pub fn finish_wal_append(&mut self, point: SyncPoint) -> Offset {
        self.durability.batches_synced(point);
        self.synced_end()
    }

    /// Syncs the batches of this log and voids its WAL entries, before a truncation reuses their positions.
    pub(in crate::log) fn void_wal_entries(&mut self) -> Result<(), DiskFailure> {
        let has_entries = !self.wal_entries().is_released();
        self.sync_batches_now(has_entries)?;
        if !has_entries {
            return Ok(());
        }
        self.wal.void_entries(&self.files).map_err(|source| self.failure(source))?;
        self.segments.iter_mut().for_each(|segment| segment.wal_number = WalNumber::default());
        Ok(())
    }

    /// Returns all WAL entries of this log.
    #[must_use]
    pub fn wal_entries(&self) -> WalEntries {
        self.shared.wal.entries_up_to(self.wal.last_file())
    }

    /// Returns the WAL entries of the segments below an offset.
    pub(in crate::log) fn wal_entries_below(&self, end: Offset) -> WalEntries {
        let below = self.segments.iter().take_while(|segment| segment.base() < end);
        self.shared.wal.entries_up_to(below.map(|segment| segment.wal_number).max().unwrap_or_default())
    }
}
