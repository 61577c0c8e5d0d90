//! The fields that several records of streams groups have.

use std::sync::Arc;

use bytes::{BufMut as _, BytesMut};
use quorate_protocol::primitives::{Malformed, Reader, Writer as _};

use crate::group::topology::KeyValues;

/// Returns a buffer with the version of a value.
pub(super) fn begin_value() -> BytesMut {
    let mut buffer = BytesMut::new();
    buffer.put_i16(0);
    buffer
}

pub(super) fn write_string(buffer: &mut BytesMut, text: &str) {
    buffer.nullable_string(true, Some(text));
}

pub(super) fn read_string(reader: &mut Reader<'_>) -> Result<Arc<str>, Malformed> {
    reader.string(true).map(Arc::from)
}

pub(super) fn write_array<T>(
    buffer: &mut BytesMut,
    elements: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    mut write: impl FnMut(&mut BytesMut, T),
) {
    let elements = elements.into_iter();
    buffer.count(true, Some(elements.len()));
    elements.for_each(|element| write(buffer, element));
}

/// Reads an array. A null one is empty.
pub(super) fn read_array<'a, T>(
    reader: &mut Reader<'a>,
    mut read: impl FnMut(&mut Reader<'a>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    (0..reader.nullable_count(true, 1)?.unwrap_or(0)).map(|_| read(reader)).collect()
}

pub(super) fn write_key_values(buffer: &mut BytesMut, entries: &KeyValues) {
    write_array(buffer, entries, |buffer, (key, value)| {
        write_string(buffer, key);
        write_string(buffer, value);
        buffer.unsigned_varint(0);
    });
}

pub(super) fn read_key_values(reader: &mut Reader<'_>) -> Result<KeyValues, Malformed> {
    let entries = read_array(reader, |reader| {
        let entry = (read_string(reader)?, read_string(reader)?);
        reader.skip_tags(true).map(|()| entry)
    })?;
    Ok(entries.into_iter().collect())
}
