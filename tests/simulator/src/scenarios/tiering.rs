//! Long outages of the store or of the consensus, and a leader that writes to the bucket after its successor.

use std::time::Duration;

use quorate_consensus::ids::{Offset, PartitionId};

use super::{followers::cut_controllers, invisible_records::first_leader};
use crate::{
    Violation,
    cluster::SimulatedCluster,
    expected::partitions,
    faults::{STEP, advance, heal},
    invariants::{self, ensure, records::leader_progress},
    machine_faults::restore_replication,
    tiering,
    topics::ORDERS,
};

/// Longer than a request that has no response, and the backoff after it.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// The outage is longer than all retentions and delays. Records are still acknowledged.
pub(super) async fn lose_store(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let is_replicated = restore_replication(cluster).await?;
    let (nodes, time) = (cluster.nodes(), cluster.random_duration(4000, 8000));
    let before = of_orders(cluster, |id| Some(leader_progress(cluster, id)?.high_watermark));
    tiering::cut_off(cluster, &nodes, time);
    advance(cluster, time).await?;
    let after = of_orders(cluster, |id| Some(leader_progress(cluster, id)?.high_watermark));
    // Producers wait for a partition whose unclean leader needs the bucket.
    let is_waiting =
        !cluster.expected.lossy().is_empty() || !cluster.expected.newest().tiered.retired.is_empty();
    ensure!(
        40,
        after > before || cluster.shared.site.is_some() || !is_replicated || is_waiting,
        "no record is acknowledged without the store"
    );
    Ok(())
}

/// No node reaches the metadata log. The records that were visible before still reach the bucket.
pub(super) async fn lose_consensus(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    tiering::heal(cluster);
    if !restore_replication(cluster).await? {
        return Ok(());
    }
    let end =
        |cluster: &SimulatedCluster| of_orders(cluster, |id| invariants::tiering::tiered_end(cluster, id));
    let (before, deadline) = (end(cluster), cluster.shared.clock.now().plus(PROGRESS_TIMEOUT));
    let stable = of_orders(cluster, |id| Some(leader_progress(cluster, id)?.last_stable));
    cluster.nodes().into_iter().for_each(|node| cluster.shared.logs.cut(node));
    cluster.note("the consensus is down");
    advance(cluster, cluster.random_duration(2000, 3000)).await?;
    // A node that has never had the claim of the bucket cannot use it, and an open transaction holds back its segment.
    let is_due = |cluster: &SimulatedCluster| {
        let is_stable = |id| leader_progress(cluster, id).filter(|now| now.last_stable == now.log_end);
        let is_settled = orders(cluster).all(|id| is_stable(id).is_some());
        before > 0 && stable > before && is_settled && end(cluster) == before
    };
    while is_due(cluster) && cluster.shared.clock.now() < deadline {
        advance(cluster, STEP * 10).await?;
    }
    ensure!(40, !is_due(cluster), "no segment is uploaded without the consensus");
    heal(cluster).await
}

/// A leader has segments to upload, and reaches the store again when its successor has fenced the manifest.
pub(super) async fn depose_writer(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    restore_replication(cluster).await?;
    let leader = first_leader(cluster, ORDERS);
    tiering::cut_off(cluster, &[leader], cluster.random_duration(3000, 4000));
    advance(cluster, cluster.random_duration(500, 900)).await?;
    cluster.shared.logs.cut(leader);
    cut_controllers(cluster, leader);
    advance(cluster, cluster.random_duration(5000, 6500)).await?;
    heal(cluster).await
}

fn orders(cluster: &SimulatedCluster) -> impl Iterator<Item = PartitionId> {
    let image = cluster.expected.newest();
    let topic = image.topic(ORDERS.name).map(|topic| topic.id);
    Vec::from_iter(partitions(&image).map(|(id, _)| id).filter(|id| Some(id.topic) == topic)).into_iter()
}

/// Sums an offset over the partitions of [`ORDERS`].
fn of_orders(cluster: &SimulatedCluster, offset: impl Fn(PartitionId) -> Option<Offset>) -> i64 {
    orders(cluster).filter_map(offset).map(|offset| offset.0).sum()
}
