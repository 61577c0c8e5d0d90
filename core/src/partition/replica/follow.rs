//! The follower role: fetch position and append of fetched records.

use std::sync::Arc;

use quorate_protocol::{
    batch::{BatchHeader, MemoryRecords},
    fetch_response::{EpochEndOffset, FetchedPartition, LeaderTiers},
};
use thiserror::Error;

use crate::{
    ids::{LeaderEpoch, NodeId, Offset},
    log::{AppendError, DirectBuffers, ReadError, TruncateError},
    metadata::internal_topics::is_internal,
    partition::follower::{ReplicationError, check_replicated, high_watermark},
};

use super::{Replica, Role, State, truncate::Truncating};

/// Fetch position of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// [`NodeId::NONE`] if the partition has no leader.
    pub leader: NodeId,
    pub leader_epoch: LeaderEpoch,
    /// Fetch offset: the log end offset.
    pub offset: Offset,
    /// Leader epoch of the last record; [`LeaderEpoch::NONE`] for an empty log.
    pub last_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub synced_end: Offset,
    /// See [`removed_tombstones`](crate::partition::removed_tombstones).
    pub cleaned_end: Option<EpochEndOffset>,
    pub high_watermark: Offset,
    /// The end of the records that this follower does not truncate.
    pub committed_end: Option<EpochEndOffset>,
}

#[derive(Clone, Copy, Debug)]
pub struct FetchedData<'a> {
    /// Batches, of which the last may be incomplete.
    pub records: &'a [u8],
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// The leader's log lacks tombstones below this offset.
    pub removed_tombstones_end: Option<Offset>,
    /// The cleaned end of the log with these records.
    pub cleaned_end: Option<EpochEndOffset>,
}

impl<'a> FetchedData<'a> {
    /// Returns the data of a response with these `records`.
    #[must_use]
    pub fn of(fetched: &FetchedPartition, records: &'a [u8]) -> Self {
        let FetchedPartition { high_watermark, log_start, removed_tombstones_end, cleaned_end, .. } =
            *fetched;
        Self { records, high_watermark, log_start, removed_tombstones_end, cleaned_end }
    }

    /// Returns the first batch if `offset` is inside of it. Its append begins with a truncation.
    #[must_use]
    pub fn batch_around(&self, offset: Offset) -> Option<BatchHeader> {
        let first = BatchHeader::parse(self.records).ok();
        first.filter(|first| first.base_offset < offset && first.next_offset() > offset)
    }
}

#[derive(Debug, Error)]
pub enum FollowError {
    /// The replica has another leader epoch or log end by now: the response is discarded.
    #[error("the fetch position is stale")]
    StalePosition,
    /// The reserve is for the metadata log, and for appends that free space.
    #[error("less than quorate.log.reserve.bytes is free in the log directory")]
    DiskFull,
    /// The records of the response are invalid.
    #[error(transparent)]
    Refused(#[from] ReplicationError),
    /// The disk has failed, or the log is out of service.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The disk has failed, or the log is out of service.
    #[error(transparent)]
    Truncate(#[from] TruncateError),
    /// The disk has failed, or the log is out of service.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl Replica {
    /// Returns the fetch position. `None` if the partition has no other leader, or the log is out of service.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        let state = self.state.lock();
        let Role::Follower(following) = state.role else { return None };
        let is_starting = state.tiers.as_ref().is_some_and(|tiers| tiers.is_starting);
        if following.leader == NodeId::NONE || state.log.unusable().is_some() || is_starting {
            return None;
        }
        Some(Position {
            leader: following.leader,
            leader_epoch: following.epoch,
            offset: state.log.end_offset(),
            last_epoch: state.log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
            log_start: state.log.log_start(),
            synced_end: state.log.synced_end(),
            // Another leader may have removed the marker of a transaction that is open here.
            cleaned_end: state.cleaned_end.filter(|_| state.producers.open_transaction_count() == 0),
            high_watermark: state.high_watermark,
            committed_end: state.committed_end(),
        })
    }

    /// Marks the replica as taken from [`WorkQueues::fetch_updates`](super::WorkQueues::fetch_updates): the next update
    /// enqueues it again.
    pub fn take_fetch_update(&self) {
        self.in_fetch_updates.store(false, std::sync::atomic::Ordering::Release);
    }

    /// Appends the records of a response to a fetch from `position`.
    ///
    /// # Errors
    /// [`FollowError`]: nothing was appended.
    pub fn append_as_follower(
        self: &Arc<Self>,
        position: &Position,
        response: &FetchedData<'_>,
    ) -> Result<(), FollowError> {
        self.append_with_tiers(position, response, None)
    }

    /// As [`Replica::append_as_follower`], for any topic.
    pub(crate) fn append_with_tiers(
        self: &Arc<Self>,
        position: &Position,
        response: &FetchedData<'_>,
        tiers: Option<LeaderTiers>,
    ) -> Result<(), FollowError> {
        let first = response.batch_around(position.offset);
        let from = first.map_or(position.offset, |first| first.base_offset);
        // Checksums are computed without the lock, because nothing else appends to a follower.
        let records = check_replicated(response.records, from, position.last_epoch, position.leader_epoch);
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if let Err(ReplicationError::EpochFell { last, .. }) = records
            && last == position.last_epoch
            && state.check_following(position).is_ok()
            && BatchHeader::parse(response.records).is_ok_and(|first| first.leader_epoch < last)
        {
            state.log.mark_last_epoch_damaged();
        }
        let mut records = match records {
            Ok(records) => records,
            Err(error) => return Err(self.append_failed(guard, error.into())),
        };
        state.check_following(position)?;
        let lag = |state: &State| response.high_watermark.0.saturating_sub(state.log.end_offset().0);
        let bytes = state.bytes_with_space(&records);
        if bytes == 0 && !records.headers().is_empty() {
            self.traffic.set_follower_lag(lag(state));
            // A higher log start offset lets retention free space.
            state.follow_offsets(response, tiers);
            self.advance_and_notify(guard, self.clock.now());
            return Err(FollowError::DiskFull);
        }
        if let Some(prefix) = records.bytes().get(..bytes).filter(|_| bytes < records.bytes().len()) {
            records = MemoryRecords::parse(prefix, |_| Ok::<_, ReplicationError>(()))?;
        }
        if let Some(first) = first {
            let _truncating = Truncating::begin(self);
            state.begin_inside_batch(&first)?;
        }
        if let Some(end) = response.removed_tombstones_end {
            state.log.raise_removed_tombstones_end(end).map_err(AppendError::Disk)?;
        }
        if !records.headers().is_empty() {
            let buffers = self.direct_buffers(state);
            if let Err(error) = state.append_records_with(&records, buffers.as_ref()) {
                return Err(self.append_failed(guard, error.into()));
            }
            self.expire_producers_before_gap(&mut state.producers);
            state.cleaned_end = response.cleaned_end;
            self.traffic.replicated(response.records.len());
        }
        self.traffic.set_follower_lag(lag(state));
        state.follow_offsets(response, tiers);
        self.advance_and_notify(guard, self.clock.now());
        Ok(())
    }

    /// Returns the buffers for direct writes if fetched batches count only when they are synced, and nothing reads them soon.
    /// Coordinators read the internal topics, and the log cleaner the compacted ones.
    fn direct_buffers(&self, state: &State) -> Option<Arc<DirectBuffers>> {
        let settings = self.settings.load();
        let is_unread = !settings.compacted && !is_internal(&self.topic);
        state.syncs.directory.as_ref().filter(|_| settings.is_synced() && is_unread)?.direct_buffers.clone()
    }
}

impl State {
    /// Checks that the leader epoch and the log end are still those of the fetch.
    pub(super) fn check_following(&self, position: &Position) -> Result<(), FollowError> {
        match &self.role {
            Role::Follower(following)
                if following.epoch == position.leader_epoch && self.log.end_offset() == position.offset =>
            {
                Ok(())
            }
            _ => Err(FollowError::StalePosition),
        }
    }

    /// The leader's log starts inside of its first batch, because the first records were deleted. The response has the
    /// whole batch: an empty log starts at its base offset.
    fn begin_inside_batch(&mut self, first: &BatchHeader) -> Result<(), FollowError> {
        if self.log.log_start() == self.log.end_offset() {
            self.log.truncate_fully_and_start_at(first.base_offset)?;
            self.high_watermark = self.high_watermark.min(first.base_offset);
            return Ok(());
        }
        let gap = ReplicationError::Gap { sent: first.base_offset, log_end: self.log.end_offset() };
        Err(gap.into())
    }

    fn follow_offsets(&mut self, response: &FetchedData<'_>, tiers: Option<LeaderTiers>) {
        // Many followers share this thread, so retention deletes the files.
        if self.log.unusable().is_none() {
            self.follow_log_start(response.log_start, tiers);
        }
        let (start, end) = (self.log.start_offset(), self.log.end_offset());
        self.high_watermark = high_watermark(self.high_watermark, response.high_watermark, end).max(start);
    }
}
