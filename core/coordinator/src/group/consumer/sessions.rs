//! Begins, extends and expires the sessions of the members, and sets their heartbeat intervals.

use std::time::Duration;

use super::GroupUpdate;
use crate::group::{
    member_sessions::{REVOCATION_TIMEOUT_MIN, heartbeat_interval},
    record::MemberState,
    request::MemberId,
};

const LOGGER: &str = "quorate_core::coordinator::group::consumer::sessions";

impl GroupUpdate<'_, '_> {
    /// Begins the sessions of all members.
    pub(in crate::group) fn restore_sessions(&mut self) {
        self.sessions.reset(self.scope.context.now, |id| self.group.member(id).is_some());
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
        self.sessions.renew(self.id, id, timeout, self.scope);
    }

    /// Limits the time for a revocation, after each change of a member's assignment.
    pub(super) fn limit_revocation(&mut self, id: &MemberId) {
        let Some((metadata, member)) = self.group.member(id) else { return };
        let must_revoke = member.current.state == MemberState::UnrevokedPartitions;
        if metadata.classic.is_none() {
            let timeout = metadata.rebalance_timeout.max(REVOCATION_TIMEOUT_MIN);
            self.limit_step(id, must_revoke.then_some(timeout));
        }
    }

    /// Limits the time for a member's step in a rebalance; `None` if it has none to take.
    pub(super) fn limit_step(&mut self, id: &MemberId, timeout: Option<Duration>) {
        self.sessions.limit_step(self.id, id, timeout, self.scope);
    }

    /// Handles the scheduled check of a member.
    pub(in crate::group) fn check_session(&mut self, id: &MemberId) {
        let Some(reason) = self.sessions.check(self.id, id, self.scope) else { return };
        tracing::info!(target: LOGGER, group = &**self.id, "member {id} removed: {reason}");
        self.remove(std::slice::from_ref(id));
    }

    /// The time until the member's next heartbeat.
    pub(super) fn heartbeat_interval(&self, id: &MemberId) -> Duration {
        let epoch = self.group.epoch();
        let is_reconciled = self.group.member(id).is_some_and(|(_, member)| member.is_reconciled(epoch));
        let configured = self.scope.config.consumer.heartbeat_interval;
        heartbeat_interval(configured, self.configs(), self.group.size(), is_reconciled)
    }
}
