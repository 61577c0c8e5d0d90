//! The election of the longest log, if no complete replica is available (unclean recovery of KIP-966).
//!
//! Each replica of a partition without a leader sends a [`LogSummary`], which the image keeps until a leader is elected. The
//! logs do not change meanwhile. A summary is dropped when its broker is fenced or registers again, or its replica withdraws.
//!
//! The summaries are in the image so that the election stays a pure function of it.

use std::cmp::Reverse;

use prost::Message;
use quorate_consensus::ids::NodeId;

use super::{election::UncleanElections, image::Partition};

/// The leader epoch of a deleted record.
const UNKNOWN_EPOCH: i32 = -1;

/// The end of a replica's log.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LogSummary {
    #[prost(int32, tag = "1")]
    pub node: i32,
    /// The start offset of the first of `epochs`, or the log end offset if there is none; or [`LogSummary::ABSENT`] or
    /// [`LogSummary::INTERRUPTED`].
    #[prost(int64, tag = "2")]
    pub start: i64,
    /// Up to [`LogSummary::EPOCHS_MAX`] of the newest leader epochs with records, oldest first.
    #[prost(message, repeated, tag = "3")]
    pub epochs: Vec<EpochEnd>,
    /// The high watermark, with the leader epoch of the record before it. Absent if an unclean election may have discarded
    /// that record.
    #[prost(message, optional, tag = "4")]
    pub committed: Option<EpochEnd>,
    /// The log is out of service.
    #[prost(bool, tag = "5")]
    pub is_damaged: bool,
    /// The end of the log before the damage; absent if it is unknown.
    #[prost(message, optional, tag = "6")]
    pub written_end: Option<EpochEnd>,
    /// The damaged log can lead with the records before the damage.
    #[prost(bool, tag = "7")]
    pub can_be_truncated: bool,
}

/// The offset after a record, and the leader epoch of that record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct EpochEnd {
    #[prost(int32, tag = "1")]
    pub epoch: i32,
    #[prost(int64, tag = "2")]
    pub end: i64,
}

impl LogSummary {
    /// Enough to find where the logs of replicas diverge that were in the ISR within as many elections.
    pub const EPOCHS_MAX: usize = 8;

    /// The `start` of a log that may return with the next start of its broker, as from an offline disk. With
    /// [`MIRROR_VERSION`](crate::version::MIRROR_VERSION), its replica counts like that of a stopped broker.
    pub const ABSENT: i64 = -1;

    /// The `start` in the withdrawal of a leader that has to open its log again after a read error. With
    /// [`MIRROR_VERSION`](crate::version::MIRROR_VERSION), it stays in the ISR, and only the epochs grow.
    pub const INTERRUPTED: i64 = -2;

    pub(super) fn is_absent(&self) -> bool {
        self.start == Self::ABSENT
    }

    /// Counts the start of an empty log as committed, as only committed records are deleted. A log that ends below it would
    /// assign those offsets again, and consumers would skip them.
    pub(super) fn with_committed_start(self) -> Self {
        let is_emptied = self.epochs.is_empty() && self.start > 0 && !self.is_damaged;
        let start = is_emptied.then_some(EpochEnd { epoch: UNKNOWN_EPOCH, end: self.start });
        Self { committed: self.committed.or(start), ..self }
    }

    fn end(&self) -> i64 {
        self.epochs.last().map_or(self.start, |last| last.end)
    }

    /// Returns whether the log has the record before `position`, and so all earlier ones. Records that are older than the
    /// listed epochs count as present.
    fn contains(&self, position: EpochEnd) -> bool {
        position.end <= if position.epoch == UNKNOWN_EPOCH { self.end() } else { self.start }
            || self.epochs.iter().any(|own| own.epoch == position.epoch && own.end >= position.end)
    }
}

/// Returns the replica with the longest log, once the summaries that the election waits for have arrived. `eligible` is the
/// replica that the metadata alone would elect; without one, only the summaries of all replicas permit an election.
pub(super) fn elect(
    partition: &Partition,
    eligible: Option<NodeId>,
    unclean: UncleanElections,
    is_active: &dyn Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let summaries = partition.log_summaries.as_deref().unwrap_or_default();
    let replicas = || partition.replicas.iter().copied();
    let with_log = || replicas().filter(|node| !partition.has_lost_log(*node));
    let live = || summaries.iter().filter(|one| is_active(NodeId(one.node)));
    let intact = || live().filter(|one| !one.is_damaged);
    let may_lead =
        |one: &&LogSummary| !one.is_damaged || (one.can_be_truncated && unclean == UncleanElections::Enabled);
    let longest = live().filter(may_lead).max_by_key(|one| {
        (
            !one.is_damaged,
            rank(partition, summaries, one),
            eligible == Some(NodeId(one.node)),
            Reverse(one.node),
        )
    });
    let leader = longest.map(|longest| NodeId(longest.node));
    if unclean == UncleanElections::Requested {
        return leader.or(eligible);
    }
    if replicas().any(|node| is_active(node) && partition.awaits_log_summary(node)) {
        return None;
    }
    if with_log().next().is_none() {
        return eligible.and(leader).or(eligible);
    }
    let has_all_logs = with_log().all(is_active);
    if partition.is_isr_unknown && !has_all_logs {
        return None;
    }
    let was_complete =
        |one: &&LogSummary| partition.is_isr_unknown || partition.last_known_elr.contains(&NodeId(one.node));
    let is_permitted = match unclean {
        // An empty replica does not lead while another may return with records.
        UncleanElections::Enabled => {
            has_all_logs || intact().any(|one| !partition.has_lost_log(NodeId(one.node)))
        }
        // Acknowledged records may be only in a damaged log, from which an operator can save them.
        _ => {
            let has_former_members = partition.elr.is_empty() && !partition.last_known_elr.is_empty();
            let mut damaged = summaries.iter().filter(was_complete).filter(|one| one.is_damaged);
            let is_elsewhere = |end: EpochEnd| longest.is_some_and(|longest| longest.contains(end));
            (eligible.is_some() || partition.is_isr_unknown || (has_all_logs && has_former_members))
                && damaged.all(|one| one.written_end.is_some_and(is_elsewhere))
        }
    };
    leader.filter(|_| is_permitted)
}

/// Returns whether all logs count as lost, and one of them may still have records: it cannot be read, or its broker is away during a
/// reassignment. The others may be empty, and that reassignment would delete it.
pub(super) fn may_return(partition: &Partition, is_active: &dyn Fn(NodeId) -> bool) -> bool {
    let mut summaries = partition.log_summaries.as_deref().unwrap_or_default().iter();
    let is_unreadable = summaries.any(|one| one.is_damaged && !one.can_be_truncated);
    let is_away = partition.added_replicas > 0 && !partition.replicas.iter().copied().all(is_active);
    (is_unreadable || is_away)
        && !partition.is_isr_unknown
        && partition.replicas.iter().all(|node| partition.has_lost_log(*node))
}

/// Returns whether the replica of `node` has reported an [absent](LogSummary::ABSENT) log.
pub(super) fn is_absent(partition: &Partition, node: NodeId) -> bool {
    partition.log_summaries.iter().flatten().any(|one| one.node == node.0 && one.is_absent())
}

/// Orders logs by the committed records that they have, then by the logs of formerly complete replicas that they contain, then
/// by their length. The length alone could prefer records of a later epoch that were never committed.
fn rank(partition: &Partition, all: &[LogSummary], log: &LogSummary) -> impl Ord + use<> {
    let committed = all.iter().filter_map(|other| other.committed);
    let was_complete = all.iter().filter(|other| partition.last_known_elr.contains(&NodeId(other.node)));
    let complete = was_complete.filter_map(|other| other.epochs.last().copied());
    (
        committed.filter(|position| log.contains(*position)).count(),
        complete.filter(|position| log.contains(*position)).count(),
        log.epochs.last().copied(),
        log.end(),
        !partition.has_lost_log(NodeId(log.node)),
    )
}
