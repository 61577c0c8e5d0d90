//! Counts the replicas that go out of service, so that the readiness check of a healthy node visits none.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Default)]
pub(crate) struct Outages {
    begun: AtomicU64,
    /// The value of `begun` before the last search without a result.
    ended: AtomicU64,
}

impl Outages {
    /// Records an outage, which every later search must find while it lasts.
    pub(super) fn record(&self) {
        self.begun.fetch_add(1, Ordering::AcqRel);
    }

    /// Runs the search for replicas that are out of service, unless there can be none.
    pub(crate) fn find<T>(&self, search: impl FnOnce() -> Vec<T>) -> Vec<T> {
        let begun = self.begun.load(Ordering::Acquire);
        let found = if self.ended.load(Ordering::Acquire) < begun { search() } else { Vec::new() };
        if found.is_empty() {
            self.ended.fetch_max(begun, Ordering::AcqRel);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_run_from_an_outage_until_one_finds_nothing() {
        let outages = Outages::default();
        for _ in 0..2 {
            outages.find::<()>(|| panic!("searched"));
            outages.record();
            for found in [vec![1], vec![1], vec![]] {
                assert_eq!(outages.find(|| found.clone()), found);
            }
        }
    }
}
