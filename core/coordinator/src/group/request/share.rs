//! Requests about share groups (KIP-932).

use std::{collections::BTreeSet, sync::Arc};

use quorate_consensus::ids::{LeaderEpoch, PartitionId, TopicId};

use crate::group::ids::{GroupId, MemberId};

/// The number of topics beyond which a share group refuses subscriptions and resets with INVALID_REQUEST. One record lists
/// them all, and must fit into a batch.
pub const SHARE_TOPICS_MAX: usize = 1000;

/// The same for partitions.
pub const SHARE_PARTITIONS_MAX: usize = 20_000;

/// A member of a share group joins, gets its assignment or leaves. Fields with `None` have not changed since its last request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareGroupHeartbeat {
    pub group: GroupId,
    pub member: MemberId,
    /// The member epoch: 0 to join, -1 to leave.
    pub epoch: i32,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rack: Option<Arc<str>>,
    pub topics: Option<BTreeSet<Arc<str>>>,
}

impl ShareGroupHeartbeat {
    #[must_use]
    pub fn new(group: GroupId, member: MemberId, epoch: i32) -> Self {
        Self { group, member, epoch, ..Self::default() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribeShareGroup {
    pub group: GroupId,
}

impl DescribeShareGroup {
    #[must_use]
    pub fn new(group: GroupId) -> Self {
        Self { group }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedShareGroup {
    /// Kafka's name of the state.
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<DescribedShareMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedShareMember {
    pub member: MemberId,
    pub rack: Option<Arc<str>>,
    pub epoch: i32,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: Vec<Arc<str>>,
    pub assigned: BTreeSet<PartitionId>,
}

/// Lists the partitions for which a share group has a state; none for an unknown group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListSharePartitions {
    pub group: GroupId,
}

impl ListSharePartitions {
    #[must_use]
    pub fn new(group: GroupId) -> Self {
        Self { group }
    }
}

/// Replaces the states of share-partitions, and creates a missing group. The response follows when the states are stored, and
/// has an error code for each. After a retriable error, the reset may still take effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AlterShareOffsets {
    pub group: GroupId,
    pub start_offsets: Vec<(PartitionId, i64)>,
    pub is_import: bool,
    /// Set for a restore, as [`RestoreOffsets::leader_epoch`](super::RestoreOffsets::leader_epoch).
    pub restore_epoch: Option<LeaderEpoch>,
}

impl AlterShareOffsets {
    /// Returns the reset of an empty group.
    #[must_use]
    pub fn new(group: GroupId, start_offsets: Vec<(PartitionId, i64)>) -> Self {
        Self { group, start_offsets, is_import: false, restore_epoch: None }
    }

    /// Returns the import of a mirror. The group may have members, because its topics may move one after another. A partition
    /// gets NON_EMPTY_GROUP if a member subscribes to its topic, and POLICY_VIOLATION if the topic takes no imports.
    #[must_use]
    pub fn import(group: GroupId, start_offsets: Vec<(PartitionId, i64)>) -> Self {
        Self { group, start_offsets, is_import: true, restore_epoch: None }
    }

    /// Returns the import from a backup. The group may have members, because no restored topic is assigned yet. The response has
    /// codes only for the topics that wait for their offsets.
    #[must_use]
    pub fn restore(
        group: GroupId,
        start_offsets: Vec<(PartitionId, i64)>,
        leader_epoch: LeaderEpoch,
    ) -> Self {
        Self { group, start_offsets, is_import: true, restore_epoch: Some(leader_epoch) }
    }
}

/// Deletes the states that an empty share group has for topics. The response has an error code for each:
/// UNKNOWN_TOPIC_OR_PARTITION if there is no state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeleteShareOffsets {
    pub group: GroupId,
    pub topics: Vec<TopicId>,
}

impl DeleteShareOffsets {
    #[must_use]
    pub fn new(group: GroupId, topics: Vec<TopicId>) -> Self {
        Self { group, topics }
    }
}
