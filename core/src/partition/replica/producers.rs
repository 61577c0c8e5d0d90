//! The producer states of a replica in any role: open transactions, snapshots and recovery.

use std::{sync::Arc, time::Duration};

use quorate_protocol::batch::MemoryRecords;

use super::{Replica, State};
use crate::{
    ids::Offset,
    log::{
        AppendError, DirectBuffers, Log, ReadError,
        producer_states::{OpenTransaction, ProducerStates},
    },
};

impl Replica {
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
    /// See [`Progress::last_stable`](crate::partition::replica::Progress::last_stable).
    pub(super) fn last_stable(&self) -> Offset {
        self.producers.last_stable(self.high_watermark).max(self.log.local_start())
    }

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
        let count: i64 = records.headers().iter().map(|header| i64::from(header.count)).sum();
        if records.headers().last().is_some_and(|last| last.next_offset().0 - self.log.end_offset().0 > count)
        {
            self.mark_compacted()?;
        }
        append_records(&mut self.log, &mut self.producers, records, buffers)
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

/// See [`State::append_records_with`].
pub(super) fn append_records(
    log: &mut Log,
    producers: &mut ProducerStates,
    records: &MemoryRecords<'_>,
    buffers: Option<&Arc<DirectBuffers>>,
) -> Result<(), AppendError> {
    let end = log.end_offset();
    let appended = log.append_with(records.headers(), &[records.bytes()], buffers)?;
    if let Some(base) = appended.rolled {
        snapshot_producers(log, producers, base);
    }
    log.apply_appended(producers, end, records);
    Ok(())
}

/// Writes the snapshot of a segment that starts at `base`, before its first batch is applied.
pub(super) fn snapshot_producers(log: &mut Log, producers: &ProducerStates, base: Offset) {
    if let Err(error) = log.write_producer_snapshot(producers, base) {
        tracing::warn!(
            "the producer state snapshot was not written: {error}. The next start reads more batches."
        );
    }
}
