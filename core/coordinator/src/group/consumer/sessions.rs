//! Begins, extends and expires the sessions of the members, and sets their heartbeat intervals.

use std::time::Duration;

use super::{GroupUpdate, member_sessions::MemberSessions};
use crate::group::{record::MemberState, request::MemberId, scope::Timeout};

const LOGGER: &str = "quorate_core::coordinator::group::consumer::sessions";

/// The shortest heartbeat interval of members that have their target assignment. The longer it is, the later they notice a
/// new one.
const STABLE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The shortest heartbeat interval of members that wait for partitions.
const REBALANCE_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// The time between two heartbeats of a group, so that large groups do not send more than 1,000 in a second. For comparison:
/// each of their consumers sends at least two fetch requests in a second.
const GROUP_INTERVAL_MIN: Duration = Duration::from_millis(1);

/// The minimum time that a member has to revoke partitions.
const REVOCATION_TIMEOUT_MIN: Duration = Duration::from_secs(1);

impl GroupUpdate<'_, '_> {
    /// Begins the sessions of all members.
    pub(in crate::group) fn restore_sessions(&mut self) {
        *self.sessions = MemberSessions::default();
        for id in self.group.members().map(|(id, ..)| id.clone()).collect::<Vec<_>>() {
            self.renew_session(&id);
            self.limit_revocation(&id);
        }
    }

    /// Begins the session of a member again.
    pub(in crate::group) fn renew_session(&mut self, id: &MemberId) {
        let classic = self.group.member(id).and_then(|(metadata, _)| metadata.classic.as_ref());
        let timeout = match classic {
            Some(classic) => classic.session_timeout,
            None => self.scope.config.consumer.session_timeout.of(self.configs()),
        };
        let end = self.scope.context.now.plus(timeout);
        self.sessions.members.entry(id.clone()).or_default().end = end;
        self.schedule_check(id);
    }

    /// Limits the time for a revocation, after each change of a member's assignment.
    pub(super) fn limit_revocation(&mut self, id: &MemberId) {
        let Some((metadata, member)) = self.group.member(id) else { return };
        let must_revoke = member.current.state == MemberState::UnrevokedPartitions;
        if metadata.classic.is_none() {
            let timeout = metadata.rebalance_timeout.max(REVOCATION_TIMEOUT_MIN);
            self.limit_step(id, Some(timeout).filter(|_| must_revoke));
        }
    }

    /// Limits the time for a member's step in a rebalance; `None` if it has none to take.
    pub(super) fn limit_step(&mut self, id: &MemberId, timeout: Option<Duration>) {
        let end = timeout.map(|timeout| self.scope.context.now.plus(timeout));
        if let Some(session) = self.sessions.members.get_mut(id) {
            session.step_end = end;
            self.schedule_check(id);
        }
    }

    /// Schedules the next target assignment, unless it is scheduled already.
    pub(super) fn schedule_assignment(&mut self, delay: Duration) {
        let now = self.scope.context.now;
        if self.sessions.assignment.is_none_or(|at| at <= now) {
            let at = now.plus(delay);
            self.sessions.assignment = Some(at);
            self.scope.timers.schedule(at, Timeout::Assignment(self.id.clone()));
        }
    }

    fn schedule_check(&mut self, id: &MemberId) {
        let Some(session) = self.sessions.members.get_mut(id) else { return };
        let deadline = session.deadline();
        if session.check.is_none_or(|check| check > deadline) {
            session.check = Some(deadline);
            self.scope.timers.schedule(deadline, Timeout::ConsumerSession(self.id.clone(), id.clone()));
        }
    }

    /// Handles the scheduled check of a member.
    pub(in crate::group) fn check_session(&mut self, id: &MemberId) {
        let now = self.scope.context.now;
        let Some(session) = self.sessions.members.get_mut(id) else { return };
        if session.check.is_none_or(|check| check > now) {
            return;
        }
        session.check = None;
        if session.deadline() > now {
            return self.schedule_check(id);
        }
        let reason =
            if session.end > now { "it has not revoked its partitions" } else { "its session timed out" };
        tracing::info!(target: LOGGER, group = &**self.id, "member {id} removed: {reason}");
        self.remove(std::slice::from_ref(id));
    }

    /// The time until the member's next heartbeat. A rebalance takes several heartbeats, which are cheap in small groups. A
    /// group that configures the interval gets it between the rebalances.
    pub(super) fn heartbeat_interval(&self, id: &MemberId) -> Duration {
        let epoch = self.group.epoch();
        let is_reconciled = self.group.member(id).is_some_and(|(_, member)| member.is_reconciled(epoch));
        let configured = self.scope.config.consumer.heartbeat_interval;
        let own = configured.set_by(self.configs());
        if let Some(interval) = own.filter(|_| is_reconciled) {
            return interval;
        }
        let least = if is_reconciled { STABLE_INTERVAL_MIN } else { REBALANCE_INTERVAL_MIN };
        let members = u32::try_from(self.group.size()).unwrap_or(u32::MAX);
        let interval = GROUP_INTERVAL_MIN.saturating_mul(members).max(least);
        interval.min(own.unwrap_or(configured.default))
    }
}
