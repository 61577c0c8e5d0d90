//! Downloads indexes and chunks into the cache, in the order of their requests. They continue when their reader leaves.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{
    blocks::LoadedBlock,
    cache::{Admission, Cache, Content, ENTRY_BYTES_MIN, Key},
    reader::{BucketReader, Caches, ChunkRequest, IndexRequest},
};
use crate::{
    broker::bucket::Bucket,
    ids::PartitionId,
    runtime::{RateLimiter, Runtime},
    tiered::{
        manifest::RemoteSegment,
        segment::{META_BYTES_MAX, SegmentIndex, SegmentMeta},
        store::{StoreError, StoreErrorKind},
    },
};

/// The interval of attempts that no event announces: memory is free when a response is sent, or when a lease ends.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A download waits this long for the verification of the bucket, which follows the start of the node.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The unused rate of this time is saved. A new rate takes effect within it.
const RATE_INTERVAL: Duration = Duration::from_secs(1);

/// Limits the threads that verify downloads. Each has its chunk twice in memory meanwhile.
const VERIFIERS_MAX: usize = 2;

/// Limits the objects whose failure is known to be logged.
const REPORTED_MAX: usize = 1000;

/// The parts of the node that downloads consult.
pub(super) trait Surroundings: Send + Sync + 'static {
    fn bytes_per_second(&self) -> u64;

    /// The bucket lacks an object of this partition's manifest.
    fn object_missing(&self, partition: PartitionId);
}

pub(super) struct Downloads {
    reader: Arc<BucketReader>,
    bucket: Arc<Bucket>,
    runtime: Runtime,
    surroundings: Arc<dyn Surroundings>,
    verifiers: Semaphore,
    reported: Mutex<BTreeSet<String>>,
}

impl Downloads {
    /// Runs until the node stops. The downloads are tasks of the calling thread.
    pub(super) async fn run(
        reader: Arc<BucketReader>,
        bucket: Arc<Bucket>,
        runtime: Runtime,
        surroundings: Arc<dyn Surroundings>,
    ) {
        let (verifiers, reported) = (Semaphore::new(VERIFIERS_MAX), Mutex::default());
        let downloads = Arc::new(Self { reader, bucket, runtime, surroundings, verifiers, reported });
        tokio::select! { biased;
            () = downloads.runtime.tasks.stopping() => {}
            () = downloads.admit_indexes() => {}
            () = downloads.admit_chunks() => {}
            () = downloads.wake_retries() => {}
        }
    }

    async fn admit_indexes(self: &Arc<Self>) {
        loop {
            let request = self.reader.index_requests.next().await;
            // An index takes about a ten-thousandth of its segment, and its object half of that.
            let estimate = ENTRY_BYTES_MIN + (request.segment.bytes / 4096) as usize;
            if self.reserve(&[(request.key.clone(), estimate)], |caches| &mut caches.indexes).await {
                self.spawn(self.clone().download_index(request));
            }
        }
    }

    async fn admit_chunks(self: &Arc<Self>) {
        let mut limiter = RateLimiter::new(0.0).with_burst(RATE_INTERVAL);
        loop {
            let request = self.reader.chunk_requests.next().await;
            self.throttle(&mut limiter).await;
            let blocks = request.blocks.iter();
            let parts: Vec<_> =
                blocks.map(|block| ((request.key.clone(), block.number), block.bytes())).collect();
            if self.reserve(&parts, |caches| &mut caches.blocks).await {
                limiter.refill(self.runtime.clock.now()).record(parts.iter().map(|(_, bytes)| bytes).sum());
                self.spawn(self.clone().download_chunk(request));
            }
        }
    }

    async fn wake_retries(&self) {
        loop {
            let waiters = self.reader.retries.take().await;
            self.runtime.clock.sleep(2 * POLL_INTERVAL).await;
            waiters.iter().for_each(|waiter| waiter.wake());
        }
    }

    async fn throttle(&self, limiter: &mut RateLimiter) {
        loop {
            let (rate, now) = (self.surroundings.bytes_per_second(), self.runtime.clock.now());
            self.reader.bytes_per_second.store(rate, Relaxed);
            limiter.set_bytes_per_second(rate as f64);
            let wait = limiter.refill(now).repaid_at().since(now);
            if wait.is_zero() {
                return;
            }
            self.runtime.clock.sleep(wait.min(RATE_INTERVAL)).await;
        }
    }

    /// Waits for memory. False if the request is cancelled.
    async fn reserve<V: Content>(
        &self,
        parts: &[(Key, usize)],
        cache: fn(&mut Caches) -> &mut Cache<V>,
    ) -> bool {
        loop {
            let admission = cache(&mut self.reader.caches.lock()).reserve(parts, self.runtime.clock.now());
            if admission != Admission::Full {
                return admission == Admission::Granted;
            }
            self.runtime.clock.sleep(POLL_INTERVAL).await;
        }
    }

    fn spawn(&self, download: impl Future<Output = ()> + Send + 'static) {
        let tasks = self.runtime.tasks.here();
        tasks.clone().spawn(async move {
            tokio::select! { biased;
                () = tasks.stopping() => {}
                () = download => {}
            }
        });
    }

    async fn download_index(self: Arc<Self>, request: IndexRequest) {
        let index = self.load_index(&request).await;
        self.reader.caches.lock().indexes.complete(&request.key, index, self.runtime.clock.now());
    }

    async fn load_index(&self, request: &IndexRequest) -> Option<SegmentIndex> {
        let (key, segment) = (request.meta_key.as_str(), request.segment);
        let object = self.get(request.partition, key, self.bucket.get(key, META_BYTES_MAX)).await?;
        self.reader.counters.loaded_bytes.fetch_add(object.bytes.len() as u64, Relaxed);
        let index = self.verify(move || decode_index(&object.bytes, &segment)).await?;
        index.inspect_err(|cause| self.report(key, cause)).ok()
    }

    async fn download_chunk(self: Arc<Self>, request: ChunkRequest) {
        let mut loaded = self.load_chunk(&request).await.unwrap_or_default().into_iter();
        let (mut caches, now) = (self.reader.caches.lock(), self.runtime.clock.now());
        for block in &request.blocks {
            caches.blocks.complete(&(request.key.clone(), block.number), loaded.next().flatten(), now);
        }
    }

    /// A damaged block is `None`, and leaves the others readable.
    async fn load_chunk(&self, request: &ChunkRequest) -> Option<Vec<Option<LoadedBlock>>> {
        let (key, blocks) = (&*request.key, request.blocks.clone());
        let (start, end) = (blocks.first()?.positions.start, blocks.last()?.positions.end);
        let bytes = self.get(request.partition, key, self.bucket.get_range(key, start..end)).await?;
        self.reader.counters.loaded_bytes.fetch_add(bytes.len() as u64, Relaxed);
        let verify = move || {
            let verified = blocks.iter().map(|block| {
                let at = (block.positions.start - start) as usize;
                LoadedBlock::verified(block, bytes.get(at..at + block.bytes())?)
            });
            verified.collect::<Vec<_>>()
        };
        let loaded = self.verify(verify).await?;
        if let Some((block, _)) = request.blocks.iter().zip(&loaded).find(|(_, loaded)| loaded.is_none()) {
            let (first, last) = (block.offsets.start, block.offsets.end.plus(-1));
            self.report(key, &format!("the batches with offsets {first} to {last} are damaged"));
        }
        Some(loaded)
    }

    async fn get<T>(
        &self,
        partition: PartitionId,
        key: &str,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Option<T> {
        self.runtime.clock.timeout(CHECK_TIMEOUT, self.bucket.readable()).await.ok()?;
        let error = match request.await {
            Ok(loaded) => return Some(loaded),
            Err(error) => error,
        };
        match error.kind {
            StoreErrorKind::NotFound => {
                self.surroundings.object_missing(partition);
                self.report(key, "it is missing");
            }
            StoreErrorKind::Invalid | StoreErrorKind::Rejected if self.bucket.problem().is_none() => {
                self.report(key, &error.message);
            }
            // The bucket logs an outage once.
            _ => tracing::debug!(%error, "{key} was not read"),
        }
        None
    }

    async fn verify<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        // The semaphore is never closed.
        let _permit = self.verifiers.acquire().await;
        self.runtime.tasks.run_blocking(work).await
    }

    fn report(&self, key: &str, cause: &str) {
        let mut reported = self.reported.lock();
        if reported.len() >= REPORTED_MAX {
            reported.clear();
        }
        if reported.insert(key.to_owned()) {
            tracing::error!(
                "the object {key} in the bucket cannot be read: {cause}. Its records return KAFKA_STORAGE_ERROR: restore the \
                 object, or delete the records"
            );
        }
    }
}

fn decode_index(object: &[u8], segment: &RemoteSegment) -> Result<SegmentIndex, String> {
    let index = SegmentMeta::decode(object).map_err(|error| error.to_string())?.into_index();
    let is_expected =
        index.bytes() == segment.bytes && segment.base < index.end() && index.end() <= segment.end;
    if is_expected { Ok(index) } else { Err("it describes another segment".to_owned()) }
}
