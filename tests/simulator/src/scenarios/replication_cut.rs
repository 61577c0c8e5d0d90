//! Network faults that stop replication alone: followers cannot connect to their leader, but the controller and clients
//! can. If `min.insync.replicas` is 1, writes with acks=all continue after the followers have left the ISR.

use std::time::Duration;

use quorate_consensus::{
    NodeId,
    ids::{LeaderEpoch, Offset, PartitionId},
};
use quorate_core::metadata::settings;

use crate::{
    Violation,
    cluster::SimulatedCluster,
    expected::{partitions, topic_of},
    faults::{advance, heal},
    invariants::{ensure, records::leader_progress},
    node::{INTER_BROKER_PORT, name},
};

/// Time in which the followers leave the ISR: `replica.lag.time.max.ms` of the simulated nodes (1 s) after the first
/// record that they miss, half of that until the leader checks, and some elections of a controller.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(6);

/// Time from the cut until records have been appended that no follower has. The log end at that time must become
/// visible.
const APPEND_TIME: Duration = Duration::from_millis(500);

/// A leader of a partition with `min.insync.replicas=1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PartitionLeader {
    partition: PartitionId,
    leader: NodeId,
    epoch: LeaderEpoch,
}

/// Cuts the connections of all followers to the inter-broker listener of one node, after other faults have been healed.
pub(crate) async fn inject(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    heal(cluster).await?;
    let leader = partition_leaders(cluster).first().map_or(node, |led| led.leader);
    cut_followers(cluster, leader);
    advance(cluster, APPEND_TIME).await?;
    let start = cluster.shared.clock.now();
    let leaders = partition_leaders(cluster).into_iter().filter(|led| led.leader == leader);
    let mut waiting: Vec<(PartitionLeader, Offset)> =
        leaders.filter_map(|led| Some((led, leader_progress(cluster, led.partition)?.log_end))).collect();
    while !waiting.is_empty() {
        advance(cluster, APPEND_TIME).await?;
        // Partitions with a new leader or a larger `min.insync.replicas` are not asserted.
        let present = partition_leaders(cluster);
        waiting.retain(|(led, end)| {
            let progress = leader_progress(cluster, led.partition);
            present.contains(led) && progress.is_some_and(|progress| progress.high_watermark < *end)
        });
        if cluster.shared.clock.now().since(start) >= SHRINK_TIMEOUT {
            ensure!(
                40,
                waiting.is_empty(),
                "{SHRINK_TIMEOUT:?} after its followers were cut off, leader {leader} still waits for them: {waiting:?}"
            );
            break;
        }
    }
    Ok(())
}

pub(crate) fn cut_followers(cluster: &mut SimulatedCluster, leader: NodeId) {
    for other in cluster.nodes().into_iter().filter(|other| *other != leader) {
        cluster.shared.network.cut_port(&name(other), &name(leader), INTER_BROKER_PORT);
    }
    cluster.note(format!("followers cannot connect to node {leader}"));
}

fn partition_leaders(cluster: &SimulatedCluster) -> Vec<PartitionLeader> {
    let image = cluster.expected.newest();
    let is_enough =
        |id: PartitionId| topic_of(&image, id).is_some_and(|topic| settings::min_isr(&image, topic) == 1);
    partitions(&image)
        .filter(|(id, partition)| partition.has_leader() && is_enough(*id))
        .map(|(id, state)| PartitionLeader { partition: id, leader: state.leader, epoch: state.leader_epoch })
        .collect()
}
