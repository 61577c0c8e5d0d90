//! The command for tiered storage. Topics become tiered by their configs, and need none.

use prost::{Message, Oneof};
use quorate_consensus::ids::TopicId;
use uuid::Uuid;

use crate::command::{Assignment, Command, Id};

/// See [`Command::AlterTiered`].
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct AlterTiered {
    #[prost(oneof = "TieredAction", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub action: Option<TieredAction>,
}

/// Each action except a restore may be repeated.
#[derive(Clone, PartialEq, Eq, Oneof)]
#[non_exhaustive]
pub enum TieredAction {
    /// Chooses the id of the bucket. It replaces a confirmed one only while the bucket is not in use.
    #[prost(message, tag = "1")]
    ClaimBucket(Id),
    /// Records that the bucket has the id.
    #[prost(message, tag = "2")]
    ConfirmBucket(Id),
    /// Dates the retired prefixes that have no time yet, in ms since the Unix epoch.
    #[prost(int64, tag = "3")]
    DateRetired(i64),
    /// Ends the time for a restore. Objects are deleted only after this entry.
    #[prost(message, tag = "4")]
    BeginRemoval(Prefix),
    /// Forgets a prefix whose objects are deleted.
    #[prost(message, tag = "5")]
    EndRemoval(Prefix),
    #[prost(message, tag = "6")]
    RestoreTopic(RestoreTopic),
    /// Ends the restore with this id: all coordinators have imported their offsets.
    #[prost(message, tag = "7")]
    FinishRestore(Id),
}

/// A topic in one tiered epoch.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Prefix {
    #[prost(message, required, tag = "1")]
    pub topic: Id,
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
}

/// Creates a deleted topic again, with its id and configs. Its leaders start as after an unclean election.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct RestoreTopic {
    #[prost(message, required, tag = "1")]
    pub prefix: Prefix,
    #[prost(string, tag = "2")]
    pub name: String,
    /// See [`PendingRestore::id`](super::PendingRestore::id).
    #[prost(message, required, tag = "3")]
    pub restore: Id,
    #[prost(message, repeated, tag = "4")]
    pub partitions: Vec<Assignment>,
    /// The tiered end offset of each partition.
    #[prost(int64, repeated, tag = "5")]
    pub ends: Vec<i64>,
    /// The highest leader epoch in the manifests.
    #[prost(int32, tag = "6")]
    pub leader_epoch: i32,
}

impl TieredAction {
    #[must_use]
    pub fn command(self) -> Command {
        Command::AlterTiered(AlterTiered { action: Some(self) })
    }
}

impl Prefix {
    #[must_use]
    pub fn new((topic, epoch): (TopicId, u32)) -> Self {
        Self { topic: topic.0.into(), epoch }
    }

    /// Returns the key in [`TieredMetadata::retired`](super::TieredMetadata::retired).
    #[must_use]
    pub fn key(self) -> (TopicId, u32) {
        (TopicId(self.topic.into()), self.epoch)
    }
}

impl RestoreTopic {
    /// Returns a restore without partitions.
    #[must_use]
    pub fn new(prefix: Prefix, name: &str, restore: Uuid) -> Self {
        Self { prefix, name: name.to_owned(), restore: restore.into(), ..Self::default() }
    }
}
