//! Streaming decompression with a size limit.

use std::io::Read as _;

use super::{Codec, CompressionError, XERIAL_MAGIC, blocks::BlockBuffer, lz4::Lz4, zstandard::Zstd};

/// The maximum decompressed size of a stored batch: that of an uncompressed one. Its ratio may be higher than as it was
/// produced, after a recompression or a compaction.
pub const STORED_BYTES_MAX: u64 = i32::MAX as u64;

/// The maximum decompressed size of `compressed` produced bytes. Log data may compress well, but beyond 64 MiB a ratio
/// above 100 is a decompression bomb.
#[must_use]
pub fn decompressed_bytes_max(compressed: usize) -> u64 {
    const ALLOWANCE: u64 = 64 << 20;
    ALLOWANCE.saturating_add((compressed as u64).saturating_mul(100)).min(STORED_BYTES_MAX)
}

/// Decompresses borrowed bytes in chunks.
pub struct Decompressor<'a> {
    decoder: Decoder<'a>,
    made: u64,
    cap: u64,
    ended: bool,
}

enum Decoder<'a> {
    None(&'a [u8]),
    Gzip(Box<flate2::bufread::MultiGzDecoder<&'a [u8]>>),
    Snappy(Snappy<'a>),
    Lz4(Lz4<'a>),
    Zstd(Zstd<'a>),
}

impl<'a> Decompressor<'a> {
    /// Creates a decompressor that returns at most `cap` bytes.
    ///
    /// # Errors
    /// [`CompressionError::Corrupt`] if the codec's header is invalid.
    pub fn new(codec: Codec, bytes: &'a [u8], cap: u64) -> Result<Self, CompressionError> {
        let decoder = match codec {
            Codec::None => Decoder::None(bytes),
            Codec::Gzip => Decoder::Gzip(Box::new(flate2::bufread::MultiGzDecoder::new(bytes))),
            Codec::Snappy => Decoder::Snappy(Snappy::new(bytes)?),
            Codec::Lz4 => Decoder::Lz4(Lz4::new(bytes)?),
            Codec::Zstd => Decoder::Zstd(Zstd::new(bytes)?),
        };
        Ok(Self { decoder, made: 0, cap, ended: false })
    }

    /// Fills `buffer` from its start and returns the number of bytes; 0 only at the end of the input.
    ///
    /// # Errors
    /// The input is corrupt, truncated, has trailing bytes or exceeds the limit.
    pub fn fill(&mut self, buffer: &mut [u8]) -> Result<usize, CompressionError> {
        if self.ended || buffer.is_empty() {
            return Ok(0);
        }
        let left = self.cap.saturating_sub(self.made);
        let count = match self.decoder.read(buffer, left) {
            Err(CompressionError::TooLarge(_)) => return Err(CompressionError::TooLarge(self.cap)),
            other => other?,
        };
        self.ended = count == 0;
        self.made = self.made.saturating_add(count as u64);
        if self.made > self.cap {
            return Err(CompressionError::TooLarge(self.cap));
        }
        Ok(count)
    }

    /// The number of bytes that were decompressed.
    pub(crate) fn made(&self) -> u64 {
        self.made
    }

    /// Appends all remaining output to `into`.
    pub fn read_to_end(&mut self, into: &mut Vec<u8>) -> Result<(), CompressionError> {
        let mut chunk = [0; CHUNK_BYTES];
        loop {
            let count = self.fill(&mut chunk)?;
            if count == 0 {
                return Ok(());
            }
            into.extend_from_slice(chunk.get(..count).unwrap_or_default());
        }
    }
}

/// The chunk size.
pub(in super::super) const CHUNK_BYTES: usize = 16 << 10;

impl Decoder<'_> {
    fn read(&mut self, buffer: &mut [u8], left: u64) -> Result<usize, CompressionError> {
        Ok(match self {
            Self::None(rest) => rest.read(buffer)?,
            Self::Gzip(decoder) => decoder.read(buffer)?,
            Self::Snappy(decoder) => decoder.read(buffer, left)?,
            Self::Lz4(decoder) => decoder.read(buffer, left)?,
            Self::Zstd(decoder) => decoder.read(buffer)?,
        })
    }
}

/// Magic, version and lowest compatible version.
const XERIAL_HEADER_BYTES: usize = 16;
/// A copy element of Snappy takes at least two bytes of input and produces at most 64.
const SNAPPY_RATIO_MAX: usize = 32;

struct Snappy<'a> {
    rest: &'a [u8],
    framed: bool,
    block: BlockBuffer,
    decoder: snap::raw::Decoder,
}

impl<'a> Snappy<'a> {
    fn new(bytes: &'a [u8]) -> Result<Self, CompressionError> {
        let framed = bytes.starts_with(&XERIAL_MAGIC);
        let rest = if framed { bytes.get(XERIAL_HEADER_BYTES..) } else { Some(bytes) };
        let rest =
            rest.ok_or_else(|| CompressionError::Corrupt("the Snappy header is truncated".to_owned()))?;
        Ok(Self { rest, framed, block: BlockBuffer::new(), decoder: snap::raw::Decoder::new() })
    }

    fn read(&mut self, buffer: &mut [u8], left: u64) -> Result<usize, CompressionError> {
        // Every iteration consumes input, so that the loop ends even with empty blocks.
        while self.block.is_empty() {
            if self.rest.is_empty() {
                return Ok(0);
            }
            let block = self.next_block()?;
            self.decompress(block, left)?;
        }
        Ok(self.block.read(buffer))
    }

    fn next_block(&mut self) -> Result<&'a [u8], CompressionError> {
        if !self.framed {
            return Ok(std::mem::take(&mut self.rest));
        }
        let corrupt = || CompressionError::Corrupt("a Snappy block is truncated".to_owned());
        // Concatenated streams have a header in the middle.
        if self.rest.starts_with(&XERIAL_MAGIC) {
            self.rest = self.rest.get(XERIAL_HEADER_BYTES..).ok_or_else(corrupt)?;
        }
        let (length, rest) = self.rest.split_first_chunk().ok_or_else(corrupt)?;
        let length = usize::try_from(i32::from_be_bytes(*length)).map_err(|_| corrupt())?;
        let (block, rest) = rest.split_at_checked(length).ok_or_else(corrupt)?;
        self.rest = rest;
        Ok(block)
    }

    fn decompress(&mut self, block: &[u8], left: u64) -> Result<(), CompressionError> {
        let corrupt = |error: snap::Error| CompressionError::Corrupt(error.to_string());
        let length = snap::raw::decompress_len(block).map_err(corrupt)?;
        if length > block.len().saturating_mul(SNAPPY_RATIO_MAX) {
            let claim = format!("{} bytes of Snappy cannot decompress to {length}", block.len());
            return Err(CompressionError::Corrupt(claim));
        }
        if length as u64 > left {
            return Err(CompressionError::TooLarge(left));
        }
        self.block.fill(length, |output| self.decoder.decompress(block, output)).map_err(corrupt)?;
        Ok(())
    }
}
