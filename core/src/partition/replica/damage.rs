//! Recovery of a replica with a damaged log. The replica is out of service and withdraws from ISR and ELR. Once it is in
//! neither and another replica leads, its log is truncated at the damage and fetched from the leader. The truncated bytes are
//! kept until then, see [`super::repair`].
//!
//! A replica whose log is readable but may lack acknowledged records withdraws too. While the partition has no leader, every
//! replica reports its log, so that the longest one can be elected.
//!
//! A read error may pass, and may hit all replicas at once. A replica gives up for it only while another one is in the ISR, and
//! its log is then replaced instead of truncated. [`read_errors`](crate::partition::read_errors) decides when.
//!
//! A missing partition directory counts as damage, and so does a complete replica that ends below its checkpointed high
//! watermark. A replica that may have the only copy of some records remains for the operator, as does one whose files
//! are denied. If an unclean election chooses another replica, the damaged directory is renamed to `…-stray`.

use std::{io, sync::Arc};

use parking_lot::MutexGuard;
use quorate_protocol::fetch_response::EpochEndOffset;

use crate::{
    ids::{LeaderEpoch, NodeId, PartitionEpoch},
    log::{RecoveryReport, TruncateError, Unusable},
    metadata::{image::Partition, longest_log::LogSummary},
    partition::{
        isr::{AlterPartition, AlterPartitionResult, FollowUp, awaits_metadata},
        read_errors::{FailedReads, InSyncPeers},
        settings::Settings,
    },
    runtime::Moment,
};

use super::{Replica, Role, State, last_copy::WithdrawalDelay, repair::RepairWork};

/// Progress of the recovery.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DamageRecovery {
    stage: Stage,
    pub(super) membership: Membership,
    failed_reads: FailedReads,
    was_opened_damaged: bool,
    /// Epochs of the last request to leave ISR and ELR, or to report the log.
    requested: Option<(LeaderEpoch, PartitionEpoch)>,
    /// Set if the log was damaged when it was opened: [`RecoveryReport::written_end`].
    recovered_end: Option<Option<EpochEndOffset>>,
    /// The log is readable and may lack acknowledged records. The replica does not lead before it has withdrawn.
    pub(super) may_lack_records: bool,
    /// See [`Replica::set_log_absent`].
    is_log_absent: bool,
    pub(super) work: RepairWork,
    pub(super) delay: WithdrawalDelay,
}

/// The steps from damage to its repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The leader may rely on fetches of this replica. Its log is intact, or was damaged in this leader epoch.
    #[default]
    Trusted,
    /// The log was damaged before this leader epoch or this process began: the current leader has received no fetch that
    /// reads past the damage.
    PredatesEpoch,
    /// The replica is also in neither ISR nor ELR, and its log cannot be opened or may be the only one with some records.
    Replaceable,
}

/// The place of the replica in the last state of the partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Membership {
    /// `None` before the first state.
    version: Option<(LeaderEpoch, PartitionEpoch)>,
    pub(super) in_isr_or_elr: bool,
    /// The replica is the only one in ISR and ELR, or was when it left them.
    was_last_complete: bool,
    /// The partition has no other replica.
    is_sole: bool,
    peers: InSyncPeers,
    /// See [`Partition::consistent`].
    pub(super) is_consistent: bool,
    /// See [`Partition::awaits_log_summary`].
    pub(super) is_summary_awaited: bool,
}

impl Membership {
    /// Returns whether the partition has other replicas, and only this one is in ISR or ELR.
    pub(super) fn is_last_of_several(self) -> bool {
        self.in_isr_or_elr && self.was_last_complete && !self.is_sole
    }

    fn next(self, node: NodeId, partition: &Partition) -> Self {
        let in_isr_or_elr = partition.is_complete(node);
        let is_alone = partition.isr.iter().chain(&partition.elr).all(|other| *other == node);
        Self {
            version: Some((partition.leader_epoch, partition.partition_epoch)),
            in_isr_or_elr,
            was_last_complete: if in_isr_or_elr { is_alone } else { self.was_last_complete },
            is_sole: partition.replicas.len() == 1,
            peers: InSyncPeers::of(partition, node),
            is_consistent: partition.consistent.contains(&node),
            is_summary_awaited: partition.awaits_log_summary(node),
        }
    }
}

impl DamageRecovery {
    /// Returns the state after the log was opened.
    pub(super) fn opened(is_damaged: bool) -> Self {
        let stage = if is_damaged { Stage::PredatesEpoch } else { Stage::Trusted };
        Self { stage, was_opened_damaged: is_damaged, ..Self::default() }
    }

    /// Allows a rejected withdrawal to be sent again.
    pub(super) fn retry_withdrawal(&mut self) {
        self.requested = None;
    }
}

impl Replica {
    /// Takes over the results of the log's recovery.
    pub fn restore(&self, report: &RecoveryReport) {
        self.restore_high_watermark(report.high_watermark);
        let mut state = self.state.lock();
        state.damage_recovery.may_lack_records = report.may_lack_records;
        state.damage_recovery.recovered_end = report.damage.as_ref().map(|_| report.written_end);
    }

    /// Returns whether the log is readable, and the replica has to withdraw before it may lead.
    #[must_use]
    pub fn may_lack_records(&self) -> bool {
        self.state.lock().damage_recovery.may_lack_records
    }

    /// Records whether the log is a placeholder for one whose files are denied, or may be on an offline disk.
    pub(crate) fn set_log_absent(&self, is_absent: bool) {
        self.state.lock().damage_recovery.is_log_absent = is_absent;
    }

    /// See [`Log::mark_inaccessible`](crate::log::Log::mark_inaccessible).
    pub fn mark_inaccessible(self: &Arc<Self>, error: &io::Error) {
        let mut guard = self.state.lock();
        guard.log.mark_inaccessible(error);
        self.advance_and_notify(guard, self.clock.now());
    }

    /// Withdraws at once if the error has taken the log out of service.
    pub(super) fn append_failed<E>(self: &Arc<Self>, guard: MutexGuard<'_, State>, error: E) -> E {
        if guard.is_damaged() {
            self.advance_and_notify(guard, self.clock.now());
        }
        error
    }

    /// Returns whether an empty log can take the place of this one, whose files are kept.
    #[must_use]
    pub fn is_replaceable(&self) -> bool {
        self.state.lock().damage_recovery.stage == Stage::Replaceable
    }

    /// See [`State::must_reopen`].
    pub(crate) fn must_reopen(&self) -> bool {
        self.state.lock().must_reopen(&self.settings.load())
    }

    /// Lets the next state of the partition decide again: by then this replica may have the last copy.
    pub(crate) fn postpone_replacement(&self) {
        let stage = &mut self.state.lock().damage_recovery.stage;
        if *stage == Stage::Replaceable {
            *stage = Stage::PredatesEpoch;
        }
    }

    /// Truncates a damaged log at the damage if no record is lost by that: the replica is in neither ISR nor ELR, and
    /// follows a leader that has the records. It is truncated too if no replica is intact, and an unclean
    /// election makes it the leader with the readable records. A log that cannot be opened or read, or that was the last
    /// complete one, is not truncated but replaced.
    ///
    /// The damage must be older than the process or the leader epoch. Otherwise the leader may be adding the replica to
    /// the ISR because of an earlier fetch, and this node's image does not show that yet. After a restart or in a new
    /// epoch, such a change is rejected, because it has the old broker epoch or leader epoch.
    pub(super) fn repair(&self, state: &mut State, partition: &Partition) {
        state.apply_membership(self.node, partition);
        let membership = state.damage_recovery.membership;
        if membership.peers.is_empty() {
            state.resume_reads();
        }
        let (is_damaged, is_new_epoch) = (state.is_damaged(), partition.leader_epoch > state.leader_epoch());
        let is_unopened = state.log.is_unreadable()
            || matches!(state.log.unusable(), Some(Unusable::Unopened(_) | Unusable::Diverged(_)));
        let stage = &mut state.damage_recovery.stage;
        if *stage == Stage::Trusted && is_damaged && is_new_epoch {
            *stage = Stage::PredatesEpoch;
        }
        let can_refetch = *stage != Stage::Trusted && partition.can_refetch(self.node);
        let permits_unclean = self.settings.load().unclean_election;
        let is_unclean_leader = (membership.is_sole || membership.is_consistent)
            && !is_unopened
            && permits_unclean
            && is_new_epoch
            && partition.leader == self.node
            && partition.recovering;
        let is_inaccessible = matches!(state.log.unusable(), Some(Unusable::Inaccessible(_)));
        let are_all_lost =
            || partition.replicas.iter().all(|node| *node == self.node || partition.has_lost_log(*node));
        if is_damaged
            && is_new_epoch
            && partition.leader == self.node
            && partition.recovering
            && are_all_lost()
        {
            // Its successor may be out of service too, and give the leadership back.
            state.damage_recovery.delay = WithdrawalDelay::after_failed_truncation();
        }
        if !is_damaged || is_inaccessible || !(can_refetch || is_unclean_leader) {
            return;
        }
        if is_unopened
            || (can_refetch && (membership.was_last_complete || partition.was_passed_over(self.node)))
        {
            *stage = Stage::Replaceable;
            return;
        }
        if !(state.is_copying() || (can_refetch && state.awaits_copy())) {
            self.truncate_at_damage(state, partition.leader, can_refetch, is_unclean_leader);
        }
    }

    fn truncate_at_damage(
        &self,
        state: &mut State,
        leader: NodeId,
        can_refetch: bool,
        is_unclean_leader: bool,
    ) {
        let truncated = state.log.truncate_at_damage();
        (state.damage_recovery.work, state.damage_recovery.delay) = Default::default();
        match truncated.map(|_| self.reload_producers(state)) {
            Ok(Ok(())) => {
                (state.damage_recovery.stage, state.damage_recovery.recovered_end) = (Stage::Trusted, None);
                state.high_watermark = state.high_watermark.min(state.log.end_offset());
                let (topic, index, end) = (&self.topic, self.partition.index, state.log.end_offset());
                if is_unclean_leader {
                    tracing::warn!(
                        "{topic}-{index}: truncated the damaged log; the records from offset {end} on are lost"
                    );
                } else {
                    tracing::warn!(
                        "{topic}-{index}: truncated the damaged log to offset {end}; fetching the rest from node {leader}"
                    );
                }
            }
            Ok(Err(error)) => self.replace_unrepaired(state, can_refetch, &error),
            Err(TruncateError::Disk(failure))
                if can_refetch
                    && state.can_be_truncated()
                    && failure.source.kind() == io::ErrorKind::StorageFull =>
            {
                self.await_space(state, &failure.source);
            }
            Err(error) => self.replace_unrepaired(state, can_refetch, &error),
        }
    }

    /// Handles a log that could not be truncated at the damage. Withdrawing again would start another leader epoch and
    /// fail again: an empty log takes its place if the leader has all records.
    fn replace_unrepaired(&self, state: &mut State, can_refetch: bool, error: &dyn std::fmt::Display) {
        tracing::error!(
            "{}-{}: the damaged log cannot be truncated: {error}",
            self.topic,
            self.partition.index
        );
        if can_refetch {
            state.damage_recovery.stage = Stage::Replaceable;
        } else {
            state.damage_recovery.delay = WithdrawalDelay::after_failed_truncation();
        }
    }
}

impl State {
    fn is_damaged(&self) -> bool {
        self.log.unusable().is_some_and(Unusable::is_damage)
    }

    /// Returns whether the log is out of service, and its files stay as they are until the next start.
    pub(super) fn is_log_absent(&self) -> bool {
        self.damage_recovery.is_log_absent || matches!(self.log.unusable(), Some(Unusable::Inaccessible(_)))
    }

    /// Returns whether a truncation would return the log to service.
    pub(super) fn can_be_truncated(&self) -> bool {
        matches!(self.log.unusable(), Some(Unusable::Damaged(_))) && !self.log.is_unreadable()
    }

    /// Returns an unreadable log to service if no other replica is in the ISR, or if the error may still pass. Returns whether it did.
    pub(super) fn tolerate_failed_read(&mut self, settings: &Settings, now: Moment) -> bool {
        let DamageRecovery { failed_reads, membership, .. } = &mut self.damage_recovery;
        let is_leader = matches!(self.role, Role::Leader(_));
        self.log.is_unreadable()
            && failed_reads.tolerate(now, is_leader, membership.peers, settings)
            && self.resume_reads()
    }

    /// Returns whether the replica is loaded again instead of withdrawn. A leader asks for a new epoch first, because the state
    /// of its own is only in memory.
    pub(super) fn must_reopen(&self, settings: &Settings) -> bool {
        self.following().is_some() && self.is_needed_and_interrupted(settings)
    }

    /// Returns whether a read error has interrupted a change of a log that the ISR needs.
    pub(super) fn is_needed_and_interrupted(&self, settings: &Settings) -> bool {
        let DamageRecovery { was_opened_damaged, may_lack_records, membership, .. } = &self.damage_recovery;
        self.log.is_interrupted()
            && !was_opened_damaged
            && !may_lack_records
            && membership.peers.are_below_min_isr(settings)
    }

    fn resume_reads(&mut self) -> bool {
        let has_resumed = self.log.resume_reads();
        if has_resumed {
            self.damage_recovery.stage = Stage::Trusted;
        }
        has_resumed
    }

    /// Records the place of the replica of `node` in the partition's state.
    fn apply_membership(&mut self, node: NodeId, partition: &Partition) {
        let recovery = &mut self.damage_recovery;
        recovery.membership = recovery.membership.next(node, partition);
        let Membership { in_isr_or_elr, is_consistent, is_sole, .. } = recovery.membership;
        // A partition has consistent replicas only if its metadata version can elect the longest log.
        let has_to_withdraw = in_isr_or_elr && is_consistent && !is_sole && !partition.recovering;
        if recovery.may_lack_records && !has_to_withdraw {
            recovery.may_lack_records = false;
            self.log.unmark_incomplete();
        }
    }

    /// Returns the end of the log before the damage; `None` if the log is intact, or that is unknown.
    pub(super) fn written_end(&self) -> Option<EpochEndOffset> {
        let is_damaged = matches!(self.log.unusable(), Some(Unusable::Damaged(_)));
        let known = || self.with_epoch(self.log.end_offset());
        self.damage_recovery.recovered_end.unwrap_or_else(known).filter(|_| is_damaged)
    }

    /// Returns whether the replica must withdraw: it is in ISR or ELR, or its leader knows a fetch from before the
    /// damage.
    fn must_withdraw(&self) -> bool {
        let DamageRecovery { stage, membership, may_lack_records, delay, .. } = self.damage_recovery;
        // If no other replica can lead and the log is unreadable, there is nothing to recover.
        let can_recover = (!membership.is_sole || self.can_be_truncated()) && !delay.is_running();
        may_lack_records
            || (self.is_damaged() && can_recover && (membership.in_isr_or_elr || stage == Stage::Trusted))
    }

    /// Returns whether the replica must withdraw or report its log. Once per partition epoch.
    pub(super) fn has_report(&self, settings: &Settings) -> bool {
        let Membership { version, is_summary_awaited, .. } = self.damage_recovery.membership;
        // An elected replica counts as complete after a power cut, so the records that win the election must survive one.
        let is_durable = || self.log.unusable().is_some() || self.ack_end(settings) == self.log.end_offset();
        version.is_some()
            && self.damage_recovery.requested != version
            && ((is_summary_awaited && is_durable() && !self.restores_before_election())
                || self.must_withdraw())
            && !self.is_stopped()
            && !self.must_reopen(settings)
    }

    /// Returns the request to withdraw or to report the log, once.
    pub(super) fn take_report(&mut self, node: NodeId, settings: &Settings) -> Option<AlterPartition> {
        let (leader_epoch, partition_epoch) =
            self.damage_recovery.membership.version.filter(|_| self.has_report(settings))?;
        self.damage_recovery.requested = Some((leader_epoch, partition_epoch));
        let (withdraws, mut log) = (self.must_withdraw(), self.summary(node));
        if self.is_needed_and_interrupted(settings) {
            log.start = LogSummary::INTERRUPTED;
        }
        Some(AlterPartition { leader_epoch, partition_epoch, isr: Vec::new(), withdraws, log: Some(log) })
    }

    /// Handles the result of a withdrawal or a report. It takes effect with the next metadata image.
    pub(super) fn complete_report(
        &mut self,
        request: &AlterPartition,
        result: &AlterPartitionResult,
    ) -> FollowUp {
        match result {
            AlterPartitionResult::Accepted { .. } => FollowUp::Done,
            AlterPartitionResult::Rejected(code) if awaits_metadata(*code) => FollowUp::AwaitMetadata,
            AlterPartitionResult::Rejected(_) | AlterPartitionResult::Unknown => {
                if self.damage_recovery.requested != Some((request.leader_epoch, request.partition_epoch)) {
                    return FollowUp::Done;
                }
                self.damage_recovery.requested = None;
                FollowUp::Retry
            }
        }
    }
}
