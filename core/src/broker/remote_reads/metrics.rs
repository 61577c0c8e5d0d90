//! The metrics of reads from the bucket.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::metrics::Usage;

/// The reads of a broker from the bucket. The counters begin at its start.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RemoteReadMetrics {
    /// The bytes of the cache, with those of downloads in flight and of unsent responses.
    pub cache: Usage,
    /// The bytes of records and indexes that were downloaded.
    pub loaded_bytes: u64,
    /// The bytes of records that reads have returned.
    pub read_bytes: u64,
    /// The reads of a partition that have returned records.
    pub hits: u64,
    /// The reads that had to wait for a download or for the manifest.
    pub misses: u64,
    /// The reads that have returned KAFKA_STORAGE_ERROR.
    pub errors: u64,
}

#[derive(Default)]
pub(super) struct Counters {
    pub(super) loaded_bytes: AtomicU64,
    pub(super) read_bytes: AtomicU64,
    pub(super) hits: AtomicU64,
    pub(super) misses: AtomicU64,
    pub(super) errors: AtomicU64,
}

impl Counters {
    pub(super) fn snapshot(&self, cache: Usage) -> RemoteReadMetrics {
        RemoteReadMetrics {
            cache,
            loaded_bytes: self.loaded_bytes.load(Relaxed),
            read_bytes: self.read_bytes.load(Relaxed),
            hits: self.hits.load(Relaxed),
            misses: self.misses.load(Relaxed),
            errors: self.errors.load(Relaxed),
        }
    }
}
