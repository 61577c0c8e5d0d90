//! Passes of the log cleaner on a disk that is full or has an unreadable sector.

use super::{
    CleanError,
    cleaner_test::{bench, clean, clean_to, keys, put, seal},
};
use crate::log::{RecoveryOptions, SyncScope, testing::sync};

#[tokio::test(start_paused = true)]
async fn a_tombstone_outlasts_its_value_in_a_segment_that_there_is_no_space_for() {
    let mut bench = bench(1);
    (bench.config.segment_bytes, bench.config.index_bytes_max) = (1 << 20, 1 << 20);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    put(&mut log, "deleted", Some("value"));
    put(&mut log, "large", Some(&"x".repeat(500_000)));
    seal(&mut log);
    for (key, value) in [("hot", Some("1")), ("deleted", None), ("hot", Some("2"))] {
        put(&mut log, key, value);
    }
    seal(&mut log);
    sync(&mut log, SyncScope::Full).await;
    bench.disk.set_capacity(Some(bench.disk.used_bytes() + (1 << 20) + 10_000));
    let (end, offsets) =
        (log.end_offset(), |log: &mut _| keys(log).into_iter().map(|(offset, _)| offset).collect::<Vec<_>>());
    for _ in 0..3 {
        let result = clean_to(&mut log, end, 1 << 20).await;
        assert!(matches!(result, Err(CleanError::NoSpace { .. })), "{result:?}");
        assert_eq!(offsets(&mut log), [0, 1, 3, 4]);
        bench.context.clock.sleep(std::time::Duration::from_secs(10)).await;
    }
    bench.disk.heal();
    clean(&mut log).await;
    assert_eq!(offsets(&mut log), [1, 3, 4], "delete.retention.ms counts from the removal of the value");
}

#[tokio::test(start_paused = true)]
async fn a_pass_reports_the_first_unreadable_batch_as_corrupt() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    (0..3).for_each(|_| put(&mut log, "key", Some(&"x".repeat(400))));
    let batch_bytes = log.size_bytes() / 3;
    seal(&mut log);
    sync(&mut log, SyncScope::Full).await;
    let (end, segment) = (log.end_offset(), bench.dir.join("00000000000000000000.log"));
    log.write_producer_snapshot(&Default::default(), end).unwrap();
    bench.disk.break_sector(&segment, 1024).unwrap();
    let result = clean_to(&mut log, end, 1 << 20).await;
    let Err(CleanError::Corrupt { position, reason, .. }) = result else { panic!("{result:?}") };
    assert_eq!(
        (u64::from(position), reason),
        (2 * batch_bytes, quorate_protocol::batch::BatchError::Unreadable)
    );
}
