//! The `.meta` object of a remote segment: the index of its `.log`, its aborted transactions, and the producer snapshot at its end.
//!
//! The index divides the `.log` into blocks of whole batches. A block is the smallest part that a reader loads and verifies.

mod builder;
mod format;
mod index;
#[cfg(test)]
mod segment_test;

use bytes::Bytes;
use quorate_consensus::ids::{Offset, ProducerId};

pub use self::{
    builder::{SegmentError, SegmentMetaBuilder},
    index::{Block, SegmentIndex},
};

/// A block has at most this size, or one batch. The index of 1 GiB then takes about 50 kB in the bucket and 100 kB in memory.
pub const BLOCK_BYTES: usize = 256 << 10;

/// The largest `.meta` object that a reader accepts. It fits five million producers.
pub const META_BYTES_MAX: u64 = 256 << 20;

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AbortedEntry {
    pub producer: ProducerId,
    /// The offset of its first record, which may be in an earlier segment.
    pub first: Offset,
    /// The offset of its marker, which may be in a later segment.
    pub last: Offset,
}

impl AbortedEntry {
    #[must_use]
    pub fn new(producer: ProducerId, first: Offset, last: Offset) -> Self {
        Self { producer, first, last }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentMeta {
    index: SegmentIndex,
    producer_snapshot: Bytes,
    /// The offsets between the last batch and the next segment.
    final_gap: u64,
}

impl SegmentMeta {
    /// The base offset of the first batch; 0 without batches. The manifest has a lower one if the segment begins with a gap.
    #[must_use]
    pub fn base(&self) -> Offset {
        self.index.base()
    }

    /// The offset after the last batch; 0 without batches. The manifest has a higher one if the segment ends with a gap.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.index.end()
    }

    /// The end in the manifest. An earlier release has not stored it: then it is [`SegmentMeta::end`].
    #[must_use]
    pub fn segment_end(&self) -> Offset {
        Offset(self.end().0.saturating_add_unsigned(self.final_gap))
    }

    /// Sets [`SegmentMeta::segment_end`].
    #[must_use]
    pub fn ending_at(self, end: Offset) -> Self {
        Self { final_gap: end.0.saturating_sub(self.end().0).try_into().unwrap_or(0), ..self }
    }

    /// The size of the `.log`.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.index.bytes()
    }

    /// The largest timestamp of a batch; −1 if none has one.
    #[must_use]
    pub fn max_timestamp(&self) -> i64 {
        self.index.max_timestamp()
    }

    /// The content of Kafka's `.snapshot` file at the end of the segment.
    #[must_use]
    pub fn producer_snapshot(&self) -> &Bytes {
        &self.producer_snapshot
    }

    /// The aborted transactions that overlap the segment, in the order of their markers.
    #[must_use]
    pub fn aborted(&self) -> &[AbortedEntry] {
        self.index.aborted()
    }

    /// Returns the part that reads need.
    #[must_use]
    pub fn into_index(self) -> SegmentIndex {
        self.index
    }
}
