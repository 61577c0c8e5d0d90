//! The compression codecs of record batches. Decompression streams through a size limit, so that a small batch cannot
//! use much memory.

mod blocks;
mod compressor;
mod decompressor;
mod lz4;
mod zstandard;

use std::io;

pub use compressor::{compress, recompress};
pub(super) use decompressor::CHUNK_BYTES;
pub use decompressor::{Decompressor, STORED_BYTES_MAX, decompressed_bytes_max};
use thiserror::Error;

/// The codecs of record batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Codec {
    #[default]
    None,
    /// RFC 1952.
    Gzip,
    /// In the frames of the library snappy-java ("xerial"), or as one raw block.
    Snappy,
    /// The LZ4 frame format with independent blocks.
    Lz4,
    /// RFC 8878.
    Zstd,
}

impl Codec {
    /// Returns the codec for the number in a batch's attributes.
    #[must_use]
    pub fn from_id(id: i16) -> Option<Self> {
        Some(match id {
            0 => Self::None,
            1 => Self::Gzip,
            2 => Self::Snappy,
            3 => Self::Lz4,
            4 => Self::Zstd,
            _ => return None,
        })
    }

    /// The number in a batch's attributes.
    #[must_use]
    pub fn id(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    /// Parses a config value: `uncompressed` for topics, `none` for producers.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "none" | "uncompressed" => Self::None,
            "gzip" => Self::Gzip,
            "snappy" => Self::Snappy,
            "lz4" => Self::Lz4,
            "zstd" => Self::Zstd,
            _ => return None,
        })
    }
}

/// A codec with its level: `compression.type` with `compression.gzip.level` or `compression.zstd.level` (KIP-390).
/// Snappy has no levels; LZ4 ignores the level and uses the fastest one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compression {
    pub codec: Codec,
    /// `None` is the codec's default (gzip 6, zstd 3). Values out of range are clamped.
    pub level: Option<i32>,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        Self { codec, level: None }
    }
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum CompressionError {
    /// The compressed data are invalid.
    #[error("cannot decompress the records: {0}")]
    Corrupt(String),
    /// The decompressed data exceed the limit.
    #[error("the records decompress to more than {0} bytes")]
    TooLarge(u64),
}

impl From<io::Error> for CompressionError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::FileTooLarge {
            return Self::TooLarge(0);
        }
        Self::Corrupt(error.to_string())
    }
}

const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];

#[cfg(test)]
#[path = "../compression_test.rs"]
mod tests;
