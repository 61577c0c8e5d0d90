//! The records from the start offset on, and the changes that need no member: timeouts, retention and dead letters.

use std::{ops::Range, time::Duration};

use quorate_protocol::share::DeliveryState;

use super::ranges::{Counts, Lock, Member, Phase, Ranges, RecordState};
use crate::{ids::LeaderEpoch, runtime::Moment};

/// The configs of a share group that its delivery depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShareRules {
    pub(crate) lock_duration: Duration,
    pub(crate) delivery_count_limit: i16,
    pub(crate) record_locks_max: i64,
    pub(crate) may_renew: bool,
    pub(crate) has_dead_letters: bool,
}

impl ShareRules {
    /// Returns the state of a record whose lock ends without an acknowledgement, or with a release.
    pub(super) fn after_release(&self, delivery_count: i16) -> DeliveryState {
        if delivery_count < self.delivery_count_limit {
            DeliveryState::Available
        } else {
            self.after_reject()
        }
    }

    pub(super) fn after_reject(&self) -> DeliveryState {
        if self.has_dead_letters { DeliveryState::Archiving } else { DeliveryState::Archived }
    }
}

/// Records that wait for their dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ArchivingRange {
    pub(crate) offsets: Range<i64>,
    pub(crate) delivery_count: i16,
    /// False if the records have reached the delivery count limit.
    pub(crate) is_rejected: bool,
}

/// The state of a share-partition in one leader epoch.
#[derive(Debug)]
pub(crate) struct InFlightRecords {
    pub(super) state_epoch: i32,
    pub(super) leader_epoch: LeaderEpoch,
    /// All records below it are complete.
    pub(super) start: i64,
    /// Above `start` only while deleted records wait for a write or for their dead letters.
    pub(super) log_start: i64,
    pub(super) ranges: Ranges,
    /// No lock ends before it.
    pub(super) next_deadline: Option<Moment>,
    /// Includes all offsets with changes that no write has begun to store.
    pub(super) unstored: Option<Range<i64>>,
    /// True between [`InFlightRecords::begin_store`] and its end.
    pub(super) is_storing: bool,
}

impl InFlightRecords {
    pub(crate) fn counts(&self) -> Counts {
        self.ranges.counts()
    }

    /// The offset after the last one with a state.
    pub(super) fn end(&self) -> i64 {
        self.ranges.end().unwrap_or(self.start)
    }

    /// The time of the next call of [`InFlightRecords::expire`]; `None` without locks.
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        let Counts { acquired, returning, completing, .. } = self.counts();
        self.next_deadline.filter(|_| acquired + returning + completing > 0)
    }

    /// Ends the locks that have expired. Returns the number of their records.
    pub(crate) fn expire(&mut self, rules: &ShareRules, now: Moment) -> u64 {
        if self.next_deadline.is_none_or(|deadline| deadline > now) {
            return 0;
        }
        let expired = self.unlock(rules, |lock| lock.deadline <= now);
        let deadlines =
            self.ranges.within(self.start..i64::MAX).filter_map(|(_, state)| match &state.phase {
                Phase::Acquired(lock) => Some(lock.deadline),
                _ => None,
            });
        self.next_deadline = deadlines.min();
        expired
    }

    /// Ends the locks of a member whose session has ended.
    pub(crate) fn release(&mut self, member: &Member, rules: &ShareRules) {
        self.unlock(rules, |lock| lock.member == *member);
        self.ranges.update(self.start..i64::MAX, |_, state| match &state.phase {
            // The lock has expired if the write fails.
            Phase::Writing { lock, next, is_rejected } if lock.member == *member => {
                let lock = Lock { deadline: Moment::default(), ..lock.clone() };
                Some(state.with_phase(Phase::Writing { lock, next: *next, is_rejected: *is_rejected }))
            }
            _ => None,
        });
    }

    /// Archives the records that retention or DeleteRecords has removed, without dead letters.
    pub(crate) fn follow_log_start(&mut self, log_start: i64) {
        if log_start > self.log_start {
            self.log_start = log_start;
            self.settle();
        }
    }

    /// Returns the lowest records whose dead letters are due, at most `records_max`.
    pub(crate) fn dead_letters(&self, records_max: i64) -> Vec<ArchivingRange> {
        let (mut due, mut left) = (Vec::new(), records_max.min(self.counts().archiving));
        for (offsets, state) in self.ranges.within(self.start..i64::MAX) {
            if left == 0 {
                break;
            }
            if let Phase::Archiving { is_rejected, is_stored: true } = state.phase {
                let count = left.min(offsets.end - offsets.start);
                let offsets = offsets.start..offsets.start + count;
                due.push(ArchivingRange { offsets, delivery_count: state.delivery_count, is_rejected });
                left -= count;
            }
        }
        due
    }

    /// Archives records whose dead letters are written.
    pub(crate) fn archive(&mut self, written: &[ArchivingRange]) {
        for ArchivingRange { offsets, .. } in written {
            let archived = |_: &_, state: &RecordState| Some(state.with_phase(ARCHIVED));
            self.ranges.update(offsets.clone(), archived);
            self.mark_unstored(offsets.clone());
        }
        self.advance_start();
    }

    /// Archives the offsets that could be acquired, because they have no record for the group.
    pub(crate) fn skip(&mut self, offsets: Range<i64>) {
        self.archive_where(offsets, |phase| *phase == Phase::Available);
    }

    /// Restores the invariants after ranges have changed.
    pub(super) fn settle(&mut self) {
        self.advance_start();
        let deleted = self.start..self.log_start;
        self.archive_where(deleted, |phase| matches!(phase, Phase::Available | Phase::Acquired(_)));
    }

    pub(super) fn new_lock(&mut self, member: &Member, rules: &ShareRules, now: Moment) -> Lock {
        let lock = Lock { member: member.clone(), deadline: now.plus(rules.lock_duration) };
        self.watch_deadline(lock.deadline);
        lock
    }

    pub(super) fn watch_deadline(&mut self, deadline: Moment) {
        self.next_deadline = Some(self.next_deadline.map_or(deadline, |next| next.min(deadline)));
    }

    pub(super) fn mark_unstored(&mut self, offsets: Range<i64>) {
        let before = self.unstored.take().unwrap_or_else(|| offsets.clone());
        self.unstored = Some(before.start.min(offsets.start)..before.end.max(offsets.end));
    }

    /// Returns the number of records whose locks it has ended.
    fn unlock(&mut self, rules: &ShareRules, ends: impl Fn(&Lock) -> bool) -> u64 {
        let mut unlocked = Vec::new();
        self.ranges.update(self.start..i64::MAX, |offsets, state| {
            matches!(&state.phase, Phase::Acquired(lock) if ends(lock)).then(|| {
                unlocked.push(offsets.clone());
                state.with_phase(phase_of(rules.after_release(state.delivery_count), false, false))
            })
        });
        unlocked.iter().for_each(|offsets| self.mark_unstored(offsets.clone()));
        self.advance_start();
        unlocked.iter().map(|offsets| offsets.end.abs_diff(offsets.start)).sum()
    }

    /// Archives the holes within `offsets`, and the ranges in a selected phase.
    fn archive_where(&mut self, offsets: Range<i64>, is_selected: impl Fn(&Phase) -> bool) {
        let mut at = offsets.start.max(self.start);
        while at < offsets.end {
            let (state, end) = self.ranges.at(at);
            let part = at..end.min(offsets.end);
            at = part.end;
            if state.is_none_or(|state| is_selected(&state.phase)) {
                let delivery_count = state.map_or(0, |state| state.delivery_count);
                self.ranges
                    .set(part.clone(), RecordState { phase: ARCHIVED, delivery_count, delivery: 0..0 });
                self.mark_unstored(part);
            }
        }
        self.advance_start();
    }

    fn advance_start(&mut self) {
        while let (Some(RecordState { phase: Phase::Complete(_), .. }), end) = self.ranges.at(self.start) {
            self.ranges.remove(self.start..end);
            self.start = end;
        }
    }
}

const ARCHIVED: Phase = Phase::Complete(DeliveryState::Archived);

pub(super) fn phase_of(state: DeliveryState, is_rejected: bool, is_stored: bool) -> Phase {
    match state {
        DeliveryState::Archiving => Phase::Archiving { is_rejected, is_stored },
        state if state.is_complete() => Phase::Complete(state),
        _ => Phase::Available,
    }
}
