//! Starts, completes and cancels reassignments, see [`crate::reassignment`].

use quorate_consensus::ids::{NodeId, PartitionId, TopicId};

use super::{
    draft::{find, store},
    outcome::{CommandOutput, Rejection},
};
use crate::{
    command::{ReassignPartitions, uuid},
    election::{self, Change, Exhausted, Rules},
    image::{Image, Nodes, Partition, Topic},
    reassignment::{Reassignment, ReassignmentError},
    settings,
    version::{self, MetadataVersion},
};

/// The result for one partition, unless the whole command is rejected.
type PartitionResult = Result<Result<(), ReassignmentError>, Exhausted>;

pub(super) fn alter(draft: &mut Image, command: &ReassignPartitions) -> Result<CommandOutput, Rejection> {
    version::require(draft, MetadataVersion::Reassignments)?;
    let mut results = Vec::with_capacity(command.partitions.len());
    for requested in &command.partitions {
        let id = PartitionId { topic: TopicId(uuid(requested.topic)), index: requested.partition };
        results.push(match &requested.target {
            Some(target) => {
                let target = target.replicas.iter().copied().map(NodeId).collect();
                start(draft, id, target, command.keeps_replication_factor)?
            }
            None => cancel(draft, id)?,
        });
    }
    Ok(CommandOutput::Reassigned(results))
}

/// Completes the partition's reassignment if it has one, and its target has caught up.
pub(super) fn try_complete(draft: &mut Image, id: PartitionId) -> Result<(), Exhausted> {
    if let Some(reassignment) = draft.reassignments.get(&id)
        && let Some((topic, partition)) = find(draft, id)
        && reassignment.can_complete(partition, settings::min_isr(draft, &topic))
    {
        let change = assign(draft, &topic, partition, &reassignment.target, reassignment.target.len())?;
        draft.reassignments.remove(&id);
        store(draft, id, change);
    }
    Ok(())
}

/// Adds the replicas of `target`. Those of a replaced target stay until the end, because they may be needed as leaders.
fn start(
    draft: &mut Image,
    id: PartitionId,
    target: Nodes,
    keeps_replication_factor: bool,
) -> PartitionResult {
    let Some((topic, partition)) = find(draft, id) else {
        return Ok(Err(ReassignmentError::UnknownPartition));
    };
    if let Err(error) = check_target(draft, partition, &target) {
        return Ok(Err(error));
    }
    let (original, current) = match draft.reassignments.get(&id) {
        Some(replaced) => (replaced.original.clone(), replaced.target.len()),
        None => (partition.replicas.clone(), partition.replicas.len()),
    };
    if keeps_replication_factor && target.len() != current {
        return Ok(Err(ReassignmentError::ReplicationFactor { current, target: target.len() }));
    }
    let reassignment = Reassignment { original, target };
    let replicas: Nodes =
        reassignment.target.iter().copied().chain(reassignment.removing(partition)).collect();
    let change = assign(draft, &topic, partition, &replicas, reassignment.original.len())?;
    draft.reassignments.insert(id, reassignment);
    store(draft, id, change);
    try_complete(draft, id).map(Ok)
}

/// Restores the original replicas, unless they may lack acknowledged records and the topic permits no unclean election.
fn cancel(draft: &mut Image, id: PartitionId) -> PartitionResult {
    let Some((topic, partition)) = find(draft, id) else {
        return Ok(Err(ReassignmentError::UnknownPartition));
    };
    let Some(Reassignment { original, .. }) = draft.reassignments.get(&id) else {
        return Ok(Err(ReassignmentError::NotInProgress));
    };
    let change = assign(draft, &topic, partition, original, original.len())?;
    let is_permitted = if change.after.has_leader() {
        !change.unclean
            || (settings::unclean_election(draft, &topic) && !partition.has_lost_log(change.after.leader))
    } else {
        // The partition was offline before, and does not wait for an added replica alone.
        let mut added = partition.replicas.iter().filter(|node| !original.contains(node));
        !partition.has_leader()
            && (!change.after.elr.is_empty() || added.all(|node| partition.has_lost_log(*node)))
    };
    if !is_permitted {
        return Ok(Err(ReassignmentError::UncleanCancellation));
    }
    draft.reassignments.remove(&id);
    store(draft, id, change);
    Ok(Ok(()))
}

fn check_target(image: &Image, partition: &Partition, target: &[NodeId]) -> Result<(), ReassignmentError> {
    for (at, node) in target.iter().enumerate() {
        if !image.brokers.contains_key(node) && !partition.has_replica(*node) {
            return Err(ReassignmentError::UnknownBroker(*node));
        }
        if target.iter().take(at).any(|earlier| earlier == node) {
            return Err(ReassignmentError::DuplicateBroker(*node));
        }
    }
    if target.is_empty() { Err(ReassignmentError::NoReplicas) } else { Ok(()) }
}

fn assign(
    image: &Image,
    topic: &Topic,
    partition: &Partition,
    replicas: &[NodeId],
    replication_factor: usize,
) -> Result<Change, Exhausted> {
    let active = |node| image.is_active(node);
    election::assign(partition, replicas, replication_factor, &Rules::of(image, topic, &active))
}
