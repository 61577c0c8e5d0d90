//! Mirrors: copies of the topics of another cluster, the source, with the same offsets.
//!
//! ```text
//!   Mirroring ⇄ Stopped ─► Promoted ─► Returning ⇄ Returned
//!       └─► FailingOver ─────┘
//! ```
//! A mirror has the name of its source, which is a file on each node. The metadata has no address and no login.

pub mod action;
pub mod events;
pub mod report;
mod spec;
mod topic;

use std::sync::Arc;

use imbl::OrdMap;
use prost::{Enumeration, Message};
use quorate_consensus::ids::{PartitionId, TopicId};
pub use spec::{MirrorSpec, check_name, matches_any};
pub use topic::{
    Fence, Halt, HaltReason, MirrorState, MirroredPartition, MirroredTopic, OffsetRange, Promotion,
};

/// The distance of a mirrored partition's leader epoch from the source's, so that no epoch has writers in both clusters.
pub const EPOCH_DISTANCE: i32 = 1 << 16;
/// A batch that is closer to the leader epoch is not appended until an entry has restored [`EPOCH_DISTANCE`].
pub const EPOCH_DISTANCE_MIN: i32 = 1 << 15;

/// The mirrors of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorMetadata {
    /// Mirrors by the name of their source.
    pub mirrors: OrdMap<Arc<str>, Arc<Mirror>>,
    /// Topics that belong to a mirror, or were promoted in one that is deleted.
    pub topics: OrdMap<TopicId, Arc<MirroredTopic>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mirror {
    pub spec: MirrorSpec,
    /// The cluster id of the source when the mirror was created.
    pub source_cluster: String,
    /// The result of the controller's last comparison with the source, sorted.
    pub notices: Vec<Notice>,
}

/// A difference from the source that the controller cannot remove. Its text is the same as long as its cause is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
#[non_exhaustive]
pub struct Notice {
    #[prost(enumeration = "NoticeKind", tag = "1")]
    pub kind: i32,
    /// Empty if it concerns the whole mirror.
    #[prost(string, tag = "2")]
    pub topic: String,
    /// The cause and the remedy.
    #[prost(string, tag = "3")]
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum NoticeKind {
    /// The controller cannot read the source, or only a part of it.
    SourceError = 0,
    /// The topic is not copied, for example because its name exists here.
    Conflict = 1,
    /// A config of the topic is not copied.
    Config = 2,
    /// ACLs or quotas are not copied.
    Access = 3,
    /// The source has records that were written after the promotion.
    SourceWritten = 4,
}

impl Notice {
    #[must_use]
    pub fn new(kind: NoticeKind, topic: &str, text: impl Into<String>) -> Self {
        Self { kind: kind.into(), topic: topic.to_owned(), text: text.into() }
    }
}

impl MirrorMetadata {
    /// Returns `None` for a topic that was never mirrored.
    #[must_use]
    pub fn state(&self, topic: TopicId) -> Option<MirrorState> {
        self.topics.get(&topic).map(|topic| topic.state())
    }

    /// Returns `None` for a partition that was never halted, skipped or promoted.
    #[must_use]
    pub fn partition(&self, partition: PartitionId) -> Option<&MirroredPartition> {
        self.topics.get(&partition.topic)?.partitions.get(&partition.index)
    }

    pub fn topics_of<'a>(&'a self, mirror: &'a str) -> impl Iterator<Item = (TopicId, &'a MirroredTopic)> {
        self.topics.iter().filter(move |(_, topic)| topic.mirror == mirror).map(|(id, topic)| (*id, &**topic))
    }
}
