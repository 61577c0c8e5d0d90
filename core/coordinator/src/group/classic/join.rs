//! The join phase of a rebalance (JoinGroup).

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_consensus::runtime::Moment;
use quorate_protocol::errors::ErrorCode;

use super::{ClassicGroup, InitialDelay, Member, PendingMember, State, members::bytes_of};
use crate::{
    RequestId,
    group::{
        config::GroupConfig,
        request::{JoinGroup, JoinedGroup, MemberId, MemberIdentity, Response},
        scope::{GroupScope, Timeout},
    },
};

const LOGGER: &str = "quorate_core::coordinator::group::classic::join";

/// The maximum wait of a new member for the end of a rebalance. The client then sends the request again. Without it, a
/// client that disconnects during a long rebalance would stay in the group (KAFKA-7610).
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_mins(5);

/// The time that a rebalance waits for a member whose id was assigned. If the response was lost, the client joins with
/// another id, and this one would hold up the group for its whole session timeout.
const PENDING_MEMBER_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum time that a rebalance waits for static members, whose rebalance timeout may be 0.
const STATIC_MEMBERS_WAIT_MIN: Duration = Duration::from_secs(1);

impl ClassicGroup {
    pub(in super::super) fn join(&mut self, id: RequestId, request: &JoinGroup, scope: &mut GroupScope<'_>) {
        let fail = |scope: &mut GroupScope<'_>, member: &str, error| {
            scope.output.respond(id, Response::JoinGroup(JoinedGroup::failed(member.into(), error)));
        };
        if !self.has_capacity_for(request, scope.config) {
            self.pending.remove(&request.member);
            if self.members.contains_key(&request.member) {
                self.remove(&request.member, scope);
                self.member_left("group.max.size reached: a member cannot rejoin", scope);
            } else {
                self.complete_join_if_ready(scope);
            }
            return fail(scope, "", ErrorCode::GROUP_MAX_SIZE_REACHED);
        }
        if !self.supports(request) {
            return fail(scope, &request.member, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        if request.member.is_empty() {
            return self.join_without_id(id, request, scope);
        }
        if self.pending.remove(&request.member).is_some() {
            return self.add(request.member.clone(), id, request, scope);
        }
        let identity = MemberIdentity { member: request.member.clone(), instance: request.instance.clone() };
        match self.validate(&identity) {
            Ok(()) => self.join_again(id, request, scope),
            Err(error) => fail(scope, &request.member, error),
        }
    }

    /// Returns whether the group can have one more member, or has this one. During a rebalance, the members that have
    /// joined count, because the others may be removed.
    fn has_capacity_for(&self, request: &JoinGroup, config: &GroupConfig) -> bool {
        let GroupConfig { members_max, metadata_bytes_max, .. } = *config;
        let known = self.members.get(&request.member);
        let before = known.map_or(0, |member| bytes_of(&member.protocols));
        if self.metadata_bytes - before + bytes_of(&request.protocols) > metadata_bytes_max {
            tracing::warn!(
                target: LOGGER,
                group = &*self.id,
                "JoinGroup rejected with GROUP_MAX_SIZE_REACHED: the subscriptions of the members would exceed {metadata_bytes_max} bytes. Use group.protocol=consumer, list fewer assignors, or raise offsets.topic.segment.bytes and segment.bytes of __consumer_offsets"
            );
            return false;
        }
        match self.state {
            State::Empty => true,
            State::PreparingRebalance { .. } => {
                known.is_some_and(|member| member.join.is_some()) || self.joins.len() < members_max
            }
            State::CompletingRebalance | State::Stable => known.is_some() || self.members.len() < members_max,
        }
    }

    fn join_without_id(&mut self, id: RequestId, request: &JoinGroup, scope: &mut GroupScope<'_>) {
        let member = request.new_member_id(scope.context.rng);
        if let Some(instance) = &request.instance {
            return match self.instances.get(instance).cloned() {
                Some(before) => self.replace_static_member(&before, member, id, request, scope),
                None => self.add(member, id, request, scope),
            };
        }
        if !request.requires_member_id {
            return self.add(member, id, request, scope);
        }
        let now = scope.context.now;
        let awaited_until = now.plus(PENDING_MEMBER_TIMEOUT.min(request.session_timeout));
        let session_end = now.plus(request.session_timeout);
        self.pending.insert(member.clone(), PendingMember { awaited_until, session_end });
        self.schedule_check(scope);
        scope.timers.schedule(session_end, Timeout::Session(self.id.clone(), member.clone()));
        let response = JoinedGroup::failed(member, ErrorCode::MEMBER_ID_REQUIRED);
        scope.output.respond(id, Response::JoinGroup(response));
    }

    fn add(&mut self, member: MemberId, id: RequestId, request: &JoinGroup, scope: &mut GroupScope<'_>) {
        if let State::PreparingRebalance { initial: Some(initial), .. } = &mut self.state {
            initial.has_new_member = true;
        }
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type.clone());
            self.leader = None;
        }
        let added = Member {
            instance: request.instance.clone(),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            session_timeout: request.session_timeout,
            rebalance_timeout: request.rebalance_timeout,
            protocols: request.protocols.clone(),
            assignment: Bytes::new(),
            session_end: Moment::default(),
            session_check: None,
            join: Some(id),
            sync: None,
            must_sync: false,
            is_new: true,
        };
        self.insert(member.clone(), added);
        self.set_session_end(&member, scope.context.now.plus(NEW_MEMBER_JOIN_TIMEOUT), scope);
        self.rebalance(&format!("member {member} joined"), scope);
    }

    fn join_again(&mut self, id: RequestId, request: &JoinGroup, scope: &mut GroupScope<'_>) {
        let member = &request.member;
        let is_leader = self.leader.as_ref() == Some(member);
        let is_unchanged = self.members.get(member).is_some_and(|known| known.protocols == request.protocols);
        let keeps_generation = match self.state {
            State::Empty | State::PreparingRebalance { .. } => false,
            // The response to the first request was lost.
            State::CompletingRebalance => is_unchanged,
            // The leader joins to change the assignment, because of new partitions for example.
            State::Stable => is_unchanged && !is_leader,
        };
        if keeps_generation {
            let response = self.joined(member);
            return scope.output.respond(id, Response::JoinGroup(response));
        }
        self.update(member, request, id, scope);
        self.rebalance(&format!("member {member} joined again"), scope);
    }

    /// The response for a member of the current generation.
    pub(super) fn joined(&self, member: &MemberId) -> JoinedGroup {
        let is_leader = self.leader.as_ref() == Some(member);
        JoinedGroup {
            error: ErrorCode::NONE,
            member: member.clone(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_else(|| Arc::from("")),
            skip_assignment: false,
            members: if is_leader { self.joined_members() } else { Vec::new() },
        }
    }

    /// Begins a rebalance, or completes the join phase of the current one if all members have joined.
    pub(super) fn rebalance(&mut self, reason: &str, scope: &mut GroupScope<'_>) {
        let now = scope.context.now;
        let is_initial = match self.state {
            State::PreparingRebalance { .. } => return self.complete_join_if_ready(scope),
            State::Empty => true,
            State::CompletingRebalance => {
                self.fail_syncs(scope);
                false
            }
            State::Stable => false,
        };
        tracing::info!(
            target: LOGGER,
            group = &*self.id,
            "rebalance begins after generation {} in state {}: {reason}",
            self.generation,
            self.state_name()
        );
        let timeout = self.rebalance_timeout();
        let (deadline, initial) = if is_initial {
            let delay = scope.config.initial_rebalance_delay;
            let remaining = timeout.saturating_sub(delay);
            (now.plus(delay), Some(InitialDelay { remaining, has_new_member: false }))
        } else {
            (now.plus(timeout), None)
        };
        self.state = State::PreparingRebalance { deadline, initial };
        self.sync_deadline = None;
        if deadline <= now {
            return self.complete_join(scope);
        }
        self.schedule_check(scope);
        self.complete_join_if_ready(scope);
    }

    /// Keeps further members from extending the delay of the first rebalance.
    pub(in super::super) fn limit_initial_delay(&mut self) {
        if let State::PreparingRebalance { initial: Some(initial), .. } = &mut self.state {
            initial.remaining = Duration::ZERO;
        }
    }

    /// Completes the join phase if no member is awaited. The first rebalance of an empty group always waits for its
    /// deadline.
    pub(super) fn complete_join_if_ready(&mut self, scope: &mut GroupScope<'_>) {
        let now = scope.context.now;
        let is_awaited = |pending: &PendingMember| pending.awaited_until > now;
        let has_all = self.joins.len() == self.members.len() && !self.pending.values().any(is_awaited);
        if matches!(self.state, State::PreparingRebalance { initial: None, .. }) && has_all {
            self.complete_join(scope);
        }
    }

    /// Handles a deadline of the join or sync phase.
    pub(super) fn rebalance_timed_out(&mut self, scope: &mut GroupScope<'_>) {
        let now = scope.context.now;
        match &mut self.state {
            State::PreparingRebalance { deadline, .. } if *deadline > now => {
                self.complete_join_if_ready(scope)
            }
            State::PreparingRebalance { deadline, initial: Some(initial) }
                if initial.has_new_member && !initial.remaining.is_zero() =>
            {
                let delay = scope.config.initial_rebalance_delay.min(initial.remaining);
                initial.remaining = initial.remaining.saturating_sub(delay);
                initial.has_new_member = false;
                *deadline = now.plus(delay);
            }
            State::PreparingRebalance { .. } => self.complete_join(scope),
            State::CompletingRebalance | State::Stable => self.sync_timed_out(scope),
            State::Empty => {}
        }
    }

    /// Ends the join phase: removes dynamic members that have not joined, and begins the next generation.
    fn complete_join(&mut self, scope: &mut GroupScope<'_>) {
        let is_absent = |member: &Member| member.join.is_none() && member.instance.is_none();
        let absent = self.members.iter().filter(|(_, member)| is_absent(member));
        for member in absent.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            tracing::info!(target: LOGGER, group = &*self.id, "member {member} removed: it has not joined the rebalance");
            self.remove(&member, scope);
        }
        if self.members.is_empty() {
            return self.become_empty(scope);
        }
        let has_joined = |id: &MemberId| self.members.get(id).is_some_and(|member| member.join.is_some());
        if !self.leader.as_ref().is_some_and(has_joined) {
            let first = self.members.iter().find(|(_, member)| member.join.is_some());
            let Some(first) = first.map(|(id, _)| id.clone()) else {
                // Static members alone are left. They stay until their sessions end.
                let wait = self.rebalance_timeout().max(STATIC_MEMBERS_WAIT_MIN);
                let deadline = scope.context.now.plus(wait);
                self.state = State::PreparingRebalance { deadline, initial: None };
                self.log_removals(scope);
                return self.schedule_check(scope);
            };
            self.leader = Some(first);
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.select_protocol();
        self.state = State::CompletingRebalance;
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            if let Some(request) = self.take_join(&id) {
                let response = self.joined(&id);
                scope.output.respond(request, Response::JoinGroup(response));
            }
            if let Some(member) = self.members.get_mut(&id) {
                (member.is_new, member.must_sync) = (false, true);
            }
            self.renew_session(&id, scope);
        }
        self.log_state(scope);
        self.begin_sync(scope);
    }

    fn become_empty(&mut self, scope: &mut GroupScope<'_>) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.state = State::Empty;
        self.state_time_ms = scope.context.wall_ms;
        (self.protocol, self.leader) = (None, None);
        tracing::info!(target: LOGGER, group = &*self.id, "the group is empty in generation {}", self.generation);
        self.log_state(scope);
    }
}
