//! Passes of the log cleaner over logs on a simulated disk.

use std::collections::BTreeMap;

use proptest::prelude::*;
use quorate_protocol::{
    batch::{Batch, Batches},
    builder::{BatchBuilder, NewRecord},
    compression::Codec,
    record_filter::DecompressedBatch,
};

use super::{CleanError, CleaningRequest, MapLimits, Throttler};
use crate::{
    ids::{LeaderEpoch, Offset, ProducerId},
    log::{
        CompactionConfig, FetchDataInfo, Log, LogConfig, ReadError, ReadRequest, RecoveryOptions, SyncScope,
        Unusable,
        file_names::FileKind,
        producer_states::{ProducerStates, SequenceCheck},
        testing::{Bench, append, block_on, read_all, small, sync},
    },
    runtime::{Disk as _, Rng, TaskScope, replace_file, simulated::Crash},
};

const DELETE_RETENTION_MS: i64 = 1000;
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// Offset, timestamp, key, value, and the number of headers.
type Stored = (i64, i64, Vec<u8>, Option<Vec<u8>>, usize);

fn compacted() -> LogConfig {
    let config = CompactionConfig {
        dirty_ratio_min: 0.0,
        delete_retention_ms: DELETE_RETENTION_MS,
        ..CompactionConfig::default()
    };
    LogConfig { compaction: Some(config), deletes: false, ..small() }
}

pub(super) fn bench(seed: u64) -> Bench {
    let mut bench = Bench::new(seed);
    bench.config = compacted();
    bench
}

fn write(
    log: &mut Log,
    producers: Option<&mut ProducerStates>,
    codec: Codec,
    records: &[NewRecord],
    sequence: Option<(i64, i32)>,
) -> Vec<u8> {
    let mut batch = BatchBuilder::new(codec.into()).position(log.end_offset(), LeaderEpoch(1));
    if let Some((producer, sequence)) = sequence {
        batch = batch.producer(ProducerId(producer), 0, sequence);
    }
    let bytes = records.iter().fold(batch, |batch, record| batch.record(record)).build().unwrap();
    let rolled = append(log, &[&bytes]).unwrap().rolled;
    if let Some(producers) = producers {
        if let Some(base) = rolled {
            log.write_producer_snapshot(producers, base).unwrap();
        }
        producers.apply(&Batch::split_first(&bytes).unwrap().0);
    }
    bytes
}

fn record(key: &str, value: Option<&str>) -> NewRecord {
    let (key, value) = (Some(key.into()), value.map(Into::into));
    NewRecord { timestamp: 5_000, key, value, headers: Vec::new() }
}

pub(super) fn put(log: &mut Log, key: &str, value: Option<&str>) {
    write(log, None, Codec::None, &[record(key, value)], None);
}

pub(super) fn seal(log: &mut Log) {
    let base = log.end_offset();
    log.roll(base).unwrap();
}

fn stored(log: &mut Log) -> Vec<Stored> {
    let (start, end) = (log.local_start().0, log.end_offset().0);
    let bytes = read_all(log, start, end);
    let last = Batches::of(&bytes).last().map(|batch| batch.unwrap().header().next_offset());
    assert_eq!(last.unwrap_or(log.local_start()), log.end_offset(), "a reader reaches the log end offset");
    let mut all = Vec::new();
    for batch in Batches::of(&bytes) {
        let batch = batch.unwrap();
        let header = *batch.header();
        for record in DecompressedBatch::new(&batch).unwrap().records() {
            let record = record.unwrap();
            all.push((
                header.base_offset.0 + i64::from(record.offset_delta),
                header.base_timestamp + record.timestamp_delta,
                record.key.unwrap().to_vec(),
                record.value.map(<[u8]>::to_vec),
                record.headers.len(),
            ));
        }
    }
    all
}

pub(super) fn keys(log: &mut Log) -> Vec<(i64, String)> {
    let stored = stored(log).into_iter();
    stored.map(|(offset, _, key, ..)| (offset, String::from_utf8(key).unwrap())).collect()
}

/// Runs a pass up to `limit`; true if there was something to clean.
pub(super) async fn clean_to(log: &mut Log, limit: Offset, map_bytes: usize) -> Result<bool, CleanError> {
    let producers = log.load_producer_states()?;
    let throttler = Throttler::new(log.clock.clone(), TaskScope::single_threaded());
    let request = CleaningRequest {
        limit,
        unfetched_tombstones: Offset(i64::MAX),
        map: MapLimits { bytes_max: map_bytes, load_factor: 0.9 },
        rng: &Rng::seeded(3),
    };
    let Some(mut cleaning) = log.begin_cleaning(&request, &producers)? else { return Ok(false) };
    cleaning.build_offset_map(&throttler).await?;
    while let Some(cleaned) = cleaning.next_segment(&throttler).await? {
        assert!(log.replace_segments(cleaned)?);
    }
    cleaning.sync()?;
    log.finish_cleaning(&cleaning);
    Ok(true)
}

pub(super) async fn clean(log: &mut Log) {
    sync(log, SyncScope::Full).await;
    let end = log.end_offset();
    assert!(clean_to(log, end, 1 << 20).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_newest_record_of_each_key_stays_at_its_offset() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    for (key, value) in [("a", "1"), ("b", "1"), ("a", "2")] {
        put(&mut log, key, Some(value));
    }
    seal(&mut log);
    clean(&mut log).await;
    assert_eq!(keys(&mut log), [(1, "b".to_owned()), (2, "a".to_owned())]);
    let end = log.end_offset();
    assert!(!clean_to(&mut log, end, 1 << 20).await.unwrap(), "the log is clean");
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_stays_for_the_delete_retention_time() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    put(&mut log, "a", Some("1"));
    put(&mut log, "a", None);
    let clean_after = async |log: &mut Log, wait_ms: u64| {
        bench.context.clock.sleep(std::time::Duration::from_millis(wait_ms)).await;
        put(log, "b", Some("1"));
        seal(log);
        clean(log).await;
        keys(log).iter().any(|(_, key)| key == "a")
    };
    assert!(clean_after(&mut log, 0).await);
    assert_eq!(
        stored(&mut log)[0],
        (1, 5_000, b"a".to_vec(), None, 0),
        "the timestamp is that of the producer"
    );
    assert!(clean_after(&mut log, DELETE_RETENTION_MS.unsigned_abs() - 1).await);
    assert_eq!(log.removed_tombstones_end(), Offset(0));
    assert!(!clean_after(&mut log, 1).await);
    assert_eq!(log.removed_tombstones_end(), Offset(2));
}

#[tokio::test(start_paused = true)]
async fn the_last_committed_batch_of_a_producer_stays_while_a_later_one_may_be_truncated() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    put(&mut log, "a", Some("0"));
    write(&mut log, None, Codec::None, &[record("a", Some("1"))], Some((7, 0)));
    put(&mut log, "a", Some("2"));
    seal(&mut log);
    write(&mut log, None, Codec::None, &[record("b", Some("1"))], Some((7, 1)));
    sync(&mut log, SyncScope::Full).await;
    assert!(clean_to(&mut log, Offset(3), 1 << 20).await.unwrap());
    log.truncate_to(Offset(3)).unwrap();
    // A replica that copies this log has only its batches.
    log.remove_snapshots(|_| true).unwrap();
    let producers = log.load_producer_states().unwrap();
    assert_eq!(producers.get(ProducerId(7)).map(|producer| producer.last_sequence()), Some(0));
}

#[tokio::test(start_paused = true)]
async fn a_retry_is_a_duplicate_after_all_records_of_the_producer_were_superseded() {
    let mut bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    let send = |sequence| write(&mut log, None, Codec::None, &[record("a", Some("1"))], Some((7, sequence)));
    let sent = Vec::from_iter((0..8).map(send));
    put(&mut log, "a", Some("2"));
    seal(&mut log);
    clean(&mut log).await;
    assert_eq!(keys(&mut log), [(8, "a".to_owned())]);
    let bytes = read_all(&mut log, 0, 9);
    let kept = Vec::from_iter(Batches::of(&bytes).map(|batch| batch.unwrap().header().base_offset.0));
    assert_eq!(kept, [0, 3, 4, 5, 6, 7, 8], "the first batch begins a leader epoch");
    for name in bench.disk.list(&bench.dir).unwrap() {
        if name.ends_with(".snapshot") {
            bench.disk.remove_file(&bench.dir.join(name)).unwrap();
        }
    }
    let (mut log, _) = bench.crash(log, Crash::PowerLoss, RecoveryOptions::unknown());
    let mut producers = log.load_producer_states().unwrap();
    producers.expire_recovered(5_000, std::time::Duration::from_millis(1), log.end_offset());
    for retry in sent[3..].iter().map(|bytes| *Batch::split_first(bytes).unwrap().0.header()) {
        let found = producers.check(&retry);
        assert!(
            matches!(found, Ok(SequenceCheck::Duplicate(first)) if first.base_offset() == retry.base_offset)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_flipped_bit_outside_of_the_checksum_ends_a_pass_at_its_batch() {
    // Offset 2 becomes huge, 3 and 0; leader epoch 1 becomes 3.
    for (byte, bit) in [(1, 6), (7, 0), (7, 1), (15, 1)] {
        let bench = bench(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        let size = write(&mut log, None, Codec::None, &[record("a", Some("1"))], None).len() as u64;
        ["a", "b", "a"].into_iter().for_each(|key| put(&mut log, key, Some("2")));
        seal(&mut log);
        sync(&mut log, SyncScope::Full).await;
        // Without it, the replay of the producers would find the damage before the pass.
        log.write_producer_snapshot(&ProducerStates::default(), log.end_offset()).unwrap();
        bench.disk.flip_bit(&bench.dir.join("00000000000000000000.log"), 2 * size + byte, bit).unwrap();
        let cleaned = clean_to(&mut log, Offset(4), 1 << 20).await;
        let Err(CleanError::Corrupt { position, .. }) = cleaned else { panic!("byte {byte}: {cleaned:?}") };
        assert_eq!(u64::from(position), 2 * size, "byte {byte}, bit {bit}");
    }
}

#[tokio::test(start_paused = true)]
async fn records_that_are_invisible_unsynced_or_recent_stay() {
    let mut bench = bench(1);
    let lag = CompactionConfig { lag_ms_min: 500, ..bench.config.compaction.unwrap() };
    bench.config.compaction = Some(lag);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    let now = bench.context.clock.wall_ms();
    for (timestamp, value) in [(now - 500, "1"), (now, "2"), (now, "3")] {
        let record = NewRecord { timestamp, ..record("a", Some(value)) };
        write(&mut log, None, Codec::None, &[record], None);
        seal(&mut log);
    }
    assert!(!clean_to(&mut log, Offset(3), 1 << 20).await.unwrap(), "nothing is synced");
    sync(&mut log, SyncScope::Full).await;
    assert!(!clean_to(&mut log, Offset(0), 1 << 20).await.unwrap(), "nothing is visible");
    assert!(clean_to(&mut log, Offset(3), 1 << 20).await.unwrap());
    assert_eq!((log.first_dirty_offset(), keys(&mut log).len()), (Offset(1), 3));
    bench.context.clock.sleep(std::time::Duration::from_millis(500)).await;
    assert!(clean_to(&mut log, Offset(2), 1 << 20).await.unwrap());
    assert_eq!(log.first_dirty_offset(), Offset(2));
}

#[tokio::test(start_paused = true)]
async fn a_log_with_more_keys_than_fit_into_the_map_is_cleaned_in_several_passes() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    for round in 0..2 {
        for key in 0..3000 {
            put(&mut log, &key.to_string(), Some(&round.to_string()));
        }
    }
    seal(&mut log);
    sync(&mut log, SyncScope::Full).await;
    let mut passes = 0;
    while clean_to(&mut log, Offset(6000), 1).await.unwrap() {
        passes += 1;
    }
    assert!(passes > 2, "{passes}");
    let offsets: Vec<i64> = keys(&mut log).into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(offsets, (3000..6000).collect::<Vec<_>>());
    assert!(log.segment_count() < 140, "small segments are merged: {}", log.segment_count());
}

#[tokio::test(start_paused = true)]
async fn a_missing_segment_of_a_cleaned_log_is_damage_not_a_gap() {
    for recovery_point in [0, 80] {
        let mut bench = bench(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        for key in (0..20).chain(0..60) {
            put(&mut log, &key.to_string(), Some(&"x".repeat(300)));
        }
        seal(&mut log);
        clean(&mut log).await;
        assert_eq!(keys(&mut log).first().unwrap().0, 20);
        let (missing, next) = (log.segments[2].base(), log.segments[3].base());
        bench.disk.remove_file(&log.files.path(missing, FileKind::Log)).unwrap();
        let options =
            RecoveryOptions { recovery_point: Some(Offset(recovery_point)), ..RecoveryOptions::unknown() };
        let (mut log, _) = bench.crash(log, Crash::Process, options);
        let request = ReadRequest { from: missing, below: Offset(80), max_bytes: 1000, at_least_one: true };
        let Err(ReadError::Unusable(Unusable::Damaged(damage))) = log.read(request) else {
            panic!("offsets {missing} to {next} were skipped")
        };
        assert_eq!(damage.offset, missing);
    }
}

/// A log and everything that was ever written to it.
struct Model {
    bench: Bench,
    log: Option<Log>,
    producers: ProducerStates,
    history: Vec<Stored>,
    /// The next sequence number of each producer.
    sequences: BTreeMap<i64, i32>,
    /// Producer, end offset and last sequence number of every idempotent batch.
    batches: Vec<(i64, i64, i32)>,
    /// The recovery point and the first dirty offset in the checkpoint.
    checkpoint: (Offset, Offset),
    /// No pass has reached the records from here on.
    uncleaned: i64,
}

#[derive(Clone, Debug)]
enum Op {
    /// Key, whether it has a value, and the size of the value, for each record.
    Write {
        codec: Codec,
        records: Vec<(u8, bool, u8)>,
        producer: Option<i64>,
    },
    Sync,
    Checkpoint,
    /// Cleans after some time. The power fails after this number of disk operations.
    Clean {
        wait_ms: u64,
        power: Option<u64>,
        crash: Crash,
    },
    Crash(Crash),
}

fn crash() -> impl Strategy<Value = Crash> {
    prop_oneof![Just(Crash::Process), Just(Crash::PowerLossDuringWriteback), Just(Crash::PowerLoss)]
}

fn op() -> impl Strategy<Value = Op> {
    let records = prop::collection::vec((0..12_u8, prop::bool::weighted(0.8), any::<u8>()), 1..6);
    let write = (prop::sample::select(&CODECS), records, prop::option::of(0..3_i64));
    let clean = (0..900_u64, prop::option::of(0..60_u64), crash());
    prop_oneof![
        10 => write.prop_map(|(codec, records, producer)| Op::Write { codec, records, producer }),
        3 => Just(Op::Sync),
        2 => Just(Op::Checkpoint),
        3 => clean.prop_map(|(wait_ms, power, crash)| Op::Clean { wait_ms, power, crash }),
        1 => crash().prop_map(Op::Crash),
    ]
}

impl Model {
    fn new(seed: u64) -> Self {
        let bench = bench(seed);
        let (log, _) = bench.open(RecoveryOptions::unknown());
        Self {
            bench,
            log: Some(log),
            producers: ProducerStates::default(),
            history: Vec::new(),
            sequences: BTreeMap::new(),
            batches: Vec::new(),
            checkpoint: (Offset(0), Offset(0)),
            uncleaned: 0,
        }
    }

    async fn step(&mut self, op: &Op) {
        let log = self.log.as_mut().unwrap();
        match op {
            Op::Write { codec, records, producer } => self.write(*codec, records, *producer),
            Op::Sync => drop(sync(log, SyncScope::Full).await),
            Op::Checkpoint => {
                let recovery_point = log.recovery_point_to_checkpoint(Offset(0));
                self.checkpoint = (recovery_point, log.first_dirty_offset());
                log.set_checkpointed(recovery_point, Offset(0)).unwrap();
            }
            Op::Clean { wait_ms, power, crash } => {
                self.bench.context.clock.sleep(std::time::Duration::from_millis(*wait_ms)).await;
                if let Some(after) = power {
                    self.bench.disk.cut_power_after(self.bench.disk.operations() + after);
                }
                let end = log.end_offset();
                self.uncleaned = self.uncleaned.max(log.segments.last().unwrap().base().0);
                let cleaned = clean_to(log, end, 1 << 20).await;
                if power.is_some() {
                    self.crash(*crash);
                } else {
                    cleaned.unwrap();
                }
            }
            Op::Crash(crash) => self.crash(*crash),
        }
    }

    fn write(&mut self, codec: Codec, records: &[(u8, bool, u8)], producer: Option<i64>) {
        let log = self.log.as_mut().unwrap();
        let base = log.end_offset().0;
        let mut written = Vec::new();
        for ((key, has_value, size), offset) in records.iter().zip(base..) {
            let headers = vec![(b"h".to_vec(), None); usize::from(key % 3)];
            let value = has_value.then(|| vec![*size; usize::from(*size)]);
            let timestamp = 1_000 + offset * i64::from(key % 5) - i64::from(*size);
            self.history.push((offset, timestamp, vec![*key], value.clone(), headers.len()));
            written.push(NewRecord { timestamp, key: Some(vec![*key]), value, headers });
        }
        let sequence = producer.map(|producer| (producer, *self.sequences.entry(producer).or_default()));
        write(log, Some(&mut self.producers), codec, &written, sequence);
        if let Some((producer, sequence)) = sequence {
            let next = sequence + i32::try_from(written.len()).unwrap();
            self.sequences.insert(producer, next);
            self.batches.push((producer, log.end_offset().0, next - 1));
        }
    }

    fn crash(&mut self, crash: Crash) {
        let log = self.log.take().unwrap();
        let options = RecoveryOptions {
            recovery_point: Some(self.checkpoint.0),
            first_dirty: Some(self.checkpoint.1),
            ..RecoveryOptions::unknown()
        };
        let synced = log.synced_end();
        let (mut log, recovery) = self.bench.crash(log, crash, options);
        assert_eq!(recovery.damage, None);
        assert!(log.end_offset() >= synced);
        let end = log.end_offset().0;
        self.history.retain(|(offset, ..)| *offset < end);
        self.uncleaned = self.uncleaned.min(end);
        self.batches.retain(|(_, batch_end, _)| *batch_end <= end);
        self.producers = log.load_producer_states().unwrap();
        let found = self.producers.iter().map(|(id, producer)| (id.0, producer.last_sequence()));
        let found: BTreeMap<i64, i32> = found.collect();
        assert_eq!(found, self.batches.iter().map(|(producer, _, last)| (*producer, *last)).collect());
        self.sequences = found.into_iter().map(|(producer, last)| (producer, last + 1)).collect();
        self.log = Some(log);
    }

    /// Replays the log and everything that was written to it: both give the same values. The log has records in order,
    /// unchanged, and each that no pass has reached.
    fn check(&mut self) {
        let log = self.log.as_mut().unwrap();
        assert!(log.unusable().is_none());
        let stored = stored(log);
        let mut history = self.history.iter();
        assert!(stored.iter().all(|record| history.any(|written| written == record)), "{stored:?}");
        let replay = |records: &[Stored]| {
            let mut values = BTreeMap::new();
            for (_, _, key, value, _) in records {
                match value {
                    Some(value) => drop(values.insert(key.clone(), value.clone())),
                    None => drop(values.remove(key)),
                }
            }
            values
        };
        assert_eq!(replay(&stored), replay(&self.history));
        let uncleaned = self.uncleaned;
        let newer = |records: &[Stored]| records.iter().filter(|(offset, ..)| *offset >= uncleaned).count();
        assert_eq!(newer(&stored), newer(&self.history));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_checkpoint_of_removed_tombstones_concerns_the_records_before_the_leader_epoch() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    put(&mut log, "a", Some("1"));
    sync(&mut log, SyncScope::Full).await;
    drop(log);
    let path = bench.dir.join("removed-tombstones-checkpoint");
    replace_file(&bench.disk, &path, b"damaged").unwrap();
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    log.assign_epoch_start_offset(LeaderEpoch(1));
    put(&mut log, "b", Some("1"));
    // Otherwise each follower would copy the log again.
    assert_eq!(log.removed_tombstones_end(), Offset(1));
}

proptest! {
    #[test]
    fn a_cleaned_log_replays_to_the_same_values_whenever_the_power_fails(
        seed in any::<u64>(),
        ops in prop::collection::vec(op(), 1..60),
    ) {
        block_on(async {
            let mut model = Model::new(seed);
            for op in &ops {
                model.step(op).await;
                model.check();
            }
        });
    }
}

#[tokio::test(start_paused = true)]
async fn an_emptied_segment_does_not_delay_the_retention_of_later_ones() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    log.reconfigure(LogConfig { segment_bytes: 80, deletes: true, retention_ms: Some(1000), ..compacted() });
    for key in ["a", "a", "b"] {
        put(&mut log, key, Some("1"));
    }
    seal(&mut log);
    clean(&mut log).await;
    log.delete_old_segments(bench.context.clock.wall_ms(), log.end_offset()).unwrap();
    assert_eq!(log.local_start(), Offset(3));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_gets_records_instead_of_the_emptied_end_of_a_segment() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    for key in ["a", "b"] {
        put(&mut log, key, Some(&"x".repeat(1500)));
        put(&mut log, "updated", Some(key));
        seal(&mut log);
    }
    clean(&mut log).await;
    let mut first_batch = |below, read: fn(&mut Log, ReadRequest) -> Result<FetchDataInfo, ReadError>| {
        let request = ReadRequest { from: Offset(1), below: Offset(below), max_bytes: 1, at_least_one: true };
        let bytes = read(&mut log, request).unwrap().region.unwrap().read().unwrap();
        let header = *Batch::split_first(&bytes).unwrap().0.header();
        (header.base_offset.0, header.count)
    };
    assert_eq!(first_batch(4, Log::read), (1, 0), "a follower needs it");
    assert_eq!(first_batch(4, Log::read_records), (2, 1));
    assert_eq!(first_batch(2, Log::read_records), (1, 0), "no record follows");
}

#[tokio::test(start_paused = true)]
async fn a_read_of_a_consumer_ends_after_the_first_batch_of_the_next_leader_epoch() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    for (key, epoch) in [("cold", 1), ("hot", 1), ("hot", 2), ("hot", 2), ("hot", 3), ("hot", 3)] {
        let batch = BatchBuilder::new(Codec::None.into()).position(log.end_offset(), LeaderEpoch(epoch));
        append(&mut log, &[&batch.record(&record(key, Some("value"))).build().unwrap()]).unwrap();
    }
    seal(&mut log);
    clean(&mut log).await;
    // The batches stay as they are when `cleanup.policy` changes.
    log.config.compaction = None;
    let mut batches = |from| {
        let request =
            ReadRequest { from: Offset(from), below: Offset(6), max_bytes: 1000, at_least_one: true };
        let read = log.read_records(request).unwrap();
        let bytes = read.region.unwrap().read().unwrap();
        (Batches::of(&bytes).map(|batch| batch.unwrap().header().base_offset.0).collect(), read.has_more)
    };
    assert_eq!([batches(0), batches(1)], [(vec![0, 2], true), (vec![5], false)]);
}

#[tokio::test(start_paused = true)]
async fn a_lack_of_descriptors_during_a_replacement_or_truncation_does_not_fail_the_disk() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    ["a", "a", "b"].into_iter().for_each(|key| put(&mut log, key, Some("value")));
    seal(&mut log);
    sync(&mut log, SyncScope::Full).await;
    let (producers, rng) = (log.load_producer_states().unwrap(), &Rng::seeded(3));
    let throttler = Throttler::new(log.clock.clone(), TaskScope::single_threaded());
    let map = MapLimits { bytes_max: 1 << 20, load_factor: 0.9 };
    let request =
        CleaningRequest { limit: log.end_offset(), unfetched_tombstones: Offset(i64::MAX), map, rng };
    let mut cleaning = log.begin_cleaning(&request, &producers).unwrap().unwrap();
    cleaning.build_offset_map(&throttler).await.unwrap();
    let cleaned = cleaning.next_segment(&throttler).await.unwrap().unwrap();
    bench.disk.inject(&log.dir().to_string_lossy(), crate::runtime::simulated::Fault::NoDescriptor, u32::MAX);
    assert!(log.replace_segments(cleaned).is_err() && log.truncate_to(Offset(1)).is_err());
    assert_eq!(log.health().failure(), None);
    bench.disk.heal();
    drop(cleaning);
    clean(&mut log).await;
    assert_eq!(keys(&mut log), [(1, "a".to_owned()), (2, "b".to_owned())]);
}
