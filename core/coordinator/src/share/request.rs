//! Requests to a share coordinator, and their responses, independent of protocol versions.

use quorate_consensus::ids::{LeaderEpoch, Offset};
use quorate_protocol::{
    primitives::STRING_BYTES_MAX,
    share::{SharePartitionId, StateSummary, StateUpdate, StoredState},
};

use super::ranges;

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request {
    Partition(SharePartitionId, Operation),
    /// Reads the offset below which no record is needed. The response waits until the records that replace them are committed.
    ReadPruningOffset,
    ReadMetrics {
        offsets_max: usize,
    },
}

/// A request for one share-partition. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Creates the state, or replaces one with a lower state epoch.
    Initialize {
        state_epoch: i32,
        start_offset: i64,
    },
    /// Fences the leaders of lower epochs.
    Read {
        leader_epoch: LeaderEpoch,
    },
    Write {
        update: StateUpdate,
        /// The write is fenced unless its leader has read this state. A group that is deleted and created again repeats its state
        /// epochs, so they do not fence a leader's copy of the old state. Kafka has no such check.
        requires_read: bool,
    },
    Summarize,
    Delete,
    /// Makes an initialization or a deletion, unless the state may have been created or deleted since the log ended at `log_end`.
    /// One that would change the state returns [`Response::LogEnd`] then. State epochs do not fence a late request, as a group that
    /// is deleted and created again repeats them.
    IfUnchanged {
        log_end: Offset,
        change: Box<Self>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Response {
    Done,
    State(StoredState),
    Summary(StateSummary),
    PruningOffset(Offset),
    Metrics(ShardMetrics),
    /// The change was not made. It can be repeated with this offset.
    LogEnd(Offset),
}

/// The present numbers of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardMetrics {
    pub share_partitions: usize,
    /// Records of `__share_group_state` that could not be read.
    pub skipped_records: u64,
    /// The first share-partitions with a start offset.
    pub summaries: Vec<(SharePartitionId, StateSummary)>,
}

impl Operation {
    /// Returns the message for a request that is invalid in every state. The messages of Kafka's checks are Kafka's.
    #[must_use]
    pub fn defect(&self, id: &SharePartitionId) -> Option<&'static str> {
        let (leader_epoch, state_epoch, batches) = match self {
            Self::Initialize { state_epoch, .. } => (0, *state_epoch, &[][..]),
            Self::Read { leader_epoch } => (leader_epoch.0, 0, &[][..]),
            Self::Write { update, .. } => (update.leader_epoch.0, update.state_epoch, &update.batches[..]),
            Self::Summarize | Self::Delete => (0, 0, &[][..]),
            Self::IfUnchanged { change, .. } => return change.defect(id),
        };
        let checks = [
            (id.partition.index < 0, "The partition id cannot be a negative number."),
            (leader_epoch < 0, "The leader epoch cannot be a negative number."),
            (state_epoch < 0, "The state epoch cannot be a negative number."),
            (!(1..=STRING_BYTES_MAX).contains(&id.group.len()), "The group id is empty or too long."),
            (!batches.iter().all(ranges::is_valid), "A state batch has invalid offsets."),
        ];
        checks.into_iter().find_map(|(is_wrong, message)| is_wrong.then_some(message))
    }
}
