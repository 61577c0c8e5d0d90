//! The primitives of Avro's binary encoding. Its varints are those of Protobuf.

use prost::encoding::{decode_varint, encode_varint};

use crate::datum::Mismatch;

/// The unread part of a payload.
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    pub(super) fn long(&mut self) -> Result<i64, Mismatch> {
        let is_short = self.0.len() < 10;
        match decode_varint(&mut self.0) {
            Ok(zigzag) => Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()),
            Err(_) if is_short => Err(truncated()),
            Err(_) => Err(Mismatch::new("a number has more than 64 bits")),
        }
    }

    #[inline]
    pub(super) fn fixed(&mut self, size: usize) -> Result<&'a [u8], Mismatch> {
        self.0.split_off(..size).ok_or_else(truncated)
    }

    pub(super) fn array<const SIZE: usize>(&mut self) -> Result<[u8; SIZE], Mismatch> {
        self.fixed(SIZE)?.try_into().map_err(|_| truncated())
    }

    #[inline]
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Mismatch> {
        let length = self.long()?;
        self.fixed(usize::try_from(length).map_err(|_| Mismatch::new(format!("invalid length {length}")))?)
    }

    #[inline]
    pub(super) fn string(&mut self) -> Result<&'a str, Mismatch> {
        str::from_utf8(self.bytes()?).map_err(|_| Mismatch::new("the string is not UTF-8"))
    }

    /// Returns the number of items in the next block of an array or map. A negative count precedes the block's size.
    pub(super) fn block(&mut self) -> Result<u64, Mismatch> {
        let count = self.long()?;
        if count < 0 {
            self.long()?;
        }
        Ok(count.unsigned_abs())
    }

    pub(super) fn end(&self) -> Result<(), Mismatch> {
        match self.0.len() {
            0 => Ok(()),
            1 => Err(Mismatch::new("1 byte is left after the value")),
            left => Err(Mismatch::new(format!("{left} bytes are left after the value"))),
        }
    }
}

fn truncated() -> Mismatch {
    Mismatch::new("the data ends too early")
}

#[derive(Default)]
pub(super) struct Output(pub(super) Vec<u8>);

impl Output {
    pub(super) fn long(&mut self, number: i64) {
        encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), &mut self.0);
    }

    /// Writes a length, a count or an index.
    pub(super) fn size(&mut self, size: usize) {
        self.long(size as i64);
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.size(bytes.len());
        self.0.extend_from_slice(bytes);
    }
}
