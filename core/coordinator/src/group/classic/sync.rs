//! The sync phase of a rebalance (SyncGroup): the leader's assignment is logged, and then sent to all members.
//!
//! An assignment that cannot be stored resets the group to its state in the log. The members join again, so none of
//! them works with an assignment that the next coordinator does not have.

use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::errors::ErrorCode;

use super::{ClassicGroup, State};
use crate::{
    RequestId,
    group::{
        request::{MemberId, Response, SyncGroup, SyncedGroup},
        scope::GroupScope,
    },
};

const LOGGER: &str = "quorate_core::coordinator::group::classic::sync";

impl ClassicGroup {
    pub(in super::super) fn sync(&mut self, id: RequestId, request: SyncGroup, scope: &mut GroupScope<'_>) {
        if let Err(error) = self.validate_sync(&request) {
            return scope.output.fail(id, error);
        }
        let member = &request.identity.member;
        if let Some(member) = self.members.get_mut(member) {
            member.must_sync = false;
        }
        match self.state {
            State::Empty => scope.output.fail(id, ErrorCode::UNKNOWN_MEMBER_ID),
            State::PreparingRebalance { .. } => scope.output.fail(id, ErrorCode::REBALANCE_IN_PROGRESS),
            State::Stable => {
                let response = self.synced(member);
                scope.output.respond(id, Response::SyncGroup(response));
            }
            State::CompletingRebalance => {
                let is_leader = self.leader.as_ref() == Some(member);
                let earlier = self.members.get_mut(member).and_then(|member| member.sync.replace(id));
                if let Some(earlier) = earlier {
                    scope.output.fail(earlier, ErrorCode::REBALANCE_IN_PROGRESS);
                }
                if is_leader {
                    self.assign(request.assignments, scope);
                }
            }
        }
    }

    fn validate_sync(&self, request: &SyncGroup) -> Result<(), ErrorCode> {
        self.validate(&request.identity)?;
        if request.generation != self.generation {
            return Err(ErrorCode::ILLEGAL_GENERATION);
        }
        let differs = |sent: &Option<Arc<str>>, own: &Option<Arc<str>>| sent.is_some() && sent != own;
        if differs(&request.protocol_type, &self.protocol_type) || differs(&request.protocol, &self.protocol)
        {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        Ok(())
    }

    /// Stores the leader's assignment and sends it to the members that wait for it.
    fn assign(&mut self, assignments: Vec<(MemberId, Bytes)>, scope: &mut GroupScope<'_>) {
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
        }
        for (id, assignment) in assignments {
            if let Some(member) = self.members.get_mut(&id) {
                member.assignment = assignment;
            }
        }
        self.state = State::Stable;
        self.state_time_ms = scope.context.wall_ms;
        tracing::info!(
            target: LOGGER,
            group = &*self.id,
            "stable in generation {} with {} members",
            self.generation,
            self.members.len()
        );
        self.log_state(scope);
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            let request = self.members.get_mut(&id).and_then(|member| member.sync.take());
            if let Some(request) = request {
                let response = self.synced(&id);
                scope.output.respond(request, Response::SyncGroup(response));
                self.renew_session(&id, scope);
            }
        }
    }

    fn synced(&self, member: &MemberId) -> SyncedGroup {
        SyncedGroup {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: self.members.get(member).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }

    /// Begins to wait for the members' SyncGroup.
    pub(super) fn begin_sync(&mut self, scope: &mut GroupScope<'_>) {
        self.sync_deadline = Some(scope.context.now.plus(self.rebalance_timeout()));
        self.schedule_check(scope);
    }

    /// Removes members that have not sent SyncGroup within the rebalance timeout.
    pub(super) fn sync_timed_out(&mut self, scope: &mut GroupScope<'_>) {
        if self.sync_deadline.is_none_or(|deadline| deadline > scope.context.now) {
            return;
        }
        self.sync_deadline = None;
        let absent = self.members.iter().filter(|(_, member)| member.must_sync);
        let absent: Vec<MemberId> = absent.map(|(id, _)| id.clone()).collect();
        if absent.is_empty() {
            return;
        }
        for member in &absent {
            tracing::info!(target: LOGGER, group = &*self.id, "member {member} removed: it has not sent SyncGroup");
            self.remove(member, scope);
        }
        self.member_left("members have not sent SyncGroup", scope);
    }

    /// Ends the sync phase without an assignment: the members must join again.
    pub(super) fn fail_syncs(&mut self, scope: &mut GroupScope<'_>) {
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            // The members keep their last assignments, because cooperative consumers still have the partitions.
            let request = self.members.get_mut(&id).and_then(|member| member.sync.take());
            if let Some(request) = request {
                scope.output.fail(request, ErrorCode::REBALANCE_IN_PROGRESS);
                self.renew_session(&id, scope);
            }
        }
    }
}
