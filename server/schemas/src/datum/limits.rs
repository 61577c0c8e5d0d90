//! The limits of one key or value. Decoding takes time in proportion to its result, so they also limit the time.

use super::{Datum, Mismatch};

/// The limit of Protobuf's own libraries. Every function that walks a value recurses this deep.
const DEPTH_MAX: usize = 100;
/// Sixteen times Kafka's default of `message.max.bytes`.
const PAYLOAD_BYTES_MAX: usize = 16 << 20;
const DECODED_BYTES_MAX: usize = 64 << 20;
/// Nulls, defaults and the names of fields take memory, but no bytes of a payload.
const DECODED_BYTES_MIN: usize = 512 << 10;
const DECODED_BYTES_PER_PAYLOAD_BYTE: usize = 1024;
const ENCODING_BYTES_EXTRA: usize = 2048;

pub(crate) fn check_payload_size(bytes: usize) -> Result<(), String> {
    if bytes > PAYLOAD_BYTES_MAX {
        return Err(format!(
            "the size of {bytes} bytes exceeds the limit of {} MiB",
            PAYLOAD_BYTES_MAX >> 20
        ));
    }
    Ok(())
}

/// The memory and the depth that the conversion of one key or value may still use.
pub(crate) struct Budget {
    bytes_max: usize,
    bytes: usize,
    depth: usize,
}

impl Budget {
    pub(crate) fn for_payload(bytes: usize) -> Self {
        let bytes_max =
            bytes.saturating_mul(DECODED_BYTES_PER_PAYLOAD_BYTE).saturating_add(DECODED_BYTES_MIN);
        Self { bytes_max: bytes_max.min(DECODED_BYTES_MAX), bytes: 0, depth: 0 }
    }

    /// Allows more than for a payload, because a short JSON text can stand for many defaults.
    pub(crate) fn for_encoding(datum: &Datum) -> Self {
        Self::for_payload(datum.json_bytes().saturating_add(ENCODING_BYTES_EXTRA))
    }

    pub(crate) fn largest() -> Self {
        Self::for_payload(PAYLOAD_BYTES_MAX)
    }

    /// Counts one value, and the bytes of its text or name.
    #[inline]
    pub(crate) fn spend(&mut self, text_bytes: usize) -> Result<(), Mismatch> {
        self.bytes = self.bytes.saturating_add(text_bytes).saturating_add(size_of::<Datum>());
        if self.is_exhausted() { Err(self.exhausted()) } else { Ok(()) }
    }

    #[inline]
    pub(crate) fn is_exhausted(&self) -> bool {
        self.bytes > self.bytes_max
    }

    #[cold]
    fn exhausted(&self) -> Mismatch {
        Mismatch::new(format!("the value exceeds the limit of {} KiB in memory", self.bytes_max >> 10))
    }

    /// Counts the beginning of a list or an object. After a success the caller calls `leave`.
    #[inline]
    pub(crate) fn enter(&mut self) -> Result<(), Mismatch> {
        if self.depth >= DEPTH_MAX {
            return Err(Mismatch::new(format!("the value is nested more than {DEPTH_MAX} levels deep")));
        }
        self.spend(0)?;
        self.depth += 1;
        Ok(())
    }

    #[inline]
    pub(crate) fn leave(&mut self) {
        self.depth = self.depth.saturating_sub(1);
    }
}
