//! Recovery of a segment's indexes at the recovery point.
//!
//! Entries of batches below the recovery point were synced before it was written. Entries above it come from unsynced
//! writes: after a power cut they may be zeros, entries of lost batches, or a mix in any order.

use super::{
    config::LogConfig,
    files::Files,
    index::{Indexes, OffsetEntry, TimeEntry},
    scan::{BatchScanner, LOOKUP_BYTES, ScanError},
    segment::Segment,
};
use crate::{ids::Offset, runtime::DiskFile};

/// Invalid entries at the end of an index that are dropped one by one. With more of them the indexes are rebuilt.
const INVALID_ENTRIES_MAX: usize = 64;

/// Truncates indexes and segment to the last indexed batch below the recovery point. Returns the position and the
/// offset after that batch, or `None` if the indexes must be rebuilt.
pub(super) fn resume_at(
    files: &Files,
    config: &LogConfig,
    segment: &mut Segment,
    recovery_point: Offset,
) -> Result<Option<(u32, Offset)>, ScanError> {
    let (base, size) = (segment.base(), segment.size());
    let Some(mut indexes) = Indexes::open_unchecked(base, files)? else { return Ok(None) };
    if recovery_point > base && segment.lacks_entries(files, config, &indexes)? {
        return Ok(None);
    }
    let file = segment.file(files)?;
    let checker = IndexChecker {
        files,
        file: &*file,
        base,
        size,
        relative_recovery_point: segment.relative_clamped(recovery_point),
    };
    let whole = checker.is_last_offset_valid(&indexes)? && checker.is_last_time_valid(&mut indexes)?;
    if !whole {
        indexes.truncate_invalid(files, checker.relative_recovery_point, size)?;
        if !checker.drop_invalid_entries(&mut indexes)? {
            return Ok(None);
        }
    }
    // Resumes after the batch of the last entry, so that no synced entry is written twice.
    let last = indexes.last_offset(files)?;
    let (position, end) = match last.map(|entry| checker.indexed(entry)).transpose()?.flatten() {
        Some((position, header)) => (
            position.saturating_add(u32::try_from(header.size_bytes).unwrap_or(u32::MAX)),
            header.next_offset(),
        ),
        None => (0, base),
    };
    segment.set_indexes(indexes);
    segment.truncate_to_position(files, config, position, end)?;
    if !whole {
        segment.reload_max_timestamp(files, config)?;
    }
    Ok(Some((position, end)))
}

struct IndexChecker<'a> {
    files: &'a Files,
    file: &'a dyn DiskFile,
    base: Offset,
    size: u32,
    /// The recovery point, relative to the base offset.
    relative_recovery_point: u32,
}

impl IndexChecker<'_> {
    /// Returns the batch of an index entry; `None` if the entry is invalid or lies above the recovery point.
    fn indexed(
        &self,
        entry: OffsetEntry,
    ) -> Result<Option<(u32, quorate_protocol::batch::BatchHeader)>, ScanError> {
        if entry.offset >= self.relative_recovery_point || entry.position >= self.size || entry.position == 0
        {
            return Ok(None);
        }
        match BatchScanner::new(self.file, entry.position, self.size, LOOKUP_BYTES).next() {
            Ok(Some((position, header))) => {
                let right = header.base_offset >= self.base
                    && header.last_offset() == self.base.plus(i64::from(entry.offset));
                Ok(right.then_some((position, header)))
            }
            Ok(None) | Err(ScanError::Corrupt { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Checks the last entry of the offset index. An empty index is valid.
    fn is_last_offset_valid(&self, indexes: &Indexes) -> Result<bool, ScanError> {
        let last = indexes.last_offset(self.files)?;
        last.map_or(Ok(true), |entry| Ok(self.indexed(entry)?.is_some()))
    }

    /// Checks the last entry of the time index. An empty index is valid. The offset index must be valid.
    fn is_last_time_valid(&self, indexes: &mut Indexes) -> Result<bool, ScanError> {
        let Some(TimeEntry { timestamp, offset }) = indexes.last_time(self.files)? else { return Ok(true) };
        if offset >= self.relative_recovery_point {
            return Ok(false);
        }
        let from = indexes.position_before(self.files, offset)?;
        let wanted = self.base.plus(i64::from(offset));
        let mut scan = BatchScanner::new(self.file, from, self.size, LOOKUP_BYTES);
        loop {
            match scan.next() {
                Ok(Some((_, header))) if header.last_offset() < wanted => {}
                Ok(Some((_, header))) => {
                    return Ok(header.last_offset() == wanted && header.max_timestamp == timestamp);
                }
                Ok(None) | Err(ScanError::Corrupt { .. }) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
    }

    /// Drops invalid entries from the end. Returns false if there are more than [`INVALID_ENTRIES_MAX`].
    fn drop_invalid_entries(&self, indexes: &mut Indexes) -> Result<bool, ScanError> {
        for _ in 0..INVALID_ENTRIES_MAX {
            if !self.is_last_offset_valid(indexes)? {
                indexes.drop_last_offset(self.files)?;
            } else if !self.is_last_time_valid(indexes)? {
                indexes.drop_last_time(self.files)?;
            } else {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
