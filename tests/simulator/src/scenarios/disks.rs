//! Faults that lose synced records. They need complete replicas, which are rare among random faults.

use std::time::Duration;

use quorate_consensus::NodeId;

use crate::{
    Choice, Violation,
    cluster::SimulatedCluster,
    faults::advance,
    invariants::ensure,
    log_damage::{damage_all_replicas, damage_replica},
    machine_faults::{self, restore_replication},
};

pub(super) async fn fail_sync(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    if restore_replication(cluster).await? {
        // Raft's files end with `.log` too. A failed sync in the target of a switch cancels that, and the node continues.
        let has_raft_targets =
            [Choice::Raftrs, Choice::Switches].iter().all(|one| cluster.shared.world.has(*one));
        machine_faults::fail_next_sync(
            cluster,
            node,
            if has_raft_targets { &[".wal"] } else { &[".log", ".wal"] },
        );
        advance(cluster, cluster.random_duration(200, 600)).await?;
        let is_unhandled = |cluster: &SimulatedCluster| {
            cluster.machines.get(&node).is_some_and(|one| {
                one.process.is_some()
                    && one.disk.failed_syncs() > one.failed_syncs
                    && !one.has_offline_directory()
            })
        };
        let was_unhandled = is_unhandled(cluster);
        advance(cluster, Duration::from_millis(300)).await?;
        ensure!(
            88,
            !was_unhandled || !is_unhandled(cluster),
            "node {node} keeps using a directory after a failed sync"
        );
        machine_faults::cut_power(cluster, node).await;
    }
    Ok(())
}

pub(super) async fn damage_logs(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    match restore_replication(cluster).await? {
        true if cluster.rng.below(3) == 0 => damage_replica(cluster, node).await,
        true => damage_all_replicas(cluster, node).await,
        false => Ok(()),
    }
}

pub(super) async fn replace(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    if restore_replication(cluster).await? {
        machine_faults::replace_disk(cluster, node).await?;
    }
    Ok(())
}
