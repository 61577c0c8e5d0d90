//! Spaces out the replacements of an unreadable replica. Each keeps a stray, so they would fill a disk that accepts writes and
//! fails reads.

use std::{collections::BTreeMap, time::Duration};

use crate::{ids::PartitionId, runtime::Moment};

/// The time between two checks for postponed replacements that are due.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after the second replacement. Each later one is ten times as long.
const FIRST_PAUSE: Duration = Duration::from_secs(30);
/// A replica that has not been replaced for this time after its pause counts as a healthy one again.
const PAUSE_MAX: Duration = Duration::from_hours(24);

#[derive(Default)]
pub(super) struct Replacements(BTreeMap<PartitionId, Pause>);

/// The pause after the last replacement of a replica.
struct Pause {
    length: Duration,
    end: Moment,
    has_postponed: bool,
}

impl Replacements {
    /// Records a replacement, or postpones it and returns the rest of the pause.
    pub(super) fn admit(&mut self, partition: PartitionId, now: Moment) -> Result<(), Duration> {
        let length = match self.0.get_mut(&partition).filter(|last| now < last.end.plus(PAUSE_MAX)) {
            Some(last) if now < last.end => {
                last.has_postponed = true;
                return Err(last.end.since(now));
            }
            Some(last) => (last.length * 10).clamp(FIRST_PAUSE, PAUSE_MAX),
            None => Duration::ZERO,
        };
        self.0.insert(partition, Pause { length, end: now.plus(length), has_postponed: false });
        Ok(())
    }

    pub(super) fn has_postponed(&self) -> bool {
        self.0.values().any(|pause| pause.has_postponed)
    }

    /// Returns the partitions whose postponed replacements are due.
    pub(super) fn take_due(&mut self, now: Moment) -> Vec<PartitionId> {
        self.0.retain(|_, pause| pause.has_postponed || now < pause.end.plus(PAUSE_MAX));
        let mut due = Vec::new();
        for (partition, pause) in self.0.iter_mut().filter(|(_, pause)| pause.end <= now) {
            due.extend(std::mem::take(&mut pause.has_postponed).then_some(*partition));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TopicId;

    #[test]
    fn pauses_grow_to_a_day_and_end_after_a_day_without_a_replacement() {
        let (mut replacements, mut now) = (Replacements::default(), Moment::default());
        let partition = PartitionId { topic: TopicId::default(), index: 0 };
        assert_eq!(replacements.admit(partition, now), Ok(()));
        for pause in [30, 300, 3000, 30_000, 86_400, 86_400].map(Duration::from_secs) {
            assert_eq!([(); 2].map(|()| replacements.admit(partition, now)), [Ok(()), Err(pause)]);
            assert!(replacements.take_due(now).is_empty() && replacements.has_postponed());
            now = now.plus(pause);
            assert_eq!(replacements.take_due(now), [partition]);
        }
        now = now.plus(PAUSE_MAX);
        assert_eq!([(); 2].map(|()| replacements.admit(partition, now)), [Ok(()), Ok(())]);
    }
}
