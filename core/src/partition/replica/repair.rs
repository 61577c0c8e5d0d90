//! The long steps of a repair, which a task of the node runs: the copy of a damaged segment before its truncation, the restore of
//! kept batches that no leader delivers, the deletion of kept segments, and the truncation of a mirror's resync.

use std::{io, sync::Arc, time::Duration};

use parking_lot::MutexGuard;
use quorate_protocol::errors::ErrorCode;

use super::{Position, Replica, Role, State, lock::Truncating};
use crate::{
    ids::{LeaderEpoch, Offset},
    partition::follower::check_replicated,
    runtime::Moment,
};

/// A larger rest of a damaged segment is copied by the repair task, so that no election waits for it.
const INLINE_COPY_BYTES_MAX: u64 = 1 << 20;

/// One step restores this much under the lock.
const RESTORE_BYTES: u32 = 1 << 20;

/// A repair without disk space is repeated after this time.
const SPACE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The work that waits for [`Replica::repair_step`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RepairWork {
    copy: CopyState,
    /// The leader cannot read the batch at this offset, or the restore continues there.
    undelivered: Option<Offset>,
    /// The last leader epoch without a leader in which all kept batches were restored.
    restored: Option<LeaderEpoch>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum CopyState {
    #[default]
    None,
    Requested,
    /// The disk had no space. The next attempt is due at this time.
    AwaitsSpace(Moment),
    /// The truncation repeats a copy that has failed, and handles the error.
    Ended,
}

/// The result of [`Replica::repair_step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepairStep {
    /// The replica has no kept segments.
    Done,
    /// The kept segments wait for their replacement, or the copy for space.
    Waiting,
    /// Another step is due at once.
    Progress,
    /// The next [`Replica::apply_partition_state`] truncates the log, or begins the leadership after a resync.
    Copied,
}

impl Replica {
    /// Returns whether [`Replica::repair_step`] has to be called.
    pub(crate) fn has_repair_work(&self) -> bool {
        self.state.lock().has_repair_work()
    }

    /// Records the error of a fetch from `position`. After a storage error, the next step tries the kept segments.
    pub(crate) fn fetch_failed(&self, position: &Position, error: ErrorCode) {
        if error == ErrorCode::KAFKA_STORAGE_ERROR {
            self.state.lock().damage_recovery.work.undelivered = Some(position.offset);
        }
    }

    /// Does the next step. Blocks on the disk.
    pub(crate) fn repair_step(self: &Arc<Self>) -> RepairStep {
        let mut guard = self.state.lock();
        if matches!(guard.role, Role::Closed(_)) {
            return RepairStep::Waiting;
        }
        if guard.is_stopped() || !guard.has_repair_work() {
            return RepairStep::Done;
        }
        let step = if let Some(end) = guard.pending_resync() {
            self.mirror().resync_step(&mut guard, end)
        } else if guard.is_copy_pending() {
            self.copy_damaged_segment(&mut guard)
        } else if self.restore_kept_batches(&mut guard) {
            RepairStep::Progress
        } else {
            release_kept_segments(&mut guard, self.settings.load().is_durable)
        };
        if !guard.is_stopped() {
            self.advance_and_notify(guard, self.clock.now());
        }
        step
    }

    fn copy_damaged_segment(&self, state: &mut MutexGuard<'_, State>) -> RepairStep {
        let before = state.damage_recovery.work.copy;
        if matches!(before, CopyState::AwaitsSpace(due) if self.clock.now() < due) {
            return RepairStep::Waiting;
        }
        state.damage_recovery.work.copy = CopyState::Requested;
        let copied = state.log.kept().begin_tail_copy().and_then(|copy| {
            let Some(mut copy) = copy else { return Ok(()) };
            let result = MutexGuard::unlocked(state, || copy.run());
            if state.is_stopped() {
                copy.discard();
                return Ok(());
            }
            state.log.kept().finish_tail_copy(&copy, result)
        });
        match copied {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                state.damage_recovery.work.copy = before;
                self.await_space(state, &error);
                return RepairStep::Waiting;
            }
            Err(error) => {
                let (topic, index) = (&self.topic, self.partition.index);
                tracing::warn!("{topic}-{index}: the damaged segment was not copied: {error}");
            }
        }
        state.damage_recovery.work.copy = CopyState::Ended;
        RepairStep::Copied
    }

    /// Has the repair repeated later. An empty log beside the damaged one would need even more space.
    pub(super) fn await_space(&self, state: &mut State, error: &io::Error) {
        let copy = &mut state.damage_recovery.work.copy;
        if !matches!(copy, CopyState::AwaitsSpace(_)) {
            let (topic, index) = (&self.topic, self.partition.index);
            tracing::error!("{topic}-{index}: the repair of the damaged log waits for disk space: {error}");
        }
        *copy = CopyState::AwaitsSpace(self.clock.now().plus(SPACE_RETRY_INTERVAL));
    }

    /// Appends kept batches if the leader cannot deliver the next one, or before the log takes part in an election. Returns
    /// whether the log has grown.
    fn restore_kept_batches(self: &Arc<Self>, state: &mut State) -> bool {
        let (end, is_for_election) = (state.log.end_offset(), state.restores_before_election());
        let is_undelivered = state.damage_recovery.work.undelivered.take() == Some(end);
        let Some(following) = state.following().filter(|_| state.may_restore()) else { return false };
        if !is_undelivered && !is_for_election {
            return false;
        }
        let (topic, index) = (&self.topic, self.partition.index);
        if let Err(error) = self.append_kept_batches(state, following.epoch) {
            tracing::warn!("{topic}-{index}: the kept batches at offset {end} were not restored: {error}");
        }
        let restored_end = state.log.end_offset();
        if restored_end == end {
            if is_for_election {
                state.damage_recovery.work.restored = Some(following.epoch);
            }
            return false;
        }
        tracing::info!("{topic}-{index}: restored offsets {end} to {restored_end} from a kept segment");
        state.damage_recovery.work.undelivered = Some(restored_end);
        self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        true
    }

    fn append_kept_batches(
        &self,
        state: &mut State,
        epoch: LeaderEpoch,
    ) -> Result<(), Box<dyn std::error::Error>> {
        if !state.has_space_to_restore() {
            return Err("the log directory has too little free space".into());
        }
        let _truncating = Truncating::begin(self);
        let Some(bytes) = state.log.kept().read(RESTORE_BYTES)? else { return Ok(()) };
        let last_epoch = state.log.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        state.append_records(&check_replicated(&bytes, state.log.end_offset(), last_epoch, epoch)?)?;
        self.expire_producers_before_gap(&mut state.producers);
        // How far these batches were cleaned is unknown.
        state.cleaned_end = None;
        Ok(())
    }
}

/// No kept segment expires while retention waits for durable settings.
fn release_kept_segments(state: &mut MutexGuard<'_, State>, has_durable_settings: bool) -> RepairStep {
    let mut step = RepairStep::Waiting;
    if let Some(mut scan) = state.log.kept().begin_scan() {
        MutexGuard::unlocked(state, || scan.run());
        if state.is_stopped() {
            return step;
        }
        state.log.kept().finish_scan(scan);
        step = RepairStep::Progress;
    }
    let (high_watermark, is_complete) =
        (state.high_watermark, state.damage_recovery.membership.in_isr_or_elr);
    state.log.kept().release(high_watermark, is_complete && has_durable_settings);
    step
}

impl State {
    fn has_repair_work(&self) -> bool {
        self.is_copy_pending() || self.log.has_kept_segments() || self.pending_resync().is_some()
    }

    /// Requests the copy of a large damaged segment. Returns whether the truncation has to wait for it.
    pub(super) fn awaits_copy(&mut self) -> bool {
        let copy = &mut self.damage_recovery.work.copy;
        if *copy == CopyState::None && self.log.kept().damaged_bytes_to_copy() > INLINE_COPY_BYTES_MAX {
            *copy = CopyState::Requested;
        }
        self.is_copy_pending()
    }

    fn is_copy_pending(&self) -> bool {
        matches!(self.damage_recovery.work.copy, CopyState::Requested | CopyState::AwaitsSpace(_))
    }

    pub(super) fn is_copying(&self) -> bool {
        self.damage_recovery.work.copy == CopyState::Requested
    }

    /// Returns whether the report of the log has to wait for the kept batches: they may make it the longest one.
    pub(super) fn restores_before_election(&self) -> bool {
        self.damage_recovery.membership.is_summary_awaited
            && self.may_restore()
            && self
                .following()
                .is_some_and(|following| self.damage_recovery.work.restored != Some(following.epoch))
    }

    /// Returns whether the log lacks records that its kept segments may have.
    pub(super) fn may_restore(&self) -> bool {
        self.log.has_kept_segments()
            && self.log.unusable().is_none()
            && !self.damage_recovery.membership.in_isr_or_elr
    }
}
