//! Replication, leader changes, power cuts and topic deletion on a simulated cluster.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    batch::Batches,
    bodies::{DeleteTopicsRequest, delete_topics_request::DeleteTopicState, topic_name},
    builder::BatchBuilder,
    compression::Codec,
    records::Records,
};

use crate::{
    broker::{
        BrokerConfig, ClientIdentity,
        cluster_test::{Node, SimulatedCluster, client_identity, live},
    },
    ids::{LeaderEpoch, NodeId, Offset, PartitionId},
    metadata::{Image, image::Partition},
    partition::replica::{Acks, FetchQuery, Reader, Replica},
    runtime::simulated::{Crash, Fault},
};

impl SimulatedCluster {
    /// Three nodes and the topic `orders`.
    pub(crate) async fn with_orders() -> Self {
        Self::configured(|_| {}).await
    }

    /// As [`Self::with_orders`], with another configuration.
    pub(crate) async fn configured(configure: fn(&mut BrokerConfig)) -> Self {
        let mut cluster = Self::new(3);
        cluster.configure = configure;
        for node in 1..=3 {
            cluster.start(node).await;
        }
        cluster.until("all brokers run", |image| live(image) == 3).await;
        cluster.create(1, "orders").await.unwrap();
        cluster.until("leaders are elected", |image| image.topic("orders").is_some()).await;
        cluster
    }

    pub(crate) fn partition(&self) -> PartitionId {
        // The image of a node that has just started may not contain the topic yet.
        let known = |node: &Node| Some(node.started.broker().image().topic("orders")?.id);
        PartitionId { topic: self.nodes.values().find_map(known).unwrap(), index: 0 }
    }

    pub(crate) fn state(&self, image: &Image) -> Partition {
        image.topic("orders").map(|topic| topic.partition(0).unwrap().clone()).unwrap_or_default()
    }

    /// Waits until a running replica is the leader; returns it and its node.
    pub(crate) async fn leader(&self) -> (i32, Arc<Replica>) {
        let partition = self.partition();
        let begun = self.clock.now();
        loop {
            for (number, node) in &self.nodes {
                let broker = node.started.broker();
                let is_leader = self.state(&broker.image()).leader == broker.node();
                let replica = is_leader.then(|| broker.replica(partition)).flatten();
                let newest =
                    self.nodes.values().map(|node| self.state(&node.started.broker().image()).leader_epoch);
                if let Some(replica) = replica.filter(|replica| replica.progress().leads)
                    && Some(replica.progress().leader_epoch) == newest.max()
                {
                    return (*number, replica);
                }
            }
            assert!(self.clock.now().since(begun) < Duration::from_secs(30), "no replica leads");
            self.clock.sleep(Duration::from_millis(5)).await;
        }
    }

    /// Writes a value to the current leader with `acks=all`, retrying until it succeeds. Returns its offset.
    pub(crate) async fn write(&self, value: &str) -> Offset {
        let begun = self.clock.now();
        while self.clock.now().since(begun) < Duration::from_secs(30) {
            let (_, leader) = self.leader().await;
            let bytes = BatchBuilder::new(Codec::None.into())
                .simple(1_700_000_000_000, None, Some(value.as_bytes()))
                .build()
                .unwrap();
            if let Ok(written) = leader.append_as_leader(&bytes, Acks::All) {
                let acknowledged = leader.acknowledged(&written, Acks::All);
                let limit = Duration::from_secs(5);
                if let Ok(Ok(())) = self.clock.timeout(limit, acknowledged).await {
                    return written.base_offset;
                }
            }
            self.clock.sleep(Duration::from_millis(10)).await;
        }
        let (node, leader) = self.leader().await;
        let state = self.state(&self.broker(node).image());
        let ends = (1..=3).map(|node| self.replica(node).map(|replica| replica.progress()));
        let ends: Vec<_> = ends.collect();
        panic!("'{value}' was not acknowledged: {state:?} {:?} {ends:#?}", leader.in_sync());
    }

    /// Waits until a condition on replicas holds.
    pub(crate) async fn eventually(&self, what: &str, holds: impl Fn() -> bool) {
        let begun = self.clock.now();
        while !holds() {
            assert!(self.clock.now().since(begun) < Duration::from_secs(60), "{what}");
            self.clock.sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) fn replica(&self, node: i32) -> Option<Arc<Replica>> {
        self.nodes.get(&node)?.started.broker().partitions.get(self.partition())
    }
}

/// Every visible value, in order, with its offset.
fn visible(replica: &Arc<Replica>) -> Vec<(i64, String)> {
    let mut values = Vec::new();
    let mut from = replica.progress().log_start;
    loop {
        let query = FetchQuery {
            reader: Reader::ConsumerOfAnyReplica,
            from,
            leader_epoch: LeaderEpoch::NONE,
            last_epoch: LeaderEpoch::NONE,
            max_bytes: 1 << 20,
            at_least_one: true,
        };
        let Some(region) = replica.read(&query).unwrap().region else { return values };
        let bytes = region.read().unwrap();
        for batch in Batches::of(&bytes) {
            let batch = batch.unwrap();
            batch.check_crc().unwrap();
            for record in Records::of(batch.payload(), batch.header().count) {
                let record = record.unwrap();
                let offset = batch.header().base_offset.0 + i64::from(record.offset_delta);
                values.push((offset, String::from_utf8(record.value.unwrap().to_vec()).unwrap()));
            }
            from = batch.header().next_offset();
        }
    }
}

pub(crate) fn values(replica: &Arc<Replica>) -> Vec<String> {
    visible(replica).into_iter().map(|(_, value)| value).collect()
}

#[tokio::test(start_paused = true)]
async fn acknowledged_records_are_on_every_disk() {
    let cluster = SimulatedCluster::with_orders().await;
    for number in 0..20 {
        assert_eq!(cluster.write(&format!("value {number}")).await, Offset(number));
    }
    for node in 1..=3 {
        let progress = cluster.replica(node).unwrap().progress();
        assert_eq!((progress.log_end, progress.synced_end), (Offset(20), Offset(20)), "node {node}");
    }
    let (_, leader) = cluster.leader().await;
    assert_eq!(values(&leader).len(), 20);
    cluster
        .eventually("followers learn the high watermark", || {
            (1..=3).all(|node| cluster.replica(node).unwrap().progress().high_watermark == Offset(20))
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_takes_a_few_round_trips_and_syncs() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("first").await;
    for disk in cluster.disks.values() {
        disk.set_sync_delay(Duration::from_millis(1), Duration::from_millis(1));
    }
    let begun = cluster.clock.now();
    for _ in 0..50 {
        cluster.write("x").await;
    }
    let each = cluster.clock.now().since(begun) / 50;
    assert!(each < Duration::from_millis(8), "{each:?}");
}

#[tokio::test(start_paused = true)]
async fn no_acknowledged_record_is_lost_when_leaders_fail_in_turn() {
    let mut cluster = SimulatedCluster::with_orders().await;
    let mut written = Vec::new();
    for round in 0..6 {
        for number in 0..5 {
            let value = format!("{round}.{number}");
            cluster.write(&value).await;
            written.push(value);
        }
        let (victim, leader) = cluster.leader().await;
        // Never acknowledged, and truncated after the leader change.
        let lost = BatchBuilder::new(Codec::None.into()).simple(0, None, Some(b"lost")).build().unwrap();
        leader.append_as_leader(&lost, Acks::None).unwrap();
        cluster.kill(victim);
        let value = format!("{round} after");
        cluster.write(&value).await;
        written.push(value);
        cluster.start(victim).await;
        cluster
            .until("the ISR is full again", |image| {
                live(image) == 3 && image.topic("orders").unwrap().partition(0).unwrap().isr.len() == 3
            })
            .await;
    }
    let (_, leader) = cluster.leader().await;
    let read: Vec<String> = values(&leader).into_iter().filter(|value| value != "lost").collect();
    assert_eq!(read, written);
    cluster.write("last").await;
    let ends: Vec<Offset> = (1..=3).map(|node| cluster.replica(node).unwrap().progress().log_end).collect();
    assert!(ends.iter().all(|end| *end == ends[0]), "{ends:?}");
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_of_all_nodes_loses_no_acknowledged_record() {
    let mut cluster = SimulatedCluster::with_orders().await;
    for number in 0..10 {
        cluster.write(&number.to_string()).await;
    }
    for node in 1..=3 {
        cluster.kill(node);
        cluster.disks[&node].crash(Crash::PowerLoss);
    }
    for node in 1..=3 {
        cluster.start(node).await;
    }
    cluster.until("all are unfenced", |image| live(image) == 3).await;
    cluster.write("after").await;
    let (_, leader) = cluster.leader().await;
    let expected: Vec<String> =
        (0..10).map(|number| number.to_string()).chain(["after".to_owned()]).collect();
    assert_eq!(values(&leader), expected);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_cut_off_leaves_the_isr_and_rejoins() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("a").await;
    let (leader, _) = cluster.leader().await;
    let victim = (1..=3).find(|node| *node != leader && *node != cluster.controller()).unwrap();
    cluster.cut(victim);
    cluster.write("b").await;
    assert!(!cluster.state(&cluster.broker(leader).image()).isr.contains(&NodeId(victim)));
    cluster.network.heal_all();
    cluster
        .until("the replica is in sync", |image| {
            image.topic("orders").unwrap().partition(0).unwrap().isr.len() == 3
        })
        .await;
    cluster.write("c").await;
    assert_eq!(cluster.replica(victim).unwrap().progress().log_end, Offset(3));
}

#[tokio::test(start_paused = true)]
async fn the_first_write_of_an_idle_partition_does_not_wait_for_followers_that_lost_the_leader_long_ago() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("a").await;
    let (leader, replica) = cluster.leader().await;
    // The followers still reach the controller, and so are not fenced.
    for follower in (1..=3).filter(|node| *node != leader) {
        cluster.network.cut_port(&format!("node{follower}"), &format!("node{leader}"), 9092);
    }
    cluster.clock.sleep(Duration::from_secs(100)).await;
    assert_eq!(replica.in_sync().unwrap().0.len(), 3, "an idle partition keeps its ISR");
    let begun = cluster.clock.now();
    cluster.write("b").await;
    let took = cluster.clock.now().since(begun);
    assert!(took < Duration::from_millis(500), "one change of the ISR: {took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_hangs_does_not_block_producers_for_long() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("a").await;
    let (leader, _) = cluster.leader().await;
    let victim = (1..=3).find(|node| *node != leader).unwrap();
    cluster.disks[&victim].inject("/data", Fault::HangSync, u32::MAX);
    let begun = cluster.clock.now();
    cluster.write("b").await;
    let took = cluster.clock.now().since(begun);
    assert!(took < Duration::from_secs(5), "fenced for missing heartbeats: {took:?}");
}

#[tokio::test(start_paused = true)]
async fn sixteen_partitions_of_a_log_directory_are_synced_at_the_same_time() {
    let cluster = SimulatedCluster::with_orders().await;
    for number in 0..5 {
        cluster.create(1, &format!("hung{number}")).await.unwrap();
    }
    cluster.until("all partitions are created", |image| image.topics.len() == 6).await;
    let (leader, _) = cluster.leader().await;
    let follower = (1..=3).find(|node| *node != leader && *node != cluster.controller()).unwrap();
    cluster.disks[&follower].inject("/hung", Fault::HangSync, u32::MAX);
    // Too large for the WAL.
    let record =
        BatchBuilder::new(Codec::None.into()).simple(0, None, Some(&vec![0; 100_000])).build().unwrap();
    let image = cluster.broker(leader).image_arc();
    let topics = image.topics.values().filter(|topic| &*topic.name != "orders");
    let hung: Vec<PartitionId> =
        topics.flat_map(|topic| (0..3).map(|index| PartitionId { topic: topic.id, index })).collect();
    let leader_of = |partition: &PartitionId| {
        let brokers = cluster.nodes.values().map(|node| node.started.broker());
        brokers.filter_map(|broker| broker.replica(*partition)).find(|replica| replica.progress().leads)
    };
    cluster.eventually("all leaders are elected", || hung.iter().all(|id| leader_of(id).is_some())).await;
    for partition in &hung {
        leader_of(partition).unwrap().append_as_leader(&record, Acks::Leader).unwrap();
    }
    let log_end = |id| Some(cluster.broker(follower).partitions.get(id)?.progress().log_end);
    cluster
        .eventually("the follower has every record", || hung.iter().all(|id| log_end(*id) == Some(Offset(1))))
        .await;
    cluster.leader().await.1.append_as_leader(&record, Acks::Leader).unwrap();
    cluster
        .eventually("fifteen blocked syncs do not delay the sixteenth", || {
            cluster.replica(follower).is_some_and(|replica| replica.progress().synced_end == Offset(1))
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_sync_stops_the_node_and_acknowledges_nothing() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("a").await;
    let (node, leader) = cluster.leader().await;
    cluster.disks[&node].inject(".wal", Fault::FailSync, 1);
    let bytes = BatchBuilder::new(Codec::None.into()).simple(0, None, Some(b"b")).build().unwrap();
    let written = leader.append_as_leader(&bytes, Acks::Leader).unwrap();
    let limit = Duration::from_secs(1);
    assert!(cluster.clock.timeout(limit, leader.acknowledged(&written, Acks::Leader)).await.is_err());
    let fatal = cluster.broker(node).fatal().borrow().clone().unwrap();
    assert!(fatal.contains("fsync of the write-ahead log in /data failed"), "{fatal}");
}

#[tokio::test(start_paused = true)]
async fn a_recreated_topic_serves_no_old_records() {
    let mut cluster = SimulatedCluster::with_orders().await;
    cluster.write("old").await;
    let old = cluster.partition();
    let (_, replica) = cluster.leader().await;
    // One node is down while the topic is recreated.
    let (leader, _) = cluster.leader().await;
    let absent = (1..=3).find(|node| *node != leader && *node != cluster.controller()).unwrap();
    cluster.kill(absent);
    delete(&cluster, "orders", leader, &client_identity()).await;
    cluster.until("the topic is deleted", |image| image.topic("orders").is_none()).await;
    cluster
        .eventually("replicas are deleted", || {
            cluster.nodes.values().all(|node| node.started.broker().partitions.get(old).is_none())
        })
        .await;
    assert!(!replica.progress().leads);
    cluster.start(absent).await;
    cluster.until("all are unfenced", |image| live(image) == 3).await;
    cluster.create(leader, "orders").await.unwrap();
    cluster.until("the topic is recreated", |image| image.topic("orders").is_some()).await;
    assert_ne!(cluster.partition(), old);
    assert_eq!(cluster.write("new").await, Offset(0));
    cluster
        .eventually("every replica has only the new one", || {
            (1..=3).all(|node| {
                cluster.replica(node).is_some_and(|replica| replica.progress().log_end == Offset(1))
            })
        })
        .await;
}

pub(crate) async fn delete(cluster: &SimulatedCluster, name: &str, at: i32, client: &ClientIdentity) {
    let topic = DeleteTopicState::default().with_name(Some(topic_name(name.to_owned())));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
    let deadline = cluster.clock.now().plus(Duration::from_secs(5));
    let deleted = cluster.broker(at).forward(&request, client, deadline).await.unwrap();
    assert_eq!(deleted.responses[0].error_code, 0, "{deleted:?}");
}
