//! The part of a share group that is not replicated.

use std::collections::BTreeMap;

use quorate_consensus::{
    ids::{PartitionId, TopicId},
    runtime::Moment,
};
use quorate_protocol::errors::ErrorCode;

use super::ShareUpdate;
use crate::{
    RequestId,
    group::{member_sessions::MemberSessions, request::MemberId, scope::Timeout},
};

const LOGGER: &str = "quorate_core::coordinator::group::share::sessions";

#[derive(Debug, Default)]
pub(in crate::group) struct ShareSessions {
    pub(super) members: MemberSessions<()>,
    /// The requests that wait for share coordinators.
    pub(super) waiting: BTreeMap<RequestId, Waiting>,
    /// Changes of states are in flight. The next ones wait for them, so that none overtakes another.
    pub(super) is_sending: bool,
    /// The end of the pause after a failed change.
    pub(super) retry_at: Moment,
}

/// A request that waits for share coordinators. Parts that were refused have their error.
#[derive(Debug)]
pub(super) enum Waiting {
    /// The first heartbeat of a member.
    Join(MemberId),
    Reset(Vec<Result<PartitionId, ErrorCode>>),
    TopicDeletion(Vec<Result<TopicId, ErrorCode>>),
    GroupDeletion,
}

impl ShareSessions {
    /// Returns whether a new value would do the same.
    pub(in crate::group) fn is_idle(&self, now: Moment) -> bool {
        self.members.is_empty() && self.waiting.is_empty() && !self.is_sending && self.retry_at <= now
    }

    /// Forgets a request whose client has disconnected. The changes that it has begun continue.
    pub(in crate::group) fn cancel(&mut self, request: RequestId) {
        self.waiting.remove(&request);
    }
}

impl ShareUpdate<'_, '_> {
    /// Continues with the records in the log. Waiting requests may have lost theirs.
    pub(in crate::group) fn append_failed(&mut self) {
        for request in std::mem::take(&mut self.sessions.waiting).into_keys() {
            self.scope.output.fail(request, ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        // The results of changes may be lost. Without a pause, these would be sent as fast as appends fail.
        self.pause_changes();
        self.restore_sessions();
    }

    pub(super) fn pause_changes(&mut self) {
        let now = self.scope.context.now;
        if self.sessions.retry_at <= now {
            self.sessions.retry_at = now.plus(self.config.retry_interval);
            self.scope.timers.schedule(self.sessions.retry_at, Timeout::ShareRetry(self.id.clone()));
        }
    }

    /// Begins the sessions of all members.
    pub(in crate::group) fn restore_sessions(&mut self) {
        self.sessions.members.reset(self.scope.context.now, |id| self.group.members().contains_key(id));
        for id in self.group.members().clone().keys() {
            self.renew_session(id);
        }
    }

    pub(super) fn renew_session(&mut self, id: &MemberId) {
        let timeout = self.config.session_timeout.of(self.scope.configs(self.id));
        self.sessions.members.renew(self.id, id, timeout, self.scope);
    }

    /// Handles the scheduled check of a member.
    pub(in crate::group) fn check_session(&mut self, id: &MemberId) {
        if let Some(reason) = self.sessions.members.check(self.id, id, self.scope) {
            tracing::info!(target: LOGGER, group = &**self.id, "member {id} removed: {reason}");
            self.remove(id);
        }
    }
}
