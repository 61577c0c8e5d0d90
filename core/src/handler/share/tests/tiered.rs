//! A share group reads records that only the bucket has.

use super::*;
use crate::{
    broker::tiering::testing::TieredCluster,
    ids::{LeaderEpoch, Offset},
    partition::replica::{FetchQuery, Reader},
};

#[tokio::test(start_paused = true)]
async fn a_group_starts_by_duration_in_the_bucket_and_its_dead_letters_have_copies() {
    let cluster = TieredCluster::new(1, 1, &[("local.retention.ms", "1")]).await;
    cluster.create_assigned(SHARE_GROUP_STATE, &[&[1]]).await;
    cluster.create_assigned("dlq.workers", &[&[1]]).await;
    cluster.set_config((TOPIC_CONFIG, "dlq.workers"), "errors.deadletterqueue.group.enable", "true").await;
    for (key, value) in [
        ("share.auto.offset.reset", "by_duration:PT90M"),
        ("errors.deadletterqueue.topic.name", "dlq.workers"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ] {
        cluster.set_config((GROUP_CONFIG, GROUP), key, value).await;
    }
    let (_, leader) = cluster.leader().await;
    for (offset, age_minutes) in [(0, 120), (1, 60), (2, 30)] {
        let (timestamp, value) = (cluster.clock.wall_ms() - age_minutes * 60_000, format!("value {offset}"));
        let batch = BatchBuilder::new(Codec::None.into()).simple(timestamp, None, Some(value.as_bytes()));
        leader.append_as_leader(&batch.build().unwrap(), Acks::All).unwrap();
        cluster
            .eventually("the disk has no record", || {
                leader.tiering().local_start() == Some(Offset(offset + 1))
            })
            .await;
    }
    let (broker, partition) = (cluster.broker(1), cluster.partition());
    broker
        .share_state()
        .unwrap()
        .initialize(&SharePartitionId::new(GROUP.into(), partition), 1, -1)
        .await
        .unwrap();
    let runtime = Runtime { network: cluster.network.machine("client"), ..broker.runtime.clone() };
    let client = Client::connect(&runtime, "node1:9092", "test", TIMEOUT).await.unwrap();
    let mut member = TestMember { client, id: "a".to_owned(), topic: partition.topic, epoch: 0 };
    assert_eq!(member.fetch(0).await, [(1..2, 1)]);
    assert_eq!(member.fetch(0).await, [(2..3, 1)]);

    assert_eq!(member.acknowledge(1..3, Reject).await, ErrorCode::NONE);
    let topic = broker.image().topic("dlq.workers").unwrap().id;
    let letters = broker.replica(PartitionId { topic, index: 0 }).unwrap();
    cluster.eventually("the letters are written", || letters.progress().high_watermark == Offset(2)).await;
    let (leader_epoch, last_epoch) = (LeaderEpoch::NONE, LeaderEpoch::NONE);
    let query = FetchQuery {
        reader: Reader::Consumer,
        from: Offset(0),
        leader_epoch,
        last_epoch,
        max_bytes: 10_000,
        at_least_one: true,
    };
    let bytes = letters.read(&query).unwrap().region.unwrap().read().unwrap();
    let text = String::from_utf8_lossy(&bytes);
    assert!(text.contains("value 1") && text.contains("value 2"), "{text}");
}
