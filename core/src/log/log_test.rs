use super::{
    testing::{Bench, append, batch, known, read_all, real, small, sync},
    *,
};
use crate::{
    ids::{LeaderEpoch, Offset},
    runtime::simulated::{Crash, Fault},
};

/// Appends `count` batches of three records and returns their bytes.
fn fill(log: &mut Log, count: i64, epoch: i32) -> Vec<u8> {
    let mut all = Vec::new();
    for _ in 0..count {
        let base = log.end_offset().0;
        let bytes = batch(base, 3, epoch, 1000 + base, 60);
        let appended = append(log, &[&bytes]).unwrap();
        assert_eq!((appended.first.0, appended.end.0), (base, base + 3));
        all.extend(bytes);
    }
    all
}

#[test]
fn appended_batches_are_read_back_unchanged_from_many_segments() {
    let (_dir, mut log) = real(small());
    let all = fill(&mut log, 100, 1);
    assert!(log.segment_count() > 3);
    assert_eq!(read_all(&mut log, 0, 300), all);
    assert_eq!(read_all(&mut log, 0, 150), all[..150 / 3 * 121]);
    assert_eq!(log.size_bytes(), all.len() as u64);
}

#[tokio::test(start_paused = true)]
async fn recovery_rewrites_pages_that_a_failed_sync_marked_as_clean() {
    let mut bench = Bench::new(3);
    let (mut log, _) = bench.open(known(0));
    let all = fill(&mut log, 40, 1);
    bench.disk.inject(".log", Fault::FailSync, 10);
    let job = log.begin_sync(SyncScope::Batches).unwrap().unwrap();
    job.run().await.unwrap_err();
    bench.disk.heal();
    let (mut log, _) = bench.crash(log, Crash::Process, RecoveryOptions { rewrite: true, ..known(0) });
    assert_eq!(sync(&mut log, SyncScope::Batches).await, Offset(120));
    let (mut log, _) = bench.crash(log, Crash::PowerLoss, known(0));
    assert_eq!(read_all(&mut log, 0, 120), all);
}

#[test]
fn a_read_starts_with_the_batch_that_contains_the_offset() {
    let (_dir, mut log) = real(small());
    let all = fill(&mut log, 60, 1);
    for from in 0..180 {
        let bytes = read_all(&mut log, from, 180);
        assert_eq!(bytes, all[(from as usize / 3) * 121..]);
    }
}

#[test]
fn an_offset_beyond_the_log_end_is_out_of_range_and_the_log_end_is_empty() {
    let (_dir, mut log) = real(small());
    fill(&mut log, 5, 1);
    let read_request =
        |from| ReadRequest { from: Offset(from), below: Offset(99), max_bytes: 10, at_least_one: true };
    assert!(matches!(log.read(read_request(16)), Err(ReadError::OutOfRange { .. })));
    assert!(log.read(read_request(15)).unwrap().region.is_none());
}

#[test]
fn the_size_limit_never_cuts_the_first_batch_and_has_more_is_set() {
    let (_dir, mut log) = real(small());
    let all = fill(&mut log, 60, 1);
    let size = 121;
    let mut read = |from, below, max_bytes, at_least_one| {
        let request = ReadRequest { from: Offset(from), below: Offset(below), max_bytes, at_least_one };
        let slice = log.read(request).unwrap();
        (slice.region.map_or(0, |region| region.length), slice.has_more)
    };
    assert_eq!(read(0, 180, 120, false), (0, true), "the first batch exceeds the limit");
    assert_eq!(read(0, 180, 120, true), (size, true));
    assert_eq!(read(0, 180, 200, false), (200, true), "only the last batch may be cut");
    assert_eq!(read(0, 6, 1000, false), (2 * size, false));
    assert_eq!(read(177, 180, 1000, false), (size, false));
    let (first_segment, has_more) = read(0, 180, 1 << 20, false);
    assert!(first_segment < all.len() && has_more, "the next segment contains more batches");
}

#[test]
fn batches_out_of_order_or_with_an_older_epoch_are_rejected() {
    let (_dir, mut log) = real(small());
    fill(&mut log, 2, 5);
    let again = batch(3, 3, 5, 0, 10);
    assert!(matches!(append(&mut log, &[&again]), Err(AppendError::OutOfOrder { .. })));
    let older = batch(6, 3, 4, 0, 10);
    assert!(matches!(append(&mut log, &[&older]), Err(AppendError::StaleLeaderEpoch { .. })));
    let (first, second) = (batch(6, 3, 5, 0, 10), batch(8, 3, 5, 0, 10));
    assert!(matches!(append(&mut log, &[&first, &second]), Err(AppendError::OutOfOrder { .. })));
    assert!(matches!(append(&mut log, &[&first[..40]]), Err(AppendError::Batch(_))));
    assert!(matches!(append(&mut log, &[]), Err(AppendError::Batch(_))));
    assert_eq!(log.end_offset(), Offset(6));
}

#[tokio::test(start_paused = true)]
async fn only_synced_batches_survive_a_power_cut() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    let all = fill(&mut log, 40, 1);
    assert_eq!(log.synced_end(), Offset(0));
    assert_eq!(sync(&mut log, SyncScope::Batches).await, Offset(120));
    fill(&mut log, 40, 1);
    let (mut log, recovery) = bench.crash(log, Crash::PowerLoss, known(0));
    assert_eq!(recovery.damage, None);
    assert_eq!(log.end_offset(), Offset(120));
    assert_eq!(read_all(&mut log, 0, 120), all);
}

#[tokio::test(start_paused = true)]
async fn recovery_checks_only_batches_above_the_recovery_point() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 40, 1);
    sync(&mut log, SyncScope::Full).await;
    assert_eq!(log.recovery_point(), Offset(120));
    fill(&mut log, 2, 1);
    let (log, recovery) = bench.crash(log, Crash::Process, known(120));
    assert_eq!(recovery.checked_bytes, 2 * 121);
    assert!(!recovery.epochs_rebuilt && !recovery.indexes_rebuilt);
    assert_eq!((log.synced_end(), log.end_offset()), (Offset(120), Offset(126)));
    assert_eq!(log.epochs().entries(), [EpochEntry { epoch: LeaderEpoch(1), start: Offset(0) }]);
}

#[test]
fn retention_by_age_and_size_deletes_whole_segments_below_the_high_watermark() {
    let config = LogConfig { retention_ms: Some(100), ..small() };
    let (_dir, mut log) = real(config);
    fill(&mut log, 60, 1);
    let segments = log.segment_count();
    assert_eq!(
        log.delete_old_segments(10_000, Offset(0)).unwrap().segments,
        0,
        "nothing above the high watermark is deleted"
    );
    let expired = log.delete_old_segments(1000 + 120, Offset(180)).unwrap();
    assert_eq!(expired, DeletedSegments::default(), "no segment is older than 100 ms");
    let expired = log.delete_old_segments(1000 + 190, Offset(180)).unwrap();
    assert!(expired.segments > 0 && log.segment_count() == segments - expired.segments);
    let start = log.local_start();
    assert!(start > Offset(0) && start < Offset(180));
    assert_eq!(read_all(&mut log, start.0, 180).len(), ((180 - start.0) / 3 * 121) as usize);
    assert_eq!(log.epochs().entries()[0].start, start);
    log.reconfigure(LogConfig { retention_ms: None, retention_bytes: Some(2000), ..config });
    log.delete_old_segments(0, Offset(180)).unwrap();
    assert!(log.size_bytes() >= 2000 && log.size_bytes() < 4000);
    log.reconfigure(LogConfig { deletes: false, retention_bytes: Some(0), ..config });
    assert_eq!(
        log.delete_old_segments(i64::MAX, Offset(180)).unwrap().segments,
        0,
        "a compacted topic keeps all segments"
    );
    log.reconfigure(LogConfig { retention_bytes: Some(0), ..config });
    log.delete_old_segments(0, Offset(180)).unwrap();
    assert_eq!(
        (log.local_start(), log.size_bytes()),
        (Offset(180), 0),
        "the active segment is deleted as well"
    );
    fill(&mut log, 2, 1);
}

#[test]
fn a_timestamp_in_the_future_that_blocks_retention_is_reported() {
    let (_dir, mut log) = real(LogConfig { retention_ms: Some(100), ..small() });
    let (now, future) = (i64::MAX / 4, i64::MAX / 2);
    append(&mut log, &[&batch(0, 1, 1, future, 50)]).unwrap();
    let expired = log.delete_old_segments(now, Offset(1)).unwrap();
    assert_eq!((expired.segments, expired.held_by_timestamp), (0, Some(future)));
    let expired = log.delete_old_segments(future + 101, Offset(1)).unwrap();
    assert_eq!((expired.segments, expired.held_by_timestamp), (1, None));
}

#[tokio::test]
async fn appends_continue_while_the_indexes_cannot_be_opened() {
    let mut bench = Bench::new(1);
    bench.config.index_bytes_max = 1 << 20;
    bench.config.segment_bytes = 1 << 20;
    // With one cached file every other access opens its file again.
    bench.context.file_cache = FileCache::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 10, 1);
    for index in [".index", ".timeindex"] {
        bench.disk.inject(index, Fault::NoDescriptor, u32::MAX);
    }
    let written = fill(&mut log, 400, 1);
    assert_eq!(log.unusable(), None);
    bench.disk.heal();
    fill(&mut log, 10, 1);
    assert_eq!(read_all(&mut log, 30, 1230), written);
    sync(&mut log, SyncScope::Full).await;
    let (_, recovery) = bench.crash(log, Crash::PowerLoss, known(1260));
    assert!(!recovery.indexes_rebuilt, "the indexes have every entry");
}

#[test]
fn jitter_rolls_segments_of_the_same_age_at_different_times() {
    let rolls_at = |jitter_ms| {
        let config = LogConfig { segment_ms: 1000, segment_jitter_ms: jitter_ms, ..LogConfig::default() };
        let (_dir, mut log) = real(config);
        append(&mut log, &[&batch(0, 1, 1, 0, 10)]).unwrap();
        let mut times = (1..).map(|at| (at, batch(at, 1, 1, at, 10)));
        times.find(|(_, bytes)| append(&mut log, &[bytes]).unwrap().rolled.is_some()).unwrap().0
    };
    assert_eq!((rolls_at(0), rolls_at(0)), (1001, 1001));
    // The jitter depends on the directory, which has another name in each round.
    let times: std::collections::BTreeSet<i64> = (0..10).map(|_| rolls_at(500)).collect();
    assert!(times.len() > 1 && times.iter().all(|at| (502..=1001).contains(at)), "{times:?}");
}

/// Counts the descriptors of this process for files below `dir`.
fn open_files_below(dir: &std::path::Path) -> usize {
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    descriptors.flat_map(|entry| entry.path().read_link()).filter(|target| target.starts_with(dir)).count()
}

#[tokio::test]
async fn unsynced_segments_and_their_sync_hold_a_bounded_number_of_descriptors() {
    let (dir, mut log) = real(LogConfig { segment_bytes: 130, ..small() });
    fill(&mut log, 150, 1);
    let job = log.begin_sync(SyncScope::Full).unwrap().unwrap();
    assert!(open_files_below(dir.path()) < 2 * 64);
    job.run().await.unwrap();
    assert_eq!(log.finish_sync(job), Offset(450));
}

#[tokio::test]
async fn a_full_sync_leaves_the_file_cache_to_the_batches() {
    for batches in [1, 8] {
        let (_dir, mut log) = real(small());
        fill(&mut log, batches, 1);
        sync(&mut log, SyncScope::Full).await;
        assert_eq!(log.files.file_cache.open_files(), 1);
    }
}

#[test]
fn a_failed_roll_leaves_no_segment_behind() {
    let (_dir, mut log) = real(small());
    fill(&mut log, 1, 1);
    std::fs::create_dir(log.dir().join("00000000000000000003.index")).unwrap();
    append(&mut log, &[&batch(3, 1, 1, 1000, 1900)]).unwrap_err();
    assert!(!log.dir().join("00000000000000000003.log").exists());
}

#[tokio::test]
async fn a_removed_segment_takes_the_log_out_of_service() {
    let (_dir, mut log) = real(small());
    fill(&mut log, 40, 1);
    sync(&mut log, SyncScope::Full).await;
    log.files.remove(Offset(0), file_names::FileKind::Log).unwrap();
    assert!(
        log.read(ReadRequest { from: Offset(0), below: Offset(3), max_bytes: 700, at_least_one: true })
            .is_err()
    );
    assert!(matches!(log.unusable(), Some(Unusable::Inaccessible(_))));
}

#[tokio::test(start_paused = true)]
async fn a_log_without_timestamps_rolls_by_time_while_it_is_written() {
    let mut bench = Bench::new(1);
    bench.config.segment_ms = 2500;
    let (mut log, _) = bench.open(known(0));
    for offset in 0..7 {
        append(&mut log, &[&batch(offset, 1, 1, -1, 10)]).unwrap();
        bench.context.clock.sleep(std::time::Duration::from_secs(1)).await;
    }
    assert_eq!(log.segment_count(), 3);
}

#[tokio::test]
async fn a_full_sync_detects_the_removal_of_the_open_segment() {
    let (_dir, mut log) = real(small());
    fill(&mut log, 1, 1);
    log.files.disk.remove_file(&log.files.path(Offset(0), file_names::FileKind::Log)).unwrap();
    assert!(log.begin_sync(SyncScope::Full).is_err());
    assert!(matches!(log.unusable(), Some(Unusable::Inaccessible(_))));
}

#[tokio::test(start_paused = true)]
async fn deleted_segments_keep_their_names_and_are_queued_again_after_a_restart() {
    use futures_util::FutureExt as _;

    let mut bench = Bench::new(1);
    let (log, _) = bench.open(RecoveryOptions::unknown());
    let delete = || {
        log.files.create(Offset(7), file_names::FileKind::Log).unwrap();
        log.files.rename_to_deleted(Offset(7)).unwrap()
    };
    let deleted = [delete(), delete()];
    assert_ne!(deleted[0], deleted[1]);

    let (log, _) = bench.crash(log, Crash::Process, known(0));
    let mut queued: Vec<_> = std::iter::from_fn(|| log.shared.deleted_files.next().now_or_never()).collect();
    queued.sort();
    assert_eq!(queued, deleted);
}

#[test]
fn a_search_by_time_passes_a_batch_that_the_cleaner_of_kafka_has_emptied() {
    let (_dir, mut log) = real(LogConfig::default());
    let mut emptied = batch(0, 3, 0, 900, 0);
    let header = quorate_protocol::batch::BatchHeader::parse(&emptied).unwrap();
    quorate_protocol::batch::rewrite(
        &mut emptied,
        &quorate_protocol::batch::BatchHeader { count: 0, ..header },
    );
    append(&mut log, &[&emptied, &batch(3, 1, 0, 500, 9), &batch(4, 1, 0, 700, 9)]).unwrap();
    let found = [log.first_batch_since(100), log.batch_with_max_timestamp(Offset(0))];
    assert_eq!(found.map(|found| found.unwrap().unwrap().header.base_offset), [Offset(3), Offset(4)]);
}
