//! The tiered offsets in Fetch, and the start of a follower at the end of a segment in the bucket.
//!
//! A follower must start there if the leader has deleted its next records from the disk. An empty one does so by default, to copy
//! only the tail, and copies the leader's log if the bucket fails.

use std::sync::Arc;

use quorate_protocol::{
    errors::ErrorCode,
    fetch::FetchPartition,
    fetch_response::{FetchedPartition, LeaderTiers},
};

use super::Tiering;
use crate::{
    ids::{NodeId, Offset},
    log::RemoteRange,
    partition::replica::{Position, Replica, Role, State, follower::Follower},
    tiered::{
        manifest::{RemoteLog, RemoteSegment},
        segment::SegmentMeta,
    },
};

/// The start of a follower from the bucket. The follower does not fetch until this is dropped.
pub(crate) struct TieredStart {
    pub(crate) replica: Arc<Replica>,
    pub(crate) tiered_epoch: u32,
    /// The follower can copy the leader's log instead.
    pub(crate) is_optional: bool,
    position: Position,
    /// The log start offset of the leader.
    log_start: Offset,
    /// The log starts at the first end of a segment from this offset on.
    target: Offset,
}

impl Tiering<'_> {
    /// Completes the response to a follower's fetch, and records its local start. Takes no lock unless the topic is tiered.
    pub(crate) fn complete_response(
        &self,
        follower: NodeId,
        wanted: &FetchPartition,
        is_remote: bool,
        fetched: &mut FetchedPartition,
    ) {
        if !self.is_enabled() || !fetched.error.is_none() || fetched.diverging.is_some() {
            return;
        }
        let Ok(mut guard) = self.replica.lock_unless_truncating() else { return };
        let state = &mut *guard;
        if state.has_unordered_offsets {
            return;
        }
        let (Role::Leader(leader), Some(tiers)) = (&mut state.role, &state.tiering.tiers) else { return };
        leader.record_local_start(follower, wanted.local_start.unwrap_or_default());
        let local_start = state.log.local_start();
        // A leader that has just been confirmed may have lowered it since the read.
        fetched.log_start = state.log.log_start();
        fetched.tiers =
            Some(LeaderTiers::new(tiers.settings.tiered_epoch, local_start, state.log.tiered().end()));
        if is_remote && fetched.log_start <= wanted.offset {
            fetched.error = ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE;
        }
    }

    /// Returns the start from the bucket that the response to a fetch from `position` calls for, in place of its records.
    pub(crate) fn begin_start(&self, position: &Position, fetched: &FetchedPartition) -> Option<TieredStart> {
        let leader = fetched.tiers?;
        let tiered_end = leader.tiered_end.filter(|end| position.offset <= *end)?;
        let mut follower = Follower::lock(self.replica, position).ok()?;
        let state = &mut *follower.state;
        let tiers = state
            .tiering
            .tiers
            .as_mut()
            .filter(|tiers| tiers.settings.tiered_epoch == leader.tiered_epoch)?;
        let is_required = fetched.error == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE
            || (state.log.tiered().lacks_remote_producers() && fetched.log_start < position.offset);
        let is_preferred = tiers.settings.starts_at_tiered_end
            && state.log.local_start() == position.offset
            && position.offset < tiered_end
            && tiers.copies_from != Some(position.offset);
        if !is_required && !is_preferred {
            return None;
        }
        tiers.is_starting = true;
        let needed = leader.local_start.max(position.offset);
        Some(TieredStart {
            replica: self.replica.clone(),
            tiered_epoch: leader.tiered_epoch,
            is_optional: !is_required,
            position: *position,
            log_start: fetched.log_start,
            target: if tiers.settings.starts_at_tiered_end { tiered_end.max(needed) } else { needed },
        })
    }
}

impl TieredStart {
    /// Returns the segment after which the log starts; `None` if the manifest lacks it.
    pub(crate) fn last_segment(&self, remote: &RemoteLog) -> Option<RemoteSegment> {
        remote.segment_of(self.target.plus(-1)).copied()
    }

    /// Starts the log at `end`, with the leader epochs and the producer states there. The change is synced, so it blocks. Does
    /// nothing if the follower has another position by now.
    pub(crate) fn complete(&self, remote: &RemoteLog, end: Offset, last: &SegmentMeta) -> Result<(), String> {
        let Ok(mut follower) = Follower::lock(&self.replica, &self.position) else { return Ok(()) };
        let tiered_epoch = follower.state.tiering.tiers.as_ref().map(|tiers| tiers.settings.tiered_epoch);
        if tiered_epoch != Some(self.tiered_epoch) {
            return Ok(());
        }
        let log_start = self.log_start.max(remote.log_start()).min(end);
        let restarted = self.replica.tiering().restart_after(
            &mut follower.state,
            RemoteRange { log_start, end, epochs: remote.epochs() },
            Some(last),
        );
        follower.finish();
        restarted
    }
}

impl Drop for TieredStart {
    fn drop(&mut self) {
        let (replica, mut state) = (&self.replica, self.replica.state.lock());
        // The update of a removed replica would take its successor out of the fetch session.
        if state.is_stopped() {
            return;
        }
        if let Some(tiers) = &mut state.tiering.tiers {
            (tiers.is_starting, tiers.copies_from) = (false, Some(self.position.offset));
        }
        replica.enqueue(&replica.in_fetch_updates, &replica.queues.fetch_updates);
    }
}

impl State {
    /// Takes over the log start offset of a leader whose log continues this one, and the tiered end offset if it has one.
    pub(in crate::partition::replica) fn follow_log_start(
        &mut self,
        log_start: Offset,
        leader: Option<LeaderTiers>,
    ) {
        let tiered_epoch = self.tiering.tiers.as_ref().map(|tiers| tiers.settings.tiered_epoch);
        match leader
            .filter(|leader| Some(leader.tiered_epoch) == tiered_epoch)
            .map(|leader| leader.tiered_end)
        {
            Some(Some(end)) => self.log.tiered_mut().confirm(log_start, end.max(log_start)),
            // The leader may have lost its checkpoint, and take its local start for the log start offset.
            Some(None) if self.log.tiered().end().is_some() => {}
            Some(None) | None => self.log.raise_log_start(log_start),
        }
    }
}
