//! Kept segments from the truncation to their deletion.

use std::{ops::Range, path::PathBuf, time::Duration};

use crate::{
    ids::Offset,
    log::{
        CompactionConfig, Log, LogConfig, ReadRequest, RecoveryOptions, SyncScope,
        testing::{Bench, append, batch, known, read_all, sync},
    },
    runtime::{Disk as _, Open, read_file, simulated::Crash},
};

const BATCH_BYTES: u64 = 121;
const END: i64 = 40;

fn record(offset: i64, epoch: i32) -> Vec<u8> {
    batch(offset, 1, epoch, 1000 + offset, 60)
}

fn records(offsets: Range<i64>) -> Vec<u8> {
    offsets.flat_map(|offset| record(offset, 1)).collect()
}

fn fill(log: &mut Log, end: i64, epoch: i32) {
    (log.end_offset().0..end).for_each(|offset| _ = append(log, &[&record(offset, epoch)]).unwrap());
}

fn request(from: i64) -> ReadRequest {
    ReadRequest { from: Offset(from), below: Offset(END), max_bytes: 10_000, at_least_one: true }
}

/// A log of three segments with flipped bits, by offset and byte. A read has found the first.
async fn damaged(seed: u64, flips: &[(i64, u64)]) -> (Bench, Log) {
    let mut bench = Bench::new(seed);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, END, 1);
    sync(&mut log, SyncScope::Full).await;
    for (offset, byte) in flips {
        let path = bench.dir.join(format!("{:020}.log", offset / 16 * 16));
        bench.disk.flip_bit(&path, (offset % 16) as u64 * BATCH_BYTES + byte, 0).unwrap();
    }
    let (mut log, _) = bench.crash(log, Crash::Process, known(END));
    assert!(log.read(request(flips[0].0)).is_err());
    (bench, log)
}

fn files(bench: &Bench, part: &str) -> Vec<PathBuf> {
    let names = bench.disk.list(&bench.dir).unwrap();
    names
        .iter()
        .filter(|name| name.contains(part) && !name.ends_with(".deleted"))
        .map(|name| bench.dir.join(name))
        .collect()
}

/// Returns the offsets whose batches are in no file.
fn destroyed(bench: &Bench) -> Vec<i64> {
    let mut paths = files(bench, ".log");
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    let bytes: Vec<u8> =
        paths.iter().flat_map(|path| read_file(&bench.disk, path, 1 << 20).unwrap()).collect();
    let is_stored =
        |offset: &i64| bytes.chunks(BATCH_BYTES as usize).any(|stored| stored == record(*offset, 1));
    (0..END).filter(|offset| !is_stored(offset)).collect()
}

fn release(log: &mut Log, is_complete: bool) {
    release_below(log, log.end_offset(), is_complete);
}

fn release_below(log: &mut Log, high_watermark: Offset, is_complete: bool) {
    while let Some(mut scan) = log.kept().begin_scan() {
        scan.run();
        log.kept().finish_scan(scan);
    }
    log.kept().release(high_watermark, is_complete);
}

fn restore(log: &mut Log) -> i64 {
    while let Some(bytes) = log.kept().read(500).unwrap() {
        append(log, &[&bytes]).unwrap();
    }
    log.end_offset().0
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_at_any_step_of_a_repair_destroys_no_intact_batch() {
    for step in 0.. {
        let (mut bench, mut log) = damaged(step, &[(5, 80)]).await;
        bench.disk.cut_power_after(bench.disk.operations() + step);
        // The second truncation is that of a follower which lacks tombstones.
        let is_complete =
            log.truncate_at_damage().is_ok() && log.truncate_fully_and_start_at(Offset(0)).is_ok();
        let (mut log, _) = bench.crash(log, Crash::PowerLossDuringWriteback, known(END));
        log.truncate_at_damage().unwrap();
        release(&mut log, false);
        assert_eq!(destroyed(&bench), [5], "step {step}");
        if is_complete {
            return assert_eq!(log.end_offset(), Offset(0));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn recovery_keeps_a_torn_tail_that_may_be_damage() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill(&mut log, END, 1);
    sync(&mut log, SyncScope::Batches).await;
    bench.disk.flip_bit(&files(&bench, ".log")[0], 5 * BATCH_BYTES + 80, 0).unwrap();
    let (log, _) = bench.crash(log, Crash::PowerLoss, known(0));
    let (log, _) = bench.crash(log, Crash::PowerLoss, known(0));
    assert_eq!((log.end_offset(), destroyed(&bench)), (Offset(5), vec![5]));
}

#[tokio::test(start_paused = true)]
async fn a_log_is_not_truncated_without_space_for_the_copy() {
    let (bench, mut log) = damaged(1, &[(5, 80)]).await;
    bench.disk.set_capacity(Some(bench.disk.used_bytes() + 500));
    assert!(log.truncate_at_damage().is_err());
    assert_eq!(destroyed(&bench), [5]);
    bench.disk.set_capacity(None);
    assert_eq!(log.truncate_at_damage().unwrap(), Offset(5));
}

#[tokio::test(start_paused = true)]
async fn each_kept_segment_is_deleted_when_its_replacement_is_synced_and_committed() {
    // In a record, and in base offset, leader epoch and length of the last batch of a segment.
    for flip in [(5, 80), (15, 6), (15, 7), (15, 15), (15, 11)] {
        let (bench, mut log) = damaged(1, &[flip]).await;
        log.truncate_at_damage().unwrap();
        for (end, before, after) in [(15, 3, 3), (31, 3, 2), (END, 2, 0)] {
            fill(&mut log, end, 1);
            release(&mut log, true);
            assert_eq!(files(&bench, ".kept-").len(), before, "{flip:?}: {end} is not synced");
            sync(&mut log, SyncScope::Batches).await;
            release_below(&mut log, Offset(flip.0), true);
            assert_eq!(files(&bench, ".kept-").len(), before, "{flip:?}: {end} is not committed");
            release(&mut log, true);
            assert_eq!(files(&bench, ".kept-").len(), after, "{flip:?}: {end} is synced");
        }
        assert_eq!((files(&bench, "kept"), destroyed(&bench)), (vec![], vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn records_that_others_have_replaced_are_kept_for_thirty_days_or_the_retention() {
    for is_deleted in [false, true] {
        let (bench, mut log) = damaged(1, &[(5, 80)]).await;
        log.truncate_at_damage().unwrap();
        fill(&mut log, 50, 2);
        sync(&mut log, SyncScope::Batches).await;
        bench.context.clock.sleep(Duration::from_secs(29 * 86_400)).await;
        release(&mut log, true);
        assert_eq!(destroyed(&bench), [5]);
        if is_deleted {
            log.delete_before(Offset(END)).unwrap();
        } else {
            bench.context.clock.sleep(Duration::from_secs(86_400)).await;
            release(&mut log, false);
            assert_eq!(destroyed(&bench), [5], "the replica is not in sync");
        }
        release(&mut log, !is_deleted);
        assert!(files(&bench, "kept").is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn the_intact_kept_batches_continue_the_log_after_each_replaced_one() {
    // A record, base offset, length, leader epoch and magic.
    for byte in [80, 7, 11, 15, 16] {
        let (mut bench, mut log) = damaged(1, &[(4, byte), (21, byte)]).await;
        log.truncate_at_damage().unwrap();
        let (mut log, _) = bench.crash(log, Crash::PowerLoss, known(END));
        for (fetched_end, restored_end) in [(4, 4), (5, 21), (22, END)] {
            fill(&mut log, fetched_end, 1);
            assert_eq!(restore(&mut log), restored_end, "byte {byte}");
        }
        assert!(read_all(&mut log, 0, END) == records(0..END), "byte {byte}");
    }
}

#[tokio::test(start_paused = true)]
async fn kept_batches_do_not_continue_a_log_that_has_diverged_from_them() {
    let (_bench, mut log) = damaged(1, &[(5, 80)]).await;
    log.truncate_at_damage().unwrap();
    fill(&mut log, 6, 2);
    assert_eq!(restore(&mut log), 6);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_log_returns_the_intact_batches_on_both_sides_of_the_damage() {
    for byte in [80, 7, 11, 15, 16] {
        let (_bench, mut log) = damaged(1, &[(4, byte)]).await;
        let mut read =
            |from| log.read_intact(request(from)).ok().map(|read| read.region.unwrap().read().unwrap());
        let expected = [Some(records(5..16).into()), Some(records(1..4).into()), None];
        assert!([read(5), read(1), read(4)] == expected, "byte {byte}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_tail_is_restored_and_deleted_piece_by_piece() {
    let mut bench = Bench::new(1);
    bench.config = LogConfig::default();
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    let mut large = batch(0, 1, 1, 1000, 1 << 20);
    let mut fill = |log: &mut Log, end: i64| {
        for offset in log.end_offset().0..end {
            large[..8].copy_from_slice(&offset.to_be_bytes());
            append(log, &[&large]).unwrap();
        }
    };
    fill(&mut log, 20);
    sync(&mut log, SyncScope::Full).await;
    bench.disk.flip_bit(&files(&bench, ".log")[0], 3 << 19, 0).unwrap();
    let (mut log, _) = bench.crash(log, Crash::Process, known(20));
    assert!(log.read(request(1)).is_err());
    log.truncate_at_damage().unwrap();
    fill(&mut log, 17);
    sync(&mut log, SyncScope::Batches).await;
    release(&mut log, false);
    let kept = files(&bench, ".kept-");
    assert!(kept.len() == 1 && read_file(&bench.disk, &kept[0], 4 << 20).is_ok(), "{kept:?}");
    assert!(log.kept().exceed_log_end());
    assert_eq!(restore(&mut log), 20);
    assert!(!log.kept().exceed_log_end());
}

/// Appends the batches of a compacted log that has every third offset.
fn fill_with_gaps(log: &mut Log, batches: Range<i64>) {
    batches.for_each(|number| _ = append(log, &[&record(3 * number, 1)]).unwrap());
}

/// A compacted log of three segments with damage in its batch 4, at offset 12.
async fn damaged_with_gaps(removed_tombstones_end: i64) -> (Bench, Log) {
    let mut bench = Bench::new(1);
    bench.config.compaction = Some(CompactionConfig::default());
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    fill_with_gaps(&mut log, 0..END);
    append(&mut log, &[&record(118, 1)]).unwrap();
    log.raise_removed_tombstones_end(Offset(removed_tombstones_end)).unwrap();
    sync(&mut log, SyncScope::Full).await;
    bench.disk.flip_bit(&files(&bench, ".log")[0], 4 * BATCH_BYTES + 80, 0).unwrap();
    let (mut log, _) = bench.crash(log, Crash::Process, known(119));
    assert!(log.read(request(12)).is_err());
    (bench, log)
}

#[tokio::test(start_paused = true)]
async fn a_compacted_log_is_served_and_restored_across_its_gaps() {
    let (_bench, mut log) = damaged_with_gaps(0).await;
    let batches = |numbers: Range<i64>| Vec::from_iter(numbers.flat_map(|number| record(3 * number, 1)));
    assert!(log.read_intact(request(10)).is_err());
    assert!(log.read_intact(request(22)).unwrap().region.unwrap().read().unwrap() == batches(8..16));
    log.truncate_at_damage().unwrap();
    assert_eq!(restore(&mut log), 10, "the damaged batch is no gap");
    fill_with_gaps(&mut log, 4..8);
    assert_eq!(restore(&mut log), 119);
    assert!(read_all(&mut log, 0, 118) == batches(0..END));
}

#[tokio::test(start_paused = true)]
async fn the_lost_end_of_a_segment_is_no_gap_of_a_compacted_log() {
    // Above the recovery point the loss is a torn tail, and below it damage.
    for recovery_point in [0, 14] {
        let mut bench = Bench::new(1);
        bench.config.compaction = Some(CompactionConfig::default());
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, END, 1);
        sync(&mut log, SyncScope::Full).await;
        let first = bench.disk.open(&files(&bench, ".log")[0], Open::Write).unwrap();
        first.set_len(12 * BATCH_BYTES).and_then(|()| first.sync_now()).unwrap();
        let (mut log, _) = bench.crash(log, Crash::PowerLoss, known(recovery_point));
        log.truncate_at_damage().unwrap();
        for (fetched_end, restored_end) in [(12, 12), (15, 15), (16, END)] {
            fill(&mut log, fetched_end, 1);
            assert_eq!(restore(&mut log), restored_end, "recovery point {recovery_point}");
        }
        assert!(read_all(&mut log, 0, END) == records(0..END));
    }
}

#[tokio::test(start_paused = true)]
async fn kept_batches_that_may_lack_a_tombstone_are_not_restored_after_a_full_truncation() {
    let (mut bench, mut log) = damaged_with_gaps(30).await;
    log.truncate_at_damage().unwrap();
    log.truncate_fully_and_start_at(Offset(0)).unwrap();
    let (mut log, _) = bench.crash(log, Crash::PowerLoss, known(0));
    for (fetched, restored_end) in [(0..8, 22), (8..11, 119)] {
        fill_with_gaps(&mut log, fetched);
        assert_eq!(restore(&mut log), restored_end);
    }
    sync(&mut log, SyncScope::Batches).await;
    release(&mut log, true);
    assert!(files(&bench, "kept").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_read_of_a_damaged_log_begins_at_the_index_entry() {
    let (bench, mut log) = damaged(1, &[(4, 80)]).await;
    bench.disk.break_sector(&files(&bench, ".log")[1], 0).unwrap();
    assert!(log.read_intact(request(30)).unwrap().region.unwrap().read().unwrap() == records(30..32));
}

#[tokio::test(start_paused = true)]
async fn a_second_repair_restores_no_batch_that_an_election_has_replaced() {
    let (mut bench, mut log) = damaged(1, &[(20, 100)]).await;
    log.truncate_at_damage().unwrap();
    fill(&mut log, 25, 1);
    fill(&mut log, 28, 2);
    sync(&mut log, SyncScope::Full).await;
    release(&mut log, true);
    bench.disk.flip_bit(&bench.dir.join(format!("{:020}.log", 16)), 9 * BATCH_BYTES + 100, 0).unwrap();
    let (mut log, _) = bench.crash(log, Crash::Process, known(28));
    assert!(log.read(request(25)).is_err());
    log.truncate_at_damage().unwrap();
    assert_eq!(restore(&mut log), 25);
}
