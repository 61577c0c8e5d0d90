//! The follower role: appends the leader's batches, and truncates the log where it diverges.

mod truncate;

use std::sync::Arc;

use parking_lot::MutexGuard;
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

use super::{Replica, Role, State, lock::Truncating};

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
    /// Returns the fetch position. `None` if the partition has no other leader, or the log is out of service or about to be emptied.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        let state = self.state.lock();
        let Role::Follower(following) = state.role else { return None };

        if following.leader == NodeId::NONE
            || state.log.unusable().is_some()
            || state.tiering.suspends_fetches()
            || state.must_be_copied_again()
        {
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
        let follower = Follower::lock(self, position)?;
        match records {
            Ok(records) => follower.append(records, response, tiers),
            Err(error) => Err(follower.refuse(error, response)),
        }
    }
}

/// A locked follower that still has the position of a fetch. Only it applies the leader's response.
pub(super) struct Follower<'a> {
    replica: &'a Arc<Replica>,
    pub(super) state: MutexGuard<'a, State>,
    position: &'a Position,
}

impl<'a> Follower<'a> {
    /// Takes the lock, unless the replica has another role, leader epoch or log end by now.
    pub(super) fn lock(replica: &'a Arc<Replica>, position: &'a Position) -> Result<Self, FollowError> {
        let state = replica.state.lock();
        let is_current = state.following().is_some_and(|following| following.epoch == position.leader_epoch)
            && state.log.end_offset() == position.offset;
        is_current.then_some(Self { replica, state, position }).ok_or(FollowError::StalePosition)
    }

    /// Publishes the changes, and releases the lock.
    pub(super) fn finish(self) {
        self.replica.advance_and_notify(self.state, self.replica.clock.now());
    }

    /// Rejects invalid batches. If the first one has a lower leader epoch than this log, that of the log is damaged.
    fn refuse(mut self, error: ReplicationError, response: &FetchedData<'_>) -> FollowError {
        if let ReplicationError::EpochFell { last, .. } = error
            && last == self.position.last_epoch
            && BatchHeader::parse(response.records).is_ok_and(|first| first.leader_epoch < last)
        {
            self.state.log.mark_last_epoch_damaged();
        }
        self.replica.append_failed(self.state, error.into())
    }

    fn append(
        mut self,
        mut records: MemoryRecords<'_>,
        response: &FetchedData<'_>,
        tiers: Option<LeaderTiers>,
    ) -> Result<(), FollowError> {
        let lag = |state: &State| response.high_watermark.0.saturating_sub(state.log.end_offset().0);
        let bytes = self.state.bytes_with_space(&records);
        if bytes == 0 && !records.headers().is_empty() {
            self.replica.traffic.set_follower_lag(lag(&self.state));
            // A higher log start offset lets retention free space.
            self.follow_offsets(response, tiers);
            self.finish();
            return Err(FollowError::DiskFull);
        }
        if let Some(prefix) = records.bytes().get(..bytes).filter(|_| bytes < records.bytes().len()) {
            records = MemoryRecords::parse(prefix, |_| Ok::<_, ReplicationError>(()))?;
        }
        if let Some(first) = response.batch_around(self.position.offset) {
            let _truncating = Truncating::begin(self.replica);
            self.begin_inside_batch(&first)?;
        }
        if let Some(end) = response.removed_tombstones_end {
            self.state.log.raise_removed_tombstones_end(end).map_err(AppendError::Disk)?;
        }
        if !records.headers().is_empty() {
            let buffers = self.direct_buffers();
            if let Err(error) = self.state.append_records_with(&records, buffers.as_ref()) {
                return Err(self.replica.append_failed(self.state, error.into()));
            }
            self.replica.expire_producers_before_gap(&mut self.state.producers);
            self.state.cleaned_end = response.cleaned_end;
            self.replica.traffic.replicated(response.records.len());
        }
        self.replica.traffic.set_follower_lag(lag(&self.state));
        self.follow_offsets(response, tiers);
        self.finish();
        Ok(())
    }

    /// Returns the buffers for direct writes if fetched batches count only when they are synced, and nothing reads them soon.
    /// Coordinators read the internal topics, and the log cleaner the compacted ones.
    fn direct_buffers(&self) -> Option<Arc<DirectBuffers>> {
        let settings = self.replica.settings.load();
        let is_unread = !settings.compacted && !is_internal(&self.replica.topic);
        self.state
            .syncs
            .directory
            .as_ref()
            .filter(|_| settings.is_synced() && is_unread)?
            .direct_buffers
            .clone()
    }

    /// The leader's log starts inside of its first batch, because the first records were deleted. The response has the
    /// whole batch: an empty log starts at its base offset.
    fn begin_inside_batch(&mut self, first: &BatchHeader) -> Result<(), FollowError> {
        if self.state.log.log_start() == self.state.log.end_offset() {
            self.state.log.truncate_fully_and_start_at(first.base_offset)?;
            self.state.high_watermark = self.state.high_watermark.min(first.base_offset);
            return Ok(());
        }
        let gap = ReplicationError::Gap { sent: first.base_offset, log_end: self.state.log.end_offset() };
        Err(gap.into())
    }

    fn follow_offsets(&mut self, response: &FetchedData<'_>, tiers: Option<LeaderTiers>) {
        // Many followers share this thread, so retention deletes the files.
        if self.state.log.unusable().is_none() {
            self.state.follow_log_start(response.log_start, tiers);
        }
        let (start, end) = (self.state.log.local_start(), self.state.log.end_offset());
        self.state.high_watermark =
            high_watermark(self.state.high_watermark, response.high_watermark, end).max(start);
    }
}
