//! Writes batches to the file of the active segment: through the page cache, or into buffers that the next sync writes past it.
//!
//! Direct writes allocate no pages, but their readers need the disk, and a crash of the process loses the buffers. So
//! they are for batches that nothing reads soon, and that count only when they are synced.
//!
//! Only followers use them, for large appends to `synced` topics that are neither compacted nor internal. Leaders keep the
//! page cache and `sendfile`: copying to followers and consumers would cost what direct writes save, and lagging consumers
//! would need the disk.

mod buffers;
mod direct_file;
#[cfg(test)]
mod direct_test;
mod preallocation;

use std::{
    io::{self, IoSlice},
    ops::Range,
    sync::{Arc, Weak},
};

use smallvec::SmallVec;

pub(crate) use self::buffers::DirectBuffers;
use self::direct_file::DirectFile;
use super::{file_names::FileKind, files::Files, health::DiskHealth};
use crate::{ids::Offset, runtime::DiskFile};

/// A direct write begins with an append of at least 128 KiB, in blocks of 4 KiB. Smaller ones save too little.
const DIRECT_BLOCKS_MIN: u64 = 32;

/// A log with more unsynced bytes than this part of the buffers is ahead of its disk, and would take them all.
const BUFFERS_SHARE_DIVISOR: u64 = 2;

#[derive(Default)]
pub(super) struct LogWriter {
    /// The file of the active segment during direct writes. The segment pins it until its batches are synced.
    direct: Weak<DirectFile>,
    /// The blocks of the active segment are allocated up to here, at least.
    allocated_end: u64,
    /// The file system has no direct writes.
    is_direct_refused: bool,
}

/// Batches at the end of the active segment.
pub(super) struct Append<'a> {
    pub(super) pieces: &'a [&'a [u8]],
    /// Their positions.
    pub(super) range: Range<u64>,
    pub(super) base: Offset,
    pub(super) segment_bytes: u64,
    /// Those of the log, with these batches.
    pub(super) unsynced_bytes: u64,
    pub(super) files: &'a Files,
    pub(super) health: &'a DiskHealth,
}

/// The batches were not appended.
pub(super) enum WriteError {
    /// The file is as before.
    Unchanged(io::Error),
    /// The file may end with a part of them.
    Torn(io::Error),
}

impl LogWriter {
    /// Writes to the page cache, after all buffered batches. Returns the file that the segment keeps.
    pub(super) fn write(
        &mut self,
        file: Arc<dyn DiskFile>,
        append: &Append<'_>,
    ) -> Result<Arc<dyn DiskFile>, WriteError> {
        self.move_to_page_cache().map_err(WriteError::Unchanged)?;
        let file = self.as_direct(&file).map_or(file, |direct| direct.cached().clone());
        append.preallocate(&*file);
        let mut slices: SmallVec<[IoSlice<'_>; 16]> =
            append.pieces.iter().map(|piece| IoSlice::new(piece)).collect();
        let Err(error) = file.write_at(&mut slices, append.range.start) else { return Ok(file) };
        // The next append would overwrite a partly written batch, but recovery must not find it.
        self.allocated_end = 0;
        file.set_len(append.range.start).map_err(WriteError::Torn)?;
        Err(WriteError::Unchanged(error))
    }

    /// Copies the batches into buffers. Returns the file that the segment must pin; `None` if they need [`LogWriter::write`].
    pub(super) fn buffer(
        &mut self,
        file: &Arc<dyn DiskFile>,
        append: &Append<'_>,
        buffers: &Arc<DirectBuffers>,
    ) -> Option<Arc<dyn DiskFile>> {
        let is_large =
            append.range.end - append.range.start >= DIRECT_BLOCKS_MIN * buffers.block_bytes() as u64;
        let keeps_up = append.unsynced_bytes <= buffers.bytes_max() as u64 / BUFFERS_SHARE_DIVISOR;
        if self.is_direct_refused || !keeps_up || !(is_large || self.has_buffered()) {
            return None;
        }
        let direct = self.as_direct(file).or_else(|| self.open_direct(file, append, buffers))?;
        let is_buffered = append.allocate(&**direct.cached(), &mut self.allocated_end)
            && direct.buffer(append.range.start, append.pieces);
        if !is_buffered {
            return None;
        }
        self.direct = Arc::downgrade(&direct);
        Some(direct)
    }

    /// Returns whether batches are only in the memory of this process.
    pub(super) fn has_buffered(&self) -> bool {
        self.direct.upgrade().is_some_and(|direct| direct.has_chunks())
    }

    /// Moves the buffered batches to the page cache. It waits for at most one direct write.
    pub(super) fn move_to_page_cache(&self) -> io::Result<()> {
        self.direct.upgrade().map_or(Ok(()), |direct| direct.move_to_page_cache())
    }

    /// Follows a change of the active segment, or its truncation, which frees its allocated blocks.
    pub(super) fn restart(&mut self) {
        self.allocated_end = 0;
    }

    fn as_direct(&self, file: &Arc<dyn DiskFile>) -> Option<Arc<DirectFile>> {
        self.direct.upgrade().filter(|direct| std::ptr::addr_eq(Arc::as_ptr(direct), Arc::as_ptr(file)))
    }

    fn open_direct(
        &mut self,
        file: &Arc<dyn DiskFile>,
        append: &Append<'_>,
        buffers: &Arc<DirectBuffers>,
    ) -> Option<Arc<DirectFile>> {
        let opened = append.files.disk.open_direct(&append.files.path(append.base, FileKind::Log));
        self.is_direct_refused =
            opened.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Unsupported);
        Some(Arc::new(DirectFile::new(file.clone(), opened.ok()?, buffers.clone())))
    }
}
