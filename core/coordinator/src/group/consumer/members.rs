//! The members of a consumer group: who they are, how they leave, and what they subscribe to by regular expression.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_consensus::ids::PartitionId;
use quorate_protocol::errors::ErrorCode;

use super::{ConsumerGroup, GroupUpdate, LEAVE_EPOCH, LEAVE_TEMPORARILY_EPOCH, group::member_tombstones};
use crate::group::{
    assignor::Assignor,
    record::{
        ConsumerGroupCurrentMemberAssignment, ConsumerGroupRegularExpression,
        ConsumerGroupTargetAssignmentMember, ConsumerGroupTargetAssignmentMetadata, ConsumerRecord,
        MemberState,
    },
    regex::TopicRegex,
    request::{
        ConsumerGroupHeartbeat, DescribedConsumerGroup, DescribedConsumerMember, HeartbeatAssignment,
        MemberId, MemberIdentity,
    },
};

const LOGGER: &str = "quorate_core::coordinator::group::consumer::members";

/// A regular expression that is new to the group, with the topics that match it.
pub(super) type NewRegex = (Arc<str>, ConsumerGroupRegularExpression);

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
            self.remove_unused_regex(regex);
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

    /// Finds the topics that match a regular expression, unless the group has it already.
    pub(super) fn resolve(&self, regex: Option<&str>) -> Result<Option<NewRegex>, ErrorCode> {
        match regex.filter(|regex| !regex.is_empty() && !self.group.is_resolved(regex)) {
            Some(regex) => {
                let matcher = TopicRegex::compile(regex)?;
                Ok(Some((regex.into(), self.matching_topics(&matcher))))
            }
            None => Ok(None),
        }
    }

    fn matching_topics(&self, regex: &TopicRegex) -> ConsumerGroupRegularExpression {
        let context = self.scope.context;
        ConsumerGroupRegularExpression {
            topics: regex.matching(context.image).cloned().collect(),
            version: i64::try_from(context.image.index.0).unwrap_or(i64::MAX),
            time_ms: context.wall_ms,
        }
    }

    pub(super) fn remove_unused_regex(&mut self, regex: Option<Arc<str>>) {
        if let Some(regex) =
            regex.filter(|regex| self.group.is_resolved(regex) && !self.group.uses_regex(regex))
        {
            self.write(ConsumerRecord::RegularExpression(regex, None));
        }
    }

    /// Called when topics were created or deleted, or have more partitions. Members get them with the next target assignment.
    pub(in crate::group) fn topics_changed(&mut self) {
        let regexes: Vec<(Arc<str>, BTreeSet<Arc<str>>)> =
            self.group.regexes().map(|(regex, resolved)| (regex.clone(), resolved.topics.clone())).collect();
        for (regex, before) in regexes {
            // Only valid expressions are stored.
            let Ok(matcher) = TopicRegex::compile_valid(&regex) else { continue };
            let resolved = self.matching_topics(&matcher);
            if resolved.topics != before {
                self.write(ConsumerRecord::RegularExpression(regex, Some(resolved)));
            }
        }
        self.update_epoch();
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
