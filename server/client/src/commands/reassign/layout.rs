//! The brokers and the replica assignments that a plan starts from.

use std::collections::BTreeSet;

use crate::{
    Error,
    cluster::ClusterClient,
    offsets::TopicPartition,
    reassign::{
        planner::{Assignments, Brokers},
        requests,
    },
    terminal::plural::plural,
};

pub(crate) struct Layout {
    pub(super) brokers: Brokers,
    /// The replicas before the reassignments in progress.
    pub(super) original: Assignments,
    /// The replicas after them.
    pub(super) targets: Assignments,
}

impl Layout {
    /// Fails if the client may not describe all topics.
    pub(crate) async fn read(cluster: &mut ClusterClient) -> Result<Self, Error> {
        let (original, targets) = cluster.with_retries(requests::assignments).await?;
        cluster.with_retries(requests::require_all_topics).await?;
        Ok(Self { brokers: cluster.with_retries(requests::brokers).await?, original, targets })
    }

    /// Iterates over all replicas, also those that are being added or removed. Most appear twice.
    pub(super) fn replicas(&self) -> impl Iterator<Item = (&TopicPartition, i32)> {
        let partitions = self.original.iter().chain(&self.targets);
        partitions.flat_map(|(partition, replicas)| replicas.iter().map(move |node| (partition, *node)))
    }

    /// Describes the replicas of the first of `nodes` that has any.
    pub(crate) fn describe_replicas(&self, nodes: &[i32]) -> Option<String> {
        nodes.iter().find_map(|node| {
            let own: BTreeSet<_> = self.replicas().filter(|(_, other)| other == node).collect();
            let ((topic, index), _) = own.first()?;
            Some(format!("broker {node} has {}, first {topic}-{index}", plural(own.len(), "replica")))
        })
    }
}
