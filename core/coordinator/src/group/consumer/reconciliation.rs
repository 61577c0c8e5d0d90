//! Moves a member from its current assignment to its target assignment.
//!
//! ```text
//!             partitions to revoke                     other members still have partitions
//!   Stable ─────────────────────► UnrevokedPartitions ─────────────► UnreleasedPartitions
//!     ▲                                 │ revoked                            │ released
//!     └─────────────────────────────────┴────────────────────────────────────┘
//! ```
//! The member epoch rises to that of the target assignment when the member has revoked everything that it must give up.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{PartitionId, TopicId};

use crate::group::record::{ConsumerGroupCurrentMemberAssignment, MemberState};

/// The assignment that a member moves to.
pub(super) struct Target<'a> {
    pub epoch: i32,
    pub partitions: &'a BTreeSet<PartitionId>,
    /// The topics that the member subscribes to now. The target assignment may be older than the subscription.
    pub subscribed: &'a BTreeSet<TopicId>,
    /// Returns whether another member has a partition, or has not revoked it yet.
    pub is_held_by_other: &'a dyn Fn(PartitionId) -> bool,
}

type Epochs = BTreeMap<PartitionId, i32>;

impl ConsumerGroupCurrentMemberAssignment {
    /// Returns the next assignment of the member. `owned` are the partitions that the client reports; `None` if they have not
    /// changed since its last report, which proves no revocation.
    pub(super) fn reconcile(&self, target: &Target<'_>, owned: Option<&BTreeSet<PartitionId>>) -> Self {
        let still_owns = |partitions: &Epochs| match owned {
            None => !partitions.is_empty(),
            Some(owned) => partitions.keys().any(|partition| owned.contains(partition)),
        };
        let is_subscribed = |partition: &PartitionId| target.subscribed.contains(&partition.topic);
        if self.state == MemberState::UnrevokedPartitions && still_owns(&self.pending_revocation) {
            let (assigned, revoked) = split(&self.assigned, is_subscribed);
            let pending_revocation = self.pending_revocation.clone().into_iter().chain(revoked).collect();
            return Self { assigned, pending_revocation, ..*self };
        }
        let is_target =
            |partition: &PartitionId| is_subscribed(partition) && target.partitions.contains(partition);
        let (mut assigned, revoked) = split(&self.assigned, is_target);
        if still_owns(&revoked) {
            let state = MemberState::UnrevokedPartitions;
            return Self { state, assigned, pending_revocation: revoked, ..*self };
        }
        let mut state = MemberState::Stable;
        for partition in target.partitions.iter().filter(|partition| is_subscribed(partition)) {
            if assigned.contains_key(partition) {
                continue;
            }
            if (target.is_held_by_other)(*partition) {
                state = MemberState::UnreleasedPartitions;
            } else {
                assigned.insert(*partition, target.epoch);
            }
        }
        let previous_epoch = if self.epoch == target.epoch { self.previous_epoch } else { self.epoch };
        Self { epoch: target.epoch, previous_epoch, state, assigned, pending_revocation: Epochs::new() }
    }

    /// Checks the epoch of a member's request. After a lost response the client still has the previous epoch, and no
    /// partition that the present one has not.
    pub(super) fn is_epoch_valid(&self, epoch: i32, owned: Option<&BTreeSet<PartitionId>>) -> bool {
        let is_subset =
            || owned.is_some_and(|owned| owned.iter().all(|partition| self.assigned.contains_key(partition)));
        epoch == self.epoch || (epoch == self.previous_epoch && is_subset())
    }

    /// Returns whether a client with this member epoch may commit offsets of a partition. The epoch can be older than the
    /// member's, if the partition was assigned by then (KIP-1251).
    pub(super) fn may_commit(&self, partition: PartitionId, epoch: i32) -> bool {
        let assigned = self.assigned.get(&partition).or_else(|| self.pending_revocation.get(&partition));
        epoch == self.epoch || (epoch < self.epoch && assigned.is_some_and(|assigned| *assigned <= epoch))
    }
}

/// Splits partitions by a condition.
fn split(partitions: &Epochs, is_kept: impl Fn(&PartitionId) -> bool) -> (Epochs, Epochs) {
    partitions.iter().partition(|(partition, _)| is_kept(partition))
}
