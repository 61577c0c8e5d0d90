//! A disk fills in a cluster that has converged, and then each broker restarts. With invariants 86 and 87.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::{NodeId, ids::PartitionId};

use crate::{
    Choice, Violation,
    cluster::SimulatedCluster,
    config::RESERVE_BYTES,
    expected::partitions,
    faults::{STEP, advance, converge, start_node, stop},
    invariants::ensure,
};

/// The balancer plans again within this time.
const QUIET: Duration = Duration::from_secs(5);
/// On a smaller disk, the other files of a new replica would change the fill too much.
const BYTES_MIN: u64 = 5000;
const RESTART_STEPS: u32 = 50;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The bytes that the replicas of each broker may take. The simulated disks follow, so that other files do not count.
#[derive(Default)]
struct Capacities(BTreeMap<NodeId, u64>);

pub(crate) async fn play(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    Capacities::default().settle(cluster, None).await?;
    let (full, brokers) = (cluster.any_broker(), cluster.shared.topology.brokers.clone());
    let (bytes, room_percent) = (used(cluster, full), if cluster.rng.below(3) == 0 { 3 } else { 50 });
    let capacity = |node| match node == full {
        true => bytes * 100 / 88,
        false => (used(cluster, node) + bytes * cluster.rng.below(room_percent) / 100) * 100 / 70,
    };
    if bytes < BYTES_MIN {
        return Ok(());
    }
    let capacities = Capacities(brokers.iter().map(|node| (*node, capacity(*node))).collect());
    cluster.note(format!("broker {full} has {bytes} bytes, and the capacities are {:?}", capacities.0));
    let lowest = capacities.settle(cluster, Some(full)).await?;
    let movable = sizes(cluster, full).into_iter().find(|(id, bytes)| {
        let fits = |node: &NodeId| {
            !sizes(cluster, *node).contains_key(id) && capacities.fill(cluster, *node, *bytes) < 0.7
        };
        brokers.iter().any(fits)
    });
    // The racks may end a relief at its upper level.
    let (fill, level) = (
        capacities.fill(cluster, full, 0),
        if cluster.shared.world.count(Choice::Racks).is_some() { 0.82 } else { 0.72 },
    );
    // A relieved broker may take replicas of another one, whose small disk a metadata image has filled.
    ensure!(
        86,
        lowest < 0.72 || fill < level || movable.is_none(),
        "broker {full} stays at {fill}, and could give {movable:?}"
    );

    let balances = cluster.shared.world.has(Choice::Balances);
    let earlier = cluster.checker.balancer.moves.len();
    // A broker that starts has not loaded its replicas.
    let before = BTreeMap::from_iter(brokers.iter().map(|node| (*node, used(cluster, *node))));
    for node in brokers.into_iter().filter(|_| balances) {
        stop(cluster, node).await?;
        start_node(cluster, node).await?;
        for _ in 0..RESTART_STEPS {
            capacities.apply(cluster, |node| before.get(&node).copied().unwrap_or(0));
            advance(cluster, STEP).await?;
        }
    }
    capacities.settle(cluster, Some(full)).await?;
    let moves = cluster.checker.balancer.moves.get(earlier..).unwrap_or_default();
    let is_lost = moves.iter().any(|reason| reason == "lost-broker");
    ensure!(87, is_lost || moves.is_empty(), "a rolling restart has caused moves for {moves:?}");
    cluster.machines.values().for_each(|machine| machine.disk.set_capacity(None));
    converge(cluster).await.map(drop)
}

/// Leaves out the empty replicas, which requests activate at any time.
fn sizes(cluster: &SimulatedCluster, node: NodeId) -> BTreeMap<PartitionId, u64> {
    let (image, process) =
        (cluster.expected.newest(), cluster.machines.get(&node).and_then(|one| one.process.as_ref()));
    let size = |id| Some((id, process?.broker.partitions.get(id)?.with_log(|log, _| log.size_bytes())));
    partitions(&image).filter_map(|(id, _)| size(id)).filter(|(_, bytes)| *bytes > 0).collect()
}

fn used(cluster: &SimulatedCluster, node: NodeId) -> u64 {
    sizes(cluster, node).values().sum()
}

impl Capacities {
    fn fill(&self, cluster: &SimulatedCluster, node: NodeId, added_bytes: u64) -> f64 {
        // A broker without replicas has the capacity 0.
        let capacity = self.0.get(&node).copied().unwrap_or(u64::MAX).max(1);
        (used(cluster, node) + added_bytes) as f64 / capacity as f64
    }

    fn apply(&self, cluster: &SimulatedCluster, used: impl Fn(NodeId) -> u64) {
        for (node, capacity) in &self.0 {
            let Some(disk) = cluster.machines.get(node).map(|machine| &machine.disk) else { continue };
            disk.set_capacity(Some(disk.used_bytes() + RESERVE_BYTES + capacity.saturating_sub(used(*node))));
        }
    }

    /// Waits until no replica moves or changes its size. Only `full` may be above the upper level, until it has fallen below.
    /// Returns its lowest fill.
    async fn settle(&self, cluster: &mut SimulatedCluster, full: Option<NodeId>) -> Result<f64, Violation> {
        let (clock, brokers) = (cluster.shared.clock.clone(), cluster.shared.topology.brokers.clone());
        let (begun, mut changed, mut last) = (clock.now(), clock.now(), Vec::new());
        let mut lowest = f64::INFINITY;
        while clock.now().since(changed) < QUIET && clock.now().since(begun) < TIMEOUT {
            self.apply(cluster, |node| used(cluster, node));
            advance(cluster, STEP).await?;
            lowest = full.map_or(lowest, |node| lowest.min(self.fill(cluster, node, 0)));
            for node in self.0.keys().filter(|node| Some(**node) != full || lowest <= 0.75) {
                let fill = self.fill(cluster, *node, 0);
                let has_room = fill <= 0.78;
                ensure!(86, has_room, "moves have filled broker {node} to {fill}");
            }
            let present = Vec::from_iter(brokers.iter().map(|node| sizes(cluster, *node)));
            if std::mem::replace(&mut last, present) != last
                || !cluster.expected.newest().reassignments.is_empty()
            {
                changed = clock.now();
            }
        }
        let moves = &cluster.checker.balancer.moves;
        ensure!(
            87,
            clock.now().since(changed) >= QUIET,
            "the replicas keep changing, after moves for {moves:?}"
        );
        Ok(lowest)
    }
}
