//! Faults that lose synced records. They need complete replicas, which are rare among random faults.

use quorate_consensus::NodeId;

use crate::{
    Violation,
    cluster::SimulatedCluster,
    faults::advance,
    machine_faults::{self, restore_replication},
};

pub(super) async fn fail_sync(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    if restore_replication(cluster).await? {
        machine_faults::fail_next_sync(cluster, node);
        advance(cluster, cluster.random_duration(500, 900)).await?;
        machine_faults::cut_power(cluster, node).await;
    }
    Ok(())
}

pub(super) async fn replace(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    if restore_replication(cluster).await? {
        machine_faults::replace_disk(cluster, node).await?;
    }
    Ok(())
}
