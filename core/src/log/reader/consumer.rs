//! Reads for consumers. With `read_committed` they get the stored batches, and skip those of the listed transactions.

use std::ops::Range;

use quorate_protocol::{
    batch::{BatchHeader, Batches, HEADER_BYTES},
    fetch_response,
    outgoing::FileRegion,
};

use super::{Fetched, LogReader, ReadKind, ReaderError};
use crate::{
    ids::Offset,
    log::{AbortedTransaction, FetchDataInfo, ReadRequest, scan::SCAN_BYTES},
};

/// Limits the time for which one read skips emptied batches: about 17,000 of them, as many as a response of Kafka has.
const SKIPPED_BYTES_MAX: usize = 1 << 20;

impl Fetched {
    pub(in crate::log) fn new(data: FetchDataInfo, aborted: &[AbortedTransaction]) -> Self {
        let listed = |found: &AbortedTransaction| fetch_response::AbortedTransaction {
            producer: found.producer,
            first: found.first,
        };
        Self { data, aborted: aborted.iter().map(listed).collect() }
    }
}

impl LogReader<'_> {
    /// Reads by the rules of `kind`. With `lists_aborted`, it also returns the offsets to look up in the transaction indexes.
    pub(in crate::log) fn read_as(
        &mut self,
        request: ReadRequest,
        kind: ReadKind,
        lists_aborted: bool,
    ) -> Result<(FetchDataInfo, Option<Range<Offset>>), ReaderError> {
        let read = if kind == ReadKind::Batches { self.read(request)? } else { self.read_records(request)? };
        let ReadRequest { from, below, .. } = request;
        let end = match read.region.as_ref().filter(|_| lists_aborted) {
            Some(region) if read.has_more => Some(self.end_of_region(region)?.unwrap_or(below)),
            region => region.map(|_| below),
        };
        Ok((read, end.map(|end| from..end)))
    }

    /// See [`Log::read_records`](crate::log::Log::read_records).
    fn read_records(&mut self, request: ReadRequest) -> Result<FetchDataInfo, ReaderError> {
        let first = self.read_to_next_epoch(request)?;
        // A read at the end of the log saves the look at its first batch.
        if self.recent.is_some_and(|recent| recent.position(request.from).is_some()) {
            return Ok(first);
        }
        let Some(mut from) = end_of_empty_batches(&first, HEADER_BYTES)? else { return Ok(first) };
        let mut bytes_left = SKIPPED_BYTES_MAX;
        while bytes_left > 0 {
            let scan = ReadRequest { from, max_bytes: SCAN_BYTES as u32, at_least_one: false, ..request };
            let read = self.read(scan)?;
            let Some(end) = end_of_empty_batches(&read, SCAN_BYTES)? else { break };
            (from, bytes_left) =
                (end, bytes_left.saturating_sub(read.region.map_or(0, |region| region.length)));
        }
        let read = self.read_to_next_epoch(ReadRequest { from, ..request })?;
        Ok(if read.region.is_some() || read.has_more { read } else { first })
    }

    /// Ends a read after the first batch of the next leader epoch. The log cleaner keeps that batch, if necessary without
    /// records, and kafka-go panics at two such batches between records. The read cannot end before it: kafka-go would repeat
    /// the fetch of a compressed batch that has lost its last record. This holds for every log, as `cleanup.policy` can change.
    fn read_to_next_epoch(&mut self, request: ReadRequest) -> Result<FetchDataInfo, ReaderError> {
        let (at, below) = (self.segments.index_of(request.from), request.below.min(self.end));
        let first = match self.epochs.next_start_after(request.from) {
            Some(next) if next < below.min(self.end_of(at)) && request.fits_batch() => {
                self.locate(at, next)?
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

    /// Returns the offset after the last batch that begins in a region; `None` if it is unknown.
    fn end_of_region(&mut self, region: &FileRegion) -> Result<Option<Offset>, ReaderError> {
        let start = FileRegion { length: HEADER_BYTES, ..region.clone() }.read()?;
        let Ok(first) = BatchHeader::parse(&start) else { return Ok(None) };
        let end = u32::try_from(region.position + region.length as u64).unwrap_or(u32::MAX);
        let at = self.segments.index_of(first.base_offset);
        self.with_segment(at, |segment, files, config| segment.end_offset_at(files, config, end))
    }
}

/// Returns the offset after the batches without records in the first `bytes` of a read; `None` if it begins with another.
fn end_of_empty_batches(read: &FetchDataInfo, bytes: usize) -> Result<Option<Offset>, ReaderError> {
    let Some(region) = &read.region else { return Ok(None) };
    let bytes = FileRegion { length: region.length.min(bytes), ..region.clone() }.read()?;
    let headers = Batches::of(&bytes).map_while(|batch| Some(*batch.ok()?.header()));
    Ok(headers.take_while(|header| header.count == 0).last().map(|header| header.next_offset()))
}
