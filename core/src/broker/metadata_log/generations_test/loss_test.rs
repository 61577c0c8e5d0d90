//! Generations that begin after the loss of a log.

use quorate_consensus::{
    LogId,
    memory::{MemoryCluster, MemoryConfig},
};

use super::*;
use crate::{
    broker::{
        BrokerState,
        metadata_log::{image_file, prepared::Prepared},
    },
    ids::NodeId,
    metadata::{generation::Generation, report::Stage},
    runtime::{Rng, read_file, replace_file},
};

/// Prepares a generation that continues the image of the stopped node 1.
fn recover(cluster: &SimulatedCluster, voters: &[i32], survivors: &[i32]) -> Generation {
    let image = image_file::load(&cluster.disks[&1], dir()).unwrap();
    let voters = voters.iter().map(|node| (NodeId(*node), format!("node{node}:9093"))).collect();
    let next = Generation {
        id: Uuid::from_u128(8),
        backend: "next".to_owned(),
        voters,
        ..Generation::after(&image).unwrap()
    };
    let record = next.decide_after_loss(&image, survivors.iter().copied().map(NodeId).collect()).unwrap();
    let prepared = Prepared {
        record: Arc::new(record.clone()),
        origin: Some(Arc::new(image)),
        created_ms: cluster.clock.wall_ms(),
    };
    prepared.store(&cluster.disks[&1], dir()).unwrap();
    record
}

fn is_prepared(cluster: &SimulatedCluster, node: i32) -> bool {
    Prepared::load(&cluster.disks[&node], dir()).unwrap().is_some()
}

async fn assert_rejected(cluster: &mut SimulatedCluster, node: i32, reason: &str) {
    let message = eventually(cluster, "it exits", || fatal(cluster, node)).await;
    assert!(message.contains(reason) && message.contains("consensus rejoin"), "{message}");
    assert_eq!(stored_number(cluster, node), None);
    cluster.kill(node);
}

#[tokio::test(start_paused = true)]
async fn survivors_follow_a_recovery_and_returning_voters_are_rejected() {
    let mut cluster = cluster().await;
    ALL.iter().for_each(|node| cluster.kill(*node));
    recover(&cluster, &[1], &[1, 4]);
    cluster.start(1).await;
    runs_in(&cluster, 2).await;
    for node in [2, 3] {
        cluster.start(node).await;
        assert_rejected(&mut cluster, node, "without this node").await;
    }
    assert_eq!(cluster.logs.files(1), [1, 2], "the lost log is kept");
    assert!(!is_prepared(&cluster, 1));
    assert!(generation_file::load(&cluster.disks[&1], dir()).unwrap().unwrap().log_id.is_some());
}

#[tokio::test(start_paused = true)]
async fn emptied_controllers_and_a_broker_of_a_later_generation_report_each_other() {
    let mut cluster = cluster().await;
    propose(&cluster, &prepare(&cluster, ALL).await).await;
    finalize(&cluster, 2).await;
    ALL.iter().for_each(|node| cluster.kill(*node));
    cluster.disks.retain(|node, _| !ALL.contains(node));
    let voters = cluster.broker(4).config.voters.clone();
    let config =
        MemoryConfig { voters, log_id: LogId([9; 16]), ..MemoryConfig::timed(0, Duration::from_millis(500)) };
    cluster.logs.set(1, Some(MemoryCluster::new(config, cluster.clock.clone(), Rng::seeded(9))));
    for node in ALL {
        cluster.start(*node).await;
    }
    for node in ALL {
        let problem = eventually(&cluster, "a problem", || cluster.broker(*node).founding_problem()).await;
        assert!(problem.contains("theirs: 4"), "{problem}");
    }
    let awaited = || cluster.broker(4).consensus().map(|log| log.status().waiting_for());
    eventually(&cluster, "a report", || awaited().filter(|text| text.contains("of another cluster"))).await;
    assert_eq!(fatal(&cluster, 4), None);
}

#[tokio::test(start_paused = true)]
async fn an_old_majority_with_a_controller_ends_when_it_reaches_the_recovered_node() {
    let mut cluster = cluster().await;
    cluster.kill(1);
    settle(&cluster).await;
    recover(&cluster, &[1], &[1, 4]);
    cluster.cut(1);
    cluster.network.cut("node4", "node1");
    cluster.start(1).await;
    eventually(&cluster, "it serves", || stored_number(&cluster, 1)).await;
    cluster.network.heal_all();
    let leader = cluster.controller();
    assert_rejected(&mut cluster, leader, "without this node").await;
    assert_rejected(&mut cluster, 5 - leader, "without this node").await;
    assert_rejected(&mut cluster, 4, "this node has applied index").await;
}

#[tokio::test(start_paused = true)]
async fn a_recovery_that_has_never_served_is_abandoned_beside_the_running_cluster() {
    let mut cluster = cluster().await;
    cluster.kill(1);
    settle(&cluster).await;
    recover(&cluster, &[1], &[1]);
    cluster.start(1).await;
    runs_in(&cluster, 1).await;
    assert!(!is_prepared(&cluster, 1));
    assert_eq!(cluster.logs.files(1), [1], "the new backend has not started");
}

#[tokio::test(start_paused = true)]
async fn a_recovery_that_waits_for_a_voter_is_abandoned_when_the_old_majority_returns() {
    let mut cluster = cluster().await;
    (1..=4).for_each(|node| cluster.kill(node));
    recover(&cluster, &[1, 5, 6], &[1]);
    cluster.start(1).await;
    eventually(&cluster, "it waits", || (cluster.logs.files(1) == [1, 2]).then_some(())).await;
    for node in 2..=4 {
        cluster.start(node).await;
    }
    runs_in(&cluster, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_recovery_without_the_majority_waits_for_its_start_and_expires() {
    for (age, delay) in
        [(Duration::ZERO, Duration::from_secs(2)), (Duration::from_hours(1), Duration::from_secs(20))]
    {
        let mut cluster = cluster().await;
        (1..=4).for_each(|node| cluster.kill(node));
        recover(&cluster, &[1], &[1]);
        let mut prepared = Prepared::load(&cluster.disks[&1], dir()).unwrap().unwrap();
        Arc::make_mut(&mut prepared.record).loss.as_mut().unwrap().absent = [NodeId(2), NodeId(3)].into();
        prepared.created_ms -= i64::try_from(age.as_millis()).unwrap();
        prepared.store(&cluster.disks[&1], dir()).unwrap();
        cluster.start(1).await;
        cluster.clock.sleep(delay).await;
        for node in 2..=4 {
            cluster.start(node).await;
        }
        runs_in(&cluster, 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rejected_voters_never_run_the_old_log_again_and_can_be_recovered() {
    let mut cluster = cluster().await;
    (1..=4).for_each(|node| cluster.kill(node));
    recover(&cluster, &[1], &[1]);
    cluster.start(1).await;
    runs_in(&cluster, 2).await;
    for node in [2, 3] {
        cluster.start(node).await;
        assert_rejected(&mut cluster, node, "without this node").await;
        cluster.disks[&node].crash(Crash::PowerLoss);
        cluster.disks[&node].heal();
    }
    cluster.kill(1);
    for node in [2, 3] {
        cluster.in_recovery = Some(node);
        cluster.start(node).await;
    }
    settle(&cluster).await;
    for report in [2, 3].map(|node| cluster.broker(node).generation_report().unwrap()) {
        assert_eq!((report.stage, report.controller, report.number), (Stage::Recovery, None, 2));
        assert!(report.problem.unwrap().contains("consensus rejoin"));
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_with_an_intact_log_run_although_they_are_started_for_a_recovery() {
    let mut cluster = cluster().await;
    (1..=4).for_each(|node| cluster.kill(node));
    for node in 1..=4 {
        cluster.in_recovery = Some(node);
        cluster.start(node).await;
    }
    runs_in(&cluster, 1).await;
    assert_eq!(cluster.broker(1).generation_report().unwrap().stage, Stage::Running);
}

#[tokio::test(start_paused = true)]
async fn a_node_in_recovery_starts_no_backend_before_it_has_stored_the_next_record() {
    let mut cluster = cluster().await;
    (1..=4).for_each(|node| cluster.kill(node));
    cluster.logs.set(1, None);
    cluster.in_recovery = Some(2);
    cluster.start(2).await;
    cluster.disks[&2].set_capacity(Some(cluster.disks[&2].used_bytes()));
    recover(&cluster, &[1, 2], &[1, 2]);
    cluster.start(1).await;
    settle(&cluster).await;
    assert_eq!(
        (cluster.broker(2).generation_report().unwrap().stage, cluster.logs.files(2)),
        (Stage::Recovery, vec![1])
    );
    cluster.disks[&2].set_capacity(None);
    runs_in(&cluster, 2).await;
}

#[tokio::test(start_paused = true)]
async fn an_empty_leader_fetches_the_origin() {
    let mut cluster = cluster().await;
    (1..=4).for_each(|node| cluster.kill(node));
    cluster.disks.remove(&2);
    recover(&cluster, &[2], &[1]);
    cluster.start(1).await;
    cluster.start(2).await;
    runs_in(&cluster, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_generation_file_that_is_cut_short_or_has_a_flipped_bit_is_rejected() {
    let mut cluster = cluster().await;
    cluster.kill(1);
    generation_file::store(&cluster.disks[&1], dir(), &recover(&cluster, ALL, ALL)).unwrap();
    let (disk, path) = (&cluster.disks[&1], dir().join(generation_file::NAME));
    let intact = read_file(disk, &path, 1000).unwrap();
    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 1 << (at % 8);
        for damaged in [&flipped, &intact[..at]] {
            replace_file(disk, &path, damaged).unwrap();
            assert_eq!(
                generation_file::load(disk, dir()).unwrap_err().kind(),
                std::io::ErrorKind::InvalidData
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_survivor_whose_registration_was_lost_registers_again() {
    let mut cluster = cluster().await;
    cluster.kill(1);
    cluster.consensus.elect(NodeId(3));
    cluster.start(1).await;
    runs_in(&cluster, 1).await;
    settle(&cluster).await;
    // Neither survivor applies the registration that the controller confirms.
    cluster.consensus.hold(NodeId(1));
    cluster.kill(2);
    cluster.start(2).await;
    cluster.consensus.hold(NodeId(2));
    eventually(&cluster, "registered", || {
        (*cluster.broker(2).state().borrow() != BrokerState::Starting).then_some(())
    })
    .await;
    [1, 3, 4].into_iter().for_each(|node| cluster.kill(node));
    recover(&cluster, &[1], &[1, 2]);
    cluster.start(1).await;
    runs_in(&cluster, 2).await;
}

#[tokio::test(start_paused = true)]
async fn emptied_nodes_that_find_the_lost_generation_stay_empty_and_follow_the_recovery() {
    let mut cluster = cluster().await;
    propose(&cluster, &prepare(&cluster, ALL).await).await;
    finalize(&cluster, 2).await;
    (1..=4).for_each(|node| cluster.kill(node));
    cluster.logs.set(2, None);
    cluster.disks.retain(|node, _| *node == 1);
    for node in 1..=3 {
        cluster.in_recovery = (node < 3).then_some(node);
        cluster.start(node).await;
    }
    settle(&cluster).await;
    let [waiting, entered] = [2, 3].map(|node| cluster.broker(node).generation_report().unwrap());
    assert_eq!((waiting.stage, entered.number, entered.cluster.len()), (Stage::Recovery, 2, 0));
    cluster.kill(1);
    recover(&cluster, ALL, &[1]);
    cluster.start(1).await;
    runs_in(&cluster, 3).await;
}
