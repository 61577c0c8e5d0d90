//! The ends of leader epochs in a mirrored partition.
//!
//! ```text
//! epoch   3 (source)     5 (source)             65541 (leader)
//!         |--------------|-------------|--------|
//! offset  0              120        election  log end
//! ```
//! Batches keep the epochs of the source. While the topic is mirroring, the leader's own epoch begins at the current log end,
//! and is not in the log's epochs.

use quorate_protocol::fetch_response::EpochEndOffset;

use crate::ids::{LeaderEpoch, Offset};
use crate::partition::leader::LeaderState;
use crate::partition::replica::{FetchQuery, Reader, Role, State};

impl State {
    /// Returns the offset at which the batches of earlier leader epochs end at the latest.
    pub(in crate::partition::replica) fn own_epoch_start(&self, leader: &LeaderState) -> Offset {
        if self.mirror.is_mirroring() { Offset(i64::MAX) } else { leader.epoch_start() }
    }

    /// As [`Log::end_offset_for_epoch`](crate::log::Log::end_offset_for_epoch), with the leader's own epoch.
    pub(in crate::partition::replica) fn end_offset_for_epoch(
        &self,
        requested: LeaderEpoch,
    ) -> Option<EpochEndOffset> {
        self.log.end_offset_for_epoch(requested).or_else(|| {
            let Role::Leader(leader) = &self.role else { return None };
            let epoch = self.log.latest_epoch().filter(|_| requested < leader.epoch()).unwrap_or(requested);
            (self.mirror.is_mirroring() && (LeaderEpoch(0)..=leader.epoch()).contains(&requested))
                .then_some(EpochEndOffset { epoch, end: self.log.end_offset() })
        })
    }

    /// Returns the offset beyond which a reader's records do not count as equal to those with the same epoch in this log.
    ///
    /// Before its first fetch, a follower may have records that an earlier leader has copied and not committed. This leader has
    /// fetched those offsets again, and the source may have compacted or replaced them in between.
    pub(in crate::partition::replica) fn comparable_end(&self, reader: &Reader) -> Offset {
        match (&self.role, reader) {
            (Role::Leader(leader), Reader::Replica { node, committed_end, .. })
                if self.mirror.is_mirroring() && !leader.has_fetched(*node) =>
            {
                leader.epoch_start().max(committed_end.map_or(Offset(0), |committed| committed.end))
            }
            _ => Offset(i64::MAX),
        }
    }

    /// Returns the divergence of a follower whose batches have no leader epoch, because the source has converted them from an
    /// old message format.
    pub(in crate::partition::replica) fn divergence_without_epochs(
        &self,
        query: &FetchQuery,
        comparable_end: Offset,
    ) -> Option<EpochEndOffset> {
        let Reader::Replica { log_start, .. } = query.reader else { return None };
        if self.mirror.state.is_none() || query.from <= log_start || query.from < self.log.log_start() {
            return None;
        }
        let end = self.log.epochs().entries().first().map_or(self.log.end_offset(), |first| first.start);
        let end = end.min(comparable_end);
        // In a response, epoch -1 stands for no divergence.
        (end < query.from).then_some(EpochEndOffset { epoch: LeaderEpoch(0), end })
    }

    /// Returns whether a consumer may have read records in the source that this copy does not have yet.
    pub(in crate::partition::replica) fn is_ahead_of_copy(&self, query: &FetchQuery) -> bool {
        let end = self.log.end_offset();
        let has_later_epoch = || self.with_epoch(end).is_some_and(|last| last.epoch > query.last_epoch);
        query.from > end
            && self.mirror.is_copy()
            && !matches!(query.reader, Reader::Replica { .. })
            && (query.last_epoch == LeaderEpoch::NONE || !has_later_epoch())
    }
}
