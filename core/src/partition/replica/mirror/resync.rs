//! The truncation of a copy that has diverged from its source.
//!
//! A resync elects the leader as an unclean election does. It serves nothing and does not end the recovery until the repair task
//! has copied the diverged records into a stray and truncated its log. Each step starts from the files, so a crash repeats it.
//!
//! Compaction may have removed values that only the truncated records had replaced, whatever `cleanup.policy` is by now. So every
//! replica whose log was compacted before the resync empties it, also one that has only fetched a part of a cleaned log.

use std::error::Error;

use parking_lot::MutexGuard;

use super::Mirror;
use crate::{
    ids::{LeaderEpoch, Offset},
    log::DiskFailure,
    metadata::image::Partition,
    partition::replica::{RepairStep, Role, State, lock::Truncating},
};

const LOGGER: &str = "quorate_core::partition::replica::resync";

impl Mirror<'_> {
    /// Decides whether the log may be emptied for the resync of this epoch.
    pub(super) fn apply_resync_epoch(
        &self,
        state: &mut State,
        wanted: &Partition,
        epoch: Option<LeaderEpoch>,
    ) {
        let node = self.replica.node;
        let is_in_sync =
            state.mirror.truncate_to.is_none() && (wanted.isr.contains(&node) || wanted.elr.contains(&node));
        // After an unclean election, this log is the partition's history. A failure is repeated with the next change.
        if is_in_sync && state.is_compacted_before(epoch) && state.log.unusable().is_none() {
            let _ = state.log.set_compacted_since(epoch);
        }
        state.mirror.resync_epoch = epoch.filter(|_| !is_in_sync && wanted.has_leader());
    }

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
        let (end, before) = (state.uncleaned_truncation(end), state.log.end_offset());
        // Only the leader keeps its records.
        let has_stray = state.mirror.truncate_to.is_some() && end < before;
        let stray = has_stray.then(|| state.log.stray_from(end)).transpose()?;
        if let Some(stray) = &stray
            && let Some(copy) = state.log.next_stray_copy(stray)?
        {
            MutexGuard::unlocked(state, || copy.run())?;
            return Ok(RepairStep::Progress);
        }
        let _truncating = Truncating::begin(self.replica);
        stray.iter().try_for_each(|stray| state.log.sync_stray(stray))?;
        self.truncate(state, end)?;
        let (topic, index, end) = (&self.replica.topic, self.replica.partition.index, state.log.end_offset());
        match stray {
            Some(stray) => tracing::warn!(
                target: LOGGER,
                "{topic}-{index}: a resync has truncated the log from offset {before} to {end}. The records are kept in {}: remove it \
                 when they are not needed",
                stray.dir.display()
            ),
            None => tracing::info!(
                target: LOGGER,
                "{topic}-{index}: the log is copied again from offset {end}, because it was compacted before a resync"
            ),
        }
        Ok(RepairStep::Copied)
    }

    fn truncate(&self, state: &mut State, end: Offset) -> Result<(), Box<dyn Error>> {
        let is_copied_again = state.must_be_copied_again();
        if is_copied_again {
            state.log.truncate_fully_and_start_at(end)?;
        } else {
            state.log.truncate_to(end)?;
        }
        state.high_watermark = state.high_watermark.min(state.log.end_offset());
        self.replica.reload_producers(state)?;
        if is_copied_again {
            self.replica.enqueue(&self.replica.in_fetch_updates, &self.replica.queues.fetch_updates);
            state.log.set_compacted_since(None)?;
        }
        Ok(())
    }
}

impl State {
    /// Returns whether the replica must not lead yet. The end of a log that is out of service is unknown.
    pub(in crate::partition::replica) fn awaits_resync(&self) -> bool {
        self.mirror.truncate_to.is_some() && (self.resync_end().is_some() || self.log.unusable().is_some())
    }

    /// Returns the offset for [`Mirror::resync_step`].
    pub(in crate::partition::replica) fn pending_resync(&self) -> Option<Offset> {
        self.resync_end().filter(|_| matches!(self.role, Role::Follower(_)) && self.log.unusable().is_none())
    }

    /// Returns the offset to which a resync has yet to truncate the log.
    fn resync_end(&self) -> Option<Offset> {
        match self.must_be_copied_again() {
            true => Some(self.log.local_start()),
            false => self.mirror.truncate_to.filter(|end| self.log.end_offset() > *end),
        }
    }

    /// Returns whether the log may lack values because of records that a resync truncates.
    pub(in crate::partition::replica) fn must_be_copied_again(&self) -> bool {
        self.is_compacted_before(self.mirror.resync_epoch)
    }

    fn is_compacted_before(&self, epoch: Option<LeaderEpoch>) -> bool {
        self.log.compacted_since().zip(epoch).is_some_and(|(since, epoch)| since < epoch)
    }

    /// Must be called before the log lacks a record that compaction has removed, here or in another log.
    pub(in crate::partition::replica) fn mark_compacted(&mut self) -> Result<(), DiskFailure> {
        let since = self.log.compacted_since().unwrap_or(self.leader_epoch().max(LeaderEpoch(0)));
        self.log.set_compacted_since(Some(since))
    }

    /// Returns the offset to which a log is truncated instead of `end`. If the log cleaner has passed it, the truncated records may
    /// have superseded earlier ones, so a copy begins again. This covers unclean elections, and logs that an earlier release has cleaned.
    pub(in crate::partition::replica) fn uncleaned_truncation(&self, end: Offset) -> Offset {
        match self.mirror.is_copy() && end < self.log.first_dirty_offset() {
            true => end.min(self.log.local_start()),
            false => end,
        }
    }
}
