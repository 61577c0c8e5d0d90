//! The stored state of a share-partition, and its changes.

use quorate_consensus::ids::LeaderEpoch;
use quorate_protocol::share::{DeliveryState, StateBatch, StateSummary, StoredState, UNRESOLVED_OFFSET};

use super::ranges;

/// The delivery complete count of a start offset that is not resolved.
pub(super) const UNKNOWN_COUNT: i32 = -1;

/// The progress of a share-partition, ordered so that the later one is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Progress {
    pub(super) start_offset: i64,
    pub(super) delivery_complete_count: i32,
}

/// The value of a ShareSnapshot record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) snapshot_epoch: i32,
    pub(super) state_epoch: i32,
    /// That of the last read.
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) written_epoch: Option<LeaderEpoch>,
    pub(super) progress: Progress,
    pub(super) create_time_ms: i64,
    pub(super) write_time_ms: i64,
    pub(super) ranges: Vec<StateBatch>,
}

/// The value of a ShareUpdate record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Update {
    pub(super) snapshot_epoch: i32,
    pub(super) leader_epoch: LeaderEpoch,
    /// `None` in the record of a read.
    pub(super) written_epoch: Option<LeaderEpoch>,
    pub(super) progress: Progress,
    pub(super) ranges: Vec<StateBatch>,
}

impl State {
    pub(super) fn initial(snapshot_epoch: i32, state_epoch: i32, start_offset: i64, wall_ms: i64) -> Self {
        let delivery_complete_count = if start_offset == UNRESOLVED_OFFSET { UNKNOWN_COUNT } else { 0 };
        Self {
            snapshot_epoch,
            state_epoch,
            leader_epoch: LeaderEpoch::NONE,
            written_epoch: None,
            progress: Progress { start_offset, delivery_complete_count },
            create_time_ms: wall_ms,
            write_time_ms: wall_ms,
            ranges: Vec::new(),
        }
    }

    /// Every field only rises. So the updates of one batch need not see each other.
    pub(super) fn merge(&mut self, update: &Update) {
        self.leader_epoch = self.leader_epoch.max(update.leader_epoch);
        self.written_epoch = self.written_epoch.max(update.written_epoch);
        self.progress = self.progress.max(update.progress);
        ranges::merge(&mut self.ranges, &update.ranges);
        ranges::remove_below(&mut self.ranges, self.progress.start_offset);
        // An idle share-partition does not keep the memory of its busiest time.
        if self.ranges.capacity() > 4 * (self.ranges.len() + 1) {
            self.ranges.shrink_to_fit();
        }
    }

    /// Returns an update that changes nothing.
    pub(super) fn empty_update(&self) -> Update {
        Update {
            snapshot_epoch: self.snapshot_epoch,
            leader_epoch: self.leader_epoch,
            written_epoch: None,
            progress: self.progress,
            ranges: Vec::new(),
        }
    }

    pub(super) fn next_snapshot(&self, wall_ms: i64) -> Self {
        Self { snapshot_epoch: self.snapshot_epoch.wrapping_add(1), write_time_ms: wall_ms, ..self.clone() }
    }

    pub(super) fn stored(&self) -> StoredState {
        StoredState::new(
            self.state_epoch,
            self.progress.start_offset,
            self.ranges.clone(),
            self.written_epoch,
        )
    }

    pub(super) fn summary(&self) -> StateSummary {
        StateSummary::new(
            self.state_epoch,
            // Kafka reports 0 before the first read.
            self.leader_epoch.max(LeaderEpoch(0)),
            self.progress.start_offset,
            self.complete_count(),
            self.written_epoch,
        )
    }

    /// The ranges limit a leader's count, which may lack a write that has timed out but is stored, or include one that has failed.
    /// An archiving record may have been accepted after its rejection had timed out.
    fn complete_count(&self) -> i32 {
        let count = |is_counted: fn(DeliveryState) -> bool| {
            let counted = self.ranges.iter().filter(|range| is_counted(range.state));
            let sum: i64 = counted.map(|range| range.last_offset - range.first_offset + 1).sum();
            i32::try_from(sum).unwrap_or(i32::MAX)
        };
        match self.progress.delivery_complete_count {
            unknown @ ..0 => unknown,
            written => written
                .max(count(DeliveryState::is_complete))
                .min(count(|state| state != DeliveryState::Available)),
        }
    }
}
