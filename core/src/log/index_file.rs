//! A sorted file of entries of one size: the format of both indexes.

use std::{io, io::IoSlice};

use super::{file_names::FileKind, files::Files};
use crate::{
    ids::Offset,
    runtime::{DiskFile, ErrorClass},
};

/// Entries that are buffered before they are written. Recovery rebuilds an index above the recovery point, so the file
/// may lag behind the log; one write for many entries keeps it off the append path.
const UNWRITTEN_ENTRIES_MAX: usize = 32;

/// Entries per read in a full scan.
const SCAN_ENTRIES: u32 = 1024;

/// Entries that one read loads at the end of a binary search.
const SEARCH_ENTRIES: u32 = 512;

/// A sorted file of entries of `N` bytes. The newest entries are buffered in memory.
#[derive(Clone, Debug)]
pub(super) struct IndexFile<const N: usize> {
    kind: FileKind,
    written: u32,
    pending: Vec<[u8; N]>,
    /// Entries stay in the buffer until [`IndexFile::release`].
    held: bool,
}

impl<const N: usize> IndexFile<N> {
    /// An index whose file holds `written` entries.
    pub(super) fn new(kind: FileKind, written: u32) -> Self {
        Self { kind, written, pending: Vec::new(), held: false }
    }

    /// Buffers new entries until [`IndexFile::release`].
    pub(super) fn hold(&mut self) {
        self.held = true;
    }

    pub(super) fn release(&mut self) {
        self.held = false;
    }

    /// The number of entries, buffered ones included.
    pub(super) fn len(&self) -> u32 {
        self.written.saturating_add(u32::try_from(self.pending.len()).unwrap_or(u32::MAX))
    }

    /// Adds an entry, which must not be smaller than the last one.
    pub(super) fn push(&mut self, files: &Files, base: Offset, entry: [u8; N]) -> io::Result<()> {
        self.pending.push(entry);
        if self.held || self.pending.len() < UNWRITTEN_ENTRIES_MAX {
            return Ok(());
        }
        match self.write(files, base) {
            // The entries stay buffered; the next push retries.
            Err(error) if ErrorClass::of(&error).is_retriable() => Ok(()),
            written => written,
        }
    }

    /// Writes the buffered entries.
    pub(super) fn write(&mut self, files: &Files, base: Offset) -> io::Result<()> {
        if self.held || self.pending.is_empty() {
            return Ok(());
        }
        let file = files.open(base, self.kind)?;
        let end = self.position(self.written);
        if let Err(error) = file.write_at(&mut [IoSlice::new(self.pending.as_flattened())], end) {
            // A truncation of the buffered entries would leave the written part of them in the file.
            return file.set_len(end).and(Err(error));
        }
        self.written = self.len();
        self.pending = Vec::new();
        Ok(())
    }

    pub(super) fn truncate(&mut self, files: &Files, base: Offset, count: u32) -> io::Result<()> {
        if count >= self.written {
            self.pending.truncate((count - self.written) as usize);
            return Ok(());
        }
        self.pending.clear();
        self.written = count;
        files.open(base, self.kind)?.set_len(self.position(count))
    }

    /// Truncates the index at the first entry for which `holds(previous entry, entry)` is false.
    pub(super) fn keep_while(
        &mut self,
        files: &Files,
        base: Offset,
        holds: impl Fn(Option<&[u8; N]>, &[u8; N]) -> bool,
    ) -> io::Result<()> {
        let file = files.open(base, self.kind)?;
        let (mut count, mut before) = (0, None);
        'blocks: while count < self.written {
            let mut block = vec![[0; N]; (self.written - count).min(SCAN_ENTRIES) as usize];
            self.read(&*file, block.as_flattened_mut(), count)?;
            for entry in block {
                if !holds(before.as_ref(), &entry) {
                    break 'blocks;
                }
                before = Some(entry);
                count += 1;
            }
        }
        if count == self.written { Ok(()) } else { self.truncate(files, base, count) }
    }

    /// Returns true if no lookup waits for the disk.
    pub(super) fn is_cached(&self, files: &Files, base: Offset) -> bool {
        let len = self.position(self.written);
        len == 0 || files.get_open(base, self.kind).is_some_and(|file| file.is_cached(0, len))
    }

    /// Returns the entry at `at`; `None` past the end.
    pub(super) fn get(&self, files: &Files, base: Offset, at: u32) -> io::Result<Option<[u8; N]>> {
        if at >= self.written {
            return Ok(self.pending.get((at - self.written) as usize).copied());
        }
        let mut entry = [0; N];
        self.read(&*files.open(base, self.kind)?, &mut entry, at)?;
        Ok(Some(entry))
    }

    pub(super) fn last(&self, files: &Files, base: Offset) -> io::Result<Option<[u8; N]>> {
        match self.len().checked_sub(1) {
            Some(at) => self.get(files, base, at),
            None => Ok(None),
        }
    }

    /// Returns the number of leading entries for which `holds` is true, by binary search.
    pub(super) fn count_while(
        &self,
        files: &Files,
        base: Offset,
        holds: impl Fn(&[u8; N]) -> bool,
    ) -> io::Result<u32> {
        if self.pending.first().is_some_and(&holds) || self.written == 0 {
            let pending = self.pending.partition_point(&holds);
            return Ok(self.written.saturating_add(u32::try_from(pending).unwrap_or(u32::MAX)));
        }
        let file = files.open(base, self.kind)?;
        let (mut low, mut high) = (0, self.written);
        while high - low > SEARCH_ENTRIES {
            let middle = low + (high - low) / 2;
            let mut entry = [0; N];
            self.read(&*file, &mut entry, middle)?;
            if holds(&entry) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let mut block = [[0; N]; SEARCH_ENTRIES as usize];
        let block = block.get_mut(..(high - low) as usize).unwrap_or_default();
        self.read(&*file, block.as_flattened_mut(), low)?;
        let more = block.partition_point(&holds);
        Ok(low.saturating_add(u32::try_from(more).unwrap_or(u32::MAX)))
    }

    fn read(&self, file: &dyn DiskFile, buffer: &mut [u8], at: u32) -> io::Result<()> {
        if file.read_at(buffer, self.position(at))? == buffer.len() {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "an index file is shorter than expected"))
    }

    fn position(&self, at: u32) -> u64 {
        u64::from(at) * N as u64
    }
}
