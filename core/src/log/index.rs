//! The offset index and the time index of a segment, in Kafka's formats.
//!
//! `.index`: entries of 8 bytes: last offset of a batch − base offset: `i32`, position of that batch: `i32`.
//! `.timeindex`: entries of 12 bytes: largest timestamp so far: `i64`, last offset of its batch − base offset: `i32`.
//!
//! Kafka preallocates `segment.index.bytes` for the active segment. Here the file holds entries only, so that it is a
//! valid index at any time.

use std::io;

use super::{file_names::FileKind, files::Files, index_file::IndexFile};
use crate::ids::Offset;

const OFFSET_ENTRY_BYTES: usize = 8;
const TIME_ENTRY_BYTES: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OffsetEntry {
    /// The last offset of the batch, relative to the base offset.
    pub(super) offset: u32,
    /// The position of the batch in the segment.
    pub(super) position: u32,
}

impl OffsetEntry {
    fn encode(self) -> [u8; OFFSET_ENTRY_BYTES] {
        (u64::from(self.offset) << 32 | u64::from(self.position)).to_be_bytes()
    }

    fn decode(bytes: [u8; OFFSET_ENTRY_BYTES]) -> Self {
        let both = u64::from_be_bytes(bytes);
        Self { offset: (both >> 32) as u32, position: (both & u64::from(u32::MAX)) as u32 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TimeEntry {
    /// The largest timestamp up to the batch, in ms.
    pub(super) timestamp: i64,
    /// The last offset of that batch, relative to the base offset.
    pub(super) offset: u32,
}

impl TimeEntry {
    fn encode(self) -> [u8; TIME_ENTRY_BYTES] {
        let both = (self.timestamp as u128) << 32 | u128::from(self.offset);
        let mut bytes = [0; TIME_ENTRY_BYTES];
        let all = both.to_be_bytes();
        bytes.copy_from_slice(all.last_chunk::<TIME_ENTRY_BYTES>().unwrap_or(&[0; TIME_ENTRY_BYTES]));
        bytes
    }

    fn decode(bytes: [u8; TIME_ENTRY_BYTES]) -> Self {
        let mut all = [0; 16];
        all.iter_mut().skip(16 - TIME_ENTRY_BYTES).zip(bytes).for_each(|(to, from)| *to = from);
        let both = u128::from_be_bytes(all);
        Self { timestamp: (both >> 32) as u64 as i64, offset: both as u32 }
    }
}

/// Both indexes of a segment.
#[derive(Clone, Debug)]
pub(super) struct Indexes {
    base: Offset,
    offsets: IndexFile<OFFSET_ENTRY_BYTES>,
    times: IndexFile<TIME_ENTRY_BYTES>,
    /// The last entry of the time index; `None` until it is read.
    last_time: Option<TimeEntry>,
}

impl Indexes {
    /// Creates the indexes of a new segment in memory; [`Indexes::create`] also creates the files.
    pub(super) fn empty(base: Offset) -> Self {
        let (offsets, times) = (IndexFile::new(FileKind::Index, 0), IndexFile::new(FileKind::TimeIndex, 0));
        Self { base, offsets, times, last_time: None }
    }

    pub(super) fn create(base: Offset, files: &Files) -> io::Result<Self> {
        for &kind in FileKind::INDEXES {
            files.create(base, kind)?;
            // The first entries are buffered: the cache is left to the files of batches.
            files.close(base, kind);
        }
        Ok(Self::empty(base))
    }

    /// Creates both files again for a rebuild below the recovery point. The offset index is synced while it is empty
    /// and filled last, in [`Indexes::finish_rebuild`]: after a power cut in between, recovery finds it empty and
    /// rebuilds again.
    pub(super) fn begin_rebuild(base: Offset, files: &Files) -> io::Result<Self> {
        files.create(base, FileKind::Index)?.sync_now()?;
        files.create(base, FileKind::TimeIndex)?;
        let mut indexes = Self::empty(base);
        indexes.offsets.hold();
        Ok(indexes)
    }

    /// Writes and syncs the rebuilt indexes, the time index first.
    pub(super) fn finish_rebuild(&mut self, files: &Files) -> io::Result<()> {
        self.times.write(files, self.base)?;
        files.open(self.base, FileKind::TimeIndex)?.sync_now()?;
        self.offsets.release();
        self.offsets.write(files, self.base)?;
        files.open(self.base, FileKind::Index)?.sync_now()
    }

    /// Opens the indexes without a check; `None` if a file is missing.
    pub(super) fn open_unchecked(base: Offset, files: &Files) -> io::Result<Option<Self>> {
        let Some((offsets, _)) = entries(files, base, FileKind::Index, OFFSET_ENTRY_BYTES)? else {
            return Ok(None);
        };
        let Some((times, _)) = entries(files, base, FileKind::TimeIndex, TIME_ENTRY_BYTES)? else {
            return Ok(None);
        };
        let (offsets, times) =
            (IndexFile::new(FileKind::Index, offsets), IndexFile::new(FileKind::TimeIndex, times));
        Ok(Some(Self { base, offsets, times, last_time: None }))
    }

    /// Opens the indexes; `None` if a file is missing or fails Kafka's sanity check: its length is not a multiple of the
    /// entry size, or the last entry lies outside of the segment.
    pub(super) fn open(base: Offset, files: &Files, log_bytes: u32) -> io::Result<Option<Self>> {
        let Some(found) = Self::open_unchecked(base, files)? else { return Ok(None) };
        let is_whole = |kind, entry| {
            Ok::<_, io::Error>(entries(files, base, kind, entry)?.is_some_and(|(_, rest)| rest == 0))
        };
        if !is_whole(FileKind::Index, OFFSET_ENTRY_BYTES)?
            || !is_whole(FileKind::TimeIndex, TIME_ENTRY_BYTES)?
        {
            return Ok(None);
        }
        let last = found.offsets.last(files, base)?.map(OffsetEntry::decode);
        let sane = last.is_none_or(|last| last.position < log_bytes && last.offset <= i32::MAX as u32);
        Ok(sane.then_some(found))
    }

    /// True if an index of at most `bytes` has no space for another entry.
    pub(super) fn is_full(&self, bytes: u32) -> bool {
        // One entry is reserved for the roll.
        let fits = |entry: usize| (bytes as usize / entry).saturating_sub(1);
        self.offsets.len() as usize >= fits(OFFSET_ENTRY_BYTES)
            || self.times.len() as usize >= fits(TIME_ENTRY_BYTES)
    }

    /// Truncates invalid entries. Valid ones cover batches below `relative_recovery_point` in a file of
    /// `log_bytes`. Invalid ones lie above the recovery point, or are what a power cut has left of unsynced writes.
    pub(super) fn truncate_invalid(
        &mut self,
        files: &Files,
        relative_recovery_point: u32,
        log_bytes: u32,
    ) -> io::Result<()> {
        self.offsets.keep_while(files, self.base, |before, entry| {
            let entry = OffsetEntry::decode(*entry);
            let before =
                before.map_or(OffsetEntry { offset: 0, position: 0 }, |before| OffsetEntry::decode(*before));
            let grows =
                entry.position > before.position && (entry.offset > before.offset || before.position == 0);
            grows && entry.offset < relative_recovery_point && entry.position < log_bytes
        })?;
        self.times.keep_while(files, self.base, |before, entry| {
            let entry = TimeEntry::decode(*entry);
            let grows = before
                .map(|before| TimeEntry::decode(*before))
                .is_none_or(|before| entry.timestamp > before.timestamp && entry.offset > before.offset);
            grows && entry.timestamp >= 0 && entry.offset < relative_recovery_point
        })?;
        self.last_time = None;
        Ok(())
    }

    pub(super) fn last_offset(&self, files: &Files) -> io::Result<Option<OffsetEntry>> {
        Ok(self.offsets.last(files, self.base)?.map(OffsetEntry::decode))
    }

    pub(super) fn drop_last_offset(&mut self, files: &Files) -> io::Result<()> {
        self.offsets.truncate(files, self.base, self.offsets.len().saturating_sub(1))
    }

    pub(super) fn drop_last_time(&mut self, files: &Files) -> io::Result<()> {
        self.last_time = None;
        self.times.truncate(files, self.base, self.times.len().saturating_sub(1))
    }

    /// The number of entries in the offset index and in the time index.
    pub(super) fn entry_counts(&self) -> (u32, u32) {
        (self.offsets.len(), self.times.len())
    }

    pub(super) fn push_offset(&mut self, files: &Files, entry: OffsetEntry) -> io::Result<()> {
        self.offsets.push(files, self.base, entry.encode())
    }

    /// Adds an entry if its timestamp is larger than the last one.
    pub(super) fn push_time(&mut self, files: &Files, entry: TimeEntry) -> io::Result<()> {
        let last = self.last_time(files)?;
        if last.is_some_and(|last| entry.timestamp <= last.timestamp) || entry.timestamp < 0 {
            return Ok(());
        }
        self.last_time = Some(entry);
        self.times.push(files, self.base, entry.encode())
    }

    /// The last entry of the time index, which has the largest timestamp.
    pub(super) fn last_time(&mut self, files: &Files) -> io::Result<Option<TimeEntry>> {
        if self.last_time.is_none() && self.times.len() > 0 {
            self.last_time = self.times.last(files, self.base)?.map(TimeEntry::decode);
        }
        Ok(self.last_time)
    }

    /// Writes the buffered entries of both indexes.
    pub(super) fn write(&mut self, files: &Files) -> io::Result<()> {
        self.offsets.write(files, self.base)?;
        self.times.write(files, self.base)
    }

    /// Returns the position where a scan for `offset` (relative to the base offset) starts: the last indexed batch that
    /// ends at or before it, or 0.
    pub(super) fn position_before(&self, files: &Files, offset: u32) -> io::Result<u32> {
        let count = self
            .offsets
            .count_while(files, self.base, |entry| OffsetEntry::decode(*entry).offset <= offset)?;
        match count.checked_sub(1) {
            Some(at) => Ok(self.offset_entry(files, at)?.map_or(0, |entry| entry.position)),
            None => Ok(0),
        }
    }

    /// Returns [`Indexes::position_before`] and the next two positions, or `size` after the last. `None` if the lookup may wait
    /// for the disk, or fails.
    pub(super) fn cached_positions(&self, files: &Files, offset: u32, size: u32) -> Option<[u32; 3]> {
        if !self.offsets.is_cached(files, self.base) {
            return None;
        }
        let is_before = |entry: &_| OffsetEntry::decode(*entry).offset <= offset;
        let count = self.offsets.count_while(files, self.base, is_before).ok()?;
        let position = |at| Some(self.offset_entry(files, at).ok()?.map_or(size, |entry| entry.position));
        Some([count.checked_sub(1).map_or(Some(0), position)?, position(count)?, position(count + 1)?])
    }

    /// Returns the last indexed batch that begins before `position`.
    pub(super) fn entry_before(&self, files: &Files, position: u32) -> io::Result<Option<OffsetEntry>> {
        let is_before = |entry: &_| OffsetEntry::decode(*entry).position < position;
        let count = self.offsets.count_while(files, self.base, is_before)?;
        count.checked_sub(1).map_or(Ok(None), |at| self.offset_entry(files, at))
    }

    /// Returns the offset (relative to the base offset) where a scan for the first batch with `timestamp` or a later
    /// one starts.
    pub(super) fn offset_before_time(&self, files: &Files, timestamp: i64) -> io::Result<u32> {
        let count = self
            .times
            .count_while(files, self.base, |entry| TimeEntry::decode(*entry).timestamp < timestamp)?;
        match count.checked_sub(1) {
            Some(at) => {
                Ok(self.times.get(files, self.base, at)?.map_or(0, |entry| TimeEntry::decode(entry).offset))
            }
            None => Ok(0),
        }
    }

    pub(super) fn offset_entry(&self, files: &Files, at: u32) -> io::Result<Option<OffsetEntry>> {
        Ok(self.offsets.get(files, self.base, at)?.map(OffsetEntry::decode))
    }

    #[cfg(test)]
    pub(super) fn time_entry(&self, files: &Files, at: u32) -> io::Result<Option<TimeEntry>> {
        Ok(self.times.get(files, self.base, at)?.map(TimeEntry::decode))
    }

    /// Keeps the entries of batches that start before `position` and end before `end` (relative to the base offset).
    pub(super) fn truncate(&mut self, files: &Files, position: u32, end: u32) -> io::Result<()> {
        let offsets = self.offsets.count_while(files, self.base, |entry| {
            let entry = OffsetEntry::decode(*entry);
            entry.position < position && entry.offset < end
        })?;
        self.offsets.truncate(files, self.base, offsets)?;
        let times =
            self.times.count_while(files, self.base, |entry| TimeEntry::decode(*entry).offset < end)?;
        self.times.truncate(files, self.base, times)?;
        self.last_time = None;
        Ok(())
    }
}

/// Returns the number of entries in a file and the number of bytes after the last whole entry. `None` if the file does
/// not exist or is too large.
fn entries(files: &Files, base: Offset, kind: FileKind, entry: usize) -> io::Result<Option<(u32, u64)>> {
    let file = match files.open(base, kind) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let (len, entry) = (file.len()?, entry as u64);
    Ok(u32::try_from(len / entry).ok().map(|count| (count, len % entry)))
}
