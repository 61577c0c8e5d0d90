//! Reads: finds the file region with the batches of a fetch.

use std::io;

use quorate_protocol::{
    batch::{BatchError, BatchHeader, Batches, HEADER_BYTES},
    outgoing::FileRegion,
};
use thiserror::Error;

use super::{
    error::{DiskFailure, SegmentError, Unusable},
    log::Log,
    recovery::is_far,
    scan::{SCAN_BYTES, ScanError},
    segment::{BatchPosition, MaxTimestamp},
};
use crate::ids::Offset;

/// Limits the time for which one read skips emptied batches: about 17,000 of them, as many as a response of Kafka has.
const SKIPPED_BYTES_MAX: usize = 1 << 20;

/// After a smaller batch, finding the end of the last whole one costs more than sending a part of the next.
const LARGE_BATCH_BYTES: usize = 32 << 10;

/// Limits the headers that are read to find that end.
const LARGE_BATCHES_MAX: usize = 8;

/// A read from one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    /// The first offset. The result starts with the batch that contains it.
    pub from: Offset,
    /// Batches that start here or later are not returned: the high watermark for a consumer, the log end offset for a
    /// replica.
    pub below: Offset,
    /// The size limit. It may cut the last of small batches, as in Kafka, but never the first (KIP-74).
    pub max_bytes: u32,
    /// Returns the first batch even if it is larger than `max_bytes`.
    pub at_least_one: bool,
}

impl ReadRequest {
    /// False if the size limit excludes even a batch without records.
    fn fits_batch(&self) -> bool {
        self.at_least_one || self.max_bytes as usize >= HEADER_BYTES
    }
}

/// The result of a [`ReadRequest`].
#[derive(Clone, Debug, Default)]
pub struct FetchDataInfo {
    /// `None` if there is no batch in the range, or the first one exceeds the limit.
    pub region: Option<FileRegion>,
    /// True if more batches below [`ReadRequest::below`] follow after `region`.
    pub has_more: bool,
}

/// A batch and its position in the log.
#[derive(Clone, Debug)]
pub struct StoredBatch {
    pub header: BatchHeader,
    pub region: FileRegion,
}

#[derive(Debug, Error)]
pub enum ReadError {
    #[error("offset {offset} is out of range: the log has offsets from {start} to {end}")]
    OutOfRange { offset: Offset, start: Offset, end: Offset },
    #[error(transparent)]
    Unusable(#[from] Unusable),
    #[error(transparent)]
    Disk(#[from] DiskFailure),
}

impl From<SegmentError> for ReadError {
    fn from(failure: SegmentError) -> Self {
        match failure {
            SegmentError::Disk(failure) => Self::Disk(failure),
            SegmentError::Damaged(damage) => Self::Unusable(Unusable::Damaged(damage)),
        }
    }
}

impl Log {
    /// Finds the batches from an offset on. The result covers one segment; the next read continues in the next one.
    ///
    /// The checksums of returned batches have been verified.
    ///
    /// # Errors
    /// [`ReadError`]. An invalid batch takes the log out of service.
    pub fn read(&mut self, request: ReadRequest) -> Result<FetchDataInfo, ReadError> {
        self.check_usable()?;
        let ReadRequest { from, below, .. } = request;
        if from < self.start || from > self.end {
            return Err(ReadError::OutOfRange { offset: from, start: self.start, end: self.end });
        }
        if from >= below.min(self.end) {
            return Ok(FetchDataInfo::default());
        }
        // No batch fits, and a lookup might wait for the disk.
        if !request.fits_batch() {
            return Ok(FetchDataInfo { region: None, has_more: true });
        }
        let mut at = self.segment_of(from);
        let (position, first_bytes) = loop {
            if let Some(found) = self.locate_batch(at, from)? {
                break found;
            }
            self.check_gap_after(at)?;
            at += 1;
            if at >= self.segments.len() {
                return Ok(FetchDataInfo::default());
            }
        };
        let limit = self.limit(at, position, request)?;
        let Some(available) = limit.checked_sub(position).filter(|bytes| *bytes > 0) else {
            return Ok(FetchDataInfo::default());
        };
        if request.max_bytes < first_bytes && !request.at_least_one {
            return Ok(FetchDataInfo { region: None, has_more: true });
        }
        let len = available.min(request.max_bytes.max(first_bytes));
        let next_segment = self.segments.get(at + 1).map(super::segment::Segment::base);
        let has_more = len < available || next_segment.is_some_and(|base| base < below.min(self.end));
        let mut region = self.region(at, position, len)?;
        if len < available {
            region.length = length_to_send(&region, first_bytes as usize);
        }
        Ok(FetchDataInfo { region: Some(region), has_more })
    }

    /// As [`Log::read`], but begins after the batches that the log cleaner has emptied, if records follow. kafkajs and other
    /// consumers advance only by records, and would repeat a fetch that returns none.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn read_records(&mut self, request: ReadRequest) -> Result<FetchDataInfo, ReadError> {
        let first = self.read_to_next_epoch(request)?;
        // A read at the end of the log saves the look at its first batch.
        if self.recent.position(request.from).is_some() {
            return Ok(first);
        }
        let Some(mut from) = self.end_of_empty_batches(&first, HEADER_BYTES)? else { return Ok(first) };
        let mut bytes_left = SKIPPED_BYTES_MAX;
        while bytes_left > 0 {
            let scan = ReadRequest { from, max_bytes: SCAN_BYTES as u32, at_least_one: false, ..request };
            let read = self.read(scan)?;
            let Some(end) = self.end_of_empty_batches(&read, SCAN_BYTES)? else { break };
            (from, bytes_left) =
                (end, bytes_left.saturating_sub(read.region.map_or(0, |region| region.length)));
        }
        let read = self.read_to_next_epoch(ReadRequest { from, ..request })?;
        Ok(if read.region.is_some() || read.has_more { read } else { first })
    }

    /// Ends a read after the first batch of the next leader epoch. The log cleaner keeps that batch, if necessary without
    /// records, and kafka-go panics at two such batches between records. The read cannot end before it: kafka-go would repeat
    /// the fetch of a compressed batch that has lost its last record. This holds for every log, as `cleanup.policy` can change.
    fn read_to_next_epoch(&mut self, request: ReadRequest) -> Result<FetchDataInfo, ReadError> {
        self.check_usable()?;
        let (at, below) = (self.segment_of(request.from), request.below.min(self.end));
        let next = self.epochs.next_start_after(request.from);
        let first = match next.filter(|next| *next < below && self.segment_of(*next) == at) {
            Some(next) if request.fits_batch() => {
                self.with_segment(at, |segment, files, config| segment.locate(files, config, next))?
            }
            _ => None,
        };
        match first.map(|first| first.header.next_offset()).filter(|end| *end < below) {
            Some(below) => {
                Ok(FetchDataInfo { has_more: true, ..self.read(ReadRequest { below, ..request })? })
            }
            None => self.read(request),
        }
    }

    /// Returns the offset after the batches without records in the first `bytes` of a read; `None` if it begins with another.
    fn end_of_empty_batches(
        &mut self,
        read: &FetchDataInfo,
        bytes: usize,
    ) -> Result<Option<Offset>, DiskFailure> {
        let Some(region) = &read.region else { return Ok(None) };
        let start = FileRegion { length: region.length.min(bytes), ..region.clone() };
        let bytes = start.read().map_err(|source| self.failure(source))?;
        let headers = Batches::of(&bytes).map_while(|batch| Some(*batch.ok()?.header()));
        Ok(headers.take_while(|header| header.count == 0).last().map(|header| header.next_offset()))
    }

    /// Returns the first batch whose largest timestamp is at least `timestamp`; the caller searches its records. `None`
    /// if there is none.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn first_batch_since(&mut self, timestamp: i64) -> Result<Option<StoredBatch>, ReadError> {
        self.next_batch_since(timestamp, self.start)
    }

    /// As [`Log::first_batch_since`], from the batch with offset `from` on.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn next_batch_since(
        &mut self,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<StoredBatch>, ReadError> {
        self.check_usable()?;
        for at in self.segment_of(from)..self.segments.len() {
            let largest =
                self.with_segment(at, |segment, files, config| segment.max_timestamp(files, config))?;
            if largest.is_none_or(|largest| largest.timestamp < timestamp) {
                continue;
            }
            let found = self.with_segment(at, |segment, files, config| {
                segment.locate_time(files, config, timestamp, from)
            })?;
            let Some(found) = found else { continue };
            return self.batch_at(at, found).map(Some);
        }
        Ok(None)
    }

    /// Returns the first batch with the largest timestamp, from the one with offset `from` on; `None` if no batch has one.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn batch_with_max_timestamp(&mut self, from: Offset) -> Result<Option<StoredBatch>, ReadError> {
        self.check_usable()?;
        let mut newest: Option<(usize, MaxTimestamp)> = None;
        // Backwards, so that the segment with `from` is scanned only if it may have the result.
        for at in (self.segment_of(from)..self.segments.len()).rev() {
            let at_least = newest.map_or(0, |(_, newest)| newest.timestamp);
            let largest = self.with_segment(at, |segment, files, config| {
                segment.max_timestamp_since(files, config, from, at_least)
            })?;
            newest = largest.map(|largest| (at, largest)).or(newest);
        }
        let Some((at, MaxTimestamp { offset, .. })) = newest else { return Ok(None) };
        let found = self.with_segment(at, |segment, files, config| segment.locate(files, config, offset))?;
        found.map(|found| self.batch_at(at, found)).transpose()
    }

    /// Runs `work` on a segment. An invalid batch takes the log out of service.
    pub(super) fn with_segment<T>(
        &mut self,
        at: usize,
        work: impl FnOnce(
            &mut super::segment::Segment,
            &super::files::Files,
            &super::config::LogConfig,
        ) -> Result<T, ScanError>,
    ) -> Result<T, SegmentError> {
        let Some(segment) = self.segments.get_mut(at) else {
            return Err(SegmentError::Disk(self.failure(io::Error::other("no such segment"))));
        };
        work(segment, &self.files, &self.config).map_err(|error| self.handle_lookup_error(at, error))
    }

    /// Returns position and size of the first batch in a segment that ends after `offset`.
    fn locate_batch(&mut self, at: usize, offset: Offset) -> Result<Option<(u32, u32)>, ReadError> {
        if at + 1 == self.segments.len()
            && let Some(position) = self.recent.position(offset)
        {
            let end = self.recent.next_position(position).unwrap_or(self.active().0.size());
            return Ok(Some((position, end.saturating_sub(position))));
        }
        let found = self.with_segment(at, |segment, files, config| segment.locate(files, config, offset))?;
        Ok(found.map(|found| (found.position, u32::try_from(found.header.size_bytes).unwrap_or(u32::MAX))))
    }

    /// Checks that a segment without a batch at the requested offset may end before the next one begins. Otherwise
    /// segments are missing in between.
    fn check_gap_after(&mut self, at: usize) -> Result<(), SegmentError> {
        let Some((segment, next)) = self.segments.get(at).zip(self.segments.get(at + 1)) else {
            return Ok(());
        };
        if is_far(segment.base(), next.base()) {
            return Ok(());
        }
        let reason = BatchError::Incomplete { have: 0, need: HEADER_BYTES };
        let position = segment.size();
        Err(self.handle_scan_error(at, ScanError::Corrupt { position, reason }))
    }

    /// Returns the position where the batches below `request.below` end, or an earlier one that exceeds
    /// `request.max_bytes`.
    fn limit(&mut self, at: usize, position: u32, request: ReadRequest) -> Result<u32, ReadError> {
        let below = request.below;
        let next = self.segments.get(at + 1).map_or(self.end, super::segment::Segment::base);
        let size = self.segments.get(at).map_or(0, super::segment::Segment::size);
        if below >= next {
            return Ok(size);
        }
        if at + 1 == self.segments.len()
            && let Some(position) = self.recent.position(below)
        {
            return Ok(position);
        }
        let near =
            self.with_segment(at, |segment, files, config| segment.boundary_before(files, config, below))?;
        if let Some(near) = near.filter(|near| near.saturating_sub(position) > request.max_bytes) {
            return Ok(near);
        }
        let found = self.with_segment(at, |segment, files, config| segment.locate(files, config, below))?;
        // A batch that starts before `below` and ends after it is excluded.
        Ok(found.map_or(size, |found| found.position))
    }

    fn batch_at(&mut self, at: usize, found: BatchPosition) -> Result<StoredBatch, ReadError> {
        let bytes = u32::try_from(found.header.size_bytes).unwrap_or(u32::MAX);
        let region = self.region(at, found.position, bytes)?;
        Ok(StoredBatch { header: found.header, region })
    }

    /// Returns a region of a segment after its checksums are verified.
    fn region(&mut self, at: usize, position: u32, len: u32) -> Result<FileRegion, ReadError> {
        let range = position..position.saturating_add(len);
        let limit = self.segments.get(at + 1).map_or(self.end, super::segment::Segment::base);
        let copied = self.recent.copied_region(position, len).filter(|_| at + 1 == self.segments.len());
        let Some(segment) = self.segments.get_mut(at) else {
            return Err(self.failure(io::Error::other("no such segment")).into());
        };
        let verified = segment.verify(&self.files, range, limit, &self.epochs);
        if let (Ok(()), Some(region)) = (&verified, copied) {
            return Ok(region);
        }
        let file = verified.and_then(|()| Ok(segment.file(&self.files)?));
        let file = file.map_err(|error| self.handle_lookup_error(at, error))?;
        Ok(FileRegion { file, position: u64::from(position), length: len as usize })
    }
}

/// Returns the length of a region without a cut batch at its end, if its batches are large. The reader would discard that part,
/// up to half of the response, and fetch it again.
pub(super) fn length_to_send(region: &FileRegion, first_bytes: usize) -> usize {
    let large = LARGE_BATCH_BYTES.max(region.length / LARGE_BATCHES_MAX);
    let (mut end, mut last_bytes) = (first_bytes, first_bytes);
    while last_bytes >= large {
        if end + HEADER_BYTES > region.length {
            return end.min(region.length);
        }
        let mut header = [0; HEADER_BYTES];
        let read = region.file.read_at(&mut header, region.position + end as u64);
        // Sending the region meets the same error.
        let (Ok(HEADER_BYTES), Ok(next)) = (read, BatchHeader::parse(&header)) else { break };
        if end + next.size_bytes > region.length {
            return end;
        }
        (end, last_bytes) = (end + next.size_bytes, next.size_bytes);
    }
    region.length
}
