//! Truncation of a follower's log. It syncs files with the lock held, so event loops do not wait for it.

use std::sync::{Arc, atomic::Ordering};

use parking_lot::MutexGuard;
use quorate_protocol::fetch_response::EpochEndOffset;

use super::{FollowError, NotServed, Position, Replica, State};
use crate::{
    ids::Offset,
    log::{Log, TruncateError, Unusable, producer_states::ProducerStates},
    metadata::restore::is_loss_between,
    partition::follower::truncation_point,
};

/// Marks a replica as truncating until it is dropped. Exists only while the lock is held.
pub(super) struct Truncating<'a>(&'a Replica);

impl<'a> Truncating<'a> {
    pub(super) fn begin(replica: &'a Replica) -> Self {
        replica.is_truncating.store(true, Ordering::Release);
        Self(replica)
    }
}

impl Drop for Truncating<'_> {
    fn drop(&mut self) {
        self.0.is_truncating.store(false, Ordering::Release);
    }
}

impl Replica {
    /// Returns whether the lock is held for a truncation.
    #[must_use]
    pub fn is_truncating(&self) -> bool {
        self.is_truncating.load(Ordering::Acquire)
    }

    /// Takes the lock. A former leader truncates just when clients with old metadata still send to it.
    pub(super) fn lock_unless_truncating(&self) -> Result<MutexGuard<'_, State>, NotServed> {
        const RECHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(2);
        while !self.is_truncating() {
            if let Some(guard) = self.state.try_lock_for(RECHECK_INTERVAL) {
                return Ok(guard);
            }
        }
        Err(NotServed::NotLeader)
    }

    /// As [`Replica::with_log`], for network threads.
    ///
    /// # Errors
    /// The log is being truncated.
    pub fn inspect_log<T>(&self, inspect: impl FnOnce(&Log, &ProducerStates) -> T) -> Result<T, NotServed> {
        self.lock_unless_truncating().map(|state| inspect(&state.log, &state.producers))
    }

    /// Truncates the log where it diverges from the leader's. Committed records are truncated only after an unclean
    /// election; that is logged.
    ///
    /// # Errors
    /// [`FollowError`].
    pub fn truncate(
        self: &Arc<Self>,
        position: &Position,
        leader: EpochEndOffset,
    ) -> Result<Offset, FollowError> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        state.check_following(position)?;
        let point = truncation_point(state.log.epochs(), state.log.end_offset(), leader);
        if state.has_committed_from(point) {
            return Err(self.keep_diverged_log(guard, point));
        }
        if state.predates_loss(point, position) {
            tracing::error!(
                "{}-{}: the leader that was elected after the loss of metadata lacks the records from offset {point} on, \
                 which may have been acknowledged. The files of this replica are kept as -stray",
                self.topic,
                self.partition.index
            );
            return Err(self.mark_diverged(guard, point));
        }
        let point = state.uncleaned_truncation(point);
        let truncating = Truncating::begin(self);
        // At the log end, only leader epochs without records are removed.
        if point < state.log.end_offset() {
            tracing::info!(
                "{}-{}: truncated from offset {} to {point}, where the log diverges from the leader of epoch {}",
                self.topic,
                self.partition.index,
                state.log.end_offset(),
                position.leader_epoch
            );
        }
        // During a repair, the leader may lack these records because of damage too.
        let end = state.log.truncate(point, state.may_restore())?;
        self.after_truncation(state)?;
        drop(truncating);
        self.advance_and_notify(guard, self.clock.now());
        Ok(end)
    }

    /// Deletes all records and restarts the log at the leader's log start, because the leader has deleted everything
    /// that this log has. With `lacks_tombstones`, the log cleaner of the leader has removed tombstones that this log has
    /// not received: the records are copied again, without those that the tombstones delete.
    ///
    /// # Errors
    /// [`FollowError`].
    pub fn truncate_fully_and_start_at(
        self: &Arc<Self>,
        position: &Position,
        leader_start: Offset,
        lacks_tombstones: bool,
    ) -> Result<(), FollowError> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        state.check_following(position)?;
        // The leader checks for tombstones only if it has all records of this log.
        if !lacks_tombstones && state.has_committed_from(leader_start) {
            return Err(self.keep_diverged_log(guard, leader_start));
        }
        let truncating = Truncating::begin(self);
        tracing::info!(
            "{}-{}: truncated fully, the log starts at the leader's log start offset {leader_start}{}",
            self.topic,
            self.partition.index,
            if lacks_tombstones {
                ", because the leader has removed tombstones that this log lacks"
            } else {
                ""
            }
        );
        state.log.truncate_fully_and_start_at(leader_start)?;
        state.log.raise_log_start(leader_start);
        state.high_watermark =
            if lacks_tombstones { leader_start } else { state.high_watermark.max(leader_start) };
        self.after_truncation(state)?;
        drop(truncating);
        self.advance_and_notify(guard, self.clock.now());
        Ok(())
    }

    /// Takes the log out of service instead of truncating it. An empty one replaces it, and its files are kept.
    fn keep_diverged_log(self: &Arc<Self>, guard: MutexGuard<'_, State>, from: Offset) -> FollowError {
        tracing::error!(
            "{}-{}: the leader lacks the committed records from offset {from} to {} although it was elected cleanly, and has \
             committed others. The files of this replica are kept as -stray: copy these records from them",
            self.topic,
            self.partition.index,
            guard.high_watermark
        );
        self.mark_diverged(guard, from)
    }

    fn mark_diverged(self: &Arc<Self>, mut guard: MutexGuard<'_, State>, from: Offset) -> FollowError {
        guard.log.mark_diverged(from);
        self.advance_and_notify(guard, self.clock.now());
        TruncateError::from(Unusable::Diverged(from)).into()
    }

    fn after_truncation(self: &Arc<Self>, state: &mut State) -> Result<(), FollowError> {
        self.reload_producers(state)?;
        let end = state.log.end_offset();
        // A resync is no failure, and the high watermark of a copy may only be the start of an empty log.
        if end < state.high_watermark && !state.mirror.is_copy() {
            tracing::error!(
                "{}-{}: truncated visible records from offset {end} to {}, because the leader was elected uncleanly",
                self.topic,
                self.partition.index,
                state.high_watermark
            );
        }
        state.high_watermark = state.high_watermark.min(end);
        self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        Ok(())
    }
}

impl State {
    /// Returns whether the log has a record at `offset` from before a loss of metadata. The election after the loss may not have
    /// considered this replica, and its high watermark may lag behind the acknowledged records.
    fn predates_loss(&self, offset: Offset, position: &Position) -> bool {
        let offset = offset.max(self.log.start_offset());
        let epoch = self.log.epochs().epoch_for_offset(offset).filter(|_| offset < self.log.end_offset());
        // The batches of a copy have the epochs of another cluster.
        !self.mirror.is_copy() && epoch.is_some_and(|epoch| is_loss_between(epoch, position.leader_epoch))
    }

    fn has_committed_from(&self, offset: Offset) -> bool {
        self.committed_end().is_some_and(|committed| offset < committed.end)
    }
}
