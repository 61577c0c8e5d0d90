//! Damage in the fields of a batch that its checksum does not cover.

use std::{ops::Range, path::PathBuf};

use quorate_protocol::batch::BatchHeader;

use super::{
    testing::{Bench, append, batch, known, read_all, sync},
    *,
};
use crate::{
    ids::{LeaderEpoch, Offset},
    runtime::{Disk as _, simulated::Crash},
};

/// With a power of two, a damaged length can end at another batch.
const BATCH_BYTES: u64 = 128;
const BATCHES_PER_SEGMENT: i64 = 15;
const BATCHES: i64 = 20;
const EPOCH: i32 = 5;

/// Base offset, length, leader epoch and magic.
const UNCHECKED: Range<u64> = 0..17;

fn record(offset: i64) -> Vec<u8> {
    batch(offset, 1, EPOCH, 1000 + offset, BATCH_BYTES as usize - 61)
}

fn place(offset: i64) -> (PathBuf, u64) {
    let base = offset / BATCHES_PER_SEGMENT * BATCHES_PER_SEGMENT;
    (format!("/data/orders-0/{base:020}.log").into(), (offset - base) as u64 * BATCH_BYTES)
}

/// Reads each offset on its own, backwards, so that no earlier read has verified a neighbour.
fn assert_no_wrong_batch_is_served(log: &mut Log, case: &str) {
    for offset in (0..log.end_offset().0).rev() {
        let request =
            ReadRequest { from: Offset(offset), below: Offset(i64::MAX), max_bytes: 1, at_least_one: true };
        let Ok(read) = log.read(request) else { return };
        let bytes = read.region.map(|region| region.read().unwrap().to_vec());
        let header = bytes.as_deref().map(BatchHeader::parse);
        assert!(bytes == Some(record(offset)), "{case}: offset {offset} is {header:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_is_truncated_exactly_at_a_batch_with_any_damaged_field() {
    let shutdowns = [(Crash::Process, BATCHES), (Crash::Process, 0), (Crash::PowerLoss, 0)];
    // The first and the last of the log and of a segment, one with an index entry, and one without.
    for (damaged, (crash, recovery_point)) in
        [0, 2, 3, 14, 15, 19].into_iter().flat_map(|damaged| shutdowns.map(|shutdown| (damaged, shutdown)))
    {
        for (byte, bit) in UNCHECKED.flat_map(|byte| [0, 1, 7].map(|bit| (byte, bit))) {
            // Above the recovery point, this gives a valid log that begins with an earlier epoch.
            if (damaged, recovery_point, byte, bit) == (0, 0, 15, 0) {
                continue;
            }
            let case = format!("batch {damaged}, byte {byte}, bit {bit}, {crash:?} at {recovery_point}");
            let mut bench = Bench::new(1);
            let (mut log, _) = bench.open(RecoveryOptions::unknown());
            (0..BATCHES).for_each(|offset| _ = append(&mut log, &[&record(offset)]).unwrap());
            sync(&mut log, SyncScope::Full).await;
            let (path, position) = place(damaged);
            bench.disk.flip_bit(&path, position + byte, bit).unwrap();
            let options = RecoveryOptions { leader_epoch: Some(LeaderEpoch(EPOCH)), ..known(recovery_point) };
            let (mut log, _) = bench.crash(log, crash, options);
            assert_no_wrong_batch_is_served(&mut log, &case);
            assert_eq!(log.truncate_at_damage().unwrap(), Offset(damaged), "{case}");
            assert!(log.has_kept_segments(), "{case}");
            let intact: Vec<u8> = (0..damaged).flat_map(record).collect();
            assert!(read_all(&mut log, 0, damaged) == intact, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_too_large_leader_epoch_is_reported_and_not_the_next_batch() {
    for damaged in [3, 14] {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        (0..BATCHES).for_each(|offset| _ = append(&mut log, &[&record(offset)]).unwrap());
        let (path, position) = place(damaged);
        bench.disk.flip_bit(&path, position + 15, 1).unwrap();
        let (log, report) = bench.crash(log, Crash::Process, known(0));
        assert_eq!(report.damage.unwrap().offset, Offset(damaged));
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(EPOCH)));
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_log_with_a_damaged_last_offset_is_known() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    (0..3).for_each(|offset| _ = append(&mut log, &[&record(offset)]).unwrap());
    sync(&mut log, SyncScope::Full).await;
    let (path, position) = place(2);
    bench.disk.flip_bit(&path, position + 6, 0).unwrap();
    let (_, report) = bench.crash(log, Crash::Process, known(3));
    assert_eq!(report.written_end.map(|written| written.end), Some(Offset(3)));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_last_offset_delta_does_not_move_the_end_of_the_log() {
    // The delta of the last batch, which has two records, grows or shrinks.
    for (byte, bit) in [(24, 6), (26, 0)] {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        append(&mut log, &[&record(0), &batch(1, 2, EPOCH, 1001, 67)]).unwrap();
        sync(&mut log, SyncScope::Full).await;
        let (path, position) = place(1);
        bench.disk.flip_bit(&path, position + byte, bit).unwrap();
        let (mut log, _) = bench.crash(log, Crash::Process, known(3));
        assert!(log.unusable().is_some(), "byte {byte}");
        assert_eq!(log.truncate_at_damage().unwrap(), Offset(1), "byte {byte}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_base_offset_does_not_end_the_replay_of_producers_silently() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    (0..BATCHES).for_each(|offset| _ = append(&mut log, &[&record(offset)]).unwrap());
    sync(&mut log, SyncScope::Full).await;
    let (path, position) = place(3);
    bench.disk.flip_bit(&path, position + 5, 1).unwrap();
    let (mut log, _) = bench.crash(log, Crash::Process, known(BATCHES));
    assert!(log.load_producer_states().is_err());
    assert_eq!(log.truncate_at_damage().unwrap(), Offset(3));
}

#[tokio::test(start_paused = true)]
async fn a_replicated_gap_before_the_last_batch_is_no_damage() {
    let mut bench = Bench::new(1);
    let marker = bench.dir.join("offset-gaps");
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    append(&mut log, &[&record(0), &record(7)]).unwrap();
    sync(&mut log, SyncScope::Batches).await;
    let (mut log, _) = bench.crash(log, Crash::PowerLoss, known(0));
    assert_eq!(log.end_offset(), Offset(8));

    sync(&mut log, SyncScope::Full).await;
    let recovery_point = log.recovery_point_to_checkpoint(Offset(0));
    log.set_checkpointed(recovery_point, Offset(0)).unwrap();
    assert!(!bench.disk.exists(&marker).unwrap());
    let (log, _) = bench.crash(log, Crash::Process, known(recovery_point.0));
    assert_eq!((log.end_offset(), log.unusable()), (Offset(8), None));
}

#[tokio::test(start_paused = true)]
async fn a_lower_epoch_after_a_full_truncation_is_no_damage() {
    let mut bench = Bench::new(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    append(&mut log, &[&batch(0, 1, 65_536, 1000, 60)]).unwrap();
    sync(&mut log, SyncScope::Full).await;
    log.truncate_fully_and_start_at(Offset(10)).unwrap();
    append(&mut log, &[&record(10)]).unwrap();
    let (log, _) = bench.crash(log, Crash::Process, known(10));
    assert!(log.is_usable());
    assert_eq!(log.epochs().epoch_for_offset(Offset(10)), Some(LeaderEpoch(EPOCH)));
}
