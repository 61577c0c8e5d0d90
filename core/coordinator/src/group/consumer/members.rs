//! The members of a consumer group: who they are, and how they leave.

use std::{collections::BTreeSet, time::Duration};

use quorate_consensus::ids::PartitionId;
use quorate_protocol::errors::ErrorCode;

use super::{ConsumerGroup, GroupUpdate, LEAVE_EPOCH, LEAVE_TEMPORARILY_EPOCH, group::member_tombstones};
use crate::group::{
    assignor::Assignor,
    record::{
        ConsumerGroupCurrentMemberAssignment, ConsumerGroupTargetAssignmentMember,
        ConsumerGroupTargetAssignmentMetadata, ConsumerRecord, MemberState,
    },
    request::{
        ConsumerGroupHeartbeat, DescribedConsumerGroup, DescribedConsumerMember, HeartbeatAssignment,
        MemberId, MemberIdentity,
    },
};

const LOGGER: &str = "quorate_core::coordinator::group::consumer::members";

impl GroupUpdate<'_, '_> {
    /// Checks the sender of a request (KIP-345).
    pub(super) fn validate(&self, identity: &MemberIdentity) -> Result<(), ErrorCode> {
        let holder = identity.instance.as_ref().and_then(|instance| self.group.instance(instance));
        identity.validate(holder, self.group.member(&identity.member).is_some())
    }

    /// Handles the last heartbeat of a member.
    pub(super) fn leave(
        &mut self,
        request: &ConsumerGroupHeartbeat,
    ) -> Result<HeartbeatAssignment, ErrorCode> {
        self.validate(&request.identity)?;
        let id = &request.identity.member;
        if request.epoch == LEAVE_EPOCH {
            tracing::info!(target: LOGGER, group = &**self.id, "member {id} left");
            self.remove(std::slice::from_ref(id));
        } else {
            tracing::info!(target: LOGGER, group = &**self.id, "static member {id} left temporarily");
            self.leave_temporarily(id);
        }
        Ok(HeartbeatAssignment {
            member: id.clone(),
            epoch: request.epoch,
            heartbeat_interval: Duration::ZERO,
            partitions: None,
        })
    }

    /// Keeps the partitions of a static member until its session ends. It has revoked all others.
    fn leave_temporarily(&mut self, id: &MemberId) {
        let Some((_, member)) = self.group.member(id) else { return };
        let away = ConsumerGroupCurrentMemberAssignment {
            epoch: LEAVE_TEMPORARILY_EPOCH,
            previous_epoch: LEAVE_TEMPORARILY_EPOCH,
            state: MemberState::Stable,
            assigned: member.current.assigned.keys().map(|partition| (*partition, 0)).collect(),
            ..ConsumerGroupCurrentMemberAssignment::default()
        };
        self.write(ConsumerRecord::CurrentMemberAssignment(id.clone(), Some(away)));
        self.limit_revocation(id);
    }

    /// Removes members. The others get their partitions with the next target assignment.
    pub(in crate::group) fn remove(&mut self, ids: &[MemberId]) {
        if ids.is_empty() {
            return;
        }
        for id in ids {
            let regex = self.group.member(id).and_then(|(metadata, _)| metadata.regex.clone());
            member_tombstones(id).into_iter().for_each(|tombstone| self.write(tombstone));
            self.release_regex(regex);
            self.sessions.remove(id);
        }
        self.begin_epoch();
        if self.group.is_empty() {
            let (epoch, time_ms) = (self.group.epoch(), self.scope.context.wall_ms);
            let metadata = ConsumerGroupTargetAssignmentMetadata { epoch, time_ms };
            self.write(ConsumerRecord::TargetAssignmentMetadata(Some(metadata)));
        }
        self.update_target();
    }

    /// Gives the assignment of a static member to another member id. The group epoch stays.
    pub(super) fn replace_static_member(&mut self, before: &MemberId, id: &MemberId) {
        let Some((metadata, member)) = self.group.member(before) else { return };
        tracing::info!(target: LOGGER, group = &**self.id, "static member {before} replaced by {id}");
        let (metadata, member) = (metadata.clone(), member.clone());
        let current = ConsumerGroupCurrentMemberAssignment {
            epoch: 0,
            previous_epoch: 0,
            state: MemberState::Stable,
            assigned: member.current.assigned.keys().map(|partition| (*partition, 0)).collect(),
            ..ConsumerGroupCurrentMemberAssignment::default()
        };
        member_tombstones(before).into_iter().for_each(|tombstone| self.write(tombstone));
        self.sessions.remove(before);
        let target = ConsumerGroupTargetAssignmentMember { partitions: (*member.target).clone() };
        self.write(ConsumerRecord::MemberMetadata(id.clone(), Some(metadata)));
        self.write(ConsumerRecord::TargetAssignmentMember(id.clone(), Some(target)));
        self.write(ConsumerRecord::CurrentMemberAssignment(id.clone(), Some(current)));
    }

    /// Begins a group epoch unless the current one has the subscribed partitions.
    pub(in crate::group) fn update_epoch(&mut self) {
        if self.group.hash_of_topics(self.scope.context.image) != self.group.metadata_hash() {
            self.begin_epoch();
            self.update_target();
        }
    }
}

impl ConsumerGroup {
    pub(in crate::group) fn describe(&self, default_assignor: Assignor) -> DescribedConsumerGroup {
        let members = self.members().map(|(id, metadata, member)| {
            let current = &member.current;
            let held = current.assigned.keys().chain(current.pending_revocation.keys());
            DescribedConsumerMember {
                member: id.clone(),
                instance: metadata.instance.clone(),
                rack: metadata.rack.clone(),
                epoch: current.epoch,
                client_id: metadata.client_id.clone(),
                client_host: metadata.client_host.clone(),
                topics: metadata.topics.iter().cloned().collect(),
                regex: metadata.regex.clone(),
                assigned: held.copied().collect::<BTreeSet<PartitionId>>(),
                target: (*member.target).clone(),
                is_classic: metadata.classic.is_some(),
            }
        });
        DescribedConsumerGroup {
            state: self.state_name(),
            epoch: self.epoch(),
            assignment_epoch: self.target().epoch,
            assignor: self.assignor(default_assignor).name(),
            members: members.collect(),
        }
    }
}
