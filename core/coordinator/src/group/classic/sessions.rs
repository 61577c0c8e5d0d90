//! Heartbeats, the ends of sessions, and members that leave.

use quorate_protocol::errors::ErrorCode;

use super::{ClassicGroup, State};
use crate::{
    RequestId,
    group::{
        request::{Heartbeat, MemberId, MemberIdentity, Response},
        scope::{GroupScope, Timeout},
    },
};

const LOGGER: &str = "quorate_core::coordinator::group::classic::sessions";

impl ClassicGroup {
    pub(in super::super) fn heartbeat(
        &mut self,
        id: RequestId,
        request: &Heartbeat,
        scope: &mut GroupScope<'_>,
    ) {
        if let Err(error) = self.validate(&request.identity) {
            return scope.output.fail(id, error);
        }
        if request.generation != self.generation {
            return scope.output.fail(id, ErrorCode::ILLEGAL_GENERATION);
        }
        self.renew_session(&request.identity.member, scope);
        match self.state {
            State::PreparingRebalance { .. } => scope.output.fail(id, ErrorCode::REBALANCE_IN_PROGRESS),
            _ => scope.output.respond(id, Response::Heartbeat(())),
        }
    }

    /// Renews the session of a member that has committed offsets.
    pub(in super::super) fn renew_session_after_commit(
        &mut self,
        identity: &MemberIdentity,
        scope: &mut GroupScope<'_>,
    ) {
        if matches!(self.state, State::Stable | State::PreparingRebalance { .. }) {
            self.renew_session(&identity.member, scope);
        }
    }

    pub(in super::super) fn leave(
        &mut self,
        id: RequestId,
        members: &[MemberIdentity],
        scope: &mut GroupScope<'_>,
    ) {
        let results: Vec<ErrorCode> = members.iter().map(|member| self.leave_one(member, scope)).collect();
        if results.contains(&ErrorCode::NONE) {
            self.member_left("members left", scope);
        }
        scope.output.respond(id, Response::LeaveGroup(results));
    }

    fn leave_one(&mut self, identity: &MemberIdentity, scope: &mut GroupScope<'_>) -> ErrorCode {
        let member = if identity.member.is_empty() {
            // An administrator removes a static member by its instance id.
            let found = identity.instance.as_ref().and_then(|instance| self.instances.get(instance));
            match found {
                Some(member) => member.clone(),
                None => return ErrorCode::UNKNOWN_MEMBER_ID,
            }
        } else if self.pending.remove(&identity.member).is_some() {
            return ErrorCode::NONE;
        } else {
            match self.validate(identity) {
                Ok(()) => identity.member.clone(),
                Err(error) => return error,
            }
        };
        tracing::info!(target: LOGGER, group = &*self.id, "member {member} left");
        self.remove(&member, scope);
        ErrorCode::NONE
    }

    /// Called when the group has fewer members than before.
    pub(super) fn member_left(&mut self, reason: &str, scope: &mut GroupScope<'_>) {
        match self.state {
            State::Empty => {}
            State::PreparingRebalance { .. } => self.complete_join_if_ready(scope),
            State::CompletingRebalance | State::Stable => self.rebalance(reason, scope),
        }
        self.log_removals(scope);
    }

    /// Handles the scheduled check of a session.
    pub(in super::super) fn check_session(&mut self, id: &MemberId, scope: &mut GroupScope<'_>) {
        let now = scope.context.now;
        if self.pending.get(id).is_some_and(|pending| pending.session_end <= now) {
            self.pending.remove(id);
            return self.complete_join_if_ready(scope);
        }
        let Some(member) = self.members.get_mut(id) else { return };
        if member.session_check.is_none_or(|check| check > now) {
            return;
        }
        member.session_check = None;
        // The session of a member that waits for a response begins again with the response.
        if !member.is_new && (member.join.is_some() || member.sync.is_some()) {
            return;
        }
        if member.session_end > now {
            let end = member.session_end;
            member.session_check = Some(end);
            return scope.timers.schedule(end, Timeout::Session(self.id.clone(), id.clone()));
        }
        tracing::info!(target: LOGGER, group = &*self.id, "member {id} removed: its session timed out");
        self.remove(id, scope);
        self.member_left(&format!("the session of member {id} timed out"), scope);
    }

    /// Called when the client of a waiting JoinGroup has disconnected. A new member does not know its id, and is removed;
    /// returns whether the request was found.
    pub(in super::super) fn cancel(&mut self, request: RequestId, scope: &mut GroupScope<'_>) -> bool {
        let Some(id) = self.joins.get(&request).cloned() else { return false };
        let is_new = self.members.get(&id).is_some_and(|member| member.is_new);
        self.take_join(&id);
        if is_new {
            tracing::info!(target: LOGGER, group = &*self.id, "member {id} removed: its client disconnected");
            self.remove(&id, scope);
            self.member_left("a new member disconnected", scope);
        } else {
            self.renew_session(&id, scope);
        }
        true
    }
}
