//! Paces the activation of dormant replicas that have to join their ISR. After a restart these are all of the node, and
//! activating them at once would take the memory that they save, here and on their leaders.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    ids::{NodeId, PartitionId},
    metadata::image::Partition,
    runtime::Moment,
};

/// Replicas that join at the same time, for each leader's node: two full AlterPartition requests.
const JOINING_MAX: usize = 2000;

/// A replica stops counting for [`JOINING_MAX`] after this time, because it may have a large log to copy.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether the replica of `node` has to run although it is unwritten: a follower fetches to join the ISR,
/// an uncleanly elected leader completes its recovery, and a replica without a leader reports its log.
pub(super) fn has_to_join(partition: &Partition, node: NodeId) -> bool {
    match partition.leader == node {
        true => partition.recovering,
        false if partition.has_leader() => !partition.isr.contains(&node),
        false => partition.awaits_log_summary(node),
    }
}

/// The replicas by the node of their leader, so that an unreachable one delays no others.
#[derive(Default)]
pub(super) struct IsrJoins(BTreeMap<NodeId, Queue>);

#[derive(Default)]
struct Queue {
    waiting: BTreeSet<PartitionId>,
    /// With the time of their activation.
    joining: BTreeMap<PartitionId, Moment>,
}

impl IsrJoins {
    pub(super) fn push(&mut self, partition: PartitionId, leader: NodeId) {
        self.0.entry(leader).or_default().waiting.insert(partition);
    }

    /// Removes a replica. Returns whether it was activated to join.
    pub(super) fn remove(&mut self, partition: PartitionId) -> bool {
        let mut was_joining = false;
        for queue in self.0.values_mut() {
            queue.waiting.remove(&partition);
            was_joining |= queue.joining.remove(&partition).is_some();
        }
        was_joining
    }

    pub(super) fn has_waiting(&self) -> bool {
        self.0.values().any(|queue| !queue.waiting.is_empty())
    }

    /// Returns the replicas to activate now. No replica joins without a controller, so that [`JOIN_TIMEOUT`] counts up to the
    /// last heartbeat that one has accepted.
    pub(super) fn take_due(&mut self, now: Moment, last_heartbeat: Moment) -> Vec<PartitionId> {
        let mut due = Vec::new();
        for Queue { waiting, joining } in self.0.values_mut().filter(|queue| !queue.waiting.is_empty()) {
            joining.retain(|_, since| last_heartbeat.since(*since) < JOIN_TIMEOUT);
            while joining.len() < JOINING_MAX
                && let Some(partition) = waiting.pop_first()
            {
                joining.insert(partition, now);
                due.push(partition);
            }
        }
        self.0.retain(|_, queue| !queue.waiting.is_empty() || !queue.joining.is_empty());
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TopicId;

    #[test]
    fn a_replica_waits_until_another_one_of_its_leader_has_joined_or_timed_out() {
        let id = |index| PartitionId { topic: TopicId(uuid::Uuid::nil()), index };
        let (mut joins, now, limit) = (IsrJoins::default(), Moment(0), i32::try_from(JOINING_MAX).unwrap());
        (0..limit + 2).for_each(|index| joins.push(id(index), NodeId(1)));
        assert_eq!(joins.take_due(now, now).len(), JOINING_MAX);
        joins.push(id(limit + 2), NodeId(2));
        assert_eq!(joins.take_due(now, now), [id(limit + 2)]);
        assert!(joins.remove(id(0)));
        assert_eq!(joins.take_due(now, now), [id(limit)]);
        let later = now.plus(JOIN_TIMEOUT);
        assert_eq!(joins.take_due(later, now), [], "without a controller");
        assert_eq!(joins.take_due(later, later), [id(limit + 1)]);
        assert!(!joins.has_waiting());
    }
}
