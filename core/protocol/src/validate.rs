//! Validation of a produced batch before it is appended: Kafka's `LogValidator` for magic 2.
//!
//! A valid batch is appended unchanged, except for base offset and leader epoch. It is rewritten in three cases:
//! `message.timestamp.type=LogAppendTime`, a largest timestamp in the header that does not match the records, and a
//! topic's `compression.type` that differs from the batch's codec.

use std::{borrow::Cow, fmt, ops::RangeInclusive};

use smallvec::SmallVec;
use thiserror::Error;

use super::{
    batch::{
        Batch, BatchError, BatchHeader, HEADER_BYTES, NO_PRODUCER, NO_SEQUENCE, NO_TIMESTAMP,
        patch_timestamps, rewrite,
    },
    compression::{Codec, Compression, CompressionError, Decompressor, decompressed_bytes_max, recompress},
    errors::ErrorCode,
    records::{MalformedRecord, RecordSummary, for_each_record, for_each_streamed_record},
};

/// The topic configs that apply to a produced batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchRules {
    /// The wall clock, in ms.
    pub now_ms: i64,
    /// `message.timestamp.type` and its limits.
    pub timestamps: TimestampType,
    /// `compression.type`; `None` for `producer`, which keeps the codec.
    pub compression: Option<Compression>,
    /// True for a compacted topic, whose records need keys.
    pub requires_key: bool,
    /// `max.message.bytes`: the maximum size of a batch, header included.
    pub batch_bytes_max: usize,
}

/// `message.timestamp.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer sets the timestamps, within limits (KIP-937).
    CreateTime {
        /// `message.timestamp.before.max.ms`; `i64::MAX` for no limit.
        before_ms_max: i64,
        /// `message.timestamp.after.max.ms`; `i64::MAX` for no limit.
        after_ms_max: i64,
    },
    /// The leader sets the timestamps.
    LogAppendTime,
}

/// A valid batch.
#[derive(Clone, Debug)]
pub struct ValidatedBatch<'a> {
    /// The header of `bytes`; base offset 0.
    pub header: BatchHeader,
    /// The producer's bytes, unless the batch was rewritten.
    pub bytes: Cow<'a, [u8]>,
}

/// The reason why a produced batch is rejected.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum InvalidBatch {
    #[error("a Produce request must have exactly one batch per partition")]
    NotOneBatch,
    #[error(transparent)]
    Malformed(#[from] BatchError),
    /// Exceeds `max.message.bytes` as sent or after recompression.
    #[error("the batch exceeds {0} bytes; see the topic config max.message.bytes")]
    TooLarge(u64),
    /// Exceeds [`decompressed_bytes_max`].
    #[error(
        "the records decompress to more than {0} bytes, which is 64 MiB plus 100 times the size of the batch: send smaller \
         batches, or compress them less"
    )]
    DecompressedTooLarge(u64),
    /// The header is inconsistent or has fields that only the broker may set.
    #[error("{0}")]
    Header(&'static str),
    #[error("a transactional batch needs an open transaction")]
    Transactional,
    /// The records do not match the header.
    #[error(transparent)]
    Records(MalformedRecord),
    /// The offset deltas are not consecutive or do not start at 0.
    #[error("record {index} of the batch has the offset delta {delta}")]
    OffsetDelta { index: i32, delta: i32 },
    /// Records violate the topic configs. Never empty; at most [`INVALID_RECORDS_MAX`] are listed.
    #[error("{} invalid records, the first: {}", .0.len(), FirstInvalidRecord(.0))]
    InvalidRecords(Vec<InvalidRecord>),
}

/// The maximum number of invalid records in a response.
pub const INVALID_RECORDS_MAX: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidRecord {
    /// Counted from 0: Kafka's `batch_index`.
    pub index: i32,
    pub rule: BrokenRule,
}

/// The reason why a record is invalid.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum BrokenRule {
    #[error("a record in a compacted topic needs a key")]
    NoKey,
    /// Out of the range around the leader's clock that the topic configs permit.
    #[error(
        "timestamp {0} is out of range; see message.timestamp.before.max.ms and message.timestamp.after.max.ms"
    )]
    Timestamp(i64),
    #[error("the timestamp overflows")]
    TimestampOverflow,
    /// The batch has the timestamp type that only a leader sets.
    #[error("a producer may not set the timestamp type LogAppendTime")]
    TimestampType,
}

struct FirstInvalidRecord<'a>(&'a [InvalidRecord]);

impl fmt::Display for FirstInvalidRecord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.first() {
            Some(InvalidRecord { index, rule }) => write!(f, "record {index}: {rule}"),
            None => Ok(()),
        }
    }
}

impl From<MalformedRecord> for InvalidBatch {
    fn from(error: MalformedRecord) -> Self {
        match error {
            MalformedRecord::Compression(CompressionError::TooLarge(bytes)) => {
                Self::DecompressedTooLarge(bytes)
            }
            other => Self::Records(other),
        }
    }
}

impl InvalidBatch {
    #[must_use]
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Malformed(
                BatchError::Magic(0 | 1) | BatchError::Incomplete { .. } | BatchError::Offsets { .. },
            )
            | Self::NotOneBatch
            | Self::Header(_)
            | Self::Records(_)
            | Self::OffsetDelta { .. } => ErrorCode::INVALID_RECORD,
            Self::Malformed(_) => ErrorCode::CORRUPT_MESSAGE,
            Self::TooLarge(_) | Self::DecompressedTooLarge(_) => ErrorCode::MESSAGE_TOO_LARGE,
            Self::Transactional => ErrorCode::INVALID_TXN_STATE,
            Self::InvalidRecords(records)
                if records.iter().all(|record| record.rule == BrokenRule::NoKey) =>
            {
                ErrorCode::INVALID_RECORD
            }
            Self::InvalidRecords(_) => ErrorCode::INVALID_TIMESTAMP,
        }
    }

    /// The invalid records, for the response field `record_errors`.
    #[must_use]
    pub fn invalid_records(&self) -> &[InvalidRecord] {
        match self {
            Self::InvalidRecords(records) => records,
            _ => &[],
        }
    }
}

/// Validates the produced records of a partition, which must not be transactional.
///
/// # Errors
/// The first error of the batch, or all records that violate the topic configs.
pub fn validate_batch<'a>(records: &'a [u8], rules: &BatchRules) -> Result<ValidatedBatch<'a>, InvalidBatch> {
    let batch = validate_batch_in_transaction(records, rules)?;
    if batch.header.attributes.is_transactional() { Err(InvalidBatch::Transactional) } else { Ok(batch) }
}

/// As [`validate_batch`], but admits a transactional batch. The caller verifies that its transaction has the partition,
/// and that it has a sequence number unless a coordinator has written it.
///
/// # Errors
/// As [`validate_batch`]. A control batch is never valid.
pub fn validate_batch_in_transaction<'a>(
    records: &'a [u8],
    rules: &BatchRules,
) -> Result<ValidatedBatch<'a>, InvalidBatch> {
    validate_up_to(records, rules, &mut decompressed_bytes_max(records.len()))
}

/// As [`validate_batch_in_transaction`] for records that decompress to at most `allowance` bytes, which it reduces by these.
pub(super) fn validate_up_to<'a>(
    records: &'a [u8],
    rules: &BatchRules,
    allowance: &mut u64,
) -> Result<ValidatedBatch<'a>, InvalidBatch> {
    let batch = single_batch(records)?;
    if records.len() > rules.batch_bytes_max {
        return Err(InvalidBatch::TooLarge(rules.batch_bytes_max as u64));
    }
    batch.check_crc()?;
    let header = *batch.header();
    let codec = check_header(&header)?;
    let max_timestamp = check_records(&batch, codec, rules, allowance)?;
    let log_append_time = rules.timestamps == TimestampType::LogAppendTime;
    let max_timestamp = if log_append_time { rules.now_ms } else { max_timestamp };
    let bytes = match rules.compression {
        Some(wanted) if wanted.codec != codec => {
            let mut bytes = vec![0; HEADER_BYTES];
            let source = Decompressor::new(codec, batch.payload(), decompressed_bytes_max(records.len()))
                .map_err(MalformedRecord::from)?;
            recompress(source, wanted, &mut bytes, rules.batch_bytes_max).map_err(|error| match error {
                CompressionError::TooLarge(bytes) => InvalidBatch::TooLarge(bytes),
                other => InvalidBatch::Records(other.into()),
            })?;
            let attributes = header.attributes.with_codec(wanted.codec).with_log_append_time(log_append_time);
            rewrite(&mut bytes, &BatchHeader { attributes, max_timestamp, ..header });
            Cow::Owned(bytes)
        }
        _ if header.attributes.is_log_append_time() == log_append_time
            && header.max_timestamp == max_timestamp =>
        {
            return Ok(ValidatedBatch { header, bytes: Cow::Borrowed(batch.bytes()) });
        }
        _ => {
            let mut bytes = batch.bytes().to_vec();
            patch_timestamps(&mut bytes, log_append_time, max_timestamp)?;
            Cow::Owned(bytes)
        }
    };
    let header = BatchHeader::parse(&bytes)?;
    Ok(ValidatedBatch { header, bytes })
}

fn single_batch(records: &[u8]) -> Result<Batch<'_>, InvalidBatch> {
    if records.is_empty() {
        return Err(InvalidBatch::NotOneBatch);
    }
    match Batch::split_first(records)? {
        (batch, []) => Ok(batch),
        _ => Err(InvalidBatch::NotOneBatch),
    }
}

/// Checks the header and returns the codec.
fn check_header(header: &BatchHeader) -> Result<Codec, InvalidBatch> {
    let refuse = |reason| Err(InvalidBatch::Header(reason));
    let attributes = header.attributes;
    if header.base_offset.0 != 0 {
        return refuse("the base offset of a produced batch must be 0");
    }
    if header.count <= 0 {
        return refuse("a produced batch must have at least one record");
    }
    if header.count.checked_sub(1) != Some(header.last_offset_delta) {
        return refuse("the last offset delta does not match the number of records");
    }
    if attributes.is_control() {
        return refuse("clients may not write control records");
    }
    if attributes.has_delete_horizon() {
        return refuse("clients may not set a delete horizon");
    }
    if attributes.has_unused_bits() {
        return refuse("an unknown attribute is set");
    }
    if header.has_producer() {
        if header.producer_epoch < 0 {
            return refuse("a producer id needs an epoch");
        }
        let is_from_coordinator = attributes.is_transactional() && header.base_sequence == NO_SEQUENCE;
        if header.base_sequence < 0 && !is_from_coordinator {
            return refuse("a producer id needs a sequence number");
        }
    } else if header.producer_id != NO_PRODUCER {
        return refuse("the producer id is negative");
    } else if attributes.is_transactional() {
        return refuse("a transactional batch needs a producer id");
    }
    attributes.codec().ok_or(InvalidBatch::Header("unknown compression codec"))
}

/// Checks every record and returns the largest timestamp.
fn check_records(
    batch: &Batch<'_>,
    codec: Codec,
    rules: &BatchRules,
    allowance: &mut u64,
) -> Result<i64, InvalidBatch> {
    let header = batch.header();
    let mut check = RecordCheck::new(header, rules);
    if codec == Codec::None {
        for_each_record(batch.payload(), header.count, |summary| check.record(summary))?;
    } else {
        let mut source =
            Decompressor::new(codec, batch.payload(), *allowance).map_err(MalformedRecord::from)?;
        let checked = for_each_streamed_record(&mut source, header.count, |summary| check.record(summary));
        *allowance = allowance.saturating_sub(source.made());
        checked?;
    }
    if check.invalid.is_empty() {
        return Ok(check.max_timestamp);
    }
    Err(InvalidBatch::InvalidRecords(check.invalid.into_vec()))
}

struct RecordCheck {
    requires_key: bool,
    base_timestamp: i64,
    /// The timestamp of all records, if the batch claims to have one from a leader.
    leader_timestamp: Option<i64>,
    /// `None` if the leader sets the timestamps.
    permitted: Option<RangeInclusive<i64>>,
    index: i32,
    max_timestamp: i64,
    invalid: SmallVec<[InvalidRecord; 1]>,
}

impl RecordCheck {
    fn new(header: &BatchHeader, rules: &BatchRules) -> Self {
        let permitted = match rules.timestamps {
            TimestampType::CreateTime { before_ms_max, after_ms_max } => {
                Some(rules.now_ms.saturating_sub(before_ms_max)..=rules.now_ms.saturating_add(after_ms_max))
            }
            TimestampType::LogAppendTime => None,
        };
        Self {
            requires_key: rules.requires_key,
            base_timestamp: header.base_timestamp,
            leader_timestamp: header.attributes.is_log_append_time().then_some(header.max_timestamp),
            permitted,
            index: 0,
            max_timestamp: NO_TIMESTAMP,
            invalid: SmallVec::new(),
        }
    }

    #[inline(always)]
    fn record(&mut self, summary: RecordSummary) -> Result<(), InvalidBatch> {
        let index = self.index;
        if summary.offset_delta != index {
            return Err(InvalidBatch::OffsetDelta { index, delta: summary.offset_delta });
        }
        self.index = index.saturating_add(1);
        if let Err(rule) = self.check(summary) {
            self.reject(InvalidRecord { index, rule });
        }
        Ok(())
    }

    #[cold]
    fn reject(&mut self, record: InvalidRecord) {
        if self.invalid.len() < INVALID_RECORDS_MAX {
            self.invalid.push(record);
        }
    }

    #[inline(always)]
    fn check(&mut self, summary: RecordSummary) -> Result<(), BrokenRule> {
        if self.requires_key && summary.key_bytes.is_none() {
            return Err(BrokenRule::NoKey);
        }
        let timestamp = self.leader_timestamp.or(self.base_timestamp.checked_add(summary.timestamp_delta));
        let timestamp = timestamp.ok_or(BrokenRule::TimestampOverflow)?;
        match self.permitted.as_ref().filter(|_| timestamp != NO_TIMESTAMP) {
            Some(permitted) if permitted.contains(&timestamp) => {}
            Some(_) => return Err(BrokenRule::Timestamp(timestamp)),
            None if self.leader_timestamp.is_some() => return Err(BrokenRule::TimestampType),
            None => {}
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        Ok(())
    }
}

#[cfg(test)]
#[path = "validate_test.rs"]
mod tests;
