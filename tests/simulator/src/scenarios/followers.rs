//! Followers leave the ISR for a long time, and must return to it.

use quorate_consensus::{NodeId, runtime::simulated::Crash};

use crate::{
    Violation,
    cluster::SimulatedCluster,
    faults::advance,
    machine_faults::restore_replication,
    node::{CONTROLLER_PORT, name},
    topics::{DELETE_RETENTION, LATEST},
};

/// The node is down while a leader appends tombstones and removes them again.
pub(super) async fn miss_tombstones(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    cluster.history.lock().hot_topic = Some(LATEST);
    restore_replication(cluster).await?;
    advance(cluster, cluster.random_duration(500, 1000)).await?;
    cluster.crash(node, Crash::Process).await;
    advance(cluster, DELETE_RETENTION * 3).await?;
    cluster.history.lock().hot_topic = None;
    restore_replication(cluster).await.map(drop)
}

/// The node is fenced while it keeps fetching, so that no new fetch of an idle partition follows its unfencing.
pub(super) async fn lose_heartbeats(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    restore_replication(cluster).await?;
    cut_controllers(cluster, node);
    advance(cluster, cluster.random_duration(2000, 3000)).await
}

pub(super) fn cut_controllers(cluster: &mut SimulatedCluster, node: NodeId) {
    for other in cluster.nodes().into_iter().filter(|other| *other != node) {
        cluster.shared.network.cut_port(&name(node), &name(other), CONTROLLER_PORT);
    }
    cluster.note(format!("node {node} cannot connect to other controllers"));
}
