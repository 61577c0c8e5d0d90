//! Decides whether a compacted source may have removed a tombstone or marker that a copy needs.
//!
//! The source keeps both for `delete.retention.ms`. One that the copy lacks was committed after the copy last had all records.
//! It matters only if the copy has an older record of its key or transaction, so an empty log has missed none.
//!
//! Only a comparison of the keys shows whether one is missing. So the copy continues once the image has the halt, which holds back
//! the promotion until `quorate mirror verify` has ended it.

use std::time::Duration;

use crate::{
    ids::Offset,
    metadata::mirror::{Halt, HaltReason},
    runtime::Moment,
};

/// Kafka's default of `message.timestamp.after.max.ms`.
const CLOCK_SKEW_MS_MAX: i64 = 3_600_000;

/// The last time at which the source had no record that the copy lacks now. It is kept in the leader's memory.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CatchUp {
    at: Option<Moment>,
    /// A high watermark of the source that the copy has not reached, and its time. A busy partition may never be at the end.
    target: Option<(Offset, Moment)>,
}

impl CatchUp {
    /// Records that the copy has missed nothing before `at`.
    pub(crate) fn raise(&mut self, at: Moment) {
        self.at = self.at.max(Some(at));
    }

    /// Records that the copy ends at `end`, and that the source's high watermark was at most `source_end` at `at`.
    pub(crate) fn observe(&mut self, end: Offset, source_end: Offset, at: Moment) {
        if let Some((_, reached)) = self.target.take_if(|(target, _)| *target <= end) {
            self.raise(reached);
        }
        if end >= source_end {
            self.raise(at);
        } else {
            self.target.get_or_insert((source_end, at));
        }
    }

    /// Returns the time for which the copy has been behind, at most. `durable_ms` is a bound that outlasts the leader: the
    /// creation of an empty copy, or the timestamp of its last batch. One in the future counts by its distance, because clocks
    /// differ, and is ignored beyond [`CLOCK_SKEW_MS_MAX`].
    pub(crate) fn lag(&self, durable_ms: [Option<i64>; 2], (now, now_ms): (Moment, i64)) -> Duration {
        let age = |ms: i64| {
            (ms.saturating_sub(now_ms) <= CLOCK_SKEW_MS_MAX)
                .then(|| Duration::from_millis(now_ms.abs_diff(ms)))
        };
        let ages = durable_ms.into_iter().flatten().filter_map(age);
        ages.chain(self.at.map(|at| now.since(at))).min().unwrap_or(Duration::MAX)
    }
}

/// Returns the halt of a partition that has been behind for `lag`, and of which the source lacks records from `gap` on.
pub(crate) fn check_gap(gap: Offset, lag: Duration, delete_retention_ms: i64) -> Result<(), Halt> {
    if lag.as_millis() <= u128::try_from(delete_retention_ms).unwrap_or(0) {
        return Ok(());
    }
    let text = format!(
        "the source has compacted the records from offset {gap} on, and this copy has not caught up within \
         delete.retention.ms ({delete_retention_ms} ms): it continues, but may lack tombstones or transaction markers"
    );
    Err(Halt::new(HaltReason::MissedTombstones, text, None))
}
