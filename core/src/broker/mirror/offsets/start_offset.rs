//! Decides the start offset of a share-partition in a copy. A lower one only repeats records, so every doubt selects it.
//!
//! The image has the leader epochs at which a partition began to follow the source, or was truncated. They order the state of
//! a share group against an import, which never replaces progress that was made in this cluster.

use quorate_protocol::share::StateSummary;

use crate::metadata::mirror::MirroredPartition;

/// The facts about one share-partition.
pub(super) struct Observed<'a> {
    /// `None` if the source has stored none. Its leader may still have records to deliver, from an offset that it does not
    /// report.
    pub(super) source: Option<i64>,
    pub(super) stored: StateSummary,
    pub(super) mirrored: Option<&'a MirroredPartition>,
    /// The high watermark of the current leader, if that has verified its log against the source.
    pub(super) end: Option<i64>,
    /// A promotion waits for the import, and compares the result with the source.
    pub(super) is_requested: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// The group has made progress in this cluster.
    Moved,
    /// The start offset, as long as the source and the leader epoch stay the same.
    Final(i64),
    /// The start offset until the copy has grown, or its leader has responded.
    Provisional(i64),
    /// As `Provisional`, but the import is incomplete.
    Waiting(i64),
}

pub(super) fn decide(observed: &Observed<'_>) -> Decision {
    let since_epoch = observed.mirrored.map_or(0, |partition| partition.since_epoch);
    if observed.stored.written_epoch.is_some_and(|epoch| epoch.0 >= since_epoch) {
        return Decision::Moved;
    }
    let truncation =
        observed.stored.written_epoch.and_then(|epoch| observed.mirrored?.truncated_since(epoch));
    // Without a state, `latest` would apply after a failover. Leaders raise offset 0 to the log start offset.
    let stored = observed.stored.start_offset.min(truncation.unwrap_or(i64::MAX)).max(0);
    if let Some(halt) = observed.mirrored.and_then(|partition| partition.halt.as_ref()) {
        // An import may be from the moment between a divergence and its detection.
        return Decision::Final(halt.common_end.map_or(stored, |end| end.min(stored)));
    }
    let source = match observed.source {
        Some(offset) => offset,
        None if observed.is_requested => 0,
        // Kafka also reports no offset while a share coordinator is unavailable, as it is just before a failover.
        None => stored,
    };
    match observed.end {
        _ if source == 0 => Decision::Final(0),
        Some(end) if source <= end => Decision::Final(source),
        Some(end) => Decision::Provisional(end),
        None if source <= stored => Decision::Provisional(source),
        None => Decision::Waiting(stored),
    }
}

#[cfg(test)]
mod tests {
    use super::{Decision::*, *};
    use crate::{
        ids::LeaderEpoch,
        metadata::mirror::{Halt, HaltReason},
    };

    fn observed(source: Option<i64>, stored: i64, end: Option<i64>) -> Observed<'static> {
        let stored = StateSummary::new(1, LeaderEpoch(9), stored, 0, None);
        Observed { source, stored, mirrored: None, end, is_requested: false }
    }

    #[test]
    fn a_start_offset_passes_neither_the_source_nor_the_copy() {
        for (source, stored, end, expected) in [
            (5, -1, Some(9), Final(5)),
            (5, 7, Some(9), Final(5)),
            (12, 5, Some(9), Provisional(9)),
            (12, 12, Some(9), Provisional(9)),
            (5, 7, None, Provisional(5)),
            (7, 5, None, Waiting(5)),
            (7, -1, None, Waiting(0)),
            (0, 5, None, Final(0)),
        ] {
            assert_eq!(decide(&observed(Some(source), stored, end)), expected, "{source} {stored} {end:?}");
        }
    }

    #[test]
    fn a_partition_without_a_start_offset_in_the_source_begins_at_its_first_record() {
        assert_eq!([-1, 5].map(|stored| decide(&observed(None, stored, Some(9)))), [Final(0), Final(5)]);
        assert_eq!(decide(&Observed { is_requested: true, ..observed(None, 5, Some(9)) }), Final(0));
    }

    #[test]
    fn only_progress_since_the_topic_follows_the_source_is_kept() {
        let mut mirrored = MirroredPartition::default();
        mirrored.since_epoch = 4;
        let decisions = [3, 4].map(|epoch| {
            let mut observed = Observed { mirrored: Some(&mirrored), ..observed(Some(5), 8, Some(9)) };
            observed.stored.written_epoch = Some(LeaderEpoch(epoch));
            decide(&observed)
        });
        assert_eq!(decisions, [Final(5), Moved]);
        mirrored.truncated_epochs.insert(5, 2);
        let mut outdated = Observed { mirrored: Some(&mirrored), ..observed(Some(9), 8, None) };
        outdated.stored.written_epoch = Some(LeaderEpoch(3));
        assert_eq!(decide(&outdated), Waiting(2));
    }

    #[test]
    fn a_halted_partition_keeps_its_start_offset_up_to_the_common_end() {
        for (common_end, stored, expected) in [(Some(4), 6, 4), (Some(4), 3, 3), (None, 6, 6), (None, -1, 0)]
        {
            let mut mirrored = MirroredPartition::default();
            mirrored.halt = Some(Halt::new(HaltReason::Diverged, "", common_end));
            let observed = Observed { mirrored: Some(&mirrored), ..observed(Some(8), stored, Some(9)) };
            assert_eq!(decide(&observed), Final(expected));
        }
    }
}
