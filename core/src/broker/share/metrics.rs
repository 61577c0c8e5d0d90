//! The metrics of the share-partitions that a broker leads.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use crate::{metrics::Usage, partition::share::AcknowledgeType};

/// The share sessions and share-partitions of a broker. The counters are since the start of the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareMetrics {
    /// The records of successful acknowledgements, by type: `gap`, `accept`, `release`, `reject` and `renew`.
    pub acknowledgements: Vec<(&'static str, u64)>,
    /// The records whose locks have expired.
    pub lock_timeouts: u64,
    /// The records that count against `share.partition.max.record.locks`.
    pub records_in_flight: u64,
    /// The share sessions, and `group.share.max.share.sessions`.
    pub sessions: Usage,
    /// The share-partitions in memory.
    pub partitions: Usage,
    /// The records that were written to dead-letter topics.
    pub dead_letters_written: u64,
    /// The groups with records that wait for their dead letters, and the number of these records.
    pub dead_letters_pending: Vec<(Arc<str>, u64)>,
    /// The writes of delivery states that a share coordinator has not confirmed.
    pub failed_writes: u64,
}

#[derive(Default)]
pub(super) struct ShareCounters {
    acknowledgements: [AtomicU64; AcknowledgeType::ALL.len()],
    pub(super) lock_timeouts: AtomicU64,
    pub(super) dead_letters: AtomicU64,
    pub(super) failed_writes: AtomicU64,
}

impl ShareCounters {
    pub(super) fn acknowledged(&self, by_type: [u64; AcknowledgeType::ALL.len()]) {
        for (counter, records) in self.acknowledgements.iter().zip(by_type) {
            counter.fetch_add(records, Relaxed);
        }
    }

    /// Returns the metrics without their gauges.
    pub(super) fn snapshot(&self) -> ShareMetrics {
        let by_type = AcknowledgeType::ALL.iter().zip(&self.acknowledgements);
        ShareMetrics {
            acknowledgements: by_type.map(|(kind, records)| (kind.name(), records.load(Relaxed))).collect(),
            lock_timeouts: self.lock_timeouts.load(Relaxed),
            dead_letters_written: self.dead_letters.load(Relaxed),
            failed_writes: self.failed_writes.load(Relaxed),
            ..ShareMetrics::default()
        }
    }
}
