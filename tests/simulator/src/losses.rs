//! The offsets that partitions were permitted to lose. Only those, and what follows from them, are excused from the invariants.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use quorate_consensus::{
    ids::{LeaderEpoch, NodeId, Offset, PartitionId},
    runtime::Moment,
};
use quorate_core::log::LeaderEpochCache;

/// The responses of a deposed leader reach their clients in this time.
const RESPONSE_DELAY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Losses(BTreeMap<PartitionId, Past>);

#[derive(Default)]
struct Past {
    lost: Lost,
    /// The leader epochs in the log of the last leader, also those of its deleted records.
    epochs: Option<LeaderEpochCache>,
    /// The last stable offset at each high watermark.
    stable: BTreeMap<Offset, Offset>,
    log_ends: BTreeMap<NodeId, Offset>,
    /// The end of the last leader's log, if all of its records are deleted.
    emptied_end: Option<Offset>,
}

/// The losses of one partition.
#[derive(Clone, Default)]
pub(crate) struct Lost(Vec<Loss>);

/// An unclean election, a restore, or a mirror that has continued at another offset.
#[derive(Clone, Default)]
struct Loss {
    /// The first leader epoch after it.
    epoch: LeaderEpoch,
    /// An upper bound of `start`.
    limit: Offset,
    /// The offset from which the new leader's log differs. `None` until that leader serves.
    start: Option<Offset>,
    /// The transactions below this offset have their markers below `start`.
    stable: Offset,
    /// The high watermark of the deposed leaders.
    end: Offset,
    /// The last time at which one of those may have served.
    deposed_at: Option<Moment>,
    /// The responses of those leaders have arrived, so `end` stays.
    is_final: bool,
}

impl Loss {
    fn offsets(&self) -> Range<Offset> {
        self.start.unwrap_or_default()..self.end
    }
}

impl Lost {
    /// A loss that may still grow has no end.
    pub(crate) fn overlaps(&self, offsets: Range<i64>) -> bool {
        self.0.iter().any(|loss| {
            let end = if loss.is_final { loss.end.0 } else { i64::MAX };
            loss.offsets().start.0.max(offsets.start) < end.min(offsets.end)
        })
    }

    pub(crate) fn contains(&self, offset: i64) -> bool {
        self.overlaps(offset..offset + 1)
    }

    /// Returns whether a record is lost, or the marker of its transaction may be.
    pub(crate) fn is_unstable(&self, offset: i64) -> bool {
        self.0.iter().any(|loss| !loss.offsets().is_empty() && (loss.stable.0..loss.end.0).contains(&offset))
    }

    /// Returns whether a request of this time may have written a lost record. Clients do not learn the offsets of those in
    /// the log of a coordinator.
    pub(crate) fn may_include(&self, sent: Moment) -> bool {
        self.0.iter().any(|loss| {
            let closed = loss.deposed_at.filter(|_| loss.is_final);
            !loss.offsets().is_empty() && closed.is_none_or(|closed| sent <= closed.plus(RESPONSE_DELAY))
        })
    }

    /// Returns whether an unclean election may have revived a record that was not committed before.
    pub(crate) fn may_revive(&self, epoch: LeaderEpoch) -> bool {
        self.0.iter().any(|loss| epoch < loss.epoch)
    }
}

/// A partition at one check.
pub(crate) struct Sighting {
    /// The leader epochs in the log of its current leader, and the end of that log.
    pub(crate) leader: Option<(LeaderEpochCache, Offset)>,
    /// The high watermark and the last stable offset of that leader.
    pub(crate) stable: Option<(Offset, Offset)>,
    /// The least epoch in which a replica leads.
    pub(crate) oldest_epoch: Option<LeaderEpoch>,
    pub(crate) high_watermark: Offset,
    pub(crate) log_ends: BTreeMap<NodeId, Offset>,
}

impl Losses {
    /// Permits a loss that starts where the log of the next leader differs, or at `limit` if that is lower.
    pub(crate) fn permit(&mut self, id: PartitionId, epoch: LeaderEpoch, limit: Offset) {
        self.0.entry(id).or_default().lost.0.push(Loss {
            epoch,
            limit,
            end: Offset(i64::MAX),
            ..Loss::default()
        });
    }

    /// Returns the end of a replica at the last check.
    pub(crate) fn log_end(&self, id: PartitionId, node: NodeId) -> Offset {
        self.0.get(&id).and_then(|past| past.log_ends.get(&node)).copied().unwrap_or_default()
    }

    /// Returns whether the last leader has deleted all of its records, and a replica reaches their end. An election cannot compare
    /// the epochs of deleted records, so that replica may lead with others at their offsets.
    pub(crate) fn reaches_emptied_end(&self, id: PartitionId, node: NodeId) -> bool {
        self.0.get(&id).and_then(|past| past.emptied_end).is_some_and(|end| self.log_end(id, node) >= end)
    }

    /// Narrows the losses of a partition to their offsets.
    pub(crate) fn observe(&mut self, id: PartitionId, seen: Sighting, now: Moment) {
        let past = self.0.entry(id).or_default();
        for loss in &mut past.lost.0 {
            if let Some((epochs, log_end)) = seen.leader.as_ref().filter(|_| loss.start.is_none()) {
                let old = past.epochs.as_ref().unwrap_or(epochs);
                let differs = |offset: &Offset| {
                    let (own, other) = (epochs.epoch_for_offset(*offset), old.epoch_for_offset(*offset));
                    own >= Some(loss.epoch) || (own.is_some() && other.is_some() && own != other)
                };
                let starts = epochs.entries().iter().chain(old.entries()).map(|entry| entry.start);
                // A resync empties a cleaned log, which may have been copied again since.
                let is_emptied = loss.limit < Offset(i64::MAX) && seen.stable == Some(Default::default());
                let limit = if is_emptied { Offset(0) } else { loss.limit };
                let start = starts.filter(differs).fold(limit.min(*log_end), Offset::min);
                past.stable.retain(|high_watermark, _| *high_watermark <= start);
                loss.stable = past.stable.values().next_back().copied().unwrap_or_default();
                loss.start = Some(start);
            }
            if loss.start.is_none() || seen.oldest_epoch.is_some_and(|oldest| oldest < loss.epoch) {
                loss.deposed_at = None;
            }
            loss.is_final = now.since(*loss.deposed_at.get_or_insert(now)) > RESPONSE_DELAY;
            if !loss.is_final {
                loss.end = seen.high_watermark;
            }
        }
        if let Some((epochs, end)) = seen.leader {
            past.emptied_end =
                (end.0 > 0 && epochs.entries().iter().all(|entry| entry.start >= end)).then_some(end);
            let former = past.epochs.take().unwrap_or_default();
            let deleted = former.entries().iter().filter(|old| {
                epochs
                    .entries()
                    .first()
                    .is_none_or(|first| old.start < first.start && old.epoch <= first.epoch)
            });
            let known = past.epochs.insert(LeaderEpochCache::default());
            deleted.chain(epochs.entries()).for_each(|entry| _ = known.assign(entry.epoch, entry.start));
        }
        past.stable.extend(seen.stable);
        past.log_ends = seen.log_ends;
    }

    pub(crate) fn contains(&self, id: PartitionId, offset: i64) -> bool {
        self.of(id).0.iter().any(|loss| loss.offsets().contains(&Offset(offset)))
    }

    /// Returns the end of the records below `end` that are not lost.
    pub(crate) fn surviving_end(&self, id: PartitionId, end: Offset) -> Offset {
        let lost = self.of(id).0.iter().map(Loss::offsets).find(|lost| lost.start < end && end <= lost.end);
        lost.map_or(end, |lost| self.surviving_end(id, lost.start))
    }

    pub(crate) fn of(&self, id: PartitionId) -> &Lost {
        static NONE: Lost = Lost(Vec::new());
        self.0.get(&id).map_or(&NONE, |past| &past.lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_reaches_from_the_divergence_to_the_high_watermark_of_the_deposed_leader() {
        let (mut losses, id) =
            (Losses::default(), PartitionId { topic: crate::tiering::UNKNOWN_TOPIC, index: 0 });
        let at = |end: i64| Moment::default().plus(Duration::from_secs(end.unsigned_abs()));
        let observe = |losses: &mut Losses, entries: &[(i32, i64)], oldest, end: i64| {
            let mut epochs = LeaderEpochCache::default();
            entries.iter().for_each(|(epoch, start)| _ = epochs.assign(LeaderEpoch(*epoch), Offset(*start)));
            let seen = Sighting {
                leader: Some((epochs, Offset(end))),
                stable: Some((Offset(end), Offset(end - 1))),
                oldest_epoch: Some(LeaderEpoch(oldest)),
                high_watermark: Offset(end),
                log_ends: BTreeMap::new(),
            };
            losses.observe(id, seen, at(end));
        };
        observe(&mut losses, &[(0, 0)], 0, 3);
        observe(&mut losses, &[(0, 0), (1, 4)], 1, 7);
        losses.permit(id, LeaderEpoch(2), Offset(i64::MAX));
        for (oldest, end) in [(1, 8), (1, 9), (2, 20)] {
            assert!(losses.of(id).contains(25), "a response of the deposed leader may still arrive");
            assert!(losses.of(id).may_include(at(25)));
            observe(&mut losses, &[(0, 0), (2, 6)], oldest, end);
        }
        assert_eq!(Vec::from_iter((0..30).filter(|offset| losses.contains(id, *offset))), [4, 5, 6, 7, 8]);
        assert_eq!([3, 9, 10].map(|end| losses.surviving_end(id, Offset(end)).0), [3, 4, 10]);
        let lost = losses.of(id);
        assert_eq!([0..4, 8..12, 20..30].map(|offsets| lost.overlaps(offsets)), [false, true, false]);
        assert_eq!([1, 2, 8, 9].map(|offset| lost.is_unstable(offset)), [false, true, true, false]);
        assert_eq!([9, 10].map(|time| lost.may_include(at(time))), [true, false]);
    }
}
