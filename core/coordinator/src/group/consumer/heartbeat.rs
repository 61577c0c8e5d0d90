//! ConsumerGroupHeartbeat: a member joins, changes its subscription, and moves to its assignment.

use std::{collections::BTreeSet, sync::Arc};

use quorate_consensus::ids::PartitionId;
use quorate_protocol::errors::ErrorCode;

use super::{GroupUpdate, LEAVE_EPOCH, LEAVE_TEMPORARILY_EPOCH, reconciliation::Target, regexes::NewRegex};
use crate::group::{
    record::{ConsumerGroupMemberMetadata, ConsumerRecord},
    request::{ConsumerGroupHeartbeat, HeartbeatAssignment, MemberId},
};

const LOGGER: &str = "quorate_core::coordinator::group::consumer::heartbeat";

impl GroupUpdate<'_, '_> {
    /// Handles a heartbeat. After an error, nothing has changed.
    pub(in crate::group) fn heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeat,
    ) -> Result<HeartbeatAssignment, ErrorCode> {
        if matches!(request.epoch, LEAVE_EPOCH | LEAVE_TEMPORARILY_EPOCH) {
            return self.leave(request);
        }
        let assignors = &self.scope.config.consumer.assignors;
        let is_supported = |name: &Arc<str>| assignors.iter().any(|assignor| assignor.name() == &**name);
        if request.assignor.as_ref().is_some_and(|name| !is_supported(name)) {
            return Err(ErrorCode::UNSUPPORTED_ASSIGNOR);
        }
        let regex = self.resolve(request.regex.as_deref(), &request.topic_filter)?;
        self.admit(request)?;
        let id = &request.identity.member;
        let (epoch, before) = (self.epoch(id), self.assigned(id));
        self.update_member(id, self.updated(request), regex);
        self.renew_session(id);
        self.apply_filter(id, &request.topic_filter);
        self.update_target();
        self.reconcile(id, request.owned.as_ref());
        let assigned = self.assigned(id);
        let is_complete = request.rebalance_timeout.is_some()
            && (request.topics.is_some() || request.regex.is_some())
            && request.owned.is_some();
        // librdkafka drops a response that takes longer than the heartbeat interval, and sends no full request afterwards.
        let is_changed_in_epoch = assigned != before && self.epoch(id) == epoch;
        let is_owned = request.owned.as_ref() == Some(&assigned);
        let session = self.sessions.get_mut(id);
        let is_unacknowledged =
            session.is_some_and(|state| state.track_acknowledgement(is_changed_in_epoch, is_owned));
        // With an older epoch, the client has not received its last assignment.
        let sends_assignment = request.epoch == 0
            || request.epoch != epoch
            || is_complete
            || assigned != before
            || is_unacknowledged;
        Ok(HeartbeatAssignment {
            member: id.clone(),
            epoch: self.epoch(id),
            heartbeat_interval: self.heartbeat_interval(id),
            partitions: sends_assignment.then_some(assigned),
        })
    }

    /// Checks whether the sender is a member or can become one. A static member that returns with another id takes over.
    fn admit(&mut self, request: &ConsumerGroupHeartbeat) -> Result<(), ErrorCode> {
        let (id, joins) = (&request.identity.member, request.epoch == 0);
        if !joins {
            self.validate(&request.identity)?;
        }
        let known = self.group.member(id);
        let is_valid = |current: &super::group::Member| {
            current.current.is_epoch_valid(request.epoch, request.owned.as_ref())
        };
        if known.is_some_and(|(_, member)| !joins && !is_valid(member)) {
            return Err(ErrorCode::FENCED_MEMBER_EPOCH);
        }
        let instance = request.identity.instance.as_ref();
        let holder = instance.and_then(|instance| self.group.instance(instance));
        if let Some(holder) = holder.filter(|holder| *holder != id).cloned() {
            let is_released = self.group.member(&holder).is_some_and(|(metadata, member)| {
                metadata.classic.is_some() || member.current.epoch == LEAVE_TEMPORARILY_EPOCH
            });
            if !is_released {
                return Err(ErrorCode::UNRELEASED_INSTANCE_ID);
            }
            self.replace_static_member(&holder, id);
            return Ok(());
        }
        match known {
            Some((metadata, _)) if instance.is_some() && metadata.instance.as_ref() != instance => {
                Err(ErrorCode::INVALID_REQUEST)
            }
            None if self.group.size() >= self.scope.config.consumer.members_max => {
                Err(ErrorCode::GROUP_MAX_SIZE_REACHED)
            }
            _ => Ok(()),
        }
    }

    /// The member's metadata with the changes of the request.
    fn updated(&self, request: &ConsumerGroupHeartbeat) -> ConsumerGroupMemberMetadata {
        let before = self.group.member(&request.identity.member);
        let mut metadata = before.map(|(metadata, _)| metadata.clone()).unwrap_or_default();
        metadata.client_id.clone_from(&request.client_id);
        metadata.client_host.clone_from(&request.client_host);
        metadata.classic = None;
        if let Some(instance) = &request.identity.instance {
            metadata.instance = Some(instance.clone());
        }
        if let Some(rack) = &request.rack {
            metadata.rack = Some(rack.clone());
        }
        if let Some(timeout) = request.rebalance_timeout {
            metadata.rebalance_timeout = timeout;
        }
        if let Some(topics) = &request.topics {
            metadata.topics.clone_from(topics);
        }
        if let Some(regex) = &request.regex {
            metadata.regex = Some(regex.clone()).filter(|regex| !regex.is_empty());
        }
        if let Some(assignor) = &request.assignor {
            metadata.assignor = Some(assignor.clone());
        }
        metadata
    }

    /// Stores a member. A new member, subscription or assignor begins a new group epoch.
    pub(super) fn update_member(
        &mut self,
        id: &MemberId,
        metadata: ConsumerGroupMemberMetadata,
        regex: Option<NewRegex>,
    ) {
        let before = self.group.member(id).map(|(metadata, _)| metadata.clone());
        if before.as_ref() == Some(&metadata) {
            return;
        }
        let keeps_subscription = before
            .as_ref()
            .is_some_and(|before| before.topics == metadata.topics && before.regex == metadata.regex);
        // The choice of the assignor visits all members, which a join must not do.
        let changes_preference = before.as_ref().is_some_and(|before| before.assignor != metadata.assignor);
        let assignor = changes_preference.then(|| self.assignor());
        if let Some((regex, topics)) = regex {
            self.write(ConsumerRecord::RegularExpression(regex, Some(topics)));
        }
        self.write(ConsumerRecord::MemberMetadata(id.clone(), Some(metadata)));
        self.release_regex(before.and_then(|before| before.regex).filter(|_| !keeps_subscription));
        if !keeps_subscription || assignor.is_some_and(|before| before != self.assignor()) {
            self.begin_epoch();
        }
    }

    /// Moves a member towards its target assignment.
    pub(super) fn reconcile(&mut self, id: &MemberId, owned: Option<&BTreeSet<PartitionId>>) {
        let Some((metadata, member)) = self.group.member(id) else { return };
        let names = &self.scope.context.image.names;
        let subscribed =
            self.group.subscription(metadata).filter_map(|name| names.get(name).copied()).collect();
        let target = Target {
            epoch: self.group.target().epoch,
            partitions: &member.target,
            subscribed: &subscribed,
            is_held_by_other: &|partition| self.group.is_held_by_other(partition, member),
        };
        let next = member.current.reconcile(&target, owned);
        if next != *member.current {
            tracing::debug!(
                target: LOGGER,
                group = &**self.id,
                "member {id} moves from epoch {} to {}, {:?} with {} partitions",
                member.current.epoch,
                next.epoch,
                next.state,
                next.assigned.len()
            );
            self.write(ConsumerRecord::CurrentMemberAssignment(id.clone(), Some(next)));
            self.limit_revocation(id);
        }
    }

    fn epoch(&self, id: &MemberId) -> i32 {
        self.group.member(id).map_or(0, |(_, member)| member.current.epoch)
    }

    /// The partitions that a member may consume.
    pub(super) fn assigned(&self, id: &MemberId) -> BTreeSet<PartitionId> {
        let member = self.group.member(id);
        member.map(|(_, member)| member.current.assigned.keys().copied().collect()).unwrap_or_default()
    }
}
