//! Concurrent proposals share a sync, and none takes effect before a majority has synced it.

use std::time::Duration;

use futures_util::{FutureExt as _, future::join_all};
use quorate_consensus::{
    Leader, LogIndex,
    runtime::simulated::{Crash, Fault},
};
use quorate_consensus_kit::test_cluster::{SECOND, TestCluster};

use super::{propose_in_turn, settled};

/// Long enough for several round trips and heartbeats, and shorter than the election timeout.
const STALL: Duration = Duration::from_millis(200);

#[tokio::test(start_paused = true)]
async fn concurrent_proposals_share_a_sync() {
    const SYNC: Duration = Duration::from_millis(20);
    for voters in [&[0][..], &[0, 1, 2]] {
        let (cluster, leader, epoch) = settled(1, voters).await;
        voters.iter().for_each(|node| cluster.disk(*node).set_sync_delay(SYNC, SYNC));
        let begun = cluster.clock.now();
        let proposals = (0..100).map(|_| cluster.running(leader).propose(epoch, "entry".into()));
        assert!(join_all(proposals).await.iter().all(Result::is_ok));
        let took = cluster.clock.now().since(begun);
        assert!(took < SYNC * 4, "{voters:?}: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_only_a_minority_has_synced_takes_no_effect() {
    for (voters, hanging) in [(&[0][..], &[0][..]), (&[0, 1, 2], &[0, 1]), (&[0, 1, 2], &[1, 2])] {
        let (cluster, leader, epoch) = settled(2, voters).await;
        assert_eq!(leader, 0);
        let (running, before) = (cluster.running(leader), committed(&cluster));
        hanging.iter().for_each(|node| cluster.disk(*node).inject(".log", Fault::HangSync, 1));
        let mut proposal = running.propose(epoch, "entry".into());
        assert!(cluster.clock.timeout(STALL, &mut proposal).await.is_err(), "{hanging:?}: acknowledged");
        let barrier = cluster.clock.timeout(STALL, running.read_barrier()).await;
        assert!(!matches!(barrier, Ok(Ok(index)) if index > before), "{hanging:?}: in a read barrier");
        assert_eq!(committed(&cluster), before, "{hanging:?}: delivered");
        hanging.iter().for_each(|node| cluster.disk(*node).heal());
        assert_eq!(proposal.await, Ok(before.next()));
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_does_not_lead_while_its_disk_hangs() {
    let (cluster, leader, epoch) = settled(3, &[0]).await;
    let running = cluster.running(leader);
    cluster.disk(leader).inject(".log", Fault::HangSync, 1);
    assert!(cluster.clock.timeout(SECOND, running.propose(epoch, "hangs".into())).await.is_err());
    assert_eq!(running.leader_events().last().unwrap().leader, Leader::Unknown);
    cluster.disk(leader).heal();
    cluster.converge().await;
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_syncs_its_buffer_before_it_follows() {
    let (mut cluster, leader, epoch) = settled(4, &[0, 1, 2]).await;
    cluster.isolate(leader);
    cluster.disk(leader).inject(".log", Fault::HangSync, 1);
    for data in ["being written", "buffered"] {
        assert!(cluster.running(leader).propose(epoch, data.into()).now_or_never().is_none());
        cluster.clock.sleep(Duration::from_millis(10)).await;
    }
    cluster.clock.sleep(2 * SECOND).await;
    cluster.network.heal_all();
    cluster.clock.sleep(5 * SECOND).await;
    cluster.disk(leader).heal();
    cluster.converge().await;
    let (_, newer) = cluster.leader().unwrap();
    cluster.crash(leader, Crash::PowerLoss);
    cluster.isolate(leader);
    let restarted = cluster.start(leader).await;
    cluster.clock.sleep(STALL).await;
    assert_eq!(restarted.status().epoch, newer, "a batch has overwritten the vote");
}

/// The leader has a slow disk, one follower a fast one and the other the slowest. The fast one does not return at first, so that
/// an entry survives only if two disks had it.
#[tokio::test(start_paused = true)]
async fn a_power_loss_of_all_nodes_under_load_loses_no_acknowledged_or_delivered_entry() {
    let mut checked = 0;
    for seed in 0..60 {
        let voters = if seed % 3 == 0 { &[0][..] } else { &[0, 1, 2] };
        let (mut cluster, leader, epoch) = settled(seed, voters).await;
        for (node, ms) in voters.iter().zip([15, 1, 40]) {
            cluster.disk(*node).set_sync_delay(Duration::from_millis(ms), Duration::from_millis(ms * 2));
        }
        let load = join_all((0..8).map(|client| propose_in_turn(&cluster, leader, epoch, client)));
        assert!(cluster.clock.timeout(Duration::from_millis(20 + seed * 2), load).await.is_err());
        let delivered = committed(&cluster);
        let crash = if seed % 2 == 0 { Crash::PowerLoss } else { Crash::PowerLossDuringWriteback };
        voters.iter().for_each(|node| cluster.crash(*node, crash));
        for node in voters.iter().filter(|node| **node != 1) {
            cluster.start(*node).await;
        }
        assert!(cluster.commit("after").await > delivered, "seed {seed}");
        let log = cluster.log(0, 0, delivered).await;
        assert_eq!(log.last().unwrap().1, epoch, "seed {seed}: a delivered entry was replaced");
        if voters.contains(&1) {
            cluster.start(1).await;
        }
        cluster.converge().await;
        checked += log.len();
    }
    assert!(checked > 600, "{checked}");
}

/// Returns the last entry that any node delivers.
fn committed(cluster: &TestCluster) -> LogIndex {
    cluster.live().into_iter().map(|node| cluster.running(node).status().committed).max().unwrap_or_default()
}
