//! The planned moves that have not started. Each is checked against the current image before it starts.

use std::collections::BTreeMap;

use quorate_consensus::ids::{NodeId, PartitionId};
use quorate_metadata::{
    Command, Image,
    balancer::{self, AutomaticMove, ENTRIES_MAX, Settings},
    command::{Assignment, ReassignPartitions, TargetAssignment},
    cordon::is_cordoned,
};
use quorate_planner::{Broker, Load, Move, Pacing};

use super::recent_moves::RecentMoves;

/// Limits the marks in the image.
const IN_PROGRESS_MAX: usize = 2000;
/// Limits the work of one step.
const EXAMINED_MAX: usize = 10_000;

/// Moves that start together: [`Batch::marks`] are applied first, and then [`Batch::reassignments`].
#[derive(Debug, Default)]
pub struct Batch(pub(super) Vec<(PartitionId, Move)>);

/// Takes the moves that may start now, and drops those that the cluster has outdated.
pub(super) fn take_due(
    queue: &mut Vec<Move>,
    image: &Image,
    brokers: &BTreeMap<NodeId, Broker>,
    recent: &RecentMoves,
) -> Batch {
    let space = |node: NodeId| brokers.get(&node).filter(|broker| !broker.is_disk_full)?.space;
    // A plan takes the disks of each broker for one, and for its own. So the copies to a file system are limited here.
    let disk = |node: NodeId| space(node).map(|space| space.file_system).filter(|id| *id != 0).ok_or(node);
    let mut pending = BTreeMap::<_, u64>::new();
    recent.copies().for_each(|(node, bytes)| *pending.entry(disk(node)).or_default() += bytes);
    let (mut pacing, room) = in_progress(image);
    let (mut due, examined) = (Vec::new(), queue.len().min(EXAMINED_MAX));
    let taken = queue.extract_if(..examined, |one| {
        let bytes = one.load.unwrap_or_default().bytes;
        let fits = |node: &NodeId, bytes: u64| space(*node).is_some_and(|space| space.fits(0, bytes));
        let is_new = |node: &NodeId| one.replaces.as_ref().is_none_or(|target| !target.contains(node));
        let added = Vec::from_iter(one.adding().filter(is_new));
        let Some(id) = startable(image, one).filter(|_| added.iter().all(|node| fits(node, bytes))) else {
            return true;
        };
        one.source = image.partition(id).map(|partition| partition.leader);
        let has_space = added.iter().all(|node| fits(node, bytes + pending.get(&disk(*node)).unwrap_or(&0)));
        // A move that gets another target frees the place of its earlier one.
        let mut is_admitted = || one.replaces.is_some() || (due.len() < room && pacing.admit(one));
        let is_due = has_space && due.len() < ENTRIES_MAX && is_admitted();
        if is_due {
            added.into_iter().for_each(|node| *pending.entry(disk(node)).or_default() += bytes);
            due.push((id, one.clone()));
        }
        is_due
    });
    taken.for_each(drop);
    Batch(due)
}

/// Returns the automatic copies in progress, and the number of moves that may be added. Those of an operator may never end, and
/// must not hold up a repair.
fn in_progress(image: &Image) -> (Pacing, usize) {
    let rate = Settings::of(image).throttled_rate;
    let (mut pacing, mut room) = (Pacing::new(Some(rate)), IN_PROGRESS_MAX);
    for (id, mark) in AutomaticMove::all(image) {
        let partition = image.partition(id).filter(|partition| partition.has_leader());
        let Some((partition, moving)) = partition.zip(image.reassignments.get(&id)) else { continue };
        room = room.saturating_sub(1);
        let mut load = Load::default();
        (load.bytes, load.write_rate) = (mark.bytes, mark.write_rate);
        for node in moving.adding().filter(|node| image.is_active(*node) && !partition.isr.contains(node)) {
            pacing.add((partition.leader, node), Some(load));
        }
    }
    (pacing, room)
}

/// Returns the partition of a move if it still has the planned replicas, a leader, and no reassignment of an operator.
fn startable(image: &Image, one: &Move) -> Option<PartitionId> {
    let id = PartitionId { topic: image.topic(&one.topic)?.id, index: one.index };
    let partition = image.partition(id).filter(|partition| partition.has_leader())?;
    let is_as_planned = match image.reassignments.get(&id) {
        None => one.replaces.is_none() && partition.replicas == one.from,
        Some(moving) => {
            moving.original == one.from
                && one.replaces.as_ref() == Some(&moving.target)
                && AutomaticMove::of(image, id).is_some()
        }
    };
    let mut added = one.adding().filter(|node| !partition.has_replica(*node));
    (is_as_planned && added.all(|node| image.is_active(node) && !is_cordoned(image, node))).then_some(id)
}

impl Batch {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn moves(&self) -> impl Iterator<Item = &Move> {
        self.0.iter().map(|(_, one)| one)
    }

    #[must_use]
    pub fn marks(&self, image: &Image) -> Vec<Command> {
        let known = BTreeMap::from_iter(balancer::lost_racks(image).map(|(topic, count)| (topic.id, count)));
        let (mut lost_racks, has_racks) =
            (BTreeMap::new(), image.brokers.values().any(|one| one.rack.is_some()));
        for (id, one) in self.0.iter().filter(|_| has_racks) {
            let [before, after] = [&one.from, &one.to].map(|nodes| balancer::rack_count(image, nodes));
            if after < before && lost_racks.get(&id.topic).or(known.get(&id.topic)) < Some(&before) {
                lost_racks.insert(id.topic, before);
            }
        }
        let moves = AutomaticMove::mark(self.0.iter().map(|(id, one)| {
            let load = one.load.unwrap_or_default();
            (*id, one.to.as_slice(), AutomaticMove::new(one.reason.name(), load.bytes, load.write_rate))
        }));
        let topics = balancer::set_lost_racks(lost_racks.into_iter().map(|(id, count)| (id, Some(count))));
        topics.into_iter().chain([moves]).collect()
    }

    /// Drops the moves that `image` has outdated, and returns the command for the others. No operator's request may be applied
    /// between both.
    pub fn reassignments(&mut self, image: &Image) -> Command {
        self.0.retain(|(id, one)| startable(image, one) == Some(*id));
        let partitions = self.0.iter().map(|(id, one)| TargetAssignment {
            topic: Some(id.topic.0.into()),
            partition: id.index,
            // Never a cancellation, which may elect uncleanly.
            target: Some(Assignment { replicas: one.to.iter().map(|node| node.0).collect() }),
        });
        Command::ReassignPartitions(ReassignPartitions {
            partitions: partitions.collect(),
            keeps_replication_factor: true,
        })
    }
}
