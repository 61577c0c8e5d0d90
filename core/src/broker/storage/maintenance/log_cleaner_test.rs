use std::time::Duration;

use quorate_protocol::{builder::BatchBuilder, compression::Codec};

use crate::{
    broker::cluster_test::SimulatedCluster,
    ids::Offset,
    metadata::configs::resource_type::{BROKER, TOPIC},
    partition::replica::Acks,
};

/// Writes a record for each key with a value of 100 kB, and waits for their commit.
async fn write(cluster: &SimulatedCluster, keys: impl IntoIterator<Item = u8>) {
    let ((_, leader), value) = (cluster.leader().await, vec![0; 100_000]);
    for key in keys {
        let batch =
            BatchBuilder::new(Codec::None.into()).simple(cluster.clock.wall_ms(), Some(&[key]), Some(&value));
        let appended = leader.append_as_leader(&batch.build().unwrap(), Acks::All).unwrap();
        leader.acknowledged(&appended, Acks::All).await.unwrap();
    }
}

/// Leaves `free` bytes on the disk of a follower, and compacts `orders` from now on. Returns that node.
async fn compact_with_free_bytes(cluster: &SimulatedCluster, free: u64) -> i32 {
    let node = cluster.leader().await.0 % 3 + 1;
    cluster.clock.sleep(Duration::from_secs(10)).await;
    cluster.disks[&node].set_capacity(Some(cluster.disks[&node].used_bytes() + free));
    cluster.set_config((TOPIC, "orders"), "cleanup.policy", "compact").await;
    node
}

fn log_bytes(cluster: &SimulatedCluster, node: i32) -> u64 {
    cluster.replica(node).unwrap().with_log(|log, _| log.size_bytes())
}

#[tokio::test(start_paused = true)]
async fn an_active_segment_that_is_larger_than_the_free_space_is_cleaned_on_a_full_disk() {
    let cluster = SimulatedCluster::with_orders().await;
    write(&cluster, [1; 40]).await;
    let node = compact_with_free_bytes(&cluster, 2 << 20).await;
    cluster.clock.sleep(Duration::from_secs(40)).await;
    assert_eq!(log_bytes(&cluster, node) / 100_000, 1);
    assert_eq!(cluster.replica(node).unwrap().progress().log_end, Offset(40));
}

#[tokio::test(start_paused = true)]
async fn a_log_is_cleaned_soon_after_there_is_space_for_what_it_keeps() {
    let cluster = SimulatedCluster::with_orders().await;
    write(&cluster, (0..15).chain(0..15)).await;
    let node = compact_with_free_bytes(&cluster, 2 << 20).await;
    let uncleanable = || cluster.broker(node).log_cleaner_status().uncleanable_partitions;
    cluster.clock.sleep(Duration::from_secs(40)).await;
    assert_eq!((log_bytes(&cluster, node) / 100_000, uncleanable()), (30, 1));
    cluster.disks[&node].set_capacity(Some(cluster.disks[&node].used_bytes() + (3 << 20)));
    cluster.clock.sleep(Duration::from_secs(20)).await;
    assert_eq!((log_bytes(&cluster, node) / 100_000, uncleanable()), (15, 0));
}

#[tokio::test(start_paused = true)]
async fn later_segments_are_cleaned_first_if_there_is_no_space_for_an_earlier_one() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.set_config((TOPIC, "orders"), "segment.bytes", "2050000").await;
    cluster.clock.sleep(Duration::from_secs(1)).await;
    write(&cluster, (0..20).chain([0; 40])).await;
    let node = compact_with_free_bytes(&cluster, 2 << 20).await;
    cluster.clock.sleep(Duration::from_secs(60)).await;
    assert_eq!(log_bytes(&cluster, node) / 100_000, 20);
}

#[tokio::test(start_paused = true)]
async fn the_cleaned_end_survives_the_end_of_compaction_and_a_restart() {
    let mut cluster = SimulatedCluster::with_orders().await;
    write(&cluster, [1; 40]).await;
    let node = compact_with_free_bytes(&cluster, 2 << 20).await;
    cluster.clock.sleep(Duration::from_secs(40)).await;
    cluster.set_config((TOPIC, "orders"), "cleanup.policy", "delete").await;
    cluster.clock.sleep(Duration::from_secs(130)).await;
    cluster.kill(node);
    cluster.start(node).await;
    cluster.eventually("the log is open", || cluster.replica(node).is_some()).await;
    assert_eq!(cluster.replica(node).unwrap().with_log(|log, _| log.first_dirty_offset()), Offset(40));
}

#[tokio::test(start_paused = true)]
async fn a_shorter_backoff_ends_the_current_one() {
    let cluster = SimulatedCluster::with_orders().await;
    let since_last_run = || cluster.broker(1).log_cleaner_status().since_last_run;
    cluster.set_config((BROKER, ""), "log.cleaner.backoff.ms", "3600000").await;
    cluster.clock.sleep(Duration::from_secs(100)).await;
    assert!(since_last_run() >= Duration::from_secs(100));
    cluster.set_config((BROKER, ""), "log.cleaner.backoff.ms", "1000").await;
    cluster.eventually("the cleaner checks the logs", || since_last_run() < Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn the_number_of_threads_follows_its_config() {
    let cluster = SimulatedCluster::with_orders().await;
    for count in [2, 1, 2] {
        cluster.set_config((BROKER, ""), "log.cleaner.threads", &count.to_string()).await;
        let threads = || cluster.broker(1).storage().unwrap().log_cleaner.state.lock().threads.len();
        cluster.eventually("the threads start or end", || threads() == count).await;
    }
}
