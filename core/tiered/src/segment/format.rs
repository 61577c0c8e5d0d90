//! The encoding of a `.meta` object. Each list is a packed column, and numbers are differences where those are small.

use bytes::Bytes;
use prost::Message;
use quorate_consensus::ids::{Offset, ProducerId};
use quorate_protocol::batch::HEADER_BYTES;

use super::{AbortedEntry, SegmentIndex, SegmentMeta, index::BlockEnd};
use crate::envelope::{self, FormatError, Kind};

pub(super) const KIND: Kind = *b"QUORSEGM";

#[derive(Message)]
pub(super) struct Stored {
    #[prost(int64, tag = "1")]
    pub(super) base: i64,
    #[prost(uint32, repeated, tag = "2")]
    pub(super) block_bytes: Vec<u32>,
    /// The number of offsets in each block, with the gaps before its batches.
    #[prost(int64, repeated, tag = "3")]
    pub(super) block_offsets: Vec<i64>,
    #[prost(fixed32, repeated, tag = "4")]
    pub(super) block_crcs: Vec<u32>,
    /// The largest timestamp of each block minus that of the previous one. The difference wraps.
    #[prost(sint64, repeated, tag = "5")]
    pub(super) block_timestamps: Vec<i64>,
    #[prost(int64, repeated, tag = "6")]
    pub(super) aborted_producers: Vec<i64>,
    /// Each marker's offset minus that of the previous one.
    #[prost(int64, repeated, tag = "7")]
    pub(super) aborted_markers: Vec<i64>,
    /// Each marker's offset minus the first offset of its transaction.
    #[prost(int64, repeated, tag = "8")]
    pub(super) aborted_lengths: Vec<i64>,
    #[prost(bytes = "bytes", tag = "9")]
    pub(super) producer_snapshot: Bytes,
    #[prost(uint64, tag = "10")]
    pub(super) final_gap: u64,
}

impl SegmentMeta {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let (base, producer_snapshot) = (self.base().0, self.producer_snapshot.clone());
        let mut stored = Stored { base, producer_snapshot, final_gap: self.final_gap, ..Stored::default() };
        let mut previous = before_first_block(base);
        for end in &self.index.ends {
            stored.block_bytes.push(end.position - previous.position);
            stored.block_offsets.push(end.offset.0 - previous.offset.0);
            stored.block_crcs.push(end.crc);
            stored.block_timestamps.push(end.max_timestamp.wrapping_sub(previous.max_timestamp));
            previous = *end;
        }
        let mut marker = 0;
        for entry in self.aborted() {
            stored.aborted_producers.push(entry.producer.0);
            stored.aborted_markers.push(entry.last.0 - marker);
            stored.aborted_lengths.push(entry.last.0 - entry.first.0);
            marker = entry.last.0;
        }
        envelope::encode(KIND, &stored)
    }

    /// Reverses [`SegmentMeta::encode`].
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn decode(object: &[u8]) -> Result<Self, FormatError> {
        let stored: Stored = envelope::decode(KIND, object)?;
        let ends = stored.block_ends().ok_or(FormatError::Invalid("its blocks are inconsistent"))?;
        let aborted = stored.aborted().ok_or(FormatError::Invalid("its transactions are inconsistent"))?;
        let index = SegmentIndex::new(Offset(stored.base), ends, aborted);
        Ok(Self { index, producer_snapshot: stored.producer_snapshot, final_gap: stored.final_gap })
    }
}

impl Stored {
    fn block_ends(&self) -> Option<Vec<BlockEnd>> {
        let counts = [self.block_offsets.len(), self.block_crcs.len(), self.block_timestamps.len()];
        if self.base < 0 || counts != [self.block_bytes.len(); 3] {
            return None;
        }
        let mut end = before_first_block(self.base);
        let sizes = self.block_bytes.iter().zip(&self.block_offsets);
        let blocks = sizes.zip(self.block_crcs.iter().zip(&self.block_timestamps));
        let ends = blocks.map(|((bytes, offsets), (crc, timestamp))| {
            end = BlockEnd {
                offset: Offset(end.offset.0.checked_add(*offsets)?),
                position: end.position.checked_add(*bytes)?,
                crc: *crc,
                max_timestamp: end.max_timestamp.wrapping_add(*timestamp),
            };
            (*bytes as usize >= HEADER_BYTES && *offsets > 0).then_some(end)
        });
        ends.collect()
    }

    fn aborted(&self) -> Option<Vec<AbortedEntry>> {
        if [self.aborted_markers.len(), self.aborted_lengths.len()] != [self.aborted_producers.len(); 2] {
            return None;
        }
        let mut marker = 0_i64;
        let columns =
            self.aborted_producers.iter().zip(self.aborted_markers.iter().zip(&self.aborted_lengths));
        let entries = columns.map(|(producer, (step, length))| {
            marker = marker.checked_add(*step).filter(|next| *step >= 0 && (0..=*next).contains(length))?;
            Some(AbortedEntry::new(ProducerId(*producer), Offset(marker - length), Offset(marker)))
        });
        entries.collect()
    }
}

fn before_first_block(base: i64) -> BlockEnd {
    BlockEnd { offset: Offset(base), position: 0, crc: 0, max_timestamp: 0 }
}
