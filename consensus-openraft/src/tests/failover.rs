//! The time without a leader after each of its faults, on the simulated clock.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_consensus::{
    ids::Epoch,
    runtime::simulated::{Crash, Fault},
};
use quorate_consensus_kit::test_cluster::{SECOND, TestCluster, name};

use super::{propose_in_turn, settled};

const VOTERS: [i32; 3] = [0, 1, 2];
const SEEDS: u64 = 14;

async fn assert_replaced_within(limit_ms: u64, fault: impl Fn(&mut TestCluster, i32)) {
    for seed in 0..SEEDS {
        let (mut cluster, leader, epoch) = settled(seed, &VOTERS).await;
        // The fault meets proposals in flight, or any phase of the heartbeats.
        let phase = Duration::from_millis(seed * 7 % 100);
        if seed % 2 == 0 {
            assert!(cluster.clock.timeout(phase, propose_in_turn(&cluster, leader, epoch, 0)).await.is_err());
        } else {
            cluster.clock.sleep(phase).await;
        }
        fault(&mut cluster, leader);
        replaced(&cluster, epoch, limit_ms).await;
    }
}

async fn replaced(cluster: &TestCluster, epoch: Epoch, limit_ms: u64) {
    let is_replaced = |cluster: &TestCluster| cluster.leader().is_some_and(|(_, newer)| newer > epoch);
    cluster.until(Duration::from_millis(limit_ms), "another node leads", is_replaced).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_process_has_ended_is_replaced_before_the_election_timeout() {
    assert_replaced_within(350, |cluster, leader| cluster.crash(leader, Crash::Process)).await;
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_is_replaced_without_a_second_election_timeout() {
    assert_replaced_within(1400, |cluster, leader| cluster.isolate(leader)).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_receives_nothing_is_replaced_within_two_seconds() {
    assert_replaced_within(2000, |cluster, leader| {
        VOTERS.iter().for_each(|node| cluster.network.cut(&name(*node), &name(leader)));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_under_load_transfers_its_leadership_at_once() {
    for seed in 0..SEEDS {
        let (cluster, leader, epoch) = settled(seed, &VOTERS).await;
        let load = join_all((0..8).map(|client| propose_in_turn(&cluster, leader, epoch, client)));
        let transfer = async {
            cluster.clock.sleep(Duration::from_millis(20)).await;
            tokio::join!(cluster.running(leader).resign(epoch), replaced(&cluster, epoch, 100));
        };
        tokio::join!(load, transfer);
        cluster.converge().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_shuts_down_votes_for_its_successor() {
    for seed in 0..SEEDS {
        let (mut cluster, leader, epoch) = settled(seed, &VOTERS).await;
        let (one, other) = (name((leader + 1) % 3), name((leader + 2) % 3));
        cluster.network.cut(&one, &other);
        cluster.network.cut(&other, &one);
        cluster.shutdown(leader).await;
        replaced(&cluster, epoch, 50).await;
    }
}

#[tokio::test(start_paused = true)]
async fn stalls_of_the_disks_under_load_cause_no_election() {
    for (stalled, ms) in [(&[0][..], 300), (&[1, 2], 700), (&[0, 1, 2], 700), (&[1], 1500)] {
        let (cluster, leader, epoch) = settled(ms, &VOTERS).await;
        let load = join_all((0..4).map(|client| propose_in_turn(&cluster, leader, epoch, client)));
        let stall = async {
            stalled.iter().for_each(|node| cluster.disk(*node).inject(".log", Fault::HangSync, 1));
            cluster.clock.sleep(Duration::from_millis(ms)).await;
            stalled.iter().for_each(|node| cluster.disk(*node).heal());
            cluster.clock.sleep(3 * SECOND).await;
        };
        let _ended = tokio::join!(cluster.clock.timeout(2 * SECOND, load), stall);
        assert_eq!(cluster.leader(), Some((leader, epoch)), "{stalled:?} for {ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_without_a_leader_does_not_delay_a_transfer() {
    for seed in 0..SEEDS {
        let (mut cluster, leader, epoch) = settled(seed, &VOTERS).await;
        let follower = (leader + 1) % 3;
        cluster.crash(follower, Crash::Process);
        cluster.commit("without the follower").await;
        cluster.start(follower).await;
        // It has connected, and may have received no heartbeat yet.
        cluster.clock.sleep(Duration::from_millis(15)).await;
        tokio::join!(cluster.running(leader).resign(epoch), replaced(&cluster, epoch, 100));
    }
}
