//! A segment file whose newest bytes are still in buffers. Its sync writes them past the page cache.
//!
//! ```text
//!  blocks of the file   |        |        |        |        |
//!  a chunk                   [head|       body      |tail]
//! ```
//! Only the body is written directly. Head and tail share their blocks with other writes, and go through the page cache. So no
//! page gets both kinds of writes, and the length of the file is always that of its bytes. Chunks are written in order: after a
//! crash of the process, the file has a prefix of the appends.
//!
//! Any other call that concerns the chunks first moves them to the page cache. So bytes that were read, or counted by `len`, are
//! in the file for all descriptors. The WAL and the checkpoints rely on that, because they sync segments by name.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    ops::Range,
    os::fd::BorrowedFd,
    sync::Arc,
};

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};

use super::buffers::{Buffer, DirectBuffers};
use crate::runtime::DiskFile;

pub(super) struct DirectFile {
    /// The descriptor for all calls but direct writes.
    cached: Arc<dyn DiskFile>,
    direct: Arc<dyn DiskFile>,
    buffers: Arc<DirectBuffers>,
    /// The bytes that are not in the file yet, without a gap. A chunk stays here during its write.
    chunks: Mutex<VecDeque<Arc<Chunk>>>,
    /// Held during the write of a chunk. Appends do not take it.
    writing: Mutex<()>,
}

/// Bytes of the file in one buffer, at the same distance from the start of a block.
struct Chunk {
    buffer: Buffer,
    /// The position in the file that corresponds to the start of the buffer.
    base: u64,
    range: Range<u64>,
}

impl Chunk {
    fn bytes(&self, range: Range<u64>) -> &[u8] {
        let (start, end) = ((range.start - self.base) as usize, (range.end - self.base) as usize);
        self.buffer.bytes().get(start..end).unwrap_or_default()
    }

    fn room(&self) -> usize {
        self.buffer.bytes().len() - (self.range.end - self.base) as usize
    }

    /// Copies as many of `bytes` as fit, and returns the rest.
    fn fill<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let (now, rest) = bytes.split_at(bytes.len().min(self.room()));
        let start = (self.range.end - self.base) as usize;
        self.buffer.bytes_mut().split_at_mut(start).1.split_at_mut(now.len()).0.copy_from_slice(now);
        self.range.end += now.len() as u64;
        rest
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    Direct,
    PageCache,
}

impl DirectFile {
    pub(super) fn new(
        cached: Arc<dyn DiskFile>,
        direct: Arc<dyn DiskFile>,
        buffers: Arc<DirectBuffers>,
    ) -> Self {
        Self { cached, direct, buffers, chunks: Mutex::default(), writing: Mutex::default() }
    }

    pub(super) fn cached(&self) -> &Arc<dyn DiskFile> {
        &self.cached
    }

    pub(super) fn has_chunks(&self) -> bool {
        !self.chunks.lock().is_empty()
    }

    /// Copies an append at `position`, the end of all earlier ones. Returns false, and changes nothing, without enough buffers.
    pub(super) fn buffer(&self, position: u64, pieces: &[&[u8]]) -> bool {
        let mut chunks = self.chunks.lock();
        // A chunk that is being written is shared.
        let room = chunks.back_mut().and_then(Arc::get_mut).map_or(0, |last| last.room());
        let end = position + pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        let Some(added) = self.empty_chunks(position + room as u64..end) else { return false };
        let first = chunks.len() - usize::from(room > 0);
        chunks.extend(added);
        let mut open = chunks.range_mut(first..).filter_map(Arc::get_mut).peekable();
        for mut bytes in pieces.iter().copied() {
            while let Some(chunk) = open.peek_mut().filter(|_| !bytes.is_empty()) {
                bytes = chunk.fill(bytes);
                open.next_if(|chunk| chunk.room() == 0);
            }
        }
        true
    }

    /// Returns the chunks that have room for a range of the file.
    fn empty_chunks(&self, mut range: Range<u64>) -> Option<Vec<Arc<Chunk>>> {
        let mut chunks = Vec::new();
        while !range.is_empty() {
            let base = range.start - range.start % self.buffers.block_bytes() as u64;
            chunks.push(Arc::new(Chunk {
                buffer: self.buffers.take()?,
                base,
                range: range.start..range.start,
            }));
            range.start = base + self.buffers.buffer_bytes() as u64;
        }
        Some(chunks)
    }

    /// Writes all chunks to the page cache. It waits for at most one direct write.
    pub(super) fn move_to_page_cache(&self) -> io::Result<()> {
        self.write_chunks(Route::PageCache)
    }

    /// Writes the bytes of all appends up to now. After an error the remaining chunks stay.
    fn write_chunks(&self, route: Route) -> io::Result<()> {
        let Some(end) = self.chunks.lock().back().map(|last| last.range.end) else { return Ok(()) };
        let mut writing = self.writing.lock();
        loop {
            let first = self.chunks.lock().front().filter(|first| first.range.start < end).cloned();
            let Some(chunk) = first else { return Ok(()) };
            self.write_chunk(&chunk, route)?;
            self.chunks.lock().pop_front();
            if route == Route::Direct {
                MutexGuard::bump(&mut writing);
            }
        }
    }

    fn write_chunk(&self, chunk: &Chunk, route: Route) -> io::Result<()> {
        let (Range { start, end }, block) = (chunk.range.clone(), self.buffers.block_bytes() as u64);
        let body = start.next_multiple_of(block)..end - end % block;
        let write = |file: &dyn DiskFile, range: Range<u64>| match chunk.bytes(range.clone()) {
            [] => Ok(()),
            bytes => file.write_at(&mut [IoSlice::new(bytes)], range.start),
        };
        if route == Route::PageCache || body.is_empty() {
            return write(&*self.cached, start..end);
        }
        write(&*self.cached, start..body.start)?;
        write(&*self.direct, body.clone())?;
        write(&*self.cached, body.end..end)
    }
}

#[async_trait]
impl DiskFile for DirectFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let end = offset + buffer.len() as u64;
        if self.chunks.lock().front().is_some_and(|first| first.range.start < end) {
            self.move_to_page_cache()?;
        }
        self.cached.read_at(buffer, offset)
    }

    fn write_at(&self, slices: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.move_to_page_cache()?;
        self.cached.write_at(slices, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.move_to_page_cache()?;
        self.cached.len()
    }

    fn modified_ms(&self) -> Option<i64> {
        self.cached.modified_ms().filter(|_| !self.has_chunks())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.move_to_page_cache()?;
        self.cached.set_len(len)
    }

    async fn sync(&self) -> io::Result<()> {
        self.write_chunks(Route::Direct)?;
        self.cached.sync().await
    }

    fn sync_now(&self) -> io::Result<()> {
        self.move_to_page_cache()?;
        self.cached.sync_now()
    }

    fn can_sync_file_system(&self) -> bool {
        self.cached.can_sync_file_system()
    }

    async fn sync_file_system(&self) -> io::Result<()> {
        self.write_chunks(Route::Direct)?;
        self.cached.sync_file_system().await
    }

    fn is_cached(&self, offset: u64, len: u64) -> bool {
        self.cached.is_cached(offset, len)
    }

    fn read_ahead(&self, offset: u64, len: u64) {
        self.cached.read_ahead(offset, len);
    }

    fn advise_sequential(&self) {
        self.cached.advise_sequential();
    }

    fn start_write_back(&self, len: u32) {
        self.cached.start_write_back(len);
    }

    /// `sendfile` would miss the chunks.
    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
