//! The truncation of a copy that has diverged from its source.
//!
//! A resync elects the leader as an unclean election does. It serves nothing and does not end the recovery until the repair task
//! has copied the diverged records into a stray and truncated its log. Each step starts from the files, so a crash repeats it.

use std::error::Error;

use parking_lot::MutexGuard;

use super::Mirror;
use crate::ids::Offset;
use crate::partition::replica::{RepairStep, Role, State, lock::Truncating};

const LOGGER: &str = "quorate_core::partition::replica::resync";

impl Mirror<'_> {
    /// Copies one segment, or truncates the log to `end` if all are copied. Blocks.
    pub(in crate::partition::replica) fn resync_step(
        &self,
        state: &mut MutexGuard<'_, State>,
        end: Offset,
    ) -> RepairStep {
        self.copy_or_truncate(state, end).unwrap_or_else(|error| {
            let (topic, index) = (&self.replica.topic, self.replica.partition.index);
            tracing::error!(target: LOGGER, "{topic}-{index}: the resync cannot keep the records from offset {end} on, and retries: {error}");
            RepairStep::Waiting
        })
    }

    fn copy_or_truncate(
        &self,
        state: &mut MutexGuard<'_, State>,
        end: Offset,
    ) -> Result<RepairStep, Box<dyn Error>> {
        let end = state.uncleaned_truncation(end);
        let stray = state.log.stray_from(end)?;
        if let Some(copy) = state.log.next_stray_copy(&stray)? {
            MutexGuard::unlocked(state, || copy.run())?;
            return Ok(RepairStep::Progress);
        }
        let _truncating = Truncating::begin(self.replica);
        let before = state.log.end_offset();
        state.log.sync_stray(&stray)?;
        let end = state.log.truncate_to(end)?;
        state.high_watermark = state.high_watermark.min(end);
        self.replica.reload_producers(state)?;
        tracing::warn!(
            target: LOGGER,
            "{}-{}: a resync has truncated the log from offset {before} to {end}. The records are kept in {}: remove it when they \
             are not needed",
            self.replica.topic,
            self.replica.partition.index,
            stray.dir.display()
        );
        Ok(RepairStep::Copied)
    }
}

impl State {
    /// Returns whether the replica must not lead yet. The end of a log that is out of service is unknown.
    pub(in crate::partition::replica) fn awaits_resync(&self) -> bool {
        self.mirror
            .truncate_to
            .is_some_and(|end| self.log.end_offset() > end || self.log.unusable().is_some())
    }

    /// Returns the offset for [`Mirror::resync_step`].
    pub(in crate::partition::replica) fn pending_resync(&self) -> Option<Offset> {
        let is_waiting = matches!(self.role, Role::Follower(_)) && self.log.unusable().is_none();
        self.mirror.truncate_to.filter(|_| is_waiting && self.awaits_resync())
    }

    /// Returns the offset to which a log is truncated instead of `end`. If the log cleaner has passed it, the truncated records may
    /// have superseded earlier ones, so a copy begins again.
    pub(in crate::partition::replica) fn uncleaned_truncation(&self, end: Offset) -> Offset {
        match self.mirror.is_copy() && end < self.log.first_dirty_offset() {
            true => end.min(self.log.local_start()),
            false => end,
        }
    }
}
