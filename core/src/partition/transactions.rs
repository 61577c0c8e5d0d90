//! A leader's rules for transactional batches and for markers (KIP-890, KIP-1228).
//!
//! A batch that arrives after the end of its transaction would open one that no coordinator ends. So the first batch is appended
//! only if the coordinator has confirmed the transaction, and no marker has ended it since the request for that was sent.

use std::{collections::BTreeMap, time::Duration};

use quorate_protocol::{
    batch::BatchHeader,
    errors::ErrorCode,
    transaction::{Marker, TransactionVersion},
};
use thiserror::Error;

use crate::{
    ids::{LeaderEpoch, Offset, PartitionId, ProducerId},
    log::producer_states::ProducerStates,
    runtime::Moment,
};

/// Twice the default of `request.timeout.ms`: the producer has retried the batch by then.
const GUARD_TIMEOUT: Duration = Duration::from_mins(1);

/// The reason why a leader rejects a transactional batch or a marker.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum TransactionError {
    #[error("producer epoch {sent} is fenced: the current epoch is {current}")]
    ProducerFenced { sent: i16, current: i16 },
    #[error("coordinator epoch {sent} is fenced: the current epoch is {current}")]
    CoordinatorFenced { sent: i32, current: i32 },
    #[error("the batch is not part of an ongoing transaction")]
    NotInTransaction,
    #[error("the producer has an open transaction of the earlier epoch {0}")]
    EarlierTransactionOpen(i16),
    #[error("the verification of the transaction is outdated: retry")]
    OutdatedGuard,
    #[error("a marker needs a producer id and an epoch")]
    NoProducer,
}

impl TransactionError {
    /// Returns Kafka's error code.
    #[must_use]
    pub fn error_code(self) -> ErrorCode {
        match self {
            Self::ProducerFenced { .. } => ErrorCode::INVALID_PRODUCER_EPOCH,
            Self::CoordinatorFenced { .. } => ErrorCode::TRANSACTION_COORDINATOR_FENCED,
            Self::NotInTransaction | Self::EarlierTransactionOpen(_) => ErrorCode::INVALID_TXN_STATE,
            // Every client retries this error.
            Self::OutdatedGuard => ErrorCode::NOT_ENOUGH_REPLICAS,
            Self::NoProducer => ErrorCode::INVALID_REQUEST,
        }
    }
}

/// A point in the history of a leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaderPosition {
    pub(super) partition: PartitionId,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) log_end: Offset,
    pub(super) time: Moment,
}

/// The position of a leader's log before the coordinator verifies a transaction.
///
/// The replica stores nothing for a guard. So unverified requests cost it no memory and cannot displace the guard of the real
/// producer, and a guard outlasts the eviction of a dormant replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard {
    pub(super) producer: ProducerId,
    pub(super) epoch: i16,
    pub(super) version: TransactionVersion,
    pub(super) taken: LeaderPosition,
}

impl VerificationGuard {
    fn check(&self, producers: &ProducerStates, now: LeaderPosition) -> Result<(), TransactionError> {
        let is_current = (self.taken.partition, self.taken.leader_epoch) == (now.partition, now.leader_epoch)
            && now.time.since(self.taken.time) < GUARD_TIMEOUT;
        match producers.has_ended_since(self.producer, self.epoch, self.taken.log_end).filter(|_| is_current)
        {
            Some(false) => Ok(()),
            Some(true) => Err(TransactionError::NotInTransaction),
            None => Err(TransactionError::OutdatedGuard),
        }
    }
}

/// A condition for a marker: the producer's transaction is open, and has no batch after this position of the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdleSince {
    pub leader_epoch: LeaderEpoch,
    pub log_end: Offset,
}

impl IdleSince {
    pub(super) fn holds(self, producers: &ProducerStates, producer: ProducerId, epoch: LeaderEpoch) -> bool {
        let open = producers.get(producer).filter(|known| known.transaction_start.is_some());
        epoch == self.leader_epoch
            && open.is_some_and(|open| open.batches().all(|batch| batch.last_offset < self.log_end))
    }
}

/// Returns the epoch of the producer's open transaction, unless `sent` is fenced.
pub(super) fn open_epoch(
    producers: &ProducerStates,
    producer: ProducerId,
    sent: i16,
) -> Result<Option<i16>, TransactionError> {
    match producers.get(producer) {
        Some(known) if sent < known.epoch => {
            Err(TransactionError::ProducerFenced { sent, current: known.epoch })
        }
        known => Ok(known.and_then(|known| known.transaction_start.map(|_| known.epoch))),
    }
}

/// Checks that a transactional batch continues an open transaction, or begins a verified one.
pub(super) fn check_batch(
    producers: &ProducerStates,
    header: &BatchHeader,
    guard: Option<VerificationGuard>,
    now: LeaderPosition,
) -> Result<(), TransactionError> {
    let (producer, epoch) = (header.producer_id, header.producer_epoch);
    let guard = guard.filter(|guard| (guard.producer, guard.epoch) == (producer, epoch));
    match (open_epoch(producers, producer, epoch)?, guard) {
        // One marker would decide both transactions.
        (Some(open), _) if open != epoch => Err(TransactionError::EarlierTransactionOpen(open)),
        (_, Some(guard)) => guard.check(producers, now),
        (Some(_), None) => Ok(()),
        (None, None) => Err(TransactionError::NotInTransaction),
    }
}

/// Checks each marker as if the ones before it were appended. Returns their results, and the markers to append.
pub(super) fn check_markers(
    producers: &ProducerStates,
    markers: &[Marker],
) -> (Vec<Result<(), TransactionError>>, Vec<Marker>) {
    let (mut fences, mut new) = (BTreeMap::new(), Vec::new());
    let check = |marker: &Marker| {
        let fence = fences.entry(marker.producer).or_insert_with(|| Fence::of(producers, marker.producer));
        new.extend(fence.advance(marker)?.then_some(*marker));
        Ok(())
    };
    (markers.iter().map(check).collect(), new)
}

/// The state of a producer that a marker is checked against.
struct Fence {
    epoch: i16,
    coordinator_epoch: i32,
    is_open: bool,
}

impl Fence {
    fn of(producers: &ProducerStates, producer: ProducerId) -> Self {
        let known = producers.get(producer);
        Self {
            epoch: known.map_or(-1, |known| known.epoch),
            coordinator_epoch: known.map_or(-1, |known| known.coordinator_epoch),
            is_open: known.is_some_and(|known| known.transaction_start.is_some()),
        }
    }

    /// Applies a valid marker. Returns false if the log has it already.
    fn advance(&mut self, marker: &Marker) -> Result<bool, TransactionError> {
        let Marker { producer_epoch: epoch, coordinator_epoch, .. } = *marker;
        if marker.producer.0 < 0 || epoch < 0 {
            return Err(TransactionError::NoProducer);
        }
        // In version 2 the epoch of a marker is that of the next transaction.
        let is_repeated = marker.version == TransactionVersion::V2 && epoch == self.epoch;
        if epoch < self.epoch || (is_repeated && self.is_open) {
            return Err(TransactionError::ProducerFenced { sent: epoch, current: self.epoch });
        }
        if coordinator_epoch < self.coordinator_epoch {
            return Err(TransactionError::CoordinatorFenced {
                sent: coordinator_epoch,
                current: self.coordinator_epoch,
            });
        }
        if !is_repeated {
            *self = Self { epoch, coordinator_epoch, is_open: false };
        }
        Ok(!is_repeated)
    }
}
