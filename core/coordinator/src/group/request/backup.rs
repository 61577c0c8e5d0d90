//! Requests for the backup of offsets in a bucket, and for their restore.

use std::collections::BTreeSet;

use quorate_consensus::ids::{LeaderEpoch, PartitionId};
use uuid::Uuid;

use super::SourceOffset;
use crate::group::ids::GroupId;

/// Reads a page of the shard's offsets. The response follows when they are committed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportOffsets {
    /// [`ExportedOffsets::next`] of the previous page.
    pub from: Option<GroupId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportedOffsets {
    pub offsets: Vec<SourceOffset>,
    /// The offsets that deleted topics had, as far as this coordinator has seen them.
    pub of_deleted_topics: Vec<SourceOffset>,
    /// The share-partitions, with their start offsets if the share coordinators have yet to store them.
    pub shares: Vec<(GroupId, PartitionId, Option<i64>)>,
    /// `None` on the last page.
    pub next: Option<GroupId>,
}

/// Stores offsets of the restored topics that wait for them, lowered to the restored ends.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreOffsets {
    /// The shard's leader epoch in which its backup was read. In another one, the request gets NOT_COORDINATOR.
    pub leader_epoch: LeaderEpoch,
    pub offsets: Vec<SourceOffset>,
}

/// Ends the wait of restored topics: the shard's backup lists their restores as imported.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfirmRestores {
    pub restores: BTreeSet<Uuid>,
}

impl ExportOffsets {
    #[must_use]
    pub fn new(from: Option<GroupId>) -> Self {
        Self { from }
    }
}

impl RestoreOffsets {
    #[must_use]
    pub fn new(leader_epoch: LeaderEpoch, offsets: Vec<SourceOffset>) -> Self {
        Self { leader_epoch, offsets }
    }
}

impl ConfirmRestores {
    #[must_use]
    pub fn new(restores: BTreeSet<Uuid>) -> Self {
        Self { restores }
    }
}
