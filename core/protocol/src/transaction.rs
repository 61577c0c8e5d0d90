//! The versions of the transaction protocol, and the markers that end a transaction in a partition.

use quorate_consensus::ids::ProducerId;

use super::{
    apis::ApiKey,
    batch::{Batch, NO_SEQUENCE},
    builder::BatchBuilder,
    compression::Codec,
    errors::ErrorCode,
    records::Records,
};

/// A level of the feature `transaction.version`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TransactionVersion {
    /// The producer adds partitions itself, and keeps its epoch from one transaction to the next.
    #[default]
    V0 = 0,
    /// As `V0`, with tagged fields in the records of the coordinator.
    V1 = 1,
    /// The first write adds a partition, and the end of each transaction bumps the epoch (KIP-890).
    V2 = 2,
}

impl TransactionVersion {
    /// Returns the nearest version for an unknown level.
    #[must_use]
    pub const fn from_level(level: i16) -> Self {
        match level {
            ..=0 => Self::V0,
            1 => Self::V1,
            2.. => Self::V2,
        }
    }

    /// Returns the protocol of a request. It follows from the request's version, not from the finalized feature.
    #[must_use]
    pub const fn of_request(key: ApiKey, version: i16) -> Self {
        match (key, version) {
            (ApiKey::PRODUCE, 12..)
            | (ApiKey::ADD_PARTITIONS_TO_TXN, 4..)
            | (ApiKey::TXN_OFFSET_COMMIT | ApiKey::END_TXN, 5..) => Self::V2,
            _ => Self::V0,
        }
    }

    #[must_use]
    pub const fn level(self) -> i16 {
        self as i16
    }
}

/// The outcome of a transaction. The numbers are the types of control records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TransactionResult {
    Abort = 0,
    Commit = 1,
}

impl TransactionResult {
    #[must_use]
    pub const fn from_committed(committed: bool) -> Self {
        if committed { Self::Commit } else { Self::Abort }
    }

    #[must_use]
    pub const fn is_commit(self) -> bool {
        matches!(self, Self::Commit)
    }
}

/// The end of a transaction, as its coordinator sends it to the leaders of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer: ProducerId,
    pub producer_epoch: i16,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    pub result: TransactionResult,
    /// Selects the leader's check of `producer_epoch` (KIP-1228). It is not stored.
    pub version: TransactionVersion,
}

impl Marker {
    /// Encodes the control batch, at offset 0.
    #[must_use]
    pub fn batch(&self, timestamp_ms: i64) -> Vec<u8> {
        // Key and value begin with their version, an INT16 of 0.
        let key = [0, 0, 0, self.result as u8];
        let value = [&[0, 0][..], &self.coordinator_epoch.to_be_bytes()].concat();
        BatchBuilder::new(Codec::None.into())
            .producer(self.producer, self.producer_epoch, NO_SEQUENCE)
            .transactional()
            .attributes(|attributes| attributes.with_control(true))
            .simple(timestamp_ms, Some(&key), Some(&value))
            .build_uncompressed()
    }
}

/// A marker in a log. The header of its batch has the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerRecord {
    pub result: TransactionResult,
    pub coordinator_epoch: i32,
    /// In ms since the Unix epoch.
    pub timestamp: i64,
}

impl MarkerRecord {
    /// Returns `None` for data, for other types of control records, and for a batch that compaction has emptied.
    #[must_use]
    pub fn read(batch: &Batch<'_>) -> Option<Self> {
        let header = batch.header();
        if !header.attributes.is_control() {
            return None;
        }
        let record = Records::of(batch.payload(), header.count).next()?.ok()?;
        // Later versions of key and value only append fields.
        let result = match record.key? {
            [_, _, 0, 0, ..] => TransactionResult::Abort,
            [_, _, 0, 1, ..] => TransactionResult::Commit,
            _ => return None,
        };
        let coordinator_epoch = i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?);
        let timestamp = header.base_timestamp.saturating_add(record.timestamp_delta);
        Some(Self { result, coordinator_epoch, timestamp })
    }
}

/// Replaces PRODUCER_FENCED (KIP-588) and TRANSACTION_ABORTABLE (KIP-890) for a request whose version lacks them.
#[must_use]
pub const fn error_for_version(error: ErrorCode, key: ApiKey, version: i16) -> ErrorCode {
    let (has_fenced, has_abortable) = match key {
        ApiKey::PRODUCE => (false, version >= 11),
        ApiKey::TXN_OFFSET_COMMIT => (false, version >= 4),
        ApiKey::INIT_PRODUCER_ID => (version >= 4, version >= 5),
        ApiKey::ADD_PARTITIONS_TO_TXN | ApiKey::ADD_OFFSETS_TO_TXN | ApiKey::END_TXN => {
            (version >= 2, version >= 4)
        }
        _ => return error,
    };
    match error {
        ErrorCode::PRODUCER_FENCED if !has_fenced => ErrorCode::INVALID_PRODUCER_EPOCH,
        ErrorCode::TRANSACTION_ABORTABLE if !has_abortable => ErrorCode::INVALID_TXN_STATE,
        _ => error,
    }
}

#[cfg(test)]
#[path = "transaction_test.rs"]
mod tests;
