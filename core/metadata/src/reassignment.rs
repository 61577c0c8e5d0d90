//! Partition reassignment (KIP-455): its command, and its state in the image.
//!
//! ```text
//!   replicas 1,2,3 ──target 4,2,3──► replicas 4,2,3,1 ──4 joins the ISR──► replicas 4,2,3
//!         ▲                                 │
//!         └───────────── cancel ────────────┘
//! ```
//! The entry that makes the completion safe also completes the reassignment, so that the controller has no state of its own.
//!
//! An added replica counts as a lost log until it joins the ISR, and does not raise the minimum of the ISR before the
//! completion.

use prost::Message;
use quorate_consensus::ids::NodeId;
use thiserror::Error;

use super::{
    command::{Assignment, Id},
    image::{Nodes, Partition},
};

/// See [`Command::ReassignPartitions`](super::Command::ReassignPartitions). Each partition has a result of its own.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReassignPartitions {
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<TargetAssignment>,
    /// Rejects targets with another number of replicas (KIP-860).
    #[prost(bool, tag = "2")]
    pub keeps_replication_factor: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct TargetAssignment {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// `None` cancels the reassignment.
    #[prost(message, optional, tag = "3")]
    pub target: Option<Assignment>,
}

/// The reassignment of one partition was not started or not cancelled.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum ReassignmentError {
    #[error("Unable to find the topic or the partition.")]
    UnknownPartition,
    #[error("The manual partition assignment includes an empty replica list.")]
    NoReplicas,
    #[error("The manual partition assignment includes broker {0}, but no such broker is registered.")]
    UnknownBroker(NodeId),
    #[error("The manual partition assignment includes the broker {0} more than once.")]
    DuplicateBroker(NodeId),
    #[error(
        "The replication factor is changed from {current} to {target}, which the request does not allow."
    )]
    ReplicationFactor { current: usize, target: usize },
    #[error("No partition reassignment is in progress.")]
    NotInProgress,
    #[error(
        "Unable to revert the partition assignment because it would require an unclean leader election: retry when one of \
         the original replicas is in the ISR."
    )]
    UncleanCancellation,
}

/// A reassignment in progress. The partition's replicas are `target`, followed by the replicas to remove.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The replicas that a cancellation restores. They stay the same if the target is replaced.
    pub original: Nodes,
    pub target: Nodes,
}

impl Reassignment {
    /// Returns the replicas that must join the ISR.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        self.target.iter().copied().filter(|node| !self.original.contains(node))
    }

    /// Returns the replicas that the completion removes, with those of a replaced target.
    pub fn removing(&self, partition: &Partition) -> impl Iterator<Item = NodeId> {
        partition.replicas.iter().copied().filter(|node| !self.target.contains(node))
    }

    /// Returns whether the target alone can serve the partition: it has `min_isr` members of the ISR, and the adding replicas
    /// are among them. As in Kafka, a lower replication factor waits for all replicas of the target.
    pub(super) fn can_complete(&self, partition: &Partition, min_isr: usize) -> bool {
        let Self { original, target } = self;
        let is_reordering = self.adding().chain(self.removing(partition)).next().is_none();
        let required = if target.len() < original.len() { target.len() } else { min_isr.min(target.len()) };
        let in_sync = target.iter().filter(|node| partition.isr.contains(node)).count();
        let has_caught_up = in_sync >= required && self.adding().all(|node| partition.isr.contains(&node));
        is_reordering || (has_caught_up && !partition.recovering)
    }
}
