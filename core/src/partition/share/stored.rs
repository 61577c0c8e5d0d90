//! The conversion between the records in flight and the state that a share coordinator stores.

use std::ops::Range;

use quorate_protocol::share::{DeliveryState, StateBatch, StateUpdate, StoredState};

use super::{
    in_flight::{InFlightRecords, ShareRules, phase_of},
    ranges::{Phase, Ranges, RecordState},
};
use crate::ids::LeaderEpoch;

/// Removes the state of the offsets from `end` on, whose records were replaced. Returns whether there was any.
pub(crate) fn truncate(stored: &mut StoredState, end: i64) -> bool {
    let exceeds = stored.start_offset > end || stored.batches.iter().any(|batch| batch.last_offset >= end);
    stored.start_offset = stored.start_offset.min(end);
    stored.batches.retain_mut(|batch| {
        batch.last_offset = batch.last_offset.min(end - 1);
        batch.first_offset < end
    });
    exceeds
}

impl InFlightRecords {
    /// Continues a state whose start offset is resolved.
    pub(crate) fn load(stored: &StoredState, leader_epoch: LeaderEpoch, rules: &ShareRules) -> Self {
        let (start, mut ranges) = (stored.start_offset, Ranges::default());
        for batch in &stored.batches {
            let offsets = batch.first_offset.max(start)..batch.last_offset.saturating_add(1);
            let delivery_count = batch.delivery_count.max(0);
            // The cause of a dead letter is not stored.
            let phase = phase_of(batch.state, delivery_count < rules.delivery_count_limit, true);
            let available =
                RecordState { phase: Phase::Available, delivery_count, delivery: offsets.clone() };
            ranges.set(offsets, available.with_phase(phase));
        }
        let mut records = Self {
            state_epoch: stored.state_epoch,
            leader_epoch,
            start,
            log_start: 0,
            ranges,
            next_deadline: None,
            unstored: None,
            is_storing: false,
        };
        records.settle();
        records
    }

    /// Returns the whole state.
    pub(crate) fn snapshot(&self) -> StateUpdate {
        self.update_with(self.batches_within(self.start..i64::MAX))
    }

    /// Returns whether [`InFlightRecords::begin_store`] has something to write.
    pub(crate) fn has_unstored(&self) -> bool {
        self.unstored.is_some()
    }

    /// Returns a write of the changes that no acknowledgement stores. It must be finished before the next one begins.
    pub(crate) fn begin_store(&mut self) -> Option<StateUpdate> {
        let offsets = self.unstored.take()?;
        self.is_storing = true;
        Some(self.update_with(self.batches_within(offsets)))
    }

    /// Ends the write of [`InFlightRecords::begin_store`]. The next one repeats it if it has failed.
    pub(crate) fn finish_store(&mut self, update: &StateUpdate, is_stored: bool) {
        self.is_storing = false;
        if !is_stored {
            let end = update.batches.last().map_or(update.start_offset, |last| last.last_offset + 1);
            return self.mark_unstored(update.start_offset..end);
        }
        for batch in update.batches.iter().filter(|batch| batch.state == DeliveryState::Archiving) {
            self.ranges.update(batch.first_offset..batch.last_offset + 1, |_, state| match state.phase {
                Phase::Archiving { is_rejected, .. } => {
                    Some(state.with_phase(Phase::Archiving { is_rejected, is_stored: true }))
                }
                _ => None,
            });
        }
    }

    pub(super) fn update_with(&self, batches: Vec<StateBatch>) -> StateUpdate {
        let complete = i32::try_from(self.counts().complete + self.counts().completing).unwrap_or(i32::MAX);
        StateUpdate::new(self.state_epoch, self.leader_epoch, self.start, complete, batches)
    }

    fn batches_within(&self, offsets: Range<i64>) -> Vec<StateBatch> {
        let mut batches = Vec::new();
        for (part, RecordState { phase, delivery_count, .. }) in self.ranges.within(offsets) {
            let (state, delivery_count) = match phase {
                Phase::Available => (DeliveryState::Available, *delivery_count),
                // A delivery counts once it has ended.
                Phase::Acquired(_) | Phase::Writing { .. } => (DeliveryState::Available, delivery_count - 1),
                Phase::Archiving { .. } => (DeliveryState::Archiving, *delivery_count),
                Phase::Complete(state) => (*state, *delivery_count),
            };
            if state != DeliveryState::Available || delivery_count > 0 {
                push_batch(&mut batches, &part, state, delivery_count);
            }
        }
        batches
    }
}

/// Appends a batch, or extends the last one.
pub(super) fn push_batch(
    batches: &mut Vec<StateBatch>,
    offsets: &Range<i64>,
    state: DeliveryState,
    count: i16,
) {
    match batches.last_mut() {
        Some(last)
            if (last.last_offset + 1, last.state, last.delivery_count) == (offsets.start, state, count) =>
        {
            last.last_offset = offsets.end - 1;
        }
        _ => batches.push(StateBatch::new(offsets.start, offsets.end - 1, state, count)),
    }
}
