//! The traffic of an observer, for metrics.

use std::sync::Weak;

use parking_lot::Mutex;

/// The requests for entries and snapshots since the start of an observer.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ObserverTraffic {
    /// The number of sent requests.
    pub requests: u64,
    /// The size of their bodies.
    pub sent_bytes: u64,
    /// The number of received responses.
    pub responses: u64,
    /// The size of their bodies.
    pub received_bytes: u64,
}

/// Reads the traffic of an observer.
#[derive(Clone, Debug)]
pub struct ObserverMonitor(pub(super) Weak<Mutex<ObserverTraffic>>);

impl ObserverMonitor {
    /// Returns `None` after the observer was dropped.
    #[must_use]
    pub fn read(&self) -> Option<ObserverTraffic> {
        self.0.upgrade().map(|traffic| *traffic.lock())
    }
}
