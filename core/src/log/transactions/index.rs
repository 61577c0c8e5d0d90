//! The `.txnindex` file of one segment. Memory has only a summary of each block of entries.

use std::{
    io::{self, IoSlice},
    ops::Range,
};

use bytes::{Buf as _, BufMut as _};
use crc_fast::{CrcAlgorithm, Digest};

use crate::{
    ids::{Offset, ProducerId},
    log::{file_names::FileKind, files::Files},
};

const VERSION: i16 = 0;
const ENTRY_BYTES: usize = 34;

/// A lookup reads 8.5 KiB, and a million aborts need 160 KB of memory.
const BLOCK_ENTRIES: usize = 256;
const BLOCK_BYTES: usize = BLOCK_ENTRIES * ENTRY_BYTES;

/// An aborted transaction that has records in the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer: ProducerId,
    /// The offset of its first record.
    pub first: Offset,
    /// The offset of its marker.
    pub marker: Offset,
    /// No transaction with a later marker begins below this offset.
    pub last_stable: Offset,
}

impl AbortedTransaction {
    fn encode(&self) -> [u8; ENTRY_BYTES] {
        let mut entry = [0; ENTRY_BYTES];
        let mut fields = entry.as_mut_slice();
        fields.put_i16(VERSION);
        for field in [self.producer.0, self.first.0, self.marker.0, self.last_stable.0] {
            fields.put_i64(field);
        }
        entry
    }

    fn decode(entry: &[u8; ENTRY_BYTES]) -> Self {
        let [_, _, fields @ ..] = entry;
        let mut fields = fields.as_slice();
        Self {
            producer: ProducerId(fields.get_i64()),
            first: Offset(fields.get_i64()),
            marker: Offset(fields.get_i64()),
            last_stable: Offset(fields.get_i64()),
        }
    }
}

/// The length and the CRC-32C of a block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct BlockChecksum {
    pub(super) entries: u16,
    pub(super) crc: u32,
}

impl BlockChecksum {
    fn bytes(self) -> usize {
        usize::from(self.entries) * ENTRY_BYTES
    }

    fn add(&mut self, entry: &[u8; ENTRY_BYTES]) {
        // The state of a CRC-32C is the complement of its result.
        let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!self.crc));
        digest.update(entry);
        *self = Self { entries: self.entries + 1, crc: digest.finalize() as u32 };
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Block {
    /// The lowest first offset.
    pub(super) first: Offset,
    first_marker: Offset,
    last_marker: Offset,
    /// That of the last entry.
    pub(super) last_stable: Offset,
    checksum: BlockChecksum,
}

/// The aborted transactions whose marker is in one segment, in the order of their markers.
#[derive(Clone, Debug)]
pub(in crate::log) struct TransactionIndex {
    base: Offset,
    /// All but the last one are full.
    blocks: Vec<Block>,
    /// The last entries, until the file has them.
    unwritten: Vec<u8>,
}

impl TransactionIndex {
    pub(in crate::log) fn new(base: Offset) -> Self {
        Self { base, blocks: Vec::new(), unwritten: Vec::new() }
    }

    /// Reads the entries with a marker below `end`. Fails unless the file begins with blocks that have these checksums.
    pub(super) fn open(
        files: &Files,
        base: Offset,
        checksums: &[BlockChecksum],
        end: Offset,
    ) -> io::Result<Self> {
        let mut index = Self::new(base);
        for (at, checksum) in checksums.iter().enumerate() {
            let bytes = index.read_file(files, at, checksum.bytes())?;
            let entries = verified(&bytes, *checksum)?.filter(|aborted| aborted.marker < end);
            entries.for_each(|aborted| _ = index.push(aborted));
            index.unwritten = Vec::new();
        }
        Ok(index)
    }

    pub(in crate::log) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub(super) fn checksums(&self) -> Vec<BlockChecksum> {
        self.blocks.iter().map(|block| block.checksum).collect()
    }

    /// Returns whether the file ends with the last entry. An empty index should have no file.
    pub(super) fn has_length_of_file(&self, files: &Files) -> io::Result<bool> {
        Ok(!self.is_empty() && files.open(self.base, FileKind::TxnIndex)?.len()? == self.bytes() as u64)
    }

    pub(super) fn has_unwritten_block(&self) -> bool {
        self.unwritten.len() >= BLOCK_BYTES
    }

    /// Adds an entry in memory. Returns false if the index is past its marker, as it may be in a replay.
    pub(in crate::log) fn push(&mut self, aborted: AbortedTransaction) -> bool {
        let AbortedTransaction { first, marker, last_stable, .. } = aborted;
        if self.blocks.last().is_some_and(|last| marker <= last.last_marker) {
            return false;
        }
        let (first, first_marker, mut checksum) =
            match self.blocks.pop_if(|last| last.checksum.bytes() < BLOCK_BYTES) {
                Some(last) => (last.first.min(first), last.first_marker, last.checksum),
                None => (first, marker, BlockChecksum::default()),
            };
        let entry = aborted.encode();
        checksum.add(&entry);
        self.unwritten.extend(entry);
        self.blocks.push(Block { first, first_marker, last_marker: marker, last_stable, checksum });
        true
    }

    /// Removes the blocks with a marker at `end` or later, in memory. Returns the first removed marker.
    pub(super) fn truncate(&mut self, end: Offset) -> Option<Offset> {
        let (kept, written) = (self.first_block(end), self.written_bytes());
        let removed = self.blocks.get(kept)?.first_marker;
        self.blocks.truncate(kept);
        self.unwritten.truncate(self.bytes().saturating_sub(written));
        Some(removed)
    }

    /// Makes the file equal to the index. After an error the entries stay in memory, where lookups find them.
    pub(in crate::log) fn write(&mut self, files: &Files) -> io::Result<()> {
        if self.is_empty() {
            return files.remove(self.base, FileKind::TxnIndex);
        }
        let file = match files.open(self.base, FileKind::TxnIndex) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                files.create(self.base, FileKind::TxnIndex)
            }
            file => file,
        }?;
        if !self.unwritten.is_empty() {
            file.write_at(&mut [IoSlice::new(&self.unwritten)], self.written_bytes() as u64)?;
            self.unwritten = Vec::new();
        }
        if file.len()? > self.bytes() as u64 { file.set_len(self.bytes() as u64) } else { Ok(()) }
    }

    /// Writes and syncs the index of a cleaned segment.
    pub(in crate::log) async fn sync(&mut self, files: &Files) -> io::Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        self.write(files)?;
        files.open(self.base, FileKind::TxnIndex)?.sync().await
    }

    /// The blocks with a marker at `from` or later, with their numbers.
    pub(super) fn blocks_from(&self, from: Offset) -> impl Iterator<Item = (usize, &Block)> {
        self.blocks.iter().enumerate().skip(self.first_block(from))
    }

    /// Returns the entries of a block that overlap `range`.
    pub(super) fn read_block(
        &self,
        files: &Files,
        at: usize,
        range: &Range<Offset>,
    ) -> io::Result<Vec<AbortedTransaction>> {
        let checksum = self.blocks.get(at).map(|block| block.checksum).unwrap_or_default();
        let (start, written) = (at * BLOCK_BYTES, self.written_bytes());
        let in_file = written.saturating_sub(start).min(checksum.bytes());
        let mut bytes = self.read_file(files, at, in_file)?;
        bytes.extend(
            self.unwritten.iter().skip(start.saturating_sub(written)).take(checksum.bytes() - in_file),
        );
        let entries = verified(&bytes, checksum)?;
        Ok(entries.filter(|aborted| aborted.marker >= range.start && aborted.first < range.end).collect())
    }

    fn read_file(&self, files: &Files, block: usize, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        if length > 0 {
            let file = files.open(self.base, FileKind::TxnIndex)?;
            let read = file.read_at(&mut bytes, (block * BLOCK_BYTES) as u64)?;
            bytes.truncate(read);
        }
        Ok(bytes)
    }

    /// The number of the first block with a marker at `from` or later.
    fn first_block(&self, from: Offset) -> usize {
        self.blocks.partition_point(|block| block.last_marker < from)
    }

    fn bytes(&self) -> usize {
        self.blocks.split_last().map_or(0, |(last, full)| full.len() * BLOCK_BYTES + last.checksum.bytes())
    }

    fn written_bytes(&self) -> usize {
        self.bytes() - self.unwritten.len()
    }
}

fn verified(block: &[u8], checksum: BlockChecksum) -> io::Result<impl Iterator<Item = AbortedTransaction>> {
    if block.len() != checksum.bytes() || crc_fast::crc32_iscsi(block) != checksum.crc {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the entries do not match their checksum"));
    }
    Ok(block.as_chunks().0.iter().map(AbortedTransaction::decode))
}
