//! Finds and verifies the batches of a read.
//!
//! A [`LogReader`] works on a [`LogSnapshot`], without the replica's lock, or on the log itself. Only the log rebuilds indexes
//! and handles damage, so a read that fails on a snapshot is repeated there.

mod cached_read;
mod consumer;
mod prefetch;
#[cfg(test)]
mod reader_test;
mod renewal;
mod snapshot;
mod timestamps;

use std::{io, ops::Range};

pub(crate) use prefetch::Prefetched;
pub use prefetch::{Prefetch, PrefetchTarget, ReadPace};
use quorate_protocol::{
    batch::{BatchError, BatchHeader, HEADER_BYTES},
    fetch_response::AbortedTransaction,
    outgoing::FileRegion,
};
pub(crate) use renewal::Renewal;
use smallvec::SmallVec;
pub(crate) use snapshot::{LogSnapshot, SnapshotError};

use super::{
    FetchDataInfo, LeaderEpochCache, LogConfig, ReadRequest,
    files::Files,
    recent_batches::RecentBatches,
    recovery::is_far,
    scan::ScanError,
    segment::{BatchPosition, Segment},
    segments::Segments,
};
use crate::{ids::Offset, runtime::Moment};

/// After a smaller batch, finding the end of the last whole one costs more than sending a part of the next.
const LARGE_BATCH_BYTES: usize = 32 << 10;

/// Limits the headers that are read to find that end.
const LARGE_BATCHES_MAX: usize = 8;

/// The rules of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadKind {
    /// [`Log::read`](super::Log::read).
    Batches,
    /// [`Log::read_records`](super::Log::read_records).
    Records,
    /// [`Log::read_committed`](super::Log::read_committed).
    Committed,
}

/// The result of a read of any kind.
#[derive(Debug, Default)]
pub(crate) struct Fetched {
    pub(crate) data: FetchDataInfo,
    /// Empty unless the kind is [`ReadKind::Committed`].
    pub(crate) aborted: Vec<AbortedTransaction>,
}

/// The reason why a [`LogReader`] has stopped.
#[derive(Debug)]
pub(super) enum ReaderError {
    /// A lookup or a verification in the segment with this index has failed.
    Segment(usize, ScanError),
    Io(io::Error),
}

impl From<io::Error> for ReaderError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// A change of the verified ranges of the segment with a base offset.
#[derive(Debug)]
pub(super) enum RangeChange {
    Verified(Offset, Range<u32>),
    Evicted(Offset, Range<u32>),
}

/// Reads from consecutive segments of a log.
pub(super) struct LogReader<'a> {
    pub(super) segments: &'a mut Segments,
    /// The base offset of the segment after `segments`; `None` if they include the active one.
    pub(super) next_base: Option<Offset>,
    /// The log end offset.
    pub(super) end: Offset,
    pub(super) files: &'a Files,
    pub(super) config: &'a LogConfig,
    pub(super) epochs: &'a LeaderEpochCache,
    /// `None` in a snapshot.
    pub(super) recent: Option<&'a RecentBatches>,
    pub(super) now: Moment,
    /// The changes that a snapshot passes on to its log.
    pub(super) changes: Option<&'a mut SmallVec<[RangeChange; 2]>>,
}

impl LogReader<'_> {
    /// Finds the batches from an offset in the log on. The result covers one segment.
    pub(super) fn read(&mut self, request: ReadRequest) -> Result<FetchDataInfo, ReaderError> {
        let below = request.below.min(self.end);
        if request.from >= below {
            return Ok(FetchDataInfo::default());
        }
        // No batch fits, and a lookup might wait for the disk.
        if !request.fits_batch() {
            return Ok(FetchDataInfo { region: None, has_more: true });
        }
        let mut at = self.segments.index_of(request.from);
        let (position, first_bytes) = loop {
            if let Some(found) = self.locate_batch(at, request.from)? {
                break found;
            }
            let Some(next_base) = self.base_after(at) else { return Ok(FetchDataInfo::default()) };
            self.check_gap(at, next_base)?;
            at += 1;
        };
        let limit = self.limit(at, position, request)?;
        let Some(available) = limit.checked_sub(position).filter(|bytes| *bytes > 0) else {
            return Ok(FetchDataInfo::default());
        };
        if request.max_bytes < first_bytes && !request.at_least_one {
            return Ok(FetchDataInfo { region: None, has_more: true });
        }
        let len = available.min(request.max_bytes.max(first_bytes));
        let has_more = len < available || self.base_after(at).is_some_and(|base| base < below);
        let mut region = self.region(at, position, len)?;
        if len < available {
            region.length = self.length_to_send(at, &region, first_bytes as usize);
        }
        Ok(FetchDataInfo { region: Some(region), has_more })
    }

    fn base_after(&self, at: usize) -> Option<Offset> {
        self.segments.next_base(at).or(self.next_base)
    }

    /// The offset at which a segment ends.
    fn end_of(&self, at: usize) -> Offset {
        self.base_after(at).unwrap_or(self.end)
    }

    fn size_of(&self, at: usize) -> u32 {
        self.segments.get(at).map_or(0, Segment::size)
    }

    /// The newest batches, if segment `at` has them.
    fn recent_in(&self, at: usize) -> Option<&RecentBatches> {
        self.recent.filter(|_| self.base_after(at).is_none())
    }

    /// Runs `work` on a segment. Fails beyond the segments of a snapshot.
    fn with_segment<T>(
        &mut self,
        at: usize,
        work: impl FnOnce(&mut Segment, &Files, &LogConfig) -> Result<T, ScanError>,
    ) -> Result<T, ReaderError> {
        let segment = self.segments.get_mut(at).ok_or_else(|| io::Error::other("no such segment"))?;
        work(segment, self.files, self.config).map_err(|error| ReaderError::Segment(at, error))
    }

    /// Returns the first batch in a segment that ends after `offset`.
    fn locate(&mut self, at: usize, offset: Offset) -> Result<Option<BatchPosition>, ReaderError> {
        self.with_segment(at, |segment, files, config| segment.locate(files, config, offset))
    }

    /// As [`LogReader::locate`], but returns only position and size, which need no lookup for the newest batches.
    fn locate_batch(&mut self, at: usize, offset: Offset) -> Result<Option<(u32, u32)>, ReaderError> {
        if let Some(recent) = self.recent_in(at)
            && let Some(position) = recent.position(offset)
        {
            let end = recent.next_position(position).unwrap_or(self.size_of(at));
            return Ok(Some((position, end.saturating_sub(position))));
        }
        let found = self.locate(at, offset)?;
        Ok(found.map(|found| (found.position, u32::try_from(found.header.size_bytes).unwrap_or(u32::MAX))))
    }

    /// Checks that a segment without a batch at the requested offset may end before the next one begins. Otherwise
    /// segments are missing in between.
    fn check_gap(&mut self, at: usize, next_base: Offset) -> Result<(), ReaderError> {
        self.with_segment(at, |segment, _, _| {
            let reason = BatchError::Incomplete { have: 0, need: HEADER_BYTES };
            let missing = ScanError::Corrupt { position: segment.size(), reason };
            if is_far(segment.base(), next_base) { Ok(()) } else { Err(missing) }
        })
    }

    /// Returns the position where the batches below `request.below` end, or an earlier one that exceeds
    /// `request.max_bytes`.
    fn limit(&mut self, at: usize, position: u32, request: ReadRequest) -> Result<u32, ReaderError> {
        let (below, size) = (request.below, self.size_of(at));
        if below >= self.end_of(at) {
            return Ok(size);
        }
        if let Some(position) = self.recent_in(at).and_then(|recent| recent.position(below)) {
            return Ok(position);
        }
        let near =
            self.with_segment(at, |segment, files, config| segment.boundary_before(files, config, below))?;
        if let Some(near) = near.filter(|near| near.saturating_sub(position) > request.max_bytes) {
            return Ok(near);
        }
        // A batch that starts before `below` and ends after it is excluded.
        Ok(self.locate(at, below)?.map_or(size, |found| found.position))
    }

    /// Returns a region of a segment after its checksums are verified.
    fn region(&mut self, at: usize, position: u32, len: u32) -> Result<FileRegion, ReaderError> {
        self.verify(at, position..position.saturating_add(len))?;
        if let Some(copied) = self.recent_in(at).and_then(|recent| recent.copied_region(position, len)) {
            return Ok(copied);
        }
        let file = self.with_segment(at, |segment, files, _| Ok(segment.file(files)?))?;
        Ok(FileRegion { file, position: u64::from(position), length: len as usize })
    }

    /// Verifies the batches in `range` that are not verified yet.
    fn verify(&mut self, at: usize, mut range: Range<u32>) -> Result<(), ReaderError> {
        let (limit, epochs, now) = (self.end_of(at), self.epochs, self.now);
        while let Some((base, bytes)) = self.with_segment(at, |segment, files, _| {
            let bytes = segment.verify_next(files, range.clone(), limit, epochs)?;
            segment.verified.insert(bytes.clone(), now);
            Ok((!bytes.is_empty()).then(|| (segment.base(), bytes)))
        })? {
            range.start = bytes.end;
            self.record(RangeChange::Verified(base, bytes));
        }
        Ok(())
    }

    fn record(&mut self, change: RangeChange) {
        if let Some(changes) = &mut self.changes {
            changes.push(change);
        }
    }

    /// Returns the length of a region without a cut batch at its end, if its batches are large. The reader would discard that
    /// part, up to half of the response, and fetch it again.
    fn length_to_send(&self, at: usize, region: &FileRegion, first_bytes: usize) -> usize {
        let large = LARGE_BATCH_BYTES.max(region.length / LARGE_BATCHES_MAX);
        let (mut end, mut last_bytes) = (first_bytes, first_bytes);
        while last_bytes >= large {
            if end + HEADER_BYTES > region.length {
                return end.min(region.length);
            }
            // Sending the region meets the same error.
            let Some(next_bytes) = self.batch_bytes(at, region, end) else { break };
            if end + next_bytes > region.length {
                return end;
            }
            (end, last_bytes) = (end + next_bytes, next_bytes);
        }
        region.length
    }

    /// The size of the batch that begins `start` bytes into a region.
    fn batch_bytes(&self, at: usize, region: &FileRegion, start: usize) -> Option<usize> {
        let position = u32::try_from(region.position + start as u64).ok()?;
        if let Some(recent) = self.recent_in(at)
            && recent.next_position(position.checked_sub(1)?) == Some(position)
        {
            let end = recent.next_position(position).unwrap_or(self.size_of(at));
            return end.checked_sub(position).map(|bytes| bytes as usize);
        }
        let mut header = [0; HEADER_BYTES];
        region.file.read_at(&mut header, position.into()).ok().filter(|read| *read == HEADER_BYTES)?;
        BatchHeader::parse(&header).ok().map(|header| header.size_bytes)
    }
}
