//! Loads old batches for the network threads, which must not wait for a disk, and reads ahead of sequential consumers.
//!
//! Clients read in small steps after the fsyncs of their disk have become slow: an fsync is several operations of the disk,
//! and each waits behind the reads in its queue. Readers never wait for the WAL's lock, because a busy network thread would
//! pass its delay on to the WAL.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Semaphore;

use super::layout::log_directory::LogDirectory;
use crate::{
    broker::{node::NodeContext, storage::Storage},
    ids::{Offset, PartitionId},
    log::{PrefetchTarget, Prefetched, ReadPace},
    partition::replica::Replica,
    runtime::{Moment, watch},
};

/// Well below the lifetime of a verified range.
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Requests of clients whose batches are loaded from one disk at the same time, each by a thread.
const REQUESTS_MAX: usize = 16;

/// The threads that read ahead on one disk.
const READ_AHEAD_THREADS: u32 = 4;

/// Limits the partitions of a disk that wait for those threads, and so the time that a request waits for one of them.
const READ_AHEADS_MAX: usize = 32;

/// The distance by which one partition is read ahead.
const READ_AHEAD_BYTES_MAX: u32 = 8 << 20;

/// Limits the page cache that is filled ahead of one consumer, in all its partitions.
const READ_AHEAD_TOTAL_BYTES: usize = 96 << 20;

/// Fsyncs are slow if they take twice their usual time, and at least this much longer.
const SYNC_DELAY_MIN: Duration = Duration::from_millis(2);

/// Clients read in steps for this time after slow fsyncs. Each return to full pace may delay a few more.
const STEPWISE_TIME: Duration = Duration::from_secs(5);

/// Fsyncs that are slow even beside small steps have another cause. Their time counts as the usual one for this long.
const BASELINE_TIME: Duration = Duration::from_secs(30);

/// A read whose batches may not be in the page cache.
pub(crate) type ColdRead = (Arc<Replica>, PrefetchTarget);

/// The results for the first reads of a request. The limit of its response excludes the others.
type Loaded = SmallVec<[Prefetched; 4]>;

/// The reads of clients from the disk of one log directory.
pub(crate) struct ColdReads {
    requests: Arc<Semaphore>,
    read_ahead_threads: Semaphore,
    /// The partitions that are being read ahead, each from an offset on. A sender is dropped at the end.
    read_aheads: Mutex<BTreeMap<PartitionId, (Offset, watch::Sender<()>)>>,
    pacing: Mutex<Pacing>,
}

impl Default for ColdReads {
    fn default() -> Self {
        Self {
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            read_ahead_threads: Semaphore::new(READ_AHEAD_THREADS as usize),
            read_aheads: Mutex::default(),
            pacing: Mutex::default(),
        }
    }
}

impl ColdReads {
    /// Returns the read-ahead that may load the batches of a read.
    fn read_ahead_for(&self, (replica, target): &ColdRead) -> Option<watch::Receiver<()>> {
        let PrefetchTarget::Batches { from, .. } = target else { return None };
        let running = self.read_aheads.lock();
        let (start, ended) = running.get(&replica.partition)?;
        (start <= from).then(|| ended.subscribe())
    }
}

/// Chooses the pace of reads from the times of fsyncs.
#[derive(Default)]
struct Pacing {
    stepwise_until: Moment,
    /// The time of an fsync near the end of the last reads in steps.
    baseline: Duration,
}

impl Pacing {
    /// `sync_times` are the recent and the usual time of an fsync; `None` if no acknowledgement has waited for one lately.
    fn pace(&mut self, sync_times: Option<(Duration, Duration)>, now: Moment) -> ReadPace {
        let Some((recent, usual)) = sync_times else { return ReadPace::Full };
        if now < self.stepwise_until {
            if self.stepwise_until.since(now) <= STEPWISE_TIME / 2 {
                self.baseline = recent;
            }
            return ReadPace::Stepwise;
        }
        let usual =
            if now.since(self.stepwise_until) < BASELINE_TIME { usual.max(self.baseline) } else { usual };
        if recent <= usual + usual.max(SYNC_DELAY_MIN) {
            return ReadPace::Full;
        }
        *self = Self { stepwise_until: now.plus(STEPWISE_TIME), baseline: Duration::ZERO };
        ReadPace::Stepwise
    }
}

/// A place in [`ColdReads::read_aheads`].
struct ReadAhead {
    directory: Arc<LogDirectory>,
    partition: PartitionId,
}

impl ReadAhead {
    /// Returns `None` if the partition is being read ahead, or too many others are.
    fn begin(directory: &Arc<LogDirectory>, partition: PartitionId, from: Offset) -> Option<Self> {
        let mut running = directory.cold_reads.read_aheads.lock();
        if running.len() >= READ_AHEADS_MAX || running.contains_key(&partition) {
            return None;
        }
        running.insert(partition, (from, watch::Sender::new(())));
        Some(Self { directory: directory.clone(), partition })
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.directory.cold_reads.read_aheads.lock().remove(&self.partition);
    }
}

impl Storage {
    /// Returns the pace at which the disk of `replica` may be read now.
    pub(crate) fn read_pace_of(&self, replica: &Replica) -> ReadPace {
        let now = self.node.runtime.clock.now();
        self.log_directory_of(replica).map_or(ReadPace::Full, |directory| read_pace(directory, now))
    }

    /// Waits until the batches of a client's `reads` are in the page cache, or the first `bytes_max` of them and at least one.
    /// Returns the number of reads at the end that the limit has excluded. Cancel safe.
    pub(crate) async fn prefetch(&self, reads: Vec<ColdRead>, bytes_max: usize) -> usize {
        let mut loaded = Loaded::new();
        let share = u32::try_from(READ_AHEAD_TOTAL_BYTES / reads.len().max(1)).unwrap_or(u32::MAX);
        while let Some(read @ (replica, _)) = add_cached(&reads, bytes_max, &mut loaded) {
            let Some(directory) = self.log_directory_of(replica) else { return 0 };
            // The read-ahead may have the batches, which would be verified twice.
            if let Some(mut running) = directory.cold_reads.read_ahead_for(read) {
                let _ = running.changed().await;
                let before = loaded.len();
                if add_cached(&reads, bytes_max, &mut loaded).is_none() || loaded.len() > before {
                    continue;
                }
            }
            let Some(more) = self.load_from(directory, &reads, &loaded, bytes_max).await else { return 0 };
            loaded.extend(more);
        }
        for ((replica, target), loaded) in reads.iter().zip(&loaded) {
            if let Some(target) = read_ahead_target(*target, *loaded, share) {
                self.read_ahead(replica, target);
            }
        }
        reads.len() - loaded.len()
    }

    /// Loads the read after `loaded`, and the following ones that are on the same disk and are not being read ahead. One disk
    /// at a time, so that a slow one does not hold the permits of another. Returns `None` if the node stops.
    async fn load_from(
        &self,
        directory: &LogDirectory,
        reads: &[ColdRead],
        loaded: &[Prefetched],
        bytes_max: usize,
    ) -> Option<Loaded> {
        let (first, later) = reads.get(loaded.len()..)?.split_first()?;
        let later = later.iter().take_while(|read| {
            read.0.is_synced_by(&directory.sync_queue) && directory.cold_reads.read_ahead_for(read).is_none()
        });
        let reads = std::iter::once(first).chain(later).cloned().collect();
        let bytes_left = bytes_max.saturating_sub(total_bytes(loaded));
        // The semaphore is never closed.
        let permit = directory.cold_reads.requests.clone().acquire_owned().await;
        let pace = read_pace(directory, self.node.runtime.clock.now());
        let load = move || {
            let _permit = permit;
            load(reads, bytes_left, bytes_max, pace)
        };
        self.node.runtime.tasks.run_blocking(load).await
    }

    /// Loads and verifies the batches of a consumer's next requests in the background.
    fn read_ahead(&self, replica: &Arc<Replica>, target: PrefetchTarget) {
        let PrefetchTarget::Batches { from, .. } = target else { return };
        let Some(directory) = self.log_directory_of(replica) else { return };
        let Some(place) = ReadAhead::begin(directory, replica.partition, from) else { return };
        let (replica, runtime) = (replica.clone(), &self.node.runtime);
        let (tasks, clock) = (runtime.tasks.clone(), runtime.clock.clone());
        runtime.tasks.spawn(async move {
            let pace = read_pace(&place.directory, clock.now());
            let threads = if pace == ReadPace::Full { 1 } else { READ_AHEAD_THREADS };
            let _permits = place.directory.cold_reads.read_ahead_threads.acquire_many(threads).await;
            if !tasks.is_stopping() {
                tasks.run_blocking(move || replica.prefetch(target, pace)).await;
            }
        });
    }
}

/// As [`Storage::prefetch`], without waiting for clients, and with only the kernel's read-ahead. A follower has one at a time,
/// at full speed: it must be able to catch up, and replication quotas limit it.
pub(crate) fn prefetch_for_follower(
    node: &NodeContext,
    reads: Vec<ColdRead>,
    bytes_max: usize,
) -> BoxFuture<'static, usize> {
    if let Some(excluded) = excluded_if_cached(&reads, bytes_max) {
        return Box::pin(std::future::ready(excluded));
    }
    let tasks = node.runtime.tasks.clone();
    Box::pin(async move {
        let excluded = move || reads.len() - load(reads, bytes_max, bytes_max, ReadPace::Full).len();
        tasks.run_blocking(excluded).await.unwrap_or(0)
    })
}

/// Returns the result of a prefetch that has nothing to load or verify, and so needs no other thread.
fn excluded_if_cached(reads: &[ColdRead], bytes_max: usize) -> Option<usize> {
    let mut loaded = Loaded::new();
    add_cached(reads, bytes_max, &mut loaded).is_none().then(|| reads.len() - loaded.len())
}

/// Adds the next reads that have nothing to load or verify. Returns the one after them, unless the response is full.
fn add_cached<'a>(reads: &'a [ColdRead], bytes_max: usize, loaded: &mut Loaded) -> Option<&'a ColdRead> {
    let mut bytes = total_bytes(loaded);
    while loaded.is_empty() || bytes < bytes_max {
        let read @ (replica, target) = reads.get(loaded.len())?;
        // The sizes are estimates, so any read may get the whole response.
        let PrefetchTarget::Batches { from, max_bytes } = limited(*target, bytes_max) else {
            return Some(read);
        };
        let Some(cached) = replica.cached(from, max_bytes) else { return Some(read) };
        bytes += cached.bytes as usize;
        loaded.push(cached);
    }
    None
}

fn total_bytes(loaded: &[Prefetched]) -> usize {
    loaded.iter().map(|read| read.bytes as usize).sum()
}

fn limited(mut target: PrefetchTarget, bytes_max: usize) -> PrefetchTarget {
    if let PrefetchTarget::Batches { max_bytes, .. } = &mut target {
        *max_bytes = u32::try_from(bytes_max).unwrap_or(u32::MAX).min(*max_bytes);
    }
    target
}

/// Returns what to load after a read, when half of the last read-ahead is used. The distance grows with the bytes that the
/// consumer has read, up to `bytes_max`, so that a single fetch starts none.
fn read_ahead_target(target: PrefetchTarget, loaded: Prefetched, bytes_max: u32) -> Option<PrefetchTarget> {
    let PrefetchTarget::Batches { from, .. } = target else { return None };
    let distance = loaded.verified_behind.saturating_mul(2).min(bytes_max).min(READ_AHEAD_BYTES_MAX);
    let left = loaded.verified_ahead?.saturating_sub(loaded.bytes);
    (left < distance / 2 && distance >= loaded.bytes)
        .then_some(PrefetchTarget::Batches { from, max_bytes: loaded.bytes.saturating_add(distance) })
}

fn read_pace(directory: &LogDirectory, now: Moment) -> ReadPace {
    directory
        .cold_reads
        .pacing
        .lock()
        .pace(directory.recent_sync_time().zip(directory.usual_sync_time()), now)
}

/// Loads `reads` in turn, at least one, until `bytes_left` are used. They may get all `bytes_max` of the response, because the
/// sizes of earlier reads may be estimates.
fn load(reads: Vec<ColdRead>, bytes_left: usize, bytes_max: usize, pace: ReadPace) -> Loaded {
    let (mut loaded, mut bytes) = (Loaded::new(), 0);
    for (replica, target) in reads {
        let read = replica.load(limited(target, bytes_max.saturating_sub(bytes)), pace);
        loaded.push(read);
        bytes += read.bytes as usize;
        if bytes >= bytes_left {
            break;
        }
    }
    loaded
}

/// Renews the verified ranges of `replicas` that stay in the page cache, until the node stops.
pub(crate) async fn renew_verified(node: &NodeContext, replicas: impl Fn() -> Vec<Arc<Replica>>) {
    loop {
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            () = node.runtime.clock.sleep(RENEWAL_CHECK_INTERVAL) => {}
        }
        let begin = |replica: Arc<Replica>| replica.begin_renewal().map(|renewal| (replica.clone(), renewal));
        let due: Vec<_> = replicas().into_iter().filter_map(begin).collect();
        if !due.is_empty() {
            let renew = move || due.into_iter().for_each(|(replica, renewal)| replica.renew(renewal));
            node.runtime.tasks.run_blocking(renew).await;
        }
    }
}

#[cfg(test)]
#[path = "cold_reads_test.rs"]
mod tests;
