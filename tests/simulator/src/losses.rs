//! The offsets that partitions were permitted to lose. Only those are excused from the invariants of records.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use quorate_consensus::{
    ids::{LeaderEpoch, Offset, PartitionId},
    runtime::Moment,
};
use quorate_core::log::LeaderEpochCache;

/// The responses of a deposed leader reach their clients in this time.
const RESPONSE_DELAY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Losses {
    losses: BTreeMap<PartitionId, Vec<Loss>>,
    /// The leader epochs in the log of each partition's last leader.
    histories: BTreeMap<PartitionId, LeaderEpochCache>,
}

/// An unclean election, a restore, or a mirror that has continued at another offset.
struct Loss {
    /// The first leader epoch after it.
    epoch: LeaderEpoch,
    /// The offset from which the new leader's log differs. `None` until that leader serves.
    start: Option<Offset>,
    /// The high watermark of the deposed leaders.
    end: Offset,
    /// The last time at which one of those may have served.
    deposed_at: Option<Moment>,
    /// The responses of those leaders have arrived, so `end` stays.
    is_final: bool,
}

/// The lost offsets of one partition, for checks that run between two observations.
#[derive(Clone, Default)]
pub(crate) struct Lost(Vec<Range<Offset>>);

impl Lost {
    pub(crate) fn overlaps(&self, offsets: Range<i64>) -> bool {
        self.0.iter().any(|lost| lost.start.0.max(offsets.start) < lost.end.0.min(offsets.end))
    }

    pub(crate) fn contains(&self, offset: i64) -> bool {
        self.overlaps(offset..offset + 1)
    }
}

/// A partition at one check.
pub(crate) struct Sighting {
    /// The leader epochs in the log of its current leader, and the end of that log.
    pub(crate) leader: Option<(LeaderEpochCache, Offset)>,
    /// The least epoch in which a replica leads.
    pub(crate) oldest_epoch: Option<LeaderEpoch>,
    pub(crate) high_watermark: Offset,
}

impl Losses {
    pub(crate) fn permit(&mut self, id: PartitionId, epoch: LeaderEpoch, start: Option<Offset>) {
        self.losses.entry(id).or_default().push(Loss {
            epoch,
            start,
            end: Offset(i64::MAX),
            deposed_at: None,
            is_final: false,
        });
    }

    /// Narrows the losses of a partition to their offsets.
    pub(crate) fn observe(&mut self, id: PartitionId, seen: Sighting, now: Moment) {
        for loss in self.losses.get_mut(&id).into_iter().flatten() {
            if let Some((epochs, log_end)) = seen.leader.as_ref().filter(|_| loss.start.is_none()) {
                let old = self.histories.get(&id).unwrap_or(epochs);
                let differs = |offset: &Offset| {
                    let (own, other) = (epochs.epoch_for_offset(*offset), old.epoch_for_offset(*offset));
                    own >= Some(loss.epoch) || (own.is_some() && other.is_some() && own != other)
                };
                let starts = epochs.entries().iter().chain(old.entries()).map(|entry| entry.start);
                loss.start = starts.filter(differs).chain([*log_end]).min();
            }
            if loss.start.is_none() || seen.oldest_epoch.is_some_and(|oldest| oldest < loss.epoch) {
                loss.deposed_at = None;
            }
            loss.is_final = now.since(*loss.deposed_at.get_or_insert(now)) > RESPONSE_DELAY;
            if !loss.is_final {
                loss.end = seen.high_watermark;
            }
        }
        self.histories.extend(seen.leader.map(|(epochs, _)| (id, epochs)));
    }

    pub(crate) fn contains(&self, id: PartitionId, offset: i64) -> bool {
        self.ranges(id).any(|lost| lost.contains(&Offset(offset)))
    }

    /// Returns the end of the records below `end` that are not lost.
    pub(crate) fn surviving_end(&self, id: PartitionId, end: Offset) -> Offset {
        let lost = self.ranges(id).find(|lost| lost.start < end && end <= lost.end);
        lost.map_or(end, |lost| self.surviving_end(id, lost.start))
    }

    /// Returns whether a partition has lost any record. That excuses the state which follows from all its records: that of
    /// producers, of keys, and of a coordinator.
    pub(crate) fn has_any(&self, id: PartitionId) -> bool {
        self.ranges(id).any(|lost| !lost.is_empty())
    }

    /// A loss that may still grow has no end.
    pub(crate) fn of(&self, id: PartitionId) -> Lost {
        let end = |loss: &Loss| if loss.is_final { loss.end } else { Offset(i64::MAX) };
        let losses = self.losses.get(&id).into_iter().flatten();
        Lost(losses.map(|loss| loss.start.unwrap_or_default()..end(loss)).collect())
    }

    fn ranges(&self, id: PartitionId) -> impl Iterator<Item = Range<Offset>> {
        self.losses.get(&id).into_iter().flatten().map(|loss| loss.start.unwrap_or_default()..loss.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_reaches_from_the_divergence_to_the_high_watermark_of_the_deposed_leader() {
        let (mut losses, id) =
            (Losses::default(), PartitionId { topic: crate::tiering::UNKNOWN_TOPIC, index: 0 });
        let observe = |losses: &mut Losses, entries: &[(i32, i64)], oldest, end: i64| {
            let mut epochs = LeaderEpochCache::default();
            entries.iter().for_each(|(epoch, start)| _ = epochs.assign(LeaderEpoch(*epoch), Offset(*start)));
            let seen = Sighting {
                leader: Some((epochs, Offset(end))),
                oldest_epoch: Some(LeaderEpoch(oldest)),
                high_watermark: Offset(end),
            };
            losses.observe(id, seen, Moment::default().plus(Duration::from_secs(end.unsigned_abs())));
        };
        observe(&mut losses, &[(0, 0), (1, 4)], 1, 7);
        losses.permit(id, LeaderEpoch(2), None);
        for (oldest, end) in [(1, 8), (1, 9), (2, 20)] {
            assert!(losses.of(id).contains(25), "a response of the deposed leader may still arrive");
            observe(&mut losses, &[(0, 0), (2, 6)], oldest, end);
        }
        assert_eq!(Vec::from_iter((0..30).filter(|offset| losses.contains(id, *offset))), [4, 5, 6, 7, 8]);
        assert_eq!([3, 9, 10].map(|end| losses.surviving_end(id, Offset(end)).0), [3, 4, 10]);
        assert_eq!(
            [0..4, 8..12, 20..30].map(|offsets| losses.of(id).overlaps(offsets)),
            [false, true, false]
        );
    }
}
