//! Iterates over the batches in a segment's file.

use std::{io, ops::Range};

use quorate_protocol::batch::{Batch, BatchError, BatchHeader, HEADER_BYTES};
use thiserror::Error;

use crate::{
    ids::Offset,
    runtime::{DiskFile, ErrorClass},
};

/// The read size of a lookup: about the distance between two index entries.
pub(super) const LOOKUP_BYTES: usize = 4096;

/// The read size of recovery and index rebuilds.
pub(super) const SCAN_BYTES: usize = 256 * 1024;

/// The read size of the verification for a fetch, which reads up to this much beyond its batches.
pub(super) const VERIFY_BYTES: usize = 64 * 1024;

/// The position of the first checksummed byte in a batch.
const CHECKED_FROM: u64 = 21;

#[derive(Debug, Error)]
pub(super) enum ScanError {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The bytes at `position` are not a valid batch.
    #[error("byte {position}: {reason}")]
    Corrupt { position: u32, reason: BatchError },
}

impl ScanError {
    /// Converts the error of a read in the batch at `position`. See [`Log::is_unreadable`](super::Log::is_unreadable).
    pub(super) fn of_read(position: u32, error: io::Error) -> Self {
        if ErrorClass::of(&error) == ErrorClass::Unreadable {
            Self::Corrupt { position, reason: BatchError::Unreadable }
        } else {
            Self::Io(error)
        }
    }

    pub(super) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Corrupt { reason: BatchError::Unreadable, .. })
    }
}

/// Fills `buffer`, or only its first `needed` bytes if a later sector is unreadable: that is damage of a later batch.
pub(super) fn read_ahead(
    file: &dyn DiskFile,
    buffer: &mut [u8],
    needed: usize,
    at: u64,
) -> io::Result<usize> {
    match file.read_at(buffer, at) {
        Err(error) if needed < buffer.len() && ErrorClass::of(&error) == ErrorClass::Unreadable => {
            file.read_at(buffer.get_mut(..needed).unwrap_or_default(), at)
        }
        read => read,
    }
}

/// Iterates from `position` to `end`, both at batch boundaries.
pub(super) struct BatchScanner<'a> {
    file: &'a dyn DiskFile,
    position: u32,
    end: u32,
    buffer: Vec<u8>,
    buffer_bytes: usize,
    buffer_at: u64,
}

impl<'a> BatchScanner<'a> {
    pub(super) fn new(file: &'a dyn DiskFile, position: u32, end: u32, buffer_bytes: usize) -> Self {
        Self { file, position, end, buffer: Vec::new(), buffer_bytes, buffer_at: 0 }
    }

    /// The next batch and its position; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<(u32, BatchHeader)>, ScanError> {
        let position = self.position;
        let Some(left) = self.end.checked_sub(position).filter(|left| *left > 0) else { return Ok(None) };
        let left = left as usize;
        let corrupt = |reason| ScanError::Corrupt { position, reason };
        let bytes = self
            .bytes(u64::from(position), left.min(HEADER_BYTES))
            .map_err(|error| ScanError::of_read(position, error))?;
        let header = BatchHeader::parse(bytes).map_err(corrupt)?;
        if header.size_bytes > left {
            return Err(corrupt(BatchError::Incomplete { have: left, need: header.size_bytes }));
        }
        // No overflow: the batch ends at or before `end`.
        self.position = position.saturating_add(u32::try_from(header.size_bytes).unwrap_or(u32::MAX));
        Ok(Some((position, header)))
    }

    /// Checks the offset of the batch that [`BatchScanner::next`] returned last. The previous one ends at `expected`.
    /// Checksums do not cover offsets. A gap is valid after compaction, but if the batch overlaps with the next one,
    /// its own offset is invalid.
    pub(super) fn check_offset(
        &mut self,
        position: u32,
        header: &BatchHeader,
        expected: Offset,
    ) -> Result<(), ScanError> {
        if header.base_offset <= expected {
            return Ok(());
        }
        if self.peek()?.is_some_and(|next| next.base_offset < header.next_offset()) {
            let (base, delta) = (header.base_offset.0, header.last_offset_delta);
            return Err(ScanError::Corrupt { position, reason: BatchError::Offsets { base, delta } });
        }
        Ok(())
    }

    /// The header of the next batch; `None` at the end, or if it is invalid: that is reported when the scan reaches it.
    pub(super) fn peek(&mut self) -> Result<Option<BatchHeader>, ScanError> {
        let position = self.position;
        let next = self.next();
        self.position = position;
        match next {
            Err(ScanError::Corrupt { .. }) => Ok(None),
            next => Ok(next?.map(|(_, header)| header)),
        }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.position >= self.end
    }

    /// Returns true if the last byte of the batch that [`BatchScanner::next`] returned last can be read.
    pub(super) fn is_end_readable(&mut self) -> bool {
        self.bytes(u64::from(self.position.saturating_sub(1)), 1).is_ok()
    }

    /// Verifies the checksum of a batch.
    pub(super) fn check(&mut self, position: u32, header: &BatchHeader) -> Result<(), ScanError> {
        let computed =
            self.checksum(position, header).map_err(|error| ScanError::of_read(position, error))?;
        if computed == header.crc {
            return Ok(());
        }
        Err(ScanError::Corrupt { position, reason: BatchError::Checksum { stored: header.crc, computed } })
    }

    /// Reads a whole batch after its checksum is verified.
    pub(super) fn batch(&mut self, position: u32, header: &BatchHeader) -> Result<Batch<'_>, ScanError> {
        self.check(position, header)?;
        let bytes = self
            .bytes(position.into(), header.size_bytes)
            .map_err(|error| ScanError::of_read(position, error))?;
        Ok(Batch::split_first(bytes).map_err(|reason| ScanError::Corrupt { position, reason })?.0)
    }

    /// Returns whether the bytes from `position` to the end are a valid batch, whatever its length field states.
    pub(super) fn is_rest_a_batch(&mut self, position: u32) -> io::Result<bool> {
        let size_bytes = self.end.saturating_sub(position) as usize;
        let Ok(header) = BatchHeader::parse(self.bytes(u64::from(position), size_bytes.min(HEADER_BYTES))?)
        else {
            return Ok(false);
        };
        Ok(self.checksum(position, &BatchHeader { size_bytes, ..header })? == header.crc)
    }

    /// Reads in pieces of the buffer size: the length comes from the disk and may be invalid.
    fn checksum(&mut self, position: u32, header: &BatchHeader) -> io::Result<u32> {
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        let mut at = u64::from(position) + CHECKED_FROM;
        let end = u64::from(position) + header.size_bytes as u64;
        while at < end {
            let have = self.buffered();
            let piece_max = if have.contains(&at) { have.end - at } else { self.buffer_bytes as u64 };
            let piece = (end - at).min(piece_max) as usize;
            digest.update(self.bytes(at, piece)?);
            at += piece as u64;
        }
        Ok((digest.finalize() & u64::from(u32::MAX)) as u32)
    }

    fn buffered(&self) -> Range<u64> {
        self.buffer_at..self.buffer_at + self.buffer.len() as u64
    }

    /// Returns `len` bytes at position `at`, which must be in the file.
    fn bytes(&mut self, at: u64, len: usize) -> io::Result<&[u8]> {
        let have = self.buffered();
        if !(have.contains(&at) && at + len as u64 <= have.end) {
            let wanted = u64::from(self.end).saturating_sub(at).min(self.buffer_bytes.max(len) as u64);
            self.buffer.resize(wanted as usize, 0);
            let read = read_ahead(self.file, &mut self.buffer, len, at);
            self.buffer.truncate(read.as_ref().map_or(0, |read| *read));
            self.buffer_at = at;
            // Each attempt at an unreadable sector may take seconds.
            if (read? as u64) < wanted {
                self.buffer_bytes = self.buffer_bytes.min(LOOKUP_BYTES);
            }
        }
        let start = (at - self.buffer_at) as usize;
        self.buffer
            .get(start..start + len)
            .ok_or_else(|| io::Error::new(io::ErrorKind::UnexpectedEof, "a segment is shorter than expected"))
    }
}

/// Searches for the first valid batch at or after `position`, at any byte, that may follow `expected`. Used after an
/// invalid batch, whose length is unknown.
pub(super) fn find_batch(
    file: &dyn DiskFile,
    position: u32,
    end: u32,
    expected: Offset,
) -> io::Result<Option<(u32, BatchHeader)>> {
    let mut window = Vec::new();
    let mut start = position;
    while end.saturating_sub(start) as usize >= HEADER_BYTES {
        let wanted = (end - start).min(SCAN_BYTES as u32) as usize;
        window.resize(wanted, 0);
        let read = file.read_at(&mut window, u64::from(start))?;
        window.truncate(read);
        for (at, header) in window.windows(HEADER_BYTES).enumerate() {
            let Some(header) = plausible(header, expected) else { continue };
            let position = start.saturating_add(at as u32);
            if header.size_bytes > (end - position) as usize {
                continue;
            }
            match BatchScanner::new(file, position, end, LOOKUP_BYTES).check(position, &header) {
                Ok(()) => return Ok(Some((position, header))),
                Err(ScanError::Io(error)) => return Err(error),
                Err(ScanError::Corrupt { .. }) => {}
            }
        }
        if read < wanted || read < HEADER_BYTES {
            break;
        }
        // The windows overlap by one header, so that a header across their boundary is found.
        start = start.saturating_add((read - HEADER_BYTES + 1) as u32);
    }
    Ok(None)
}

/// Parses a header and checks its offset. Most bytes are rejected here, before a checksum is computed.
fn plausible(bytes: &[u8], expected: Offset) -> Option<BatchHeader> {
    let header = BatchHeader::parse(bytes).ok()?;
    let ahead = header.base_offset.0.checked_sub(expected.0)?;
    (0..i64::from(i32::MAX)).contains(&ahead).then_some(header)
}
