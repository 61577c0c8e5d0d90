use std::{pin::pin, time::Duration};

use crate::{broker::cluster_test::SimulatedCluster, ids::Offset, log::PrefetchTarget};

const FROM_THE_START: PrefetchTarget = PrefetchTarget::Batches { from: Offset(0), max_bytes: 1 << 20 };

#[tokio::test(start_paused = true)]
async fn a_prefetch_loads_no_more_than_the_response_can_hold() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write(&"x".repeat(1000)).await;
    let (node, leader) = cluster.leader().await;
    for (bytes_max, excluded) in [(0, 2), (1500, 1), (5000, 0)] {
        let reads = vec![(leader.clone(), FROM_THE_START); 3];
        assert_eq!(cluster.broker(node).prefetch(reads, bytes_max).await, excluded, "{bytes_max} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_prefetch_waits_for_the_commit_in_flight() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("value").await;
    let (node, leader) = cluster.leader().await;
    let broker = cluster.broker(node);
    let commit = broker.log_directory_of(&leader).unwrap().wal_writer.lock().await;
    let mut prefetch = pin!(broker.prefetch(vec![(leader, FROM_THE_START)], 1000));
    assert!(cluster.clock.timeout(Duration::from_millis(10), &mut prefetch).await.is_err());
    drop(commit);
    assert_eq!(prefetch.await, 0);
}
