//! Reads through the cache from a bucket whose requests take 30 ms of simulated time.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_protocol::{
    batch::{self, BatchHeader, Batches, HEADER_BYTES},
    builder::BatchBuilder,
    compression::Codec,
};
use tokio::sync::Semaphore;
use uuid::Uuid;

use super::{
    blocks::Selected,
    cache::{LEASE, Waiter},
    downloads::{Downloads, Surroundings},
    reader::{BucketReader, Outcome, RemoteRecords},
    search::Search,
};
use crate::{
    broker::tiering::testing::TieredCluster,
    ids::{LeaderEpoch, Offset, PartitionId, TopicId},
    log::{FileCache, Log, LogConfig, LogContext, ReadRequest, RecoveryOptions},
    partition::{replica::OffsetSpec, work_queue::WorkQueue},
    runtime::{RealDisk, Rng},
    tiered::{
        manifest::{Owner, RemoteLog, RemoteSegment},
        segment::{BLOCK_BYTES, SegmentMeta, SegmentMetaBuilder},
    },
};

const MIB: usize = 1 << 20;
const ROUND_TRIP: Duration = Duration::from_millis(31);

struct Node {
    bytes_per_second: AtomicU64,
    missing: AtomicU64,
}

impl Surroundings for Node {
    fn bytes_per_second(&self) -> u64 {
        self.bytes_per_second.load(Relaxed)
    }

    fn object_missing(&self, _: PartitionId) {
        self.missing.fetch_add(1, Relaxed);
    }
}

struct Bench {
    cluster: TieredCluster,
    reader: Arc<BucketReader>,
    node: Arc<Node>,
}

type Segment = (Bytes, SegmentMeta);

fn segment(log: Vec<u8>, block_bytes: usize) -> Segment {
    let mut builder = SegmentMetaBuilder::with_block_bytes(block_bytes);
    builder.push(&log).unwrap();
    (log.into(), builder.finish(Bytes::new(), Vec::new()).unwrap())
}

/// Segments of equal batches with one record each.
fn uniform(segments: i64, batches: i64, value_bytes: usize) -> Vec<Segment> {
    let value = vec![7; value_bytes];
    let template = BatchBuilder::new(Codec::None.into()).simple(0, None, Some(&value)).build_uncompressed();
    let build = |number: i64| {
        let mut log = template.repeat(batches as usize);
        for (bytes, offset) in log.chunks_mut(template.len()).zip(number * batches..) {
            batch::patch_position(bytes, Offset(offset), LeaderEpoch(0)).unwrap();
        }
        segment(log, BLOCK_BYTES)
    };
    (0..segments).map(build).collect()
}

fn request(from: i64, max_bytes: usize) -> ReadRequest {
    ReadRequest {
        from: Offset(from),
        below: Offset(i64::MAX),
        max_bytes: max_bytes as u32,
        at_least_one: true,
    }
}

impl Bench {
    async fn new(cache_bytes: usize) -> Self {
        let cluster = TieredCluster::new(1, 1, &[]).await;
        let (runtime, bucket) =
            (cluster.broker(1).runtime.clone(), cluster.broker(1).bucket().unwrap().clone());
        let reader = Arc::new(BucketReader::new(cache_bytes, runtime.clock.clone()));
        let node = Arc::new(Node { bytes_per_second: AtomicU64::new(u64::MAX), missing: AtomicU64::new(0) });
        runtime.tasks.spawn(Downloads::run(reader.clone(), bucket, runtime.clone(), node.clone()));
        cluster.bucket.take_requests();
        Self { cluster, reader, node }
    }

    fn store(&self, index: i32, segments: &[Segment], epochs: &[(LeaderEpoch, Offset)]) -> RemoteRecords {
        let partition = PartitionId { topic: TopicId(Uuid::from_u128(9)), index };
        let empty = RemoteLog::empty(Owner::new(Uuid::nil(), partition, 1), "t", Offset(0));
        let mut log = empty.fenced(LeaderEpoch(1000), 0).unwrap();
        for ((bytes, meta), attempt) in segments.iter().zip(0..) {
            let segment =
                RemoteSegment::new(log.end()..meta.end(), meta.bytes(), meta.max_timestamp(), 0, 1, attempt);
            log = log.with_segment(segment, epochs).unwrap();
            self.cluster.bucket.memory.insert(&log.log_key(&segment), bytes.clone());
            self.cluster.bucket.memory.insert(&log.meta_key(&segment), meta.encode());
        }
        RemoteRecords { partition, local_start: log.end(), log: Arc::new(log) }
    }

    fn partitions(&self, count: i32, segments: &[Segment]) -> Vec<RemoteRecords> {
        (0..count).map(|index| self.store(index, segments, &[(LeaderEpoch(0), Offset(0))])).collect()
    }

    /// Reads until the outcome is not `Loading`, and checks the limit meanwhile.
    async fn outcome(&self, records: &RemoteRecords, request: ReadRequest) -> Outcome {
        let woken = Arc::new(WorkQueue::default());
        loop {
            let (outcome, cache) =
                (self.reader.read(records, request, &Waiter::new(&woken, 0)), self.reader.metrics().cache);
            assert!(cache.used <= cache.limit, "{cache:?}");
            if !matches!(outcome, Outcome::Loading) {
                return outcome;
            }
            self.cluster
                .clock
                .timeout(Duration::from_secs(60), woken.take())
                .await
                .expect("a waiter is woken");
        }
    }

    async fn read(&self, records: &RemoteRecords, request: ReadRequest) -> Option<Selected> {
        match self.outcome(records, request).await {
            Outcome::Batches(selected, _) => Some(selected),
            Outcome::Failed => panic!("the read has failed"),
            _ => None,
        }
    }

    /// Reads a partition with a pause before each fetch, and returns its size.
    async fn consume(&self, records: &RemoteRecords, max_bytes: usize, pause: Duration) -> u64 {
        let (mut from, mut bytes) = (0, 0);
        while from < records.local_start.0 {
            self.cluster.clock.sleep(pause).await;
            let selected = self.read(records, request(from, max_bytes)).await.unwrap();
            (from, bytes) = (selected.next.0, bytes + selected.region.length as u64);
        }
        assert_eq!(bytes, records.log.size_bytes());
        bytes
    }

    async fn timed<T>(&self, work: impl Future<Output = T>) -> (T, Duration) {
        let begun = self.cluster.clock.now();
        (work.await, self.cluster.clock.now().since(begun))
    }

    fn assert_loaded_once(&self, bytes: u64) {
        let loaded = self.reader.metrics().loaded_bytes;
        assert!(loaded >= bytes && loaded <= bytes + bytes / 10, "{loaded} bytes were loaded for {bytes}");
    }
}

/// Batches with gaps, several leader epochs, timestamps out of order, and some that are large or emptied.
fn random_batches(rng: &Rng) -> Vec<Vec<u8>> {
    let (mut next, mut epoch) = (0, 0);
    let batch = |_| {
        let (gap, count) = (rng.below(8).saturating_sub(5) as i64, 1 + rng.below(4));
        epoch += i32::from(rng.below(12) == 0);
        let value = vec![1; if rng.below(15) == 0 { 900 } else { rng.below(40) as usize }];
        let builder = BatchBuilder::new(Codec::None.into()).position(Offset(next + gap), LeaderEpoch(epoch));
        let add = |builder: BatchBuilder, _| builder.simple(rng.below(300) as i64, None, Some(&value));
        let mut bytes = (0..count).fold(builder, add).build_uncompressed();
        next += gap + count as i64;
        if rng.below(8) == 0 {
            let header = BatchHeader { count: 0, ..BatchHeader::parse(&bytes).unwrap() };
            bytes.truncate(HEADER_BYTES);
            batch::rewrite(&mut bytes, &header);
        }
        bytes
    };
    (0..60).map(batch).collect()
}

fn epochs_of(batches: &[Vec<u8>]) -> Vec<(LeaderEpoch, Offset)> {
    let headers = batches.iter().map(|bytes| BatchHeader::parse(bytes).unwrap());
    let mut epochs: Vec<_> = headers.map(|header| (header.leader_epoch, header.base_offset)).collect();
    epochs.dedup_by_key(|(epoch, _)| *epoch);
    epochs
}

#[tokio::test(start_paused = true)]
async fn reads_return_the_whole_batches_that_a_local_log_returns() {
    let (bench, rng, dir) = (Bench::new(16 * MIB).await, Rng::seeded(1), tempfile::tempdir().unwrap());
    let (disk, clock) = (Arc::new(RealDisk), bench.cluster.clock.clone());
    let context = LogContext { disk, file_cache: FileCache::new(8), clock, shared: Arc::default() };
    for index in 0..5 {
        let (batches, path) = (random_batches(&rng), dir.path().join(format!("t-{index}")));
        let config = LogConfig { segment_ms: i64::MAX, ..LogConfig::default() };
        let (mut log, _) = Log::open(&path, config, &context, RecoveryOptions::unknown()).unwrap();
        for bytes in &batches {
            log.append(&[BatchHeader::parse(bytes).unwrap()], &[bytes]).unwrap();
        }
        let epochs = epochs_of(&batches);
        let records = bench.store(index, &[segment(batches.concat(), 700)], &epochs);
        // The first read loads the whole segment.
        bench.read(&records, request(0, MIB)).await.unwrap();
        let end = records.local_start.0 as u64;
        for _ in 0..200 {
            let (from, max_bytes) =
                (rng.below(end) as i64, [1, 100, 400, 2000, 50_000][rng.below(5) as usize]);
            let below = BatchHeader::parse(&batches[30 + rng.below(30) as usize]).unwrap().next_offset();
            let request = ReadRequest { below, at_least_one: rng.below(3) > 0, ..request(from, max_bytes) };
            let local = log
                .read_records(request)
                .unwrap()
                .region
                .map(|region| region.read().unwrap())
                .unwrap_or_default();
            let remote = bench
                .read(&records, request)
                .await
                .map(|read| read.region.read().unwrap())
                .unwrap_or_default();
            // Without records, each tier returns other emptied batches.
            let headers = |bytes| {
                let headers = Batches::of(bytes).map_while(|batch| Some(*batch.ok()?.header()));
                headers.skip_while(|header| header.count == 0).collect::<Vec<_>>()
            };
            let (local_headers, remote_headers) = (headers(&local), headers(&remote));
            // A read that begins in the gap before a leader epoch ends sooner in the local log.
            let is_before_epoch = local_headers.len() == 1
                && epochs.iter().any(|(_, start)| *start == local_headers[0].base_offset);
            let compared = if is_before_epoch { 1 } else { remote_headers.len() };
            assert_eq!(remote_headers[..compared], local_headers, "{request:?}");
            assert!(Batches::of(&remote).all(|batch| batch.unwrap().check_crc().is_ok()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn searches_find_the_record_that_a_scan_finds() {
    let (bench, rng, threads) = (Bench::new(16 * MIB).await, Rng::seeded(2), Semaphore::new(1));
    let batches = random_batches(&rng);
    let segments: Vec<_> = batches.chunks(15).map(|batches| segment(batches.concat(), 700)).collect();
    let (records, mut all) = (bench.store(0, &segments, &epochs_of(&batches)), Vec::new());
    for batch in Batches::of(&batches.concat()).map(Result::unwrap) {
        let header = batch.header();
        let stored =
            quorate_protocol::records::Records::of(batch.payload(), header.count).map(Result::unwrap);
        all.extend(stored.map(|record| {
            (
                header.base_offset.0 + i64::from(record.offset_delta),
                header.base_timestamp + record.timestamp_delta,
            )
        }));
    }
    for start in 0..records.local_start.0 {
        let (since, later) =
            (rng.below(310) as i64, all.iter().copied().filter(|(offset, _)| *offset >= start));
        let first = later.clone().find(|(_, timestamp)| *timestamp >= since);
        let newest = later.min_by_key(|(offset, timestamp)| (-timestamp, *offset));
        for (wanted, expected) in
            [(OffsetSpec::ForTimestamp(since), first), (OffsetSpec::MaxTimestamp, newest)]
        {
            let search = Search { wanted, start: Offset(start), best: None };
            let found =
                search.run(&bench.reader, &records, (&bench.cluster.broker(1).runtime.tasks, &threads)).await;
            let found = found.unwrap().best.map(|found| (found.offset.0, found.timestamp));
            assert_eq!(found, expected, "{wanted:?} from {start}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sequential_reader_waits_two_round_trips_and_then_loads_chunks_ahead() {
    let bench = Bench::new(256 * MIB).await;
    let records = bench.partitions(1, &uniform(2, 1024, 64_000)).remove(0);
    let (_, first) = bench.timed(bench.read(&records, request(0, MIB))).await;
    assert!(first <= 2 * ROUND_TRIP, "{first:?}");
    assert!(bench.reader.metrics().loaded_bytes < 2 * MIB as u64);
    let (bytes, time) = bench.timed(bench.consume(&records, MIB, Duration::ZERO)).await;
    assert!(bytes as f64 / time.as_secs_f64() > 250e6, "{time:?}");
    bench.assert_loaded_once(bytes);
    assert!(bench.cluster.bucket.take_requests().len() < 60);
}

#[tokio::test(start_paused = true)]
async fn small_segments_are_loaded_ahead_and_once_for_all_readers() {
    let bench = Bench::new(256 * MIB).await;
    let records = bench.partitions(1, &uniform(300, 2, 100)).remove(0);
    let readers = join_all((0..5).map(|_| bench.consume(&records, MIB, Duration::ZERO)));
    let (_, time) = bench.timed(readers).await;
    assert!(time < 40 * ROUND_TRIP, "{time:?}");
    assert_eq!(bench.cluster.bucket.take_requests().len(), 600);
}

#[tokio::test(start_paused = true)]
async fn more_readers_than_the_cache_can_serve_take_turns_without_loading_twice() {
    let bench = Bench::new(16 * MIB).await;
    let partitions = bench.partitions(100, &uniform(2, 8, 64_000));
    // Half of them need several fetches for a block.
    let readers = partitions.iter().zip([MIB, 70_000].into_iter().cycle());
    let readers =
        readers.map(|(records, max_bytes)| bench.consume(records, max_bytes, Duration::from_millis(20)));
    let (bytes, time) = bench.timed(join_all(readers)).await;
    bench.assert_loaded_once(bytes.iter().sum());
    assert!(time < LEASE, "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn responses_that_are_never_sent_count_and_lose_their_memory_to_a_new_reader() {
    let bench = Bench::new(16 * MIB).await;
    let partitions = bench.partitions(60, &uniform(1, 4, 64_000));
    let mut unsent = Vec::new();
    for records in &partitions {
        let (read, time) = bench.timed(bench.read(records, request(0, MIB))).await;
        assert!(time <= LEASE, "{time:?}");
        unsent.push(read.unwrap().region);
    }
    let kept: Vec<_> = unsent.iter().filter_map(|region| region.read().ok()).collect();
    assert!((6 * MIB..=12 * MIB).contains(&kept.iter().map(Bytes::len).sum()), "{}", kept.len());
    assert!(unsent[0].read().is_err() && unsent[59].read().is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_larger_than_the_cache_is_read() {
    let bench = Bench::new(MIB).await;
    let (records, woken) = (bench.partitions(1, &uniform(1, 2, 2 * MIB)).remove(0), Arc::default());
    for from in 0..2 {
        let read = || bench.reader.read(&records, request(from, 100), &Waiter::new(&woken, 0));
        bench.cluster.eventually("it is read", || matches!(read(), Outcome::Batches(..))).await;
    }
}

#[tokio::test(start_paused = true)]
async fn downloads_keep_the_rate_limit() {
    let bench = Bench::new(256 * MIB).await;
    bench.node.bytes_per_second.store(500_000, Relaxed);
    let records = bench.partitions(1, &uniform(1, 100, 64_000)).remove(0);
    let (_, time) = bench.timed(bench.consume(&records, MIB, Duration::ZERO)).await;
    assert!((11..14).contains(&time.as_secs()), "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn damaged_missing_and_misplaced_objects_fail_until_they_are_restored() {
    let bench = Bench::new(16 * MIB).await;
    let (segments, memory) = (uniform(2, 12, 64_000), &bench.cluster.bucket.memory);
    let mut damaged = segments[0].0.to_vec();
    damaged[300_000] ^= 1;
    let faults = [
        (false, Some(Bytes::from(damaged))),
        (false, Some(segments[0].0.slice(..300_000))),
        (false, None),
        (true, Some(segments[1].1.encode())),
        (true, Some(segments[0].1.encode().slice(1..))),
        (true, None),
    ];
    for (records, (is_meta, replacement)) in bench.partitions(6, &segments).iter().zip(faults) {
        let (log, is_missing) = (&records.log, replacement.is_none());
        let key = if is_meta { log.meta_key(&log.segments()[0]) } else { log.log_key(&log.segments()[0]) };
        let original = memory.remove(&key).unwrap();
        replacement.into_iter().for_each(|bytes| memory.insert(&key, bytes));
        assert!(matches!(bench.outcome(records, request(4, MIB)).await, Outcome::Failed), "{key}");
        assert_eq!(bench.node.missing.swap(0, Relaxed) > 0, is_missing);
        assert!(bench.read(records, request(12, MIB)).await.is_some());
        memory.insert(&key, original);
        bench.cluster.clock.sleep(Duration::from_secs(1)).await;
        bench.consume(records, MIB, Duration::ZERO).await;
    }
}
