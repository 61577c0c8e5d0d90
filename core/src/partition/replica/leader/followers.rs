//! The positions of a leader's followers.

use std::time::Duration;

use quorate_protocol::fetch_response::EpochEndOffset;

use super::Leader;
use crate::{
    ids::{LeaderEpoch, NodeId, Offset},
    partition::{
        last_request::LastRequest,
        leader::{FollowerFetch, LeaderState},
        replica::{FetchError, FetchQuery, LogReadResult, NotServed, Reader, Replica, Role, ack_end},
        settings::Settings,
    },
    runtime::Moment,
};

impl Replica {
    /// Returns the ISR and the maximal ISR; `None` if this replica is not the leader.
    #[must_use]
    pub fn in_sync(&self) -> Option<(Vec<NodeId>, Vec<NodeId>)> {
        let state = self.state.lock();
        let Role::Leader(leader) = &state.role else { return None };
        Some((leader.in_sync().current().to_vec(), leader.in_sync().maximal().to_vec()))
    }

    /// Returns a follower that can serve a consumer from an offset, and has sent a request within `contact_timeout`. `None`
    /// for an empty partition, whose followers may be dormant.
    pub fn preferred_read_replica(
        &self,
        from: Offset,
        contact_timeout: Duration,
        is_near: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let (now, state) = (self.clock.now(), self.lock_unless_truncating().ok()?);
        let leader = state.leading(LeaderEpoch::NONE).ok().filter(|_| state.high_watermark > Offset(0))?;
        leader.read_replica(from, |node, contact| now.since(contact) <= contact_timeout && is_near(node))
    }

    /// Returns whether this replica leads, and its high watermark waits for the follower.
    #[must_use]
    pub fn waits_for(&self, follower: NodeId) -> bool {
        let Ok(state) = self.lock_unless_truncating() else { return false };
        let ack_end = state.ack_end(&self.settings.load());
        matches!(&state.role, Role::Leader(leader) if leader.waits_for(follower, ack_end, self.clock.now()))
    }

    /// Called when a follower has removed the partition from its fetch session.
    pub fn left_session(&self, session: &LastRequest) {
        if let Ok(mut state) = self.lock_unless_truncating()
            && let Role::Leader(leader) = &mut state.role
        {
            leader.left_session(session);
        }
    }

    /// See [`LeaderState::last_isr_contact`].
    ///
    /// # Errors
    /// [`NotServed`].
    pub fn last_isr_contact(&self, epoch: LeaderEpoch) -> Result<Option<Moment>, NotServed> {
        self.lock_unless_truncating()?.leading(epoch).map(LeaderState::last_isr_contact)
    }
}

impl Leader<'_> {
    /// Records the position of a follower, and adds the state of its copy of a compacted log to `result`.
    pub(in crate::partition::replica) fn record_fetch(
        &mut self,
        query: &FetchQuery,
        settings: &Settings,
        now: Moment,
        result: &mut LogReadResult,
    ) -> Result<(), FetchError> {
        let Reader::Replica {
            node,
            broker_epoch,
            log_start,
            synced_end,
            cleaned_end,
            is_disk_full,
            ref last_request,
            ..
        } = query.reader
        else {
            return Ok(());
        };
        let follower_end = synced_end
            .or(settings.is_synced().then_some(Offset(0)))
            .map_or(query.from, |end| end.min(query.from));

        let last_request = last_request.clone();
        let fetch =
            FollowerFetch { node, broker_epoch, end: follower_end, log_start, is_disk_full, last_request };
        self.state.fetched(fetch, ack_end(self.log, settings), self.high_watermark, now)?;
        let cleaned_end = self.follower_cleaned_end(cleaned_end, query.from == log_start);
        result.removed_tombstones_end = self.check_tombstones(node, query.from, cleaned_end, now)?;
        result.cleaned_end = self.next_cleaned_end(query.from, cleaned_end);
        Ok(())
    }

    /// Returns the offset below which no record of this log supersedes one of the follower's. A reported end does not count
    /// if it is that of other records, which an unclean election has truncated.
    fn follower_cleaned_end(&self, reported: Option<EpochEndOffset>, is_empty: bool) -> Offset {
        if is_empty {
            return Offset(i64::MAX);
        }
        let in_this_log = |reported: EpochEndOffset| {
            let own = self.log.end_offset_for_epoch(reported.epoch)?;
            (own.epoch == reported.epoch).then_some(own.end.min(reported.end))
        };
        reported.and_then(in_this_log).unwrap_or(Offset(0))
    }

    /// Returns the cleaned end of a follower after it has appended records of this log; `None` once it has reached it.
    fn next_cleaned_end(&self, from: Offset, cleaned_end: Offset) -> Option<EpochEndOffset> {
        let end = Some(cleaned_end.min(self.log.first_dirty_offset())).filter(|end| from < *end)?;
        Some(EpochEndOffset { epoch: self.log.epochs().epoch_for_offset(Offset(end.0 - 1))?, end })
    }

    /// Checks that a follower has all tombstones that were removed here, or copies the log. Returns their end for a
    /// follower that has not reached it.
    fn check_tombstones(
        &mut self,
        node: NodeId,
        from: Offset,
        cleaned_end: Offset,
        now: Moment,
    ) -> Result<Option<Offset>, FetchError> {
        let removed_end = self.log.removed_tombstones_end();
        let position = (from, cleaned_end >= removed_end);
        let has_all = self.state.tombstone_followers_mut().fetched(node, position, removed_end, now);
        // A member of the ISR had the tombstones, and keeps its records.
        // A follower of a tiered topic would start at the tiered end offset again.
        if !has_all && !self.state.in_sync().maximal().contains(&node) && !self.log.is_tiered() {
            let start = self.log.local_start();
            return Err(FetchError::LacksTombstones { requested: from, start, removed_end });
        }
        Ok(Some(removed_end).filter(|end| from < *end))
    }
}
