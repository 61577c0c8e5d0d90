//! The primitive types of the Kafka protocol: a bounds-checked reader and a writer.
//!
//! The reader never allocates memory for a length that it has read.

use bytes::{BufMut, BytesMut};
use thiserror::Error;
use uuid::Uuid;

/// The limit of a string. As in Kafka, it also holds for compact ones, whose encoding has none.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// The reason why a message cannot be decoded.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Malformed {
    #[error("the message ends inside a value")]
    Truncated,
    /// Below -1, or null where it is not permitted.
    #[error("a length is negative")]
    NegativeLength,
    /// The message is too short for that many elements.
    #[error("an array has more elements than the message can contain")]
    CountTooLarge,
    /// Longer than five bytes (ten for 64 bits), or out of range.
    #[error("a varint is too long")]
    Varint,
    #[error("a string is longer than {STRING_BYTES_MAX} bytes")]
    StringTooLong,
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// Tags must be ascending (KIP-482).
    #[error("tagged fields are not in ascending order")]
    TagOrder,
    /// The length of a tagged field does not match its value.
    #[error("the length of a tagged field does not match its value")]
    TagLength,
    #[error("trailing bytes after the message")]
    Trailing,
    #[error("the message has too many elements")]
    TooManyElements,
    /// The message does not exist in this version, or the API key is unknown.
    #[error("unsupported version of the message")]
    Version,
    /// The schema does not permit the value, such as null.
    #[error("a field has an invalid value")]
    Value,
}

/// Reads primitive types from borrowed bytes.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
    start: usize,
}

impl<'a> Reader<'a> {
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, start: bytes.len() }
    }

    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// The number of bytes read.
    #[must_use]
    pub fn position(&self) -> usize {
        self.start - self.rest.len()
    }

    /// The next `count` bytes.
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let (head, rest) = self.rest.split_at_checked(count).ok_or(Malformed::Truncated)?;
        self.rest = rest;
        Ok(head)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (head, rest) = self.rest.split_first_chunk::<N>().ok_or(Malformed::Truncated)?;
        self.rest = rest;
        Ok(*head)
    }

    /// INT8.
    pub fn i8(&mut self) -> Result<i8, Malformed> {
        Ok(i8::from_be_bytes(self.array()?))
    }

    /// BOOLEAN.
    pub fn bool(&mut self) -> Result<bool, Malformed> {
        Ok(self.i8()? != 0)
    }

    /// INT16.
    pub fn i16(&mut self) -> Result<i16, Malformed> {
        Ok(i16::from_be_bytes(self.array()?))
    }

    /// INT32.
    pub fn i32(&mut self) -> Result<i32, Malformed> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    /// INT64.
    pub fn i64(&mut self) -> Result<i64, Malformed> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    /// UUID.
    pub fn uuid(&mut self) -> Result<Uuid, Malformed> {
        Ok(Uuid::from_bytes(self.array()?))
    }

    /// UNSIGNED_VARINT: at most five bytes and 32 bits.
    pub fn unsigned_varint(&mut self) -> Result<u32, Malformed> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            if shift == 28 && byte > 0x0f {
                return Err(Malformed::Varint);
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Malformed::Varint)
    }

    /// The length of a string or byte array; `None` for null.
    fn length(&mut self, width: Width) -> Result<Option<usize>, Malformed> {
        let length = match width {
            Width::Compact => {
                return Ok(self.unsigned_varint()?.checked_sub(1).map(|length| length as usize));
            }
            Width::Short => i32::from(self.i16()?),
            Width::Int => self.i32()?,
        };
        match length {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| Malformed::NegativeLength),
        }
    }

    /// The bytes of a string, without a check for UTF-8; `None` for null.
    pub fn string_bytes(&mut self, flexible: bool) -> Result<Option<&'a [u8]>, Malformed> {
        let width = if flexible { Width::Compact } else { Width::Short };
        match self.length(width)?.map(|length| self.take(length)).transpose()? {
            Some(bytes) if bytes.len() > STRING_BYTES_MAX => Err(Malformed::StringTooLong),
            bytes => Ok(bytes),
        }
    }

    /// NULLABLE_STRING or COMPACT_NULLABLE_STRING.
    pub fn nullable_string(&mut self, flexible: bool) -> Result<Option<&'a str>, Malformed> {
        let bytes = self.string_bytes(flexible)?;
        bytes.map(|bytes| str::from_utf8(bytes).map_err(|_| Malformed::NotUtf8)).transpose()
    }

    /// STRING or COMPACT_STRING.
    pub fn string(&mut self, flexible: bool) -> Result<&'a str, Malformed> {
        self.nullable_string(flexible)?.ok_or(Malformed::NegativeLength)
    }

    /// NULLABLE_BYTES or COMPACT_NULLABLE_BYTES; also RECORDS.
    pub fn nullable_bytes(&mut self, flexible: bool) -> Result<Option<&'a [u8]>, Malformed> {
        let width = if flexible { Width::Compact } else { Width::Int };
        self.length(width)?.map(|length| self.take(length)).transpose()
    }

    /// The number of elements of an array; `None` for null. `element_min` is the minimum size of an element: a number
    /// that exceeds the remaining bytes is rejected.
    pub fn nullable_count(&mut self, flexible: bool, element_min: usize) -> Result<Option<usize>, Malformed> {
        let Some(count) = self.length(if flexible { Width::Compact } else { Width::Int })? else {
            return Ok(None);
        };
        match count.checked_mul(element_min.max(1)) {
            Some(bytes) if bytes <= self.rest.len() => Ok(Some(count)),
            _ => Err(Malformed::CountTooLarge),
        }
    }

    /// Like [`Reader::nullable_count`] for an array that is never null.
    pub fn count(&mut self, flexible: bool, element_min: usize) -> Result<usize, Malformed> {
        self.nullable_count(flexible, element_min)?.ok_or(Malformed::NegativeLength)
    }

    /// Reads the tagged fields at the end of a struct. Calls `field` with each tag and its value. Does nothing in
    /// versions that are not flexible.
    ///
    /// # Errors
    /// [`Malformed::TagOrder`] if the tags are not ascending, and errors of `field`.
    pub fn tags(
        &mut self,
        flexible: bool,
        mut field: impl FnMut(u32, Reader<'a>) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        if !flexible {
            return Ok(());
        }
        let mut last = None;
        for _ in 0..self.unsigned_varint()? {
            let tag = self.unsigned_varint()?;
            if last >= Some(tag) {
                return Err(Malformed::TagOrder);
            }
            last = Some(tag);
            let length = self.unsigned_varint()?;
            field(tag, Reader::new(self.take(length as usize)?))?;
        }
        Ok(())
    }

    /// Skips unknown tagged fields.
    pub fn skip_tags(&mut self, flexible: bool) -> Result<(), Malformed> {
        self.tags(flexible, |_, _| Ok(()))
    }

    /// Checks that all bytes were read.
    pub fn finish(self) -> Result<(), Malformed> {
        if self.rest.is_empty() { Ok(()) } else { Err(Malformed::Trailing) }
    }
}

#[derive(Clone, Copy)]
enum Width {
    /// UNSIGNED_VARINT of the length plus one.
    Compact,
    Short,
    Int,
}

/// Appends primitive types to a buffer.
pub trait Writer {
    /// BOOLEAN.
    fn bool(&mut self, value: bool);
    /// UNSIGNED_VARINT.
    fn unsigned_varint(&mut self, value: u32);
    /// NULLABLE_STRING or COMPACT_NULLABLE_STRING. The former is truncated to its maximum of 32,767 bytes.
    fn nullable_string(&mut self, flexible: bool, value: Option<&str>);
    /// NULLABLE_BYTES or COMPACT_NULLABLE_BYTES.
    fn nullable_bytes(&mut self, flexible: bool, value: Option<&[u8]>);
    /// The length of a byte array or an array; `None` for null.
    fn count(&mut self, flexible: bool, count: Option<usize>);
    /// UUID.
    fn uuid(&mut self, value: Uuid);
    /// A tagged field. The caller writes the number of fields and keeps their order.
    fn tag(&mut self, tag: u32, bytes: &[u8]);
}

impl Writer for BytesMut {
    fn bool(&mut self, value: bool) {
        self.put_u8(u8::from(value));
    }

    fn unsigned_varint(&mut self, mut value: u32) {
        while let [low, ..] = value.to_le_bytes()
            && value >= 0x80
        {
            self.put_u8(low | 0x80);
            value >>= 7;
        }
        let [last, ..] = value.to_le_bytes();
        self.put_u8(last);
    }

    fn nullable_string(&mut self, flexible: bool, value: Option<&str>) {
        if flexible {
            return self.nullable_bytes(true, value.map(str::as_bytes));
        }
        let Some(value) = value else { return self.put_i16(-1) };
        let mut end = value.len().min(STRING_BYTES_MAX);
        while !value.is_char_boundary(end) {
            end -= 1;
        }
        let value = value.get(..end).unwrap_or_default();
        self.put_i16(i16::try_from(value.len()).unwrap_or(i16::MAX));
        self.put_slice(value.as_bytes());
    }

    fn nullable_bytes(&mut self, flexible: bool, value: Option<&[u8]>) {
        self.count(flexible, value.map(<[u8]>::len));
        self.put_slice(value.unwrap_or_default());
    }

    fn count(&mut self, flexible: bool, count: Option<usize>) {
        // No message comes near 2 GiB; the receiver would reject it.
        let count = count.map(|count| i32::try_from(count).unwrap_or(i32::MAX));
        if flexible {
            self.unsigned_varint(count.map_or(0, |count| count.unsigned_abs() + 1));
        } else {
            self.put_i32(count.unwrap_or(-1));
        }
    }

    fn uuid(&mut self, value: Uuid) {
        self.put_slice(value.as_bytes());
    }

    fn tag(&mut self, tag: u32, bytes: &[u8]) {
        self.unsigned_varint(tag);
        self.unsigned_varint(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
        self.put_slice(bytes);
    }
}

/// Ends a struct without tagged fields. Does nothing in versions that are not flexible.
pub(super) fn no_tags(buffer: &mut BytesMut, flexible: bool) {
    if flexible {
        buffer.unsigned_varint(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_are_decoded_and_too_long_ones_rejected() {
        for value in [0, 1, 127, 128, 300, 1 << 14, 1 << 21, 1 << 28, u32::MAX] {
            let mut buffer = BytesMut::new();
            buffer.unsigned_varint(value);
            assert_eq!(Reader::new(&buffer).unsigned_varint(), Ok(value));
        }
        let six = [0x80, 0x80, 0x80, 0x80, 0x80, 0x01];
        assert_eq!(Reader::new(&six).unsigned_varint(), Err(Malformed::Varint));
        let beyond = [0xff, 0xff, 0xff, 0xff, 0x1f];
        assert_eq!(Reader::new(&beyond).unsigned_varint(), Err(Malformed::Varint));
        assert_eq!(Reader::new(&[0x80]).unsigned_varint(), Err(Malformed::Truncated));
    }

    #[test]
    fn lengths_must_not_exceed_the_remaining_bytes() {
        let mut reader = Reader::new(&[0x7f, 0xff, 0xff, 0xff]);
        assert_eq!(reader.count(false, 1), Err(Malformed::CountTooLarge));
        assert_eq!(Reader::new(&[0xff, 0xfe]).nullable_string(false), Err(Malformed::NegativeLength));
        assert_eq!(Reader::new(&[0xff, 0xff]).nullable_string(false), Ok(None));
        assert_eq!(Reader::new(&[0, 9, b'a']).nullable_string(false), Err(Malformed::Truncated));
        assert_eq!(Reader::new(&[2, 0xff]).nullable_string(true), Err(Malformed::NotUtf8));
    }

    #[test]
    fn tags_must_ascend() {
        let mut seen = Vec::new();
        let mut reader = Reader::new(&[2, 1, 1, 7, 3, 0]);
        let mut keep = |tag, value: Reader<'_>| {
            seen.push((tag, value.rest().to_vec()));
            Ok(())
        };
        reader.tags(true, &mut keep).unwrap();
        assert_eq!(seen, [(1, vec![7]), (3, vec![])]);
        for bytes in [&[2, 1, 0, 1, 0][..], &[2, 3, 0, 1, 0]] {
            assert_eq!(Reader::new(bytes).skip_tags(true), Err(Malformed::TagOrder));
        }
        assert_eq!(
            Reader::new(&[1, 0, 0xff, 0xff, 0xff, 0xff, 0x0f]).skip_tags(true),
            Err(Malformed::Truncated)
        );
    }

    #[test]
    fn a_long_string_is_truncated_between_characters() {
        let mut buffer = BytesMut::new();
        buffer.nullable_string(false, Some(&"ä".repeat(20_000)));
        let read = Reader::new(&buffer).string(false).unwrap().to_owned();
        assert_eq!(read, "ä".repeat(16_383));
    }
}
