//! Mirrors: copies of the topics of another cluster, the source, with the same offsets.
//!
//! ```text
//!   Mirroring ⇄ Stopped ─► Promoted ─► Returning ⇄ Returned
//!       └─► FailingOver ─────┘
//! ```
//! A mirror has the name of its source, which is a file on each node. The metadata has no address and no login.

pub mod action;
pub mod command;
mod configs;
mod describe;
mod error;
pub mod events;
pub mod report;
mod spec;
mod topic;
mod wave;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub use configs::{CopiedConfigs, is_local_config};
pub use error::MirrorError;
use imbl::{OrdMap, OrdSet};
use prost::{Enumeration, Message};
use quorate_consensus::ids::{PartitionId, TopicId};
pub use spec::{MirrorSpec, check_name, matches_any};
pub use topic::{
    Fence, Halt, HaltReason, Leftover, MirrorState, MirroredPartition, MirroredTopic, OffsetRange,
    PromotedGroup, Promotion, ReturnRecord, Truncation,
};
pub use wave::{TopicOptions, Wave};

use crate::{
    image::{Image, Topic},
    security::{Acl, QuotaEntity, Quotas},
};

/// The distance of a mirrored partition's leader epoch from the source's, so that no epoch has writers in both clusters.
pub const EPOCH_DISTANCE: i32 = 1 << 16;
/// A batch that is closer to the leader epoch is not appended until an entry has restored [`EPOCH_DISTANCE`].
pub const EPOCH_DISTANCE_MIN: i32 = 1 << 15;
/// A source must not exhaust the leader epochs of a partition: no broker of it could be fenced any more.
const SOURCE_EPOCH_MAX: i32 = 1 << 30;

/// The mirrors of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorMetadata {
    /// Mirrors by the name of their source.
    pub mirrors: OrdMap<Arc<str>, Arc<Mirror>>,
    /// Topics that belong to a mirror, or were promoted in one that is deleted.
    pub topics: OrdMap<TopicId, Arc<MirroredTopic>>,
    /// Brokers assign no producer id below this one, which the creation of a mirror raises: producers that move here keep the
    /// ids of their source.
    pub producer_id_min: i64,
    /// The topic ids of sources that copies have taken. None is taken again: a stopped broker, a coordinator or the bucket may have
    /// data of the deleted topic.
    pub taken_ids: OrdSet<TopicId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mirror {
    pub spec: MirrorSpec,
    /// The cluster id of the source when the mirror was created.
    pub source_cluster: String,
    /// The result of the controller's last comparison with the source, sorted.
    pub notices: Vec<Notice>,
    /// The number of times that a fence was recorded or removed.
    pub fence_changes: u64,
    /// The ACLs that the mirror has created, and may delete.
    pub acls: OrdSet<Acl>,
    /// Those that it had at its last promotion. Applications that have moved may depend on them.
    pub promoted_acls: OrdSet<Acl>,
    /// The quotas that the mirror has set. It may change those that still have these values.
    pub quotas: OrdMap<QuotaEntity, Quotas>,
    /// By the name of the topic.
    pub leftovers: OrdMap<String, Leftover>,
    /// The distinct options of its topics, which may have long lists of groups. Some may be unused.
    pub topic_options: Vec<TopicOptions>,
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
    /// The conflict is with a topic that this cluster has promoted.
    #[prost(bool, tag = "4")]
    pub was_promoted: bool,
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

/// Returns the leader epoch of a copy whose source has the epoch `source`.
///
/// # Errors
/// [`MirrorError::SourceEpoch`].
pub fn epoch_above(source: i32) -> Result<i32, MirrorError> {
    if source > SOURCE_EPOCH_MAX {
        Err(MirrorError::SourceEpoch(source))
    } else {
        Ok(source.max(0) + EPOCH_DISTANCE)
    }
}

impl Notice {
    /// With these limits, the notices of a mirror fit into an entry of 1 MiB.
    const PER_KIND_MAX: usize = 200;
    const TOPIC_BYTES_MAX: usize = 255;
    const TEXT_BYTES_MAX: usize = 600;

    /// Sorts notices, and cuts their texts and their number to the limits.
    #[must_use]
    pub fn limited(mut notices: Vec<Self>) -> Vec<Self> {
        notices.retain(|notice| NoticeKind::try_from(notice.kind).is_ok());
        for Self { topic, text, .. } in &mut notices {
            topic.truncate(topic.floor_char_boundary(Self::TOPIC_BYTES_MAX));
            text.truncate(text.floor_char_boundary(Self::TEXT_BYTES_MAX));
        }
        notices.sort_unstable();
        notices.dedup();
        let kinds = notices.chunk_by(|left, right| left.kind == right.kind);
        kinds.flat_map(|of_kind| of_kind.iter().take(Self::PER_KIND_MAX)).cloned().collect()
    }

    #[must_use]
    pub fn new(kind: NoticeKind, topic: &str, text: impl Into<String>) -> Self {
        Self { kind: kind.into(), topic: topic.to_owned(), text: text.into(), was_promoted: false }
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

    /// Returns whether a mirror copies a topic of this name if its source has one.
    #[must_use]
    pub fn selects_topic(&self, name: &str) -> bool {
        self.mirrors.values().any(|mirror| mirror.spec.selects_topic(name))
    }

    /// As [`Image::imports`], by the mirror's options for new copies instead of those of the topic.
    #[must_use]
    pub fn imports(&self, topic: TopicId, group: &str) -> bool {
        let importing = self.topics.get(&topic).filter(|mirrored| mirrored.state().takes_imports());
        let mirror = importing.and_then(|mirrored| self.mirrors.get(mirrored.mirror.as_str()));
        mirror.is_some_and(|mirror| mirror.spec.selects_group(group))
    }

    /// Checks that a client may delete the topic.
    ///
    /// # Errors
    /// [`MirrorError::IsCopy`].
    pub fn check_deletion(&self, topic: &Topic) -> Result<(), MirrorError> {
        match self.topics.get(&topic.id).filter(|mirrored| mirrored.state().is_copy()) {
            Some(copy) => Err(MirrorError::IsCopy { topic: topic.name.clone(), mirror: copy.mirror.clone() }),
            None => Ok(()),
        }
    }

    /// Checks that a client may add partitions to the topic.
    ///
    /// # Errors
    /// [`MirrorError::IsCopy`], [`MirrorError::IsReturned`].
    pub fn check_new_partitions(&self, topic: &Topic) -> Result<(), MirrorError> {
        match self.topics.get(&topic.id).filter(|mirrored| mirrored.state() == MirrorState::Returned) {
            Some(own) => {
                Err(MirrorError::IsReturned { topic: topic.name.clone(), mirror: own.mirror.clone() })
            }
            None => self.check_deletion(topic),
        }
    }

    pub(crate) fn has_copied(&self, acl: &Acl) -> bool {
        self.mirrors.values().any(|mirror| mirror.acls.contains(acl))
    }
}

impl Image {
    /// Returns the options of a topic that belongs to a mirror.
    #[must_use]
    pub fn mirror_options(&self, id: TopicId) -> Option<Cow<'_, TopicOptions>> {
        let (topic, mirrored) = self.topics.get(&id).zip(self.mirrors.topics.get(&id))?;
        Some(self.mirrors.mirrors.get(mirrored.mirror.as_str())?.options(&topic.name, mirrored))
    }

    /// Returns whether a mirror imports the offsets that `group` has in `topic` in its source.
    #[must_use]
    pub fn imports(&self, topic: TopicId, group: &str) -> bool {
        self.mirrors.state(topic).is_some_and(MirrorState::takes_imports)
            && self.mirror_options(topic).is_some_and(|options| options.selects_group(group))
    }

    /// Returns the patterns of the groups whose offsets a mirror imports for some of its copies.
    #[must_use]
    pub fn imported_groups(&self, mirror: &str) -> Vec<String> {
        let copies = self.mirrors.topics_of(mirror).filter(|(_, topic)| topic.state().takes_imports());
        let distinct = BTreeMap::from_iter(copies.map(|(id, topic)| (topic.options, id)));
        let options = distinct.into_values().filter_map(|id| self.mirror_options(id));
        BTreeSet::from_iter(options.flat_map(|options| options.into_owned().groups)).into_iter().collect()
    }

    /// Returns whether the ACL exists, and no mirror has created it.
    #[must_use]
    pub fn is_local_acl(&self, acl: &Acl) -> bool {
        self.security.acls.contains(acl) && !self.mirrors.has_copied(acl)
    }
}
