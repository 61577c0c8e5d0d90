//! Snapshots and recovery of a replica's producer states.

use std::sync::Arc;

use quorate_protocol::batch::MemoryRecords;

use super::{Replica, State};
use crate::{
    ids::Offset,
    log::{AppendError, DirectBuffers, ReadError, producer_states::ProducerStates},
};

impl Replica {
    /// Rebuilds the producer states after a truncation.
    pub(super) fn reload_producers(&self, state: &mut State) -> Result<(), ReadError> {
        state.producers = state.log.reload_producer_states_at(state.high_watermark)?;
        self.expire_producers_before_gap(&mut state.producers);
        Ok(())
    }

    /// Follows every replication or replay of batches, so that no snapshot has the state from before a gap.
    pub(super) fn expire_producers_before_gap(&self, producers: &mut ProducerStates) {
        producers.expire_before_gap(self.clock.wall_ms(), self.settings.load().producer_expiration);
    }
}

impl State {
    /// Appends and applies batches that have their offsets: replicated ones, or markers.
    pub(super) fn append_records(&mut self, records: &MemoryRecords<'_>) -> Result<(), AppendError> {
        self.append_records_with(records, None)
    }

    /// See [`Log::append_with`](crate::log::Log).
    pub(super) fn append_records_with(
        &mut self,
        records: &MemoryRecords<'_>,
        buffers: Option<&Arc<DirectBuffers>>,
    ) -> Result<(), AppendError> {
        let end = self.log.end_offset();
        let appended = self.log.append_with(records.headers(), &[records.bytes()], buffers)?;
        if let Some(base) = appended.rolled {
            self.snapshot_producers(base);
        }
        self.log.apply_appended(&mut self.producers, end, records);
        Ok(())
    }

    /// Writes the snapshot of a segment that starts at `base`, before its first batch is applied.
    pub(super) fn snapshot_producers(&mut self, base: Offset) {
        if let Err(error) = self.log.write_producer_snapshot(&self.producers, base) {
            tracing::warn!(
                "the producer state snapshot was not written: {error}. The next start reads more batches."
            );
        }
    }

    /// Writes a snapshot at the log end if one is due. After a failure it stays due.
    pub(super) fn snapshot_producers_if_due(&mut self) {
        if self.log.unusable().is_none()
            && self.log.is_producer_snapshot_due()
            && let Err(error) = self.log.write_producer_snapshot(&self.producers, self.log.end_offset())
        {
            tracing::debug!("the producer state snapshot was not written: {error}");
        }
    }
}
