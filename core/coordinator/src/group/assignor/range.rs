//! The `range` assignor.

use std::collections::BTreeSet;

use quorate_consensus::ids::PartitionId;
use quorate_protocol::consumer_protocol::ranges;

use super::input::{Subscriber, Topics};

/// Divides each topic into adjacent ranges, in the order of the subscribers.
pub(super) fn assign(topics: &Topics, subscribers: &[Subscriber<'_>]) -> Vec<BTreeSet<PartitionId>> {
    let mut assignments = vec![BTreeSet::new(); subscribers.len()];
    for (topic, count) in topics {
        let own = subscribers.iter().zip(&mut assignments);
        let own: Vec<&mut BTreeSet<PartitionId>> = own
            .filter(|(subscriber, _)| subscriber.topics.contains(topic))
            .map(|(_, assignment)| assignment)
            .collect();
        for (range, assignment) in ranges(*count, own.len()).zip(own) {
            assignment.extend(range.map(|index| PartitionId { topic: *topic, index }));
        }
    }
    assignments
}
