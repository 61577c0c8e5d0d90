//! Several replicas of a partition are damaged at once, on a simulated cluster.

use std::{path::Path, time::Duration};

use quorate_protocol::batch::Batches;

use crate::{
    broker::{cluster_test::SimulatedCluster, replication::replication_test::values},
    ids::{NodeId, Offset},
    log::ReadRequest,
    metadata::configs::resource_type::BROKER,
    runtime::{Disk as _, read_file},
};

const DIR: &str = "/data/orders-0";
const SEGMENT: &str = "/data/orders-0/00000000000000000000.log";

impl SimulatedCluster {
    /// Writes 12 values of `bytes` to two replicas, and flips a bit in the given batches of leader and follower while they are
    /// down. Recovery does not read them. Returns the values, and the replicas with the leader first.
    async fn with_unnoticed_damage(bytes: usize, damaged: [&[usize]; 2]) -> (Self, Vec<String>, [i32; 2]) {
        let mut cluster = Self::with_replicas(2, "1").await;
        let expected: Vec<String> =
            (0..12).map(|number| format!("{number:02}") + &"x".repeat(bytes)).collect();
        for value in &expected {
            cluster.write(value).await;
        }
        cluster.clock.sleep(Duration::from_secs(70)).await;
        let replicas = cluster.state(&cluster.broker(1).image()).replicas;
        for (NodeId(node), batches) in replicas.iter().copied().zip(damaged) {
            cluster.replica(node).unwrap().with_log(|log, _| log.wal_entries()).release().await;
            cluster.kill(node);
            batches.iter().for_each(|batch| cluster.flip(node, *batch, 70, 0));
            cluster.start(node).await;
            cluster.clock.sleep(Duration::from_secs(5)).await;
            cluster.until("both are in sync", |image| cluster.state(image).isr.len() == 2).await;
        }
        let (leader, _) = cluster.leader().await;
        assert_eq!(leader, replicas[0].0);
        (cluster, expected, [leader, replicas[1].0])
    }

    fn flip(&self, node: i32, batch: usize, byte: usize, bit: u8) {
        let bytes = read_file(&self.disks[&node], Path::new(SEGMENT), 1 << 30).unwrap();
        let start: usize = Batches::of(&bytes).take(batch).map(|batch| batch.unwrap().bytes().len()).sum();
        self.disks[&node].flip_bit(Path::new(SEGMENT), (start + byte) as u64, bit).unwrap();
    }

    /// Reads the whole log of a replica, which finds its first damage.
    fn verify(&self, node: i32) {
        let replica = self.replica(node).unwrap();
        let request =
            ReadRequest { from: Offset(0), below: Offset(i64::MAX), max_bytes: 1 << 30, at_least_one: true };
        let _ = replica.with_log(|log, _| log.read(request));
        replica.tick();
    }

    async fn assert_repaired(&self, replicas: [i32; 2], expected: &[String]) {
        self.clock.sleep(Duration::from_secs(30)).await;
        assert_eq!(self.state(&self.broker(1).image()).isr.len(), 2);
        for node in replicas {
            assert!(values(&self.replica(node).unwrap()) == expected, "node {node}");
            let names = self.disks[&node].list(Path::new(DIR)).unwrap();
            assert!(names.iter().all(|name| !name.contains("kept")), "{names:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_with_damage_in_different_batches_repair_each_other() {
    // The repair task copies the rest of a segment with large batches.
    let cases: [(usize, [&[usize]; 2]); 4] =
        [(10, [&[2], &[8]]), (10, [&[8], &[2]]), (10, [&[2, 9], &[5]]), (140_000, [&[1], &[8]])];
    for (bytes, damaged) in cases {
        let (cluster, expected, replicas) = SimulatedCluster::with_unnoticed_damage(bytes, damaged).await;
        replicas.into_iter().for_each(|node| cluster.verify(node));
        cluster.assert_repaired(replicas, &expected).await;
        assert_eq!(cluster.broker(1).image().unclean_elections, 0, "{damaged:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_restores_its_kept_batches_before_the_election_of_the_longest_log() {
    let (mut cluster, expected, [first, last]) =
        SimulatedCluster::with_unnoticed_damage(10, [&[2], &[8]]).await;
    cluster.verify(first);
    let (repaired, leader) = (cluster.replica(first).unwrap(), cluster.replica(last).unwrap());
    cluster.eventually("the leader finds its damage", || leader.progress().is_out_of_service).await;
    cluster.eventually("the damaged batch is replaced", || repaired.progress().log_end == Offset(8)).await;
    cluster.kill(last);
    // Recovery finds this magic byte, so the replica serves nothing any more.
    cluster.flip(last, 10, 16, 0);
    cluster.start(last).await;
    cluster.assert_repaired([first, last], &expected).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_repairs_a_last_batch_whose_leader_epoch_is_too_large() {
    let mut cluster = SimulatedCluster::with_replicas(2, "1").await;
    cluster.write("a").await;
    cluster.clock.sleep(Duration::from_secs(6)).await;
    cluster.write("b").await;
    let replicas = cluster.state(&cluster.broker(1).image()).replicas;
    let (leader, follower) = (replicas[0].0, replicas[1].0);
    cluster.replica(follower).unwrap().with_log(|log, _| log.wal_entries()).release().await;
    cluster.kill(follower);
    cluster.write("c").await;
    cluster.kill(leader);
    cluster.start(leader).await;
    cluster.write("d").await;
    let epoch = cluster.state(&cluster.broker(leader).image()).leader_epoch.0;
    (0..8).filter(|bit| epoch >> bit & 1 == 1).for_each(|bit| cluster.flip(follower, 1, 15, bit));
    cluster.start(follower).await;
    cluster.assert_repaired([leader, follower], &["a", "b", "c", "d"].map(String::from)).await;
}

#[tokio::test(start_paused = true)]
async fn a_repair_waits_for_space_and_fetches_its_records_into_the_reserve() {
    // The reconciler copies a small rest of a segment. A large one would fit, but exhaust the disk.
    for (bytes, free) in [(50_000, 400_000), (140_000, 2 << 20)] {
        let (cluster, expected, [_, follower]) =
            SimulatedCluster::with_unnoticed_damage(bytes, [&[], &[1]]).await;
        // The balancer would move the replica to the third broker.
        cluster.set_config((BROKER, ""), "quorate.balancer.mode", "off").await;
        let disk = &cluster.disks[&follower];
        let has =
            |dir: &str, part: &str| disk.list(Path::new(dir)).unwrap().iter().any(|name| name.contains(part));
        disk.set_capacity(Some(disk.used_bytes() + free));
        cluster.clock.sleep(Duration::from_secs(15)).await;
        cluster.verify(follower);
        cluster.clock.sleep(Duration::from_secs(10)).await;
        assert!(!has("/data", "stray") && !has(DIR, "kept"), "{bytes}");

        disk.set_capacity(Some(disk.used_bytes() + (200 << 20)));
        cluster.clock.sleep(Duration::from_secs(30)).await;
        let replica = cluster.replica(follower).unwrap();
        assert!(replica.with_log(|log, _| log.health().is_full()));
        assert!(values(&replica) == expected && !has(DIR, "kept"), "{bytes}");
    }
}
