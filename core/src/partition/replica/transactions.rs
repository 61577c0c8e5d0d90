//! Transactions in a replica: verification guards, the append of markers, and the last stable offset.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    batch::{BatchHeader, MemoryRecords, patch_position},
    transaction::{Marker, TransactionVersion},
};

use super::{Acks, AppendedBatch, ProduceError, Replica, Role, State};
use crate::{
    ids::{LeaderEpoch, Offset, ProducerId},
    log::{AppendClass, AppendError, producer_states::OpenTransaction},
    partition::{
        transactions::{
            IdleSince, LeaderPosition, TransactionError, VerificationGuard, check_markers, open_epoch,
        },
        unknown_producers::ProducingSince,
    },
    runtime::Moment,
};

/// The result of [`Replica::append_markers`].
#[derive(Clone, Debug)]
pub struct AppendedMarkers {
    /// One for each marker. They are final once `written` is [acknowledged](Replica::acknowledged): the result of a repeated
    /// or fenced marker rests on earlier batches, which a failover may lose.
    pub results: Vec<Result<(), TransactionError>>,
    /// Ends at the log end offset, also if no marker was appended.
    pub written: AppendedBatch,
}

impl Replica {
    /// Returns the guard with which a batch is appended after the coordinator has verified its transaction; `None` if that is
    /// open in this partition, and needs no verification.
    ///
    /// # Errors
    /// The replica does not lead, or the epoch is fenced.
    pub fn verification_guard(
        &self,
        producer: ProducerId,
        epoch: i16,
        version: TransactionVersion,
    ) -> Result<Option<VerificationGuard>, ProduceError> {
        let state = self.lock_for_append(None)?;
        state.begin_append(Acks::Leader)?;
        let is_open = open_epoch(&state.producers, producer, epoch)? == Some(epoch);
        let taken = || self.leader_position(&state, self.clock.now());
        Ok((!is_open).then(|| VerificationGuard { producer, epoch, version, taken: taken() }))
    }

    /// Records a batch whose verification has failed with a retriable error, so that no later one is appended before it. See
    /// [`unknown_producers`](crate::partition::unknown_producers).
    pub fn defer_batch(&self, connection: ProducingSince, header: &BatchHeader) {
        if let Ok(mut state) = self.lock_unless_truncating() {
            state.is_next(header, connection, self.clock.now());
        }
    }

    /// Appends the valid markers with one write. With `epoch`, only the leader of that epoch does.
    ///
    /// # Errors
    /// [`ProduceError`]: nothing was appended.
    pub fn append_markers(
        self: &Arc<Self>,
        markers: &[Marker],
        epoch: Option<LeaderEpoch>,
    ) -> Result<AppendedMarkers, ProduceError> {
        self.append_markers_if(markers, epoch, None)
    }

    /// As [`Replica::append_markers`], if `idle` holds for each marker.
    ///
    /// # Errors
    /// [`ProduceError`]: nothing was appended.
    pub fn append_markers_if(
        self: &Arc<Self>,
        markers: &[Marker],
        epoch: Option<LeaderEpoch>,
        idle: Option<IdleSince>,
    ) -> Result<AppendedMarkers, ProduceError> {
        let mut state = self.lock_for_append(epoch)?;
        if state.mirror.is_copy() {
            return Err(ProduceError::NotLeader);
        }
        let mut written = state.begin_append(Acks::All)?;
        if let Some(idle) = idle
            && !markers
                .iter()
                .all(|marker| idle.holds(&state.producers, marker.producer, state.leader_epoch()))
        {
            return Err(TransactionError::OutdatedGuard.into());
        }
        let (results, new) = check_markers(&state.producers, markers);
        if new.is_empty() {
            return Ok(AppendedMarkers { results, written: AppendedBatch { is_duplicate: true, ..written } });
        }
        if state.log.health().is_full_for(AppendClass::InternalCleanup) {
            return Err(ProduceError::DiskFull);
        }
        let end = written.base_offset.0.checked_add_unsigned(new.len() as u64);
        written.end = Offset(end.ok_or(ProduceError::OffsetsUsedUp)?);
        match state.write_markers(&new, self.clock.wall_ms()) {
            Ok(bytes) => self.finish_append(state, &mut written, bytes, self.clock.now()),
            Err(error) => return Err(self.append_failed(state, error.into())),
        }
        Ok(AppendedMarkers { results, written })
    }

    /// Returns the open transactions, oldest first; none during a truncation.
    #[must_use]
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        if self.progress().open_transactions == 0 {
            return Vec::new();
        }
        let now = self.clock.now();
        self.inspect_log(|_, producers| producers.open_transactions(now).collect()).unwrap_or_default()
    }

    /// For metrics, which wait for no disk: `None` also while a blocked append holds the lock.
    #[must_use]
    pub fn oldest_open_transaction(&self) -> Option<OpenTransaction> {
        const LOCK_TIMEOUT: Duration = Duration::from_millis(10);
        if self.progress().open_transactions == 0 {
            return None;
        }
        self.state.try_lock_for(LOCK_TIMEOUT)?.producers.open_transactions(self.clock.now()).next()
    }

    pub(super) fn leader_position(&self, state: &State, time: Moment) -> LeaderPosition {
        let (leader_epoch, log_end) = (state.leader_epoch(), state.log.end_offset());
        LeaderPosition { partition: self.partition, leader_epoch, log_end, time }
    }
}

impl State {
    /// See [`Progress::last_stable`](super::Progress::last_stable).
    pub(super) fn last_stable(&self) -> Offset {
        self.producers.last_stable(self.high_watermark).max(self.log.start_offset())
    }

    /// Returns the size of the batches.
    pub(super) fn write_markers(
        &mut self,
        markers: &[Marker],
        timestamp_ms: i64,
    ) -> Result<usize, AppendError> {
        let mut bytes = Vec::new();
        for (marker, delta) in markers.iter().zip(0..) {
            let mut batch = marker.batch(timestamp_ms);
            patch_position(&mut batch, self.log.end_offset().plus(delta), self.leader_epoch())?;
            bytes.extend(batch);
        }
        self.append_records(&MemoryRecords::parse(&bytes, |_| Ok::<_, AppendError>(()))?)?;
        for marker in markers {
            self.producers.note_version(marker);
            if let Role::Leader(leader) = &mut self.role {
                leader.unknown_producers_mut().remove(marker.producer);
            }
        }
        Ok(bytes.len())
    }
}
