//! Reads one LZ4 frame with independent blocks, which is all that Kafka's clients read.
//!
//! The frame decoder of `lz4_flex` allocates and clears the frame's largest block for each batch, which is 4 MiB with some
//! clients, and copies its input.

use std::hash::Hasher as _;

use lz4_flex::block::{DecompressError, decompress_into};
use twox_hash::XxHash32;

use super::{CompressionError, blocks::BlockBuffer};

const MAGIC: u32 = 0x184D_2204;
/// The flags of the frame descriptor.
const INDEPENDENT_BLOCKS: u8 = 1 << 5;
const BLOCK_CHECKSUMS: u8 = 1 << 4;
const CONTENT_SIZE: u8 = 1 << 3;
const CONTENT_CHECKSUM: u8 = 1 << 2;
/// The other bits: version 1, and no dictionary.
const FIXED_FLAGS: u8 = 1 << 6;
/// The flag in the size of a block that is stored as it is.
const UNCOMPRESSED: u32 = 1 << 31;
/// A byte of a match's length adds at most 255 bytes of output.
const RATIO_MAX: usize = 255;

pub(super) struct Lz4<'a> {
    rest: &'a [u8],
    block: BlockBuffer,
    block_bytes_max: usize,
    has_block_checksums: bool,
    /// The size in the header, if there is one.
    content_size: Option<u64>,
    content_hash: Option<XxHash32>,
    made: u64,
}

impl<'a> Lz4<'a> {
    pub(super) fn new(mut rest: &'a [u8]) -> Result<Self, CompressionError> {
        if take_u32(&mut rest) != Ok(MAGIC) {
            return Err(corrupt("not an LZ4 frame"));
        }
        let descriptor = rest;
        let [flags, block_size] = take_array(&mut rest)?;
        let has = |flag: u8| flags & flag != 0;
        if !has(INDEPENDENT_BLOCKS) {
            return Err(corrupt("the LZ4 blocks are not independent"));
        }
        let options = INDEPENDENT_BLOCKS | BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM;
        let block_bytes_max = match (flags & !options, block_size) {
            (FIXED_FLAGS, 0x40) => 64 << 10,
            (FIXED_FLAGS, 0x50) => 256 << 10,
            (FIXED_FLAGS, 0x60) => 1 << 20,
            (FIXED_FLAGS, 0x70) => 4 << 20,
            _ => return Err(corrupt("the LZ4 frame descriptor is not supported")),
        };
        let content_size = has(CONTENT_SIZE).then(|| take_array(&mut rest)).transpose()?;
        let [_, checksum, ..] =
            XxHash32::oneshot(0, descriptor.split_at(descriptor.len() - rest.len()).0).to_le_bytes();
        if take_array(&mut rest)? != [checksum] {
            return Err(corrupt("the checksum of the LZ4 frame descriptor is wrong"));
        }
        Ok(Self {
            rest,
            block: BlockBuffer::new(),
            block_bytes_max,
            has_block_checksums: has(BLOCK_CHECKSUMS),
            content_size: content_size.map(u64::from_le_bytes),
            content_hash: has(CONTENT_CHECKSUM).then(XxHash32::default),
            made: 0,
        })
    }

    /// Returns 0 at the end of the frame, and must not be called again then. A block of more than `left` bytes is an error.
    pub(super) fn read(&mut self, buffer: &mut [u8], left: u64) -> Result<usize, CompressionError> {
        if self.block.is_empty() {
            match take_u32(&mut self.rest)? {
                0 => self.check_end()?,
                size => self.read_block(size, left)?,
            }
        }
        Ok(self.block.read(buffer))
    }

    fn read_block(&mut self, size: u32, left: u64) -> Result<(), CompressionError> {
        let length = (size & !UNCOMPRESSED) as usize;
        if length > self.block_bytes_max {
            return Err(corrupt("an LZ4 block is too large"));
        }
        let input = self.rest.split_off(..length).ok_or_else(truncated)?;
        if self.has_block_checksums && take_u32(&mut self.rest)? != XxHash32::oneshot(0, input) {
            return Err(corrupt("the checksum of an LZ4 block is wrong"));
        }
        let block = if size & UNCOMPRESSED == 0 {
            let possible = self.block_bytes_max.min(length * RATIO_MAX);
            let room = possible.min(usize::try_from(left).unwrap_or(usize::MAX));
            self.block.fill(room, |output| decompress_into(input, output)).map_err(|error| match error {
                DecompressError::OutputTooSmall { .. } if room < possible => CompressionError::TooLarge(left),
                error => CompressionError::Corrupt(error.to_string()),
            })?
        } else {
            self.block.fill(length, |output| {
                output.copy_from_slice(input);
                Ok::<_, CompressionError>(length)
            })?
        };
        if block.is_empty() {
            return Err(corrupt("an LZ4 block is empty"));
        }
        self.made += block.len() as u64;
        if let Some(hash) = &mut self.content_hash {
            hash.write(block);
        }
        Ok(())
    }

    fn check_end(&mut self) -> Result<(), CompressionError> {
        if self.content_size.is_some_and(|size| size != self.made) {
            return Err(corrupt("the size of the LZ4 frame does not match its content"));
        }
        if let Some(hash) = &self.content_hash
            && take_u32(&mut self.rest)? != hash.finish_32()
        {
            return Err(corrupt("the checksum of the LZ4 frame is wrong"));
        }
        if self.rest.is_empty() { Ok(()) } else { Err(corrupt("bytes follow the LZ4 frame")) }
    }
}

fn take_array<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], CompressionError> {
    let (head, rest) = bytes.split_first_chunk().ok_or_else(truncated)?;
    *bytes = rest;
    Ok(*head)
}

fn take_u32(bytes: &mut &[u8]) -> Result<u32, CompressionError> {
    take_array(bytes).map(u32::from_le_bytes)
}

fn truncated() -> CompressionError {
    corrupt("the LZ4 frame has no end mark")
}

fn corrupt(reason: &str) -> CompressionError {
    CompressionError::Corrupt(reason.to_owned())
}
