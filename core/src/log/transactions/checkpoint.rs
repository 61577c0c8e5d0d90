//! The file with the checksums of a log's transaction indexes. Numbers are big-endian.
//!
//! ```text
//!  crc: u32 | version: i16 | complete end: i64 | { segment: i64 | blocks: u32 | { entries: u16 | crc: u32 } }
//! ```

use bytes::{Buf as _, BufMut as _};

use super::index::BlockChecksum;
use crate::ids::Offset;

pub(in crate::log) const CHECKPOINT_FILE: &str = "aborted-transactions-checkpoint";

const VERSION: i16 = 0;

/// The default lists nothing, so that everything is rebuilt.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Checkpoint {
    /// The indexes have every abort below both this offset and the recovery point.
    pub(super) complete_end: Offset,
    /// By the base offset of their segment.
    pub(super) indexes: Vec<(Offset, Vec<BlockChecksum>)>,
}

impl Checkpoint {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_i16(VERSION);
        body.put_i64(self.complete_end.0);
        for (base, blocks) in &self.indexes {
            body.put_i64(base.0);
            body.put_u32(blocks.len() as u32);
            for block in blocks {
                body.put_u16(block.entries);
                body.put_u32(block.crc);
            }
        }
        [crc_fast::crc32_iscsi(&body).to_be_bytes().as_slice(), &body].concat()
    }

    /// Returns `None` if the file is damaged or has another version.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.try_get_u32().ok()? != crc_fast::crc32_iscsi(bytes) || bytes.try_get_i16().ok()? != VERSION {
            return None;
        }
        let (complete_end, mut indexes) = (Offset(bytes.try_get_i64().ok()?), Vec::new());
        while !bytes.is_empty() {
            let (base, count) = (Offset(bytes.try_get_i64().ok()?), bytes.try_get_u32().ok()?);
            let block = |_| {
                Some(BlockChecksum { entries: bytes.try_get_u16().ok()?, crc: bytes.try_get_u32().ok()? })
            };
            indexes.push((base, (0..count).map(block).collect::<Option<_>>()?));
        }
        Some(Self { complete_end, indexes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::Rng;

    #[test]
    fn a_checkpoint_is_decoded_unless_it_is_cut_or_changed() {
        for seed in 0..50 {
            let rng = Rng::seeded(seed);
            let block = |_| BlockChecksum { entries: rng.below(257) as u16, crc: rng.below(1 << 32) as u32 };
            let offset = || Offset(rng.below(1 << 62) as i64);
            let indexes = (0..rng.below(4)).map(|_| (offset(), (0..rng.below(4)).map(block).collect()));
            let checkpoint = Checkpoint { complete_end: offset(), indexes: indexes.collect() };
            let bytes = checkpoint.encode();
            assert_eq!(Checkpoint::decode(&bytes), Some(checkpoint), "seed {seed}");
            for at in 0..bytes.len() {
                let mut changed = bytes.clone();
                changed[at] ^= 1 << rng.below(8);
                assert_eq!(
                    Checkpoint::decode(&changed).or(Checkpoint::decode(&bytes[..at])),
                    None,
                    "seed {seed}"
                );
                let crc = crc_fast::crc32_iscsi(&changed[4..]);
                changed[..4].copy_from_slice(&crc.to_be_bytes());
                assert!(
                    Checkpoint::decode(&changed).is_none_or(|other| other.encode() == changed),
                    "seed {seed}"
                );
            }
        }
    }
}
