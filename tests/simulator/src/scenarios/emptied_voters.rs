//! Voters restart with empty disks, and are replaced automatically. A fault hits a step of the replacement.

use std::time::Duration;

use quorate_consensus::{NodeId, runtime::simulated::Crash};

use crate::{
    Violation,
    cluster::SimulatedCluster,
    faults::{advance, advance_until, heal, start_node},
    invariants::ensure,
    machine_faults::{replace_disk, restore_replication},
};

/// Time in which a healed cluster replaces a voter, and registers its broker.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn play(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    if !restore_replication(cluster).await? {
        return Ok(());
    }
    match cluster.rng.below(6) {
        0 => empty_majority(cluster, node).await?,
        1 => cut_off_in_log(cluster, node).await?,
        _ => interrupt_replacement(cluster, node).await?,
    }
    heal(cluster).await?;
    let is_complete = advance_until(cluster, REPLACEMENT_TIMEOUT, |cluster| {
        let image = cluster.expected.newest();
        let mut machines =
            cluster.machines.values().filter(|one| cluster.shared.topology.brokers.contains(&one.node));
        cluster.shared.logs.has_all_votes(&cluster.consensus())
            && machines.all(|one| {
                image.brokers.get(&one.node).is_some_and(|broker| broker.incarnation == one.incarnation)
            })
    })
    .await?;
    ensure!(40, is_complete, "the nodes are not all registered voters within {REPLACEMENT_TIMEOUT:?}");
    Ok(())
}

async fn interrupt_replacement(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    replace_disk(cluster, node).await?;
    let logs = cluster.shared.logs.clone();
    match cluster.rng.below(3) {
        0 => cluster.sleep(cluster.random_duration(1, 30)).await,
        1 => drop(
            advance_until(cluster, REPLACEMENT_TIMEOUT, |cluster| {
                !logs.is_voter(node) || logs.has_all_votes(&cluster.consensus())
            })
            .await?,
        ),
        _ => advance(cluster, cluster.random_duration(300, 2500)).await?,
    }
    let step = match (logs.is_voter(node), logs.lacks_votes(node)) {
        (true, true) => "before the removal",
        (false, _) => "between the changes",
        (true, false) => "after the addition",
    };
    cluster.note(format!("the replacement of voter {node} is interrupted {step}"));
    let leader = cluster.consensus().leader().map_or(node, |(leader, _)| leader);
    // The leader crashes, or the node, or both. The node may then have its old disk.
    let (crashed, has_old_disk) = match cluster.rng.below(5) {
        0 => (vec![leader], false),
        1 => (vec![node], false),
        2 => (vec![leader, node], true),
        _ => (vec![node], true),
    };
    cluster.crash_together(&crashed, Crash::Process).await;
    if has_old_disk {
        cluster.return_old_disk(node);
    }
    advance(cluster, cluster.random_duration(0, 600)).await
}

/// Nothing may change until the old disks return.
async fn empty_majority(cluster: &mut SimulatedCluster, survivor: NodeId) -> Result<(), Violation> {
    let emptied: Vec<NodeId> =
        cluster.shared.voters.keys().copied().filter(|node| *node != survivor).collect();
    cluster.crash_together(&emptied, Crash::Process).await;
    let committed = cluster.consensus().committed();
    for &node in &emptied {
        cluster.replace_disk(node);
        start_node(cluster, node).await?;
    }
    cluster.note("the cluster runs without a majority of the disks");
    advance(cluster, cluster.random_duration(500, 2000)).await?;
    let is_unchanged = cluster.consensus().committed() == committed
        && emptied.iter().all(|node| cluster.shared.logs.is_voter(*node));
    ensure!(61, is_unchanged, "the log or its voters have changed without a majority of the disks");
    cluster.crash_together(&emptied, Crash::Process).await;
    emptied.into_iter().for_each(|node| cluster.return_old_disk(node));
    Ok(())
}

/// A voter restarts with its disk. Its requests reach the active controller, and its backend does not.
async fn cut_off_in_log(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    cluster.crash(node, Crash::Process).await;
    cluster.shared.logs.cut(node);
    cluster.note(format!("the backend of node {node} is cut off"));
    start_node(cluster, node).await?;
    advance(cluster, cluster.random_duration(500, 2000)).await
}
