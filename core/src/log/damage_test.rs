//! The log with damaged, truncated or missing files.

use std::path::PathBuf;

use super::{
    testing::{Bench, append, batch, known, read_all, sync},
    *,
};
use crate::{
    ids::{LeaderEpoch, Offset},
    runtime::{
        Disk as _, Open,
        simulated::{Crash, Fault},
    },
};

/// Appends batches of three records and 121 bytes until the log ends at `end`.
fn fill(log: &mut Log, end: i64) {
    while log.end_offset().0 < end {
        let base = log.end_offset().0;
        append(log, &[&batch(base, 3, 1, 1000 + base, 60)]).unwrap();
    }
}

fn segment(base: i64) -> PathBuf {
    format!("/data/orders-0/{base:020}.log").into()
}

fn read_request(from: i64) -> ReadRequest {
    ReadRequest { from: Offset(from), below: Offset(i64::MAX), max_bytes: 1000, at_least_one: true }
}

#[tokio::test(start_paused = true)]
async fn a_flipped_bit_below_the_recovery_point_is_never_served() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 120);
    sync(&mut log, SyncScope::Full).await;
    bench.disk.flip_bit(&segment(0), 121 * 2 + 80, 3).unwrap();
    let (mut log, recovery) = bench.crash(log, Crash::PowerLoss, known(120));
    assert_eq!(
        (recovery.damage, recovery.checked_bytes),
        (None, 0),
        "recovery reads nothing below the recovery point"
    );
    let Err(ReadError::Unusable(Unusable::Damaged(damage))) = log.read(read_request(0)) else {
        panic!("a damaged batch was served")
    };
    assert_eq!((damage.offset, damage.position), (Offset(6), 242));
    assert!(log.read(read_request(60)).is_err(), "the partition is out of service");
    assert!(matches!(append(&mut log, &[&batch(120, 1, 1, 0, 1)]), Err(AppendError::Unusable(_))));
    assert!(matches!(log.begin_sync(SyncScope::Full), Ok(None)));
}

#[tokio::test(start_paused = true)]
async fn a_batch_with_a_too_large_offset_is_reported_and_not_the_next_one() {
    // Found by a read and by recovery.
    for recovery_point in [120, 0] {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, 120);
        sync(&mut log, SyncScope::Full).await;
        // Changes the last byte of offset 12, which becomes 14.
        bench.disk.flip_bit(&segment(0), 121 * 4 + 7, 1).unwrap();
        let (mut log, _) = bench.crash(log, Crash::Process, known(recovery_point));
        let Err(ReadError::Unusable(Unusable::Damaged(damage))) = log.read(read_request(0)) else {
            panic!("a batch was served with a wrong offset")
        };
        assert_eq!((damage.offset, damage.position), (Offset(12), 484));
        assert_eq!(log.truncate_at_damage().unwrap(), Offset(12));
    }
}

#[tokio::test(start_paused = true)]
async fn damage_is_truncated_only_on_request() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 120);
    sync(&mut log, SyncScope::Full).await;
    bench.disk.flip_bit(&segment(0), 121 * 2 + 80, 3).unwrap();
    let (log, recovery) = bench.crash(log, Crash::Process, known(0));
    let damage = recovery.damage.unwrap();
    assert_eq!((damage.offset, recovery.torn_tail), (Offset(6), None));
    let (mut log, again) = bench.crash(log, Crash::PowerLoss, known(0));
    assert!(
        again.damage.is_some() && again.torn_tail.is_none(),
        "after a power cut it is still damage, not a torn tail"
    );
    assert_eq!(log.truncate_at_damage().unwrap(), Offset(6));
    fill(&mut log, 60);
    assert_eq!(read_all(&mut log, 0, 60).len(), 20 * 121);
    let (mut log, recovery) = bench.crash(log, Crash::Process, known(0));
    assert_eq!((log.end_offset(), recovery.damage), (Offset(60), None));

    sync(&mut log, SyncScope::Full).await;
    bench.disk.flip_bit(&segment(0), 121 * 10 + 80, 3).unwrap();
    let (_, recovery) = bench.crash(log, Crash::PowerLoss, known(0));
    assert!(
        recovery.damage.is_none() && recovery.torn_tail.is_some(),
        "the log was valid in between: {recovery:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_torn_tail_is_truncated_once_and_reported() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 12);
    drop(log);
    let file = bench.disk.open(&segment(0), Open::Write).unwrap();
    file.set_len(121 * 4 - 7).unwrap();
    let (log, _) = bench.open(RecoveryOptions::unknown());
    let (log, recovery) = {
        drop(file);
        assert_eq!(log.end_offset(), Offset(9));
        bench.crash(log, Crash::Process, known(0))
    };
    assert_eq!(
        (log.end_offset(), recovery.torn_tail),
        (Offset(9), None),
        "the second recovery finds no torn tail"
    );
}

#[tokio::test(start_paused = true)]
async fn a_log_that_ends_below_the_recovery_point_is_damaged() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 12);
    sync(&mut log, SyncScope::Full).await;
    bench.disk.open(&segment(0), Open::Write).unwrap().set_len(121 * 2).unwrap();
    let (log, recovery) = bench.crash(log, Crash::Process, known(12));
    assert_eq!(recovery.damage.unwrap().offset, Offset(6));
    assert!(matches!(log.unusable(), Some(Unusable::Damaged(_))));
}

#[tokio::test(start_paused = true)]
async fn a_torn_tail_after_a_truncation_below_the_checkpoint_is_not_damage() {
    let mut bench = Bench::new(3);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 12);
    sync(&mut log, SyncScope::Full).await;
    let kept = log.recovery_point_to_checkpoint(Offset(0));
    log.set_checkpointed(kept, Offset(0)).unwrap();
    assert_eq!(log.truncate_to(Offset(6)).unwrap(), Offset(6));
    fill(&mut log, 12);
    bench.disk.open(&segment(0), Open::Write).unwrap().set_len(121 * 3 + 50).unwrap();
    let (mut log, recovery) = bench.crash(log, Crash::Process, known(12));
    assert_eq!((recovery.damage, log.end_offset()), (None, Offset(9)));
    sync(&mut log, SyncScope::Full).await;
    let kept = log.recovery_point_to_checkpoint(Offset(0));
    log.set_checkpointed(kept, Offset(0)).unwrap();
    assert!(!bench.disk.exists(&bench.dir.join("recovery-point-lowered")).unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_failed_sync_does_not_raise_the_synced_end() {
    let bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 12);
    bench.disk.inject(".log", Fault::FailSync, 1);
    let job = log.begin_sync(SyncScope::Batches).unwrap().unwrap();
    assert!(job.run().await.is_err());
    assert_eq!(log.synced_end(), Offset(0));
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_rejects_appends_and_keeps_existing_batches() {
    let bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 12);
    let all = read_all(&mut log, 0, 12);
    bench.disk.set_capacity(Some(all.len() as u64 + 60));
    let refused = append(&mut log, &[&batch(12, 3, 1, 0, 60)]);
    assert!(matches!(refused, Err(AppendError::Disk(_))), "{refused:?}");
    assert!(log.unusable().is_none() && log.health().is_full() && log.health().failure().is_none());
    assert_eq!(read_all(&mut log, 0, 12), all);
    bench.disk.heal();
    fill(&mut log, 24);
    assert_eq!(read_all(&mut log, 0, 24).len(), 8 * 121);
}

#[tokio::test(start_paused = true)]
async fn a_failed_write_is_recorded_in_the_disk_health() {
    let bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 12);
    bench.disk.inject(".log", Fault::FailWrite, 1);
    assert!(matches!(append(&mut log, &[&batch(12, 3, 1, 0, 60)]), Err(AppendError::Disk(_))));
    assert!(log.health().failure().is_some());
}

/// Changes every byte of every file in three ways, with the page cache kept and lost. Every operation must return, and
/// no batch with an invalid checksum may be served.
#[tokio::test(start_paused = true)]
async fn a_changed_byte_in_any_file_causes_no_panic_and_is_never_served() {
    let bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 75);
    sync(&mut log, SyncScope::Full).await;
    log.write_producer_snapshot(&producer_states::ProducerStates::default(), Offset(75)).unwrap();
    fill(&mut log, 81);
    drop(log);
    let names = bench.disk.list(&bench.dir).unwrap();
    let files: Vec<(PathBuf, Vec<u8>)> = names
        .iter()
        .map(|name| bench.dir.join(name))
        .map(|path| {
            let content = crate::runtime::read_file(&bench.disk, &path, 1 << 20).unwrap();
            (path, content)
        })
        .collect();
    assert!(files.len() >= 8, "{names:?}");
    for (path, content) in &files {
        // All bytes of a payload are equivalent.
        let step = if path.extension().is_some_and(|kind| kind == "log") { 7 } else { 1 };
        for at in (0..content.len()).step_by(step) {
            for garbage in [0_u8, 0xff, content[at] ^ 0x10] {
                restore(&bench, &files);
                let mut damaged = content.clone();
                damaged[at] = garbage;
                write(&bench, path, &damaged);
                probe(&bench, if at % 2 == 0 { PageCache::Kept } else { PageCache::Lost });
            }
        }
        for len in [0, 1, content.len() / 2, content.len().saturating_sub(1)] {
            restore(&bench, &files);
            write(&bench, path, &content[..len]);
            probe(&bench, PageCache::Lost);
        }
    }
}

fn write(bench: &Bench, path: &std::path::Path, content: &[u8]) {
    let file = bench.disk.open(path, Open::Write).unwrap();
    file.set_len(0).unwrap();
    file.write_at(&mut [std::io::IoSlice::new(content)], 0).unwrap();
}

fn restore(bench: &Bench, files: &[(PathBuf, Vec<u8>)]) {
    for name in bench.disk.list(&bench.dir).unwrap() {
        bench.disk.remove_file(&bench.dir.join(name)).unwrap();
    }
    files.iter().for_each(|(path, content)| write(bench, path, content));
}

/// Opens the log and calls all of its functions. `read_all` verifies every checksum.
fn probe(bench: &Bench, page_cache: PageCache) {
    let options = RecoveryOptions { page_cache, ..known(75) };
    bench.context.shared.health.forget_lost_writes();
    let Ok((mut log, _)) = Log::open(&bench.dir, bench.config, &bench.context, options) else { return };
    let _ = log.load_producer_states();
    let _ = log.first_batch_since(1040);
    let _ = log.batch_with_max_timestamp(Offset(0));
    let (start, end) = (log.local_start(), log.end_offset());
    let mut from = start;
    while let Ok(FetchDataInfo { region: Some(region), .. }) =
        log.read(ReadRequest { from, ..read_request(0) })
    {
        let bytes = region.read().unwrap();
        let before = from;
        for batch in quorate_protocol::batch::Batches::of(&bytes).map_while(Result::ok) {
            batch.check_crc().unwrap();
            from = batch.header().next_offset();
        }
        assert!(from > before && from <= end, "from {before} to {from} of {end}");
    }
    let _ = append(&mut log, &[&batch(end.0, 1, 9, 5000, 10)]);
    let _ = log.truncate_to(Offset(40));
    let _ = log.delete_before(Offset(20));
    let _ = log.truncate_at_damage();
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_keeps_the_offsets_of_a_log_whose_batches_were_all_deleted() {
    for seed in 0..40 {
        let mut bench = Bench::new(seed);
        bench.config.retention_ms = Some(100);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, 120);
        if seed % 4 == 0 {
            sync(&mut log, SyncScope::Full).await;
        }
        if seed % 2 == 0 {
            log.delete_old_segments(i64::MAX, Offset(120)).unwrap();
        } else {
            log.delete_before(Offset(120)).unwrap();
        }
        assert_eq!((log.local_start(), log.end_offset()), (Offset(120), Offset(120)));
        let synced = log.synced_end();
        let (mut log, _) = bench.crash(log, Crash::PowerLossDuringWriteback, RecoveryOptions::unknown());
        assert!(log.end_offset() >= synced, "seed {seed}: {} after {synced} was synced", log.end_offset());
        fill(&mut log, 240);
        sync(&mut log, SyncScope::Batches).await;
        assert_eq!(log.synced_end(), log.end_offset());
    }
}

#[tokio::test(start_paused = true)]
async fn an_emptied_log_does_not_end_in_an_older_epoch() {
    let mut bench = Bench::new(1);
    bench.config.retention_ms = Some(100);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 60);
    sync(&mut log, SyncScope::Full).await;
    append(&mut log, &[&batch(60, 3, 2, 2000, 60)]).unwrap();
    sync(&mut log, SyncScope::Batches).await;
    log.delete_old_segments(i64::MAX, Offset(63)).unwrap();
    sync(&mut log, SyncScope::Batches).await;
    let options = RecoveryOptions { log_start: Some(Offset(63)), ..known(60) };
    let (log, _) = bench.crash(log, Crash::PowerLoss, options);
    assert_eq!((log.local_start(), log.end_offset()), (Offset(63), Offset(63)));
    assert_eq!(
        log.latest_epoch(),
        None,
        "the leader would return 60 as the end of epoch 1, and the log would be truncated"
    );
}

#[tokio::test(start_paused = true)]
async fn a_log_start_checkpoint_beyond_the_end_deletes_nothing() {
    for (checkpoint, start, is_damaged) in [(60, 60, false), (61, 0, true), (6000, 0, true)] {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, 60);
        sync(&mut log, SyncScope::Full).await;
        let options = RecoveryOptions {
            log_start: Some(Offset(checkpoint)),
            high_watermark: Some(Offset(30)),
            is_complete: true,
            ..known(30)
        };
        let (mut log, report) = bench.crash(log, Crash::PowerLoss, options);
        assert_eq!((report.damage.is_some(), log.is_usable()), (is_damaged, !is_damaged));
        assert_eq!(log.truncate_at_damage().unwrap(), Offset(60));
        assert_eq!(log.local_start(), Offset(start));
        assert!(log.read(read_request(start)).is_ok());
    }
}

fn prefetch_and_read(log: &mut Log, from: i64) -> Result<FetchDataInfo, ReadError> {
    let target = PrefetchTarget::Batches { from: Offset(from), max_bytes: 1000 };
    let mut prefetch = log.begin_prefetch(target).unwrap();
    prefetch.run(ReadPace::Stepwise);
    log.finish_prefetch(prefetch);
    log.read(read_request(from))
}

#[tokio::test(start_paused = true)]
async fn damage_of_batches_that_this_process_has_written_is_detected() {
    for is_cut in [false, true] {
        let bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, 120);
        sync(&mut log, SyncScope::Full).await;
        prefetch_and_read(&mut log, 0).unwrap();
        if is_cut {
            bench.disk.open(&segment(0), Open::Write).unwrap().set_len(121 * 2 + 80).unwrap();
        } else {
            bench.disk.flip_bit(&segment(0), 121 * 2 + 80, 3).unwrap();
            bench.context.clock.sleep(std::time::Duration::from_secs(60)).await;
        }
        let Err(ReadError::Unusable(Unusable::Damaged(damage))) = prefetch_and_read(&mut log, 0) else {
            panic!("a damaged batch was served")
        };
        assert_eq!((damage.offset, damage.position), (Offset(6), 242));
        assert_eq!(log.truncate_at_damage().unwrap(), Offset(6));
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_without_space_for_index_entries_leaves_the_log_in_service() {
    let mut bench = Bench::new(1);
    bench.config = LogConfig { index_interval_bytes: 0, ..LogConfig::default() };
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 3);
    for base in (3..300).step_by(3) {
        bench.disk.set_capacity(Some(bench.disk.used_bytes() + 121));
        append(&mut log, &[&batch(base, 3, 1, 1000 + base, 60)]).unwrap();
    }
    bench.disk.set_capacity(None);
    assert_eq!(sync(&mut log, SyncScope::Full).await, Offset(300));
    assert_eq!(read_all(&mut log, 150, 300).len(), 50 * 121);
}

#[tokio::test(start_paused = true)]
async fn retention_deletes_the_sealed_segments_of_a_full_disk() {
    let mut bench = Bench::new(1);
    bench.config.retention_ms = Some(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 120);
    bench.disk.set_capacity(Some(0));
    log.prepare_deletion(i64::MAX, Offset(120)).unwrap();
    log.delete_old_segments(i64::MAX, Offset(120)).unwrap();
    assert_eq!(log.segment_count(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_empty_index_of_one_large_batch_is_not_rebuilt() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    for base in 0..3 {
        append(&mut log, &[&batch(base, 1, 1, 1000, 1500)]).unwrap();
    }
    sync(&mut log, SyncScope::Full).await;
    bench.disk.inject("index", Fault::FailSync, u32::MAX);
    let (mut log, _) = bench.crash(log, Crash::Process, known(3));
    assert_eq!(read_all(&mut log, 0, 3).len(), 3 * 1561);
    assert_eq!(bench.disk.failed_syncs(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_read_without_space_for_a_batch_does_not_access_the_disk() {
    let bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 120);
    bench.disk.inject("orders", Fault::FailRead, u32::MAX);
    assert!(log.read(ReadRequest { max_bytes: 0, at_least_one: false, ..read_request(0) }).unwrap().has_more);
}

#[tokio::test(start_paused = true)]
async fn a_missing_index_is_rebuilt_when_the_log_is_loaded() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, 120);
    sync(&mut log, SyncScope::Full).await;
    let index = segment(0).with_extension("index");
    bench.disk.remove_file(&index).unwrap();
    bench.crash(log, Crash::Process, known(120));
    assert!(!bench.disk.open(&index, Open::Read).unwrap().is_empty().unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_prefetch_loads_the_batch_with_the_largest_timestamp() {
    let bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    append(&mut log, &[&batch(0, 3, 1, 9000, 100)]).unwrap();
    fill(&mut log, 120);
    assert_eq!(log.begin_prefetch(PrefetchTarget::MaxTimestampOfLog).unwrap().run(ReadPace::Full), 161);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_survives_a_crash_in_its_full_truncation_keeps_its_producer_snapshot() {
    for step in 0.. {
        let bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, 75);
        sync(&mut log, SyncScope::Full).await;
        log.write_producer_snapshot(&producer_states::ProducerStates::default(), Offset(75)).unwrap();
        bench.disk.cut_power_after(bench.disk.operations() + step);
        let is_complete = log.truncate_fully_and_start_at(Offset(500)).is_ok();
        drop(log);
        bench.disk.crash(Crash::Process);
        let (log, _) = bench.open(RecoveryOptions::unknown());
        let snapshots = log.list_snapshots().unwrap();
        if is_complete {
            return assert_eq!(snapshots, []);
        }
        assert!(log.end_offset() != Offset(75) || snapshots.contains(&Offset(75)), "step {step}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_header_before_a_truncation_or_other_damage_does_not_fail_the_disk() {
    for (first, has_second) in (1..10).flat_map(|batch| [(batch, true), (batch, false)]) {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, 120);
        sync(&mut log, SyncScope::Full).await;
        // The magic byte of one batch, and a record of the next.
        bench.disk.flip_bit(&segment(0), 121 * first + 16, 3).unwrap();
        bench.disk.flip_bit(&segment(0), 121 * (first + 1) + 80, 3).unwrap();
        let (mut log, _) = bench.crash(log, Crash::Process, known(120));
        let second = 3 * (first as i64 + 1);
        match has_second {
            true => assert!(log.read(read_request(second)).is_err()),
            false => assert!(log.truncate_to(Offset(second)).is_err()),
        }
        assert_eq!(log.health().failure(), None, "batch {first}");
        assert_eq!(log.truncate_at_damage().unwrap(), Offset(second - 3), "batch {first}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_segment_whose_indexes_are_not_open_is_truncated_at_its_damage() {
    // The first segment has one large batch, and so an empty index, or many small ones.
    for (payload, position) in [(1800, 0), (60, 484)] {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        append(&mut log, &[&batch(0, 3, 1, 1000, payload)]).unwrap();
        fill(&mut log, 120);
        sync(&mut log, SyncScope::Full).await;
        let (mut log, _) = bench.crash(log, Crash::Process, known(120));
        let reason = quorate_protocol::batch::BatchError::Offsets { base: 0, delta: 0 };
        // As the log cleaner does, which reads no index.
        log.handle_scan_error(0, scan::ScanError::Corrupt { position, reason });
        let end = i64::from(position) / 121 * 3;
        assert_eq!(log.truncate_at_damage().unwrap(), Offset(end));
        fill(&mut log, 60);
        assert_eq!(read_all(&mut log, 0, 60).len(), 20 * 121);
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_recovery_finds_damaged_ends_at_the_damage_with_its_leader_epochs() {
    // Without the checkpoint, the damage is found while the leader epochs are rebuilt.
    for has_checkpoint in [false, true] {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, 15);
        append(&mut log, &[&batch(15, 3, 2, 2000, 60)]).unwrap();
        sync(&mut log, SyncScope::Full).await;
        // The magic bytes of the last two batches.
        bench.disk.flip_bit(&segment(0), 121 * 4 + 16, 3).unwrap();
        bench.disk.flip_bit(&segment(0), 121 * 5 + 16, 3).unwrap();
        if !has_checkpoint {
            bench.disk.remove_file(&segment(0).with_file_name(leader_epoch_cache::EPOCH_FILE)).unwrap();
        }
        let (mut log, recovery) = bench.crash(log, Crash::Process, known(18));
        let damage = recovery.damage.unwrap();
        assert_eq!((damage.offset, damage.position), (Offset(12), 484), "checkpoint: {has_checkpoint}");
        assert_eq!(log.epochs().latest().map(|latest| latest.start), Some(Offset(0)));
        assert_eq!(log.truncate_at_damage().unwrap(), Offset(12));
        fill(&mut log, 60);
        assert_eq!(read_all(&mut log, 0, 60).len(), 20 * 121);
    }
}

#[tokio::test(start_paused = true)]
async fn a_negative_leader_epoch_in_the_first_batch_is_damage() {
    // Found by a read after the leader epochs were rebuilt, and by recovery.
    for recovery_point in [120, 0] {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, 120);
        sync(&mut log, SyncScope::Full).await;
        bench.disk.flip_bit(&segment(0), 12, 7).unwrap();
        bench.disk.remove_file(&segment(0).with_file_name(leader_epoch_cache::EPOCH_FILE)).unwrap();
        let (mut log, _) = bench.crash(log, Crash::Process, known(recovery_point));
        assert!(log.read(read_request(0)).is_err(), "recovery point {recovery_point}");
        assert_eq!(log.truncate_at_damage().unwrap(), Offset(0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_epoch_beyond_that_of_the_partition_is_damage() {
    // In the middle, and in the last batch, where it is no torn tail.
    for (damaged, page_cache) in [(2, PageCache::Kept), (4, PageCache::Kept), (4, PageCache::Lost)] {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, 15);
        bench.disk.flip_bit(&segment(0), 121 * damaged + 13, 0).unwrap();
        let options = RecoveryOptions { leader_epoch: Some(LeaderEpoch(1)), page_cache, ..known(0) };
        let (_, recovery) = bench.crash(log, Crash::Process, options);
        assert_eq!(recovery.damage.map(|damage| u64::from(damage.position)), Some(121 * damaged));
    }
}
