//! The header of a record batch, magic 2 (KIP-98): parsed from borrowed bytes and changed in place.
//!
//! ```text
//!  0 base offset      i64 |  8 length after this field  i32 | 12 leader epoch     i32 | 16 magic i8 | 17 CRC-32C u32
//! 21 attributes       i16 | 23 last offset delta        i32 | 27 base timestamp   i64
//! 35 max timestamp    i64 | 43 producer id              i64 | 51 producer epoch   i16
//! 53 base sequence    i32 | 57 count of records         i32 | 61 records …
//! ```
//! The CRC covers everything from the attributes on, so that the broker can set base offset and leader epoch without
//! computing it again. Nothing here allocates, and every length is checked before it is used.

use quorate_consensus::ids::{LeaderEpoch, Offset, ProducerId};
use smallvec::SmallVec;
use thiserror::Error;

use super::compression::Codec;

pub const HEADER_BYTES: usize = 61;

/// The size of the fields that the length field does not cover.
pub const PREFIX_BYTES: usize = 12;

/// The maximum size of a batch: the length field is an `i32`.
pub const BATCH_BYTES_MAX: usize = i32::MAX as usize + PREFIX_BYTES;

/// Kafka's -1: no timestamp.
pub const NO_TIMESTAMP: i64 = -1;

/// Kafka's -1: not idempotent.
pub const NO_PRODUCER: ProducerId = ProducerId(-1);

/// Kafka's -1: no producer epoch.
pub const NO_PRODUCER_EPOCH: i16 = -1;

/// Kafka's -1: no sequence number.
pub const NO_SEQUENCE: i32 = -1;

const MAGIC: i8 = 2;
const LENGTH_AT: usize = 8;
const LEADER_EPOCH_AT: usize = 12;
const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const MAX_TIMESTAMP_AT: usize = 35;
const PRODUCER_AT: usize = 43;

/// An invalid record batch.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum BatchError {
    /// Fewer bytes than the length field requires: a partial read or a torn tail.
    #[error("the batch is truncated: it has {have} of {need} bytes")]
    Incomplete {
        have: usize,
        /// At least [`HEADER_BYTES`].
        need: usize,
    },
    /// The length field is smaller than a header.
    #[error("invalid batch length {0}")]
    Length(i32),
    #[error("message format magic {0} is not supported, only magic 2")]
    Magic(i8),
    #[error("invalid CRC: computed {computed:#010x}, stored {stored:#010x}")]
    Checksum { stored: u32, computed: u32 },
    /// A negative or overflowing offset, or a negative last offset delta.
    #[error("invalid offsets: base offset {base}, last offset delta {delta}")]
    Offsets { base: i64, delta: i32 },
    /// A stored batch has a leader epoch that its partition has not reached.
    #[error("the batch has leader epoch {found}, but the partition has only reached {current}")]
    FutureEpoch { found: LeaderEpoch, current: LeaderEpoch },
    /// The disk has returned an error for the bytes of a stored batch.
    #[error("the disk cannot read the batch")]
    Unreadable,
}

/// The attributes of a batch (KIP-98).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes(pub i16);

impl Attributes {
    const CODEC: i16 = 0b111;
    const LOG_APPEND_TIME: i16 = 1 << 3;
    const TRANSACTIONAL: i16 = 1 << 4;
    const CONTROL: i16 = 1 << 5;
    const DELETE_HORIZON: i16 = 1 << 6;
    const USED: i16 = 0x7f;

    /// `None` for an unknown codec.
    #[must_use]
    pub fn codec(self) -> Option<Codec> {
        Codec::from_id(self.0 & Self::CODEC)
    }

    /// True for `message.timestamp.type=LogAppendTime`.
    #[must_use]
    pub fn is_log_append_time(self) -> bool {
        self.0 & Self::LOG_APPEND_TIME != 0
    }

    #[must_use]
    pub fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    /// True if the records are transaction markers and not data.
    #[must_use]
    pub fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }

    /// True if the base timestamp is the time after which compaction removes tombstones (KIP-534).
    #[must_use]
    pub fn has_delete_horizon(self) -> bool {
        self.0 & Self::DELETE_HORIZON != 0
    }

    #[must_use]
    pub fn has_unused_bits(self) -> bool {
        self.0 & !Self::USED != 0
    }

    #[must_use]
    pub fn with_codec(self, codec: Codec) -> Self {
        Self((self.0 & !Self::CODEC) | codec.id())
    }

    #[must_use]
    pub fn with_log_append_time(self, log_append_time: bool) -> Self {
        self.with(Self::LOG_APPEND_TIME, log_append_time)
    }

    #[must_use]
    pub fn with_transactional(self, transactional: bool) -> Self {
        self.with(Self::TRANSACTIONAL, transactional)
    }

    #[must_use]
    pub fn with_delete_horizon(self, delete_horizon: bool) -> Self {
        self.with(Self::DELETE_HORIZON, delete_horizon)
    }

    #[must_use]
    pub fn with_control(self, control: bool) -> Self {
        self.with(Self::CONTROL, control)
    }

    fn with(self, bit: i16, set: bool) -> Self {
        if set { Self(self.0 | bit) } else { Self(self.0 & !bit) }
    }
}

/// The header of a batch. Parsed from 61 bytes, so that the log need not read the whole batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Compaction may have removed the record of this offset.
    pub base_offset: Offset,
    /// The size of the whole batch, header included. At least [`HEADER_BYTES`].
    pub size_bytes: usize,
    pub leader_epoch: LeaderEpoch,
    /// The CRC-32C of everything from the attributes on.
    pub crc: u32,
    pub attributes: Attributes,
    /// The last offset − the base offset. Not negative.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, in ms.
    pub base_timestamp: i64,
    /// The largest timestamp, in ms; [`NO_TIMESTAMP`] if there is none.
    pub max_timestamp: i64,
    /// [`NO_PRODUCER`] for a batch that is not idempotent.
    pub producer_id: ProducerId,
    /// [`NO_PRODUCER_EPOCH`] if there is none.
    pub producer_epoch: i16,
    /// The sequence number of the first record; [`NO_SEQUENCE`] if there is none.
    pub base_sequence: i32,
    /// The number of records. Not validated against the records.
    pub count: i32,
}

impl BatchHeader {
    /// The largest timestamp that the batch has had, also after a log cleaner has [emptied](crate::record_filter::without_records) it.
    #[must_use]
    pub fn last_timestamp(&self) -> i64 {
        if self.count == 0 && self.max_timestamp == NO_TIMESTAMP {
            self.base_timestamp
        } else {
            self.max_timestamp
        }
    }

    /// Parses a header. `bytes` may end before the batch does.
    ///
    /// # Errors
    /// [`BatchError::Incomplete`] below 61 bytes, and an error for an invalid magic, length or offset.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        // The magic is checked first: batches of magic 0 and 1 are shorter and have their own error.
        if let Some(magic) = bytes.get(CRC_AT - 1).map(|byte| i8::from_be_bytes([*byte]))
            && magic != MAGIC
        {
            return Err(BatchError::Magic(magic));
        }
        let mut fields = Fields::of(bytes)?;
        let base_offset = fields.i64();
        let length = fields.i32();
        let leader_epoch = LeaderEpoch(fields.i32());
        fields.skip_magic();
        let header = Self {
            base_offset: Offset(base_offset),
            size_bytes: size_of_length(length)?,
            leader_epoch,
            crc: fields.u32(),
            attributes: Attributes(fields.i16()),
            last_offset_delta: fields.i32(),
            base_timestamp: fields.i64(),
            max_timestamp: fields.i64(),
            producer_id: ProducerId(fields.i64()),
            producer_epoch: fields.i16(),
            base_sequence: fields.i32(),
            count: fields.i32(),
        };
        let delta = header.last_offset_delta;
        // The next offset must not overflow either.
        if base_offset < 0 || delta < 0 || base_offset.checked_add(i64::from(delta) + 1).is_none() {
            return Err(BatchError::Offsets { base: base_offset, delta });
        }
        Ok(header)
    }

    #[must_use]
    pub fn last_offset(&self) -> Offset {
        self.base_offset.plus(i64::from(self.last_offset_delta))
    }

    /// The base offset of the next batch.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.last_offset().plus(1)
    }

    /// The time in ms after which log compaction removes the tombstones of the batch (KIP-534); `None` until the first
    /// cleaning that keeps one.
    #[must_use]
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        self.attributes.has_delete_horizon().then_some(self.base_timestamp)
    }

    /// True for an idempotent batch.
    #[must_use]
    pub fn has_producer(&self) -> bool {
        self.producer_id > NO_PRODUCER
    }

    /// The sequence number of the last record; wraps to 0 after 2³¹−1. [`NO_SEQUENCE`] if there is none.
    #[must_use]
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence == NO_SEQUENCE {
            return NO_SEQUENCE;
        }
        sequence_plus(self.base_sequence, self.last_offset_delta)
    }

    /// `None` for an unknown codec.
    #[must_use]
    pub fn codec(&self) -> Option<Codec> {
        self.attributes.codec()
    }
}

/// Adds `delta`, which is not negative, to a sequence number. 2³¹−1 is followed by 0 (KIP-98).
#[must_use]
pub fn sequence_plus(sequence: i32, delta: i32) -> i32 {
    let sum = i64::from(sequence) + i64::from(delta);
    let wrapped = if sum > i64::from(i32::MAX) { sum - (i64::from(i32::MAX) + 1) } else { sum };
    i32::try_from(wrapped).unwrap_or(i32::MAX)
}

fn size_of_length(length: i32) -> Result<usize, BatchError> {
    match usize::try_from(length) {
        Ok(length) if length >= HEADER_BYTES - PREFIX_BYTES => Ok(length + PREFIX_BYTES),
        _ => Err(BatchError::Length(length)),
    }
}

/// A whole batch in borrowed bytes with a valid header. [`Batch::check_crc`] verifies the checksum, [`super::records`]
/// the records.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    header: BatchHeader,
    bytes: &'a [u8],
}

impl<'a> Batch<'a> {
    /// Splits the first batch off `bytes`.
    ///
    /// # Errors
    /// As [`BatchHeader::parse`]; [`BatchError::Incomplete`] if the bytes end before the batch does.
    pub fn split_first(bytes: &'a [u8]) -> Result<(Self, &'a [u8]), BatchError> {
        let header = BatchHeader::parse(bytes)?;
        match bytes.split_at_checked(header.size_bytes) {
            Some((batch, rest)) => Ok((Self { header, bytes: batch }, rest)),
            None => Err(BatchError::Incomplete { have: bytes.len(), need: header.size_bytes }),
        }
    }

    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The whole batch, header included.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The records, compressed with the codec in the attributes.
    #[must_use]
    pub fn payload(&self) -> &'a [u8] {
        self.bytes.get(HEADER_BYTES..).unwrap_or_default()
    }

    /// Verifies the checksum.
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let computed = checksum(self.bytes);
        if computed == self.header.crc {
            return Ok(());
        }
        Err(BatchError::Checksum { stored: self.header.crc, computed })
    }
}

/// Iterates over consecutive batches. Ends after the first error.
#[derive(Clone, Copy, Debug)]
pub struct Batches<'a>(&'a [u8]);

impl<'a> Batches<'a> {
    #[must_use]
    pub fn of(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<Batch<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        match Batch::split_first(self.0) {
            Ok((batch, rest)) => {
                self.0 = rest;
                Some(Ok(batch))
            }
            Err(error) => {
                self.0 = &[];
                Some(Err(error))
            }
        }
    }
}

/// Consecutive whole batches in borrowed bytes, parsed once. Kafka's `MemoryRecords`.
#[derive(Clone, Debug, Default)]
pub struct MemoryRecords<'a> {
    headers: SmallVec<[BatchHeader; 1]>,
    bytes: &'a [u8],
}

impl<'a> MemoryRecords<'a> {
    /// Parses `bytes` up to the last whole batch and calls `check` for every batch. A truncated batch at the end is
    /// ignored.
    ///
    /// # Errors
    /// The first invalid batch, or an error of `check`.
    pub fn parse<E: From<BatchError>>(
        bytes: &'a [u8],
        mut check: impl FnMut(&Batch<'a>) -> Result<(), E>,
    ) -> Result<Self, E> {
        let (mut headers, mut size) = (SmallVec::new(), 0);
        for batch in Batches::of(bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(BatchError::Incomplete { .. }) => break,
                Err(error) => return Err(error.into()),
            };
            check(&batch)?;
            size += batch.header.size_bytes;
            headers.push(batch.header);
        }
        Ok(Self { headers, bytes: bytes.get(..size).unwrap_or_default() })
    }

    #[must_use]
    pub fn headers(&self) -> &[BatchHeader] {
        &self.headers
    }

    /// The bytes of all batches.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the batches without parsing them again.
    pub fn batches(&self) -> impl Iterator<Item = Batch<'a>> {
        let mut rest = self.bytes;
        self.headers.iter().map_while(move |header| {
            let (bytes, after) = rest.split_at_checked(header.size_bytes)?;
            rest = after;
            Some(Batch { header: *header, bytes })
        })
    }
}

/// The CRC-32C of a batch. 0 for fewer bytes than a header.
#[must_use]
pub fn checksum(batch: &[u8]) -> u32 {
    batch.get(ATTRIBUTES_AT..).map_or(0, crc_fast::crc32_iscsi)
}

/// Sets base offset and leader epoch of the first batch in `bytes`. The checksum does not cover them.
pub fn patch_position(bytes: &mut [u8], base: Offset, epoch: LeaderEpoch) -> Result<(), BatchError> {
    let have = bytes.len();
    let Some(header) = bytes.first_chunk_mut::<HEADER_BYTES>() else {
        return Err(BatchError::Incomplete { have, need: HEADER_BYTES });
    };
    put(header, 0, &base.0.to_be_bytes());
    put(header, LEADER_EPOCH_AT, &epoch.0.to_be_bytes());
    Ok(())
}

/// Sets timestamp type and largest timestamp of a batch and updates the checksum.
pub fn patch_timestamps(
    bytes: &mut [u8],
    log_append_time: bool,
    max_timestamp: i64,
) -> Result<(), BatchError> {
    let attributes = BatchHeader::parse(bytes)?.attributes.with_log_append_time(log_append_time);
    put(bytes, ATTRIBUTES_AT, &attributes.0.to_be_bytes());
    put(bytes, MAX_TIMESTAMP_AT, &max_timestamp.to_be_bytes());
    seal(bytes);
    Ok(())
}

/// Sets the producer of a batch and updates the checksum. For clients and tests.
pub fn patch_producer(bytes: &mut [u8], id: ProducerId, epoch: i16, sequence: i32) -> Result<(), BatchError> {
    BatchHeader::parse(bytes)?;
    put(bytes, PRODUCER_AT, &id.0.to_be_bytes());
    put(bytes, PRODUCER_AT + 8, &epoch.to_be_bytes());
    put(bytes, PRODUCER_AT + 10, &sequence.to_be_bytes());
    seal(bytes);
    Ok(())
}

/// Writes `header` into the first [`HEADER_BYTES`] of a batch. Length and checksum are computed; those in `header` are
/// ignored. Shorter bytes stay an invalid batch.
pub fn rewrite(into: &mut [u8], header: &BatchHeader) {
    let length = i32::try_from(into.len().saturating_sub(PREFIX_BYTES)).unwrap_or(i32::MAX);
    put(into, 0, &header.base_offset.0.to_be_bytes());
    put(into, LENGTH_AT, &length.to_be_bytes());
    put(into, LEADER_EPOCH_AT, &header.leader_epoch.0.to_be_bytes());
    put(into, CRC_AT - 1, &MAGIC.to_be_bytes());
    put(into, ATTRIBUTES_AT, &header.attributes.0.to_be_bytes());
    put(into, ATTRIBUTES_AT + 2, &header.last_offset_delta.to_be_bytes());
    put(into, ATTRIBUTES_AT + 6, &header.base_timestamp.to_be_bytes());
    put(into, MAX_TIMESTAMP_AT, &header.max_timestamp.to_be_bytes());
    put(into, PRODUCER_AT, &header.producer_id.0.to_be_bytes());
    put(into, PRODUCER_AT + 8, &header.producer_epoch.to_be_bytes());
    put(into, PRODUCER_AT + 10, &header.base_sequence.to_be_bytes());
    put(into, PRODUCER_AT + 14, &header.count.to_be_bytes());
    seal(into);
}

fn seal(batch: &mut [u8]) {
    let crc = checksum(batch);
    put(batch, CRC_AT, &crc.to_be_bytes());
}

fn put(bytes: &mut [u8], at: usize, value: &[u8]) {
    if let Some(place) = bytes.get_mut(at..at + value.len()) {
        place.copy_from_slice(value);
    }
}

/// The fields of a header, read one by one. All 61 bytes are present, so that no read fails.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn of(bytes: &'a [u8]) -> Result<Self, BatchError> {
        match bytes.first_chunk::<HEADER_BYTES>() {
            Some(header) => Ok(Self(header)),
            None => Err(BatchError::Incomplete { have: bytes.len(), need: HEADER_BYTES }),
        }
    }

    fn take<const N: usize>(&mut self) -> [u8; N] {
        let Some((value, rest)) = self.0.split_first_chunk() else { return [0; N] };
        self.0 = rest;
        *value
    }

    fn skip_magic(&mut self) {
        let _: [u8; 1] = self.take();
    }

    fn i16(&mut self) -> i16 {
        i16::from_be_bytes(self.take())
    }

    fn i32(&mut self) -> i32 {
        i32::from_be_bytes(self.take())
    }

    fn u32(&mut self) -> u32 {
        u32::from_be_bytes(self.take())
    }

    fn i64(&mut self) -> i64 {
        i64::from_be_bytes(self.take())
    }
}

#[cfg(test)]
#[path = "batch_test.rs"]
mod tests;
