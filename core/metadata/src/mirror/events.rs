//! The events that the leaders of mirrored partitions send to the controller with ReportMirror. Field numbers are persisted.

use prost::{Message, Oneof};
use quorate_consensus::ids::{LeaderEpoch, PartitionId, TopicId};

use super::{Halt, MirrorState, OffsetRange};
use crate::{
    command::{Id, uuid},
    image::Image,
};

/// The events of one request, and of one entry.
pub const EVENTS_MAX: usize = 1000;

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PartitionEvents {
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<PartitionEvent>,
}

/// It is ignored if the partition has another leader epoch by now, or is not mirroring.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PartitionEvent {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    #[prost(int32, tag = "2")]
    pub index: i32,
    #[prost(int32, tag = "3")]
    pub leader_epoch: i32,
    #[prost(oneof = "MirrorEvent", tags = "4, 5, 6")]
    pub event: Option<MirrorEvent>,
}

#[derive(Clone, PartialEq, Eq, Oneof)]
#[non_exhaustive]
pub enum MirrorEvent {
    #[prost(message, tag = "4")]
    Halted(Halt),
    /// The source has this leader epoch. The partition's is raised to [`EPOCH_DISTANCE`](super::EPOCH_DISTANCE) above it.
    #[prost(int32, tag = "5")]
    SourceEpoch(i32),
    #[prost(message, tag = "6")]
    Skipped(OffsetRange),
}

impl PartitionEvents {
    #[must_use]
    pub fn new(events: Vec<PartitionEvent>) -> Self {
        Self { events }
    }
}

impl PartitionEvent {
    #[must_use]
    pub fn new(partition: PartitionId, leader_epoch: LeaderEpoch, event: MirrorEvent) -> Self {
        let PartitionId { topic, index } = partition;
        Self { topic: Some(topic.0.into()), index, leader_epoch: leader_epoch.0, event: Some(event) }
    }

    #[must_use]
    pub fn partition(&self) -> PartitionId {
        PartitionId { topic: TopicId(uuid(self.topic)), index: self.index }
    }

    /// Returns whether the partition is mirroring in the event's leader epoch.
    #[must_use]
    pub fn is_current(&self, image: &Image) -> bool {
        let id = self.partition();
        image.mirrors.state(id.topic) == Some(MirrorState::Mirroring)
            && image.partition(id).is_some_and(|partition| partition.leader_epoch.0 == self.leader_epoch)
    }
}
