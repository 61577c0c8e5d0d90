//! Replicas with damaged logs, on a simulated cluster.

use std::{iter, path::Path, sync::Arc, time::Duration};

use quorate_protocol::bodies::{
    CreateTopicsRequest, IncrementalAlterConfigsRequest,
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    text, topic_name,
};

use crate::{
    broker::{
        cluster_test::{SimulatedCluster, client_identity, live},
        replication::replication_test::values,
    },
    ids::{LeaderEpoch, NodeId, Offset},
    metadata::Image,
    partition::replica::{FetchError, FetchQuery, LogReadResult, Reader, Replica},
    runtime::{Disk as _, Open, read_file},
};

/// Destination of partition directories that a test moves away.
const ASIDE: &str = "/data/aside";

impl SimulatedCluster {
    /// Kills a node after the write-back of its WAL, whose replay would repair the segments.
    pub(super) async fn kill_after_write_back(&mut self, node: i32) {
        self.replica(node).unwrap().with_log(|log, _| log.wal_entries()).release().await;
        self.kill(node);
    }

    /// Kills a node and flips a bit in its log of the partition, before the last batch.
    async fn kill_and_damage(&mut self, node: i32) {
        let replica = self.replica(node).unwrap();
        let dir = replica.with_log(|log, _| log.dir().to_owned());
        self.kill_after_write_back(node).await;
        let names = self.disks[&node].list(&dir).unwrap();
        let first = names.into_iter().find(|name| name.ends_with(".log")).unwrap();
        self.disks[&node].flip_bit(&dir.join(first), 100, 3).unwrap();
    }

    /// The topic `orders` with one partition.
    pub(super) async fn with_replicas(replicas: i16, min_isr: &str) -> Self {
        let cluster = Self::of_three().await;
        let minimum = CreatableTopicConfig::default()
            .with_name(text("min.insync.replicas".to_owned()))
            .with_value(Some(text(min_isr.to_owned())));
        let topic = CreatableTopic::default()
            .with_name(topic_name("orders".to_owned()))
            .with_num_partitions(1)
            .with_replication_factor(replicas)
            .with_configs(vec![minimum]);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
        let deadline = cluster.clock.now().plus(Duration::from_secs(5));
        cluster.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
        cluster.until("the topic is known", |image| image.topic("orders").is_some()).await;
        cluster
    }

    pub(super) async fn permit_unclean_elections(&self) {
        let enable = AlterableConfig::default()
            .with_name(text("unclean.leader.election.enable"))
            .with_value(Some(text("true")));
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text("orders"))
            .with_configs(vec![enable]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let deadline = self.clock.now().plus(Duration::from_secs(5));
        let node = *self.nodes.keys().next().unwrap();
        self.broker(node).forward(&request, &client_identity(), deadline).await.unwrap();
    }

    /// Creates `orders` with two replicas and a minimum ISR of two, writes ten values, kills the follower and damages its
    /// log. Returns the values, the leader, and the follower, which stays in the ELR.
    async fn with_damaged_elr_member() -> (Self, Vec<String>, i32, i32) {
        let mut cluster = Self::with_replicas(2, "2").await;
        let mut expected = Vec::new();
        for number in 0..10 {
            expected.push(number.to_string());
            cluster.write(&expected[number]).await;
        }
        let (leader, _) = cluster.leader().await;
        let replicas = cluster.state(&cluster.broker(1).image()).replicas;
        let other = replicas.iter().find(|node| node.0 != leader).unwrap().0;
        cluster.kill_and_damage(other).await;
        cluster
            .until("the replica is in the ELR", |image| cluster.state(image).elr.contains(&NodeId(other)))
            .await;
        (cluster, expected, leader, other)
    }
}

/// A consumer reads from the beginning.
pub(super) fn read_all(replica: &Arc<Replica>) -> Result<LogReadResult, FetchError> {
    replica.read(&FetchQuery {
        reader: Reader::Consumer,
        from: Offset(0),
        leader_epoch: LeaderEpoch::NONE,
        last_epoch: LeaderEpoch::NONE,
        max_bytes: 1 << 20,
        at_least_one: true,
    })
}

#[tokio::test(start_paused = true)]
async fn a_damaged_replica_leaves_the_elr_and_is_replicated_again() {
    let (mut cluster, mut expected, leader, damaged) = SimulatedCluster::with_damaged_elr_member().await;
    cluster.start(damaged).await;
    cluster.until("the replica is in sync", |image| cluster.state(image).isr.len() == 2).await;
    cluster.write("after").await;
    expected.push("after".to_owned());
    assert_eq!(values(&cluster.leader().await.1), expected);
    cluster.kill(leader);
    cluster.start(leader).await;
    cluster.until("both are in sync again", |image| cluster.state(image).isr.len() == 2).await;
    let (now, copy) = cluster.leader().await;
    assert_eq!(now, damaged);
    cluster.eventually("everything is visible", || values(&copy) == expected).await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_replica_does_not_block_the_election_of_a_complete_one() {
    let (mut cluster, expected, leader, damaged) = SimulatedCluster::with_damaged_elr_member().await;
    // The complete replica is offline when the damaged one restarts.
    cluster.kill(leader);
    cluster.start(damaged).await;
    cluster
        .until("the replica left the ELR", |image| !cluster.state(image).elr.contains(&NodeId(damaged)))
        .await;
    cluster.until("the partition is offline", |image| !cluster.state(image).has_leader()).await;
    cluster.start(leader).await;
    cluster.until("both are in sync again", |image| cluster.state(image).isr.len() == 2).await;
    let (now, replica) = cluster.leader().await;
    assert_eq!((now, values(&replica)), (leader, expected));
}

#[tokio::test(start_paused = true)]
async fn damage_that_a_leader_detects_in_a_read_moves_the_leadership() {
    let mut cluster = SimulatedCluster::with_orders().await;
    let mut expected = Vec::new();
    for number in 0..10 {
        expected.push(number.to_string());
        cluster.write(&expected[number]).await;
    }
    let (damaged, _) = cluster.leader().await;
    // Recovery does not read batches below the recovery point.
    cluster.clock.sleep(Duration::from_secs(120)).await;
    cluster.kill_and_damage(damaged).await;
    cluster.start(damaged).await;
    let leads =
        |image: &Image| cluster.state(image).isr.len() == 3 && cluster.state(image).leader.0 != damaged;
    cluster.until("the replica is in sync", leads).await;
    cluster.clock.sleep(Duration::from_secs(310)).await;
    let (leader, replica) = cluster.leader().await;
    assert_eq!(leader, damaged, "the first replica leads again");
    assert!(read_all(&replica).is_err());
    cluster.until("the leader changes", |image| cluster.state(image).leader.0 != damaged).await;
    cluster.until("the ISR is full again", |image| cluster.state(image).isr.len() == 3).await;
    cluster.write("after").await;
    expected.push("after".to_owned());
    assert_eq!(values(&cluster.leader().await.1), expected);
    assert_eq!(replica.progress().log_end, Offset(11));
    cluster.clock.sleep(Duration::from_secs(310)).await;
    assert_eq!(values(&cluster.leader().await.1), expected, "the repaired replica leads again");
}

#[tokio::test(start_paused = true)]
async fn the_rest_of_a_damaged_log_is_served_after_an_unclean_election() {
    let mut cluster = SimulatedCluster::with_replicas(1, "1").await;
    for value in ["kept", "damaged", "behind it"] {
        cluster.write(value).await;
    }
    let (node, _) = cluster.leader().await;
    cluster.kill_and_damage(node).await;
    cluster.start(node).await;
    let (_, replica) = cluster.leader().await;
    assert!(read_all(&replica).is_err(), "no automatic truncation");

    cluster.permit_unclean_elections().await;
    cluster.write("after").await;
    assert_eq!(values(&cluster.leader().await.1), ["kept", "after"]);
}

/// The fault of a replica's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Damaged,
    Unopened,
    /// The partition's directory was moved away.
    DirectoryMissing,
    /// The directory is there without its segments.
    SegmentsMissing,
    /// The segment ends after a whole batch, but before the last one.
    SegmentShort,
}

impl Fault {
    const ALL: [Self; 5] =
        [Self::Damaged, Self::Unopened, Self::DirectoryMissing, Self::SegmentsMissing, Self::SegmentShort];
}

/// Applies `fault` to the leader while only it has the last record. Returns it and the other replica, which is offline.
async fn with_fault_on_last_isr_member(cluster: &mut SimulatedCluster, fault: Fault) -> (i32, i32) {
    cluster.write("first").await;
    // The recovery point of a new log rises at once. Recovery checks the batches after it.
    cluster.clock.sleep(Duration::from_secs(6)).await;
    for value in ["second", "third"] {
        cluster.write(value).await;
    }
    let (last, _) = cluster.leader().await;
    let replicas = cluster.state(&cluster.broker(last).image()).replicas;
    let other = replicas.iter().find(|node| node.0 != last).unwrap().0;
    cluster.kill(other);
    cluster.until("the ISR has one member", |image| cluster.state(image).isr.len() == 1).await;
    cluster.write("late").await;
    // The checkpoints are written.
    cluster.clock.sleep(Duration::from_secs(6)).await;
    if fault == Fault::Damaged {
        cluster.kill_and_damage(last).await;
        return (last, other);
    }
    cluster.kill_after_write_back(last).await;
    let (disk, dir) = (&cluster.disks[&last], Path::new("/data/orders-0"));
    let segment = dir.join("00000000000000000000.log");
    match fault {
        Fault::Damaged => {}
        Fault::Unopened => disk.remove_file(&dir.join("partition.metadata")).unwrap(),
        Fault::DirectoryMissing => disk.rename(dir, ASIDE.as_ref()).unwrap(),
        Fault::SegmentsMissing => disk.remove_file(&segment).unwrap(),
        Fault::SegmentShort => {
            let bytes = read_file(disk, &segment, 1 << 20).unwrap();
            let after =
                |at: usize| at + 12 + u32::from_be_bytes(bytes[at + 8..at + 12].try_into().unwrap()) as usize;
            let next = |at: &usize| Some(after(*at)).filter(|at| *at < bytes.len());
            let last = iter::successors(Some(0), next).last().unwrap();
            disk.open(&segment, Open::Write).unwrap().set_len(last as u64).unwrap();
        }
    }
    (last, other)
}

/// Asserts that both replicas have the records of the intact log, and that the damaged files are kept.
async fn assert_intact_log_is_replicated(cluster: &SimulatedCluster, damaged: i32, other: i32, fault: Fault) {
    cluster.until("the other replica leads", |image| cluster.state(image).leader.0 == other).await;
    cluster.until("both are in sync", |image| cluster.state(image).isr.len() == 2).await;
    cluster.write("after").await;
    assert_eq!(values(&cluster.leader().await.1), ["first", "second", "third", "after"]);
    let names = cluster.disks[&damaged].list("/data".as_ref()).unwrap();
    let kept = usize::from(fault != Fault::DirectoryMissing);
    assert_eq!(names.iter().filter(|name| name.ends_with("-stray")).count(), kept, "{fault:?}: {names:?}");
}

#[tokio::test(start_paused = true)]
async fn an_unclean_election_prefers_an_intact_log_to_a_longer_damaged_one() {
    for fault in Fault::ALL {
        let mut cluster = SimulatedCluster::with_replicas(2, "1").await;
        let (damaged, other) = with_fault_on_last_isr_member(&mut cluster, fault).await;
        cluster.start(damaged).await;
        // The checkpoints are written, and must not make the shorter log a complete one at the next start.
        cluster.clock.sleep(Duration::from_secs(12)).await;
        cluster.kill(damaged);
        cluster.start(damaged).await;
        cluster.start(other).await;
        cluster.until("all nodes run", |image| live(image) == 3).await;
        cluster.clock.sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.replica(other).unwrap().progress().log_end, Offset(3), "{fault:?}");
        cluster.permit_unclean_elections().await;
        assert_intact_log_is_replicated(&cluster, damaged, other, fault).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_replica_that_restarts_first_waits_for_an_intact_one() {
    for fault in Fault::ALL {
        let mut cluster = SimulatedCluster::with_replicas(2, "1").await;
        cluster.permit_unclean_elections().await;
        let (damaged, other) = with_fault_on_last_isr_member(&mut cluster, fault).await;
        cluster.start(damaged).await;
        cluster
            .until("the partition is offline", |image| live(image) == 2 && !cluster.state(image).has_leader())
            .await;
        cluster.start(other).await;
        assert_intact_log_is_replicated(&cluster, damaged, other, fault).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_directory_that_is_put_back_has_every_record() {
    let mut cluster = SimulatedCluster::with_replicas(2, "1").await;
    let (last, other) = with_fault_on_last_isr_member(&mut cluster, Fault::DirectoryMissing).await;
    cluster.start(last).await;
    cluster.start(other).await;
    cluster.until("all nodes run", |image| live(image) == 3).await;
    cluster.clock.sleep(Duration::from_secs(5)).await;
    let names = cluster.disks[&last].list("/data".as_ref()).unwrap();
    assert!(!names.contains(&"orders-0".to_owned()), "an empty directory would count as intact: {names:?}");

    cluster.kill(last);
    cluster.disks[&last].rename(ASIDE.as_ref(), "/data/orders-0".as_ref()).unwrap();
    cluster.start(last).await;
    cluster.until("both are in sync", |image| cluster.state(image).isr.len() == 2).await;
    assert_eq!(values(&cluster.leader().await.1), ["first", "second", "third", "late"]);
}

/// A crash may come between the creation of a topic and that of its directories.
#[tokio::test(start_paused = true)]
async fn a_new_topic_whose_directories_were_not_created_gets_a_leader() {
    let mut cluster = SimulatedCluster::with_replicas(3, "2").await;
    for node in 1..=3 {
        cluster.kill(node);
        let _ = cluster.disks[&node].remove_dir_all("/data/orders-0".as_ref());
    }
    for node in 1..=3 {
        cluster.start(node).await;
    }
    cluster.until("the topic is known", |image| image.topic("orders").is_some()).await;
    cluster.write("first").await;
    assert_eq!(values(&cluster.leader().await.1), ["first"]);
}
