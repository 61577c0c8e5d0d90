//! Finds batches by their timestamps.

use super::{LogReader, ReaderError};
use crate::{
    ids::Offset,
    log::{
        StoredBatch,
        segment::{BatchPosition, MaxTimestamp, Segment},
    },
};

/// A batch, and the index of its segment.
pub(in crate::log) type FoundBatch = (usize, BatchPosition);

impl LogReader<'_> {
    /// Finds the first batch from offset `from` on whose largest timestamp is at least `timestamp`.
    pub(in crate::log) fn find_since(
        &mut self,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<FoundBatch>, ReaderError> {
        let mut first = self.segments.index_of(from);
        while let Some(at) = self.first_segment_since(timestamp, first)? {
            let found = self.with_segment(at, |segment, files, config| {
                segment.locate_time(files, config, timestamp, from)
            })?;
            if let Some(found) = found {
                return Ok(Some((at, found)));
            }
            first = at + 1;
        }
        Ok(None)
    }

    /// Finds the first batch with the largest timestamp, from the one with offset `from` on.
    pub(in crate::log) fn find_max_timestamp(
        &mut self,
        from: Offset,
    ) -> Result<Option<FoundBatch>, ReaderError> {
        let mut newest: Option<(usize, MaxTimestamp)> = None;
        // Backwards, so that the segment with `from` is scanned only if it may have the result.
        for at in (self.segments.index_of(from)..self.segments.len()).rev() {
            let at_least = newest.map_or(0, |(_, newest)| newest.timestamp);
            let largest = self.with_segment(at, |segment, files, config| {
                segment.max_timestamp_since(files, config, from, at_least)
            })?;
            newest = largest.map(|largest| (at, largest)).or(newest);
        }
        let Some((at, MaxTimestamp { offset, .. })) = newest else { return Ok(None) };
        Ok(self.locate(at, offset)?.map(|found| (at, found)))
    }

    /// Verifies a batch.
    pub(in crate::log) fn stored_batch(
        &mut self,
        (at, found): FoundBatch,
    ) -> Result<StoredBatch, ReaderError> {
        let bytes = u32::try_from(found.header.size_bytes).unwrap_or(u32::MAX);
        Ok(StoredBatch { header: found.header, region: self.region(at, found.position, bytes)? })
    }

    /// The first segment from index `first` on whose largest timestamp is at least `timestamp`.
    pub(super) fn first_segment_since(
        &mut self,
        timestamp: i64,
        first: usize,
    ) -> Result<Option<usize>, ReaderError> {
        for at in first..self.segments.len() {
            let largest = self.with_segment(at, Segment::max_timestamp)?;
            if largest.is_some_and(|largest| largest.timestamp >= timestamp) {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }
}
