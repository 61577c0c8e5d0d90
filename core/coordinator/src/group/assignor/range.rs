//! The `range` assignor.

use std::collections::BTreeSet;

use quorate_consensus::ids::PartitionId;

use super::{Subscriber, Topics};

/// Divides each topic into adjacent ranges, in the order of the subscribers. The first ones get one partition more if the
/// number is not divisible.
pub(super) fn assign(topics: &Topics, subscribers: &[Subscriber<'_>]) -> Vec<BTreeSet<PartitionId>> {
    let mut assignments = vec![BTreeSet::new(); subscribers.len()];
    for (topic, count) in topics {
        let own = subscribers.iter().zip(&mut assignments);
        let own: Vec<&mut BTreeSet<PartitionId>> = own
            .filter(|(subscriber, _)| subscriber.topics.contains(topic))
            .map(|(_, assignment)| assignment)
            .collect();
        let Some(members) = i32::try_from(own.len()).ok().filter(|members| *members > 0) else { continue };
        let mut start = 0;
        for (number, assignment) in (0..members).zip(own) {
            let end = start + count / members + i32::from(number < count % members);
            assignment.extend((start..end).map(|index| PartitionId { topic: *topic, index }));
            start = end;
        }
    }
    assignments
}
