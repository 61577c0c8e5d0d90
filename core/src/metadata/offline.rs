//! Partitions without a leader, and the brokers that they wait for.

use std::{fmt, sync::Arc};

use super::{
    election::{self, Rules},
    image::{Image, Nodes, Partition, Topic},
};
use crate::ids::NodeId;

/// Partitions that [`summary`] lists.
const LISTED_MAX: usize = 10;

/// A partition without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfflinePartition {
    pub topic: Arc<str>,
    pub index: usize,
    /// Brokers that are offline. The first of them that returns leads the partition. If there are none, no replica is known to
    /// have all acknowledged records, and an operator has to permit an unclean election.
    pub awaited: Nodes,
}

impl fmt::Display for OfflinePartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)?;
        if self.awaited.is_empty() {
            return f.write_str(" (needs unclean.leader.election.enable=true: records may be lost)");
        }
        let awaited: Vec<String> = self.awaited.iter().map(ToString::to_string).collect();
        write!(f, " (waits for broker {})", awaited.join(" or "))
    }
}

/// Returns the partitions without a leader, in order of their topic ids.
pub fn offline_partitions(image: &Image) -> impl Iterator<Item = OfflinePartition> {
    image.topics.values().flat_map(move |topic| {
        let partitions = topic.partitions.iter().enumerate();
        partitions.filter(|(_, partition)| !partition.has_leader()).map(move |(index, partition)| {
            OfflinePartition { topic: topic.name.clone(), index, awaited: awaited(image, topic, partition) }
        })
    })
}

/// Describes the partitions without a leader for an operator; `None` if all have one.
#[must_use]
pub fn summary(image: &Image) -> Option<String> {
    let partitions = image.topics.values().flat_map(|topic| &topic.partitions);
    let count = partitions.filter(|partition| !partition.has_leader()).count();
    let listed = offline_partitions(image).take(LISTED_MAX.min(count));
    let listed: Vec<String> = listed.map(|partition| partition.to_string()).collect();
    let more = count - listed.len();
    let listed = listed.join(", ");
    match (count, more) {
        (0, _) => None,
        (_, 0) => Some(format!("{count} partition(s) without a leader: {listed}")),
        _ => Some(format!("{count} partition(s) without a leader: {listed} and {more} more")),
    }
}

/// Returns the inactive brokers that would be elected if they became active.
fn awaited(image: &Image, topic: &Topic, partition: &Partition) -> Nodes {
    let would_lead = |node: NodeId| {
        let active = |other| other == node || image.is_active(other);
        let change = election::change(partition, &partition.isr, None, &Rules::of(image, topic, &active));
        change.is_ok_and(|change| change.after.leader == node)
    };
    partition.replicas.iter().copied().filter(|node| !image.is_active(*node) && would_lead(*node)).collect()
}
