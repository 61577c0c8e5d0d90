//! Loaded blocks, and the batches of a read in them. A response refers to them as to a region of a file.

use std::{
    io::{self, IoSlice},
    os::fd::BorrowedFd,
    sync::Arc,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_protocol::{
    batch::{BatchHeader, Batches},
    outgoing::FileRegion,
};

use super::cache::Content;
use crate::{
    ids::{LeaderEpoch, Offset},
    log::ReadRequest,
    runtime::DiskFile,
    tiered::segment::Block,
};

/// The verified bytes of a block. They are empty after a revocation.
pub(super) struct LoadedBlock {
    pub(super) block: Block,
    bytes: Mutex<Bytes>,
}

impl LoadedBlock {
    /// Returns `None` for damaged bytes. It copies the others, so that the blocks of a download are freed one by one.
    pub(super) fn verified(block: &Block, bytes: &[u8]) -> Option<Self> {
        let loaded = || Self { block: block.clone(), bytes: Mutex::new(Bytes::copy_from_slice(bytes)) };
        block.is_intact(bytes).then(loaded)
    }

    pub(super) fn content(&self) -> Bytes {
        self.bytes.lock().clone()
    }

    /// Returns the position in the segment and the header of each batch.
    fn headers(&self) -> impl Iterator<Item = (u64, BatchHeader)> + use<> {
        let (bytes, start, mut at) = (self.content(), self.block.positions.start, 0);
        std::iter::from_fn(move || {
            let header = *Batches::of(bytes.get(at..)?).next()?.ok()?.header();
            let position = start + at as u64;
            at += header.size_bytes;
            Some((position, header))
        })
    }
}

impl Content for LoadedBlock {
    fn bytes(&self) -> usize {
        self.block.bytes()
    }

    fn revoke(&self) {
        *self.bytes.lock() = Bytes::new();
    }
}

/// The batches of a read.
pub(super) struct Selected {
    pub(super) region: FileRegion,
    /// The offset after the last batch.
    pub(super) next: Offset,
    /// The size of the blocks that `region` keeps in memory.
    pub(super) pinned_bytes: usize,
}

/// Consecutive blocks of a segment. They read as its `.log` does at their positions.
pub(super) struct Blocks(pub(super) Vec<Arc<LoadedBlock>>);

impl Blocks {
    /// Returns the batches that a consumer gets from a local segment too, without a cut one at the end. So the read skips
    /// emptied batches, and ends with the first batch of the next leader epoch.
    pub(super) fn select(
        mut self,
        request: ReadRequest,
        epochs: &[(LeaderEpoch, Offset)],
    ) -> Option<Selected> {
        let (start, first) = self.first_batch(request)?;
        let (mut end, mut next) = (start + first.size_bytes as u64, first.next_offset());
        let end_max = start + u64::from(request.max_bytes);
        if end > end_max && !request.at_least_one {
            return None;
        }
        let next_epoch = epochs.get(epochs.partition_point(|(_, start)| *start < next));
        let last = next_epoch.map_or(Offset(i64::MAX), |(_, start)| *start);
        let fits = |end: u64, next: Offset| end <= end_max && next <= request.below;
        let whole = self.0.iter().map(|loaded| &loaded.block);
        for block in whole
            .take_while(|block| fits(block.positions.end, block.offsets.end) && block.offsets.end <= last)
        {
            (end, next) = (end.max(block.positions.end), next.max(block.offsets.end));
        }
        let scanned = end;
        let rest = self.0.iter().filter(|loaded| loaded.block.positions.end > scanned);
        for (position, header) in rest.flat_map(|loaded| loaded.headers()).filter(|(at, _)| *at >= scanned) {
            if next > last || !fits(position + header.size_bytes as u64, header.next_offset()) {
                break;
            }
            (end, next) = (position + header.size_bytes as u64, header.next_offset());
        }
        self.0.retain(|loaded| loaded.block.positions.end > start && loaded.block.positions.start < end);
        let pinned_bytes = self.0.iter().map(|loaded| loaded.block.bytes()).sum();
        let region = FileRegion { file: Arc::new(self), position: start, length: (end - start) as usize };
        Some(Selected { region, next, pinned_bytes })
    }

    /// Returns the first requested batch with records, or the last one if none has any.
    fn first_batch(&self, request: ReadRequest) -> Option<(u64, BatchHeader)> {
        let headers = self.0.iter().flat_map(|loaded| loaded.headers());
        let requested = headers.skip_while(|(_, header)| header.next_offset() <= request.from);
        let mut found = None;
        for (position, header) in requested.take_while(|(_, header)| header.next_offset() <= request.below) {
            found = Some((position, header));
            if header.count > 0 {
                break;
            }
        }
        found
    }
}

fn read_only() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[async_trait]
impl DiskFile for Blocks {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let first = self.0.partition_point(|loaded| loaded.block.positions.end <= offset);
        let mut filled = 0;
        for loaded in self.0.iter().skip(first) {
            let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) else { break };
            let (content, at) =
                (loaded.content(), (offset + filled as u64).checked_sub(loaded.block.positions.start));
            let source = at.and_then(|at| content.get(at as usize..)).filter(|source| !source.is_empty());
            let revoked =
                || io::Error::other("the response was not read in time, and other readers needed its memory");
            filled += io::Read::read(&mut source.ok_or_else(revoked)?, rest)?;
        }
        Ok(filled)
    }

    fn write_at(&self, _: &mut [IoSlice<'_>], _: u64) -> io::Result<()> {
        read_only()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.last().map_or(0, |loaded| loaded.block.positions.end))
    }

    fn modified_ms(&self) -> Option<i64> {
        None
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    async fn sync(&self) -> io::Result<()> {
        read_only()
    }

    fn sync_now(&self) -> io::Result<()> {
        read_only()
    }

    fn can_sync_file_system(&self) -> bool {
        false
    }

    async fn sync_file_system(&self) -> io::Result<()> {
        read_only()
    }

    fn read_ahead(&self, _: u64, _: u64) {}

    fn start_write_back(&self, _: u32) {}

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
