//! The map of disjoint offset ranges. Adjacent ranges with equal states are merged.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use quorate_protocol::share::DeliveryState;

use crate::runtime::Moment;

/// The owner of locks. The same member id of another principal is another member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member(Arc<(Box<str>, Box<str>)>);

impl Member {
    pub(crate) fn new(id: &str, principal: &str) -> Self {
        Self(Arc::new((id.into(), principal.into())))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) member: Member,
    pub(super) deadline: Moment,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Available,
    Acquired(Lock),
    /// An acknowledgement waits for its write. The lock returns if that fails.
    Writing {
        lock: Lock,
        next: DeliveryState,
        is_rejected: bool,
    },
    /// The dead letter is produced once this state is stored.
    Archiving {
        is_rejected: bool,
        is_stored: bool,
    },
    Complete(DeliveryState),
}

/// The state of each record in a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordState {
    pub(super) phase: Phase,
    pub(super) delivery_count: i16,
    /// The offsets that were first delivered together, which set the size of redeliveries. Empty once no delivery follows.
    pub(super) delivery: Range<i64>,
}

impl RecordState {
    pub(super) fn with_phase(&self, phase: Phase) -> Self {
        let is_final = matches!(phase, Phase::Archiving { .. } | Phase::Complete(_));
        let delivery = if is_final { 0..0 } else { self.delivery.clone() };
        Self { phase, delivery_count: self.delivery_count, delivery }
    }
}

/// The number of offsets in each phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) available: i64,
    pub(crate) acquired: i64,
    /// Being written, and not complete afterwards.
    pub(crate) returning: i64,
    /// Being written, and complete afterwards.
    pub(crate) completing: i64,
    pub(crate) archiving: i64,
    pub(crate) complete: i64,
}

impl Counts {
    /// The records that may be delivered again. They count against the lock limit.
    pub(crate) fn deliverable(self) -> i64 {
        self.available + self.acquired + self.returning
    }

    pub(crate) fn unfinished(self) -> i64 {
        self.deliverable() + self.archiving
    }

    fn of(&mut self, phase: &Phase) -> &mut i64 {
        match phase {
            Phase::Available => &mut self.available,
            Phase::Acquired(_) => &mut self.acquired,
            Phase::Writing { next, .. } if next.is_complete() => &mut self.completing,
            Phase::Writing { .. } => &mut self.returning,
            Phase::Archiving { .. } => &mut self.archiving,
            Phase::Complete(_) => &mut self.complete,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Ranges {
    /// The end and the state of each range, by its first offset.
    by_start: BTreeMap<i64, (i64, RecordState)>,
    counts: Counts,
}

impl Ranges {
    pub(super) fn len(&self) -> usize {
        self.by_start.len()
    }

    pub(super) fn counts(&self) -> Counts {
        self.counts
    }

    /// The offset after the last range.
    pub(super) fn end(&self) -> Option<i64> {
        self.by_start.last_key_value().map(|(_, (end, _))| *end)
    }

    /// Returns the parts of the ranges that are within `offsets`.
    pub(super) fn within(&self, offsets: Range<i64>) -> impl Iterator<Item = (Range<i64>, &RecordState)> {
        let Range { start, end } = offsets;
        let first = self.by_start.range(..=start).next_back().map_or(start, |(first, _)| *first);
        let ranges = self.by_start.range(first..).take_while(move |(first, _)| **first < end);
        ranges
            .map(move |(first, (own_end, state))| (start.max(*first)..end.min(*own_end), state))
            .filter(|(part, _)| !part.is_empty())
    }

    /// Returns the state of an offset, and the end of its range or hole. The hole after the last range ends at `i64::MAX`.
    pub(super) fn at(&self, offset: i64) -> (Option<&RecordState>, i64) {
        match self.within(offset..i64::MAX).next() {
            Some((part, state)) if part.start == offset => (Some(state), part.end),
            Some((next, _)) => (None, next.start),
            None => (None, i64::MAX),
        }
    }

    pub(super) fn set(&mut self, offsets: Range<i64>, state: RecordState) {
        if offsets.is_empty() {
            return;
        }
        self.remove(offsets.clone());
        let Range { mut start, mut end } = offsets;
        if let Some((first, (before_end, before))) = self.by_start.range(..start).next_back()
            && *before_end == start
            && *before == state
        {
            start = *first;
            self.take(start);
        }
        if self.by_start.get(&end).is_some_and(|(_, after)| *after == state) {
            end = self.take(end).map_or(end, |(after_end, _)| after_end);
        }
        self.insert(start..end, state);
    }

    /// Gives each range within `offsets` the state that `change` returns for it, if any.
    pub(super) fn update(
        &mut self,
        offsets: Range<i64>,
        mut change: impl FnMut(&Range<i64>, &RecordState) -> Option<RecordState>,
    ) {
        let changes: Vec<_> =
            self.within(offsets).filter_map(|(part, state)| Some((change(&part, state)?, part))).collect();
        changes.into_iter().for_each(|(state, part)| self.set(part, state));
    }

    pub(super) fn remove(&mut self, offsets: Range<i64>) {
        while let Some((first, (end, _))) = self.by_start.range(..offsets.end).next_back()
            && *end > offsets.start
        {
            let first = *first;
            let Some((end, state)) = self.take(first) else { break };
            self.insert(first..offsets.start, state.clone());
            self.insert(offsets.end..end, state);
        }
        // An emptied tree keeps its root, which is larger than the rest of an idle share-partition.
        if self.by_start.is_empty() {
            self.by_start = BTreeMap::new();
        }
    }

    fn insert(&mut self, offsets: Range<i64>, state: RecordState) {
        if !offsets.is_empty() {
            *self.counts.of(&state.phase) += offsets.end - offsets.start;
            self.by_start.insert(offsets.start, (offsets.end, state));
        }
    }

    fn take(&mut self, first: i64) -> Option<(i64, RecordState)> {
        let (end, state) = self.by_start.remove(&first)?;
        *self.counts.of(&state.phase) -= end - first;
        Some((end, state))
    }
}
