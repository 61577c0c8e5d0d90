//! Changes of the voters, one at a time.

use bytes::Bytes;
use quorate_consensus::{MembershipChange, MembershipError, NodeId, runtime::simulated::Crash};

use super::{Backend, SECOND, TestCluster};

fn add(node: i32) -> MembershipChange {
    MembershipChange::Add { node: NodeId(node), endpoint: format!("n{node}:9000") }
}

/// Requests a change from the leader until it is complete.
async fn change(cluster: &TestCluster, change: MembershipChange) {
    for _ in 0..20 {
        let (leader, _) = cluster.elected(10 * SECOND).await;
        match cluster.running(leader).change_membership(change.clone()).await {
            Ok(()) => return,
            Err(MembershipError::Unsupported) => panic!("unsupported"),
            Err(_) => cluster.clock.sleep(SECOND / 2).await,
        }
    }
    panic!("{change:?} does not complete: {}", cluster.describe());
}

fn voters(cluster: &TestCluster, node: i32) -> Vec<i32> {
    cluster.running(node).status().voters.keys().map(|node| node.0).collect()
}

pub async fn a_new_node_becomes_a_learner_and_then_a_voter(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 6, &[0]);
    cluster.start_all().await;
    cluster.commit("before").await;
    for node in [3, 4] {
        cluster.add_machine(node);
        cluster.start(node).await;
        change(&cluster, add(node)).await;
    }
    change(&cluster, add(4)).await;
    cluster.converge().await;
    cluster
        .until(5 * SECOND, "all nodes have the same voters", |cluster| {
            cluster.live().iter().all(|node| voters(cluster, *node) == [0, 3, 4])
        })
        .await;
    cluster.crash(0, Crash::PowerLoss);
    let (leader, _) = cluster.elected(5 * SECOND).await;
    assert_ne!(leader, 0);
    cluster.commit("after").await;
    // The membership survives a restart.
    for node in [3, 4] {
        cluster.crash(node, Crash::PowerLoss);
        cluster.start(node).await;
    }
    cluster.elected(5 * SECOND).await;
    cluster.start(0).await;
    cluster.converge().await;
}

pub async fn a_removed_follower_does_not_disturb_the_leader(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 6, &[0, 1, 2]);
    cluster.start_all().await;
    cluster.commit("before").await;
    let (leader, epoch) = cluster.leader().unwrap();
    let removed = (leader + 1) % 3;
    change(&cluster, MembershipChange::Remove(NodeId(removed))).await;
    change(&cluster, MembershipChange::Remove(NodeId(removed))).await;
    cluster.clock.sleep(10 * SECOND).await;
    assert_eq!(cluster.leader(), Some((leader, epoch)), "{}", cluster.describe());
    assert_eq!(voters(&cluster, leader).len(), 2);
    cluster.crash(removed, Crash::PowerLoss);
    cluster.start(removed).await;
    cluster.clock.sleep(10 * SECOND).await;
    assert_eq!(cluster.leader(), Some((leader, epoch)), "{}", cluster.describe());
}

pub async fn a_leader_transfers_leadership_before_it_is_removed(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 6, &[0, 1, 2]);
    cluster.start_all().await;
    cluster.commit("before").await;
    let (leader, _) = cluster.leader().unwrap();
    change(&cluster, MembershipChange::Remove(NodeId(leader))).await;
    let (next, _) = cluster.elected(5 * SECOND).await;
    assert_ne!(next, leader);
    cluster.commit("after").await;
    assert!(!voters(&cluster, next).contains(&leader));
}

pub async fn a_leader_that_inherits_its_own_removal_steps_down(backend: Backend) {
    // With some seeds the others replace it even if it does not.
    for seed in 0..12 {
        elect_a_voter_during_its_removal(TestCluster::new(backend, seed, &[0, 1, 2, 3])).await;
    }
}

async fn elect_a_voter_during_its_removal(mut cluster: TestCluster) {
    cluster.start_all().await;
    cluster.converge().await;
    let (leader, _) = cluster.leader().unwrap();
    let [removed, others @ ..] = [1, 2, 3].map(|distance| (leader + distance) % 4);
    for node in others {
        cluster.crash(node, Crash::Process);
    }
    let removal = cluster.running(leader).change_membership(MembershipChange::Remove(NodeId(removed)));
    assert!(removal.await.is_err(), "a change without a quorum");
    // Only `removed` has the entry now, and no other node can win without its vote.
    cluster.crash(leader, Crash::Process);
    for node in others {
        cluster.start(node).await;
    }
    cluster.clock.sleep(10 * SECOND).await;
    cluster.commit("after").await;
    change(&cluster, MembershipChange::Remove(NodeId(removed))).await;
    assert_ne!(cluster.elected(5 * SECOND).await.0, removed);
}

pub async fn a_wiped_voter_returns_after_it_was_removed_and_added(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 8, &[0, 1, 2]);
    cluster.start_all().await;
    for number in 0..20 {
        cluster.commit(&format!("entry {number}")).await;
    }
    let (leader, _) = cluster.leader().unwrap();
    let wiped = (leader + 1) % 3;
    cluster.crash(wiped, Crash::PowerLoss);
    cluster.clock.sleep(SECOND).await;
    assert_eq!(cluster.running(leader).emptied_voters(), Some([].into()), "it is only down");
    // The later disks are copies of the original one from before this log.
    let original = Some(cluster.machines[&wiped].directory_id);
    for directory_id in [None, original, original] {
        cluster.crash(wiped, Crash::PowerLoss);
        cluster.add_machine(wiped);
        let machine = cluster.machines.get_mut(&wiped).unwrap();
        machine.directory_id = directory_id.unwrap_or(machine.directory_id);
        cluster.start(wiped).await;
        let is_reported =
            |cluster: &TestCluster| cluster.running(leader).emptied_voters() == Some([NodeId(wiped)].into());
        cluster.until(5 * SECOND, "the leader reports the empty disk", is_reported).await;
        change(&cluster, MembershipChange::Remove(NodeId(wiped))).await;
        change(&cluster, add(wiped)).await;
        cluster.converge().await;
    }
    cluster.crash(leader, Crash::PowerLoss);
    cluster.commit("with its vote").await;
}

pub async fn a_new_node_installs_a_snapshot_from_before_it_was_added(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 8, &[0]);
    cluster.start_all().await;
    let mut index = cluster.commit("first").await;
    for number in 0..30 {
        index = cluster.commit(&format!("entry {number}")).await;
    }
    cluster.compact(0, index).await;
    assert!(cluster.running(0).status().first.0 > 1);
    cluster.add_machine(5);
    cluster.start(5).await;
    change(&cluster, add(5)).await;
    cluster.converge().await;
    cluster.crash(5, Crash::PowerLoss);
    cluster.start(5).await;
    cluster.converge().await;
}

pub async fn impossible_changes_are_rejected_with_the_reason(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 8, &[0, 1]);
    cluster.start_all().await;
    cluster.commit("first").await;
    let (leader, epoch) = cluster.leader().unwrap();
    let running = cluster.running(leader).clone();
    let unreachable = MembershipChange::Add { node: NodeId(9), endpoint: "n9:9000".into() };
    let error = running.change_membership(unreachable).await.unwrap_err();
    assert!(error.to_string().contains("node 9 at n9:9000: connecting"), "{error}");
    let follower = cluster.running(1 - leader).clone();
    assert_eq!(follower.change_membership(add(9)).await, Err(MembershipError::NotLeader));
    cluster.crash(1 - leader, Crash::Process);
    let alone = running.propose(epoch, Bytes::from_static(b"x"));
    let removal = running.change_membership(MembershipChange::Remove(NodeId(1 - leader)));
    let (_, removed) = tokio::join!(alone, removal);
    assert!(removed.is_err(), "a change without a quorum");
}
