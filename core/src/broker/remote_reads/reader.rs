//! Serves reads from the cache, and requests the downloads of what they and the following ones need.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use parking_lot::Mutex;
use quorate_protocol::fetch_response::AbortedTransaction;

use super::{
    blocks::{Blocks, LoadedBlock, Selected},
    cache::{Cache, Content, Key, LEASE, Lookup, Waiter},
    cursors::{CHUNK_BYTES, Cursors},
    metrics::{Counters, RemoteReadMetrics},
};
use crate::{
    ids::{Offset, PartitionId},
    log::ReadRequest,
    metrics::Usage,
    partition::work_queue::WorkQueue,
    runtime::{Clock, Moment},
    tiered::{
        manifest::{RemoteLog, RemoteSegment},
        segment::{BLOCK_BYTES, Block, SegmentIndex},
    },
};

/// The records of a partition that only the bucket has.
pub(super) struct RemoteRecords {
    pub(super) partition: PartitionId,
    /// It reaches `local_start`.
    pub(super) log: Arc<RemoteLog>,
    pub(super) local_start: Offset,
}

impl RemoteRecords {
    /// Returns the segments that may have batches from an offset on.
    pub(super) fn segments_from(&self, from: Offset) -> impl Iterator<Item = &RemoteSegment> {
        let segments = self.log.segments();
        let later = segments.iter().skip(segments.partition_point(|segment| segment.end <= from));
        later.take_while(|segment| segment.base < self.local_start).filter(|segment| segment.bytes > 0)
    }

    pub(super) fn blocks_from(&self, index: &SegmentIndex, from: Offset) -> impl Iterator<Item = Block> {
        index.blocks_from(from).take_while(|block| block.offsets.start < self.local_start)
    }

    fn index_key(&self, segment: &RemoteSegment) -> Key {
        (self.log.log_key(segment).into(), 0)
    }
}

pub(super) struct IndexRequest {
    pub(super) partition: PartitionId,
    pub(super) key: Key,
    pub(super) meta_key: String,
    pub(super) segment: RemoteSegment,
}

/// Consecutive blocks of a segment.
pub(super) struct ChunkRequest {
    pub(super) partition: PartitionId,
    pub(super) key: Arc<str>,
    pub(super) blocks: Vec<Block>,
}

/// Indexes and blocks have separate limits, so that neither can keep the other out.
pub(super) struct Caches {
    pub(super) indexes: Cache<SegmentIndex>,
    pub(super) blocks: Cache<LoadedBlock>,
    cursors: Cursors,
}

impl Content for SegmentIndex {
    fn bytes(&self) -> usize {
        self.heap_bytes()
    }
}

pub(super) enum Outcome {
    Batches(Selected, Vec<AbortedTransaction>),
    /// The limits of the request exclude the first batch.
    Excluded,
    /// The waiter is woken later.
    Loading,
    Failed,
    /// The next batch is in the local log.
    Gap,
}

/// The loaded blocks at the offset of a read.
struct Loaded {
    key: Key,
    index: Arc<SegmentIndex>,
    blocks: Vec<Arc<LoadedBlock>>,
}

/// The reason why a read has no blocks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    Missing,
    Pending,
    Failed,
    Gap,
}

pub(super) struct BucketReader {
    pub(super) caches: Mutex<Caches>,
    /// Each request has pending entries in a cache, which limits their number.
    pub(super) index_requests: WorkQueue<IndexRequest>,
    pub(super) chunk_requests: WorkQueue<ChunkRequest>,
    /// The readers that no download wakes. They try again after a short time.
    pub(super) retries: WorkQueue<Waiter>,
    /// The rate limit, as the last download has found it.
    pub(super) bytes_per_second: AtomicU64,
    pub(super) counters: Counters,
    block_bytes_max: usize,
    clock: Clock,
}

impl BucketReader {
    pub(super) fn new(bytes_max: usize, clock: Clock) -> Self {
        let (indexes, block_bytes_max) = (Cache::new(bytes_max / 4), bytes_max - bytes_max / 4);
        let caches = Caches { indexes, blocks: Cache::new(block_bytes_max), cursors: Cursors::default() };
        Self {
            caches: Mutex::new(caches),
            index_requests: WorkQueue::default(),
            chunk_requests: WorkQueue::default(),
            retries: WorkQueue::default(),
            bytes_per_second: AtomicU64::new(u64::MAX),
            counters: Counters::default(),
            block_bytes_max,
            clock,
        }
    }

    pub(super) fn metrics(&self) -> RemoteReadMetrics {
        let caches = self.caches.lock();
        let (indexes, blocks) = (caches.indexes.usage(), caches.blocks.usage());
        self.counters
            .snapshot(Usage { used: indexes.used + blocks.used, limit: indexes.limit + blocks.limit })
    }

    /// The memory at which a response takes no further partition from the bucket.
    pub(super) fn response_bytes_max(&self) -> usize {
        self.block_bytes_max / 4
    }

    /// Returns batches of one segment if they are loaded. It never waits.
    pub(super) fn read(&self, records: &RemoteRecords, request: ReadRequest, waiter: &Waiter) -> Outcome {
        let (partition, now) = (records.partition, self.clock.now());
        // A partition for which the response has no room only prepares its turn.
        let waiter = (request.at_least_one || request.max_bytes > 0).then_some(waiter);
        let mut caches = self.caches.lock();
        let mut cursor = caches.cursors.take(partition, request.from, request.max_bytes as usize, now);
        let found = caches.find(records, request, waiter, now);
        let mut obstacle = found.as_ref().err().copied();
        if waiter.is_some() && matches!(obstacle, Some(Obstacle::Missing | Obstacle::Pending)) {
            cursor.record_miss();
        }
        if obstacle != Some(Obstacle::Failed) {
            let window = cursor.window.min(self.share(caches.cursors.len() + 1));
            self.prefetch(&mut caches, records, request.from, window, now);
        }
        if obstacle == Some(Obstacle::Missing) {
            obstacle = caches.find(records, request, waiter, now).err();
        }
        let Some(Loaded { key, index, blocks }) = found.ok().filter(|_| waiter.is_some()) else {
            caches.cursors.put(partition, request.from, cursor);
            return self.without_batches(obstacle, waiter);
        };
        drop(caches);
        let selected = Blocks(blocks).select(request, records.log.epochs());
        let next = selected.as_ref().map_or(request.from, |selected| selected.next);
        let mut caches = self.caches.lock();
        caches.mark_read(&key, &index, request.from..next);
        if next < records.local_start {
            caches.cursors.put(partition, next, cursor);
        }
        drop(caches);
        let Some(selected) = selected else { return Outcome::Excluded };
        let aborted = index.aborted_in(request.from..next);
        let aborted =
            aborted.map(|entry| AbortedTransaction { producer: entry.producer, first: entry.first });
        Outcome::Batches(selected, aborted.collect())
    }

    /// Waits for the index of a segment; `None` if its download fails.
    pub(super) async fn index(
        &self,
        records: &RemoteRecords,
        segment: &RemoteSegment,
    ) -> Option<Arc<SegmentIndex>> {
        let key = records.index_key(segment);
        let request = |caches: &mut Caches, now| self.request_index(caches, records, segment, now);
        self.load(&key, |caches| &mut caches.indexes, request).await
    }

    /// Waits for the batches of a block; `None` if its download fails.
    pub(super) async fn block(
        &self,
        records: &RemoteRecords,
        segment: &RemoteSegment,
        block: &Block,
    ) -> Option<Arc<LoadedBlock>> {
        let key = (records.index_key(segment).0, block.number);
        let request = |caches: &mut Caches, now| {
            self.request_chunk(caches, records, &key.0, vec![block.clone()], now);
        };
        self.load(&key, |caches| &mut caches.blocks, request).await
    }

    async fn load<V: Content>(
        &self,
        key: &Key,
        cache: fn(&mut Caches) -> &mut Cache<V>,
        request: impl Fn(&mut Caches, Moment),
    ) -> Option<Arc<V>> {
        let woken = Arc::new(WorkQueue::default());
        let waiter = Waiter::new(&woken, 0);
        loop {
            {
                let (mut caches, now) = (self.caches.lock(), self.clock.now());
                let mut found = cache(&mut caches).get(key, Some(&waiter), now);
                if found.is_missing() {
                    request(&mut caches, now);
                    found = cache(&mut caches).get(key, Some(&waiter), now);
                }
                match found {
                    Lookup::Ready(content) => {
                        cache(&mut caches).mark_read(key);
                        return Some(content);
                    }
                    Lookup::Failed => return None,
                    Lookup::Missing => self.retries.push(waiter.clone()),
                    Lookup::Pending => {}
                }
            }
            // The next lookup renews the lease.
            let _ = self.clock.timeout(LEASE, woken.take()).await;
        }
    }

    fn without_batches(&self, obstacle: Option<Obstacle>, waiter: Option<&Waiter>) -> Outcome {
        match (obstacle, waiter) {
            (None, _) | (_, None) => Outcome::Excluded,
            (Some(Obstacle::Gap), _) => Outcome::Gap,
            (Some(Obstacle::Failed), _) => Outcome::Failed,
            (Some(Obstacle::Pending), _) => Outcome::Loading,
            (Some(Obstacle::Missing), Some(waiter)) => {
                self.retries.push(waiter.clone());
                Outcome::Loading
            }
        }
    }

    /// The largest window of each reader. All together take half of the memory, and at most a second of the rate limit.
    fn share(&self, readers: usize) -> usize {
        let rate = usize::try_from(self.bytes_per_second.load(Relaxed)).unwrap_or(usize::MAX);
        (rate.min(self.block_bytes_max / 2) / readers.max(2)).max(1)
    }

    /// Renews the leases of the indexes and blocks in a window, and requests the missing ones.
    fn prefetch(
        &self,
        caches: &mut Caches,
        records: &RemoteRecords,
        from: Offset,
        window: usize,
        now: Moment,
    ) {
        let mut left = window;
        for segment in records.segments_from(from) {
            let key = records.index_key(segment);
            let bytes = match caches.indexes.get(&key, None, now) {
                Lookup::Ready(index) => {
                    let chunks = caches.missing_chunks(&key.0, records.blocks_from(&index, from), left, now);
                    for chunk in chunks.missing {
                        self.request_chunk(caches, records, &key.0, chunk, now);
                    }
                    chunks.bytes
                }
                Lookup::Missing => {
                    self.request_index(caches, records, segment, now);
                    segment.bytes as usize
                }
                Lookup::Pending | Lookup::Failed => segment.bytes as usize,
            };
            // A small segment costs as many requests as a large one.
            left = left.saturating_sub(if bytes == 0 { 0 } else { bytes.max(BLOCK_BYTES) });
            if left == 0 {
                return;
            }
        }
    }

    fn request_index(
        &self,
        caches: &mut Caches,
        records: &RemoteRecords,
        segment: &RemoteSegment,
        now: Moment,
    ) {
        let (partition, key) = (records.partition, records.index_key(segment));
        if caches.indexes.request(key.clone(), now) {
            let meta_key = records.log.meta_key(segment);
            self.index_requests.push(IndexRequest { partition, key, meta_key, segment: *segment });
        }
    }

    fn request_chunk(
        &self,
        caches: &mut Caches,
        records: &RemoteRecords,
        key: &Arc<str>,
        mut blocks: Vec<Block>,
        now: Moment,
    ) {
        // After the first refusal all are refused.
        blocks.retain(|block| caches.blocks.request((key.clone(), block.number), now));
        if !blocks.is_empty() {
            self.chunk_requests.push(ChunkRequest { partition: records.partition, key: key.clone(), blocks });
        }
    }
}

/// The part of a window in one segment.
#[derive(Default)]
struct Chunks {
    bytes: usize,
    missing: Vec<Vec<Block>>,
}

impl Caches {
    fn find(
        &mut self,
        records: &RemoteRecords,
        request: ReadRequest,
        waiter: Option<&Waiter>,
        now: Moment,
    ) -> Result<Loaded, Obstacle> {
        for segment in records.segments_from(request.from) {
            let key = records.index_key(segment);
            let index = ready(self.indexes.get(&key, waiter, now))?;
            let mut keys =
                records.blocks_from(&index, request.from).map(|block| (key.0.clone(), block.number));
            let Some(first) = keys.next() else { continue };
            let (mut blocks, mut bytes) = (vec![ready(self.blocks.get(&first, waiter, now))?], 0);
            while bytes < (request.max_bytes as usize).min(self.blocks.usage().limit / 4)
                && let Some(Lookup::Ready(block)) = keys.next().map(|key| self.blocks.get(&key, None, now))
            {
                bytes += block.bytes();
                blocks.push(block);
            }
            drop(keys);
            return Ok(Loaded { key, index, blocks });
        }
        Err(Obstacle::Gap)
    }

    fn missing_chunks(
        &mut self,
        key: &Arc<str>,
        blocks: impl Iterator<Item = Block>,
        window: usize,
        now: Moment,
    ) -> Chunks {
        let (mut chunks, mut chunk, mut chunk_bytes) = (Chunks::default(), Vec::new(), 0);
        for block in blocks {
            if chunks.bytes >= window {
                // The rest grows while the reader continues, which saves small downloads.
                if 4 * chunk_bytes < chunks.bytes {
                    chunk.clear();
                }
                break;
            }
            chunks.bytes += block.bytes();
            let is_missing = self.blocks.get(&(key.clone(), block.number), None, now).is_missing();
            if !chunk.is_empty() && (!is_missing || chunk_bytes + block.bytes() > CHUNK_BYTES) {
                chunks.missing.push(std::mem::take(&mut chunk));
                chunk_bytes = 0;
            }
            if is_missing {
                chunk_bytes += block.bytes();
                chunk.push(block);
            }
        }
        chunks.missing.extend(Some(chunk).filter(|chunk| !chunk.is_empty()));
        chunks
    }

    /// Marks the blocks that end within `offsets`, and the index after its last one.
    fn mark_read(&mut self, key: &Key, index: &SegmentIndex, offsets: std::ops::Range<Offset>) {
        for block in index.blocks_from(offsets.start).take_while(|block| block.offsets.end <= offsets.end) {
            self.blocks.mark_read(&(key.0.clone(), block.number));
        }
        if index.end() <= offsets.end {
            self.indexes.mark_read(key);
        }
    }
}

fn ready<V>(found: Lookup<V>) -> Result<Arc<V>, Obstacle> {
    match found {
        Lookup::Ready(content) => Ok(content),
        Lookup::Pending => Err(Obstacle::Pending),
        Lookup::Failed => Err(Obstacle::Failed),
        Lookup::Missing => Err(Obstacle::Missing),
    }
}
