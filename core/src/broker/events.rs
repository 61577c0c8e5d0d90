//! Counts the events of a node that no later state shows, for metrics.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;

use crate::{
    ids::NodeId,
    metadata::{
        image::Partition,
        internal_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE},
    },
    metrics::{Histogram, HistogramSnapshot},
    runtime::Moment,
};

#[derive(Default)]
pub(super) struct Events {
    isr_shrinks: AtomicU64,
    isr_expansions: AtomicU64,
    pub(super) commits: Histogram,
    group_loads: Histogram,
    transaction_loads: Histogram,
    next_fetcher: AtomicU64,
    fetchers: Mutex<BTreeMap<u64, (Moment, Weak<AtomicU64>)>>,
}

/// The events since the start of a node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct EventMetrics {
    /// The changes that have removed a replica from the ISR of a partition that this node leads.
    pub isr_shrinks: u64,
    /// The changes that have added one.
    pub isr_expansions: u64,
    /// The times from this node's proposals to their commit in the metadata log.
    pub commits: HistogramSnapshot,
    /// The times from an election until the group coordinator has served requests.
    pub group_loads: HistogramSnapshot,
    /// As `group_loads`, for the transaction coordinator.
    pub transaction_loads: HistogramSnapshot,
    /// The start and the completed fetches of each replica fetcher in use, by a number that is not reused.
    pub fetches: BTreeMap<u64, (Moment, u64)>,
}

impl Events {
    /// Includes the changes of the controller, which removes a dead broker before its leaders detect a lag.
    pub(super) fn count_isr_change(&self, node: NodeId, before: Option<&Partition>, after: &Partition) {
        let Some(before) = before.filter(|_| after.leader == node) else { return };
        let exceeds = |one: &Partition, other: &Partition| one.isr.iter().any(|id| !other.isr.contains(id));
        self.isr_shrinks.fetch_add(exceeds(before, after).into(), Relaxed);
        self.isr_expansions.fetch_add(exceeds(after, before).into(), Relaxed);
    }

    pub(super) fn record_load(&self, topic: &str, duration: Duration) {
        match topic {
            CONSUMER_OFFSETS => self.group_loads.record(duration),
            TRANSACTION_STATE => self.transaction_loads.record(duration),
            _ => {}
        }
    }

    /// Returns the counter of a fetcher, which is in use until it drops the counter.
    pub(super) fn add_fetcher(&self, now: Moment) -> Arc<AtomicU64> {
        let (counter, mut fetchers) = (Arc::default(), self.fetchers.lock());
        fetchers.retain(|_, (_, counter)| counter.strong_count() > 0);
        fetchers.insert(self.next_fetcher.fetch_add(1, Relaxed), (now, Arc::downgrade(&counter)));
        counter
    }

    pub(super) fn snapshot(&self) -> EventMetrics {
        let fetchers = self.fetchers.lock().clone().into_iter();
        let fetches = fetchers
            .filter_map(|(id, (start, counter))| Some((id, (start, counter.upgrade()?.load(Relaxed)))));
        EventMetrics {
            isr_shrinks: self.isr_shrinks.load(Relaxed),
            isr_expansions: self.isr_expansions.load(Relaxed),
            commits: self.commits.snapshot(),
            group_loads: self.group_loads.snapshot(),
            transaction_loads: self.transaction_loads.snapshot(),
            fetches: fetches.collect(),
        }
    }
}
