//! The records in a batch of magic 2: an iterator over borrowed bytes that allocates nothing, and one over a
//! decompressed stream that does not keep keys and values.
//!
//! ```text
//! length varint | attributes i8 | timestamp delta varlong | offset delta varint
//! key length varint, key | value length varint, value | header count varint, headers: (name, value)…
//! ```
//! Lengths are zigzag varints; −1 is null. Varints that are longer than their type or overflow it are rejected.
//!
//! The readers of fields are always inlined: a call returns its result through memory, which takes longer than the decoding.

use thiserror::Error;

use super::compression::{CHUNK_BYTES, CompressionError, Decompressor};

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum MalformedRecord {
    /// The bytes end inside a record or before the last one.
    #[error("the records are truncated")]
    Truncated,
    /// A varint is too long.
    #[error("a varint in a record is too large")]
    Overflow,
    /// Below −1, or −1 where null is not permitted.
    #[error("invalid length {0} in a record")]
    Length(i32),
    /// The fields do not end where the record's length ends.
    #[error("the length of a record does not match its fields")]
    Mismatch,
    #[error("bytes follow the last record")]
    Trailing,
    #[error(transparent)]
    Compression(#[from] CompressionError),
}

/// The numbers of a record, without key, value and headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordSummary {
    /// Relative to the batch's base timestamp, in ms.
    pub timestamp_delta: i64,
    /// Relative to the batch's base offset.
    pub offset_delta: i32,
    /// `None` for a record without a key.
    pub key_bytes: Option<usize>,
    /// `None` for a tombstone.
    pub value_bytes: Option<usize>,
    pub headers: usize,
}

/// A record in borrowed bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Relative to the batch's base timestamp, in ms.
    pub timestamp_delta: i64,
    /// Relative to the batch's base offset.
    pub offset_delta: i32,
    pub key: Option<&'a [u8]>,
    /// `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    pub headers: Headers<'a>,
}

/// The headers of a record, in order, with duplicates. They are validated before, so that iterating cannot fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headers<'a> {
    left: usize,
    bytes: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader<'a> {
    /// Clients send UTF-8; the broker does not check it.
    pub name: &'a [u8],
    pub value: Option<&'a [u8]>,
}

impl Headers<'_> {
    #[must_use]
    pub fn len(&self) -> usize {
        self.left
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.left == 0
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = RecordHeader<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let mut cursor = Cursor(self.bytes);
        let name = cursor.nullable_bytes().ok()??;
        let value = cursor.nullable_bytes().ok()?;
        self.bytes = cursor.0;
        Some(RecordHeader { name, value })
    }
}

/// Iterates over uncompressed records. Ends after the first error. Trailing bytes are an error of the last record.
#[derive(Clone, Copy, Debug)]
pub struct Records<'a> {
    cursor: Cursor<'a>,
    left: i32,
}

impl<'a> Records<'a> {
    /// Returns an iterator over the `count` records of an uncompressed payload.
    #[must_use]
    pub fn of(payload: &'a [u8], count: i32) -> Self {
        Self { cursor: Cursor(payload), left: count }
    }

    /// Returns the next record together with its encoding, which begins with the length.
    pub(super) fn next_encoded(&mut self) -> Option<Result<(Record<'a>, &'a [u8]), MalformedRecord>> {
        let rest = self.cursor.0;
        let record = self.next()?;
        let bytes = rest.len() - self.cursor.0.len();
        Some(record.map(|record| (record, rest.get(..bytes).unwrap_or_default())))
    }

    #[inline(always)]
    fn read(&mut self) -> Result<Record<'a>, MalformedRecord> {
        let length = length_of(self.cursor.varint()?)?;
        let (body, rest) = self.cursor.0.split_at_checked(length).ok_or(MalformedRecord::Truncated)?;
        self.cursor = Cursor(rest);
        let mut body = Cursor(body);
        body.byte()?;
        let timestamp_delta = body.varlong()?;
        let offset_delta = body.varint()?;
        let key = body.nullable_bytes()?;
        let value = body.nullable_bytes()?;
        let count = length_of(body.varint()?)?;
        let headers = Headers { left: count, bytes: body.0 };
        body.skip_headers(count)?;
        if !body.0.is_empty() {
            return Err(MalformedRecord::Mismatch);
        }
        if self.left == 0 && !self.cursor.0.is_empty() {
            return Err(MalformedRecord::Trailing);
        }
        Ok(Record { timestamp_delta, offset_delta, key, value, headers })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, MalformedRecord>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.left <= 0 {
            return None;
        }
        self.left -= 1;
        let record = self.read();
        if record.is_err() {
            self.left = 0;
        }
        Some(record)
    }
}

/// Calls `visit` for each of the `count` records in an uncompressed payload.
///
/// # Errors
/// The first invalid record, trailing bytes, or an error of `visit`.
pub fn for_each_record<E: From<MalformedRecord>>(
    payload: &[u8],
    count: i32,
    mut visit: impl FnMut(RecordSummary) -> Result<(), E>,
) -> Result<(), E> {
    let mut rest = payload;
    for left in (0..count).rev() {
        let summary;
        (summary, rest) = match split_common(rest) {
            Some(split) if left > 0 || split.1.is_empty() => split,
            _ => split_any(rest, left)?,
        };
        visit(summary)?;
    }
    Ok(())
}

/// [`for_each_record`] for a compressed payload. Decompression can fail as well.
pub fn for_each_compressed_record<E: From<MalformedRecord>>(
    mut decompressor: Decompressor<'_>,
    count: i32,
    visit: impl FnMut(RecordSummary) -> Result<(), E>,
) -> Result<(), E> {
    for_each_streamed_record(&mut decompressor, count, visit)
}

pub(super) fn for_each_streamed_record<E: From<MalformedRecord>>(
    decompressor: &mut Decompressor<'_>,
    count: i32,
    mut visit: impl FnMut(RecordSummary) -> Result<(), E>,
) -> Result<(), E> {
    let mut stream = Stream { decompressor, chunk: vec![0; CHUNK_BYTES], used: 0, filled: 0, left: 0 };
    let mut unread: &[u8] = &[];
    for _ in 0..count {
        let summary;
        (summary, unread) = match split_common(unread) {
            Some(split) => split,
            None => {
                stream.used = stream.filled - unread.len();
                (stream.summary()?, stream.chunk.get(stream.used..stream.filled).unwrap_or_default())
            }
        };
        visit(summary)?;
    }
    stream.used = stream.filled - unread.len();
    stream.left = 1;
    match stream.byte() {
        Err(MalformedRecord::Truncated) => Ok(()),
        Ok(_) => Err(MalformedRecord::Trailing.into()),
        Err(error) => Err(error.into()),
    }
}

/// Splits off a record that `left` others follow.
#[cold]
fn split_any(bytes: &[u8], left: i32) -> Result<(RecordSummary, &[u8]), MalformedRecord> {
    let mut records = Records::of(bytes, left);
    Ok((records.read()?.summary(), records.cursor.0))
}

/// Splits off a valid and complete record whose varints have at most four bytes. Returns `None` for any other, which the
/// general readers accept or explain.
#[inline(always)]
fn split_common(mut bytes: &[u8]) -> Option<(RecordSummary, &[u8])> {
    let length = usize::try_from(take_short_varint(&mut bytes)?).ok()?;
    let (body, rest) = bytes.split_at_checked(length)?;
    let body = &mut body.get(1..)?;
    let summary = RecordSummary {
        timestamp_delta: take_short_varint(body)?.into(),
        offset_delta: take_short_varint(body)?,
        key_bytes: skip_short_field(body)?,
        value_bytes: skip_short_field(body)?,
        headers: usize::try_from(take_short_varint(body)?).ok()?,
    };
    for _ in 0..summary.headers {
        // A name is never null.
        skip_short_field(body)??;
        skip_short_field(body)?;
    }
    body.is_empty().then_some((summary, rest))
}

/// Skips a nullable field and returns its length.
#[inline(always)]
fn skip_short_field(bytes: &mut &[u8]) -> Option<Option<usize>> {
    let length = match take_short_varint(bytes)? {
        -1 => return Some(None),
        length => usize::try_from(length).ok()?,
    };
    *bytes = bytes.get(length..)?;
    Some(Some(length))
}

#[inline(always)]
fn take_short_varint(bytes: &mut &[u8]) -> Option<i32> {
    let bits = |byte: &u8, place: u32| i32::from(byte & 0x7f) << (7 * place);
    let raw;
    (raw, *bytes) = match *bytes {
        [a @ ..0x80, rest @ ..] => (bits(a, 0), rest),
        [a, b @ ..0x80, rest @ ..] => (bits(a, 0) | bits(b, 1), rest),
        [a, b, c @ ..0x80, rest @ ..] => (bits(a, 0) | bits(b, 1) | bits(c, 2), rest),
        [a, b, c, d @ ..0x80, rest @ ..] => (bits(a, 0) | bits(b, 1) | bits(c, 2) | bits(d, 3), rest),
        _ => return None,
    };
    Some((raw >> 1) ^ -(raw & 1))
}

impl Record<'_> {
    #[must_use]
    pub fn summary(&self) -> RecordSummary {
        RecordSummary {
            timestamp_delta: self.timestamp_delta,
            offset_delta: self.offset_delta,
            key_bytes: self.key.map(<[u8]>::len),
            value_bytes: self.value.map(<[u8]>::len),
            headers: self.headers.len(),
        }
    }
}

/// Splits an encoded record at its timestamp delta: returns its attributes and the fields after the delta.
pub(super) fn split_at_timestamp(encoded: &[u8]) -> Result<(u8, &[u8]), MalformedRecord> {
    let mut cursor = Cursor(encoded);
    cursor.varint()?;
    let attributes = cursor.byte()?;
    cursor.varlong()?;
    Ok((attributes, cursor.0))
}

fn length_of(length: i32) -> Result<usize, MalformedRecord> {
    usize::try_from(length).map_err(|_| MalformedRecord::Length(length))
}

fn nullable_length_of(length: i32) -> Result<Option<usize>, MalformedRecord> {
    if length == -1 { Ok(None) } else { length_of(length).map(Some) }
}

/// Reads the fields of a record.
trait Source {
    fn byte(&mut self) -> Result<u8, MalformedRecord>;

    fn skip(&mut self, count: usize) -> Result<(), MalformedRecord>;

    #[inline(always)]
    fn varint(&mut self) -> Result<i32, MalformedRecord> {
        let raw = self.unsigned(5)?;
        let raw = u32::try_from(raw).map_err(|_| MalformedRecord::Overflow)?;
        Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
    }

    #[inline(always)]
    fn varlong(&mut self) -> Result<i64, MalformedRecord> {
        let raw = self.unsigned(10)?;
        Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
    }

    #[inline(always)]
    fn unsigned(&mut self, bytes_max: u32) -> Result<u64, MalformedRecord> {
        let mut value = 0_u64;
        for place in 0..bytes_max {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            // The tenth byte has only one valid bit.
            if place == 9 && bits > 1 {
                return Err(MalformedRecord::Overflow);
            }
            value |= bits << (7 * place);
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(MalformedRecord::Overflow)
    }

    fn skip_nullable(&mut self) -> Result<Option<usize>, MalformedRecord> {
        let length = nullable_length_of(self.varint()?)?;
        self.skip(length.unwrap_or(0))?;
        Ok(length)
    }

    #[inline(always)]
    fn skip_headers(&mut self, count: usize) -> Result<(), MalformedRecord> {
        for _ in 0..count {
            let name = length_of(self.varint()?)?;
            self.skip(name)?;
            self.skip_nullable()?;
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    #[inline(always)]
    fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>, MalformedRecord> {
        let Some(length) = nullable_length_of(self.varint()?)? else { return Ok(None) };
        let (bytes, rest) = self.0.split_at_checked(length).ok_or(MalformedRecord::Truncated)?;
        self.0 = rest;
        Ok(Some(bytes))
    }
}

impl Source for Cursor<'_> {
    #[inline]
    fn byte(&mut self) -> Result<u8, MalformedRecord> {
        let (byte, rest) = self.0.split_first().ok_or(MalformedRecord::Truncated)?;
        self.0 = rest;
        Ok(*byte)
    }

    #[inline]
    fn skip(&mut self, count: usize) -> Result<(), MalformedRecord> {
        self.0 = self.0.get(count..).ok_or(MalformedRecord::Truncated)?;
        Ok(())
    }
}

/// The decompressed stream, read in chunks. `left` counts the remaining bytes of the current record.
struct Stream<'a, 'b> {
    decompressor: &'a mut Decompressor<'b>,
    chunk: Vec<u8>,
    used: usize,
    filled: usize,
    left: usize,
}

impl Stream<'_, '_> {
    #[inline(never)]
    fn summary(&mut self) -> Result<RecordSummary, MalformedRecord> {
        // The length field is not part of the record.
        self.left = 5;
        self.left = length_of(self.varint()?)?;
        self.byte()?;
        let timestamp_delta = self.varlong()?;
        let offset_delta = self.varint()?;
        let key_bytes = self.skip_nullable()?;
        let value_bytes = self.skip_nullable()?;
        let headers = length_of(self.varint()?)?;
        self.skip_headers(headers)?;
        if self.left != 0 {
            return Err(MalformedRecord::Mismatch);
        }
        Ok(RecordSummary { timestamp_delta, offset_delta, key_bytes, value_bytes, headers })
    }

    /// Reads the next chunk if the current one is used up; returns false at the end of the stream.
    fn refill(&mut self) -> Result<bool, MalformedRecord> {
        if self.used == self.filled {
            self.used = 0;
            self.filled = self.decompressor.fill(&mut self.chunk)?;
        }
        Ok(self.filled > 0)
    }
}

impl Source for Stream<'_, '_> {
    #[inline]
    fn byte(&mut self) -> Result<u8, MalformedRecord> {
        self.left = self.left.checked_sub(1).ok_or(MalformedRecord::Mismatch)?;
        if !self.refill()? {
            return Err(MalformedRecord::Truncated);
        }
        let byte = self.chunk.get(self.used).copied().ok_or(MalformedRecord::Truncated)?;
        self.used += 1;
        Ok(byte)
    }

    fn skip(&mut self, mut count: usize) -> Result<(), MalformedRecord> {
        self.left = self.left.checked_sub(count).ok_or(MalformedRecord::Mismatch)?;
        while count > 0 {
            if !self.refill()? {
                return Err(MalformedRecord::Truncated);
            }
            let step = count.min(self.filled - self.used);
            self.used += step;
            count -= step;
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "records_test.rs"]
mod tests;
