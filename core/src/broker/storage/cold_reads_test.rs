use super::*;
use crate::{broker::cluster_test::SimulatedCluster, ids::Offset};

const FROM_THE_START: PrefetchTarget = PrefetchTarget::Batches { from: Offset(0), max_bytes: 1 << 20 };

#[tokio::test(start_paused = true)]
async fn a_prefetch_loads_no_more_than_the_response_can_hold() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write(&"x".repeat(1000)).await;
    let (node, leader) = cluster.leader().await;
    for (bytes_max, excluded) in [(0, 2), (1500, 1), (5000, 0)] {
        let reads = vec![(leader.clone(), FROM_THE_START); 3];
        assert_eq!(excluded_if_cached(&reads, bytes_max), Some(excluded));
        assert_eq!(load(reads.clone(), bytes_max, ReadPace::Full).1, excluded);
        assert_eq!(cluster.broker(node).prefetch(reads, bytes_max).await, excluded, "{bytes_max} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn clients_read_in_steps_only_while_the_wal_is_in_use() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("value").await;
    let (node, leader) = cluster.leader().await;
    let pace = || {
        read_pace(
            cluster.broker(node).storage().unwrap().log_directory_of(&leader).unwrap(),
            cluster.clock.now(),
        )
    };
    assert_eq!(pace(), ReadPace::Stepwise);
    cluster.clock.sleep(WAL_IDLE_TIME).await;
    assert_eq!(pace(), ReadPace::Full);
}
