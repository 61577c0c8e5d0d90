//! The acquisition of records. It has two steps, so that the log is read without a lock: one selects the offsets to read, the
//! other locks those in the batches that are still available.

use std::ops::Range;

use quorate_protocol::share::RANGES_MAX;

use super::{
    in_flight::{InFlightRecords, ShareRules},
    ranges::{Lock, Member, Phase, RecordState},
};
use crate::runtime::Moment;

/// Limits the records that are deliverable or being written, even within one batch: the acknowledgement of each may add a range.
const INCOMPLETE_MAX: i64 = RANGES_MAX as i64;

/// Limits the offsets that one read passes between those that it acquires.
const PASSED_OFFSETS_MAX: i64 = 2_000;

/// A consumer's `share.acquire.mode` (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcquireMode {
    /// Exceeds the requested number of records to the end of a batch.
    BatchOptimized,
    RecordLimit,
}

/// The records that a member requests from one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) mode: AcquireMode,
    pub(crate) records_max: i64,
    /// New ranges are split at the first batch after this many records.
    pub(crate) batch_size: i64,
}

/// A batch in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogBatch {
    pub(crate) offsets: Range<i64>,
    /// The batch is a transaction marker, or is aborted and the group reads committed records.
    pub(crate) is_skipped: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AcquiredRange {
    pub(crate) offsets: Range<i64>,
    pub(crate) delivery_count: i16,
}

/// An acquisition in progress.
struct Acquisition<'a> {
    demand: Demand,
    rules: &'a ShareRules,
    lock: Lock,
    /// The next offset to consider.
    at: i64,
    acquired: Vec<AcquiredRange>,
    records: i64,
    /// The first delivery of the last acquired records.
    delivery: Range<i64>,
    /// The limit of `records` in a throttled redelivery.
    throttled_max: Option<i64>,
}

impl InFlightRecords {
    /// Returns the offsets to read for an acquisition, which may be beyond the end of the log. `None` if no record is available
    /// and a limit excludes new ones.
    pub(crate) fn next_offsets(&self, demand: Demand, rules: &ShareRules) -> Option<Range<i64>> {
        let (counts, end) = (self.counts(), self.end());
        let has_holes = counts.unfinished() + counts.completing + counts.complete < end - self.start;
        let mut at = if counts.available > 0 || has_holes { self.start } else { end };
        let (mut offsets, mut left) = (None::<Range<i64>>, demand.records_max);
        while left > 0 && offsets.as_ref().is_none_or(|offsets| at - offsets.end <= PASSED_OFFSETS_MAX) {
            let (state, part_end) = self.ranges.at(at);
            let count = match state {
                None if at >= end => left.min(self.room(rules)),
                None => left.min(part_end - at),
                Some(state) if state.phase == Phase::Available => left.min(part_end - at),
                Some(_) => 0,
            };
            if count > 0 {
                let whole = state.filter(|_| demand.mode == AcquireMode::BatchOptimized);
                let until = whole.map_or(at.saturating_add(count), |state| state.delivery.end);
                offsets = Some(offsets.map_or(at..until, |before| before.start..before.end.max(until)));
                left -= count;
            }
            if at >= end {
                break;
            }
            at = part_end;
        }
        offsets
    }

    /// Locks the lowest available records. `batches` are consecutive ones of the log, and no other has offsets between `from` and
    /// their end.
    pub(crate) fn acquire(
        &mut self,
        (member, demand): (&Member, Demand),
        (from, batches): (i64, &[LogBatch]),
        rules: &ShareRules,
        now: Moment,
    ) -> Vec<AcquiredRange> {
        let mut acquisition = Acquisition {
            demand,
            rules,
            lock: self.new_lock(member, rules, now),
            at: from,
            acquired: Vec::new(),
            records: 0,
            delivery: 0..0,
            throttled_max: None,
        };
        for run in batches.chunk_by(|a, b| a.is_skipped == b.is_skipped) {
            if !self.acquire_in(run, &mut acquisition) {
                break;
            }
        }
        acquisition.acquired
    }

    /// Reverts the acquisition of records that no response contains.
    pub(crate) fn revert(&mut self, member: &Member, acquired: &[AcquiredRange]) {
        for AcquiredRange { offsets, delivery_count } in acquired {
            self.ranges.update(offsets.clone(), |_, state| {
                let is_own = matches!(&state.phase, Phase::Acquired(lock) if lock.member == *member);
                (is_own && state.delivery_count == *delivery_count).then(|| RecordState {
                    delivery_count: delivery_count - 1,
                    ..state.with_phase(Phase::Available)
                })
            });
        }
    }

    /// The number of offsets after the last range that the limits admit.
    fn room(&self, rules: &ShareRules) -> i64 {
        let by_locks = rules.record_locks_max - self.counts().deliverable();
        if self.ranges.len() < RANGES_MAX { by_locks.min(self.incomplete_room()).max(0) } else { 0 }
    }

    fn incomplete_room(&self) -> i64 {
        INCOMPLETE_MAX - self.counts().deliverable() - self.counts().completing
    }

    /// Acquires from batches that are all skipped, or of which none is. Returns whether it has reached their end.
    fn acquire_in(&mut self, batches: &[LogBatch], acquisition: &mut Acquisition<'_>) -> bool {
        loop {
            let at = acquisition.at.max(self.start);
            let rest = batches.get(batches.partition_point(|batch| batch.offsets.end <= at)..);
            let Some(rest @ [next, ..]) = rest else { return true };
            let (state, part_end) = self.ranges.at(at);
            let end = part_end.min(rest.last().map_or(at, |last| last.offsets.end));
            let is_new = part_end == i64::MAX;
            let wanted = acquisition.demand.records_max - acquisition.records;
            let wanted = if is_new { wanted.min(self.room(acquisition.rules)) } else { wanted };
            match state.cloned() {
                Some(state) if state.phase != Phase::Available => acquisition.at = end,
                None if wanted <= 0 => return false,
                _ if next.is_skipped => self.skip(at..end),
                // Members acknowledge the gaps between records. A response must not consist of a gap alone.
                _ if at < next.offsets.start && acquisition.records == 0 => {
                    self.skip(at..end.min(next.offsets.start));
                }
                None => {
                    let room = if is_new { self.incomplete_room() } else { INCOMPLETE_MAX };
                    self.add_deliveries(
                        at..end.min(at.saturating_add(room)),
                        wanted,
                        rest,
                        acquisition.demand,
                    );
                }
                Some(state) => {
                    let Some(acquired) = acquisition.take(at..end, &state) else { return false };
                    let locked = state.with_phase(Phase::Acquired(acquisition.lock.clone()));
                    self.ranges.set(
                        acquired.offsets,
                        RecordState { delivery_count: acquired.delivery_count, ..locked },
                    );
                }
            }
        }
    }

    /// Makes `wanted` offsets of a hole available, and the rest of the batch of the last one.
    fn add_deliveries(&mut self, hole: Range<i64>, wanted: i64, batches: &[LogBatch], demand: Demand) {
        let last = hole.start.saturating_add(wanted - 1);
        let of_last = batches.iter().find(|batch| batch.offsets.contains(&last));
        let end = of_last.map_or(last.saturating_add(1), |batch| batch.offsets.end).min(hole.end);
        let splits = batches.iter().map(|batch| batch.offsets.start).take_while(|base| *base < end);
        let mut start = hole.start;
        for split in splits.filter(|_| demand.mode == AcquireMode::BatchOptimized).chain([end]) {
            if split == end || split - start >= demand.batch_size.max(1) {
                let state =
                    RecordState { phase: Phase::Available, delivery_count: 0, delivery: start..split };
                self.ranges.set(start..split, state);
                start = split;
            }
        }
    }
}

impl Acquisition<'_> {
    /// Takes available records from the start of `offsets`; `None` if the acquisition ends before them.
    fn take(&mut self, offsets: Range<i64>, state: &RecordState) -> Option<AcquiredRange> {
        let is_same_delivery = self.records > 0 && self.delivery == state.delivery;
        let throttled_max = self.throttled_max(state);
        let may_continue = match (self.throttled_max, throttled_max) {
            _ if self.records == 0 => true,
            (Some(_), own) => is_same_delivery && own != Some(1),
            (None, Some(_)) => false,
            (None, None) => is_same_delivery || self.records < self.demand.records_max,
        };
        self.throttled_max = self.throttled_max.or(throttled_max);
        let requested_max = (self.demand.mode == AcquireMode::RecordLimit).then_some(self.demand.records_max);
        let records_max = requested_max.into_iter().chain(self.throttled_max).min().unwrap_or(INCOMPLETE_MAX);
        let count = (offsets.end - offsets.start).min(records_max - self.records);
        if !may_continue || count <= 0 {
            return None;
        }
        let (end, delivery_count) = (offsets.start + count, state.delivery_count.saturating_add(1));
        let acquired = AcquiredRange { offsets: offsets.start..end, delivery_count };
        self.acquired.push(acquired.clone());
        (self.at, self.records, self.delivery) = (end, self.records + count, state.delivery.clone());
        Some(acquired)
    }

    /// Returns the size of a redelivery after repeated failures. It halves each time, and the last attempt has one record, so
    /// that a record which crashes its consumers is archived without its neighbours.
    fn throttled_max(&self, state: &RecordState) -> Option<i64> {
        let (count, limit) = (i32::from(state.delivery_count), i32::from(self.rules.delivery_count_limit));
        let halvings = u32::try_from(count - ((limit + 1) / 2).max(2)).ok()? + 1;
        let halved = (state.delivery.end - state.delivery.start).checked_shr(halvings).unwrap_or(0);
        Some(if count + 1 >= limit { 1 } else { halved.max(1) })
    }
}
