//! Timeouts of a shard, sorted by time.

use std::collections::BTreeSet;

use quorate_consensus::runtime::Moment;

/// The timeouts of a shard. A timeout is never cancelled: its handler compares the time with the deadline that it stands
/// for, and ignores a timeout that was replaced by a later one.
#[derive(Debug)]
pub(super) struct Timers<T>(BTreeSet<(Moment, T)>);

impl<T: Ord> Default for Timers<T> {
    fn default() -> Self {
        Self(BTreeSet::new())
    }
}

impl<T: Ord> Timers<T> {
    pub(super) fn schedule(&mut self, at: Moment, timeout: T) {
        self.0.insert((at, timeout));
    }

    pub(super) fn next(&self) -> Option<Moment> {
        self.0.first().map(|(at, _)| *at)
    }

    /// Removes the earliest timeout, if it has passed.
    pub(super) fn pop(&mut self, now: Moment) -> Option<(Moment, T)> {
        if self.next()? > now {
            return None;
        }
        self.0.pop_first()
    }
}
