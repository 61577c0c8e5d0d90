//! Groups of the classic protocol: the clients assign the partitions, the coordinator passes their messages on.
//!
//! ```text
//! Empty ─► PreparingRebalance ─► CompletingRebalance ─► Stable
//!              ▲  JoinGroup            SyncGroup          │
//!              └──────────────────────────────────────────┘
//! ```
//! The log has the members and the generation before a client learns of them, and the assignments after each rebalance: see
//! [`persistence`]. Sessions and waiting requests end with the coordinator.

mod conversion;
mod join;
mod members;
mod persistence;
mod sessions;
mod static_members;
mod sync;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use quorate_consensus::runtime::{Moment, RateLimiter};
use quorate_protocol::{consumer_protocol::Subscription, errors::ErrorCode};

use super::{
    request::{
        DescribedGroup, DescribedMember, GroupId, InstanceId, JoinedMember, MemberId, MemberIdentity,
        Protocol,
    },
    scope::{GroupScope, Timeout},
};
use crate::RequestId;

/// The rate of a group's records for removed members. Each record has all the others: without a limit, the shutdown of 1,000
/// members with 10 KB of metadata each would write 5 GB.
const REMOVAL_BYTES_PER_SECOND: f64 = 1e6;

/// A group of the classic protocol.
#[derive(Debug)]
pub(super) struct ClassicGroup {
    id: GroupId,
    state: State,
    generation: i32,
    /// `consumer` for consumers, `connect` for Kafka Connect. `None` while the group is empty.
    protocol_type: Option<Arc<str>>,
    /// The chosen protocol, such as the name of an assignor.
    protocol: Option<Arc<str>>,
    leader: Option<MemberId>,
    members: BTreeMap<MemberId, Member>,
    /// The member ids of static members.
    instances: BTreeMap<InstanceId, MemberId>,
    /// Member ids that were assigned and not used yet (KIP-394).
    pending: BTreeMap<MemberId, PendingMember>,
    /// The number of members that support each protocol.
    supported: BTreeMap<Arc<str>, usize>,
    /// The waiting JoinGroup requests.
    joins: BTreeMap<RequestId, MemberId>,
    /// The size of all members' metadata.
    metadata_bytes: usize,
    /// The earliest scheduled check of [`ClassicGroup::next_deadline`].
    deadline_check: Option<Moment>,
    /// The time by which all members must have sent SyncGroup in this generation.
    sync_deadline: Option<Moment>,
    /// The time at which the group became stable or empty, in ms since the Unix epoch.
    state_time_ms: i64,
    /// The log has a member that was removed since.
    has_unlogged_removal: bool,
    /// Limits the records that are written for removed members.
    removal_limiter: RateLimiter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// No members. There may be offsets.
    Empty,
    /// Waits for the members' JoinGroup until the deadline.
    PreparingRebalance {
        deadline: Moment,
        initial: Option<InitialDelay>,
    },
    /// Waits for the leader's SyncGroup.
    CompletingRebalance,
    Stable,
}

/// The first rebalance of an empty group, which waits for further members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct InitialDelay {
    /// The time by which new members can extend the delay.
    remaining: Duration,
    /// A member has joined since the delay began.
    has_new_member: bool,
}

#[derive(Debug)]
struct Member {
    instance: Option<InstanceId>,
    client_id: Arc<str>,
    client_host: Arc<str>,
    session_timeout: Duration,
    rebalance_timeout: Duration,
    /// In order of preference.
    protocols: Vec<Protocol>,
    assignment: Bytes,
    /// The end of the session, unless the member sends a request.
    session_end: Moment,
    /// The earliest scheduled check of the session.
    session_check: Option<Moment>,
    /// The waiting JoinGroup.
    join: Option<RequestId>,
    /// The waiting SyncGroup.
    sync: Option<RequestId>,
    /// The member has not sent SyncGroup in this generation.
    must_sync: bool,
    /// The member has had no response to JoinGroup yet, and so sends no heartbeats.
    is_new: bool,
}

#[derive(Clone, Copy, Debug)]
struct PendingMember {
    /// A rebalance waits for the member until then.
    awaited_until: Moment,
    /// The id is valid until then.
    session_end: Moment,
}

impl ClassicGroup {
    pub(super) fn new(id: GroupId, wall_ms: i64) -> Self {
        Self {
            id,
            state: State::Empty,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            instances: BTreeMap::new(),
            pending: BTreeMap::new(),
            supported: BTreeMap::new(),
            joins: BTreeMap::new(),
            metadata_bytes: 0,
            deadline_check: None,
            sync_deadline: None,
            state_time_ms: wall_ms,
            has_unlogged_removal: false,
            removal_limiter: RateLimiter::new(REMOVAL_BYTES_PER_SECOND),
        }
    }

    /// Fails all waiting requests, because the group continues with the state in the log.
    pub(super) fn abandon(&mut self, error: ErrorCode, scope: &mut GroupScope<'_>) {
        let joins = std::mem::take(&mut self.joins).into_keys();
        let syncs = self.members.values_mut().filter_map(|member| member.sync.take());
        joins.chain(syncs).for_each(|request| scope.output.fail(request, error));
    }

    /// Returns whether the group has neither members nor assigned member ids.
    pub(super) fn is_unused(&self) -> bool {
        self.members.is_empty() && self.pending.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn is_rebalancing(&self) -> bool {
        matches!(self.state, State::PreparingRebalance { .. } | State::CompletingRebalance)
    }

    /// The time at which the group became stable or empty, in ms since the Unix epoch.
    pub(super) fn state_time_ms(&self) -> i64 {
        self.state_time_ms
    }

    pub(super) fn protocol_type(&self) -> Arc<str> {
        self.protocol_type.clone().unwrap_or_default()
    }

    /// Kafka's name of the state.
    pub(super) fn state_name(&self) -> &'static str {
        match self.state {
            State::Empty => "Empty",
            State::PreparingRebalance { .. } => "PreparingRebalance",
            State::CompletingRebalance => "CompletingRebalance",
            State::Stable => "Stable",
        }
    }

    /// Describes the group. The members' metadata and assignments are only valid in a stable group.
    pub(super) fn describe(&self) -> DescribedGroup {
        let is_stable = self.state == State::Stable;
        let protocol = self.protocol.clone().filter(|_| is_stable).unwrap_or_default();
        let members = self.members.iter().map(|(id, member)| DescribedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: if is_stable { member.metadata(&protocol) } else { Bytes::new() },
            assignment: if is_stable { member.assignment.clone() } else { Bytes::new() },
        });
        DescribedGroup {
            state: self.state_name(),
            protocol_type: self.protocol_type(),
            protocol: protocol.clone(),
            members: members.collect(),
        }
    }

    /// Checks the sender of a request (KIP-345).
    fn validate(&self, identity: &MemberIdentity) -> Result<(), ErrorCode> {
        let holder = identity.instance.as_ref().and_then(|instance| self.instances.get(instance));
        identity.validate(holder, self.members.contains_key(&identity.member))
    }

    /// Checks whether the sender may commit offsets. Without membership, it may while the group is empty.
    pub(super) fn validate_commit(
        &self,
        identity: &MemberIdentity,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        if generation < 0 && self.state == State::Empty {
            return Ok(());
        }
        if generation < 0 && identity.member.is_empty() && identity.instance.is_none() {
            return Err(ErrorCode::UNKNOWN_MEMBER_ID);
        }
        self.validate(identity)?;
        if generation != self.generation {
            return Err(ErrorCode::ILLEGAL_GENERATION);
        }
        if self.state == State::CompletingRebalance {
            return Err(ErrorCode::REBALANCE_IN_PROGRESS);
        }
        Ok(())
    }

    /// The members as the leader gets them.
    fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.iter().map(|(id, member)| JoinedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            metadata: member.metadata(protocol),
        });
        members.collect()
    }

    /// The topics that the members subscribe to; `None` if a subscription cannot be read.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<Arc<str>>> {
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return None;
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(Subscription::decode_topics(&member.metadata(protocol)).ok()?);
        }
        Some(topics)
    }

    /// The longest rebalance timeout of the members.
    fn rebalance_timeout(&self) -> Duration {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    /// The next time after `now` at which the join or sync phase may end, or removed members are logged.
    fn next_deadline(&self, now: Moment) -> Option<Moment> {
        let awaited = self.pending.values().map(|pending| pending.awaited_until).filter(|until| *until > now);
        match self.state {
            State::Empty => None,
            State::PreparingRebalance { deadline, .. } => {
                awaited.chain([deadline]).chain(self.removals_due()).min()
            }
            State::CompletingRebalance | State::Stable => self.sync_deadline,
        }
    }

    /// Schedules the check of the next deadline, unless an earlier check is due.
    fn schedule_check(&mut self, scope: &mut GroupScope<'_>) {
        let Some(next) = self.next_deadline(scope.context.now) else { return };
        if self.deadline_check.is_none_or(|check| check > next) {
            self.deadline_check = Some(next);
            scope.timers.schedule(next, Timeout::Rebalance(self.id.clone()));
        }
    }

    /// Handles the scheduled check of the deadlines.
    pub(super) fn check_deadline(&mut self, scope: &mut GroupScope<'_>) {
        let now = scope.context.now;
        if self.deadline_check.is_none_or(|check| check > now) {
            return;
        }
        self.deadline_check = None;
        self.rebalance_timed_out(scope);
        self.log_removals(scope);
        self.schedule_check(scope);
    }

    /// The number of the last generation, which may not have been logged.
    pub(super) fn generation(&self) -> i32 {
        self.generation
    }

    /// Continues the generations of a group whose last one was not logged, so that none has two memberships.
    pub(super) fn continue_after(&mut self, generation: i32, scope: &mut GroupScope<'_>) {
        if generation <= self.generation {
            return;
        }
        self.generation = generation;
        // The logged assignment belongs to an older generation: a late SyncGroup must not get it.
        if !self.members.is_empty() {
            self.rebalance("the last generation was not stored", scope);
        }
    }
}

/// The protocol type of consumers.
pub(super) const CONSUMER: &str = "consumer";

impl Member {
    /// The metadata for a protocol.
    fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|supported| *supported.name == *protocol);
        found.map(|supported| supported.metadata.clone()).unwrap_or_default()
    }
}
