//! Reads on snapshots, and the bytes that are verified for them.

use std::time::Duration;

use quorate_protocol::batch::HEADER_BYTES;

use super::*;
use crate::{
    log::{
        Log, ReadError, Unusable,
        file_names::FileKind,
        testing::{Bench, append, batch, known},
    },
    runtime::{Rng, simulated::Crash},
};

const BATCH_BYTES: u32 = 10_000;

fn append_batches(log: &mut Log, count: usize, epoch: i32) {
    for _ in 0..count {
        let batch = batch(log.end.0, 1, epoch, 5, BATCH_BYTES as usize - HEADER_BYTES);
        append(log, &[&batch]).unwrap();
    }
}

/// A log with one record in each batch, and 100 batches in each segment.
fn log_of(batches: usize) -> (Bench, Log) {
    let config = LogConfig { segment_bytes: 100 * BATCH_BYTES, ..LogConfig::default() };
    let bench = Bench { config, ..Bench::new(1) };
    let mut log = bench.open(known(0)).0;
    append_batches(&mut log, batches, 0);
    (bench, log)
}

/// As [`log_of`], in a new process that has verified nothing.
async fn old_log_of(batches: usize) -> (Bench, Log) {
    let (mut bench, mut log) = log_of(batches);
    let end = crate::log::testing::sync(&mut log, crate::log::SyncScope::Full).await;
    let log = bench.crash(log, Crash::Process, known(end.0)).0;
    (bench, log)
}

fn request(log: &Log, from: i64) -> ReadRequest {
    ReadRequest { from: Offset(from), below: log.end, max_bytes: 2 * BATCH_BYTES, at_least_one: true }
}

/// Reads on a snapshot, and calls `between` before the log validates the result.
fn read_around(log: &mut Log, from: i64, between: impl FnOnce(&mut Log)) -> Result<Fetched, SnapshotError> {
    let request = request(log, from);
    let mut snapshot = log.begin_read(request, ReadKind::Records).unwrap();
    let read = snapshot.read(request, ReadKind::Records);
    between(log);
    log.finish_read(&snapshot, read)
}

/// Returns the verified bytes that a prefetch has found missing, and the bytes that it has verified.
fn prefetch(log: &mut Log, from: i64, batches: u32) -> (usize, usize) {
    let target = PrefetchTarget::Batches { from: Offset(from), max_bytes: batches * BATCH_BYTES };
    let mut prefetch = log.begin_prefetch(target).unwrap();
    prefetch.run(ReadPace::Full);
    let changes = prefetch.snapshot.reader().changes.unwrap().iter();
    let counts = changes.fold((0, 0), |(evicted, verified), change| match change {
        RangeChange::Evicted(_, bytes) => (evicted + bytes.len(), verified),
        RangeChange::Verified(_, bytes) => (evicted, verified + bytes.len()),
    });
    log.finish_prefetch(prefetch);
    counts
}

async fn run_for(bench: &Bench, log: &mut Log, seconds: u64) {
    for _ in 0..seconds / 10 {
        bench.context.clock.sleep(Duration::from_secs(10)).await;
        if let Some(mut renewal) = log.begin_renewal() {
            renewal.run();
            log.finish_renewal(&renewal);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_returns_the_same_as_its_log() {
    let (_bench, mut log) = old_log_of(250).await;
    append_batches(&mut log, 100, 1);
    let rng = Rng::seeded(3);
    for kind in [ReadKind::Batches, ReadKind::Records].repeat(300) {
        let [from, below] = [330, 360].map(|bound| Offset(rng.below(bound) as i64));
        let request = ReadRequest { from, below, max_bytes: 1 << rng.below(21), at_least_one: true };
        let Some(mut snapshot) = log.begin_read(request, kind) else {
            assert!(from >= below);
            continue;
        };
        let read = snapshot.read(request, kind);
        let reads = [log.finish_read(&snapshot, read).unwrap(), log.read_as(request, kind).unwrap()];
        let [unlocked, locked] = reads.map(|read| (read.data.region.unwrap(), read.data.has_more));
        assert_eq!((unlocked.0.read().unwrap(), unlocked.1), (locked.0.read().unwrap(), locked.1));
        assert!(std::sync::Arc::ptr_eq(&unlocked.0.file, &locked.0.file), "responses share a descriptor");
    }
}

#[tokio::test(start_paused = true)]
async fn appends_leave_a_snapshot_valid_and_truncations_and_deletions_do_not() {
    type Change = fn(&mut Log);
    let changes: [(Change, bool); 4] = [
        (|log| append_batches(log, 100, 0), true),
        (|log| _ = log.delete_before(Offset(100)).unwrap(), true),
        (|log| _ = log.delete_before(Offset(200)).unwrap(), false),
        (
            |log| {
                log.truncate_to(Offset(110)).unwrap();
                append_batches(log, 140, 1);
            },
            false,
        ),
    ];
    for (number, (change, is_valid)) in changes.into_iter().enumerate() {
        let (_bench, mut log) = old_log_of(250).await;
        let error = read_around(&mut log, 110, change).err();
        assert_eq!(error, (!is_valid).then_some(SnapshotError::Outdated), "change {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn damage_that_a_snapshot_finds_is_left_to_the_log() {
    let (bench, mut log) = old_log_of(250).await;
    bench.disk.flip_bit(&log.files.path(Offset(0), FileKind::Log), 15_000, 1).unwrap();
    assert_eq!(read_around(&mut log, 0, |_| {}).err(), Some(SnapshotError::Failed));
    assert!(matches!(log.read(request(&log, 0)), Err(ReadError::Unusable(Unusable::Damaged(_)))));
}

#[tokio::test(start_paused = true)]
async fn only_verified_batches_at_the_tail_are_read_without_a_snapshot() {
    let (_bench, mut log) = log_of(50);
    let needs_snapshot = |log: &Log, from| log.begin_read(request(log, from), ReadKind::Records).is_some();
    assert_eq!([10, 48, 50].map(|from| needs_snapshot(&log, from)), [true, false, false]);
    log.mark_append_uncached(49 * BATCH_BYTES);
    assert!(needs_snapshot(&log, 49) && log.cached_start() == Offset(50));
    assert_eq!(prefetch(&mut log, 40, 10), (0, BATCH_BYTES as usize));
    assert!(!needs_snapshot(&log, 49));
}

#[tokio::test(start_paused = true)]
async fn each_old_batch_is_verified_once() {
    let (_bench, mut log) = old_log_of(100).await;
    let reads = [(40, 10), (0, 20), (10, 90), (0, 100)];
    let verified = reads.map(|(from, batches)| prefetch(&mut log, from, batches).1 / BATCH_BYTES as usize);
    assert_eq!(verified, [10, 20, 70, 0]);
}

#[tokio::test(start_paused = true)]
async fn fresh_batches_are_not_verified_with_the_expired_ones() {
    let (bench, mut log) = log_of(10);
    bench.context.clock.sleep(Duration::from_secs(59)).await;
    append_batches(&mut log, 20, 0);
    bench.context.clock.sleep(Duration::from_secs(1)).await;
    assert_eq!(prefetch(&mut log, 0, 30), (0, 10 * BATCH_BYTES as usize));
}

#[tokio::test(start_paused = true)]
async fn batches_that_stay_cached_are_trusted_for_some_minutes() {
    let (bench, mut log) = log_of(100);
    run_for(&bench, &mut log, 300).await;
    assert_eq!(prefetch(&mut log, 0, 100), (0, 0));
    run_for(&bench, &mut log, 60).await;
    assert_eq!(prefetch(&mut log, 0, 100), (0, 100 * BATCH_BYTES as usize));
}

#[tokio::test(start_paused = true)]
async fn batches_that_were_missing_once_are_not_renewed_when_they_are_back() {
    let (bench, mut log) = log_of(100);
    bench.disk.inject("0.log", crate::runtime::simulated::Fault::FailRead, u32::MAX);
    run_for(&bench, &mut log, 20).await;
    bench.disk.heal();
    run_for(&bench, &mut log, 40).await;
    assert_eq!(prefetch(&mut log, 0, 100), (0, 100 * BATCH_BYTES as usize));
}

#[tokio::test(start_paused = true)]
async fn overlapping_prefetches_of_evicted_batches_leave_a_healthy_log_in_service() {
    let bench = Bench { config: LogConfig::default(), ..Bench::new(1) };
    let mut log = bench.open(known(0)).0;
    append_batches(&mut log, 1800, 0);
    let path = log.files.path(Offset(0), FileKind::Log);
    // The simulated disk reports its broken sector as not cached. The first read-ahead may end inside of batch 1678.
    bench.disk.break_sector(&path, 5_000_000).unwrap();
    prefetch(&mut log, 0, 1);
    bench.disk.break_sector(&path, 17_995_000).unwrap();
    let target = PrefetchTarget::Batches { from: Offset(1600), max_bytes: BATCH_BYTES };
    let mut slow = log.begin_prefetch(target).unwrap();
    slow.run(ReadPace::Full);
    prefetch(&mut log, 1670, 20);
    log.finish_prefetch(slow);
    for from in 1670..1690 {
        log.read(request(&log, from)).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_prefetch_drops_the_missing_batches_that_its_read_ahead_may_load() {
    let (bench, mut log) = log_of(100);
    bench.disk.break_sector(&log.files.path(Offset(0), FileKind::Log), 900_000).unwrap();
    assert_eq!(prefetch(&mut log, 10, 10), (90 * BATCH_BYTES as usize, 10 * BATCH_BYTES as usize));
    assert!(log.read(request(&log, 89)).is_err());
}
