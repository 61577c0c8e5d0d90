//! The delivery state of share-partitions (KIP-932), as partition leaders and share coordinators exchange it.

use std::sync::Arc;

use quorate_consensus::ids::{LeaderEpoch, PartitionId};

/// The start offset of a share-partition that `share.auto.offset.reset` has not resolved yet.
pub const UNRESOLVED_OFFSET: i64 = -1;

/// The number of ranges above the start offset at which a leader acquires no further offsets.
pub const RANGES_MAX: usize = 10_000;

/// One partition as one share group sees it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct SharePartitionId {
    pub group: Arc<str>,
    pub partition: PartitionId,
}

impl SharePartitionId {
    #[must_use]
    pub fn new(group: Arc<str>, partition: PartitionId) -> Self {
        Self { group, partition }
    }
}

/// The stored state of a record, with Kafka's numbers. Locks are not stored, so an acquired record is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
#[non_exhaustive]
pub enum DeliveryState {
    Available = 0,
    Acknowledged = 2,
    /// Waits for its dead letter.
    Archiving = 3,
    Archived = 4,
}

impl DeliveryState {
    /// Returns `None` for the number of another state.
    #[must_use]
    pub fn find(number: i8) -> Option<Self> {
        let states = [Self::Available, Self::Acknowledged, Self::Archiving, Self::Archived];
        states.into_iter().find(|state| *state as i8 == number)
    }

    /// Returns whether the state is final.
    #[must_use]
    pub fn is_complete(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// Consecutive offsets with the same state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateBatch {
    pub first_offset: i64,
    /// Inclusive.
    pub last_offset: i64,
    pub state: DeliveryState,
    pub delivery_count: i16,
}

impl StateBatch {
    #[must_use]
    pub fn new(first_offset: i64, last_offset: i64, state: DeliveryState, delivery_count: i16) -> Self {
        Self { first_offset, last_offset, state, delivery_count }
    }
}

/// The state that a leader reads.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredState {
    pub state_epoch: i32,
    /// All records below it are complete. May be [`UNRESOLVED_OFFSET`].
    pub start_offset: i64,
    /// Sorted and disjoint. Offsets in no batch are available, and have not been delivered.
    pub batches: Vec<StateBatch>,
    /// The leader epoch of the last write; `None` after an initialization. Unlike the epoch that fences leaders, a read does not
    /// raise it. The state is void from the offset at which this epoch ends in the leader's log: an unclean election has
    /// replaced the records there.
    pub written_epoch: Option<LeaderEpoch>,
}

impl StoredState {
    #[must_use]
    pub fn new(
        state_epoch: i32,
        start_offset: i64,
        batches: Vec<StateBatch>,
        written_epoch: Option<LeaderEpoch>,
    ) -> Self {
        Self { state_epoch, start_offset, batches, written_epoch }
    }
}

/// A write of a leader. The coordinator merges it into the stored state, so it may be repeated or overtaken.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateUpdate {
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    pub start_offset: i64,
    /// The number of complete offsets from the start offset on; -1 if it is unknown.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
    /// The update replaces the state, and may lower its start offset. Only the first write of a leader epoch does so: a
    /// repetition is merged, because it may arrive after later writes.
    pub replaces: bool,
}

impl StateUpdate {
    /// Returns an update that is merged.
    #[must_use]
    pub fn new(
        state_epoch: i32,
        leader_epoch: LeaderEpoch,
        start_offset: i64,
        delivery_complete_count: i32,
        batches: Vec<StateBatch>,
    ) -> Self {
        Self { state_epoch, leader_epoch, start_offset, delivery_complete_count, batches, replaces: false }
    }
}

/// A state without its batches. Reading it fences no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateSummary {
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// May be [`UNRESOLVED_OFFSET`].
    pub start_offset: i64,
    /// As [`StateUpdate::delivery_complete_count`].
    pub delivery_complete_count: i32,
    /// As [`StoredState::written_epoch`].
    pub written_epoch: Option<LeaderEpoch>,
}

impl StateSummary {
    #[must_use]
    pub fn new(
        state_epoch: i32,
        leader_epoch: LeaderEpoch,
        start_offset: i64,
        delivery_complete_count: i32,
        written_epoch: Option<LeaderEpoch>,
    ) -> Self {
        Self { state_epoch, leader_epoch, start_offset, delivery_complete_count, written_epoch }
    }
}
