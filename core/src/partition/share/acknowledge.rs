//! Acknowledgements. Those of one request for a partition succeed or fail together.

use std::ops::Range;

use quorate_protocol::{
    bodies::share_fetch_request::AcknowledgementBatch,
    errors::ErrorCode,
    share::{DeliveryState, StateBatch, StateUpdate},
};

use super::{
    in_flight::{InFlightRecords, ShareRules, phase_of},
    ranges::{Member, Phase},
    stored::push_batch,
};
use crate::runtime::Moment;

/// The types of acknowledgements, with their numbers in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    /// Starts the lock again (KIP-1222).
    Renew = 4,
}

impl AcknowledgeType {
    pub(crate) const ALL: [Self; 5] = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Gap => "gap",
            Self::Accept => "accept",
            Self::Release => "release",
            Self::Reject => "reject",
            Self::Renew => "renew",
        }
    }

    fn find(number: i8) -> Option<Self> {
        Self::ALL.get(usize::try_from(number).ok()?).copied()
    }
}

/// The failure of a partition's acknowledgements, with Kafka's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AcknowledgeError {
    pub(crate) code: ErrorCode,
    pub(crate) message: Option<&'static str>,
}

impl AcknowledgeError {
    pub(crate) const NOT_FOUND: Self =
        Self::of_state("Batch record not found. The request batch offsets are not found in the cache.");
    const FIRST_IS_PAST: Self =
        Self::of_request("Batch record not found. The first offset in request is past acquired records.");
    const LAST_IS_PAST: Self =
        Self::of_request("Batch record not found. The last offset in request is past acquired records.");
    const BATCH_NOT_ACQUIRED: Self =
        Self::of_state("The batch cannot be acknowledged. The batch is not in the acquired state.");
    const OFFSET_NOT_ACQUIRED: Self =
        Self::of_state("The offset cannot be acknowledged. The offset is not acquired.");
    const FOREIGN_BATCH: Self = Self::of_state("Member is not the owner of batch record");
    const FOREIGN_OFFSET: Self = Self::of_state("Member is not the owner of offset");
    const RENEW_DISABLED: Self = Self::of_state("Renewing acquisition locks is not enabled for the group.");

    const fn of_state(message: &'static str) -> Self {
        Self { code: ErrorCode::INVALID_RECORD_STATE, message: Some(message) }
    }

    const fn of_request(message: &'static str) -> Self {
        Self { code: ErrorCode::INVALID_REQUEST, message: Some(message) }
    }
}

impl From<ErrorCode> for AcknowledgeError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}

/// Acknowledgements that have passed their checks.
#[derive(Debug)]
pub(crate) struct Acknowledged {
    /// The write that the response waits for. [`InFlightRecords::finish_write`] ends it.
    pub(crate) update: Option<StateUpdate>,
    /// The number of records of each of [`AcknowledgeType::ALL`].
    pub(crate) by_type: [u64; AcknowledgeType::ALL.len()],
}

/// Returns whether the ranges ascend, and each has one known type, or one for each offset.
pub(crate) fn is_well_formed(batches: &[AcknowledgementBatch], may_renew: bool) -> bool {
    let is_known = |number: &i8| {
        AcknowledgeType::find(*number).is_some_and(|kind| may_renew || kind != AcknowledgeType::Renew)
    };
    let ends_before = std::iter::once(-1).chain(batches.iter().map(|batch| batch.last_offset));
    batches.iter().zip(ends_before).all(|(batch, end_before)| {
        let (first, last, types) = (batch.first_offset, batch.last_offset, &batch.acknowledge_types);
        let has_types = types.len() == 1 || last.abs_diff(first).checked_add(1) == Some(types.len() as u64);
        end_before <= first && first <= last && has_types && types.iter().all(is_known)
    })
}

impl InFlightRecords {
    /// Begins well-formed acknowledgements. Offsets that are complete and below the start offset, or deleted, are ignored.
    pub(crate) fn acknowledge(
        &mut self,
        member: &Member,
        batches: &[AcknowledgementBatch],
        rules: &ShareRules,
        now: Moment,
    ) -> Result<Acknowledged, AcknowledgeError> {
        let floor = self.start.max(self.log_start);
        let runs = self.check(member, batches, floor, rules)?;
        let (mut written, mut by_type) = (Vec::new(), [0; AcknowledgeType::ALL.len()]);
        for (offsets, kind) in runs {
            if let Some(records) = by_type.get_mut(kind as usize) {
                *records += offsets.end.abs_diff(offsets.start);
            }
            let renewed = (kind == AcknowledgeType::Renew).then(|| self.new_lock(member, rules, now));
            self.ranges.update(offsets, |part, state| {
                let Phase::Acquired(lock) = &state.phase else { return None };
                let next = match kind {
                    AcknowledgeType::Renew => {
                        return Some(state.with_phase(Phase::Acquired(renewed.clone()?)));
                    }
                    AcknowledgeType::Gap => DeliveryState::Archived,
                    AcknowledgeType::Accept => DeliveryState::Acknowledged,
                    AcknowledgeType::Release => rules.after_release(state.delivery_count),
                    AcknowledgeType::Reject => rules.after_reject(),
                };
                push_batch(&mut written, part, next, state.delivery_count);
                let is_rejected = kind == AcknowledgeType::Reject;
                Some(state.with_phase(Phase::Writing { lock: lock.clone(), next, is_rejected }))
            });
        }
        // Another leader would deliver the ignored records again, unless the start offset is stored.
        let confirms_unstored = (self.has_unstored() || self.is_storing)
            && batches.first().is_some_and(|first| first.first_offset < floor);
        let update = (!written.is_empty() || confirms_unstored).then(|| self.update_with(written));
        Ok(Acknowledged { update, by_type })
    }

    /// Completes the acknowledgements of a write. If it has failed, the member has its locks again until their deadlines.
    pub(crate) fn finish_write(&mut self, batches: &[StateBatch], is_stored: bool) {
        let mut deadlines = Vec::new();
        for batch in batches {
            self.ranges.update(batch.first_offset..batch.last_offset + 1, |_, state| {
                let Phase::Writing { lock, next, is_rejected } = &state.phase else { return None };
                if is_stored {
                    return Some(state.with_phase(phase_of(*next, *is_rejected, true)));
                }
                deadlines.push(lock.deadline);
                Some(state.with_phase(Phase::Acquired(lock.clone())))
            });
        }
        deadlines.into_iter().for_each(|deadline| self.watch_deadline(deadline));
        self.settle();
    }

    /// Returns the offsets from `floor` on with their types, if the member has locks on all.
    fn check(
        &self,
        member: &Member,
        batches: &[AcknowledgementBatch],
        floor: i64,
        rules: &ShareRules,
    ) -> Result<Vec<(Range<i64>, AcknowledgeType)>, AcknowledgeError> {
        let mut runs: Vec<(Range<i64>, AcknowledgeType)> = Vec::new();
        for batch in batches.iter().filter(|batch| batch.last_offset >= floor) {
            let first = batch.first_offset.max(floor);
            self.check_bounds(first, batch.last_offset)?;
            // A range may begin with the last offset of the one before.
            if runs.last().is_some_and(|(before, kind)| first < before.end && *kind != AcknowledgeType::Renew)
            {
                return Err(AcknowledgeError::OFFSET_NOT_ACQUIRED);
            }
            self.check_locks(member, first..batch.last_offset + 1)?;
            let types = &batch.acknowledge_types;
            let ignored = if types.len() == 1 { 0 } else { first.abs_diff(batch.first_offset) as usize };
            let mut start = first;
            for same in types.get(ignored..).unwrap_or_default().chunk_by(PartialEq::eq) {
                let kind = same.first().and_then(|number| AcknowledgeType::find(*number));
                let kind = kind.ok_or(ErrorCode::INVALID_REQUEST)?;
                if kind == AcknowledgeType::Renew && !rules.may_renew {
                    return Err(AcknowledgeError::RENEW_DISABLED);
                }
                let end = if types.len() == 1 { batch.last_offset + 1 } else { start + same.len() as i64 };
                runs.push((start..end, kind));
                start = end;
            }
        }
        Ok(runs)
    }

    fn check_bounds(&self, first: i64, last: i64) -> Result<(), AcknowledgeError> {
        if self.ranges.within(self.start..first.saturating_add(1)).next().is_none() {
            return Err(AcknowledgeError::NOT_FOUND);
        }
        if self.ranges.at(last).0.is_some() {
            return Ok(());
        }
        let has_states = self.ranges.within(first..last).next().is_some();
        Err(if has_states { AcknowledgeError::LAST_IS_PAST } else { AcknowledgeError::FIRST_IS_PAST })
    }

    fn check_locks(&self, member: &Member, offsets: Range<i64>) -> Result<(), AcknowledgeError> {
        let mut at = offsets.start;
        while at < offsets.end {
            let (Some(state), end) = self.ranges.at(at) else {
                return Err(AcknowledgeError::BATCH_NOT_ACQUIRED);
            };
            // Kafka's message depends on whether all records of a delivery have the same state.
            let is_whole = state.delivery.is_empty()
                || self.ranges.at(state.delivery.start) == (Some(state), state.delivery.end);
            match (&state.phase, is_whole) {
                (Phase::Acquired(lock), _) if lock.member == *member => at = end,
                (Phase::Acquired(_), true) => return Err(AcknowledgeError::FOREIGN_BATCH),
                (Phase::Acquired(_), false) => return Err(AcknowledgeError::FOREIGN_OFFSET),
                (_, true) => return Err(AcknowledgeError::BATCH_NOT_ACQUIRED),
                (_, false) => return Err(AcknowledgeError::OFFSET_NOT_ACQUIRED),
            }
        }
        Ok(())
    }
}
