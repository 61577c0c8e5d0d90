//! Finds the blocks of a segment by offset, and its aborted transactions.

use std::ops::Range;

use quorate_consensus::ids::Offset;
use quorate_protocol::batch::NO_TIMESTAMP;

use super::AbortedEntry;
use crate::envelope::crc32c;

/// The stored facts of a block. The others follow from the previous block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockEnd {
    pub(super) offset: Offset,
    pub(super) position: u32,
    pub(super) crc: u32,
    pub(super) max_timestamp: i64,
}

/// Consecutive whole batches of a `.log`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// Its place in the segment, from 0.
    pub number: usize,
    /// From the end of the previous block to the end of the last batch.
    pub offsets: Range<Offset>,
    pub positions: Range<u64>,
    pub max_timestamp: i64,
    crc: u32,
}

impl Block {
    #[must_use]
    pub fn bytes(&self) -> usize {
        (self.positions.end - self.positions.start) as usize
    }

    /// Verifies the checksum. Unlike that of a batch, it covers offsets and leader epochs too.
    #[must_use]
    pub fn is_intact(&self, content: &[u8]) -> bool {
        content.len() == self.bytes() && crc32c(content) == self.crc
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentIndex {
    base: Offset,
    pub(super) ends: Box<[BlockEnd]>,
    aborted: Box<[AbortedEntry]>,
    /// For each of `aborted`, the lowest first offset of it and all later ones. It ends a search.
    lowest_firsts: Box<[Offset]>,
}

impl SegmentIndex {
    pub(super) fn new(base: Offset, ends: Vec<BlockEnd>, mut aborted: Vec<AbortedEntry>) -> Self {
        aborted.sort_by_key(|entry| entry.last);
        let (mut lowest_firsts, mut lowest) = (Vec::with_capacity(aborted.len()), Offset(i64::MAX));
        for entry in aborted.iter().rev() {
            lowest = lowest.min(entry.first);
            lowest_firsts.push(lowest);
        }
        lowest_firsts.reverse();
        Self { base, ends: ends.into(), aborted: aborted.into(), lowest_firsts: lowest_firsts.into() }
    }

    pub(super) fn base(&self) -> Offset {
        self.base
    }

    /// The offset after the last batch.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.ends.last().map_or(self.base, |last| last.offset)
    }

    /// The size of the `.log`.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.ends.last().map_or(0, |last| last.position.into())
    }

    pub(super) fn max_timestamp(&self) -> i64 {
        self.ends.iter().map(|end| end.max_timestamp).fold(NO_TIMESTAMP, i64::max)
    }

    pub(super) fn aborted(&self) -> &[AbortedEntry] {
        &self.aborted
    }

    /// The memory of the index.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        size_of_val(&*self.ends) + size_of_val(&*self.aborted) + size_of_val(&*self.lowest_firsts)
    }

    /// Returns the blocks that have a batch with `offset` or a later one.
    pub fn blocks_from(&self, offset: Offset) -> impl Iterator<Item = Block> + Clone {
        let first = self.ends.partition_point(|end| end.offset <= offset);
        (first..self.ends.len()).filter_map(|number| self.block(number))
    }

    /// Returns the aborted transactions that begin before the end of `offsets` and have their marker at its start or later, in
    /// the order of their markers.
    pub fn aborted_in(&self, offsets: Range<Offset>) -> impl Iterator<Item = AbortedEntry> {
        let start = self.aborted.partition_point(|entry| entry.last < offsets.start);
        let end = self.lowest_firsts.partition_point(|first| *first < offsets.end);
        let candidates = self.aborted.get(start..end).unwrap_or_default();
        candidates.iter().copied().filter(move |entry| entry.first < offsets.end)
    }

    fn block(&self, number: usize) -> Option<Block> {
        let (end, previous) =
            (self.ends.get(number)?, number.checked_sub(1).and_then(|at| self.ends.get(at)));
        let (offset, position) = previous.map_or((self.base, 0), |end| (end.offset, end.position));
        Some(Block {
            number,
            offsets: offset..end.offset,
            positions: position.into()..end.position.into(),
            max_timestamp: end.max_timestamp,
            crc: end.crc,
        })
    }
}
