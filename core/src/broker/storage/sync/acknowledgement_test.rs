//! Counts the fsyncs that acknowledgements wait for, in simulated time.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt as _;

use super::wal_test::{append, create, cut_power, leaders, single_node, single_node_with, write_to_all};
use crate::{
    broker::cluster_test::SimulatedCluster,
    ids::Offset,
    metadata::configs::{keys, resource_type::TOPIC},
    partition::replica::{Acks, Replica},
    runtime::simulated::Fault,
};

const SYNC: Duration = Duration::from_millis(500);
const SEGMENT: &str = "/data/orders-0/00000000000000000000.log";

/// Appends `bytes` to each replica, and returns the fsyncs in series until all are acknowledged.
async fn fsyncs(cluster: &SimulatedCluster, replicas: &[Arc<Replica>], bytes: usize) -> u128 {
    cluster.disks[&1].set_sync_delay(SYNC, SYNC);
    let begun = cluster.clock.now();
    write_to_all(replicas, &"x".repeat(bytes)).await;
    cluster.clock.now().since(begun).as_millis() / SYNC.as_millis()
}

async fn replicated(cluster: &SimulatedCluster, name: &str) -> Arc<Replica> {
    let replica = create(cluster, name, 1).await.remove(0);
    cluster.set_config((TOPIC, name), "flush.messages", &i64::MAX.to_string()).await;
    cluster.eventually("it is replicated", || !replica.settings().is_synced()).await;
    replica
}

#[tokio::test(start_paused = true)]
async fn a_record_waits_for_one_fsync_in_a_new_log_after_a_roll_and_during_a_checkpoint() {
    for bytes in [100, 300_000] {
        let mut cluster = single_node().await;
        let replicas = create(&cluster, "orders", 1).await;
        cluster.set_config((TOPIC, "orders"), "segment.bytes", "1048576").await;
        let mut count = 0;
        while replicas[0].with_log(|log, _| log.recovery_point()) == Offset(0) {
            assert_eq!(fsyncs(&cluster, &replicas, bytes).await, 1, "record {count} of {bytes} bytes");
            count += 1;
        }
        cut_power(&mut cluster).await;
        assert_eq!(leaders(&cluster, "orders", 1).await[0].progress().log_end, Offset(count));
    }
}

#[tokio::test(start_paused = true)]
async fn medium_batches_of_many_partitions_share_the_wal_and_those_of_few_are_written_once() {
    let mut cluster = single_node().await;
    let replicas = create(&cluster, "orders", 120).await;
    assert_eq!(fsyncs(&cluster, &replicas[..1], 300_000).await, 1);
    assert!(cluster.disks[&1].is_clean(SEGMENT.as_ref()).unwrap());
    // Four waves in the segments, or two blocks of the WAL.
    assert_eq!(fsyncs(&cluster, &replicas, 70_000).await, 2);
    cut_power(&mut cluster).await;
    assert!(
        leaders(&cluster, "orders", 120).await.iter().all(|replica| replica.progress().log_end > Offset(0))
    );
}

#[tokio::test(start_paused = true)]
async fn the_write_back_of_a_large_append_starts_during_the_previous_sync() {
    let cluster = single_node().await;
    let (replica, large) = (create(&cluster, "orders", 1).await.remove(0), "x".repeat(600_000));
    cluster.disks[&1].set_sync_delay(SYNC, SYNC);
    append(&replica, &large);
    cluster.clock.sleep(SYNC / 4).await;
    (0..2).for_each(|_| _ = append(&replica, &large));
    cluster.clock.sleep(SYNC / 4).await;
    assert_eq!(cluster.disks[&1].write_back_len(SEGMENT.as_ref()).unwrap(), 1_800_000 / 4096 * 4096);
    assert_eq!(replica.progress().synced_end, Offset(0));
}

#[tokio::test(start_paused = true)]
async fn replicated_logs_share_a_budget_and_their_producers_resume_as_it_drains() {
    let cluster = single_node_with(|config| {
        config.file.insert(keys::QUORATE_LOG_UNSYNCED_BYTES.name.to_owned(), "1048576".to_owned());
    })
    .await;
    let (orders, other) = (replicated(&cluster, "orders").await, replicated(&cluster, "other").await);
    let (synced, large) = (create(&cluster, "synced", 1).await, "x".repeat(100_000));
    cluster.disks[&1].inject("orders-0", Fault::HangSync, 1);
    append(&orders, &large[..10_000]);
    cluster.clock.sleep(SYNC).await;
    assert!((0..5).all(|_| !append(&orders, &large).is_throttled && !append(&other, &large).is_throttled));
    let written = append(&orders, &large);
    assert!(written.is_throttled && orders.acknowledged(&written, Acks::None).now_or_never().is_none());
    assert_eq!(fsyncs(&cluster, &synced, 10).await, 1);

    cluster.disks[&1].heal();
    orders.acknowledged(&written, Acks::None).await.unwrap();
    assert!(orders.progress().synced_end < written.end, "the producer has not waited for all of the backlog");
    let budget = &cluster.broker(1).log_directories()[0].syncs.budget;
    cluster.eventually("the backlog is synced", || orders.progress().synced_end == written.end).await;
    cluster.eventually("the budget is free", || budget.used_bytes() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_fsync_of_a_backlog_fails_the_node() {
    let cluster = single_node().await;
    let (replica, large) = (replicated(&cluster, "orders").await, "x".repeat(1_000_000));
    cluster.disks[&1].inject(SEGMENT, Fault::FailSync, 1);
    (0..17).for_each(|_| _ = append(&replica, &large));
    cluster.clock.sleep(SYNC).await;
    assert!(cluster.broker(1).fatal().borrow().is_some());
    assert_eq!(replica.progress().synced_end, Offset(0));
}
