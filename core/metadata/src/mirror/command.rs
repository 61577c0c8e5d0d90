//! The entries that change mirrors. Field numbers are persisted and never reused.

use prost::{Message, Oneof};
use quorate_consensus::ids::TopicId;

use super::{
    CopiedConfigs, MirrorSpec, Notice,
    action::{Remove, Resume, SetFences, SetReturns, SetState, TopicNames, UpdateTopics},
    events::PartitionEvents,
};
use crate::{
    command::{Assignment, Command, ConfigChange, CreatePartitions, CreateTopic, Id},
    security::{AclList, AlterQuotas},
};

/// See [`Command::AlterMirror`].
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct AlterMirror {
    /// Empty for events, which may belong to several mirrors.
    #[prost(string, tag = "1")]
    pub mirror: String,
    /// The cluster that was read for the change; empty if none was. The command is rejected if the mirror has another one.
    #[prost(string, tag = "2")]
    pub source_cluster: String,
    #[prost(oneof = "MirrorChange", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 16, 17")]
    pub change: Option<MirrorChange>,
    /// The controller's time.
    #[prost(int64, tag = "15")]
    pub now_ms: i64,
}

#[derive(Clone, PartialEq, Eq, Oneof)]
#[non_exhaustive]
pub enum MirrorChange {
    #[prost(message, tag = "3")]
    Put(Put),
    #[prost(message, tag = "4")]
    CreateCopy(CreateCopy),
    #[prost(message, tag = "5")]
    UpdateCopy(UpdateCopy),
    #[prost(message, tag = "6")]
    Follow(Follow),
    #[prost(message, tag = "7")]
    SetState(SetState),
    #[prost(message, tag = "8")]
    SetFences(SetFences),
    #[prost(message, tag = "9")]
    Resume(Resume),
    #[prost(message, tag = "10")]
    Remove(Remove),
    #[prost(message, tag = "11")]
    Events(PartitionEvents),
    #[prost(message, tag = "12")]
    SetNotices(SetNotices),
    #[prost(message, tag = "13")]
    CopyAccess(CopyAccess),
    #[prost(message, tag = "14")]
    SetReturns(SetReturns),
    #[prost(message, tag = "16")]
    ForgetLeftovers(TopicNames),
    #[prost(message, tag = "17")]
    UpdateTopics(UpdateTopics),
}

/// Creates a mirror, or replaces its spec.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Put {
    #[prost(message, required, tag = "1")]
    pub(crate) spec: MirrorSpec,
    /// A new mirror skips as many times 2⁴⁰ producer ids.
    #[prost(uint32, tag = "2")]
    pub(crate) producer_id_gaps: u32,
}

/// A topic of the source, as the controller has read it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Original {
    #[prost(message, optional, tag = "1")]
    pub(crate) id: Option<Id>,
    /// The leader epochs of its partitions, in order of their index.
    #[prost(int32, repeated, tag = "2")]
    pub(crate) leader_epochs: Vec<i32>,
    /// Replaces the record of the copy.
    #[prost(message, optional, tag = "3")]
    pub(crate) configs: Option<CopiedConfigs>,
}

/// Creates a mirroring topic.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CreateCopy {
    #[prost(message, required, tag = "1")]
    pub(crate) topic: CreateTopic,
    #[prost(message, required, tag = "2")]
    pub(crate) original: Original,
    /// The halted copy that has the name.
    #[prost(message, optional, tag = "3")]
    pub(crate) replaces: Option<Id>,
}

/// Adds partitions to a mirroring or stopped topic, and changes its configs.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UpdateCopy {
    /// It may have no partitions.
    #[prost(message, required, tag = "1")]
    pub(crate) added: CreatePartitions,
    #[prost(message, required, tag = "2")]
    pub(crate) original: Original,
    #[prost(message, repeated, tag = "3")]
    pub(crate) configs: Vec<ConfigChange>,
}

/// Makes an existing topic a mirroring one.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Follow {
    #[prost(message, required, tag = "1")]
    pub(crate) topic: Id,
    #[prost(message, required, tag = "2")]
    pub(crate) original: Original,
}

/// Replaces the notices.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SetNotices {
    #[prost(message, repeated, tag = "1")]
    pub(crate) notices: Vec<Notice>,
}

/// Changes copied ACLs and quotas. Those of this cluster's own administrators stay as they are.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CopyAccess {
    /// [`Mirror::fence_changes`](super::Mirror::fence_changes) before the source was read. With another number the command is
    /// rejected, because the source's ACLs may have included a fence that is not recorded.
    #[prost(uint64, tag = "1")]
    pub(crate) fence_changes: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) created: AclList,
    #[prost(message, required, tag = "3")]
    pub(crate) deleted: AclList,
    #[prost(message, repeated, tag = "4")]
    pub(crate) quotas: Vec<AlterQuotas>,
}

impl Original {
    #[must_use]
    pub fn new(id: Option<Id>, leader_epochs: Vec<i32>) -> Self {
        Self { id, leader_epochs, configs: None }
    }

    #[must_use]
    pub fn with_configs(self, configs: Option<CopiedConfigs>) -> Self {
        Self { configs, ..self }
    }
}

impl MirrorChange {
    #[must_use]
    pub fn put(spec: MirrorSpec, producer_id_gaps: u32) -> Self {
        Self::Put(Put { spec, producer_id_gaps })
    }

    #[must_use]
    pub fn create(topic: CreateTopic, original: Original, replaces: Option<TopicId>) -> Self {
        Self::CreateCopy(CreateCopy { topic, original, replaces: replaces.map(|id| id.0.into()) })
    }

    /// `first` is the number of partitions that the topic has.
    #[must_use]
    pub fn update(
        (topic, first): (TopicId, i32),
        partitions: Vec<Assignment>,
        original: Original,
        configs: Vec<ConfigChange>,
    ) -> Self {
        let added = CreatePartitions { topic: Some(topic.0.into()), first, partitions };
        Self::UpdateCopy(UpdateCopy { added, original, configs })
    }

    #[must_use]
    pub fn follow(topic: TopicId, original: Original) -> Self {
        Self::Follow(Follow { topic: topic.0.into(), original })
    }

    #[must_use]
    pub fn notices(notices: Vec<Notice>) -> Self {
        Self::SetNotices(SetNotices { notices })
    }

    #[must_use]
    pub fn access(fence_changes: u64, created: AclList, deleted: AclList, quotas: Vec<AlterQuotas>) -> Self {
        Self::CopyAccess(CopyAccess { fence_changes, created, deleted, quotas })
    }

    /// See the fields of [`AlterMirror`].
    #[must_use]
    pub fn command(self, mirror: &str, source_cluster: &str, now_ms: i64) -> Command {
        let (mirror, source_cluster) = (mirror.to_owned(), source_cluster.to_owned());
        Command::AlterMirror(AlterMirror { mirror, source_cluster, change: Some(self), now_ms })
    }
}
