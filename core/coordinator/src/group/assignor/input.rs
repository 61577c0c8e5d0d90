//! The arguments of an assignor.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{PartitionId, TopicId};

/// The topics that can be assigned, with their numbers of partitions.
pub type Topics = BTreeMap<TopicId, i32>;

/// A member of a group as an assignor sees it.
#[derive(Clone, Debug)]
pub struct Subscriber<'a> {
    /// The existing topics that the member subscribes to.
    pub topics: &'a BTreeSet<TopicId>,
    /// The previous target assignment.
    pub assigned: &'a BTreeSet<PartitionId>,
}

pub(super) fn partitions(topic: TopicId, count: i32) -> impl Iterator<Item = PartitionId> {
    (0..count).map(move |index| PartitionId { topic, index })
}
