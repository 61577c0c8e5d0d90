//! Builds the `.meta` object of a segment from its bytes, and verifies them on the way.

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use quorate_consensus::ids::Offset;
use quorate_protocol::batch::{BatchError, BatchHeader, HEADER_BYTES};
use thiserror::Error;

use super::{AbortedEntry, BLOCK_BYTES, SegmentIndex, SegmentMeta, index::BlockEnd};

/// The checksum of a batch covers its bytes from this position on.
const CHECKED_START: usize = 21;

/// The segment must not be uploaded.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SegmentError {
    #[error("the batch at byte {position} is damaged: {reason}")]
    Damaged { position: u32, reason: BatchError },
    #[error("the segment has 4 GiB or more")]
    TooLarge,
    #[error("an aborted transaction has the offsets {first} to {last}")]
    Aborted { first: Offset, last: Offset },
}

pub struct SegmentMetaBuilder {
    block_bytes_max: usize,
    base: Offset,
    /// The last block includes the current batch, and lacks its checksum.
    ends: Vec<BlockEnd>,
    block_start: u32,
    block_crc: Digest,
    batch_start: u32,
    /// The received part of the next header.
    header: Vec<u8>,
    /// The header of the current batch, and the number of its bytes that are still to come.
    batch: Option<(BatchHeader, usize)>,
    batch_crc: Digest,
    error: Option<SegmentError>,
}

impl Default for SegmentMetaBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl SegmentMetaBuilder {
    #[must_use]
    pub fn new() -> Self {
        Self::with_block_bytes(BLOCK_BYTES)
    }

    /// A builder of blocks with another size than [`BLOCK_BYTES`]. Readers accept any.
    #[must_use]
    pub fn with_block_bytes(block_bytes_max: usize) -> Self {
        Self {
            block_bytes_max,
            base: Offset(0),
            ends: Vec::new(),
            block_start: 0,
            block_crc: Digest::new(CrcAlgorithm::Crc32Iscsi),
            batch_start: 0,
            header: Vec::with_capacity(HEADER_BYTES),
            batch: None,
            batch_crc: Digest::new(CrcAlgorithm::Crc32Iscsi),
            error: None,
        }
    }

    /// Adds the next bytes of the `.log`. They may end anywhere.
    ///
    /// # Errors
    /// A batch has a wrong checksum, or begins before the end of the previous one. All later calls fail too.
    pub fn push(&mut self, mut bytes: &[u8]) -> Result<(), SegmentError> {
        while self.error.is_none() && !bytes.is_empty() {
            let missing = self.batch.map_or(HEADER_BYTES - self.header.len(), |(_, missing)| missing);
            let (part, rest) = bytes.split_at(missing.min(bytes.len()));
            let pushed = if self.batch.is_some() { self.push_records(part) } else { self.push_header(part) };
            (self.error, bytes) = (pushed.err(), rest);
        }
        self.error.map_or(Ok(()), Err)
    }

    /// `aborted` has all aborted transactions that overlap the segment, also those with their marker in a later one.
    ///
    /// # Errors
    /// As [`SegmentMetaBuilder::push`], or the bytes end inside a batch.
    pub fn finish(
        mut self,
        producer_snapshot: Bytes,
        aborted: Vec<AbortedEntry>,
    ) -> Result<SegmentMeta, SegmentError> {
        self.error.map_or(Ok(()), Err)?;
        let (have, need) = match self.batch {
            Some((header, missing)) => (header.size_bytes - missing, header.size_bytes),
            None => (self.header.len(), HEADER_BYTES),
        };
        if have > 0 {
            return Err(self.damaged(BatchError::Incomplete { have, need }));
        }
        if let Some(entry) = aborted.iter().find(|entry| !(Offset(0)..=entry.last).contains(&entry.first)) {
            return Err(SegmentError::Aborted { first: entry.first, last: entry.last });
        }
        self.close_block();
        Ok(SegmentMeta {
            index: SegmentIndex::new(self.base, self.ends, aborted),
            producer_snapshot,
            final_gap: 0,
        })
    }

    fn push_header(&mut self, part: &[u8]) -> Result<(), SegmentError> {
        self.header.extend_from_slice(part);
        if self.header.len() < HEADER_BYTES {
            return Ok(());
        }
        let header = BatchHeader::parse(&self.header).map_err(|reason| self.damaged(reason))?;
        self.index_batch(&header)?;
        self.block_crc.update(&self.header);
        self.batch_crc.reset();
        self.batch_crc.update(self.header.split_at(CHECKED_START).1);
        self.header.clear();
        self.batch = Some((header, header.size_bytes - HEADER_BYTES));
        // A batch without records ends here.
        self.push_records(&[])
    }

    fn index_batch(&mut self, header: &BatchHeader) -> Result<(), SegmentError> {
        match self.ends.last() {
            None => self.base = header.base_offset,
            Some(last) if header.base_offset < last.offset => {
                let (base, delta) = (header.base_offset.0, header.last_offset_delta);
                return Err(self.damaged(BatchError::Offsets { base, delta }));
            }
            Some(_) => {}
        }
        let bytes = u32::try_from(header.size_bytes).ok();
        let position =
            bytes.and_then(|bytes| self.batch_start.checked_add(bytes)).ok_or(SegmentError::TooLarge)?;
        let end =
            BlockEnd { offset: header.next_offset(), position, crc: 0, max_timestamp: header.max_timestamp };
        match self.ends.last_mut() {
            Some(last) if (position - self.block_start) as usize <= self.block_bytes_max => {
                *last = BlockEnd { max_timestamp: last.max_timestamp.max(end.max_timestamp), ..end };
            }
            _ => {
                self.close_block();
                self.ends.push(end);
            }
        }
        Ok(())
    }

    fn push_records(&mut self, part: &[u8]) -> Result<(), SegmentError> {
        let Some((header, missing)) = self.batch.take() else { return Ok(()) };
        self.block_crc.update(part);
        self.batch_crc.update(part);
        if part.len() < missing {
            self.batch = Some((header, missing - part.len()));
            return Ok(());
        }
        let computed = self.batch_crc.finalize() as u32;
        if computed != header.crc {
            return Err(self.damaged(BatchError::Checksum { stored: header.crc, computed }));
        }
        self.batch_start = self.ends.last().map_or(0, |last| last.position);
        Ok(())
    }

    fn close_block(&mut self) {
        if let Some(last) = self.ends.last_mut() {
            (last.crc, self.block_start) = (self.block_crc.finalize() as u32, last.position);
        }
        self.block_crc.reset();
    }

    fn damaged(&self, reason: BatchError) -> SegmentError {
        SegmentError::Damaged { position: self.batch_start, reason }
    }
}
