//! Transactions on a leader: verification guards, and the append of markers.

use std::sync::Arc;

use quorate_protocol::{
    batch::{BatchHeader, MemoryRecords, patch_position},
    transaction::{Marker, TransactionResult, TransactionVersion},
};

use super::Leader;
use crate::{
    ids::{LeaderEpoch, Offset, PartitionId, ProducerId},
    log::{AppendClass, AppendError, producer_states::OpenTransaction},
    partition::{
        replica::{Acks, AppendedBatch, ProduceError, Replica, producers::append_records},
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
        let mut state = self.lock_for_append(None)?;
        let leader = state.leader().ok_or(ProduceError::NotLeader)?;
        leader.begin_append(Acks::Leader)?;
        let is_open = open_epoch(leader.producers, producer, epoch)? == Some(epoch);
        let taken = || leader.position(self.partition, self.clock.now());
        Ok((!is_open).then(|| VerificationGuard { producer, epoch, version, taken: taken() }))
    }

    /// Records a batch whose verification has failed with a retriable error, so that no later one is appended before it. See
    /// [`unknown_producers`](crate::partition::unknown_producers).
    pub fn defer_batch(&self, connection: ProducingSince, header: &BatchHeader) {
        if let Ok(mut state) = self.lock_unless_truncating()
            && let Some(mut leader) = state.leader()
        {
            leader.is_next(header, connection, self.clock.now());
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
        let mut leader = state.leader().ok_or(ProduceError::NotLeader)?;
        if !leader.writers.has_coordinators {
            return Err(ProduceError::NotLeader);
        }
        let mut written = leader.begin_append(Acks::All)?;
        if let Some(idle) = idle
            && !markers
                .iter()
                .all(|marker| idle.holds(leader.producers, marker.producer, written.leader_epoch))
        {
            return Err(TransactionError::OutdatedGuard.into());
        }
        let (results, new) = check_markers(leader.producers, markers);
        if new.is_empty() {
            return Ok(AppendedMarkers { results, written: AppendedBatch { is_duplicate: true, ..written } });
        }
        if leader.log.health().is_full_for(AppendClass::InternalCleanup) {
            return Err(ProduceError::DiskFull);
        }
        let end = written.base_offset.0.checked_add_unsigned(new.len() as u64);
        written.end = Offset(end.ok_or(ProduceError::OffsetsUsedUp)?);
        match leader.write_markers(&new, self.clock.wall_ms()) {
            Ok(bytes) => self.finish_append(state, &mut written, bytes, self.clock.now()),
            Err(error) => return Err(self.append_failed(state, error.into())),
        }
        Ok(AppendedMarkers { results, written })
    }
}

impl Leader<'_> {
    pub(super) fn position(&self, partition: PartitionId, time: Moment) -> LeaderPosition {
        LeaderPosition { partition, leader_epoch: self.state.epoch(), log_end: self.log.end_offset(), time }
    }

    /// Returns the size of the batches.
    pub(in crate::partition::replica) fn write_markers(
        &mut self,
        markers: &[Marker],
        timestamp_ms: i64,
    ) -> Result<usize, AppendError> {
        let mut bytes = Vec::new();
        for (marker, delta) in markers.iter().zip(0..) {
            let mut batch = marker.batch(timestamp_ms);
            patch_position(&mut batch, self.log.end_offset().plus(delta), self.state.epoch())?;
            bytes.extend(batch);
        }
        let records = MemoryRecords::parse(&bytes, |_| Ok::<_, AppendError>(()))?;
        append_records(self.log, self.producers, &records, None)?;
        for marker in markers {
            self.producers.note_version(marker);
            self.state.unknown_producers_mut().remove(marker.producer);
        }
        Ok(bytes.len())
    }
}

/// Returns the marker with which a leader ends a transaction in place of its coordinator.
pub(in crate::partition::replica) fn marker_of(open: OpenTransaction, result: TransactionResult) -> Marker {
    let (OpenTransaction { producer, producer_epoch, coordinator_epoch, .. }, version) =
        (open, TransactionVersion::V0);
    Marker { producer, producer_epoch, coordinator_epoch: coordinator_epoch.max(0), result, version }
}
