//! Compares the log of a new leader with the manifest.
//!
//! The bucket has only committed records, so the log of a cleanly elected leader has them all. If it does not, one of the two
//! is not what it seems, and nothing is deleted from either.
//!
//! After an unclean election the bucket wins. Such a leader is *held*: it serves nothing and stays in recovery until it has
//! fenced the manifest and compared its log. If the log does not fit, it starts at the end of the manifest. So no election
//! truncates a manifest, and every restore is an unclean election of empty logs.

use std::sync::Arc;

use parking_lot::MutexGuard;
use quorate_protocol::transaction::TransactionResult;
use thiserror::Error;

use super::Tiering;
use crate::{
    ids::{LeaderEpoch, Offset},
    log::{RemoteRange, producer_states::ProducerStates},
    metadata::{image::Partition, restore::is_loss_between},
    partition::replica::{OpenTransaction, Role, State, leader::marker_of, lock::Truncating},
    tiered::{manifest::RemoteLog, segment::SegmentMeta},
};

const LOGGER: &str = "quorate_core::partition::replica::attach";

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum AttachError {
    /// The replica has another role, leader epoch or tiered epoch by now.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// The log contradicts the manifest.
    #[error("{0}")]
    Mismatch(String),
    /// A later attempt may succeed.
    #[error("{0}")]
    Storage(String),
}

fn storage(error: impl std::fmt::Display) -> AttachError {
    AttachError::Storage(error.to_string())
}

impl Tiering<'_> {
    /// Takes the manifest that the leader of `epoch` has fenced. A held leader also needs the metadata of its `last` segment.
    /// Blocks.
    pub(crate) fn attach(
        &self,
        epoch: LeaderEpoch,
        remote: Arc<RemoteLog>,
        last: Option<&SegmentMeta>,
    ) -> Result<(), AttachError> {
        let mut guard = self.replica.state.lock();
        let is_held = guard.is_held_for(epoch, &remote)?;
        let mut result = guard.check_remote_records(&remote);
        if result.is_ok() {
            // The start of a copy may have skipped forward on the previous leader alone.
            let has_skipped = !guard.mirror.has_own_history() && remote.segments().is_empty();
            result = match is_held || has_skipped {
                true => self.yield_to_bucket(&mut guard, epoch, &remote, last),
                false => guard.check_continues(&remote),
            };
        }
        if guard.is_stopped() {
            return Err(AttachError::NotLeader);
        }
        let state = &mut *guard;
        match &result {
            Ok(()) => {
                state.log.tiered_mut().confirm_manifest(range_of(&remote));
                state.high_watermark = state.high_watermark.max(remote.end());
            }
            Err(AttachError::Mismatch(_)) => state.log.tiered_mut().distrust_end(),
            Err(AttachError::NotLeader | AttachError::Storage(_)) => {}
        }
        // A log that begins after the end of the bucket cannot contradict it with new records.
        if let (Ok(()) | Err(AttachError::Mismatch(_)), Role::Leader(leader), Some(tiers)) =
            (&result, &mut state.role, &mut state.tiering.tiers)
        {
            tiers.remote = result.is_ok().then_some(remote);
            leader.release();
            leader.request_positions();
        }
        self.refresh(&guard);
        self.replica.advance_and_notify(guard, self.replica.clock.now());
        result
    }

    /// Takes the manifest after a commit. The followers learn its end with their next response.
    pub(crate) fn committed(&self, epoch: LeaderEpoch, remote: Arc<RemoteLog>) {
        let mut guard = self.replica.state.lock();
        let state = &mut *guard;
        if state.attached(epoch).is_none_or(|attached| attached.owner() != remote.owner()) {
            return;
        }
        state.log.tiered_mut().confirm(remote.log_start(), remote.end());
        if let (Role::Leader(leader), Some(tiers)) = (&mut state.role, &mut state.tiering.tiers) {
            tiers.remote = Some(remote);
            leader.request_positions();
        }
        self.replica.advance_and_notify(guard, self.replica.clock.now());
    }

    /// Makes the log continue the bucket, and ends the transactions whose outcome only the bucket has.
    fn yield_to_bucket(
        &self,
        state: &mut MutexGuard<'_, State>,
        epoch: LeaderEpoch,
        remote: &RemoteLog,
        last: Option<&SegmentMeta>,
    ) -> Result<(), AttachError> {
        if last.is_none() && !remote.segments().is_empty() {
            return Err(storage("the metadata of the last segment is not loaded"));
        }
        if let Err(AttachError::Mismatch(reason)) = state.check_continues(remote) {
            self.keep_diverged_records(state, epoch, remote)?;
            let (topic, index, end) = (&self.replica.topic, self.replica.partition.index, remote.end());
            tracing::info!(
                target: LOGGER,
                "{topic}-{index}: the log continues at the tiered end offset {end}, because {reason}"
            );
            self.restart_after(state, range_of(remote), last).map_err(AttachError::Storage)?;
            state.log.assign_epoch_start_offset(epoch);
            if let Role::Leader(leader) = &mut state.role {
                leader.restart_at(end);
            }
            self.replica.mirror().begin_role(state, self.replica.clock.now());
        }

        let Some(last) = last.filter(|_| !state.mirror.supplies_markers()) else { return Ok(()) };
        // No segment is uploaded before the transactions that begin in it have ended.
        let decide = |open: OpenTransaction| {
            let mut later_aborts = last.aborted().iter().filter(|aborted| aborted.last >= remote.end());
            let is_aborted = later_aborts.any(|aborted| aborted.producer == open.producer);
            marker_of(open, TransactionResult::from_committed(!is_aborted))
        };
        let open = state.producers.open_transactions(self.replica.clock.now());
        let markers: Vec<_> = open.filter(|open| open.first < remote.end()).map(decide).collect();
        if !markers.is_empty() {
            state
                .leader()
                .ok_or(AttachError::NotLeader)?
                .write_markers(&markers, self.replica.clock.wall_ms())
                .map_err(storage)?;
        }
        Ok(())
    }

    /// Replaces the local records with the state after those in the bucket. `last` describes the segment that they end with.
    pub(super) fn restart_after(
        &self,
        state: &mut State,
        remote: RemoteRange<'_>,
        last: Option<&SegmentMeta>,
    ) -> Result<(), String> {
        let snapshot = last.map(|last| &last.producer_snapshot()[..]);
        snapshot.map(ProducerStates::decode).transpose().map_err(|error| error.to_string())?;
        let _truncating = Truncating::begin(self.replica);
        state.log.tiered_mut().restart_after(remote, snapshot).map_err(|error| error.to_string())?;
        (state.high_watermark, state.cleaned_end) = (remote.end, None);
        self.replica.reload_producers(state).map_err(|error| error.to_string())
    }

    /// Copies committed records into a stray if the bucket has others in their place. Releases the lock meanwhile.
    fn keep_diverged_records(
        &self,
        state: &mut MutexGuard<'_, State>,
        epoch: LeaderEpoch,
        remote: &RemoteLog,
    ) -> Result<(), AttachError> {
        let Some(from) = state.first_divergence(remote).filter(|from| *from < state.high_watermark) else {
            return Ok(());
        };
        let stray = loop {
            let stray = state.log.stray_from(from).map_err(storage)?;
            let Some(copy) = state.log.next_stray_copy(&stray).map_err(storage)? else { break stray };
            MutexGuard::unlocked(state, || copy.run()).map_err(storage)?;
            state.is_held_for(epoch, remote)?;
        };
        state.log.sync_stray(&stray).map_err(storage)?;
        tracing::error!(
            target: LOGGER,
            "{}-{}: the bucket has other records from offset {from} on than this uncleanly elected leader. Its records are kept \
             in {}: remove it when they are not needed",
            self.replica.topic,
            self.replica.partition.index,
            stray.dir.display()
        );
        Ok(())
    }
}

impl State {
    /// Returns whether a new leader with this state has to wait for the manifest. A sole replica is elected cleanly also after the
    /// loss of its files. It then has an empty directory, and one that has never been written has none.
    pub(in crate::partition::replica) fn awaits_manifest(&self, wanted: &Partition) -> bool {
        // A cluster that is restored onto empty disks has no trace of its logs.
        let may_have_existed = self.log.has_dir() || is_loss_between(LeaderEpoch(0), wanted.leader_epoch);
        let may_be_lost =
            wanted.replicas.len() == 1 && self.log.end_offset() == Offset(0) && may_have_existed;
        self.tiering.tiers.as_ref().is_some_and(|tiers| !tiers.is_frozen)
            && (wanted.recovering || may_be_lost)
    }

    /// Returns whether the leader is held, or the reason why it cannot attach this manifest.
    fn is_held_for(&self, epoch: LeaderEpoch, remote: &RemoteLog) -> Result<bool, AttachError> {
        let tiered_epoch = self.tiering.tiers.as_ref().map(|tiers| tiers.settings.tiered_epoch);
        match &self.role {
            Role::Leader(leader)
                if leader.epoch() == epoch && tiered_epoch == Some(remote.owner().tiered_epoch) =>
            {
                self.log.unusable().map_or(Ok(leader.is_held()), |reason| Err(storage(reason)))
            }
            _ => Err(AttachError::NotLeader),
        }
    }

    /// Checks that the bucket has the records that were deleted from the disk.
    fn check_remote_records(&self, remote: &RemoteLog) -> Result<(), AttachError> {
        let (end, local_start) = (remote.end(), self.log.local_start());
        if self.log.tiered().has_remote_only_records() && end < local_start {
            let reason =
                format!("the bucket ends at offset {end}, and the records below {local_start} were uploaded");
            return Err(AttachError::Mismatch(reason));
        }
        Ok(())
    }

    /// Checks that the log has the last record of the bucket, and so all earlier ones.
    fn check_continues(&self, remote: &RemoteLog) -> Result<(), AttachError> {
        let (end, log_end) = (remote.end(), self.log.end_offset());
        if log_end < end {
            return Err(AttachError::Mismatch(format!(
                "the bucket ends at offset {end}, and the log at {log_end}"
            )));
        }
        let last = end.plus(-1);
        match remote.epochs().last().zip(self.log.epochs().epoch_for_offset(last)) {
            Some(((epoch, _), own)) if *epoch != own => Err(AttachError::Mismatch(format!(
                "offset {last} has leader epoch {epoch} in the bucket, and {own} in the log"
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the first local offset that has another leader epoch in the bucket.
    fn first_divergence(&self, remote: &RemoteLog) -> Option<Offset> {
        let (own, other) = (self.log.epochs(), range_of(remote).epoch_cache());
        let common = self.log.local_start()..self.log.end_offset().min(remote.end());
        let starts = own.entries().iter().chain(other.entries()).map(|entry| entry.start.max(common.start));
        let differs = |at: &Offset| {
            own.epoch_for_offset(*at).zip(other.epoch_for_offset(*at)).is_some_and(|(a, b)| a != b)
        };
        starts.filter(|start| common.contains(start)).filter(differs).min()
    }
}

fn range_of(remote: &RemoteLog) -> RemoteRange<'_> {
    RemoteRange { log_start: remote.log_start(), end: remote.end(), epochs: remote.epochs() }
}
