//! The changes that an operator requests with AlterMirror. Each has no further effect when it is repeated.

use std::collections::BTreeMap;

use prost::{Message, Oneof};

use super::{CopiedConfigs, Fence, MirrorSpec, MirrorState, PromotedGroup, ReturnRecord, TopicOptions};
use crate::command::{Id, NoOp};

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct MirrorRequest {
    #[prost(string, tag = "1")]
    pub mirror: String,
    #[prost(oneof = "MirrorAction", tags = "2, 3, 4, 5, 6, 7, 8, 9, 16, 17, 18")]
    pub action: Option<MirrorAction>,
}

#[derive(Clone, PartialEq, Eq, Oneof)]
#[non_exhaustive]
pub enum MirrorAction {
    /// Creates the mirror, which needs the source, or replaces its spec, which does not.
    #[prost(message, tag = "2")]
    Put(MirrorSpec),
    /// Compares the topics, partitions, configs, ACLs and quotas with the source now. It fails unless the whole source was read.
    #[prost(message, tag = "3")]
    Refresh(NoOp),
    #[prost(message, tag = "4")]
    SetState(SetState),
    #[prost(message, tag = "5")]
    SetFences(SetFences),
    /// Makes ordinary, promoted or returned topics follow the source's topics of their names. No record is removed: a partition
    /// that has diverged halts.
    #[prost(message, tag = "6")]
    Follow(TopicIds),
    /// Replaces halted topics with empty ones that have new ids. Their logs are kept as strays.
    #[prost(message, tag = "7")]
    Recreate(TopicIds),
    #[prost(message, tag = "8")]
    Resume(Resume),
    #[prost(message, tag = "9")]
    Remove(Remove),
    #[prost(message, tag = "16")]
    SetReturns(SetReturns),
    /// Removes the records of [leftovers](super::Leftover) that were undone in the source.
    #[prost(message, tag = "17")]
    ForgetLeftovers(TopicNames),
    #[prost(message, tag = "18")]
    UpdateTopics(UpdateTopics),
}

/// Replaces the records of topics that are present.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct UpdateTopics {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<TopicUpdate>,
    /// For all of them.
    #[prost(message, optional, tag = "2")]
    pub options: Option<TopicOptions>,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicUpdate {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    #[prost(message, optional, tag = "2")]
    pub copied_configs: Option<CopiedConfigs>,
    #[prost(btree_map = "string, message", tag = "3")]
    pub promoted_groups: BTreeMap<String, PromotedGroup>,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicNames {
    #[prost(string, repeated, tag = "1")]
    pub topics: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicIds {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<Id>,
    /// More users may read them here than in the source.
    #[prost(bool, tag = "2")]
    pub accepts_access: bool,
}

/// Changes all topics or none. An ordinary topic that becomes [`MirrorState::Returning`] joins the mirror.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct SetState {
    #[prost(enumeration = "MirrorState", tag = "1")]
    pub state: i32,
    #[prost(message, repeated, tag = "2")]
    pub topics: Vec<TopicEnds>,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicEnds {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    /// Only for a promotion: all partitions in order, as their leaders have reported them after the stop. It is rejected if a leader
    /// epoch has changed since, or if a partition of a [`MirrorState::Stopped`] topic is halted.
    #[prost(message, repeated, tag = "2")]
    pub partitions: Vec<PartitionEnd>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PartitionEnd {
    #[prost(int32, tag = "1")]
    pub leader_epoch: i32,
    #[prost(int64, tag = "2")]
    pub end: i64,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct SetFences {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<TopicFence>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicFence {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    /// `None` removes the record.
    #[prost(message, optional, tag = "2")]
    pub fence: Option<Fence>,
}

/// Replaces the records of all topics or none. A record of an earlier run is rejected.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct SetReturns {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<TopicReturn>,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicReturn {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    #[prost(message, required, tag = "2")]
    pub record: ReturnRecord,
}

/// Removes the halts of partitions. One whose cause remains halts again.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Resume {
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<ResumedPartition>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct ResumedPartition {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    #[prost(int32, tag = "2")]
    pub index: i32,
    /// Must be the common end of the halt. The partition is truncated there, as after an unclean election.
    #[prost(int64, optional, tag = "3")]
    pub truncate_to: Option<i64>,
}

/// Removes topics from the mirror, and excludes their names. Promoted and returned ones become ordinary topics.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Remove {
    /// None removes all, and the mirror.
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<Id>,
    /// Deletes the topics that are not promoted. Otherwise the request is rejected if there are any.
    #[prost(bool, tag = "2")]
    pub deletes_copies: bool,
}

impl MirrorRequest {
    #[must_use]
    pub fn new(mirror: &str, action: MirrorAction) -> Self {
        Self { mirror: mirror.to_owned(), action: Some(action) }
    }
}

impl UpdateTopics {
    #[must_use]
    pub fn options(topics: impl IntoIterator<Item = Id>, options: TopicOptions) -> Self {
        let topics =
            topics.into_iter().map(|topic| TopicUpdate { topic: Some(topic), ..TopicUpdate::default() });
        Self { topics: topics.collect(), options: Some(options) }
    }

    #[must_use]
    pub fn copied_configs(topics: impl IntoIterator<Item = (Id, CopiedConfigs)>) -> Self {
        let topics = topics.into_iter().map(|(topic, configs)| TopicUpdate {
            topic: Some(topic),
            copied_configs: Some(configs),
            ..TopicUpdate::default()
        });
        Self { topics: topics.collect(), options: None }
    }

    #[must_use]
    pub fn promoted_groups(topics: impl IntoIterator<Item = (Id, BTreeMap<String, PromotedGroup>)>) -> Self {
        let topics = topics.into_iter().map(|(topic, promoted_groups)| TopicUpdate {
            topic: Some(topic),
            promoted_groups,
            copied_configs: None,
        });
        Self { topics: topics.collect(), options: None }
    }
}

impl TopicNames {
    #[must_use]
    pub fn new(topics: Vec<String>) -> Self {
        Self { topics }
    }
}

impl TopicIds {
    #[must_use]
    pub fn new(topics: Vec<Id>) -> Self {
        Self { topics, accepts_access: false }
    }
}

impl SetState {
    #[must_use]
    pub fn new(state: MirrorState, topics: Vec<TopicEnds>) -> Self {
        Self { state: state.into(), topics }
    }
}

impl TopicEnds {
    /// `partitions` has the leader epoch and the end of each.
    #[must_use]
    pub fn new(topic: Id, partitions: impl IntoIterator<Item = (i32, i64)>) -> Self {
        let partitions = partitions.into_iter().map(|(leader_epoch, end)| PartitionEnd { leader_epoch, end });
        Self { topic: Some(topic), partitions: partitions.collect() }
    }
}

impl SetFences {
    #[must_use]
    pub fn new(topics: impl IntoIterator<Item = (Id, Option<Fence>)>) -> Self {
        let topics = topics.into_iter().map(|(topic, fence)| TopicFence { topic: Some(topic), fence });
        Self { topics: topics.collect() }
    }
}

impl SetReturns {
    #[must_use]
    pub fn new(topics: impl IntoIterator<Item = (Id, ReturnRecord)>) -> Self {
        let topics = topics.into_iter().map(|(topic, record)| TopicReturn { topic: Some(topic), record });
        Self { topics: topics.collect() }
    }
}

impl Resume {
    /// `partitions` has the topic, the index and the truncation of each.
    #[must_use]
    pub fn new(partitions: impl IntoIterator<Item = (Id, i32, Option<i64>)>) -> Self {
        let resumed =
            |(topic, index, truncate_to)| ResumedPartition { topic: Some(topic), index, truncate_to };
        Self { partitions: partitions.into_iter().map(resumed).collect() }
    }
}

impl Remove {
    #[must_use]
    pub fn new(topics: Vec<Id>, deletes_copies: bool) -> Self {
        Self { topics, deletes_copies }
    }
}
