//! The log cleaner in a partition with transactions.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_log_with_a_marker_for_each_record_stays_small() {
    for id in [1, 2] {
        let mut model = Model::new(DurabilityLevel::Synced, 2000);
        for _ in 0..10 {
            (0..50).for_each(|round| model.transaction(id, 1, round % 3 > 0));
            // The producer's state has no stable batch.
            (0..6).for_each(|_| model.write(Some(id), 1, true));
            model.clean_and_wait().await;
            let (_, batches) = consume_committed(model.bench.leader(), 1 << 20);
            assert!(batches < 100, "producer {id}: {batches} batches");
        }
        model.check_copy();
    }
}

#[tokio::test(start_paused = true)]
async fn a_marker_outlasts_its_records_by_the_delete_retention_time() {
    let mut model = Model::new(DurabilityLevel::Synced, 500);
    model.write(None, 0, true);
    model.transaction(2, 1, true);
    model.transaction(2, 2, true);
    let removed_end = |model: &Model| model.bench.leader().with_log(|log, _| log.removed_tombstones_end());
    model.clean_and_wait().await;
    model.clean_and_wait().await;
    for (wait, expected) in [(Duration::ZERO, 0), (DELETE_RETENTION / 2, 0), (DELETE_RETENTION / 2, 3)] {
        model.bench.clock.sleep(wait).await;
        (0..8).for_each(|_| model.write(None, 1, true));
        model.replicate().await;
        model.clean(NODES[0], f64::MAX).await.unwrap();
        assert_eq!(removed_end(&model), Offset(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_marker_leaves_no_transaction_open_in_a_copy_or_an_old_snapshot() {
    let mut model = Model::new(DurabilityLevel::Synced, 500);
    model.write(None, 9, true);
    model.write(Some(2), 1, true);
    // The marker is in the next segment, which is too large for a merge.
    (10..17).for_each(|key| model.write(None, key, true));
    model.end(2, true);
    model.replicate().await;
    // The producer expires, so that its only marker can be removed.
    model.bench.leader().state.lock().producers.expire(model.bench.clock.now(), Duration::ZERO);
    model.producers.clear();
    model.clean_and_wait().await;
    model.bench.fetch(ABSENT).unwrap();
    model.write(None, 1, true);
    for _ in 0..3 {
        model.clean_and_wait().await;
    }
    model.check_copy();
    assert_eq!(model.bench.at(ABSENT).full_truncations(), 1);
    for _ in 0..8 {
        model.restart(NODES[0], Crash::Process, 1);
        model.replicate().await;
        model.check(NODES[0], 300);
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_supersedes_none_until_its_commit_is_synced() {
    let mut model = Model::new(DurabilityLevel::Replicated, 150);
    model.write(None, 1, true);
    model.write(Some(2), 1, true);
    model.write(None, 2, true);
    model.replicate().await;
    model.end(2, true);
    while model.bench.fetch(NODES[1]).unwrap() {}
    let mut pass = Box::pin(model.clean(NODES[0], f64::MAX));
    tokio::select! { biased;
        _ = &mut pass => panic!("a power cut would lose both values"),
        () = model.bench.clock.sleep(DELETE_RETENTION) => {}
    }
    assert!(model.bench.leader().is_syncing.load(Ordering::Acquire));
    model.bench.sync(NODES[0]).await;
    pass.await.unwrap();
    assert!(!consume_committed(model.bench.leader(), 1000).0.contains_key(&Offset(0)));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_transaction_index_ends_a_pass_and_is_rebuilt_for_the_next() {
    let mut model = Model::new(DurabilityLevel::Synced, 500);
    model.write(None, 1, true);
    (0..8).for_each(|_| model.transaction(2, 1, false));
    model.replicate().await;
    // The producer id of the first entry.
    model.bench.disks[0].flip_bit("/data/orders-0/00000000000000000000.txnindex".as_ref(), 9, 0).unwrap();
    assert!(matches!(model.clean(NODES[0], f64::MAX).await, Err(CleanError::Outdated)));
    model.clean(NODES[0], f64::MAX).await.unwrap();
    model.check(NODES[0], 300);
}

#[tokio::test(start_paused = true)]
async fn no_aborted_record_becomes_visible_whenever_the_power_fails_in_a_pass() {
    for crash in [Crash::Process, Crash::PowerLossDuringWriteback, Crash::PowerLoss] {
        for operations in 0..120 {
            let mut model = Model::new(DurabilityLevel::Synced, 500);
            (0..6).for_each(|round| model.transaction(2, round % 3, round < 2));
            model.clean_and_wait().await;
            (0..8).for_each(|round| model.transaction(2, round % 3, round == 1));
            model.step(Op::SyncFully(0)).await;
            model.step(Op::CleanAndCrash { at: 0, operations, crash, lost_snapshots: 0 }).await;
            model.check(NODES[0], 1000);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_index_of_a_cleaned_segment_has_an_abort_as_long_as_its_marker() {
    let mut model = Model::new(DurabilityLevel::Synced, 500);
    model.write(None, 9, true);
    model.transaction(2, 1, false);
    model.transaction(2, 2, true);
    for listed in [1, 0] {
        model.clean_and_wait().await;
        assert_eq!(fetch(model.bench.leader(), Offset(0), 1000).aborted.unwrap().len(), listed);
        model.check(NODES[0], 1000);
    }
}
