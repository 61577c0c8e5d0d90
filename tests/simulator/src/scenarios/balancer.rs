//! Brokers that stay away or are slow, with invariants 83 and 85.

use std::time::Duration;

use quorate_consensus::{NodeId, runtime::simulated::Crash};
use quorate_core::metadata::{Image, balancer::is_demoted, image::Partition, settings};

use crate::{
    Choice::{Cordons, DirectoryMoves, Reassignments, Switches},
    Violation,
    cluster::SimulatedCluster,
    config::BALANCER_DELAY,
    expected::partitions,
    faults::{STEP, advance, heal},
    invariants::ensure,
    machine_faults::restore_replication,
    node::reset_sync_delay,
    topics::ORDERS,
};

/// Time for a step of the balancer and its copies, which may be throttled to 32 KiB/s.
const TIMEOUT: Duration = Duration::from_secs(24);

/// Returns whether nothing but the scenario can delay the balancer.
fn is_undisturbed(cluster: &SimulatedCluster) -> bool {
    let has_command =
        [Reassignments, Switches, Cordons, DirectoryMoves].iter().any(|one| cluster.shared.world.has(*one));
    !has_command && cluster.shared.site.is_none()
}

/// Crashes a broker without which the controllers have a majority.
async fn crash_broker(cluster: &mut SimulatedCluster, spared: Option<NodeId>) -> Option<NodeId> {
    let (topology, runs) = (&cluster.shared.topology, |node: &&NodeId| {
        cluster.machines.get(*node).is_some_and(|one| one.process.is_some())
    });
    let spares_voter = topology.voters.iter().filter(runs).count() > topology.voters.len() / 2 + 1;
    let brokers = topology.brokers.iter().filter(runs).copied();
    let brokers =
        brokers.filter(|node| Some(*node) != spared && (spares_voter || !topology.voters.contains(node)));
    let node = cluster.any_of(&Vec::from_iter(brokers))?;
    cluster.crash(node, Crash::Process).await;
    Some(node)
}

/// Returns whether the image has reached a state in time.
async fn reaches(
    cluster: &mut SimulatedCluster,
    is_reached: impl Fn(&Image) -> bool,
) -> Result<bool, Violation> {
    let deadline =
        cluster.shared.clock.now().plus(if is_undisturbed(cluster) { TIMEOUT } else { TIMEOUT / 4 });
    while !is_reached(&cluster.expected.newest()) && cluster.shared.clock.now() < deadline {
        advance(cluster, STEP).await?;
    }
    Ok(is_reached(&cluster.expected.newest()))
}

fn replicas(image: &Image, node: NodeId) -> usize {
    partitions(image).filter(|(_, partition)| partition.has_replica(node)).count()
}

/// Returns the partitions of [`ORDERS`] without a move, each with the size below which no demotion shrinks its ISR.
fn orders(image: &Image) -> Vec<(&Partition, usize)> {
    let Some(topic) = image.topic(ORDERS.name) else { return Vec::new() };
    let own =
        partitions(image).filter(|(id, _)| id.topic == topic.id && !image.reassignments.contains_key(id));
    own.map(|(_, partition)| (partition, settings::min_isr(image, topic).max(2))).collect()
}

pub(super) async fn lose_brokers(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let is_checked = restore_replication(cluster).await? && is_undisturbed(cluster);
    let Some(node) = crash_broker(cluster, None).await else {
        cluster.crash(cluster.any_broker(), Crash::Process).await;
        return advance(cluster, BALANCER_DELAY).await;
    };
    let is_alone = cluster.rng.below(3) > 0 || crash_broker(cluster, None).await.is_none();
    if cluster.rng.below(2) == 0 {
        advance(cluster, cluster.random_duration(1000, 3000)).await?;
        cluster.consensus().depose(None);
        cluster.note("the controller is deposed");
    }
    if is_alone && cluster.shared.topology.brokers.len() > 3 {
        let is_empty = reaches(cluster, |image| replicas(image, node) == 0).await?;
        ensure!(83, is_empty || !is_checked, "the lost broker {node} keeps its replicas");
    } else {
        advance(cluster, BALANCER_DELAY * 3).await?;
    }
    Ok(())
}

fn delay_syncs(cluster: &SimulatedCluster, nodes: &[NodeId], least_ms: u64) {
    let [least, most] = [least_ms, least_ms + 20].map(Duration::from_millis);
    nodes
        .iter()
        .filter_map(|node| cluster.machines.get(node))
        .for_each(|one| one.disk.set_sync_delay(least, most));
}

pub(super) async fn slow_down(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    let is_healthy = restore_replication(cluster).await?;
    let (image, brokers) = (cluster.expected.newest(), cluster.shared.topology.brokers.clone());
    let has_traffic = orders(&image).iter().any(|(partition, _)| partition.has_replica(node));
    let is_checked =
        is_healthy && is_undisturbed(cluster) && brokers.iter().all(|one| !is_demoted(&image, *one));
    let slow = if cluster.rng.below(4) == 0 { brokers.clone() } else { vec![node] };
    if slow.len() > 1 {
        // The reports of a sudden change would arrive one by one, over more than the short interval of a simulation.
        delay_syncs(cluster, &slow, 60);
        advance(cluster, Duration::from_secs(1)).await?;
    }
    delay_syncs(cluster, &slow, 150);
    cluster.note(format!("the disks of {slow:?} stay slow"));
    if slow.len() > 1 || brokers.len() < 3 || !has_traffic {
        advance(cluster, BALANCER_DELAY).await?;
        let image = cluster.expected.newest();
        let demoted = slow.iter().find(|node| is_demoted(&image, **node));
        ensure!(
            85,
            !is_checked || !has_traffic || demoted.is_none(),
            "{demoted:?} is demoted, among {slow:?}"
        );
        return heal(cluster).await;
    }
    let is_spared = |(partition, floor): &(&Partition, usize)| {
        let rack = |node: &NodeId| image.brokers.get(node).map(|broker| &broker.rack);
        let mut elsewhere = partition.replicas.iter().filter(|other| rack(other) != rack(&partition.leader));
        let is_second_rack = elsewhere.next() == Some(&node) && elsewhere.next().is_none();
        let is_member = partition.isr.contains(&node);
        partition.leader != node
            && if is_second_rack { is_member } else { !is_member || partition.isr.len() <= *floor }
    };
    let has_left =
        reaches(cluster, |image| is_demoted(image, node) && orders(image).iter().all(is_spared)).await?;
    ensure!(
        85,
        has_left || !is_checked,
        "the slow broker {node} stays in {:?}",
        orders(&cluster.expected.newest())
    );
    if has_left && cluster.rng.below(2) == 0 {
        lose_other_broker(cluster, node, is_checked).await?;
    }
    cluster.machines.values().for_each(|machine| reset_sync_delay(&machine.disk, cluster.shared.seed));
    advance(cluster, cluster.random_duration(500, 3000)).await
}

async fn lose_other_broker(
    cluster: &mut SimulatedCluster,
    slow: NodeId,
    is_checked: bool,
) -> Result<(), Violation> {
    let before = cluster.expected.newest();
    let Some(lost) = crash_broker(cluster, Some(slow)).await else { return Ok(()) };
    let has_two =
        |(partition, _): &(&Partition, usize)| !partition.isr.contains(&lost) && partition.isr.len() >= 2;
    let repairs = |cluster: &SimulatedCluster| {
        cluster.checker.balancer.moves.iter().filter(|reason| *reason != "slow-disk").count()
    };
    let earlier = repairs(cluster);
    let has_joined =
        reaches(cluster, |image| orders(image).iter().all(has_two)).await? && repairs(cluster) == earlier;
    ensure!(
        85,
        has_joined || !is_checked,
        "the slow broker {slow} stays out of {:?}",
        orders(&cluster.expected.newest())
    );
    if cluster.shared.topology.brokers.len() > 4 && before.reassignments.is_empty() {
        reaches(cluster, |image| replicas(image, lost) == 0 || !is_demoted(image, slow)).await?;
        let after = cluster.expected.newest();
        let is_added = |id, old: &Partition| {
            !old.has_replica(slow) && after.partition(id).is_some_and(|new| new.has_replica(slow))
        };
        let added = partitions(&before).find(|(id, old)| is_added(*id, old));
        ensure!(
            85,
            !is_checked || !is_demoted(&after, slow) || added.is_none(),
            "the slow broker {slow} gets {added:?}"
        );
    }
    Ok(())
}
