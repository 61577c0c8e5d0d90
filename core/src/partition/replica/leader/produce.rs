//! Appends the batches of producers, and waits for their acknowledgement.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::MutexGuard;
use quorate_protocol::{
    batch::{BatchHeader, HEADER_BYTES, NO_SEQUENCE, patch_position},
    errors::ErrorCode,
    produced_batch::ProducedBatch,
    transaction::TransactionVersion,
    validate::{BatchRules, InvalidBatch, ValidatedBatch, validate_batch_in_transaction},
};
use thiserror::Error;

use super::Leader;
use crate::{
    ids::{LeaderEpoch, Offset},
    log::{
        AppendError, AppendInfo,
        producer_states::{SequenceCheck, SequenceError},
    },
    partition::{
        replica::{Interest, Progress, Replica, Role, State, producers::snapshot_producers},
        transactions::{LeaderPosition, TransactionError, VerificationGuard, check_batch},
        unknown_producers::ProducingSince,
    },
    runtime::Moment,
};

/// Replicas that must have a batch before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    None,
    /// The leader. In a `synced` topic, the batch must be synced.
    Leader,
    /// All members of the ISR. In a `synced` topic, the batch must be synced by all of them.
    All,
}

/// A batch in the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendedBatch {
    pub base_offset: Offset,
    /// Offset after the last record.
    pub end: Offset,
    /// Timestamp of the append in ms, if the topic uses LogAppendTime.
    pub append_time_ms: Option<i64>,
    pub log_start: Offset,
    pub leader_epoch: LeaderEpoch,
    /// See [`Progress::truncations`].
    pub truncations: u64,
    /// The producer has retried a batch that was in the log (KIP-98).
    pub is_duplicate: bool,
    /// The disk lags behind the producers: the acknowledgement also waits for the leader's sync.
    pub is_throttled: bool,
}

#[derive(Debug, Error)]
pub enum ProduceError {
    /// Another node is the leader, or none.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// The ISR is too small for acks=all.
    #[error("fewer replicas are in sync than min.insync.replicas requires")]
    NotEnoughReplicas,
    /// The batch is invalid, or the topic does not accept it.
    #[error(transparent)]
    Invalid(#[from] InvalidBatch),
    /// The batch is out of sequence.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// See [`crate::partition::unknown_producers`].
    #[error(
        "this leader has appended no batch of this producer, and earlier ones may be missing: retry in order"
    )]
    UnknownProducer,
    #[error("the batch is larger than a segment ({0} bytes, segment.bytes)")]
    LargerThanSegment(u32),
    /// The highest offset is used.
    #[error("the partition has no offsets left")]
    OffsetsUsedUp,
    /// Free space is below `quorate.log.reserve.bytes`.
    #[error("too little free space in the log directory, see quorate.log.reserve.bytes")]
    DiskFull,
    /// The disk has failed or is full, or the log is out of service.
    #[error(transparent)]
    Storage(#[from] AppendError),
}

impl ProduceError {
    /// Returns Kafka's error code.
    #[must_use]
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            // Every client retries this error, while librdkafka may fail on UNKNOWN_PRODUCER_ID and OUT_OF_ORDER_SEQUENCE_NUMBER.
            Self::NotEnoughReplicas | Self::UnknownProducer => ErrorCode::NOT_ENOUGH_REPLICAS,
            Self::Invalid(invalid) => invalid.error_code(),
            Self::Sequence(SequenceError::OutOfOrder { .. }) => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
            Self::Sequence(SequenceError::OldEpoch { .. }) => ErrorCode::INVALID_PRODUCER_EPOCH,
            Self::Sequence(SequenceError::OutsideTransaction(_)) => ErrorCode::INVALID_TXN_STATE,
            Self::Transaction(error) => error.error_code(),
            Self::LargerThanSegment(_) => ErrorCode::RECORD_LIST_TOO_LARGE,
            Self::OffsetsUsedUp => ErrorCode::INVALID_RECORD,
            Self::DiskFull | Self::Storage(_) => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}

/// The batch was appended, but not acknowledged. It may still be replicated.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum AckError {
    #[error("the leadership ended before the batch was replicated")]
    NotLeader,
    #[error("the batch was appended, but then the ISR became smaller than min.insync.replicas")]
    NotEnoughReplicas,
}

impl AckError {
    /// Returns Kafka's error code.
    #[must_use]
    pub fn error_code(self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::NotEnoughReplicas => ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        }
    }
}

/// The writer of a batch.
#[derive(Clone, Copy)]
enum Origin {
    Client(ProducingSince),
    /// A coordinator in this leader epoch. Its batches have no sequence numbers.
    Coordinator(LeaderEpoch),
}

#[derive(Clone, Copy)]
enum Mode {
    Plain(Acks),
    /// Implies [`Acks::All`]: a failover could otherwise lose a record of a transaction that is then committed.
    Transactional(Option<VerificationGuard>),
}

impl Replica {
    /// Appends one batch of a client. [`Replica::acknowledged`] waits for its replication.
    ///
    /// # Errors
    /// [`ProduceError`]: nothing was appended.
    pub fn append_from(
        self: &Arc<Self>,
        connection: ProducingSince,
        records: &[u8],
        acks: Acks,
    ) -> Result<AppendedBatch, ProduceError> {
        self.append_batch(Origin::Client(connection), records, Mode::Plain(acks))
    }

    /// As [`Replica::append_from`], for a client within the process.
    ///
    /// # Errors
    /// [`ProduceError`]: nothing was appended.
    pub fn append_as_leader(
        self: &Arc<Self>,
        records: &[u8],
        acks: Acks,
    ) -> Result<AppendedBatch, ProduceError> {
        self.append_from(ProducingSince::default(), records, acks)
    }

    /// Appends one batch of a coordinator, whose state is that of the log in `epoch`.
    ///
    /// # Errors
    /// [`ProduceError`]: nothing was appended. In another epoch, the log may have records that the coordinator has not
    /// applied: [`ProduceError::NotLeader`].
    pub fn append_as_coordinator(
        self: &Arc<Self>,
        records: &[u8],
        epoch: LeaderEpoch,
    ) -> Result<AppendedBatch, ProduceError> {
        self.append_batch(Origin::Coordinator(epoch), records, Mode::Plain(Acks::All))
    }

    /// As [`Replica::append_from`] with [`Acks::All`], for a transactional batch and its [`Replica::verification_guard`].
    ///
    /// # Errors
    /// [`ProduceError`]: nothing was appended.
    pub fn append_in_transaction(
        self: &Arc<Self>,
        connection: ProducingSince,
        records: &[u8],
        guard: Option<VerificationGuard>,
    ) -> Result<AppendedBatch, ProduceError> {
        self.append_batch(Origin::Client(connection), records, Mode::Transactional(guard))
    }

    /// As [`Replica::append_as_coordinator`], for a transactional batch and its [`Replica::verification_guard`].
    ///
    /// # Errors
    /// [`ProduceError`]: nothing was appended.
    pub fn append_in_transaction_as_coordinator(
        self: &Arc<Self>,
        records: &[u8],
        epoch: LeaderEpoch,
        guard: Option<VerificationGuard>,
    ) -> Result<AppendedBatch, ProduceError> {
        self.append_batch(Origin::Coordinator(epoch), records, Mode::Transactional(guard))
    }

    /// Returns a client's batch with the rules of the topic, so that the caller can choose the thread of its validation.
    pub(crate) fn receive_batch(&self, records: Bytes) -> Result<ProducedBatch, ProduceError> {
        Ok(ProducedBatch::new(records, self.batch_rules()?))
    }

    /// As [`Replica::append_from`], for a batch of [`Replica::receive_batch`].
    pub(crate) fn append_produced(
        self: &Arc<Self>,
        connection: ProducingSince,
        mut batch: ProducedBatch,
        acks: Acks,
    ) -> Result<AppendedBatch, ProduceError> {
        let produced = batch.finish(self.clock.wall_ms())?;
        self.append_validated(Origin::Client(connection), produced, Mode::Plain(acks))
    }

    /// As [`Replica::append_in_transaction`], for a batch of [`Replica::receive_batch`].
    pub(crate) fn append_produced_in_transaction(
        self: &Arc<Self>,
        connection: ProducingSince,
        mut batch: ProducedBatch,
        guard: Option<VerificationGuard>,
    ) -> Result<AppendedBatch, ProduceError> {
        let produced = batch.finish(self.clock.wall_ms())?;
        self.append_validated(Origin::Client(connection), produced, Mode::Transactional(guard))
    }

    fn batch_rules(&self) -> Result<BatchRules, ProduceError> {
        // An early check, to save the validation. It is repeated under the lock.
        if !self.progress.borrow().leads {
            return Err(ProduceError::NotLeader);
        }
        Ok(self.settings.load().rules(self.clock.wall_ms()))
    }

    fn append_batch(
        self: &Arc<Self>,
        origin: Origin,
        records: &[u8],
        mode: Mode,
    ) -> Result<AppendedBatch, ProduceError> {
        let mut rules = self.batch_rules()?;
        if let Origin::Coordinator(_) = origin {
            // The record of a large group exceeds `max.message.bytes`, which is a limit for clients.
            rules.batch_bytes_max = self.settings.load().log.segment_bytes as usize;
        }
        self.append_validated(origin, validate_batch_in_transaction(records, &rules)?, mode)
    }

    fn append_validated(
        self: &Arc<Self>,
        origin: Origin,
        produced: ValidatedBatch<'_>,
        mode: Mode,
    ) -> Result<AppendedBatch, ProduceError> {
        self.check_validated(origin, &produced, mode)?;
        let now = self.clock.now();
        let epoch = if let Origin::Coordinator(epoch) = origin { Some(epoch) } else { None };
        let mut guard = self.lock_for_append(epoch)?;
        let mut leader = guard.leader().ok_or(ProduceError::NotLeader)?;
        let position = leader.position(self.partition, now);
        let mut written = match leader.append(&produced, origin, mode, position) {
            Ok(written) => written,
            Err(error) => return Err(self.append_failed(guard, error)),
        };
        if written.is_duplicate {
            return Ok(written);
        }

        self.finish_append(guard, &mut written, produced.bytes.len(), now);
        Ok(written)
    }

    /// Applies the rules that depend on the writer or the log.
    fn check_validated(
        &self,
        origin: Origin,
        produced: &ValidatedBatch<'_>,
        mode: Mode,
    ) -> Result<(), ProduceError> {
        if matches!(mode, Mode::Plain(_)) && produced.header.attributes.is_transactional() {
            return Err(InvalidBatch::Transactional.into());
        }
        let is_client = matches!(origin, Origin::Client(_));
        if is_client && produced.header.has_producer() && produced.header.base_sequence < 0 {
            return Err(InvalidBatch::Header("a transactional batch needs a sequence number").into());
        }
        let segment_bytes = self.settings.load().log.segment_bytes;
        if produced.bytes.len() > segment_bytes as usize {
            return Err(ProduceError::LargerThanSegment(segment_bytes));
        }
        Ok(())
    }

    /// Takes the lock, unless the replica has another leader epoch than `epoch`.
    pub(super) fn lock_for_append(
        &self,
        epoch: Option<LeaderEpoch>,
    ) -> Result<MutexGuard<'_, State>, ProduceError> {
        let guard = self.lock_unless_truncating().ok();
        guard
            .filter(|guard| epoch.is_none_or(|epoch| epoch == guard.leader_epoch()))
            .ok_or(ProduceError::NotLeader)
    }

    /// As [`Replica::replicate`], and counts the batches.
    pub(super) fn finish_append(
        self: &Arc<Self>,
        guard: MutexGuard<'_, State>,
        written: &mut AppendedBatch,
        bytes: usize,
        now: Moment,
    ) {
        self.replicate(guard, written, now);
        let records = written.end.0.saturating_sub(written.base_offset.0);
        self.traffic.produced(u64::try_from(records).unwrap_or_default(), bytes);
    }

    /// Starts the replication and the sync of appended batches.
    pub(in crate::partition::replica) fn replicate(
        self: &Arc<Self>,
        mut guard: MutexGuard<'_, State>,
        written: &mut AppendedBatch,
        now: Moment,
    ) {
        if let Role::Leader(leader) = &mut guard.role {
            if written.base_offset == Offset(0) {
                leader.first_records_appended(|node| {
                    self.queues.first_records.contacts.last(node).unwrap_or(now)
                });
            }
            leader.appended(written.base_offset, written.end, now);
        }
        written.is_throttled = guard.throttle();
        self.advance_and_notify(guard, now);
    }

    /// Waits until a batch is acknowledged with `acks`. The caller sets the timeout. The future is cancel safe.
    ///
    /// The wait continues in a new epoch of the same leader, which a reassignment begins. The batch is still in the log, so a
    /// retry without idempotence would duplicate it.
    ///
    /// # Errors
    /// [`AckError`]: the outcome of the batch is unknown.
    pub async fn acknowledged(&self, written: &AppendedBatch, acks: Acks) -> Result<(), AckError> {
        let leads = |progress: &Progress| progress.leads && progress.truncations == written.truncations;
        let has_arrived = |progress: &Progress| match acks {
            _ if written.is_throttled && self.is_throttled(progress, written.end) => false,
            Acks::None => true,
            Acks::Leader => progress.synced_end >= written.end || !self.settings.load().is_synced(),
            Acks::All => progress.high_watermark >= written.end,
        };
        let interest =
            if acks == Acks::All && !written.is_throttled { Interest::Committed } else { Interest::Synced };
        let progress = self.wait_for(interest, |progress| !leads(progress) || has_arrived(progress)).await;
        if !leads(&progress) {
            return Err(AckError::NotLeader);
        }
        if acks == Acks::All && !self.has_min_isr() {
            return Err(AckError::NotEnoughReplicas);
        }
        Ok(())
    }

    fn has_min_isr(&self) -> bool {
        matches!(&self.state.lock().role, Role::Leader(leader) if leader.has_min_isr())
    }
}

impl Leader<'_> {
    /// Checks that the replica accepts appends. Returns an empty one at the log end.
    pub(in crate::partition::replica) fn begin_append(
        &self,
        acks: Acks,
    ) -> Result<AppendedBatch, ProduceError> {
        if self.state.is_recovering() {
            return Err(ProduceError::NotLeader);
        }
        if acks == Acks::All && !self.state.can_acknowledge() {
            return Err(ProduceError::NotEnoughReplicas);
        }
        // The producer states of a damaged log are unknown.
        if let Some(reason) = self.log.unusable() {
            return Err(ProduceError::Storage(reason.clone().into()));
        }
        Ok(AppendedBatch {
            base_offset: self.log.end_offset(),
            end: self.log.end_offset(),
            append_time_ms: None,
            log_start: self.log.log_start(),
            leader_epoch: self.state.epoch(),
            truncations: self.log.truncations(),
            is_duplicate: false,
            is_throttled: false,
        })
    }

    /// Returns false if an earlier batch of a producer that is new to this leader may be on its way.
    pub(super) fn is_next(&mut self, header: &BatchHeader, connection: ProducingSince, now: Moment) -> bool {
        if self.producers.is_unknown(header) {
            return self.state.unknown_producers_mut().is_next(header, connection, now);
        }
        // This node may have refused the previous batch just before its election.
        let last = self.producers.get(header.producer_id).and_then(|known| known.batches().last());
        last.is_none_or(|last| last.last_offset >= self.state.epoch_start())
            || self.state.unknown_producers_mut().begins_retry(header, connection, now)
            || !matches!(self.producers.check(header), Err(SequenceError::OutOfOrder { .. }))
    }

    fn append(
        &mut self,
        produced: &ValidatedBatch<'_>,
        origin: Origin,
        mode: Mode,
        position: LeaderPosition,
    ) -> Result<AppendedBatch, ProduceError> {
        let (acks, guard) = match mode {
            Mode::Plain(acks) => (acks, None),
            Mode::Transactional(guard) => (Acks::All, guard),
        };
        // Before all other checks, so that a batch that they reject holds back the later ones.
        let sequence = match origin {
            Origin::Client(connection) => {
                self.check_sequence(&produced.header, connection, guard, position.time)
            }
            Origin::Coordinator(_) => Ok(SequenceCheck::Append),
        };
        // The handler refuses the retry if the topic is read-only in its image too, which may be newer.
        if !self.writers.has_producers {
            return Err(ProduceError::NotLeader);
        }
        let mut written = self.begin_append(acks)?;
        let is_log_append_time = produced.header.attributes.is_log_append_time();
        written.append_time_ms = is_log_append_time.then_some(produced.header.max_timestamp);
        if !self.reserve.has_space_for(self.log, &produced.bytes) {
            return Err(ProduceError::DiskFull);
        }
        if let Ok(SequenceCheck::Duplicate(before)) = sequence {
            return Ok(AppendedBatch {
                base_offset: before.base_offset(),
                end: before.last_offset.plus(1),
                append_time_ms: is_log_append_time.then_some(before.timestamp),
                is_duplicate: true,
                ..written
            });
        }
        if produced.header.attributes.is_transactional() {
            check_batch(self.producers, &produced.header, guard, position)?;
        }
        sequence?;
        let (header, appended) = self.write(produced, written.leader_epoch)?;
        if let Some(base) = appended.rolled {
            snapshot_producers(self.log, self.producers, base);
        }
        self.producers.apply_data(&header);
        self.state.unknown_producers_mut().remove(header.producer_id);
        written.end = appended.end;
        Ok(written)
    }

    fn check_sequence(
        &mut self,
        header: &BatchHeader,
        connection: ProducingSince,
        guard: Option<VerificationGuard>,
        now: Moment,
    ) -> Result<SequenceCheck, ProduceError> {
        let (producer, sent) = (header.producer_id, header.base_sequence);
        if guard.is_some_and(|guard| guard.version == TransactionVersion::V2) {
            // Each transaction has an epoch of its own, whose sequence numbers start at 0.
            if sent != 0 && self.producers.get(producer).is_none() {
                return Err(SequenceError::OutOfOrder { producer, sent, last: NO_SEQUENCE }.into());
            }
        } else if !self.is_next(header, connection, now) {
            return Err(ProduceError::UnknownProducer);
        }
        Ok(self.producers.check(header)?)
    }

    /// Appends the producer's bytes with a header that has the offset and the leader epoch.
    fn write(
        &mut self,
        produced: &ValidatedBatch<'_>,
        leader_epoch: LeaderEpoch,
    ) -> Result<(BatchHeader, AppendInfo), ProduceError> {
        let base_offset = self.log.end_offset();
        let count = i64::from(produced.header.last_offset_delta) + 1;
        if base_offset.0.checked_add(count).is_none() {
            return Err(ProduceError::OffsetsUsedUp);
        }
        let header = BatchHeader { base_offset, leader_epoch, ..produced.header };
        let Some((head, records)) = produced.bytes.split_first_chunk::<HEADER_BYTES>() else {
            return Err(ProduceError::Invalid(InvalidBatch::NotOneBatch));
        };
        let mut head = *head;
        patch_position(&mut head, base_offset, leader_epoch).map_err(InvalidBatch::from)?;
        let appended = self.log.append(&[header], &[&head, records])?;
        Ok((header, appended))
    }
}
