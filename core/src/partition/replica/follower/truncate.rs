//! Truncation of a follower's log.

use std::sync::Arc;

use quorate_protocol::fetch_response::EpochEndOffset;

use super::Follower;
use crate::{
    ids::Offset,
    log::{TruncateError, Unusable},
    metadata::restore::is_loss_between,
    partition::{
        follower::truncation_point,
        replica::{FollowError, Position, Replica, lock::Truncating},
    },
};

const LOGGER: &str = "quorate_core::partition::replica::truncate";

impl Replica {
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
        Follower::lock(self, position)?.truncate(leader).inspect_err(|_| self.tick())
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
        Follower::lock(self, position)?
            .truncate_fully(leader_start, lacks_tombstones)
            .inspect_err(|_| self.tick())
    }
}

impl Follower<'_> {
    fn truncate(mut self, leader: EpochEndOffset) -> Result<Offset, FollowError> {
        let point = truncation_point(self.state.log.epochs(), self.state.log.end_offset(), leader);
        if self.has_committed_from(point) {
            return Err(self.keep_diverged_log(point));
        }
        if self.predates_loss(point) {
            tracing::error!(
                target: LOGGER,
                "{}-{}: the leader that was elected after the loss of metadata lacks the records from offset {point} on, \
                 which may have been acknowledged. The files of this replica are kept as -stray",
                self.replica.topic,
                self.replica.partition.index
            );
            return Err(self.mark_diverged(point));
        }
        let point = self.state.uncleaned_truncation(point);
        let truncating = Truncating::begin(self.replica);
        // At the log end, only leader epochs without records are removed.
        if point < self.state.log.end_offset() {
            tracing::info!(
                target: LOGGER,
                "{}-{}: truncated from offset {} to {point}, where the log diverges from the leader of epoch {}",
                self.replica.topic,
                self.replica.partition.index,
                self.state.log.end_offset(),
                self.position.leader_epoch
            );
        }
        // During a repair, the leader may lack these records because of damage too.
        let keeps_segments = self.state.may_restore();
        let end = self.state.log.truncate(point, keeps_segments)?;
        self.after_truncation()?;
        drop(truncating);
        self.finish();
        Ok(end)
    }

    fn truncate_fully(mut self, leader_start: Offset, lacks_tombstones: bool) -> Result<(), FollowError> {
        // The leader checks for tombstones only if it has all records of this log.
        if !lacks_tombstones && self.has_committed_from(leader_start) {
            return Err(self.keep_diverged_log(leader_start));
        }
        let truncating = Truncating::begin(self.replica);
        tracing::info!(
            target: LOGGER,
            "{}-{}: truncated fully, the log starts at the leader's log start offset {leader_start}{}",
            self.replica.topic,
            self.replica.partition.index,
            if lacks_tombstones {
                ", because the leader has removed tombstones that this log lacks"
            } else {
                ""
            }
        );
        self.state.log.truncate_fully_and_start_at(leader_start)?;
        self.state.log.raise_log_start(leader_start);
        self.state.high_watermark =
            if lacks_tombstones { leader_start } else { self.state.high_watermark.max(leader_start) };
        self.after_truncation()?;
        drop(truncating);
        self.finish();
        Ok(())
    }

    /// Takes the log out of service instead of truncating it. An empty one replaces it, and its files are kept.
    fn keep_diverged_log(self, from: Offset) -> FollowError {
        tracing::error!(
            target: LOGGER,
            "{}-{}: the leader lacks the committed records from offset {from} to {} although it was elected cleanly, and has \
             committed others. The files of this replica are kept as -stray: copy these records from them",
            self.replica.topic,
            self.replica.partition.index,
            self.state.high_watermark
        );
        self.mark_diverged(from)
    }

    fn mark_diverged(mut self, from: Offset) -> FollowError {
        self.state.log.mark_diverged(from);
        self.finish();
        TruncateError::from(Unusable::Diverged(from)).into()
    }

    fn after_truncation(&mut self) -> Result<(), FollowError> {
        self.replica.reload_producers(&mut self.state)?;
        let end = self.state.log.end_offset();
        if end < self.state.high_watermark && self.state.mirror.has_own_history() {
            tracing::error!(
                target: LOGGER,
                "{}-{}: truncated visible records from offset {end} to {}, because the leader was elected uncleanly",
                self.replica.topic,
                self.replica.partition.index,
                self.state.high_watermark
            );
        }
        self.state.high_watermark = self.state.high_watermark.min(end);
        self.replica.enqueue(&self.replica.in_fetch_updates, &self.replica.queues.fetch_updates);
        Ok(())
    }

    /// Returns whether the log has a record at `offset` from before a loss of metadata. The election after the loss may not have
    /// considered this replica, and its high watermark may lag behind the acknowledged records.
    fn predates_loss(&self, offset: Offset) -> bool {
        let offset = offset.max(self.state.log.local_start());
        let epoch =
            self.state.log.epochs().epoch_for_offset(offset).filter(|_| offset < self.state.log.end_offset());
        self.state.mirror.has_own_history()
            && epoch.is_some_and(|epoch| is_loss_between(epoch, self.position.leader_epoch))
    }

    fn has_committed_from(&self, offset: Offset) -> bool {
        self.state.committed_end().is_some_and(|committed| offset < committed.end)
    }
}
