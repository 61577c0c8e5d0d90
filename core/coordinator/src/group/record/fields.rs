//! The fields that several records have, and the errors of decoding.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_protocol::primitives::{Malformed, Reader};
use thiserror::Error;

use crate::Record;

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(in crate::group) enum RecordError {
    /// Written by a newer release, or for a feature that this release does not have.
    #[error("unknown key type {0}")]
    KeyType(i16),
    #[error("unknown version {version} of the value for key type {key_type}")]
    ValueVersion { key_type: i16, version: i16 },
    #[error("the record is malformed: {0}")]
    Malformed(#[from] Malformed),
}

/// Appends a STRING. Ids and names in requests are not longer than its maximum.
pub(in crate::group) fn write_text(buffer: &mut BytesMut, text: &str) {
    use quorate_protocol::primitives::Writer as _;
    buffer.nullable_string(false, Some(text));
}

/// Returns a record whose key has a group, and may have the name of one of its parts.
pub(in crate::group) fn encode_keyed(
    key_type: i16,
    group: &str,
    name: Option<&str>,
    value: Option<Bytes>,
) -> Record {
    let mut key = BytesMut::new();
    key.put_i16(key_type);
    write_text(&mut key, group);
    if let Some(name) = name {
        write_text(&mut key, name);
    }
    Record { key: key.freeze(), value }
}

/// Decodes a value, unless the record is a tombstone.
pub(in crate::group) fn decode_value<T>(
    value: Option<&Bytes>,
    key_type: i16,
    decode: impl FnOnce(&Bytes, i16) -> Result<T, RecordError>,
) -> Result<Option<T>, RecordError> {
    value.map(|value| decode(value, key_type)).transpose()
}

/// Splits the version off a value and checks it.
pub(in crate::group) fn versioned(
    value: &Bytes,
    key_type: i16,
    version_max: i16,
) -> Result<(i16, Reader<'_>), RecordError> {
    let version = value.get(..2).ok_or(Malformed::Truncated)?.get_i16();
    if !(0..=version_max).contains(&version) {
        return Err(RecordError::ValueVersion { key_type, version });
    }
    Ok((version, Reader::new(value.get(2..).unwrap_or_default())))
}

pub(in crate::group) fn milliseconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

pub(in crate::group) fn duration(milliseconds: i32) -> Duration {
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(0))
}
