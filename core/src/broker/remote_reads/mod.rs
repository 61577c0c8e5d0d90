//! Serves the records that only the bucket has.
//!
//! ```text
//!   read ─► cache ── missing ─► queue ─► rate limit ─► memory ─► GET ─► verification ─► cache ─► waiter
//! ```
//! A read never waits: it returns loaded batches, or its waiter is woken later. A download is a chunk of up to 4 MiB, and the
//! cache holds its blocks. One thread runs the downloads, on a broker with a bucket.

mod blocks;
mod cache;
mod cursors;
mod downloads;
mod manifests;
pub(super) mod metrics;
mod reader;
#[cfg(test)]
mod reader_test;
mod search;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::Poll,
    time::Duration,
};

use futures_util::{FutureExt as _, future::join};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub(crate) use self::{cache::Waiter, search::if_visible};
use self::{
    downloads::{Downloads, Surroundings},
    manifests::Manifests,
    metrics::RemoteReadMetrics,
    reader::{BucketReader, Outcome, RemoteRecords},
};
use crate::{
    broker::{replication::Replication, tiering::Tiering},
    ids::{LeaderEpoch, Offset, PartitionId},
    log::ReadRequest,
    metadata::configs::keys,
    partition::replica::{FetchError, FetchQuery, Isolation, Located, LogReadResult, Replica},
    runtime::Moment,
    tiered::manifest::RemoteLog,
};

/// Reads fail when they have waited this long for a manifest.
const MANIFEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A wait for a manifest begins again after this time without a reader.
const MANIFEST_WAIT_EXPIRY: Duration = Duration::from_secs(30);
const MANIFEST_WAITS_MAX: usize = 65_536;

/// Limits the threads that search by timestamp.
const SEARCHES_MAX: usize = 2;

/// The source of the batches of a read, or the reason why it has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tier {
    #[default]
    Local,
    /// The result keeps so many bytes of the cache until it is dropped.
    Remote { pinned_bytes: usize },
    /// The waiter is woken when another read may succeed.
    Loading,
    /// The bucket cannot be read: KAFKA_STORAGE_ERROR. The cause is logged already.
    Failed,
    /// The reader is a follower, which has to start from the bucket: OFFSET_MOVED_TO_TIERED_STORAGE.
    Moved,
}

/// Reads from both tiers.
pub(crate) struct RemoteReads {
    replication: Arc<Replication>,
    tiering: Arc<Tiering>,
    reader: Arc<BucketReader>,
    manifests: Arc<Manifests>,
    /// The times of the first and the last read that have waited for a partition's manifest.
    manifest_waits: Mutex<BTreeMap<PartitionId, (Moment, Moment)>>,
    searches: Semaphore,
}

impl RemoteReads {
    pub(super) fn new(replication: &Arc<Replication>, tiering: &Arc<Tiering>) -> Arc<Self> {
        let node = &replication.node;
        let bytes_max = usize::try_from(node.value(keys::QUORATE_TIERED_CACHE_BYTES)).unwrap_or(usize::MAX);
        Arc::new(Self {
            replication: replication.clone(),
            tiering: tiering.clone(),
            reader: Arc::new(BucketReader::new(bytes_max, node.runtime.clock.clone())),
            manifests: Arc::default(),
            manifest_waits: Mutex::default(),
            searches: Semaphore::new(SEARCHES_MAX),
        })
    }

    pub(super) fn spawn(self: &Arc<Self>) {
        let node = &self.replication.node;
        if let Some(bucket) = node.bucket() {
            let run = Downloads::run(self.reader.clone(), bucket.clone(), node.runtime.clone(), self.clone());
            let load = self.manifests.clone().run(bucket.clone(), node.runtime.clone());
            node.runtime.tasks.spawn_thread("remote-reads", join(run, load).map(drop));
        }
    }

    pub(super) fn metrics(&self) -> RemoteReadMetrics {
        self.reader.metrics()
    }

    /// The pinned bytes at which a response takes no further partition from the bucket. So a consumer that does not read its
    /// response leaves the others enough memory.
    pub(crate) fn response_bytes_max(&self) -> usize {
        self.reader.response_bytes_max()
    }

    /// As [`Replica::read_with`] for a consumer, from the tier that has the offset. It never waits for the bucket.
    pub(crate) fn read(
        &self,
        replica: &Arc<Replica>,
        query: &FetchQuery,
        isolation: Isolation,
        waiter: impl FnOnce() -> Waiter,
    ) -> Result<(LogReadResult, Tier), FetchError> {
        let (mut result, local_start) = match replica.locate(query, isolation)? {
            Located::Local(result) => return Ok((result, Tier::Local)),
            Located::Remote { offsets, local_start } => (offsets, local_start),
        };
        let (FetchQuery { from, max_bytes, at_least_one, .. }, waiter) = (query, waiter());
        let below = isolation.end(result.high_watermark, result.last_stable);
        let request = ReadRequest { from: *from, below, max_bytes: *max_bytes, at_least_one: *at_least_one };
        let outcome = match self.remote_records(replica, *from, local_start, &waiter) {
            Poll::Ready(Some(records)) => self.reader.read(&records, request, &waiter),
            Poll::Ready(None) => Outcome::Failed,
            Poll::Pending => Outcome::Loading,
        };
        let counters = &self.reader.counters;
        let (tier, counter) = match outcome {
            Outcome::Batches(selected, aborted) => {
                counters.read_bytes.fetch_add(selected.region.length as u64, Relaxed);
                (result.region, result.has_more) = (Some(selected.region), selected.next < below);
                result.aborted = result.aborted.map(|_| aborted);
                (Tier::Remote { pinned_bytes: selected.pinned_bytes }, &counters.hits)
            }
            Outcome::Loading => (Tier::Loading, &counters.misses),
            Outcome::Failed => (Tier::Failed, &counters.errors),
            Outcome::Excluded => return Ok((result, Tier::Remote { pinned_bytes: 0 })),
            Outcome::Gap => {
                let local = FetchQuery { from: local_start, last_epoch: LeaderEpoch::NONE, ..query.clone() };
                return Ok(match replica.locate(&local, isolation)? {
                    Located::Local(result) => (result, Tier::Local),
                    // Retention has raised the local start meanwhile. The reader repeats its request.
                    Located::Remote { offsets, .. } => (offsets, Tier::Remote { pinned_bytes: 0 }),
                });
            }
        };
        counter.fetch_add(1, Relaxed);
        Ok((result, tier))
    }

    /// Returns the records in `from..local_start`; `None` if their manifest has not come in time.
    fn remote_records(
        &self,
        replica: &Arc<Replica>,
        from: Offset,
        local_start: Offset,
        waiter: &Waiter,
    ) -> Poll<Option<RemoteRecords>> {
        let (node, partition) = (&self.replication.node, replica.partition);
        let Some(bucket) = node.bucket() else { return Poll::Ready(None) };
        let now = node.runtime.clock.now();
        let has_offsets = |log: &Arc<RemoteLog>| log.log_start() <= from && local_start <= log.end();
        let log = replica.tiering().remote_log().filter(has_offsets).or_else(|| {
            // A leader attaches its manifest in a moment, unless it may not write its fence, or the bucket refuses that.
            let may_load = !replica.progress().leads || bucket.check().is_err() || bucket.problem().is_some();
            let tiered_epoch = node.image().tiered.epoch(partition.topic)?;
            self.manifests.get((partition, tiered_epoch), has_offsets, may_load, now)
        });
        let mut waits = self.manifest_waits.lock();
        if let Some(log) = log {
            waits.remove(&partition);
            return Poll::Ready(Some(RemoteRecords { partition, log, local_start }));
        }
        if waits.len() >= MANIFEST_WAITS_MAX {
            waits.clear();
        }
        let (first, last) = waits.entry(partition).or_insert((now, now));
        if now.since(std::mem::replace(last, now)) >= MANIFEST_WAIT_EXPIRY {
            *first = now;
        }
        if now.since(*first) >= MANIFEST_TIMEOUT {
            return Poll::Ready(None);
        }
        self.reader.retries.push(waiter.clone());
        Poll::Pending
    }
}

impl Surroundings for RemoteReads {
    fn bytes_per_second(&self) -> u64 {
        self.replication.node.value(keys::REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND)
    }

    fn object_missing(&self, partition: PartitionId) {
        self.tiering.reload(partition);
    }
}
