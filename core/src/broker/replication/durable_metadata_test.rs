//! Nothing is deleted because of metadata that is not on the node's disk.

use std::{path::Path, time::Duration};

use quorate_protocol::{
    bodies::FindCoordinatorRequest, builder::BatchBuilder, client::Client, compression::Codec,
};

use super::{
    reassignment_test::reassign,
    replication_test::{delete, values},
};
use crate::{
    broker::{
        cluster_test::{SimulatedCluster, client_identity, live},
        metadata_log::image_file,
    },
    coordinator::group::{
        offsets::OffsetAndMetadata,
        partition_of_group,
        request::{CommitOffsets, FetchOffsets, MemberIdentity, OffsetCommit},
    },
    ids::{NodeId, Offset},
    metadata::{Image, configs::resource_type::TOPIC, internal_topics::CONSUMER_OFFSETS},
    partition::replica::Acks,
    runtime::{Disk as _, simulated::Fault},
};

/// Several intervals of retention and of the log cleaner.
const LONG: Duration = Duration::from_secs(40);

impl SimulatedCluster {
    fn block_images(&self) {
        self.disks.values().for_each(|disk| disk.inject("image.tmp", Fault::NoDescriptor, u32::MAX));
    }

    fn has_log(&self, node: i32) -> bool {
        self.disks[&node].exists(Path::new("/data/orders-0")).unwrap()
    }

    /// Asserts that data is deleted only after the images can be written again. Returns the image of `node` on its disk then.
    async fn assert_waits_for_image(&self, node: i32, is_deleted: impl Fn() -> bool) -> Image {
        self.clock.sleep(LONG).await;
        assert!(!is_deleted(), "deleted without a durable image");
        self.disks.values().for_each(|disk| disk.heal());
        self.eventually("it is deleted", is_deleted).await;
        image_file::load(&self.disks[&node], &self.broker(node).config.metadata_dir).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn the_source_of_a_reassignment_keeps_its_log() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("record").await;
    cluster.block_images();
    reassign(&cluster, &[2]).await;
    let stored = cluster.assert_waits_for_image(1, || !cluster.has_log(1)).await;
    assert_eq!(*cluster.state(&stored).replicas, [NodeId(2)]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_keeps_its_logs_also_on_a_node_that_was_down() {
    let mut cluster = SimulatedCluster::with_orders().await;
    cluster.write("record").await;
    cluster.kill(3);
    cluster.until("it is fenced", |image| live(image) == 2).await;
    cluster.block_images();
    delete(&cluster, "orders", 1, &client_identity()).await;
    cluster.start(3).await;
    cluster.assert_waits_for_image(3, || (1..=3).any(|node| !cluster.has_log(node))).await;
    cluster.eventually("all are deleted", || (1..=3).all(|node| !cluster.has_log(node))).await;
}

#[tokio::test(start_paused = true)]
async fn a_deletion_does_not_wait_for_the_periodic_image() {
    let cluster = SimulatedCluster::configured(|config| config.timings.image = Duration::from_hours(1)).await;
    cluster.write("record").await;
    delete(&cluster, "orders", 1, &client_identity()).await;
    cluster.clock.sleep(Duration::from_millis(100)).await;
    assert!(!cluster.has_log(1));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_frees_a_disk_that_has_no_space_for_the_image() {
    let cluster = SimulatedCluster::with_orders().await;
    let node = cluster.controller() % 3 + 1;
    cluster.write(&"x".repeat(100_000)).await;
    cluster.clock.sleep(LONG).await;
    cluster.disks[&node].set_capacity(Some(cluster.disks[&node].used_bytes()));
    delete(&cluster, "orders", cluster.controller(), &client_identity()).await;
    cluster.clock.sleep(cluster.broker(node).config.timings.image / 2).await;
    assert!(cluster.has_log(node), "the other nodes need time to write their images");
    cluster.eventually("it is deleted", || !cluster.has_log(node)).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_the_records_that_an_unclean_election_gives_up() {
    let mut cluster = SimulatedCluster::with_orders().await;
    cluster.set_config((TOPIC, "orders"), "min.insync.replicas", "1").await;
    cluster.set_config((TOPIC, "orders"), "unclean.leader.election.enable", "true").await;
    reassign(&cluster, &[2, 3]).await;
    cluster.write("kept").await;
    cluster.kill(3);
    cluster.write("given up").await;
    cluster.kill(2);
    cluster.block_images();
    cluster.start(3).await;
    cluster.until("the short replica leads", |image| cluster.state(image).leader == NodeId(3)).await;
    cluster.start(2).await;
    let is_truncated = || cluster.replica(2).is_some_and(|replica| replica.progress().log_end == Offset(1));
    assert_eq!(cluster.assert_waits_for_image(2, is_truncated).await.unclean_elections, 1);
}

#[tokio::test(start_paused = true)]
async fn the_offsets_of_a_deleted_topic_are_hidden_and_stay_in_the_log() {
    let cluster = SimulatedCluster::with_orders().await;
    let client = Client::connect(&cluster.broker(1).runtime, "node1:9092", "test", LONG).await.unwrap();
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec!["group".into()]);
    client.call(&find, LONG).await.unwrap();
    cluster.clock.sleep(Duration::from_secs(1)).await;
    let image = cluster.broker(1).image_arc();
    let partition = partition_of_group(&image, "group").unwrap();
    let node = image.partition(partition).unwrap().leader.0;
    let (coordinator, log) = (cluster.broker(node), cluster.broker(node).replica(partition).unwrap());
    let value = OffsetAndMetadata {
        offset: 5,
        leader_epoch: -1,
        metadata: "".into(),
        commit_time_ms: cluster.clock.wall_ms(),
        expire_time_ms: None,
    };
    let commit = CommitOffsets {
        group: "group".into(),
        identity: MemberIdentity { member: "".into(), instance: None },
        generation: -1,
        supports_group_id_not_found: true,
        offsets: vec![OffsetCommit {
            topic: "orders".into(),
            topic_id: cluster.partition().topic,
            partition: 0,
            value,
        }],
    };
    coordinator.call_group("group", commit).await.unwrap();
    let fetch = FetchOffsets { group: "group".into(), member: None, topics: None, require_stable: false };
    assert_eq!(coordinator.call_group("group", fetch.clone()).await.unwrap().len(), 1);
    let end = log.progress().log_end;
    cluster.block_images();
    delete(&cluster, "orders", node, &client_identity()).await;
    assert_eq!(coordinator.call_group("group", fetch).await.unwrap().len(), 0);
    let stored = cluster.assert_waits_for_image(node, || log.progress().log_end > end).await;
    assert!(stored.topic("orders").is_none() && stored.topic(CONSUMER_OFFSETS).is_some());
}

#[tokio::test(start_paused = true)]
async fn retention_and_compaction_wait_for_their_configs() {
    for (key, value) in [("retention.bytes", "1"), ("cleanup.policy", "compact")] {
        let cluster = SimulatedCluster::configured(|config| {
            for (key, value) in [("log.retention.check.interval.ms", "1000"), ("log.roll.ms", "1")] {
                config.file.insert(key.to_owned(), value.to_owned());
            }
        })
        .await;
        let (node, leader) = cluster.leader().await;
        for (later_ms, value) in [(0, "old"), (10, "new"), (20, "active")] {
            let (batch, timestamp) =
                (BatchBuilder::new(Codec::None.into()), cluster.clock.wall_ms() + later_ms);
            let batch = batch.simple(timestamp, Some(b"key"), Some(value.as_bytes())).build().unwrap();
            let written = leader.append_as_leader(&batch, Acks::All).unwrap();
            leader.acknowledged(&written, Acks::All).await.unwrap();
        }
        cluster.block_images();
        cluster.set_config((TOPIC, "orders"), key, value).await;
        let stored = cluster.assert_waits_for_image(node, || values(&leader)[0] != "old").await;
        assert_eq!(stored.topic("orders").unwrap().configs[key], value);
    }
}
