//! Dormant replicas on whole nodes: activation, announcements, joining the ISR, eviction.

use std::time::Duration;

use quorate_protocol::{builder::BatchBuilder, compression::Codec};

use super::replication_test::{delete, values};
use crate::{
    broker::cluster_test::{SimulatedCluster, client_identity, live},
    ids::{LeaderEpoch, NodeId, Offset, PartitionEpoch, PartitionId},
    metadata::{
        Image,
        image::Partition,
        version::{FEATURE, MetadataVersion},
    },
    partition::{isr::AlterPartitionResult, replica::Acks},
};

/// Less than the interval of repeated announcements.
const ROUND_TRIPS: Duration = Duration::from_millis(100);
/// More than `replica.lag.time.max.ms`.
const IDLE_TIME: Duration = Duration::from_secs(50);

impl SimulatedCluster {
    async fn with_dormant_orders() -> Self {
        let cluster = Self::with_orders().await;
        cluster.until_dormant().await;
        cluster
    }

    async fn until_dormant(&self) {
        let is_dormant = |node: &i32| {
            let partitions = &self.broker(*node).partitions;
            partitions.is_dormant(self.partition()) && partitions.all().is_empty()
        };
        self.eventually("all replicas are dormant", || self.nodes.keys().all(is_dormant)).await;
    }

    fn current(&self) -> Partition {
        self.state(&self.broker(self.controller()).image())
    }

    fn follower(&self) -> i32 {
        (1..=3).find(|node| *node != self.current().leader.0 && *node != self.controller()).unwrap()
    }

    fn cut_replication(&self, follower: i32) {
        self.network.cut_port(&format!("node{follower}"), &format!("node{}", self.current().leader), 9092);
    }

    async fn append_uncommitted(&self) {
        let batch = BatchBuilder::new(Codec::None.into()).simple(0, None, Some(b"early")).build().unwrap();
        self.leader().await.1.append_as_leader(&batch, Acks::All).unwrap();
    }

    /// Asserts that a record reaches all running nodes within `limit`, without a change of the ISR.
    async fn assert_replicates(&self, limit: Duration) {
        let (before, begun) = (self.current(), self.clock.now());
        let end = self.write("record").await.plus(1);
        let took = self.clock.now().since(begun);
        assert!(took < limit, "{took:?}");
        assert_eq!(self.current(), before);
        for node in self.nodes.keys() {
            assert_eq!(self.replica(*node).unwrap().progress().synced_end, end, "node {node}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_record_activates_the_replicas_of_its_partition_alone() {
    let cluster = SimulatedCluster::with_dormant_orders().await;
    cluster.assert_replicates(ROUND_TRIPS).await;
    cluster.clock.sleep(IDLE_TIME).await;
    for node in 1..=3 {
        let mut dormant = Vec::new();
        let running =
            cluster.broker(node).partitions.list_replicas(cluster.broker(node), |topic, index, directory| {
                dormant.push(format!("{}/{topic}-{index}", directory.display()));
            });
        assert_eq!(running.len(), 1);
        assert_eq!(dormant, ["/data/orders-1", "/data/orders-2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_in_use_stays_and_keeps_its_dormant_followers_in_the_isr() {
    let cluster = SimulatedCluster::with_dormant_orders().await;
    let (before, (_, leader)) = (cluster.current(), cluster.leader().await);
    cluster.clock.sleep(IDLE_TIME).await;
    assert!(leader.progress().leads && cluster.replica(cluster.follower()).is_none());
    assert_eq!(cluster.current(), before);
    cluster.assert_replicates(ROUND_TRIPS).await;
}

#[tokio::test(start_paused = true)]
async fn replicas_that_requests_have_activated_are_evicted() {
    let cluster = SimulatedCluster::with_dormant_orders().await;
    assert!((1..=3).all(|node| cluster.broker(node).replica(cluster.partition()).is_some()));
    cluster.until_dormant().await;
    cluster.assert_replicates(ROUND_TRIPS).await;
}

#[tokio::test(start_paused = true)]
async fn restarted_nodes_join_the_isr_and_their_replicas_are_evicted_at_once() {
    let mut cluster = SimulatedCluster::with_dormant_orders().await;
    for node in 1..=3 {
        cluster.kill(node);
        cluster.until("it is fenced", |image| live(image) == 2).await;
        cluster.start(node).await;
        cluster.until("it is in sync", |image| cluster.state(image).isr.len() == 3).await;
        let begun = cluster.clock.now();
        cluster.until_dormant().await;
        assert!(cluster.clock.now().since(begun) < Duration::from_secs(1));
    }
    cluster.assert_replicates(ROUND_TRIPS).await;
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_dormant_follower_delays_the_commit_until_it_has_left_the_isr() {
    let cluster = SimulatedCluster::with_dormant_orders().await;
    let (follower, (_, leader)) = (cluster.follower(), cluster.leader().await);
    cluster.cut_replication(follower);
    cluster.append_uncommitted().await;
    cluster.eventually("it is committed", || leader.progress().high_watermark == Offset(1)).await;
    assert!(!cluster.current().isr.contains(&NodeId(follower)));
    cluster.network.heal_all();
    cluster.until("it is in sync", |image| cluster.state(image).isr.len() == 3).await;
    cluster.assert_replicates(ROUND_TRIPS).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_session_gets_the_announcements() {
    let cluster = SimulatedCluster::configured(|config| {
        config.file.insert("replica.socket.timeout.ms".to_owned(), "5000".to_owned());
    })
    .await;
    cluster.until_dormant().await;
    cluster.cut_replication(cluster.follower());
    // The connection times out, and the follower stays in the ISR.
    cluster.clock.sleep(Duration::from_secs(10)).await;
    cluster.append_uncommitted().await;
    cluster.network.heal_all();
    cluster.assert_replicates(Duration::from_secs(10)).await;
}

#[tokio::test(start_paused = true)]
async fn a_first_record_does_not_wait_for_a_follower_that_has_long_been_unreachable() {
    let cluster = SimulatedCluster::with_dormant_orders().await;
    let follower = cluster.follower();
    cluster.cut_replication(follower);
    cluster.clock.sleep(IDLE_TIME).await;
    let begun = cluster.clock.now();
    cluster.write("first").await;
    assert!(cluster.clock.now().since(begun) < Duration::from_secs(1));
    let isr = cluster.current().isr;
    assert!(isr.len() == 2 && !isr.contains(&NodeId(follower)), "{isr:?}");
}

#[tokio::test(start_paused = true)]
async fn an_announcement_may_precede_the_metadata_and_is_repeated_if_it_is_dropped() {
    for (is_dropped, limit) in [(false, ROUND_TRIPS), (true, Duration::from_secs(1))] {
        let cluster = SimulatedCluster::with_dormant_orders().await;
        let (controller, late) = (cluster.controller(), cluster.follower());
        cluster.consensus.hold(NodeId(late));
        cluster.create(controller, "new").await.unwrap();
        let topic = cluster.broker(controller).image().topic("new").unwrap().clone();
        let index = topic.partitions.iter().position(|partition| partition.leader.0 == controller).unwrap();
        let id = PartitionId { topic: topic.id, index: i32::try_from(index).unwrap() };
        cluster.eventually("it is led", || cluster.broker(controller).replica(id).is_some()).await;
        let leader = cluster.broker(controller).replica(id).unwrap();
        let batch = BatchBuilder::new(Codec::None.into()).simple(0, None, None).build().unwrap();
        let written = leader.append_as_leader(&batch, Acks::All).unwrap();
        let dormant = &cluster.broker(late).partitions.dormant;
        cluster.eventually("it is announced", || dormant.lock().announced.contains(&id)).await;
        dormant.lock().announced.retain(|_| !is_dropped);
        cluster.consensus.release(NodeId(late));
        let acknowledged = cluster.clock.timeout(limit, leader.acknowledged(&written, Acks::All)).await;
        assert!(matches!(acknowledged, Ok(Ok(()))), "{is_dropped}");
        assert_eq!(cluster.broker(late).partitions.get(id).unwrap().progress().synced_end, Offset(1));
    }
}

#[tokio::test(start_paused = true)]
async fn uncommitted_first_records_follow_the_log_of_the_next_leader() {
    for (dormant, other, expected) in [(1, 2, &["record"][..]), (2, 1, &["early", "record"])] {
        let mut cluster = SimulatedCluster::with_dormant_orders().await;
        let replicas = cluster.current().replicas;
        cluster.cut_replication(replicas[dormant].0);
        // The response to the waiting request would still arrive.
        cluster.clock.sleep(Duration::from_secs(1)).await;
        cluster.append_uncommitted().await;
        let has_record = || cluster.replica(replicas[other].0).is_some_and(|replica| !replica.is_unwritten());
        cluster.eventually("one follower has the record", has_record).await;
        assert!(cluster.replica(replicas[dormant].0).is_none());
        cluster.kill(replicas[0].0);
        cluster.until("the second replica leads", |image| cluster.state(image).leader == replicas[1]).await;
        cluster.assert_replicates(Duration::from_secs(1)).await;
        assert_eq!(values(&cluster.leader().await.1), expected);
        cluster.start(replicas[0].0).await;
        cluster.kill(replicas[1].0);
        cluster.write("last").await;
        assert_eq!(values(&cluster.leader().await.1)[..expected.len()], *expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_of_a_deleted_topic_is_not_activated() {
    let cluster = SimulatedCluster::with_dormant_orders().await;
    let id = cluster.partition();
    delete(&cluster, "orders", 1, &client_identity()).await;
    cluster.eventually("it is removed", || !cluster.broker(1).partitions.is_dormant(id)).await;
    assert!(cluster.broker(1).replica(id).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_not_evicted_before_the_metadata_has_its_change_of_the_isr() {
    let cluster = SimulatedCluster::with_dormant_orders().await;
    let (node, leader) = cluster.leader().await;
    let (leader_epoch, partition_epoch) = (LeaderEpoch(9), PartitionEpoch(9));
    let isr = [NodeId(node)].into_iter().collect();
    let before = Partition { leader_epoch, isr, recovering: true, ..cluster.current() };
    leader.apply_partition_state(&before, |_| None);
    let request = leader.take_alter_partition().unwrap();
    assert!(!leader.evict(&before));
    let accepted = AlterPartitionResult::Accepted { leader_epoch, partition_epoch, isr: before.isr.clone() };
    leader.complete_alter_partition(&request, &accepted);
    assert!(!leader.evict(&before));
    assert!(leader.evict(&Partition { partition_epoch, recovering: false, ..before }));
}

#[tokio::test(start_paused = true)]
async fn replicas_run_until_the_metadata_version_permits_dormant_ones() {
    let cluster = SimulatedCluster::of_three().await;
    let (controller, node) = (cluster.controller(), cluster.controller() % 3 + 1);
    cluster.consensus.hold(NodeId(node));
    cluster.create(controller, "orders").await.unwrap();
    let mut older = Image::clone(&cluster.broker(controller).image());
    older.features.insert(FEATURE.into(), MetadataVersion::DormantReplicas.level() - 1);
    cluster.broker(node).publish(older.into());
    cluster.clock.sleep(IDLE_TIME).await;
    assert_eq!(cluster.broker(node).partitions.all().len(), 3);
    cluster.consensus.release(NodeId(node));
    cluster.until_dormant().await;
}
