//! The metrics of the partitions that this broker copies.

use std::{sync::Arc, time::Duration};

use super::{Mirrors, fetcher::MirrorFetcher};

/// A partition that is at the source's end has no lag while its last response is this recent.
const RESPONSE_AGE_MAX: Duration = Duration::from_secs(2);

/// The metrics of one mirror on one broker. Counters begin with the broker's process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorMetrics {
    /// The name of the mirror.
    pub name: Arc<str>,
    /// The offsets that the source had at its last response, and the partitions lack. Halted ones do not count.
    pub lag_offsets: u64,
    /// The longest time since a partition was known to have all records of the source.
    pub lag: Duration,
    /// The size of the appended batches.
    pub copied_bytes: u64,
    /// The records in them, with transaction markers.
    pub copied_records: u64,
    /// The offsets that the source has deleted before they were copied.
    pub skipped_offsets: u64,
    /// The connections and requests that have failed.
    pub source_errors: u64,
    /// The time since the beginning of the last complete import of the groups' offsets.
    pub import_age: Option<Duration>,
}

impl Mirrors {
    /// Waits for no disk.
    pub(in crate::broker) fn metrics(&self) -> Vec<MirrorMetrics> {
        let fetchers: Vec<_> = self.fetchers.lock().values().cloned().collect();
        fetchers.iter().map(|fetcher| self.metrics_of(fetcher)).collect()
    }

    fn metrics_of(&self, fetcher: &MirrorFetcher) -> MirrorMetrics {
        let counts = *fetcher.counts.lock();
        let mut metrics = MirrorMetrics {
            name: fetcher.name.clone(),
            copied_bytes: counts.bytes,
            copied_records: counts.records,
            skipped_offsets: counts.skipped_offsets,
            source_errors: counts.source_errors,
            import_age: self.offsets.report(&fetcher.name).age_ms.map(Duration::from_millis),
            ..MirrorMetrics::default()
        };
        let (now, now_ms) = (fetcher.now(), fetcher.node.runtime.clock.wall_ms());
        let partitions: Vec<_> = fetcher.partitions.lock().values().cloned().collect();
        for partition in partitions.iter().filter(|partition| partition.leadership.fetches) {
            let mut status = partition.status.lock();
            let is_recent = status.settle().responded_at.is_some_and(|at| now.since(at) <= RESPONSE_AGE_MAX);
            let behind =
                status.source_end.and_then(|end| u64::try_from(end.0.saturating_sub(status.log_end.0)).ok());
            metrics.lag_offsets = metrics.lag_offsets.saturating_add(behind.unwrap_or(0));
            if !is_recent || behind.unwrap_or(0) > 0 {
                let lag = status.catch_up.lag([Some(partition.since_ms.min(now_ms)), None], (now, now_ms));
                metrics.lag = metrics.lag.max(lag);
            }
        }
        metrics
    }
}
