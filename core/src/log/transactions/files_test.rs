//! The format of the files, and their failures one at a time.

use super::*;

fn aborts(count: usize) -> Vec<Step> {
    [Data(1), Abort(1)].repeat(count)
}

fn contents(model: &Model) -> Vec<Vec<u8>> {
    model.files(".txnindex").iter().map(|path| read_file(&model.disk, path, 1 << 20).unwrap()).collect()
}

fn sync_snapshots(model: &Model) {
    for path in model.files(".snapshot") {
        model.disk.open(&path, Open::Write).unwrap().sync_now().unwrap();
    }
    model.disk.sync_dir(DIR.as_ref()).unwrap();
}

fn restart(model: &mut Model, crash: Crash) {
    model.disk.crash(crash);
    model.recover().unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_index_has_the_aborts_with_records_in_kafkas_format() {
    let steps = [Plain, Data(7), Data(8), Abort(7), Abort(9), Abort(8), Data(7), Commit(7)];
    let mut model = Model::new(0, small(), &steps).await;
    let entry = |fields: [i64; 4]| [&[0, 0], fields.map(i64::to_be_bytes).as_flattened()].concat();
    assert_eq!(contents(&model), [[entry([7, 1, 3, 2]), entry([8, 2, 5, 6])].concat()]);
    assert_eq!(model.log.aborted_transactions(Offset(6)..Offset(8)).unwrap(), []);
    assert!(!model.log.has_aborted_transactions(Offset(6)..Offset(8)));
    model.truncate(Offset(5)).unwrap();
    assert_eq!(contents(&model), [entry([7, 1, 3, 2])]);
    model.truncate(Offset(3)).unwrap();
    assert!(contents(&model).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_log_without_markers_has_no_further_files() {
    let mut model = Model::new(0, small(), &[Plain; 40]).await;
    restart(&mut model, Crash::PowerLoss);
    assert!(!model.log.aborted.has_markers());
    assert!(model.files(".txnindex").is_empty() && model.files(CHECKPOINT_FILE).is_empty());
}

#[tokio::test(start_paused = true)]
async fn synced_indexes_are_not_rebuilt_and_are_deleted_with_their_segments() {
    let mut model = Model::new(0, small(), &aborts(40)).await;
    sync_snapshots(&model);
    model.disk.crash(Crash::PowerLoss);
    model.disk.inject("00000000000000000000.log", Fault::FailRead, u32::MAX);
    model.recover().unwrap();
    model.check_all();
    assert!(!model.log.aborted.needs_sync());
    model.log.delete_before(model.log.active_start()).unwrap();
    assert_eq!(contents(&model).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_start_with_checkpoints_below_the_newest_snapshot_reads_only_the_last_batches() {
    for has_new_recovery_point in [true, false] {
        let mut model = Model::new(0, LogConfig::default(), &aborts(200)).await;
        // A replay of the segment would find this damage in the first marker.
        let position = Data(1).encode(0).len() + Abort(1).encode(1).len() - 9;
        model.disk.flip_bit(&model.files(".log")[0], position as u64, 0).unwrap();
        for _ in 0..3 {
            model.high_watermark = model.log.end;
            model.sync(SyncScope::Full, &[]).await.unwrap();
            model.write_checkpoint().unwrap();
            model.append(&aborts(2)).unwrap();
            model.snapshot().unwrap();
            assert_eq!(model.files(".snapshot").len(), 2);
            model.sync(SyncScope::Full, &[]).await.unwrap();
            if has_new_recovery_point {
                model.write_checkpoint().unwrap();
            }
            for _ in 0..2 {
                restart(&mut model, Crash::Process);
                model.check_all();
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_files_are_rebuilt_at_the_start() {
    let suffixes = [".txnindex", CHECKPOINT_FILE, ".snapshot"];
    for subset in 1..8 {
        let steps = [vec![Data(2)], aborts(30), vec![Abort(2)], vec![Plain; 30]].concat();
        let mut model = Model::new(0, small(), &steps).await;
        let before = contents(&model);
        for at in (0..3).filter(|at| subset & (1 << at) != 0) {
            model.files(suffixes[at]).iter().for_each(|path| model.disk.remove_file(path).unwrap());
        }
        restart(&mut model, Crash::Process);
        assert_eq!(contents(&model), before, "subset {subset:03b}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_index_of_several_blocks_is_searched_repaired_and_truncated() {
    let steps = [aborts(100), vec![Data(2)], aborts(500), vec![Abort(2)], aborts(200)].concat();
    let mut model = Model::new(0, LogConfig::default(), &steps).await;
    restart(&mut model, Crash::PowerLoss);
    for from in (0..1590).step_by(10).map(Offset) {
        model.check(from..from.plus(12)).unwrap();
    }
    let (before, all) = (contents(&model), Offset(0)..model.log.end);
    model.disk.flip_bit(&model.files(".txnindex")[0], 300 * 34 + 9, 1).unwrap();
    assert!(model.log.aborted_reader().overlapping(all.clone()).is_err());
    model.check_all();
    assert_eq!(model.log.aborted_reader().overlapping(all).unwrap().len(), 801);
    assert_eq!(contents(&model), before);
    model.truncate(Offset(601)).unwrap();
    assert_eq!(contents(&model), [&before[0][..300 * 34]]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_write_hides_no_abort_and_stops_appends() {
    let mut model = Model::new(0, LogConfig::default(), &aborts(250)).await;
    model.disk.inject(".txnindex", Fault::FailWrite, u32::MAX);
    model.append(&aborts(10)).unwrap();
    model.check_all();
    assert!(model.append(&aborts(1)).is_err());
    model.disk.heal();
    model.append(&aborts(1)).unwrap();
    assert_eq!(contents(&model)[0].len(), 261 * 34);
    model.check_all();
}

#[tokio::test(start_paused = true)]
async fn a_damaged_marker_is_not_replayed_as_a_commit() {
    let mut model = Model::new(0, small(), &aborts(40)).await;
    // The last byte of the key precedes the value with its length, and the number of headers.
    let position = Data(1).encode(0).len() + Abort(1).encode(1).len() - 9;
    model.disk.flip_bit(&model.files(".log")[0], position as u64, 0).unwrap();
    model.disk.flip_bit(&model.files(".txnindex")[0], 9, 0).unwrap();
    assert!(model.log.aborted_transactions(Offset(0)..Offset(1)).is_err());
    assert!(model.log.unusable().is_some());
}

#[tokio::test(start_paused = true)]
async fn the_snapshot_of_lost_batches_does_not_return_after_a_second_power_cut() {
    let mut model = Model::new(0, small(), &[Data(1)]).await;
    model.append(&[Commit(1)]).unwrap();
    model.snapshot().unwrap();
    sync_snapshots(&model);
    model.disk.crash(Crash::PowerLoss);
    // A log may be loaded after the first write-back.
    let (mut wal, context) = open_wal(&model.disk).unwrap();
    wal.write_back.run().await.unwrap();
    model.load(wal, &context).unwrap();
    model.append(&[Plain, Abort(1)]).unwrap();
    model.commit_to_wal().await.unwrap();
    restart(&mut model, Crash::PowerLoss);
    assert_eq!(model.log.end, Offset(3));
    model.check_all();
}
