//! Encoding of an image, for files on disk, snapshots of the consensus log, and backups. Equal images have equal
//! encodings on every node, so that equal hashes mean equal images.
//!
//! ```text
//! "QUORIMG1" | length, record | length, record | … | length, trailer: count of records, SHA-256 of all before it
//! ```
//! A length has 4 bytes, big-endian; a record is protobuf. Large collections are split into records of bounded size, so
//! that reader and writer buffer at most one record. The encoding is cut into chunks of at most
//! [`SNAPSHOT_CHUNK_BYTES`], without regard to the boundaries of records.

mod mirrors;
mod reader;
mod record;
mod security;
mod tiered;
mod writer;

pub use quorate_consensus::SNAPSHOT_CHUNK_BYTES;
use quorate_consensus::SnapshotMeta;
pub use reader::Reader;
use sha2::{Digest as _, Sha256};
use thiserror::Error;
pub use writer::Chunks;

use super::{Image, version::MetadataVersion};

/// First bytes of the encoding; the last of them is the format version.
const MAGIC: &[u8; 8] = b"QUORIMG1";
/// With 5 replicas, a partition has about 64 bytes.
const PARTITIONS_PER_RECORD: usize = 1000;
const CONFIGS_PER_RECORD: usize = 64;
/// Length of the longest record. An entry of the log has at most 1 MiB, and few entries write to the same record.
const RECORD_BYTES_MAX: usize = 80 << 20;

/// The bytes cannot be decoded as an image.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum DecodeError {
    /// The bytes are damaged or have another format.
    #[error("the image is damaged: {0}")]
    Damaged(String),
    #[error("the image is truncated after {records} records")]
    CutOff {
        /// Number of complete records.
        records: u64,
    },
    #[error("the image is damaged: its checksum differs")]
    HashDiffers,
    /// A later build wrote the image.
    #[error(
        "the cluster has metadata version {found}, this build supports up to {}: upgrade this node",
        MetadataVersion::LATEST.level()
    )]
    UnsupportedVersion { found: u32 },
}

/// Encodes an image in one piece.
#[must_use]
pub fn encode(image: std::sync::Arc<Image>) -> Vec<u8> {
    Chunks::of(image).collect::<Vec<_>>().concat()
}

/// Decodes an image that is in one piece.
///
/// # Errors
/// [`DecodeError`].
pub fn decode(bytes: &[u8]) -> Result<Image, DecodeError> {
    let mut reader = Reader::new();
    bytes.chunks(SNAPSHOT_CHUNK_BYTES).try_for_each(|chunk| reader.push(chunk))?;
    reader.finish()
}

/// Returns the SHA-256 of an image's encoding.
#[must_use]
pub fn hash(image: &std::sync::Arc<Image>) -> [u8; 32] {
    let mut hash = Sha256::new();
    for chunk in Chunks::of(image.clone()) {
        hash.update(&chunk);
    }
    hash.finalize().into()
}

/// Returns the metadata of a snapshot for the consensus backend. Encodes the image once to compute its length.
#[must_use]
pub fn meta(image: &std::sync::Arc<Image>) -> SnapshotMeta {
    let bytes = Chunks::of(image.clone()).map(|chunk| chunk.len() as u64).sum();
    SnapshotMeta { index: image.index, epoch: image.epoch, chain: image.chain, bytes }
}
