//! Batches with the records of coordinators.

use quorate_protocol::{
    batch::HEADER_BYTES,
    builder::{BatchBuilder, NewRecord},
    compression::{Codec, CompressionError},
    errors::ErrorCode,
};

use crate::{
    coordinator::{Output, Record, RequestId},
    ids::ProducerId,
    partition::replica::{ProduceError, VerificationGuard},
};

/// The maximum size of the lengths, timestamp and offset of a record.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// The batches of a coordinator have no sequence numbers.
const NO_SEQUENCE: i32 = -1;

/// A transaction that includes the shard's partition, according to its coordinator.
#[derive(Clone, Copy)]
pub(super) struct VerifiedTransaction {
    pub(super) producer: ProducerId,
    pub(super) producer_epoch: i16,
    /// `None` if the transaction was open in the partition already.
    pub(super) guard: Option<VerificationGuard>,
}

/// Records that are appended together, and the responses that wait for them.
pub(super) struct PendingAppend<R> {
    pub(super) records: Vec<Record>,
    pub(super) responses: Vec<(RequestId, Result<R, ErrorCode>)>,
    pub(super) transaction: Option<VerifiedTransaction>,
    bytes: usize,
}

impl<R> Default for PendingAppend<R> {
    fn default() -> Self {
        Self { records: Vec::new(), responses: Vec::new(), transaction: None, bytes: HEADER_BYTES }
    }
}

impl<R> PendingAppend<R> {
    /// Returns whether the records fit into the batch, or it is empty.
    pub(super) fn has_capacity_for(&self, records: &[Record], bytes_max: usize) -> bool {
        self.records.is_empty() || self.bytes + bytes_of(records) <= bytes_max
    }

    pub(super) fn push(&mut self, records: Vec<Record>) {
        self.bytes += bytes_of(&records);
        self.records.extend(records);
    }

    /// Encodes the records with the time of the append, in ms since the Unix epoch.
    pub(super) fn encode(&self, wall_ms: i64) -> Result<Vec<u8>, CompressionError> {
        let mut builder = BatchBuilder::new(Codec::None.into());
        if let Some(VerifiedTransaction { producer, producer_epoch, .. }) = self.transaction {
            builder = builder.producer(producer, producer_epoch, NO_SEQUENCE).transactional();
        }
        for record in &self.records {
            builder = builder.record(&NewRecord {
                timestamp: wall_ms,
                key: Some(record.key.to_vec()),
                value: record.value.as_ref().map(|value| value.to_vec()),
                headers: Vec::new(),
            });
        }
        builder.build()
    }
}

/// Splits the records of an output into parts that are appended in one batch each.
pub(super) fn split<R>(output: &mut Output<R>, bytes_max: usize) -> Vec<Vec<Record>> {
    let records = std::mem::take(&mut output.records);
    if !output.may_split {
        return vec![records];
    }
    let mut parts = vec![Vec::new()];
    let mut bytes = HEADER_BYTES;
    for record in records {
        let size = bytes_of(std::slice::from_ref(&record));
        if bytes + size > bytes_max {
            parts.push(Vec::new());
            bytes = HEADER_BYTES;
        }
        bytes += size;
        if let Some(part) = parts.last_mut() {
            part.push(record);
        }
    }
    parts
}

fn bytes_of(records: &[Record]) -> usize {
    let value = |record: &Record| record.value.as_ref().map_or(0, bytes::Bytes::len);
    records.iter().map(|record| record.key.len() + value(record) + RECORD_OVERHEAD_BYTES).sum()
}

/// Returns whether the append failed because the producer is fenced or its transaction has ended.
pub(super) fn is_rejected_producer(error: &ProduceError) -> bool {
    matches!(error, ProduceError::Transaction(_)) || error.error_code() == ErrorCode::INVALID_PRODUCER_EPOCH
}

/// The error that the clients of a coordinator get for a failed append, as in Kafka.
pub(super) fn error_code(error: &ProduceError) -> ErrorCode {
    match error.error_code() {
        ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => ErrorCode::NOT_COORDINATOR,
        ErrorCode::NOT_ENOUGH_REPLICAS => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        code if is_rejected_producer(error) => code,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}
