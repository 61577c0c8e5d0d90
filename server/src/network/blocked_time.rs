//! The time in which a limit keeps a listener from accepting connections.

use std::time::Duration;

use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, Moment};

#[derive(Debug)]
pub(crate) struct BlockedTime {
    clock: Clock,
    /// The sum of the completed waits, and the start of the current one.
    waits: Mutex<(Duration, Option<Moment>)>,
}

/// A wait that ends when this is dropped.
pub(super) struct Blocked<'a>(&'a BlockedTime);

impl BlockedTime {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, waits: Mutex::default() }
    }

    /// Includes the current wait, which may never end.
    pub(crate) fn total(&self) -> Duration {
        self.sum(&self.waits.lock())
    }

    /// A listener has one acceptor, so waits do not overlap.
    pub(super) fn begin(&self) -> Blocked<'_> {
        self.waits.lock().1 = Some(self.clock.now());
        Blocked(self)
    }

    fn sum(&self, (completed, current): &(Duration, Option<Moment>)) -> Duration {
        *completed + current.map_or(Duration::ZERO, |start| self.clock.now().since(start))
    }
}

impl Drop for Blocked<'_> {
    fn drop(&mut self) {
        let mut waits = self.0.waits.lock();
        *waits = (self.0.sum(&waits), None);
    }
}
