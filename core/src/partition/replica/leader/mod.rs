//! The leader role: appends for producers and coordinators, and tracks the followers.

mod delete_records;
mod followers;
mod produce;
mod transactions;

pub use delete_records::DeleteRecordsError;
pub use produce::{AckError, Acks, AppendedBatch, ProduceError};
pub use transactions::AppendedMarkers;
pub(super) use transactions::marker_of;

use super::{Role, State, ack_end, reserve::ReserveUse};
use crate::{
    ids::Offset,
    log::{Log, producer_states::ProducerStates},
    partition::{leader::LeaderState, settings::Settings},
    runtime::Moment,
};

/// The parts of a locked replica that a leader uses. It exists only in that role, and alone assigns offsets to batches.
pub(super) struct Leader<'a> {
    pub(super) state: &'a mut LeaderState,
    log: &'a mut Log,
    producers: &'a mut ProducerStates,
    reserve: &'a mut ReserveUse,
    high_watermark: Offset,
    writers: Writers,
}

/// The clients of this cluster whose batches a leader appends.
#[derive(Clone, Copy)]
pub(super) struct Writers {
    pub(super) has_producers: bool,
    /// Transaction coordinators, with their markers.
    pub(super) has_coordinators: bool,
}

impl State {
    /// Returns `None` in any other role. The leader may be recovering, or its log out of service.
    pub(super) fn leader(&mut self) -> Option<Leader<'_>> {
        let Self { role: Role::Leader(state), log, producers, reserve, high_watermark, mirror, .. } = self
        else {
            return None;
        };
        Some(Leader {
            state,
            log,
            producers,
            reserve,
            high_watermark: *high_watermark,
            writers: mirror.writers(),
        })
    }
}

impl Leader<'_> {
    /// See [`Replica::tick`](super::Replica::tick).
    pub(super) fn tick(&mut self, settings: &Settings, now: Moment) {
        // A leader with an unreadable log cannot judge the lag of others. No follower lags behind an empty log.
        if self.log.unusable().is_none() && self.log.end_offset() > Offset(0) {
            self.state.shrink(ack_end(self.log, settings), now);
        }
        self.state.check_positions(self.high_watermark);
        self.state.unknown_producers_mut().expire(now);
    }
}
