//! Reads the whole batches of a segment, and verifies them: a cleaned segment counts as verified.

use std::sync::Arc;

use quorate_protocol::batch::{Batch, BatchError, BatchHeader};

use super::segment_groups::SourceSegment;
use crate::{
    ids::Offset,
    log::{
        leader_epoch_cache::LeaderEpochCache,
        scan::{ScanError, read_ahead},
    },
    runtime::DiskFile,
};

/// The read size. The buffer grows for a larger batch.
const CHUNK_BYTES: usize = 1 << 20;

pub(super) struct BatchReader {
    file: Arc<dyn DiskFile>,
    /// The end of the segment.
    size: u32,
    buffer: Vec<u8>,
    /// The position of the buffer in the file.
    buffer_at: u32,
    /// The start of the next batch in the buffer.
    next: usize,
    order: BatchOrder,
}

/// Checks offsets and leader epochs, which the checksum does not cover.
struct BatchOrder {
    epochs: Arc<LeaderEpochCache>,
    /// The end offset of the previous batch.
    next_offset: Offset,
    segment_end: Offset,
    /// The position of the previous batch and its error, if it follows a gap.
    after_gap: Option<(u32, BatchError)>,
}

impl BatchOrder {
    fn check(&mut self, position: u32, header: &BatchHeader) -> Result<(), ScanError> {
        let reason = BatchError::Offsets { base: header.base_offset.0, delta: header.last_offset_delta };
        if header.base_offset < self.next_offset {
            // The offset of the previous batch may be the invalid one, if it has left a gap.
            let (position, reason) = self.after_gap.unwrap_or((position, reason));
            return Err(ScanError::Corrupt { position, reason });
        }
        if header.next_offset() > self.segment_end
            || !self.epochs.is_valid_at(header.base_offset, header.leader_epoch)
        {
            return Err(ScanError::Corrupt { position, reason });
        }
        self.after_gap = (header.base_offset > self.next_offset).then_some((position, reason));
        self.next_offset = header.next_offset();
        Ok(())
    }
}

impl BatchReader {
    /// Reads the first `size` bytes of `source`.
    pub(super) fn new(
        file: Arc<dyn DiskFile>,
        source: &SourceSegment,
        size: u32,
        epochs: Arc<LeaderEpochCache>,
    ) -> Self {
        let order = BatchOrder { epochs, next_offset: source.base, segment_end: source.end, after_gap: None };
        Self { file, size, buffer: Vec::new(), buffer_at: 0, next: 0, order }
    }

    /// The position of the next batch.
    pub(super) fn position(&self) -> u32 {
        self.buffer_at.saturating_add(u32::try_from(self.next).unwrap_or(u32::MAX))
    }

    /// Returns the next batch; `None` at the end of the segment.
    pub(super) fn next(&mut self) -> Result<Option<Batch<'_>>, ScanError> {
        let position = self.position();
        if position >= self.size {
            return Ok(None);
        }
        let corrupt = |reason| ScanError::Corrupt { position, reason };
        while let Err(BatchError::Incomplete { need, .. }) = Batch::split_first(self.rest()) {
            self.fill(need)?;
        }
        let next = self.next;
        let bytes = BatchHeader::parse(self.rest()).map_err(corrupt)?.size_bytes;
        self.next += bytes;
        let (batch, _) = Batch::split_first(self.buffer.get(next..).unwrap_or_default()).map_err(corrupt)?;
        batch.check_crc().map_err(corrupt)?;
        self.order.check(position, batch.header())?;
        Ok(Some(batch))
    }

    fn rest(&self) -> &[u8] {
        self.buffer.get(self.next..).unwrap_or_default()
    }

    /// Reads on until the buffer has `need` bytes of the next batch.
    fn fill(&mut self, need: usize) -> Result<(), ScanError> {
        let position = self.position();
        let left = self.size.saturating_sub(position) as usize;
        let have = self.buffer.len() - self.next;
        let reason = BatchError::Incomplete { have: left, need };
        if need > left {
            return Err(ScanError::Corrupt { position, reason });
        }
        self.buffer.drain(..self.next);
        (self.buffer_at, self.next) = (position, 0);
        self.buffer.resize(need.max(CHUNK_BYTES).min(left), 0);
        let read_at = u64::from(position) + have as u64;
        let read =
            read_ahead(&*self.file, self.buffer.get_mut(have..).unwrap_or_default(), need - have, read_at);
        let read = read.map_err(|error| ScanError::of_read(position, error))?;
        self.buffer.truncate(have + read);
        // A segment that was truncated in the meantime is shorter.
        if self.buffer.len() < need { Err(ScanError::Corrupt { position, reason }) } else { Ok(()) }
    }
}
