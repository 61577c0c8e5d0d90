//! A client's batch from its arrival to its append. Its validation may run before the append and on another thread.
//!
//! Costs are estimates of processor time from sizes, so that they decide alike on every machine and in a simulation.

use std::{borrow::Cow, time::Duration};

use bytes::Bytes;

use super::{
    batch::{BatchHeader, patch_timestamps},
    compression::{Codec, decompressed_bytes_max},
    validate::{BatchRules, InvalidBatch, ValidatedBatch, validate_up_to},
};

/// The checksum, and the lengths of the fields.
const CHECKED_BYTES_PER_NS: u64 = 4;
const RECORD_NS: u64 = 8;
/// The assumed ratio of a compressed batch. Few have a higher one.
const EXPANSION: u64 = 16;
/// The creation of a compressor's tables.
const COMPRESSOR_NS: u64 = 100_000;
/// Compression takes about so many times as long as decompression.
const COMPRESSION_FACTOR: u64 = 6;

/// The records of a Produce request for one partition, with the rules of their topic.
#[derive(Debug)]
pub struct ProducedBatch {
    records: Bytes,
    rules: BatchRules,
    /// `None` before the validation.
    result: Option<Validation>,
}

/// The header of a valid batch, and its bytes if it was rewritten.
type Validation = Result<(BatchHeader, Option<Vec<u8>>), InvalidBatch>;

/// The parts of the cost of a validation, in ns.
#[derive(Default)]
struct Cost {
    known: u64,
    /// 0 for a batch that is not compressed.
    per_decompressed_byte: u64,
    decompression: u64,
    compression: u64,
}

impl ProducedBatch {
    #[must_use]
    pub fn new(records: Bytes, rules: BatchRules) -> Self {
        Self { records, rules, result: None }
    }

    /// The bytes as they were sent.
    #[must_use]
    pub fn records(&self) -> &[u8] {
        &self.records
    }

    /// The cost of the validation; zero after it.
    #[must_use]
    pub fn cost(&self) -> Duration {
        Duration::from_nanos(self.costs().total())
    }

    /// True if a pending validation runs a codec. It may take much longer than [`ProducedBatch::cost`] then.
    #[must_use]
    pub fn needs_codec(&self) -> bool {
        let cost = self.costs();
        cost.decompression + cost.compression > 0
    }

    /// True if a pending validation changes the codec. The batch may grow to `max.message.bytes` then.
    #[must_use]
    pub fn needs_recompression(&self) -> bool {
        self.costs().compression > 0
    }

    /// Validates the batch, unless that was done.
    pub fn validate(&mut self) {
        if self.result.is_none() {
            self.result = Some(self.run(&mut decompressed_bytes_max(self.records.len())));
        }
    }

    /// Validates the batch if `budget` is sufficient, and returns true then. Subtracts the cost, also that of a
    /// decompression that it had to give up. It never recompresses, because the cost of that depends on the content.
    pub fn validate_within(&mut self, budget: &mut Duration) -> bool {
        if self.result.is_some() {
            return true;
        }
        let (cost, budget_ns) = (self.costs(), u64::try_from(budget.as_nanos()).unwrap_or(u64::MAX));
        if cost.compression > 0 || cost.total() > budget_ns {
            return false;
        }
        let limit = decompressed_bytes_max(self.records.len());
        let cap = (budget_ns - cost.known).checked_div(cost.per_decompressed_byte).unwrap_or(0).min(limit);
        let mut allowance = cap;
        let result = self.run(&mut allowance);
        if cap < limit && matches!(result, Err(InvalidBatch::DecompressedTooLarge(_))) {
            *budget = Duration::ZERO;
            return false;
        }
        *budget -= Duration::from_nanos(cost.known + (cap - allowance) * cost.per_decompressed_byte);
        self.result = Some(result);
        true
    }

    /// Undoes a validation that has made the batch larger, for a batch that has to wait: only its size as sent counts as
    /// memory of requests.
    pub fn discard_growth(&mut self) {
        let sent = self.records.len();
        self.result.take_if(|result| matches!(result, Ok((_, Some(rewritten))) if rewritten.len() > sent));
    }

    /// Returns the batch to append at `now_ms`, as [`validate_batch_in_transaction`] does. Validates it if necessary.
    ///
    /// # Errors
    /// [`InvalidBatch`].
    ///
    /// [`validate_batch_in_transaction`]: super::validate::validate_batch_in_transaction
    pub fn finish(&mut self, now_ms: i64) -> Result<ValidatedBatch<'_>, InvalidBatch> {
        let result = self.result.take();
        let result = result.unwrap_or_else(|| self.run(&mut decompressed_bytes_max(self.records.len())));
        let (mut header, rewritten) = result?;
        let mut bytes = rewritten.map_or(Cow::Borrowed(&*self.records), Cow::Owned);
        // Other batches may have been appended since the validation, and the timestamps of a log must not fall.
        if header.attributes.is_log_append_time() && header.max_timestamp != now_ms {
            patch_timestamps(bytes.to_mut(), true, now_ms)?;
            header = BatchHeader::parse(&bytes)?;
        }
        Ok(ValidatedBatch { header, bytes })
    }

    fn run(&self, allowance: &mut u64) -> Validation {
        let ValidatedBatch { header, bytes } = validate_up_to(&self.records, &self.rules, allowance)?;
        Ok((header, if let Cow::Owned(rewritten) = bytes { Some(rewritten) } else { None }))
    }

    fn costs(&self) -> Cost {
        // An invalid header or size is rejected at once.
        let is_pending = self.result.is_none() && self.records.len() <= self.rules.batch_bytes_max;
        let Some(Ok(header)) = is_pending.then(|| BatchHeader::parse(&self.records)) else {
            return Cost::default();
        };
        let (bytes, codec) = (self.records.len() as u64, header.codec().unwrap_or_default());
        let decompressed = if codec == Codec::None { bytes } else { bytes * EXPANSION };
        let wanted = self.rules.compression.map(|wanted| wanted.codec).filter(|wanted| *wanted != codec);
        let compression = |wanted| COMPRESSOR_NS + decompressed * ns_per_byte(wanted) * COMPRESSION_FACTOR;
        Cost {
            known: bytes / CHECKED_BYTES_PER_NS + u64::try_from(header.count).unwrap_or(0) * RECORD_NS,
            per_decompressed_byte: ns_per_byte(codec),
            decompression: decompressed * ns_per_byte(codec),
            compression: wanted.map_or(0, compression),
        }
    }
}

impl Cost {
    fn total(&self) -> u64 {
        self.known + self.decompression + self.compression
    }
}

/// The cost of a decompressed byte.
fn ns_per_byte(codec: Codec) -> u64 {
    match codec {
        Codec::None => 0,
        Codec::Snappy | Codec::Lz4 | Codec::Zstd => 1,
        Codec::Gzip => 4,
    }
}

#[cfg(test)]
#[path = "produced_batch_test.rs"]
mod tests;
