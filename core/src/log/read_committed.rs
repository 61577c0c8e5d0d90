//! Reads for consumers with `read_committed`. They get the stored batches, and skip those of the listed transactions.

use quorate_protocol::{
    batch::{BatchHeader, HEADER_BYTES},
    fetch_response::AbortedTransaction,
    outgoing::FileRegion,
};

use super::{
    config::LogConfig,
    files::Files,
    log::Log,
    read::{FetchDataInfo, ReadError, ReadRequest},
    scan::{BatchScanner, LOOKUP_BYTES, ScanError},
    segment::Segment,
};
use crate::ids::Offset;

impl Log {
    /// As [`Log::read_records`] below the last stable offset. Adds the aborted transactions that overlap the result to `aborted`.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn read_committed(
        &mut self,
        request: ReadRequest,
        aborted: &mut Vec<AbortedTransaction>,
    ) -> Result<FetchDataInfo, ReadError> {
        let read = self.read_records(request)?;
        let ReadRequest { from, below, .. } = request;
        if let Some(region) = &read.region
            && self.has_aborted_transactions(from..below)
        {
            let end = if read.has_more { self.end_of_region(region)?.unwrap_or(below) } else { below };
            let found = self.aborted_transactions(from..end)?.into_iter();
            aborted.extend(
                found.map(|found| AbortedTransaction { producer: found.producer, first: found.first }),
            );
        }
        Ok(read)
    }

    /// Returns the offset after the last batch that begins in a region; `None` if it is unknown.
    fn end_of_region(&mut self, region: &FileRegion) -> Result<Option<Offset>, ReadError> {
        let start = FileRegion { length: HEADER_BYTES, ..region.clone() };
        let start = start.read().map_err(|source| self.failure(source))?;
        let Ok(first) = BatchHeader::parse(&start) else { return Ok(None) };
        let end = u32::try_from(region.position + region.length as u64).unwrap_or(u32::MAX);
        let at = self.segment_of(first.base_offset);
        Ok(self.with_segment(at, |segment, files, config| segment.end_offset_at(files, config, end))?)
    }
}

impl Segment {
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
}
