//! Logs with a sector that the disk cannot read.

use super::{
    Log, ReadError, ReadRequest, RecoveryOptions, SyncScope, Unusable,
    testing::{Bench, append, batch, known, read_all, sync},
};
use crate::{
    ids::Offset,
    runtime::{
        Disk as _,
        simulated::{Crash, Fault},
    },
};

const BATCHES: i64 = 60;
const BATCH_BYTES: usize = 300;

fn fill(log: &mut Log) {
    for base in log.end_offset().0..BATCHES {
        append(log, &[&batch(base, 1, 1, 1000 + base, BATCH_BYTES - 61)]).unwrap();
    }
}

/// A synced log in segments of 20 batches, and its bytes.
async fn written() -> (Bench, Log, Vec<u8>) {
    let mut bench = Bench::new(1);
    (bench.config.segment_bytes, bench.config.index_bytes_max) = (20 * BATCH_BYTES as u32, 4000);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log);
    sync(&mut log, SyncScope::Full).await;
    let bytes = read_all(&mut log, 0, BATCHES);
    (bench, log, bytes)
}

fn read(log: &mut Log, from: i64) -> Result<(), ReadError> {
    let request =
        ReadRequest { from: Offset(from), below: Offset(BATCHES), max_bytes: 1, at_least_one: true };
    log.read(request).map(drop)
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_batch_is_not_truncated_and_the_others_can_be_read() {
    for position in (0..20 * BATCH_BYTES).step_by(512) {
        let (mut bench, log, _) = written().await;
        let (mut log, _) = bench.crash(log, Crash::Process, known(BATCHES));
        bench.disk.break_sector(&bench.dir.join("00000000000000000020.log"), position).unwrap();
        // The last batch that has a part in the sector.
        let error = read(&mut log, (20 + (position + 511) / BATCH_BYTES).min(39) as i64).unwrap_err();
        assert!(matches!(error, ReadError::Unusable(Unusable::Damaged(_))), "byte {position}: {error}");
        assert!(log.truncate_at_damage().is_err() && log.resume_reads(), "byte {position}");
        read(&mut log, 40).unwrap();
        assert_eq!((log.end_offset(), log.health().failure()), (Offset(BATCHES), None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_returns_to_service_after_a_read_error_in_a_replay_for_earlier_producers() {
    let (bench, mut log, _) = written().await;
    bench.disk.inject(".log", Fault::FailRead, u32::MAX);
    let range = Offset(30)..Offset(30);
    assert!(log.replay_from_snapshot(range.clone(), Offset(30)).is_err() && log.resume_reads());
    bench.disk.heal();
    log.replay_from_snapshot(range, Offset(30)).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_log_returns_to_service_after_a_read_error_before_an_append() {
    let (mut bench, log, _) = written().await;
    bench.config.segment_bytes *= 2;
    let (mut log, _) = bench.crash(log, Crash::Process, known(BATCHES));
    let next = batch(BATCHES, 1, 1, 2000, 10);
    bench.disk.inject(".log", Fault::FailRead, u32::MAX);
    assert!(append(&mut log, &[&next]).is_err() && log.resume_reads());
    bench.disk.heal();
    append(&mut log, &[&next]).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_of_indexes_starts_again_after_a_read_error() {
    let (mut bench, log, bytes) = written().await;
    let (mut log, _) = bench.crash(log, Crash::Process, known(BATCHES));
    let (segment, files, config) = (&mut log.segments[1], &log.files, &log.config);
    bench.disk.inject("20.log", Fault::FailRead, u32::MAX);
    assert!(segment.rebuild_indexes(files, config).unwrap_err().is_unreadable());
    bench.disk.heal();
    assert_eq!(log.first_batch_since(1030).unwrap().unwrap().header.base_offset, Offset(30));
    assert_eq!(read_all(&mut log, 0, BATCHES), bytes);
}

#[tokio::test(start_paused = true)]
async fn a_log_returns_to_service_after_read_errors_in_indexes_and_segments() {
    let (mut bench, log, bytes) = written().await;
    let (mut log, _) = bench.crash(log, Crash::Process, known(BATCHES));
    bench.disk.inject("00000000000000000020.", Fault::FailRead, u32::MAX);
    read(&mut log, 30).unwrap_err();
    bench.disk.heal();
    assert!(log.resume_reads());
    assert_eq!(read_all(&mut log, 0, BATCHES), bytes);
}

#[tokio::test(start_paused = true)]
async fn other_files_that_are_unreadable_are_rebuilt() {
    for name in ["00000000000000000020.index", "00000000000000000020.timeindex", "leader-epoch-checkpoint"] {
        let (mut bench, log, bytes) = written().await;
        bench.disk.break_sector(&bench.dir.join(name), 0).unwrap();
        let (mut log, _) = bench.crash(log, Crash::Process, known(BATCHES));
        let found = log.first_batch_since(1030).or_else(|_| log.first_batch_since(1030));
        assert_eq!(found.unwrap().unwrap().header.base_offset, Offset(30), "{name}");
        assert_eq!(read_all(&mut log, 0, BATCHES), bytes);
        assert_eq!((log.unusable(), log.health().failure()), (None, None));
    }
}

#[tokio::test(start_paused = true)]
async fn recovery_does_not_take_an_unreadable_batch_for_a_torn_tail() {
    let (bench, log, _) = written().await;
    let last = bench.dir.join("00000000000000000040.log");
    drop(log);
    bench.disk.crash(Crash::PowerLoss);
    bench.disk.break_sector(&last, 19 * BATCH_BYTES + 299).unwrap();
    let options = RecoveryOptions { page_cache: super::PageCache::Lost, ..known(40) };
    let (mut log, _) = bench.open(options);
    assert!(!log.resume_reads() && log.truncate_at_damage().is_err());
    assert!(matches!(log.unusable(), Some(Unusable::Damaged(damage)) if damage.offset == Offset(58)));
    let bytes = bench.disk.open(&last, crate::runtime::Open::Read).unwrap().len().unwrap();
    assert_eq!((bytes, bench.context.shared.health.failure()), (20 * BATCH_BYTES as u64, None));
}
