//! The transactions that limit the last stable offset: open ones, and decided ones whose marker a failover may still lose.

use std::collections::{BTreeMap, VecDeque};

use crate::{
    ids::{Offset, ProducerId},
    runtime::Moment,
};

/// Limits the decided transactions to 64 KiB. Further ones are merged, which only delays the last stable offset.
const DECIDED_MAX: usize = 4096;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::log) struct UnstableTransactions {
    /// By first offset, with the time of the first [`Self::date`] call after it.
    open: BTreeMap<(Offset, ProducerId), Option<Moment>>,
    /// Ascending in both fields: a transaction that lies within another one has no effect.
    decided: VecDeque<Decided>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Decided {
    first: Offset,
    marker: Offset,
}

impl UnstableTransactions {
    pub(in crate::log) fn begin(&mut self, producer: ProducerId, first: Offset) {
        self.open.insert((first, producer), None);
    }

    pub(in crate::log) fn end(&mut self, producer: ProducerId, first: Offset, marker: Offset) {
        self.open.remove(&(first, producer));
        self.decided.truncate(self.decided.partition_point(|earlier| earlier.first < first));
        let is_full = self.decided.len() >= DECIDED_MAX;
        match self.decided.back_mut().filter(|_| is_full) {
            Some(last) => last.marker = marker,
            None => self.decided.push_back(Decided { first, marker }),
        }
    }

    /// First offset, producer and start time of the open transactions, oldest first.
    pub(in crate::log) fn open(&self) -> impl ExactSizeIterator<Item = (Offset, ProducerId, Option<Moment>)> {
        self.open.iter().map(|((first, producer), since)| (*first, *producer, *since))
    }

    pub(in crate::log) fn first_open(&self) -> Option<Offset> {
        self.open.first_key_value().map(|((first, _), _)| *first)
    }

    pub(in crate::log) fn last_stable(&self, high_watermark: Offset) -> Offset {
        let decided = self.decided.get(self.count_stable(high_watermark)).map(|decided| decided.first);
        decided.into_iter().chain(self.first_open()).fold(high_watermark, Offset::min)
    }

    /// Sets the start time of the transactions that have begun since the last call.
    pub(in crate::log) fn date(&mut self, now: Moment) {
        self.open.values_mut().rev().take_while(|since| since.is_none()).for_each(|since| *since = Some(now));
    }

    /// Removes the transactions whose marker is replicated.
    pub(in crate::log) fn remove_stable(&mut self, high_watermark: Offset) {
        self.decided.drain(..self.count_stable(high_watermark));
    }

    /// Takes the decided transactions, which a producer snapshot lacks, from a replay of the batches before it.
    pub(in crate::log) fn restore_decided(&mut self, replayed: Self) {
        self.decided = replayed.decided;
    }

    /// Keeps the whole log unstable while the high watermark is below `end`, because the markers below were not replayed.
    pub(in crate::log) fn hold_below(&mut self, end: Offset) {
        self.remove_stable(end);
        self.decided.push_front(Decided { first: Offset(0), marker: end.plus(-1) });
    }

    fn count_stable(&self, high_watermark: Offset) -> usize {
        self.decided.partition_point(|decided| decided.marker < high_watermark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_beyond_the_limit_are_stable_later_and_never_earlier() {
        let mut unstable = UnstableTransactions::default();
        let end = 4 * DECIDED_MAX as i64;
        for first in (0..end).step_by(2).map(Offset) {
            unstable.begin(ProducerId(1), first);
            unstable.end(ProducerId(1), first, first.plus(1));
        }
        assert_eq!(unstable.decided.len(), DECIDED_MAX);
        for high_watermark in 0..end {
            let expected = (high_watermark / 2 * 2).min(end / 2 - 2);
            assert_eq!(unstable.last_stable(Offset(high_watermark)), Offset(expected));
        }
        unstable.remove_stable(Offset(end));
        assert_eq!(unstable, UnstableTransactions::default());
    }
}
