//! Invariants of the metadata: one history, equal images on all nodes, and epochs that never decrease.

use std::collections::BTreeMap;

use quorate_consensus::{
    Epoch, NodeId,
    ids::{BrokerEpoch, LeaderEpoch, PartitionId},
};
use quorate_core::metadata::{Image, generation::losses, image::Partition};

use super::{Violation, balancer, ensure, generations, reassignment, restarts, tiering};
use crate::{
    cluster::SimulatedCluster,
    expected::{is_unclean_election, partitions, permits_unclean_election},
};

/// State of the checks.
#[derive(Default)]
pub(crate) struct Observed {
    leaders: BTreeMap<(PartitionId, LeaderEpoch), NodeId>,
    controllers: BTreeMap<Epoch, NodeId>,
    /// Process number and applied index of each node at the last check.
    applied: BTreeMap<NodeId, (u64, u64)>,
}

/// Checks the new entries of the metadata logs.
pub(crate) fn follow(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    for (before, after) in cluster.expected.follow(&cluster.shared.logs)? {
        check_image(&after)?;
        tiering::step(cluster, &before, &after);
        if losses(&before) < losses(&after) {
            generations::step_over_loss(cluster, &before, &after)?;
            continue;
        }
        generations::step(cluster, &before, &after)?;
        check_epochs(&before, &after)?;
        check_elections(&before, &after)?;
        check_replacements(&before, &after)?;
        cluster.checker.metadata.check_leaders(&after)?;
        reassignment::step(cluster, &before, &after)?;
        balancer::step(cluster, &before, &after)?;
        restarts::step(cluster, &before, &after)?;
    }
    cluster.checker.balancer.followed_at = cluster.shared.clock.now();
    Ok(())
}

/// Compares the image of each node with the logs.
pub(super) fn check_nodes(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let committed = cluster.expected.newest().index;
    for machine in cluster.machines.values() {
        let (node, Some(process)) = (machine.node, &machine.process) else { continue };
        let image = process.broker.image_arc();
        let index = image.index;
        ensure!(36, index <= committed, "node {node} has applied {index}, committed is {committed}");
        let last = cluster.checker.metadata.applied.insert(node, (machine.process_number, index.0));
        let back = last
            .is_some_and(|(process_number, last)| process_number == machine.process_number && last > index.0);
        ensure!(35, !back, "the applied index of node {node} decreased from {last:?} to {index}");
        if index.0 > 0 && last != Some((machine.process_number, index.0)) {
            let same = cluster.expected.at(index).is_some_and(|expected| **expected == *image);
            ensure!(35, same, "the image of node {node} at entry {index} differs from the log");
        }
    }
    Ok(())
}

impl Observed {
    fn check_leaders(&mut self, image: &Image) -> Result<(), Violation> {
        if let Some(controller) = &image.controller {
            let (epoch, node) = (controller.epoch, controller.node);
            let first = *self.controllers.entry(epoch).or_insert(node);
            ensure!(36, first == node, "controllers {first} and {node} in epoch {epoch}");
        }
        for (id, partition) in partitions(image) {
            if !partition.has_leader() {
                continue;
            }
            let (leader, epoch) = (partition.leader, partition.leader_epoch);
            let first = *self.leaders.entry((id, epoch)).or_insert(leader);
            ensure!(8, first == leader, "{id} is led by {first} and by {leader} in leader epoch {epoch}");
        }
        Ok(())
    }
}

/// Checks one image.
fn check_image(image: &Image) -> Result<(), Violation> {
    for (id, partition) in partitions(image) {
        let Partition { leader, isr, elr, replicas, recovering, .. } = partition;
        let all_in = |nodes: &[NodeId]| nodes.iter().all(|node| replicas.contains(node));
        ensure!(
            10,
            !partition.has_leader() || isr.contains(leader),
            "leader {leader} of {id} is not in {isr:?}"
        );
        ensure!(10, all_in(isr) && all_in(elr), "{id}: ISR {isr:?}, ELR {elr:?}, replicas {replicas:?}");
        ensure!(
            10,
            !isr.iter().any(|node| elr.contains(node)),
            "{id}: {isr:?} and {elr:?} have a node in common"
        );
        ensure!(
            22,
            !recovering || isr.as_slice() == [*leader] || (!partition.has_leader() && isr.is_empty()),
            "{id} is in recovery with ISR {isr:?}, leader {leader}"
        );
        let inactive = isr.iter().find(|node| !image.is_active(**node));
        ensure!(
            11,
            inactive.is_none(),
            "{id}: {inactive:?} is fenced or shutting down, and in the ISR {isr:?}"
        );
    }
    Ok(())
}

/// Unclean elections happen only where they are permitted, and are counted.
fn check_elections(before: &Image, after: &Image) -> Result<(), Violation> {
    let mut unclean = 0;
    for (id, old) in partitions(before) {
        let waits_for_leader = |new: &&Partition| !new.has_leader() && new.elr.contains(&old.leader);
        if let Some(new) = after.partition(id).filter(waits_for_leader) {
            // Without it, the partition stays offline after a power cut of all replicas.
            ensure!(
                40,
                new.last_leader == Some(old.leader),
                "{id}: {old:?} became {new:?}, without its last known leader"
            );
        }
        let Some(new) = after.partition(id).filter(|new| is_unclean_election(old, new)) else { continue };
        let permitted = permits_unclean_election(after, id, old);
        ensure!(23, permitted, "{id}: {old:?} became {new:?}, though unclean elections are disabled");
        unclean += 1;
    }
    let counted = after.unclean_elections - before.unclean_elections;
    ensure!(23, counted == unclean, "{unclean} unclean elections are counted as {counted}");
    Ok(())
}

/// A process with the same log directories replaces the registered one at once, one with other directories only after
/// the registered broker has been fenced.
fn check_replacements(before: &Image, after: &Image) -> Result<(), Violation> {
    for old in before.brokers.values() {
        let Some(new) = after.brokers.get(&old.node) else { continue };
        let same = old.directories.iter().any(|directory| new.directories.contains(directory));
        ensure!(
            14,
            old.incarnation == new.incarnation || same || old.fenced,
            "broker {} was replaced by a process with other log directories, though it was not fenced",
            old.node
        );
    }
    let mut directories = std::collections::BTreeSet::new();
    let mut all = after.brokers.values().flat_map(|broker| &broker.directories);
    let twice = all.find(|directory| !directories.insert(**directory));
    ensure!(14, twice.is_none(), "two brokers have registered the log directory {twice:?}");
    Ok(())
}

/// Checks two successive images.
fn check_epochs(before: &Image, after: &Image) -> Result<(), Violation> {
    for (id, old) in partitions(before) {
        let Some(new) = after.partition(id) else { continue };
        let (old_epoch, epoch) = (old.leader_epoch, new.leader_epoch);
        ensure!(8, old_epoch <= epoch, "{id}: leader epoch {epoch} after {old_epoch}");
        ensure!(8, old.partition_epoch <= new.partition_epoch, "{id}: the partition epoch decreased");
        ensure!(
            8,
            old.leader == new.leader || old_epoch < epoch,
            "{id}: another leader in leader epoch {epoch}"
        );
        let same = old.leader == new.leader && old.isr == new.isr;
        let bumped = old.partition_epoch < new.partition_epoch;
        ensure!(8, same || bumped, "{id}: another leader or ISR in partition epoch {}", new.partition_epoch);
    }
    for old in before.brokers.values() {
        let Some(new) = after.brokers.get(&old.node) else { continue };
        let (node, epoch, last) = (old.node, new.epoch, old.epoch);
        let same = old.incarnation == new.incarnation;
        ensure!(
            13,
            epoch >= last && epoch != BrokerEpoch::NONE,
            "broker {node} has epoch {epoch} after {last}"
        );
        ensure!(13, same || epoch > last, "another process of broker {node} has the same epoch {epoch}");
    }
    Ok(())
}
