//! ShareGroupHeartbeat: a member joins, changes its subscription, gets its assignment, and leaves.

use std::{collections::BTreeSet, time::Duration};

use quorate_consensus::ids::TopicId;
use quorate_protocol::errors::ErrorCode;

use super::{ShareUpdate, group::member_tombstones, sessions::Waiting};
use crate::{
    RequestId,
    group::{
        consumer::LEAVE_EPOCH,
        member_sessions::heartbeat_interval,
        record::{ShareGroupCurrentMemberAssignment, ShareGroupMemberMetadata, ShareRecord},
        request::{HeartbeatAssignment, MemberId, Response, SHARE_TOPICS_MAX, ShareGroupHeartbeat},
    },
};

const LOGGER: &str = "quorate_core::coordinator::group::share::heartbeat";

impl ShareUpdate<'_, '_> {
    /// Handles a heartbeat. The response to a join waits briefly for partitions that are being initialized.
    pub(in crate::group) fn heartbeat(
        &mut self,
        request_id: RequestId,
        request: &ShareGroupHeartbeat,
    ) -> Result<(), ErrorCode> {
        let id = &request.member;
        self.admit(request)?;
        if request.epoch == LEAVE_EPOCH {
            tracing::info!(target: LOGGER, group = &**self.id, "member {id} left");
            self.remove(id);
            let left = HeartbeatAssignment {
                member: id.clone(),
                epoch: LEAVE_EPOCH,
                heartbeat_interval: Duration::ZERO,
                partitions: None,
            };
            self.scope.output.respond(request_id, Response::ShareGroupHeartbeat(left));
            return Ok(());
        }
        self.update_member(request)?;
        self.renew_session(id);
        self.update_target();
        if request.epoch == 0 && self.awaits_partitions(id) && self.may_wait() {
            self.wait(request_id, Waiting::Join(id.clone()));
            return Ok(());
        }
        // With an older epoch, the client has not received its last assignment.
        let is_complete = request.topics.is_some() || request.epoch != self.group.assignment_of(id).epoch;
        let response = self.reconcile(id, is_complete)?;
        self.scope.output.respond(request_id, response);
        Ok(())
    }

    /// Checks whether the sender is a member or can become one.
    fn admit(&self, request: &ShareGroupHeartbeat) -> Result<(), ErrorCode> {
        let (members, current) = (self.group.members(), self.group.assignment_of(&request.member));
        if members.contains_key(&request.member) {
            let is_valid = [0, LEAVE_EPOCH, current.epoch, current.previous_epoch].contains(&request.epoch);
            return if is_valid { Ok(()) } else { Err(ErrorCode::FENCED_MEMBER_EPOCH) };
        }
        match request.epoch {
            0 if members.len() >= self.config.members_max => Err(ErrorCode::GROUP_MAX_SIZE_REACHED),
            0 => Ok(()),
            _ if self.group.is_deleted() => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            _ => Err(ErrorCode::UNKNOWN_MEMBER_ID),
        }
    }

    /// Stores the changes of a request. A new member or subscription begins a new group epoch.
    fn update_member(&mut self, request: &ShareGroupHeartbeat) -> Result<(), ErrorCode> {
        let before = self.group.members().get(&request.member).cloned();
        let known = before.clone().unwrap_or_default();
        let topics = request.topics.as_ref().unwrap_or(&known.topics);
        let rack = request.rack.as_ref().or(known.rack.as_ref());
        let keeps_subscription =
            before.is_some() && request.topics.as_ref().is_none_or(|new| *new == known.topics);
        let is_same_client = (rack, &request.client_id, &request.client_host)
            == (known.rack.as_ref(), &known.client_id, &known.client_host);
        if keeps_subscription && is_same_client {
            return Ok(());
        }
        if topics.len() > SHARE_TOPICS_MAX {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let metadata = ShareGroupMemberMetadata {
            rack: rack.cloned(),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            topics: topics.clone(),
        };
        self.write(ShareRecord::MemberMetadata(request.member.clone(), Some(metadata)));
        if !keeps_subscription {
            let topics_before = self.group.topics().len();
            self.begin_epoch();
            self.initialize_subscribed_partitions();
            self.check_limits(topics_before)?;
        }
        Ok(())
    }

    /// The ids of the existing topics that a member subscribes to.
    fn subscribed_topics(&self, id: &MemberId) -> impl Iterator<Item = TopicId> {
        let names = self.group.members().get(id).into_iter().flat_map(|member| &member.topics);
        names.filter_map(|name| self.scope.context.image.names.get(name).copied())
    }

    /// Returns whether partitions of a member's topics are being initialized.
    pub(super) fn awaits_partitions(&self, id: &MemberId) -> bool {
        let mut topics = self.subscribed_topics(id).filter_map(|topic| self.group.topics().get(&topic));
        topics.any(|topic| !topic.initializing.is_empty())
    }

    /// Moves a member to its target assignment, and returns its response. This has the partitions if they have changed, or if it
    /// must be complete.
    pub(super) fn reconcile(&mut self, id: &MemberId, is_complete: bool) -> Result<Response, ErrorCode> {
        if !self.group.members().contains_key(id) {
            return Err(ErrorCode::UNKNOWN_MEMBER_ID);
        }
        let (before, epoch) = (self.group.assignment_of(id), self.group.target().epoch);
        let mut partitions = None;
        if is_complete || before.epoch != epoch {
            // The target assignment may be older than the subscription.
            let (subscribed, target): (BTreeSet<_>, _) =
                (self.subscribed_topics(id).collect(), self.group.target_of(id));
            let assigned = target.iter().filter(|partition| subscribed.contains(&partition.topic));
            let previous_epoch = if before.epoch == epoch { before.previous_epoch } else { before.epoch };
            let next = ShareGroupCurrentMemberAssignment {
                epoch,
                previous_epoch,
                assigned: assigned.copied().collect(),
            };
            partitions = (is_complete || next.assigned != before.assigned).then(|| next.assigned.clone());
            if next != *before {
                self.write(ShareRecord::CurrentMemberAssignment(id.clone(), Some(next)));
            }
        }
        let is_reconciled = epoch == self.group.epoch() && !self.awaits_partitions(id);
        let (configs, members) = (self.scope.configs(self.id), self.group.members().len());
        Ok(Response::ShareGroupHeartbeat(HeartbeatAssignment {
            member: id.clone(),
            epoch,
            heartbeat_interval: heartbeat_interval(
                self.config.heartbeat_interval,
                configs,
                members,
                is_reconciled,
            ),
            partitions,
        }))
    }

    /// Removes a member. The others get its partitions with the next target assignment.
    pub(super) fn remove(&mut self, id: &MemberId) {
        member_tombstones(id).into_iter().for_each(|tombstone| self.write(tombstone));
        self.sessions.members.remove(id);
        self.begin_epoch();
        self.update_target();
    }
}
