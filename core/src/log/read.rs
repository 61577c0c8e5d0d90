//! The reads of a log under the replica's lock, and the handling of their errors. [`LogReader`] finds the batches.

use std::io;

use quorate_protocol::{
    batch::{BatchHeader, HEADER_BYTES},
    fetch_response::AbortedTransaction,
    outgoing::FileRegion,
};
use thiserror::Error;

use super::{
    error::{DiskFailure, SegmentError, Unusable},
    log::Log,
    reader::{Fetched, LogReader, ReadKind, ReaderError},
    scan::ScanError,
};
use crate::ids::Offset;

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
    pub(super) fn fits_batch(&self) -> bool {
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
        Ok(self.read_as(request, ReadKind::Batches)?.data)
    }

    /// As [`Log::read`], but begins after the batches that the log cleaner has emptied, if records follow. kafkajs and other
    /// consumers advance only by records, and would repeat a fetch that returns none.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn read_records(&mut self, request: ReadRequest) -> Result<FetchDataInfo, ReadError> {
        Ok(self.read_as(request, ReadKind::Records)?.data)
    }

    /// As [`Log::read_records`] below the last stable offset. Adds the aborted transactions that overlap the result to `aborted`.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn read_committed(
        &mut self,
        request: ReadRequest,
        aborted: &mut Vec<AbortedTransaction>,
    ) -> Result<FetchDataInfo, ReadError> {
        let read = self.read_as(request, ReadKind::Committed)?;
        aborted.extend(read.aborted);
        Ok(read.data)
    }

    pub(crate) fn read_as(&mut self, request: ReadRequest, kind: ReadKind) -> Result<Fetched, ReadError> {
        self.check_usable()?;
        if request.from < self.local_start() || request.from > self.end {
            return Err(ReadError::OutOfRange {
                offset: request.from,
                start: self.local_start(),
                end: self.end,
            });
        }
        let lists_aborted = self.lists_aborted(request, kind);
        let (data, offsets) = self.with_reader(|reader| reader.read_as(request, kind, lists_aborted))?;
        let aborted = offsets.map(|offsets| self.aborted_transactions(offsets)).transpose()?;
        Ok(Fetched::new(data, &aborted.unwrap_or_default()))
    }

    /// Returns whether a read has to look up aborted transactions.
    pub(super) fn lists_aborted(&self, request: ReadRequest, kind: ReadKind) -> bool {
        kind == ReadKind::Committed && self.has_aborted_transactions(request.from..request.below)
    }

    /// Returns the first batch whose largest timestamp is at least `timestamp`; the caller searches its records. `None`
    /// if there is none.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn first_batch_since(&mut self, timestamp: i64) -> Result<Option<StoredBatch>, ReadError> {
        self.next_batch_since(timestamp, self.local_start())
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
        self.with_reader(|reader| {
            reader.find_since(timestamp, from)?.map(|found| reader.stored_batch(found)).transpose()
        })
    }

    /// Returns the first batch with the largest timestamp, from the one with offset `from` on; `None` if no batch has one.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn batch_with_max_timestamp(&mut self, from: Offset) -> Result<Option<StoredBatch>, ReadError> {
        self.check_usable()?;
        self.with_reader(|reader| {
            reader.find_max_timestamp(from)?.map(|found| reader.stored_batch(found)).transpose()
        })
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

    /// Runs `work` on the log itself. An invalid batch takes the log out of service.
    fn with_reader<T>(
        &mut self,
        work: impl FnOnce(&mut LogReader<'_>) -> Result<T, ReaderError>,
    ) -> Result<T, ReadError> {
        let mut reader = LogReader {
            segments: &mut self.segments,
            next_base: None,
            end: self.end,
            files: &self.files,
            config: &self.config,
            epochs: &self.epochs,
            recent: Some(&self.recent),
            now: self.clock.now(),
            changes: None,
        };
        work(&mut reader).map_err(|error| match error {
            ReaderError::Segment(at, error) => self.handle_lookup_error(at, error).into(),
            ReaderError::Io(source) => self.failure(source).into(),
        })
    }
}
