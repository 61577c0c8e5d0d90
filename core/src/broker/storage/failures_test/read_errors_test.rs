//! Replicas whose disks fail reads, on a simulated cluster.

use std::time::Duration;

use super::damage_test::read_all;
use crate::{
    broker::{cluster_test::SimulatedCluster, replication::replication_test::values},
    ids::{NodeId, Offset},
    runtime::{
        Disk as _,
        simulated::{Crash, Fault::FailRead},
    },
};

const SEGMENT: &str = "orders-0/00000000000000000000.log";

impl SimulatedCluster {
    /// Writes two values to two replicas with a minimum ISR of two. Returns the leader and the follower.
    async fn with_needed_replicas() -> (Self, i32, i32) {
        let cluster = Self::with_replicas(2, "2").await;
        cluster.write("first").await;
        cluster.write("second").await;
        let (leader, _) = cluster.leader().await;
        let follower = (1..=3).find(|node| *node != leader && cluster.replica(*node).is_some()).unwrap();
        (cluster, leader, follower)
    }

    fn look_up(&self, node: i32) {
        let replica = self.replica(node).unwrap();
        assert!(replica.with_log(|log, _| log.last_batch_below(Offset(1)).is_err()));
        replica.tick();
    }

    fn has_stray(&self, node: i32) -> bool {
        self.disks[&node].list("/data".as_ref()).unwrap().iter().any(|name| name.ends_with("-stray"))
    }

    /// Starts a killed node without its records and with a damaged WAL, as after a power cut on a bad disk.
    async fn start_without_records(&mut self, node: i32) {
        let disk = &self.disks[&node];
        disk.crash(Crash::PowerLoss);
        disk.flip_bit("/data/quorate.0.wal".as_ref(), 30, 0).unwrap();
        disk.remove_dir_all("/data/orders-0".as_ref()).unwrap();
        self.start(node).await;
    }

    async fn assert_both_have_all(&self, case: &str) {
        self.write("third").await;
        self.clock.sleep(Duration::from_secs(1)).await;
        let replicas = (1..=3).filter_map(|node| self.replica(node));
        assert_eq!(
            Vec::from_iter(replicas.map(|one| values(&one))),
            [["first", "second", "third"]; 2],
            "{case}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_an_unreadable_sector_keeps_running_and_fetches_the_records_again() {
    let cluster = SimulatedCluster::with_replicas(3, "2").await;
    let expected: Vec<String> = (0..20).map(|number| format!("{number:0100}")).collect();
    for value in &expected {
        cluster.write(value).await;
    }
    let (node, replica) = cluster.leader().await;
    cluster.clock.sleep(Duration::from_secs(61)).await;
    let segment = replica.with_log(|log, _| log.dir().join("00000000000000000000.log"));
    cluster.disks[&node].break_sector(&segment, 2000).unwrap();
    let target = crate::log::PrefetchTarget::Batches { from: Offset(0), max_bytes: 1 << 20 };
    replica.prefetch(target, crate::log::ReadPace::Full);
    for _ in 0..6 {
        assert!(read_all(&replica).is_err());
        cluster.clock.sleep(Duration::from_secs(1)).await;
    }
    cluster.until("another replica leads", |image| cluster.state(image).leader != NodeId(node)).await;
    cluster.until("it is in sync again", |image| cluster.state(image).isr.len() == 3).await;
    assert_eq!(values(&cluster.replica(node).unwrap()), expected);
    assert_eq!(*cluster.broker(node).fatal().borrow(), None);
    assert!(cluster.disks[&node].list("/data".as_ref()).unwrap().iter().any(|name| name.ends_with("-stray")));
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_fails_only_reads_is_not_filled_with_strays() {
    let cluster = SimulatedCluster::with_replicas(3, "2").await;
    cluster.write("first").await;
    let node = cluster.leader().await.0 % 3 + 1;
    cluster.disks[&node].inject("orders-0/0", FailRead, u32::MAX);
    for _ in 0..200 {
        cluster.clock.sleep(Duration::from_secs(1)).await;
        if let Some(replica) = cluster.broker(node).partitions.get(cluster.partition()) {
            replica.with_log(|log, _| log.last_batch_below(Offset(1)).ok());
            replica.tick();
        }
    }
    let names = cluster.disks[&node].list("/data".as_ref()).unwrap();
    assert_eq!(names.iter().filter(|name| name.ends_with("-stray")).count(), 3);
    cluster.disks[&node].heal();
    cluster.clock.sleep(Duration::from_secs(200)).await;
    assert_eq!(cluster.state(&cluster.broker(node).image()).isr.len(), 3);
    assert_eq!(values(&cluster.replica(node).unwrap()), ["first"]);
}

#[tokio::test(start_paused = true)]
async fn read_errors_on_all_replicas_pass_without_a_loss() {
    for (replicas, seconds) in [(1, 4), (1, 40), (3, 4), (3, 40)] {
        let cluster = SimulatedCluster::with_replicas(replicas, "1").await;
        cluster.permit_unclean_elections().await;
        cluster.write("first").await;
        cluster.clock.sleep(Duration::from_secs(61)).await;
        let before = cluster.state(&cluster.broker(1).image());
        cluster.disks.values().for_each(|disk| disk.inject("orders-0/0", FailRead, u32::MAX));
        for _ in 0..seconds {
            let (_, leader) = cluster.leader().await;
            let target = crate::log::PrefetchTarget::Batches { from: Offset(0), max_bytes: 1 << 20 };
            leader.prefetch(target, crate::log::ReadPace::Full);
            assert!(read_all(&leader).is_err());
            cluster.clock.sleep(Duration::from_secs(1)).await;
        }
        cluster.disks.values().for_each(|disk| disk.heal());
        cluster.until("all are in sync", |image| cluster.state(image).isr.len() == before.isr.len()).await;
        cluster.write("second").await;
        assert_eq!(
            values(&cluster.leader().await.1),
            ["first", "second"],
            "{replicas} replicas, {seconds} s"
        );
        let is_same_epoch = cluster.state(&cluster.broker(1).image()).leader_epoch == before.leader_epoch;
        assert_eq!(is_same_epoch, replicas == 1 || seconds == 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_is_opened_again_after_read_errors_at_the_start() {
    let mut cluster = SimulatedCluster::with_replicas(1, "1").await;
    cluster.permit_unclean_elections().await;
    cluster.write("first").await;
    let (node, _) = cluster.leader().await;
    cluster.kill_after_write_back(node).await;
    cluster.disks[&node].inject("orders-0/00000000000000000000.log", FailRead, u32::MAX);
    cluster.start(node).await;
    cluster.clock.sleep(Duration::from_secs(10)).await;
    cluster.disks[&node].heal();
    cluster.write("second").await;
    assert_eq!(values(&cluster.leader().await.1), ["first", "second"]);
}

#[tokio::test(start_paused = true)]
async fn passing_read_errors_at_a_start_and_one_lost_log_lose_no_record() {
    let files = [SEGMENT, "orders-0/partition.metadata"];
    for (file, is_power_cut) in files.into_iter().flat_map(|file| [(file, false), (file, true)]) {
        let (mut cluster, leader, follower) = SimulatedCluster::with_needed_replicas().await;
        if is_power_cut {
            cluster.kill(follower);
            cluster.disks[&follower].crash(Crash::PowerLoss);
        } else {
            cluster.kill_after_write_back(follower).await;
        }
        cluster.disks[&follower].inject(file, FailRead, u32::MAX);
        cluster.start(follower).await;
        cluster.clock.sleep(Duration::from_secs(10)).await;
        cluster.kill(leader);
        cluster.start_without_records(leader).await;
        cluster.clock.sleep(Duration::from_secs(30)).await;
        cluster.disks[&follower].heal();
        let case = format!("{file} {is_power_cut}");
        cluster.assert_both_have_all(&case).await;
        assert!(!cluster.has_stray(follower), "{case}");
        let names = cluster.disks[&follower].list("/data".as_ref()).unwrap();
        assert!(!names.iter().any(|name| name.ends_with(".deferred.wal")), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn passing_read_errors_do_not_cost_a_log_that_the_minimum_isr_needs() {
    let (cluster, leader, follower) = SimulatedCluster::with_needed_replicas().await;
    let before = cluster.state(&cluster.broker(1).image());
    for node in [follower, leader, follower] {
        cluster.clock.sleep(Duration::from_mins(16)).await;
        cluster.disks[&node].inject(SEGMENT, FailRead, u32::MAX);
        for _ in 0..50 {
            cluster.look_up(node);
            cluster.clock.sleep(Duration::from_secs(1)).await;
        }
        cluster.disks[&node].heal();
        assert_eq!(cluster.state(&cluster.broker(1).image()), before);
    }
    cluster.assert_both_have_all("").await;
}

#[tokio::test(start_paused = true)]
async fn a_lasting_read_error_is_repaired_although_the_minimum_isr_needs_the_replica() {
    for case in ["leader", "follower", "start"] {
        let (mut cluster, leader, follower) = SimulatedCluster::with_needed_replicas().await;
        let node = if case == "leader" { leader } else { follower };
        cluster.clock.sleep(Duration::from_secs(61)).await;
        if case == "start" {
            cluster.kill_after_write_back(node).await;
        }
        cluster.disks[&node].break_sector(format!("/data/{SEGMENT}").as_ref(), 0).unwrap();
        if case == "start" {
            cluster.start(node).await;
            cluster.clock.sleep(Duration::from_secs(65)).await;
        } else {
            cluster.look_up(node);
            // The log cleaner retries after this time.
            cluster.clock.sleep(Duration::from_mins(10)).await;
            cluster.look_up(node);
        }
        cluster.eventually(case, || cluster.has_stray(node)).await;
        cluster.assert_both_have_all(case).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_is_fetched_again_after_a_lasting_read_error_in_the_replay() {
    let (mut cluster, _, follower) = SimulatedCluster::with_needed_replicas().await;
    cluster.kill(follower);
    cluster.disks[&follower].crash(Crash::PowerLoss);
    cluster.disks[&follower].inject(SEGMENT, FailRead, u32::MAX);
    cluster.start(follower).await;
    cluster.clock.sleep(Duration::from_secs(55)).await;
    assert!(!cluster.has_stray(follower));
    cluster.eventually("it is replaced", || cluster.has_stray(follower)).await;
    cluster.disks[&follower].heal();
    cluster.assert_both_have_all("").await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_fetches_again_after_its_fetcher_has_found_it_unreadable() {
    let (cluster, _, follower) = SimulatedCluster::with_needed_replicas().await;
    cluster.clock.sleep(Duration::from_secs(61)).await;
    let (disk, replica) = (&cluster.disks[&follower], cluster.replica(follower).unwrap());
    disk.inject(SEGMENT, FailRead, u32::MAX);
    assert!(replica.with_log(|log, _| log.last_batch_below(Offset(1)).is_err()));
    disk.heal();
    cluster.broker(follower).partitions.fetch_updates.push(replica.clone());
    cluster.clock.sleep(Duration::from_secs(1)).await;
    replica.tick();
    cluster.assert_both_have_all("").await;
}

#[tokio::test(start_paused = true)]
async fn a_needed_log_is_opened_again_after_a_read_error_in_a_change() {
    for (is_leader, lasts) in [(false, false), (true, false), (false, true), (true, true)] {
        let (cluster, leader, follower) = SimulatedCluster::with_needed_replicas().await;
        let (node, case) = (if is_leader { leader } else { follower }, format!("{is_leader} {lasts}"));
        let (disk, replica) = (&cluster.disks[&node], cluster.replica(node).unwrap());
        replica.with_log(|log, _| log.wal_entries()).release().await;
        match lasts {
            true => disk.break_sector(format!("/data/{SEGMENT}").as_ref(), 0).unwrap(),
            false => disk.inject(SEGMENT, FailRead, u32::MAX),
        }
        assert!(replica.with_log(|log, _| log.reload_producer_states().is_err()));
        replica.tick();
        cluster.clock.sleep(Duration::from_secs(50)).await;
        let state = cluster.state(&cluster.broker(node).image());
        assert!(!cluster.has_stray(node) && state.is_complete(NodeId(node)), "{case}");
        if lasts {
            cluster.eventually(&case, || cluster.has_stray(node)).await;
        }
        disk.heal();
        cluster.assert_both_have_all(&case).await;
        assert_eq!(cluster.has_stray(node), lasts, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_error_in_a_change_of_a_leader_and_one_lost_log_lose_no_record() {
    for (replicas, is_unclean) in [(2, false), (3, false), (2, true), (3, true)] {
        let mut cluster = SimulatedCluster::with_replicas(replicas, "2").await;
        if is_unclean {
            cluster.permit_unclean_elections().await;
        }
        cluster.write("first").await;
        let (leader, replica) = cluster.leader().await;
        let mut followers = (1..=3).filter(|node| *node != leader && cluster.replica(*node).is_some());
        let (follower, outdated) = (followers.next().unwrap(), followers.next());
        if let Some(node) = outdated {
            cluster.kill_after_write_back(node).await;
            cluster.until("the ISR shrinks", |image| cluster.state(image).isr.len() == 2).await;
        }
        cluster.write("second").await;
        replica.with_log(|log, _| log.wal_entries()).release().await;
        cluster.disks[&leader].inject(SEGMENT, FailRead, u32::MAX);
        assert!(replica.with_log(|log, _| log.reload_producer_states().is_err()));
        replica.tick();
        cluster.clock.sleep(Duration::from_secs(10)).await;
        cluster.kill(follower);
        cluster.start_without_records(follower).await;
        if let Some(node) = outdated {
            cluster.start(node).await;
        }
        cluster.clock.sleep(Duration::from_secs(30)).await;
        cluster.disks[&leader].heal();
        cluster.write("third").await;
        let case = format!("{replicas} {is_unclean}");
        assert_eq!(values(&cluster.leader().await.1), ["first", "second", "third"], "{case}");
        assert!(!cluster.has_stray(leader), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_leader_without_another_complete_replica_keeps_its_log() {
    for replicas in [1, 2] {
        let mut cluster = SimulatedCluster::with_replicas(replicas, "1").await;
        cluster.permit_unclean_elections().await;
        cluster.write("first").await;
        let (leader, replica) = cluster.leader().await;
        if let Some(node) = (1..=3).find(|node| *node != leader && cluster.replica(*node).is_some()) {
            cluster.kill_after_write_back(node).await;
            cluster.until("the ISR shrinks", |image| cluster.state(image).isr.len() == 1).await;
        }
        cluster.write("second").await;
        replica.with_log(|log, _| log.wal_entries()).release().await;
        cluster.disks[&leader].inject(SEGMENT, FailRead, u32::MAX);
        assert!(replica.with_log(|log, _| log.reload_producer_states().is_err()));
        cluster.disks[&leader].heal();
        replica.tick();
        cluster.clock.sleep(Duration::from_secs(15)).await;
        if replicas == 1 {
            assert!(read_all(&cluster.replica(leader).unwrap()).is_err());
            cluster.kill(leader);
            cluster.start(leader).await;
        }
        cluster.write("third").await;
        assert_eq!(values(&cluster.leader().await.1), ["first", "second", "third"], "{replicas}");
    }
}
