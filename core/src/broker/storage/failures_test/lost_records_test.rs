//! A replica returns with fewer records than it has acknowledged, on a simulated cluster.

use std::{io::IoSlice, path::Path, time::Duration};

use quorate_protocol::batch::Batches;

use crate::{
    broker::{
        cluster_test::{SimulatedCluster, live},
        replication::replication_test::values,
    },
    ids::{NodeId, Offset},
    runtime::{Disk as _, Open, read_file, simulated::Crash},
};

const SEGMENT: &str = "/data/orders-0/00000000000000000000.log";
const VALUES: [&str; 4] = ["a", "b", "c", "d"];
const CHECKPOINT_TIME: Duration = Duration::from_secs(6);

/// The nodes of a partition with two replicas.
#[derive(Clone, Copy)]
struct Nodes {
    leader: i32,
    follower: i32,
    /// Has no replica, and is needed for the quorum.
    voter: i32,
}

impl SimulatedCluster {
    /// Writes [`VALUES`], of which only the first is below the recovery point, waits, and kills the follower.
    async fn with_values(min_isr: &str, wait: Duration) -> (Self, Nodes) {
        let mut cluster = Self::with_replicas(2, min_isr).await;
        cluster.write(VALUES[0]).await;
        cluster.clock.sleep(CHECKPOINT_TIME).await;
        for value in &VALUES[1..] {
            cluster.write(value).await;
        }
        cluster.clock.sleep(wait).await;
        let (leader, _) = cluster.leader().await;
        let follower = (1..=3).find(|node| *node != leader && cluster.replica(*node).is_some()).unwrap();
        cluster.kill(follower);
        cluster.until("the leader is alone", |image| cluster.state(image).isr.len() == 1).await;
        (cluster, Nodes { leader, follower, voter: 6 - leader - follower })
    }

    /// A replay of the WAL would repair the segment.
    async fn release_wal(&self, node: i32) {
        self.replica(node).unwrap().with_log(|log, _| log.wal_entries()).release().await;
    }

    fn cut_all_power(&mut self) {
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.kill(node);
        }
        self.disks.values().for_each(|disk| disk.crash(Crash::PowerLoss));
    }

    /// Starts the voter and `first`, and `last` some time later.
    async fn start_in_order(&mut self, voter: i32, first: i32, last: i32) {
        self.start(voter).await;
        self.start(first).await;
        self.clock.sleep(Duration::from_secs(5)).await;
        self.until("the first two run", |image| live(image) == 2).await;
        self.start(last).await;
    }

    /// The position of the batch with this offset.
    fn position(&self, node: i32, offset: usize) -> u64 {
        let bytes = read_file(&self.disks[&node], SEGMENT.as_ref(), 1 << 20).unwrap();
        Batches::of(&bytes).take(offset).map(|batch| batch.unwrap().header().size_bytes as u64).sum()
    }

    /// Leaves the first record, and no sign that there were more.
    fn shorten_without_a_trace(&self, node: i32) {
        let disk = &self.disks[&node];
        disk.open(SEGMENT.as_ref(), Open::Write).unwrap().set_len(self.position(node, 1)).unwrap();
        disk.remove_file("/data/replication-offset-checkpoint".as_ref()).unwrap();
    }

    async fn assert_all_replicas_have(&self, expected: &[&str], case: &str) {
        self.clock.sleep(Duration::from_secs(5)).await;
        let is_full = |image: &_| self.state(image).isr.len() == self.state(image).replicas.len();
        self.until("all replicas are in sync", is_full).await;
        self.clock.sleep(Duration::from_secs(1)).await;
        for replica in (1..=3).filter_map(|node| self.replica(node)) {
            assert_eq!(values(&replica), expected, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_bad_bit_and_a_power_cut_lose_no_acknowledged_record() {
    // In the records of a middle batch and of the last one, and in the length of the last one.
    for (offset, byte) in [(1, 65), (3, 65), (3, 10)] {
        for (min_isr, wait) in
            [("1", Duration::ZERO), ("1", CHECKPOINT_TIME), ("2", Duration::ZERO), ("2", CHECKPOINT_TIME)]
        {
            let (mut cluster, Nodes { leader, follower, voter }) =
                SimulatedCluster::with_values(min_isr, wait).await;
            cluster.release_wal(leader).await;
            cluster.cut_all_power();
            let position = cluster.position(leader, offset) + byte;
            cluster.disks[&leader].flip_bit(SEGMENT.as_ref(), position, 0).unwrap();
            cluster.start_in_order(voter, leader, follower).await;
            cluster.assert_all_replicas_have(&VALUES, &format!("{offset} {byte} {min_isr} {wait:?}")).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_truncated_tail_stays_in_doubt_across_a_restart() {
    let (mut cluster, Nodes { leader, follower, voter }) =
        SimulatedCluster::with_values("1", Duration::ZERO).await;
    cluster.release_wal(leader).await;
    cluster.cut_all_power();
    cluster.shorten_without_a_trace(leader);
    let marker = Path::new("/data/orders-0/may-be-incomplete");
    cluster.disks[&leader].open(marker, Open::Write).unwrap();
    cluster.start_in_order(voter, leader, follower).await;
    cluster.assert_all_replicas_have(&VALUES, "").await;
    assert!(!cluster.disks[&leader].exists(marker).unwrap());
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_write_does_not_delay_the_election() {
    // The file system may have stored the size of the file without its content.
    for (written, zeros) in [(64, 0), (0, 4096), (20, 4096)] {
        let (mut cluster, Nodes { leader, voter, .. }) =
            SimulatedCluster::with_values("1", Duration::ZERO).await;
        cluster.release_wal(leader).await;
        cluster.cut_all_power();
        let (disk, end) = (&cluster.disks[&leader], cluster.position(leader, VALUES.len()));
        let tail =
            [&read_file(disk, SEGMENT.as_ref(), 1 << 20).unwrap()[..written], &vec![0; zeros]].concat();
        disk.open(SEGMENT.as_ref(), Open::Write).unwrap().write_at(&mut [IoSlice::new(&tail)], end).unwrap();
        cluster.start(leader).await;
        cluster.start(voter).await;
        cluster.until("the topic is known", |image| image.topic("orders").is_some()).await;
        assert_eq!(cluster.write("e").await, Offset(4));
        assert_eq!(cluster.broker(leader).image().unclean_elections, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_reports_its_log_again_after_its_broker_was_fenced() {
    let (mut cluster, Nodes { leader, follower, voter }) =
        SimulatedCluster::with_values("1", Duration::ZERO).await;
    cluster.cut_all_power();
    cluster.disks[&leader].flip_bit("/data/quorate.0.wal".as_ref(), 30, 0).unwrap();
    cluster.start(voter).await;
    cluster.start(leader).await;
    let has_reported = |image: &_| cluster.state(image).log_summaries.is_some_and(|logs| !logs.is_empty());
    cluster.until("the leader has reported", has_reported).await;
    cluster.consensus.elect(NodeId(voter));
    cluster.cut(leader);
    cluster.until("it is fenced", |image| !image.is_active(NodeId(leader))).await;
    cluster.network.heal_all();
    cluster.start(follower).await;
    cluster.assert_all_replicas_have(&VALUES, "").await;
}

#[tokio::test(start_paused = true)]
async fn an_unclean_election_among_damaged_logs_keeps_the_longest_readable_part() {
    let (mut cluster, Nodes { leader, follower, voter }) =
        SimulatedCluster::with_values("1", CHECKPOINT_TIME).await;
    cluster.start(follower).await;
    cluster.until("both are in sync", |image| cluster.state(image).isr.len() == 2).await;
    cluster.release_wal(leader).await;
    cluster.release_wal(follower).await;
    cluster.kill(follower);
    cluster.until("the leader is alone", |image| cluster.state(image).isr.len() == 1).await;
    cluster.kill(leader);
    cluster.kill(voter);
    for (node, offset) in [(leader, 2), (follower, 3)] {
        // Recovery checks the batches from the recovery point on.
        cluster.disks[&node].remove_file("/data/recovery-point-offset-checkpoint".as_ref()).unwrap();
        cluster.disks[&node].flip_bit(SEGMENT.as_ref(), cluster.position(node, offset) + 65, 0).unwrap();
    }
    cluster.start_in_order(voter, leader, follower).await;
    cluster.clock.sleep(Duration::from_secs(5)).await;
    cluster.permit_unclean_elections().await;
    cluster.assert_all_replicas_have(&VALUES[..3], "").await;
}

#[tokio::test(start_paused = true)]
async fn the_last_leader_with_a_damaged_wal_gives_way_to_a_longer_log() {
    for returns_first in [false, true] {
        let (mut cluster, Nodes { leader, follower, voter }) =
            SimulatedCluster::with_values("1", Duration::ZERO).await;
        cluster.cut_all_power();
        for file in ["/data/quorate.0.wal", "/data/quorate.1.wal"] {
            cluster.disks[&leader].flip_bit(file.as_ref(), 30, 0).unwrap();
        }
        let (first, last) = if returns_first { (leader, follower) } else { (follower, leader) };
        cluster.start_in_order(voter, first, last).await;
        cluster.assert_all_replicas_have(&VALUES, "").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_lacks_committed_records_of_a_follower_withdraws() {
    for min_isr in ["1", "2"] {
        let (mut cluster, Nodes { leader, follower, voter }) =
            SimulatedCluster::with_values(min_isr, CHECKPOINT_TIME).await;
        cluster.release_wal(leader).await;
        cluster.cut_all_power();
        cluster.shorten_without_a_trace(leader);
        cluster.start_in_order(voter, leader, follower).await;
        cluster.assert_all_replicas_have(&VALUES, min_isr).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_its_files_if_the_short_leader_has_committed_other_records() {
    let (mut cluster, Nodes { leader, follower, .. }) =
        SimulatedCluster::with_values("1", CHECKPOINT_TIME).await;
    cluster.release_wal(leader).await;
    cluster.kill(leader);
    cluster.shorten_without_a_trace(leader);
    let bytes = cluster.position(follower, VALUES.len());
    cluster.start(leader).await;
    assert_eq!(cluster.write("other").await, Offset(1));
    cluster.start(follower).await;
    cluster.assert_all_replicas_have(&["a", "other"], "").await;
    let disk = &cluster.disks[&follower];
    let stray =
        disk.list("/data".as_ref()).unwrap().into_iter().find(|name| name.ends_with("-stray")).unwrap();
    let kept = Path::new("/data").join(stray).join("00000000000000000000.log");
    assert_eq!(disk.open(&kept, Open::Read).unwrap().len().unwrap(), bytes);
}
