//! The frame of every object except the batches of a segment. Later formats keep it.
//!
//! ```text
//!  kind (8 letters) | format (4 bytes) | content | CRC-32C of all before (4 bytes)
//! ```
//! Numbers are big-endian. A field that an older reader may skip needs no new format.

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, checksum};
use prost::Message;
use thiserror::Error;

/// The format that this release writes.
pub const FORMAT: u32 = 1;

/// The first bytes of an object, such as `QUORMANI`.
pub type Kind = [u8; 8];

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum FormatError {
    #[error("the object is damaged: its checksum differs")]
    Damaged,
    #[error("the object has format {0} of a newer release")]
    NewerRelease(u32),
    /// The checksum is correct, so the object was misplaced, or its writer had a fault.
    #[error("the object is invalid: {0}")]
    Invalid(&'static str),
}

#[must_use]
pub fn encode(kind: Kind, message: &impl Message) -> Bytes {
    frame(kind, FORMAT, &message.encode_to_vec())
}

/// Reverses [`encode`].
///
/// # Errors
/// [`FormatError`].
pub fn decode<M: Message + Default>(kind: Kind, object: &[u8]) -> Result<M, FormatError> {
    let (framed, stored) = object.split_last_chunk().ok_or(FormatError::Damaged)?;
    let (found, rest) = framed.split_first_chunk().ok_or(FormatError::Damaged)?;
    let (format, content) = rest.split_first_chunk().ok_or(FormatError::Damaged)?;
    match u32::from_be_bytes(*format) {
        _ if crc32c(framed) != u32::from_be_bytes(*stored) => Err(FormatError::Damaged),
        _ if *found != kind => Err(FormatError::Invalid("it is of another kind")),
        FORMAT => M::decode(content).map_err(|_| FormatError::Invalid("its fields are malformed")),
        newer => Err(FormatError::NewerRelease(newer)),
    }
}

pub(crate) fn crc32c(bytes: &[u8]) -> u32 {
    checksum(CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

fn frame(kind: Kind, format: u32, content: &[u8]) -> Bytes {
    let mut object = [&kind[..], &format.to_be_bytes(), content].concat();
    object.extend(crc32c(&object).to_be_bytes());
    object.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: Kind = *b"QUORTEST";

    #[test]
    fn every_prefix_and_every_flipped_bit_is_damage() {
        let object = encode(KIND, &"text".to_owned());
        assert_eq!(decode(KIND, &object), Ok("text".to_owned()));
        for bit in 0..object.len() * 8 {
            let mut flipped = object.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode::<String>(KIND, &flipped), Err(FormatError::Damaged));
            assert_eq!(decode::<String>(KIND, &object[..bit / 8]), Err(FormatError::Damaged));
        }
    }

    #[test]
    fn a_later_format_and_another_kind_are_named() {
        assert_eq!(decode::<String>(KIND, &frame(KIND, 2, b"?")), Err(FormatError::NewerRelease(2)));
        let other = decode::<String>(*b"QUORELSE", &frame(KIND, FORMAT, b""));
        assert!(matches!(other, Err(FormatError::Invalid(_))));
    }
}
