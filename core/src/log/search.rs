//! Finds batches in a segment by offset and by timestamp.
//!
//! An invalid index entry never leads to a wrong result: the batch at its position is checked. If it does not match,
//! the segment is scanned from its start and the indexes are rebuilt.

use std::io;

use quorate_protocol::batch::{BatchError, BatchHeader};

use super::{
    config::LogConfig,
    files::Files,
    scan::{BatchScanner, LOOKUP_BYTES, SCAN_BYTES, ScanError},
    segment::{BatchPosition, MaxTimestamp, Segment},
};
use crate::ids::Offset;

impl Segment {
    /// Returns the first batch that ends at `offset` or later; `None` past the last batch.
    pub(super) fn locate(
        &mut self,
        files: &Files,
        config: &LogConfig,
        offset: Offset,
    ) -> Result<Option<BatchPosition>, ScanError> {
        if self.size() == 0 {
            return Ok(None);
        }
        let relative = self.relative_clamped(offset);
        let start = match self.indexes(files, config)?.position_before(files, relative) {
            Ok(start) => start,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => self.size(),
            Err(error) => return Err(error.into()),
        };
        match self.scan_to(files, start, offset) {
            Ok(Some(found)) => return Ok(found),
            Ok(None) => {}
            Err(ScanError::Io(error)) => return Err(error.into()),
            Err(error) if start == 0 || error.is_unreadable() => return Err(error),
            Err(ScanError::Corrupt { .. }) => {}
        }
        self.rebuild_indexes(files, config)?;
        Ok(self.scan_to(files, 0, offset)?.flatten())
    }

    /// Returns the start of a batch at or before the one that contains `offset`, from the index alone. `None` if the
    /// index entry is invalid.
    pub(super) fn boundary_before(
        &mut self,
        files: &Files,
        config: &LogConfig,
        offset: Offset,
    ) -> Result<Option<u32>, ScanError> {
        let relative = self.relative_clamped(offset);
        let position = self.indexes(files, config)?.position_before(files, relative)?;
        if position == 0 || position >= self.size() {
            return Ok((position == 0).then_some(0));
        }
        let file = self.file(files)?;
        match BatchScanner::new(&*file, position, self.size(), LOOKUP_BYTES).next() {
            Ok(Some((_, header))) => Ok((header.base_offset <= offset).then_some(position)),
            Ok(None) | Err(ScanError::Corrupt { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the end offset of the batch before `position`. `offset` lies in the batch or gap at `position`.
    pub(super) fn end_before(
        &mut self,
        files: &Files,
        config: &LogConfig,
        position: u32,
        offset: Offset,
    ) -> Result<Offset, ScanError> {
        let from = self.boundary_before(files, config, offset)?.filter(|from| *from < position).unwrap_or(0);
        let file = self.file(files)?;
        let mut scan = BatchScanner::new(&*file, from, position, LOOKUP_BYTES);
        let mut end = self.base();
        while let Some((_, header)) = scan.next()? {
            end = header.next_offset();
        }
        Ok(end)
    }

    /// Returns the offset after the last batch that begins before position `end`; `None` if the offset index is invalid.
    pub(super) fn end_offset_at(
        &mut self,
        files: &Files,
        config: &LogConfig,
        end: u32,
    ) -> Result<Option<Offset>, ScanError> {
        let Ok(mut entry) = self.indexes(files, config)?.entry_before(files, end) else { return Ok(None) };
        let file = self.file(files)?;
        let mut scan =
            BatchScanner::new(&*file, entry.map_or(0, |entry| entry.position), self.size(), LOOKUP_BYTES);
        while let Ok(Some((position, header))) = scan.next() {
            if entry.take().is_some_and(|entry| self.relative(header.last_offset()) != Some(entry.offset)) {
                break;
            }
            if position as usize + header.size_bytes >= end as usize {
                return Ok(Some(header.next_offset()));
            }
        }
        Ok(None)
    }

    /// Scans for [`Segment::locate`]. The outer `None` means that `start` is not the start of a batch at or before
    /// `offset`.
    fn scan_to(
        &self,
        files: &Files,
        start: u32,
        offset: Offset,
    ) -> Result<Option<Option<BatchPosition>>, ScanError> {
        if start >= self.size() {
            return Ok(None);
        }
        let file = self.file(files)?;
        let mut scan = BatchScanner::new(&*file, start, self.size(), LOOKUP_BYTES);
        let (mut previous, mut found) = (None::<BatchPosition>, None);
        while let Some((position, header)) = scan.next()? {
            let is_indexed = start > 0 && position == start;
            if is_indexed && !(self.base()..=offset).contains(&header.base_offset) {
                return Ok(None);
            }
            let expected = previous.map_or(self.base(), |previous| previous.header.next_offset());
            if header.base_offset < expected {
                let reason =
                    BatchError::Offsets { base: header.base_offset.0, delta: header.last_offset_delta };
                return Err(ScanError::Corrupt { position, reason });
            }
            if header.last_offset() >= offset {
                if !is_indexed || header.last_offset() > offset {
                    scan.check_offset(position, &header, expected)?;
                }
                found = Some(BatchPosition { position, header });
                break;
            }
            previous = Some(BatchPosition { position, header });
        }
        // A damaged length or base offset of the previous batch looks like a gap that the log cleaner has left.
        let is_in_gap = found.is_none_or(|found| found.header.base_offset > offset);
        let is_unverified =
            |batch: &BatchPosition| self.verified.first_unverified(batch.position) == batch.position;
        if let Some(BatchPosition { position, header }) =
            previous.filter(|batch| is_in_gap && is_unverified(batch))
        {
            if let Some(indexes) = self.open_indexes().filter(|_| position == start)
                && indexes.position_before(files, self.relative_clamped(header.last_offset()))? < start
            {
                return Ok(None);
            }
            scan.check(position, &header)?;
        }
        Ok(Some(found))
    }

    /// As [`Segment::max_timestamp`], from the batch with offset `from` on; `None` if it is below `at_least`. Scans these
    /// batches if an earlier or an empty one has the largest timestamp, because the time index has no entries for them.
    pub(super) fn max_timestamp_since(
        &mut self,
        files: &Files,
        config: &LogConfig,
        from: Offset,
        at_least: i64,
    ) -> Result<Option<MaxTimestamp>, ScanError> {
        let of_all = self.max_timestamp(files, config)?.filter(|largest| largest.timestamp >= at_least);
        let Some(MaxTimestamp { offset, .. }) = of_all else { return Ok(None) };
        if offset >= from
            && self.locate(files, config, offset)?.is_none_or(|found| has_records(&found.header))
        {
            return Ok(of_all);
        }
        let Some(start) = self.locate(files, config, from)? else { return Ok(None) };
        let file = self.file(files)?;
        let mut scan = BatchScanner::new(&*file, start.position, self.size(), SCAN_BYTES);
        let mut largest: Option<MaxTimestamp> = None;
        while let Some((_, header)) = scan.next()? {
            if has_records(&header) && largest.is_none_or(|largest| header.max_timestamp > largest.timestamp)
            {
                largest =
                    Some(MaxTimestamp { timestamp: header.max_timestamp, offset: header.last_offset() });
            }
        }
        Ok(largest.filter(|largest| largest.timestamp >= at_least))
    }

    /// Returns the first batch from offset `from` on whose largest timestamp is at least `timestamp`; `None` if there is none.
    pub(super) fn locate_time(
        &mut self,
        files: &Files,
        config: &LogConfig,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<BatchPosition>, ScanError> {
        let relative = self.indexes(files, config)?.offset_before_time(files, timestamp)?;
        let from = self.base().plus(i64::from(relative.min(i32::MAX as u32))).max(from);
        let Some(start) = self.locate(files, config, from)? else { return Ok(None) };
        let file = self.file(files)?;
        let mut scan = BatchScanner::new(&*file, start.position, self.size(), LOOKUP_BYTES);
        while let Some((position, header)) = scan.next()? {
            if has_records(&header) && header.max_timestamp >= timestamp {
                return Ok(Some(BatchPosition { position, header }));
            }
        }
        Ok(None)
    }
}

/// Kafka's log cleaner leaves the largest timestamp in a batch that it empties, and a mirror copies that batch.
fn has_records(header: &BatchHeader) -> bool {
    header.count > 0
}
