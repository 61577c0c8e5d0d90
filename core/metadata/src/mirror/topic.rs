//! The state of a mirrored topic. Field numbers are persisted and never reused.

use std::collections::BTreeMap;

use prost::{Enumeration, Message};
use quorate_consensus::ids::{LeaderEpoch, ProducerId};

use super::CopiedConfigs;
use crate::command::Id;

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct MirroredTopic {
    /// Empty after the mirror was deleted: the replicas still need the [`Promotion`].
    #[prost(string, tag = "1")]
    pub mirror: String,
    /// The topic's id in the source; absent if it has none.
    #[prost(message, optional, tag = "2")]
    pub source_id: Option<Id>,
    #[prost(enumeration = "MirrorState", tag = "3")]
    pub state: i32,
    /// The controller's time when the topic began to follow the source.
    #[prost(int64, tag = "4")]
    pub since_ms: i64,
    /// Recorded before the ACLs are created in the source, and until they are deleted.
    #[prost(message, optional, tag = "5")]
    pub fence: Option<Fence>,
    /// The ids of earlier copies that a resync has replaced. Their logs are kept as strays.
    #[prost(message, repeated, tag = "6")]
    pub replaced: Vec<Id>,
    /// By index, without those that have the default.
    #[prost(btree_map = "int32, message", tag = "7")]
    pub partitions: BTreeMap<i32, MirroredPartition>,
    /// In a copy, a complete one shows that the resync after the return is unfinished.
    #[prost(message, optional, tag = "8")]
    pub return_record: Option<ReturnRecord>,
    /// The logs may have had records at `since_ms`, because the topic existed before.
    #[prost(bool, tag = "14")]
    pub had_records: bool,
    /// The controller's time of the last promotion. The retention of imported offsets begins then.
    #[prost(int64, tag = "15")]
    pub promoted_ms: i64,
    /// The index of the entry with which the topic began to follow the source. Earlier commits of groups are outdated.
    #[prost(uint64, tag = "16")]
    pub since_index: u64,
    /// Absent until they are copied with [`MIRROR_VERSION`](crate::version::MIRROR_VERSION).
    #[prost(message, optional, tag = "17")]
    pub copied_configs: Option<CopiedConfigs>,
    /// An index of [`Mirror::topic_options`](super::Mirror::topic_options). Absent as `copied_configs` is.
    #[prost(uint32, optional, tag = "18")]
    pub options: Option<u32>,
    /// The source's groups at the promotion, by their names. A failover records none.
    #[prost(btree_map = "string, message", tag = "19")]
    pub promoted_groups: BTreeMap<String, PromotedGroup>,
}

/// A group of the source at the promotion of a topic. A return merges the later changes in either cluster against it.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PromotedGroup {
    /// The CRC-32C of its offsets in the topic: the index and the offset of each partition, in order and big-endian.
    #[prost(fixed32, tag = "1")]
    pub offsets_checksum: u32,
    /// The overrides of a share group or a streams group.
    #[prost(btree_map = "string, string", tag = "2")]
    pub configs: BTreeMap<String, String>,
}

impl MirroredTopic {
    /// Returns whether the topic takes partitions and configs from the source's topic with this id.
    #[must_use]
    pub fn follows(&self, source_id: Option<Id>) -> bool {
        matches!(self.state(), MirrorState::Mirroring | MirrorState::Stopped)
            && self.source_id.zip(source_id).is_none_or(|(recorded, found)| recorded == found)
            && !self.may_be_promoted()
    }

    /// Returns whether the source still depends on the records since the promotion, because they may return to it.
    #[must_use]
    pub fn may_return(&self) -> bool {
        let is_complete = self.return_record.as_ref().is_some_and(|record| record.is_complete);
        !self.mirror.is_empty() && !self.state().is_copy() && !is_complete
    }

    /// Returns whether a partition is halted by [`HaltReason::MetadataLost`].
    #[must_use]
    pub fn may_be_promoted(&self) -> bool {
        let mut halts = self.partitions.values().filter_map(|partition| partition.halt.as_ref());
        halts.any(|halt| halt.reason() == HaltReason::MetadataLost)
    }
}

/// Each change of the state raises the leader epochs of the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum MirrorState {
    /// The leaders append the batches of the source, and nothing else.
    Mirroring = 0,
    /// The leaders append nothing.
    Stopped = 1,
    /// The leaders abort the open transactions, and append nothing else.
    FailingOver = 2,
    /// An ordinary topic.
    Promoted = 3,
    /// An ordinary topic whose records a command copies to the source.
    Returning = 4,
    /// The leaders append only the markers of open transactions.
    Returned = 5,
}

impl MirrorState {
    /// Returns whether the log is a copy that has not been promoted.
    #[must_use]
    pub fn is_copy(self) -> bool {
        matches!(self, Self::Mirroring | Self::Stopped | Self::FailingOver)
    }

    /// Returns whether the offsets of the source's groups are imported.
    #[must_use]
    pub fn takes_imports(self) -> bool {
        matches!(self, Self::Mirroring | Self::Stopped)
    }

    #[must_use]
    pub fn is_writable(self) -> bool {
        matches!(self, Self::Promoted | Self::Returning)
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Stopped => "stopped",
            Self::FailingOver => "failing over",
            Self::Promoted => "promoted",
            Self::Returning => "returning",
            Self::Returned => "returned",
        }
    }
}

/// The ACLs that a promotion adds to the topic in the source, for `User:*` from any host. They are never copied.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Fence {
    /// DENY Write; false if the source had it before.
    #[prost(bool, tag = "1")]
    pub denies_write: bool,
    /// ALLOW All, for a topic that was open to all because it had no ACL.
    #[prost(bool, tag = "2")]
    pub allows_all: bool,
}

/// The changes in the source that remain of a topic which has left the mirror.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Leftover {
    #[prost(message, required, tag = "1")]
    pub fence: Fence,
    /// As [`ReturnRecord::saved_configs`].
    #[prost(btree_map = "string, string", tag = "2")]
    pub saved_configs: BTreeMap<String, String>,
}

/// The state of `quorate mirror return` that outlasts an interruption of the command.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct ReturnRecord {
    /// Each run of the command raises it. A run that finds a higher one stops.
    #[prost(int64, tag = "1")]
    pub run: i64,
    /// The source's overrides of the configs that the command has changed; empty for a key that had none.
    #[prost(btree_map = "string, string", tag = "2")]
    pub saved_configs: BTreeMap<String, String>,
    /// The source has all records and offsets, and its applications may have continued.
    #[prost(bool, tag = "3")]
    pub is_complete: bool,
    /// The ends up to which a run has compared or written the source's logs, and then the leader epochs here, as in
    /// [`PromotedGroup::offsets_checksum`].
    #[prost(fixed32, optional, tag = "4")]
    pub ends_checksum: Option<u32>,
    /// A run has found a record of another producer in the source.
    #[prost(bool, tag = "5")]
    pub has_foreign_records: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct MirroredPartition {
    /// Nothing is copied until a resync removes it.
    #[prost(message, optional, tag = "1")]
    pub halt: Option<Halt>,
    /// Set by a resync while the partition is [`recovering`](crate::image::Partition::recovering): its leader keeps the records from
    /// this offset on as a stray, and truncates its log, before it serves.
    #[prost(int64, optional, tag = "2")]
    pub truncate_to: Option<i64>,
    /// Absent for a partition that was added after the promotion.
    #[prost(message, optional, tag = "3")]
    pub promotion: Option<Promotion>,
    /// The last records that the source has deleted before they were copied.
    #[prost(message, optional, tag = "4")]
    pub skipped: Option<OffsetRange>,
    /// The last truncation by a resync. Coordinators lower the offsets that were committed before it.
    #[prost(message, optional, tag = "15")]
    pub truncation: Option<Truncation>,
    /// The leader epoch with which an existing topic began to follow the source. Earlier progress of share groups is outdated.
    #[prost(int32, tag = "16")]
    pub since_epoch: i32,
    /// The leader epochs that began with a truncation by a resync, each with its end. The state of a share group is lowered
    /// only when a leader loads it, which may be several resyncs later.
    #[prost(btree_map = "int32, int64", tag = "17")]
    pub truncated_epochs: BTreeMap<i32, i64>,
}

impl ReturnRecord {
    /// The producer of the returned records: "QUORATE" in ASCII, far above the ids that a cluster allocates.
    pub const PRODUCER: ProducerId = ProducerId(0x5155_4f52_4154_4500);

    /// Returns whether a return has written a batch. The 2³² ids after [`Self::PRODUCER`] are those of its markers.
    #[must_use]
    pub fn is_producer(producer: ProducerId) -> bool {
        (Self::PRODUCER.0..=Self::PRODUCER.0 + (1 << 32)).contains(&producer.0)
    }
}

impl MirroredPartition {
    /// Limits the size of an image.
    const TRUNCATED_EPOCHS_MAX: usize = 8;

    /// Returns the lowest offset at which a resync has truncated the log after `epoch`.
    #[must_use]
    pub fn truncated_since(&self, epoch: LeaderEpoch) -> Option<i64> {
        self.truncated_epochs.iter().filter(|(first, _)| **first > epoch.0).map(|(_, end)| *end).min()
    }

    /// Past the limit, the oldest truncation is merged into the next: a share group then repeats more records.
    pub(crate) fn record_truncation(&mut self, epoch: LeaderEpoch, end: i64) {
        self.truncated_epochs.insert(epoch.0, end);
        if self.truncated_epochs.len() > Self::TRUNCATED_EPOCHS_MAX
            && let Some((_, oldest)) = self.truncated_epochs.pop_first()
            && let Some(next) = self.truncated_epochs.values_mut().next()
        {
            *next = oldest.min(*next);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Truncation {
    #[prost(int64, tag = "1")]
    pub end: i64,
    /// The index of its entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Promotion {
    /// The first leader epoch of this cluster's producers. A log that reaches it drops the states of the source's producers.
    #[prost(int32, tag = "1")]
    pub leader_epoch: i32,
    /// The log end offset at the promotion.
    #[prost(int64, tag = "2")]
    pub end: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct OffsetRange {
    #[prost(int64, tag = "1")]
    pub start: i64,
    /// Exclusive.
    #[prost(int64, tag = "2")]
    pub end: i64,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Halt {
    #[prost(enumeration = "HaltReason", tag = "1")]
    pub reason: i32,
    /// The observation with its offsets, epochs or ids, in at most [`Halt::TEXT_BYTES_MAX`].
    #[prost(string, tag = "2")]
    pub text: String,
    /// The end of the history that both logs share, if they have diverged after it.
    #[prost(int64, optional, tag = "3")]
    pub common_end: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum HaltReason {
    /// The source lacks records of this log, or has others at their offsets. Without a common end, the topic is copied again.
    Diverged = 0,
    /// Another cluster responds at the source's address.
    OtherCluster = 1,
    /// The source has another topic with this name.
    TopicRecreated = 2,
    TopicDeleted = 3,
    /// A batch has message format 0 or 1.
    OldFormat = 4,
    Damaged = 5,
    Oversized = 6,
    /// The source may have removed tombstones or markers before they were copied.
    MissedTombstones = 7,
    /// This cluster has lost metadata, in which the topic may have been promoted. A resync resumes it without a truncation.
    MetadataLost = 8,
    /// The source's topic is a copy of this one.
    Circular = 9,
}

impl Halt {
    pub const TEXT_BYTES_MAX: usize = 400;

    /// Cuts `text` to its limit.
    #[must_use]
    pub fn new(reason: HaltReason, text: impl Into<String>, common_end: Option<i64>) -> Self {
        let mut text: String = text.into();
        text.truncate(text.floor_char_boundary(Self::TEXT_BYTES_MAX));
        Self { reason: reason.into(), text, common_end }
    }

    pub(crate) fn after_loss() -> Self {
        let text = "metadata of this cluster was lost, in which the topic may have been promoted: if it was, run \
                    'quorate mirror failover' to make it writable again, otherwise 'quorate mirror resync'";
        Self::new(HaltReason::MetadataLost, text, None)
    }
}

impl Fence {
    #[must_use]
    pub fn new(denies_write: bool, allows_all: bool) -> Self {
        Self { denies_write, allows_all }
    }
}

impl OffsetRange {
    #[must_use]
    pub fn new(start: i64, end: i64) -> Self {
        Self { start, end }
    }
}
