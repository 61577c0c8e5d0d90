//! A log segment: a file of record batches with its offset index and time index.

use std::{io, ops::Range, sync::Arc};

use quorate_protocol::batch::{BatchError, BatchHeader, NO_TIMESTAMP};

use super::{
    config::LogConfig,
    file_cache::PinnedFile,
    file_names::FileKind,
    files::Files,
    index::{Indexes, OffsetEntry, TimeEntry},
    leader_epoch_cache::LeaderEpochCache,
    scan::{BatchScanner, LOOKUP_BYTES, SCAN_BYTES, ScanError, VERIFY_BYTES},
    verified_ranges::VerifiedRanges,
    wal::WalNumber,
};
use crate::{ids::Offset, runtime::DiskFile};

/// The maximum size of a segment: positions in the offset index are `i32`.
pub(super) const SEGMENT_BYTES_MAX: u32 = i32::MAX as u32;

/// The largest timestamp in a segment, and the last offset of its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MaxTimestamp {
    pub(super) timestamp: i64,
    pub(super) offset: Offset,
}

/// An unsynced write.
#[derive(Clone)]
pub(super) struct Unsynced {
    /// The sequence number of the last write, from [`super::state::Durability::next_write`].
    pub(super) write: u64,
    /// Keeps the file open until it is synced: the kernel could otherwise drop a write-back error together with the
    /// descriptor and the inode. With more unsynced files than can be pinned, the sync of their file system reports it.
    pub(super) file: Option<PinnedFile>,
}

#[derive(Clone)]
pub(super) struct Segment {
    base: Offset,
    size: u32,
    /// False for the first segment of an empty log, whose files are created with the first batch.
    created: bool,
    /// Opened on first use; rebuilt if invalid.
    indexes: Option<Indexes>,
    bytes_since_last_index_entry: u32,
    /// The largest timestamp of the first batch, the base of `segment.ms`. `None` until it is read.
    first_timestamp: Option<i64>,
    /// The outer `None` means that it has not been read.
    max_timestamp: Option<Option<MaxTimestamp>>,
    pub(super) verified: VerifiedRanges,
    /// The last WAL file that may have an entry of this segment.
    pub(super) wal_number: WalNumber,
    /// The last unsynced write of batches.
    pub(super) unsynced: Option<Unsynced>,
    /// The last write that changed the indexes and is not synced; 0 if they are synced.
    pub(super) unsynced_index_write: u64,
    /// The wall clock at the last write or when the log was opened. Replaces the timestamps of records that have none.
    pub(super) last_modified_ms: i64,
    /// The wall clock at the first write or when the log was opened: the base of `segment.ms` without timestamps.
    pub(super) first_modified_ms: i64,
}

/// A batch and its position in the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchPosition {
    pub(super) position: u32,
    pub(super) header: BatchHeader,
}

impl Segment {
    /// Creates a segment without files.
    pub(super) fn empty(base: Offset, now_ms: i64) -> Self {
        Self {
            base,
            size: 0,
            created: false,
            indexes: Some(Indexes::empty(base)),
            bytes_since_last_index_entry: 0,
            first_timestamp: None,
            max_timestamp: Some(None),
            verified: VerifiedRanges::default(),
            wal_number: WalNumber::default(),
            unsynced: None,
            unsynced_index_write: 0,
            last_modified_ms: now_ms,
            first_modified_ms: now_ms,
        }
    }

    /// Creates a segment for an existing file with `size` bytes of batches. Reads nothing.
    pub(super) fn existing(base: Offset, size: u32, now_ms: i64) -> Self {
        let empty = Self::empty(base, now_ms);
        Self {
            size,
            created: true,
            indexes: None,
            max_timestamp: None,
            wal_number: WalNumber::REPLAYED,
            ..empty
        }
    }

    pub(super) fn base(&self) -> Offset {
        self.base
    }

    pub(super) fn size(&self) -> u32 {
        self.size
    }

    pub(super) fn is_created(&self) -> bool {
        self.created
    }

    /// Creates the files, that of the batches last: recovery removes the indexes that an error leaves behind.
    pub(super) fn create(&mut self, files: &Files) -> io::Result<()> {
        let indexes = Indexes::create(self.base, files)?;
        files.create(self.base, FileKind::Log)?;
        self.indexes = Some(indexes);
        self.created = true;
        Ok(())
    }

    pub(super) fn file(&self, files: &Files) -> io::Result<Arc<dyn DiskFile>> {
        match self.unsynced.as_ref().and_then(|unsynced| unsynced.file.as_ref()) {
            Some(pinned) => Ok(pinned.file.clone()),
            None => files.open(self.base, FileKind::Log),
        }
    }

    /// The offset relative to the base offset; `None` if it exceeds the range of an index entry.
    pub(super) fn relative(&self, offset: Offset) -> Option<u32> {
        let relative = offset.0.checked_sub(self.base.0)?;
        u32::try_from(relative).ok().filter(|relative| *relative <= i32::MAX as u32)
    }

    /// The offset relative to the base offset, limited to the range of an index entry.
    pub(super) fn relative_clamped(&self, offset: Offset) -> u32 {
        let relative = offset.0.saturating_sub(self.base.0).clamp(0, i64::from(i32::MAX));
        u32::try_from(relative).unwrap_or(0)
    }

    /// Returns the indexes. Rebuilds them from the batches if their files are missing or invalid.
    pub(super) fn indexes(&mut self, files: &Files, config: &LogConfig) -> Result<&mut Indexes, ScanError> {
        if self.indexes.is_none() {
            match Indexes::open(self.base, files, self.size)? {
                Some(indexes) if !self.lacks_entries(files, config, &indexes)? => {
                    self.indexes = Some(indexes)
                }
                _ => self.rebuild_indexes(files, config)?,
            }
        }
        self.indexes
            .as_mut()
            .ok_or_else(|| io::Error::other("the indexes of a segment were not created").into())
    }

    /// Returns whether the offset index is empty although a batch starts after `index.interval.bytes`. Every lookup would scan
    /// the segment.
    pub(super) fn lacks_entries(
        &self,
        files: &Files,
        config: &LogConfig,
        indexes: &Indexes,
    ) -> io::Result<bool> {
        if indexes.entry_counts().0 > 0 || self.size <= config.index_interval_bytes {
            return Ok(false);
        }
        let file = self.file(files)?;
        let mut scan = BatchScanner::new(&*file, 0, self.size, LOOKUP_BYTES);
        loop {
            match scan.next() {
                Ok(Some((position, _))) if position <= config.index_interval_bytes => {}
                Ok(next) => return Ok(next.is_some()),
                Err(ScanError::Corrupt { .. }) => return Ok(true),
                Err(ScanError::Io(error)) => return Err(error),
            }
        }
    }

    pub(super) fn open_indexes(&self) -> Option<&Indexes> {
        self.indexes.as_ref()
    }

    pub(super) fn set_indexes(&mut self, indexes: Indexes) {
        self.indexes = Some(indexes);
    }

    /// Adds batches that were just written to the end of the file.
    pub(super) fn extend(
        &mut self,
        files: &Files,
        config: &LogConfig,
        batches: &[BatchHeader],
    ) -> Result<(), ScanError> {
        if self.max_timestamp.is_none() {
            self.max_timestamp(files, config)?;
        }
        batches.iter().try_for_each(|header| self.add_batch(files, config, header))
    }

    /// Adds one batch to size, indexes and timestamps.
    pub(super) fn add_batch(
        &mut self,
        files: &Files,
        config: &LogConfig,
        header: &BatchHeader,
    ) -> Result<(), ScanError> {
        let position = self.size;
        let offset = self.relative_clamped(header.last_offset());
        if position == 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        let known = self.max_timestamp.flatten();
        if header.max_timestamp >= 0 && known.is_none_or(|known| header.max_timestamp > known.timestamp) {
            let largest = MaxTimestamp { timestamp: header.max_timestamp, offset: header.last_offset() };
            self.max_timestamp = Some(Some(largest));
        }
        if self.bytes_since_last_index_entry > config.index_interval_bytes {
            let largest = self.max_timestamp_entry();
            let indexes = self.indexes(files, config)?;
            indexes.push_offset(files, OffsetEntry { offset, position })?;
            if let Some(entry) = largest {
                indexes.push_time(files, entry)?;
            }
            self.bytes_since_last_index_entry = 0;
        }
        let size = u32::try_from(header.size_bytes).unwrap_or(u32::MAX);
        self.bytes_since_last_index_entry = self.bytes_since_last_index_entry.saturating_add(size);
        self.size = self.size.saturating_add(size);
        Ok(())
    }

    fn max_timestamp_entry(&self) -> Option<TimeEntry> {
        let largest = self.max_timestamp.flatten()?;
        Some(TimeEntry { timestamp: largest.timestamp, offset: self.relative_clamped(largest.offset) })
    }

    /// Writes the buffered index entries. `last` also adds the largest timestamp, the last entry of a sealed segment.
    pub(super) fn write_indexes(
        &mut self,
        files: &Files,
        config: &LogConfig,
        last: bool,
    ) -> Result<(), ScanError> {
        if !self.created {
            return Ok(());
        }
        let largest = if last { self.max_timestamp(files, config)? } else { None };
        let entry = largest.and_then(|_| self.max_timestamp_entry());
        let indexes = self.indexes(files, config)?;
        if let Some(entry) = entry {
            indexes.push_time(files, entry)?;
        }
        Ok(indexes.write(files)?)
    }

    /// The largest timestamp and its batch; `None` if no batch has a timestamp.
    pub(super) fn max_timestamp(
        &mut self,
        files: &Files,
        config: &LogConfig,
    ) -> Result<Option<MaxTimestamp>, ScanError> {
        if let Some(known) = self.max_timestamp {
            return Ok(known);
        }
        // The last entry of the time index covers all batches up to the last entry of the offset index.
        let indexes = self.indexes(files, config)?;
        let from = indexes.last_offset(files)?.map_or(0, |entry| entry.position);
        self.max_timestamp_from(files, config, from)
    }

    /// Reads [`Segment::max_timestamp`] from the time index and the batches from position `from` on.
    fn max_timestamp_from(
        &mut self,
        files: &Files,
        config: &LogConfig,
        from: u32,
    ) -> Result<Option<MaxTimestamp>, ScanError> {
        let base = self.base;
        let indexes = self.indexes(files, config)?;
        let entry = indexes.last_time(files)?;
        let indexed = indexes.last_offset(files)?.map_or(0, |entry| entry.position);
        let mut largest = entry.map(|entry| MaxTimestamp {
            timestamp: entry.timestamp,
            offset: base.plus(i64::from(entry.offset)),
        });
        let file = self.file(files)?;
        let buffer =
            if self.size.saturating_sub(from) > SCAN_BYTES as u32 { SCAN_BYTES } else { LOOKUP_BYTES };
        let mut scan = BatchScanner::new(&*file, from, self.size, buffer);
        while let Some((_, header)) = scan.next()? {
            let timestamp = header.max_timestamp;
            if timestamp >= 0 && largest.is_none_or(|largest| timestamp > largest.timestamp) {
                largest = Some(MaxTimestamp { timestamp, offset: header.last_offset() });
            }
        }
        self.bytes_since_last_index_entry = self.size.saturating_sub(indexed);
        self.max_timestamp = Some(largest);
        Ok(largest)
    }

    /// Reads [`Segment::max_timestamp`] again where the time index may lack entries at its end.
    pub(super) fn reload_max_timestamp(
        &mut self,
        files: &Files,
        config: &LogConfig,
    ) -> Result<(), ScanError> {
        let indexes = self.indexes(files, config)?;
        let last = indexes.last_time(files)?;
        let from = last.map(|entry| indexes.position_before(files, entry.offset)).transpose()?.unwrap_or(0);
        self.max_timestamp_from(files, config, from)?;
        Ok(())
    }

    /// The largest timestamp of the first batch; [`NO_TIMESTAMP`] in an empty segment.
    pub(super) fn first_timestamp(&mut self, files: &Files) -> Result<i64, ScanError> {
        if let Some(known) = self.first_timestamp {
            return Ok(known);
        }
        if self.size == 0 {
            return Ok(NO_TIMESTAMP);
        }
        let file = self.file(files)?;
        let first = BatchScanner::new(&*file, 0, self.size, LOOKUP_BYTES).next()?;
        let timestamp = first.map_or(NO_TIMESTAMP, |(_, header)| header.max_timestamp);
        self.first_timestamp = Some(timestamp);
        Ok(timestamp)
    }

    /// The time of the last write. That of the file is taken into account, so that it survives a restart.
    fn last_write_ms(&mut self, files: &Files) -> io::Result<i64> {
        if let Some(modified_ms) = self.file(files)?.modified_ms() {
            self.last_modified_ms = self.last_modified_ms.min(modified_ms);
        }
        Ok(self.last_modified_ms)
    }

    /// The time of the newest record: the largest timestamp, or the last write if no record has a timestamp.
    pub(super) fn newest_record_ms(&mut self, files: &Files, config: &LogConfig) -> Result<i64, ScanError> {
        match self.max_timestamp(files, config)? {
            Some(largest) => Ok(largest.timestamp),
            None => Ok(self.last_write_ms(files)?),
        }
    }

    /// As [`Segment::newest_record_ms`], without a read; `None` if the largest timestamp is not loaded.
    pub(super) fn known_newest_ms(&self) -> Option<i64> {
        self.max_timestamp.map(|largest| largest.map_or(self.last_modified_ms, |largest| largest.timestamp))
    }

    /// The time of the first batch: its timestamp, or without one the earliest known write.
    pub(super) fn oldest_record_ms(&mut self, files: &Files) -> Result<i64, ScanError> {
        match self.first_timestamp(files)? {
            timestamp @ 0.. => Ok(timestamp),
            _ => Ok(self.last_write_ms(files)?.min(self.first_modified_ms)),
        }
    }

    /// Rebuilds both indexes from the batch headers.
    pub(super) fn rebuild_indexes(&mut self, files: &Files, config: &LogConfig) -> Result<(), ScanError> {
        let (size, file) = (self.size, self.file(files)?);
        self.begin_rebuild(files)?;
        let mut scan = BatchScanner::new(&*file, 0, size, SCAN_BYTES);
        let rebuilt = loop {
            let added = match scan.next() {
                Ok(Some((_, header))) => self.add_batch(files, config, &header),
                Ok(None) => break self.finish_rebuild(files),
                Err(error) => Err(error),
            };
            if added.is_err() {
                break added;
            }
        };
        self.size = size;
        if rebuilt.as_ref().is_err_and(ScanError::is_unreadable) {
            // The log may return to service: the next use starts again.
            (self.indexes, self.max_timestamp) = (None, None);
        }
        rebuilt
    }

    /// Clears size, timestamps and indexes. The caller adds every batch again and calls [`Segment::finish_rebuild`].
    pub(super) fn begin_rebuild(&mut self, files: &Files) -> io::Result<()> {
        self.indexes = Some(Indexes::begin_rebuild(self.base, files)?);
        self.restart();
        Ok(())
    }

    /// Syncs rebuilt indexes. Their last entry is the largest timestamp, as in a sealed segment.
    pub(super) fn finish_rebuild(&mut self, files: &Files) -> Result<(), ScanError> {
        let largest = self.max_timestamp_entry();
        let Some(indexes) = &mut self.indexes else { return Ok(()) };
        if let Some(entry) = largest {
            indexes.push_time(files, entry)?;
        }
        Ok(indexes.finish_rebuild(files)?)
    }

    /// Clears size, timestamps and indexes of a segment above the recovery point, whose indexes are not synced.
    pub(super) fn restart_indexes(&mut self, files: &Files) -> io::Result<()> {
        self.indexes = Some(Indexes::create(self.base, files)?);
        self.restart();
        Ok(())
    }

    fn restart(&mut self) {
        self.size = 0;
        self.bytes_since_last_index_entry = 0;
        self.first_timestamp = None;
        self.max_timestamp = Some(None);
    }

    /// Truncates indexes and timestamps to `position`, the start of the batch at offset `end`. The caller truncates the
    /// file.
    pub(super) fn truncate_to_position(
        &mut self,
        files: &Files,
        config: &LogConfig,
        position: u32,
        end: Offset,
    ) -> Result<(), ScanError> {
        let relative = self.relative_clamped(end);
        // First, because indexes that are not open yet are checked against the batches in the file.
        self.size = position;
        self.indexes(files, config)?.truncate(files, position, relative)?;
        self.verified.truncate(position);
        self.max_timestamp = None;
        if position == 0 {
            self.first_timestamp = None;
        }
        self.max_timestamp(files, config)?;
        Ok(())
    }

    /// Verifies the first run of unverified batches in `range`, and returns it: their checksums, and also their offsets and
    /// leader epochs, which the checksum does not cover. `range` starts at a batch and may end inside of one. No batch may end
    /// after `limit`.
    pub(super) fn verify_next(
        &self,
        files: &Files,
        range: Range<u32>,
        limit: Offset,
        epochs: &LeaderEpochCache,
    ) -> Result<Range<u32>, ScanError> {
        let from = self.verified.first_unverified(range.start);
        if from >= range.end {
            return Ok(from..from);
        }
        let file = self.file(files)?;
        let mut scan = BatchScanner::new(&*file, from, self.size, VERIFY_BYTES);
        let (mut end, mut expected) = (from, self.base);
        // The batch after the range validates the offsets of the last one in it.
        while let Some((position, header)) = scan.next()? {
            scan.check_offset(position, &header, expected)?;
            let fits = header.base_offset >= expected && header.next_offset() <= limit;
            if !fits || !epochs.is_valid_at(header.base_offset, header.leader_epoch) {
                let (base, delta) = (header.base_offset.0, header.last_offset_delta);
                return Err(ScanError::Corrupt { position, reason: BatchError::Offsets { base, delta } });
            }
            if end >= range.end || self.verified.first_unverified(end) > end {
                break;
            }
            scan.check(position, &header)?;
            expected = header.next_offset();
            end = position.saturating_add(u32::try_from(header.size_bytes).unwrap_or(u32::MAX));
        }
        Ok(from..end)
    }

    /// Takes over the indexes and the largest timestamp that were read on a copy of this segment.
    pub(super) fn take_over_lookups(&mut self, copy: &Self) {
        if self.size != copy.size {
            return;
        }
        if self.indexes.is_none() {
            self.indexes.clone_from(&copy.indexes);
        }
        if self.max_timestamp.is_none() && copy.max_timestamp.is_some() {
            self.max_timestamp = copy.max_timestamp;
            self.bytes_since_last_index_entry = copy.bytes_since_last_index_entry;
        }
    }

    pub(super) fn close(&self, files: &Files) {
        files.close_segment(self.base);
    }

    #[cfg(test)]
    pub(super) fn index_entries(
        &mut self,
        files: &Files,
        config: &LogConfig,
    ) -> (Vec<OffsetEntry>, Vec<TimeEntry>) {
        let indexes = self.indexes(files, config).unwrap();
        let (offsets, times) = indexes.entry_counts();
        let offsets = (0..offsets).map(|at| indexes.offset_entry(files, at).unwrap().unwrap()).collect();
        (offsets, (0..times).map(|at| indexes.time_entry(files, at).unwrap().unwrap()).collect())
    }
}
