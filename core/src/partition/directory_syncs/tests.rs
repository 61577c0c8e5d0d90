use super::*;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const MS: Duration = Duration::from_millis(1);

fn directory() -> (Clock, DirectorySyncs) {
    let clock = Clock::simulated(0).0;
    let limits = SyncLimits { wal_bytes: 128 * MIB, unsynced_bytes: 2048 * MIB, direct_block_bytes: None };
    (clock.clone(), DirectorySyncs::new(clock, limits))
}

#[tokio::test(start_paused = true)]
async fn the_wal_takes_more_of_a_log_if_fsyncs_are_slow_or_many_logs_wait_and_less_if_it_is_slow_itself() {
    let (clock, syncs) = directory();
    let limits = || [1, 100].map(|round| syncs.wal_append_bytes_max(round) / KIB);
    syncs.times.record_wal_commit(4 * KIB, MS / 2);
    assert_eq!(limits(), [128, 128]);
    syncs.times.record_segment_sync(200 * KIB, 64 * MS, SEGMENT_SYNCS_MAX);
    assert_eq!(limits(), [128, 512]);
    syncs.times.record_wal_commit(4 * MIB, 64 * MS);
    assert_eq!(limits(), [32, 64]);
    clock.sleep(6000 * MS).await;
    assert_eq!(limits(), [128, 128], "the measurements have expired");
}

#[tokio::test(start_paused = true)]
async fn the_recent_time_expires_and_the_usual_time_rises_slowly() {
    let (clock, DirectorySyncs { times, .. }) = directory();
    assert_eq!((times.recent(), times.usual()), (None, None));
    times.record_wal_commit(KIB, MS);
    for _ in 0..100 {
        clock.sleep(100 * MS).await;
        times.record_wal_commit(KIB, 50 * MS);
    }
    assert!(times.recent().unwrap() > 49 * MS);
    assert!((MS * 11 / 10..MS * 13 / 10).contains(&times.usual().unwrap()));
    clock.sleep(501 * MS).await;
    assert_eq!(times.recent(), None);
}

#[tokio::test(start_paused = true)]
async fn the_budget_is_what_the_disk_writes_in_seconds_and_ignores_small_backlogs() {
    let (_, DirectorySyncs { budget, .. }) = directory();
    assert_eq!(budget.limit(), 128 * MIB);
    budget.record_sync(100 * MIB, 1000 * MS);
    assert_eq!(budget.limit(), 400 * MIB);
    budget.record_sync(100 * MIB, MS);
    assert_eq!(budget.limit(), 2048 * MIB);
    (0..30).for_each(|_| budget.record_sync(MIB, 1000 * MS));
    assert_eq!(budget.limit(), 128 * MIB);

    let (mut small, mut large) = (0, 0);
    budget.update(&mut small, MIB - 1);
    assert!(!budget.is_flush_due(MIB) && budget.is_flush_due(16 * MIB));
    budget.update(&mut large, 129 * MIB);
    assert!(budget.is_exceeded() && budget.is_flush_due(MIB));
    budget.update(&mut large, 0);
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn steps_pause_for_delayed_acknowledgements_unless_followers_are_far_over_the_budget() {
    let ((_clock, syncs), mut counted) = (directory(), 0);
    syncs.times.record_wal_commit(4 * KIB, 8 * MS);
    syncs.times.record_wal_commit(4 * KIB, 88 * MS);
    let pauses = [1, 2, 3].map(|budgets| {
        syncs.budget.update(&mut counted, budgets * syncs.budget.limit());
        syncs.pause_after_step()
    });
    assert_eq!(pauses, [10 * MS, 10 * MS, Duration::ZERO]);
}
