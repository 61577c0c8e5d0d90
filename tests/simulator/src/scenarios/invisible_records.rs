//! Leaders append records that do not become visible. Retention and the log cleaner must ignore them, and no recovery may
//! bring them back after their truncation.

use quorate_consensus::{NodeId, runtime::simulated::Crash};

use super::{followers::cut_controllers, replication_cut::cut_followers};
use crate::{
    Violation,
    cluster::SimulatedCluster,
    faults::{advance, heal},
    machine_faults::{cut_power, restore_replication, slow_down_syncs},
    topics::{BRIEF, LATEST, LOOSE, OFFSETS, ORDERS, Topic},
};

pub(super) async fn isolate_leader(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    restore_replication(cluster).await?;
    let has_groups = cluster.expected.newest().topic(OFFSETS.name).is_some();
    let leader = first_leader(cluster, if has_groups { OFFSETS } else { ORDERS });
    cluster.cut_off(leader);
    // Longer than an election and a broker's session.
    advance(cluster, cluster.random_duration(2500, 3500)).await?;
    heal(cluster).await?;
    advance(cluster, cluster.random_duration(700, 1500)).await?;
    cut_power(cluster, leader).await;
    Ok(())
}

pub(super) async fn depose_leader(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    restore_replication(cluster).await?;
    let leader = first_leader(cluster, ORDERS);
    if cluster.consensus().leader().is_some_and(|(controller, _)| controller == leader) {
        let other = cluster.shared.voters.keys().copied().find(|node| *node != leader);
        cluster.consensus().depose(other);
        cluster.note(format!("the controller is deposed for {other:?}"));
        advance(cluster, cluster.random_duration(100, 300)).await?;
    }
    cluster.consensus().hold(leader);
    cut_controllers(cluster, leader);
    advance(cluster, cluster.random_duration(3000, 4500)).await?;
    heal(cluster).await
}

pub(super) async fn elect_uncleanly(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    restore_replication(cluster).await?;
    cluster.history.lock().hot_topic = Some(LOOSE);
    let leader = first_leader(cluster, LOOSE);
    cut_followers(cluster, leader);
    // Longer than the followers stay in the ISR.
    advance(cluster, cluster.random_duration(2500, 3500)).await?;
    cluster.crash(leader, Crash::Process).await;
    cluster.heal_links();
    advance(cluster, cluster.random_duration(500, 2000)).await?;
    cluster.history.lock().hot_topic = None;
    Ok(())
}

pub(super) async fn stall_replication(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let topic = if cluster.rng.below(2) == 0 { BRIEF } else { LATEST };
    cluster.history.lock().hot_topic = Some(topic);
    restore_replication(cluster).await?;
    let leader = first_leader(cluster, topic);
    // The high watermark then advances after the followers' last fetch.
    slow_down_syncs(cluster, leader);
    advance(cluster, cluster.random_duration(200, 700)).await?;
    for node in cluster.nodes() {
        cut_followers(cluster, node);
    }
    // Longer than the retention of records and tombstones.
    advance(cluster, cluster.random_duration(3500, 4500)).await?;
    cluster.history.lock().hot_topic = None;
    cluster.crash(leader, Crash::Process).await;
    advance(cluster, cluster.random_duration(1000, 2000)).await?;
    heal(cluster).await
}

/// Returns the leader of a topic's first partition, or else any node.
pub(super) fn first_leader(cluster: &SimulatedCluster, topic: Topic) -> NodeId {
    let image = cluster.expected.newest();
    let partition = image.topic(topic.name).and_then(|topic| topic.partitions.iter().next());
    partition
        .filter(|partition| partition.has_leader())
        .map_or_else(|| cluster.any_broker(), |led| led.leader)
}
