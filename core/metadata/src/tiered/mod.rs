//! The state of tiered storage in the image: the claim of the bucket, and the life of each topic's prefix.
//!
//! ```text
//!   tiered ──deleted, or switched off──► retired ──scheduled──► being removed ──► gone
//!      ▲──restored or adopted (if deleted)──┘
//! ```
//! Segments are not in the image: each partition has a manifest in the bucket.

pub mod cluster_restore;
pub(crate) mod command;
mod configs;
pub mod ownership;
#[cfg(test)]
mod tiered_test;

use std::sync::Arc;

use imbl::OrdMap;
use quorate_consensus::ids::{LeaderEpoch, Offset, TopicId};
use uuid::Uuid;

pub use self::{
    command::{Prefix, RestoreTopic, TieredAction},
    configs::{broker_conflict, is_backed_up, is_configured, is_requested, topic_conflict},
};
use super::image::Configs;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TieredMetadata {
    /// `None` until a controller with a bucket has been active.
    pub bucket: Option<BucketClaim>,
    /// The existing topics that are or have been tiered.
    pub topics: OrdMap<TopicId, TieredTopic>,
    /// The prefixes that no topic uses any more, by topic and tiered epoch, until their objects are deleted.
    pub retired: OrdMap<(TopicId, u32), Arc<RetiredPrefix>>,
    /// The restored topics whose offsets some group coordinators have yet to import.
    pub restores: OrdMap<TopicId, PendingRestore>,
}

/// Identifies the bucket of the cluster. The object `cluster` has the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BucketClaim {
    pub id: Uuid,
    /// The object was written, so a bucket without it is another one.
    pub is_confirmed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TieredTopic {
    /// From 1. It rises when tiering is enabled again, so that the topic gets a new prefix.
    pub epoch: u32,
    pub is_enabled: bool,
}

/// The objects of a topic that was deleted, or has stopped being tiered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RetiredPrefix {
    /// The name of the topic.
    pub name: Arc<str>,
    /// The properties that a restore needs; `None` if the topic has only stopped being tiered.
    pub deleted: Option<DeletedTopic>,
    /// The time at which a controller has first seen the retirement, in ms since the Unix epoch.
    pub since_ms: Option<i64>,
    /// Objects may be missing from now on.
    pub is_removing: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletedTopic {
    pub configs: Arc<Configs>,
    pub partitions: u32,
    pub replication_factor: u32,
    /// The highest leader epoch or partition epoch.
    pub epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingRestore {
    /// The topics of one restore share it.
    pub id: Uuid,
    /// The end offset of each partition at the restore; 0 for the missing ones.
    pub ends: Vec<Offset>,
}

impl TieredMetadata {
    /// Returns the tiered epoch of a topic; `None` unless it is tiered.
    #[must_use]
    pub fn epoch(&self, topic: TopicId) -> Option<u32> {
        self.topics.get(&topic).filter(|topic| topic.is_enabled).map(|topic| topic.epoch)
    }

    /// Returns the highest tiered epoch that a topic has had; 0 if it has had none.
    #[must_use]
    pub fn last_epoch(&self, topic: TopicId) -> u32 {
        // An adopted topic has lost its entry.
        let retired = self.retired.range((topic, 0)..=(topic, u32::MAX)).map(|((_, epoch), _)| *epoch);
        retired.chain(self.topics.get(&topic).map(|topic| topic.epoch)).max().unwrap_or(0)
    }

    /// Iterates over the tiered topics with their tiered epochs.
    pub fn enabled(&self) -> impl Iterator<Item = (TopicId, u32)> {
        self.topics.iter().filter(|(_, topic)| topic.is_enabled).map(|(id, topic)| (*id, topic.epoch))
    }

    /// Returns whether the bucket may have objects of topics.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        !self.retired.is_empty() || self.enabled().next().is_some()
    }

    /// Returns whether the cluster depends on the bucket that it has claimed, so that no other claim may replace that.
    #[must_use]
    pub fn is_bound(&self) -> bool {
        self.bucket.is_some_and(|claim| claim.is_confirmed) && self.is_in_use()
    }

    /// Returns whether a prefix is that of a tiered topic, or retired.
    #[must_use]
    pub fn has_prefix(&self, topic: TopicId, epoch: u32) -> bool {
        self.epoch(topic) == Some(epoch) || self.retired.contains_key(&(topic, epoch))
    }

    /// Returns whether the bucket may have objects of a topic.
    #[must_use]
    pub fn has_objects(&self, topic: TopicId) -> bool {
        self.epoch(topic).is_some() || self.retired.range((topic, 0)..=(topic, u32::MAX)).next().is_some()
    }

    /// Returns whether a deleted topic can be restored.
    #[must_use]
    pub fn is_restorable(&self, topic: TopicId) -> bool {
        self.last_restorable(topic).is_some()
    }

    /// Returns the tiered epoch and the properties of a deleted topic that can be restored.
    pub(crate) fn last_restorable(&self, topic: TopicId) -> Option<(u32, &DeletedTopic)> {
        let mut prefixes = self.retired.range((topic, 0)..=(topic, u32::MAX)).rev();
        let ((_, epoch), prefix) = prefixes.find(|(_, prefix)| prefix.is_restorable())?;
        Some((*epoch, prefix.deleted.as_ref()?))
    }
}

impl RetiredPrefix {
    #[must_use]
    pub fn is_restorable(&self) -> bool {
        self.deleted.is_some() && !self.is_removing
    }
}

impl PendingRestore {
    #[must_use]
    pub fn new(id: Uuid, ends: Vec<Offset>) -> Self {
        Self { id, ends }
    }
}
