//! The time for which committed metadata waits to be applied. Entries have no timestamps, so the commit index is sampled.

use std::{collections::VecDeque, time::Duration};

use quorate_consensus::{ids::LogIndex, runtime::Moment};

pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// An hour of samples. Later entries count from the time at which there is room again.
const SAMPLES_MAX: usize = 3600;

/// Commit indexes that were not applied yet, with the time of their first sample, the oldest first.
#[derive(Debug, Default)]
pub(super) struct ApplyLag(VecDeque<(LogIndex, Moment)>);

impl ApplyLag {
    pub(super) fn sample(&mut self, committed: LogIndex, applied: LogIndex, now: Moment) {
        self.0.retain(|(index, _)| *index > applied);
        if self.0.len() < SAMPLES_MAX && committed > self.0.back().map_or(applied, |(index, _)| *index) {
            self.0.push_back((committed, now));
        }
    }

    pub(super) fn longest_wait(&self, applied: LogIndex, now: Moment) -> Duration {
        let oldest = self.0.iter().find(|(index, _)| *index > applied);
        oldest.map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_oldest_entry_that_is_not_applied() {
        let mut lag = ApplyLag::default();
        for (now, committed) in [(10, 5), (20, 7), (30, 7), (40, 9)] {
            lag.sample(LogIndex(committed), LogIndex(5), Moment(now));
        }
        let waits = [5, 7, 9].map(|applied| lag.longest_wait(LogIndex(applied), Moment(50)).as_nanos());
        assert_eq!(waits, [30, 10, 0]);
    }
}
