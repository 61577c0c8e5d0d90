//! The state of a replica that its watchers read without the lock.

use super::{ReplicaMirror, Role, State};
use crate::ids::{LeaderEpoch, Offset};

/// Offsets and role of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The replica is the leader and serves requests.
    pub leads: bool,
    /// See [`Log::unusable`](crate::log::Log::unusable).
    pub is_out_of_service: bool,
    /// [`LeaderEpoch::NONE`] while the replica is closed, and after its removal.
    pub leader_epoch: LeaderEpoch,
    /// The start of both tiers, if the topic is tiered.
    pub log_start: Offset,
    /// The smallest log start offset of the live replicas, on a leader.
    pub low_watermark: Offset,
    pub high_watermark: Offset,
    /// The last stable offset: every transaction with a record below has its marker below the high watermark.
    pub last_stable: Offset,
    /// The number of transactions without a marker.
    pub open_transactions: u32,
    pub log_end: Offset,
    /// Offset up to which the log survives a power cut.
    pub synced_end: Offset,
    /// Reads below this offset need [`Replica::prefetch`](super::Replica::prefetch).
    pub cached_start: Offset,
    /// Changes when a leader requests the positions of its followers, see
    /// [`LeaderState::check_positions`](crate::partition::leader::LeaderState::check_positions).
    pub position_checks: u32,
    /// The number of truncations. While it is the same, every appended batch has its offsets.
    pub truncations: u64,
}

impl Progress {
    /// See [`FirstRecords`](crate::partition::first_records::FirstRecords).
    pub(super) fn has_first_records(&self, mirror: &ReplicaMirror) -> bool {
        self.leads
            && (self.high_watermark == Offset(0) || mirror.has_restarted(self))
            && self.log_end > Offset(0)
    }
}

impl State {
    pub(super) fn progress(&self) -> Progress {
        let log_start = self.log.log_start();
        let leader = if let Role::Leader(leader) = &self.role { Some(leader) } else { None };
        Progress {
            leads: leader.is_some_and(|leader| !leader.is_recovering()),
            is_out_of_service: self.log.unusable().is_some(),
            leader_epoch: self.leader_epoch(),
            log_start,
            low_watermark: leader.map_or(log_start, |leader| leader.low_watermark(log_start)),
            high_watermark: self.high_watermark,
            last_stable: self.last_stable(),
            open_transactions: u32::try_from(self.producers.open_transaction_count()).unwrap_or(u32::MAX),
            log_end: self.log.end_offset(),
            synced_end: self.log.synced_end(),
            cached_start: self.log.cached_start(),
            position_checks: leader.map_or(0, |leader| leader.position_checks()),
            truncations: self.log.truncations(),
        }
    }
}
