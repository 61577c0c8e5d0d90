//! The leader role: appends batches and waits for their acknowledgement.

use std::sync::Arc;

use thiserror::Error;

use crate::{
    ids::{LeaderEpoch, Offset},
    log::{
        AppendError, AppendInfo,
        producer_states::{SequenceCheck, SequenceError},
    },
    partition::unknown_producers::ProducingSince,
    protocol::{
        batch::{BatchHeader, HEADER_BYTES, patch_position},
        errors::ErrorCode,
        validate::{InvalidBatch, ValidatedBatch, validate_batch},
    },
};

use super::{Progress, Replica, Role, State};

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
    /// See [`crate::partition::unknown_producers`].
    #[error(
        "the partition has no state of this producer, and earlier batches may be missing: retry in order"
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
        self.append_batch(connection, records, acks, None)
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
        self.append_batch(ProducingSince::default(), records, Acks::All, Some(epoch))
    }

    fn append_batch(
        self: &Arc<Self>,
        connection: ProducingSince,
        records: &[u8],
        acks: Acks,
        epoch: Option<LeaderEpoch>,
    ) -> Result<AppendedBatch, ProduceError> {
        // An early check, to save the validation. It is repeated under the lock.
        if !self.progress.borrow().leads {
            return Err(ProduceError::NotLeader);
        }
        let settings = self.settings.load();
        let mut rules = settings.rules(self.clock.wall_ms());
        if epoch.is_some() {
            // The record of a large group exceeds `max.message.bytes`, which is a limit for clients.
            rules.batch_bytes_max = settings.log.segment_bytes as usize;
        }
        let produced = validate_batch(records, &rules)?;
        if produced.bytes.len() > settings.log.segment_bytes as usize {
            return Err(ProduceError::LargerThanSegment(settings.log.segment_bytes));
        }
        let now = self.clock.now();
        let mut guard = self.lock_unless_truncating().map_err(|_| ProduceError::NotLeader)?;
        if epoch.is_some_and(|epoch| epoch != guard.leader_epoch()) {
            return Err(ProduceError::NotLeader);
        }
        let end_before = guard.log.end_offset();
        // Before all other checks, so that a batch that they reject holds back the later ones.
        let is_unknown = guard.producers.is_unknown(&produced.header);
        let is_next = match &mut guard.role {
            Role::Leader(leader) if is_unknown => {
                leader.unknown_producers_mut().is_next(&produced.header, connection, now)
            }
            _ => true,
        };
        let mut written = match guard.append(&produced, acks, is_next) {
            Ok(written) => written,
            Err(error) => return Err(self.append_failed(guard, error)),
        };
        if written.is_duplicate {
            return Ok(written);
        }
        if let Role::Leader(leader) = &mut guard.role {
            leader.unknown_producers_mut().remove(produced.header.producer_id);
            if end_before == Offset(0) {
                leader.first_records_appended(|node| {
                    self.queues.first_records.contacts.last(node).unwrap_or(now)
                });
            }
            leader.appended(end_before, written.end, now);
        }
        written.is_throttled = guard.throttle(now);
        self.advance_and_notify(guard, now);
        let records = written.end.0.saturating_sub(written.base_offset.0);
        self.traffic.produced(u64::try_from(records).unwrap_or_default(), produced.bytes.len());
        Ok(written)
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
            _ if written.is_throttled && progress.synced_end < written.end => false,
            Acks::None => true,
            Acks::Leader => progress.synced_end >= written.end || !self.settings.load().is_synced(),
            Acks::All => progress.high_watermark >= written.end,
        };
        let mut watch = self.watch();
        // The sender is a field of `self`, so that the channel stays open.
        let progress = watch.wait_for(|progress| !leads(progress) || has_arrived(progress)).await;
        if !progress.is_ok_and(|progress| leads(&progress)) {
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

impl State {
    fn append(
        &mut self,
        produced: &ValidatedBatch<'_>,
        acks: Acks,
        is_next: bool,
    ) -> Result<AppendedBatch, ProduceError> {
        let leader_epoch = match &self.role {
            Role::Leader(leader) if leader.in_sync().is_recovering() => return Err(ProduceError::NotLeader),
            Role::Leader(leader) if acks == Acks::All && !leader.can_acknowledge() => {
                return Err(ProduceError::NotEnoughReplicas);
            }
            Role::Leader(leader) => leader.epoch(),
            _ => return Err(ProduceError::NotLeader),
        };
        // The producer states of a damaged log are unknown.
        if let Some(reason) = self.log.unusable() {
            return Err(ProduceError::Storage(reason.clone().into()));
        }
        let is_log_append_time = produced.header.attributes.is_log_append_time();
        let mut written = AppendedBatch {
            base_offset: self.log.end_offset(),
            end: self.log.end_offset(),
            append_time_ms: is_log_append_time.then_some(produced.header.max_timestamp),
            log_start: self.log.start_offset(),
            leader_epoch,
            truncations: self.log.truncations(),
            is_duplicate: false,
            is_throttled: false,
        };
        if self.is_disk_full() {
            return Err(ProduceError::DiskFull);
        }
        if !is_next {
            return Err(ProduceError::UnknownProducer);
        }
        if let SequenceCheck::Duplicate(before) = self.producers.check(&produced.header)? {
            return Ok(AppendedBatch {
                base_offset: before.base_offset(),
                end: before.last_offset.plus(1),
                append_time_ms: is_log_append_time.then_some(before.timestamp),
                is_duplicate: true,
                ..written
            });
        }
        let (header, appended) = self.write(produced, leader_epoch)?;
        if let Some(base) = appended.rolled {
            self.snapshot_producers(base);
        }
        self.producers.apply_data(&header);
        written.end = appended.end;
        Ok(written)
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
