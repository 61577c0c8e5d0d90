//! Decides when a read error counts as the loss of a log.
//!
//! The error may pass. A replica that gives up its log is a lost copy until it has fetched it again, and the other members of the
//! ISR may have losses that they have not reported yet. So a replica waits for the error to pass if the others are fewer than
//! `min.insync.replicas`. A lasting error is damage, and is repaired before a second copy fails.

use std::time::Duration;

use super::settings::Settings;
use crate::{ids::NodeId, metadata::image::Partition, runtime::Moment};

/// A replica that the ISR needs for its minimum repeats failed reads for this time.
pub(crate) const NEEDED_RETRY_TIME: Duration = Duration::from_secs(60);

/// A later failed read of that replica starts a new series. The log cleaner, which may be its only reader, retries sooner.
const NEEDED_GAP_MAX: Duration = Duration::from_mins(15);

/// Any other leader repeats failed reads for this time.
const LEADER_RETRY_TIME: Duration = Duration::from_secs(5);

/// A later failed read of that leader starts a new series. Clients retry sooner.
const LEADER_GAP_MAX: Duration = Duration::from_millis(4500);

/// The members of the ISR besides one replica.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InSyncPeers {
    count: usize,
    replication_factor: usize,
}

impl InSyncPeers {
    pub(crate) fn of(partition: &Partition, node: NodeId) -> Self {
        let count = partition.isr.iter().filter(|other| **other != node).count();
        Self { count, replication_factor: partition.replication_factor() }
    }

    pub(crate) fn is_empty(self) -> bool {
        self.count == 0
    }

    pub(crate) fn are_below_min_isr(self, settings: &Settings) -> bool {
        self.count < settings.leader.min_isr.min(self.replication_factor)
    }
}

/// The first and the last of a series of failed reads of an open log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FailedReads(Option<(Moment, Moment)>);

impl FailedReads {
    /// Records a failed read. Returns whether the log stays in service.
    pub(crate) fn tolerate(
        &mut self,
        now: Moment,
        is_leader: bool,
        peers: InSyncPeers,
        settings: &Settings,
    ) -> bool {
        let (retry_time, gap_max) = match (peers.are_below_min_isr(settings), is_leader) {
            (true, _) => (NEEDED_RETRY_TIME, NEEDED_GAP_MAX),
            (false, true) => (LEADER_RETRY_TIME, LEADER_GAP_MAX),
            (false, false) => (Duration::ZERO, Duration::ZERO),
        };
        let series = self.0.filter(|(_, last)| now.since(*last) <= gap_max);
        let first = series.map_or(now, |(first, _)| first);
        self.0 = Some((first, now));
        now.since(first) < retry_time || peers.is_empty()
    }
}
