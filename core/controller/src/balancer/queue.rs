//! The planned moves that have not started. Each is checked against the current image before it starts.

use std::collections::BTreeMap;

use quorate_consensus::ids::{NodeId, PartitionId};
use quorate_metadata::{
    Command, Image,
    balancer::{AutomaticMove, Settings},
    command::{Assignment, ReassignPartitions, TargetAssignment},
    cordon::is_cordoned,
};
use quorate_planner::{Broker, Load, Move, Pacing};

/// Limits the marks in the image, and the entry that starts moves.
const IN_PROGRESS_MAX: usize = 2000;
/// Limits the work of one step.
const EXAMINED_MAX: usize = 10_000;

/// Moves that start together: [`Batch::marks`] is applied first, and then [`Batch::reassignments`].
#[derive(Debug, Default)]
pub struct Batch(Vec<(PartitionId, Move)>);

/// Takes the moves that may start now, and drops those that the cluster has outdated.
pub(super) fn take_due(queue: &mut Vec<Move>, image: &Image, brokers: &BTreeMap<NodeId, Broker>) -> Batch {
    let (mut pacing, mut room) = in_progress(image);
    let (mut due, examined) = (Vec::new(), queue.len().min(EXAMINED_MAX));
    let taken = queue.extract_if(..examined, |one| {
        let bytes = one.load.unwrap_or_default().bytes;
        let accepts = |node: NodeId| {
            let broker = brokers.get(&node).filter(|broker| !broker.is_disk_full);
            broker.and_then(|broker| broker.space).is_some_and(|space| space.fits(0, bytes))
        };
        let is_new = |node: &NodeId| one.replaces.as_ref().is_none_or(|target| !target.contains(node));
        let Some(id) = startable(image, one).filter(|_| one.adding().filter(is_new).all(accepts)) else {
            return true;
        };
        one.source = image.partition(id).map(|partition| partition.leader);
        // A move that gets another target frees the place of its earlier one.
        let is_due = room > 0 && (one.replaces.is_some() || pacing.admit(one));
        room -= usize::from(is_due);
        due.extend(is_due.then(|| (id, one.clone())));
        is_due
    });
    taken.for_each(drop);
    Batch(due)
}

/// Returns the copies in progress, with those of operators, and the number of automatic moves that may be added.
fn in_progress(image: &Image) -> (Pacing, usize) {
    let rate = Settings::of(image).throttled_rate;
    let (mut pacing, mut room) = (Pacing::new(Some(rate)), IN_PROGRESS_MAX);
    for (id, reassignment) in &image.reassignments {
        let Some(partition) = image.partition(*id).filter(|partition| partition.has_leader()) else {
            continue;
        };
        let mark = AutomaticMove::of(image, *id);
        room = room.saturating_sub(usize::from(mark.is_some()));
        let load = mark.map(|mark| {
            let mut load = Load::default();
            (load.bytes, load.write_rate) = (mark.bytes, mark.write_rate);
            load
        });
        for node in
            reassignment.adding().filter(|node| image.is_active(*node) && !partition.isr.contains(node))
        {
            pacing.add((partition.leader, node), load);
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
    pub fn marks(&self) -> Command {
        AutomaticMove::mark(self.0.iter().map(|(id, one)| {
            let load = one.load.unwrap_or_default();
            (*id, one.to.as_slice(), AutomaticMove::new(one.reason.name(), load.bytes, load.write_rate))
        }))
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
