//! The producer ids of clusters that continue the same metadata.

use super::*;
use crate::{
    broker::metadata_log::{image_file, prepared::Prepared},
    controller::PRODUCER_ID_BLOCK,
    ids::NodeId,
    metadata::{generation::Generation, tiered::ownership::add_token},
};

/// Returns the first producer id of node 1 after all nodes have stopped. The sides differ only in their random numbers.
async fn first_id(side: u32, is_recovery: bool) -> i64 {
    let mut cluster = cluster().await;
    if !is_recovery {
        let token = add_token(&controller(&cluster).await.image_arc(), None, 7);
        propose(&cluster, &[token]).await;
        settle(&cluster).await;
    }
    (1..=4).for_each(|node| cluster.kill(node));
    // Each start takes the next seed.
    for _ in 0..side * 4 {
        cluster.start(4).await;
        cluster.kill(4);
    }
    if is_recovery {
        let image = image_file::load(&cluster.disks[&1], dir()).unwrap();
        let voters = [(NodeId(1), "node1:9093".to_owned())].into();
        let next = Generation {
            id: Uuid::from_u128(8),
            backend: "next".to_owned(),
            voters,
            ..Generation::after(&image).unwrap()
        };
        let record = Arc::new(next.decide_after_loss(&image, [NodeId(1)].into()).unwrap());
        let prepared =
            Prepared { record, origin: Some(Arc::new(image)), created_ms: cluster.clock.wall_ms() };
        prepared.store(&cluster.disks[&1], dir()).unwrap();
    }
    for node in 1..=if is_recovery { 1 } else { 4 } {
        cluster.start(node).await;
    }
    runs_in(&cluster, 1 + u64::from(is_recovery)).await;
    cluster.broker(1).next_producer_id().await.unwrap().0
}

#[tokio::test(start_paused = true)]
async fn two_recoveries_and_two_copies_with_a_bucket_issue_different_producer_ids() {
    for is_recovery in [true, false] {
        let (one, other) = (first_id(0, is_recovery).await, first_id(1, is_recovery).await);
        assert!((one - other).abs() > 10 * i64::from(PRODUCER_ID_BLOCK), "{one} and {other}");
    }
}
