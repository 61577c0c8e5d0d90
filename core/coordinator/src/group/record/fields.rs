//! The fields that several records have, and the errors of decoding.

use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_protocol::primitives::{Malformed, Reader};
use thiserror::Error;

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
pub(super) fn write_text(buffer: &mut BytesMut, text: &str) {
    use quorate_protocol::primitives::Writer as _;
    buffer.nullable_string(false, Some(text));
}

/// Splits the version off a value and checks it.
pub(super) fn versioned(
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

pub(super) fn milliseconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

pub(super) fn duration(milliseconds: i32) -> Duration {
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(0))
}
