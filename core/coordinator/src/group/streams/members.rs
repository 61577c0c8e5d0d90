//! Admits, changes and removes the members of a streams group.

use std::sync::Arc;

use quorate_protocol::{
    bodies::{StreamsGroupHeartbeatResponse, text},
    errors::ErrorCode,
};

use super::StreamsUpdate;
use crate::group::{
    consumer::{LEAVE_EPOCH, LEAVE_TEMPORARILY_EPOCH},
    ids::MemberId,
    record::streams::{CurrentAssignment, MemberMetadata, StreamsRecord},
    request::streams::{StreamsError, StreamsGroupHeartbeat, StreamsHeartbeatResult},
};

const LOGGER: &str = "quorate_core::coordinator::group::streams::members";

impl StreamsUpdate<'_, '_> {
    /// Checks that the sender is a member, and returns its assignment.
    fn validate(&self, request: &StreamsGroupHeartbeat) -> Result<&CurrentAssignment, StreamsError> {
        let id = &request.member;
        let unknown = |message: String| StreamsError::new(ErrorCode::UNKNOWN_MEMBER_ID, message);
        if let Some(instance) = &request.instance {
            let holder = self.group.instance(instance);
            let holder = holder.ok_or_else(|| unknown(format!("Instance id {instance} is unknown.")))?;
            if holder != id {
                let message =
                    format!("Static member {id} with instance id {instance} was fenced by member {holder}.");
                return Err(StreamsError::new(ErrorCode::FENCED_INSTANCE_ID, message));
            }
        }
        let member = self.group.member(id).map(|(_, member)| &*member.current);
        member.ok_or_else(|| unknown(format!("Member {id} is not a member of group {}.", self.id)))
    }

    /// Checks whether the sender is a member or can become one. Returns the static member whose place it takes.
    pub(super) fn admit(&self, request: &StreamsGroupHeartbeat) -> Result<Option<MemberId>, StreamsError> {
        let (id, epoch) = (&request.member, request.epoch);
        if epoch != 0 {
            let current = self.validate(request)?;
            if current.is_epoch_valid(epoch, request.owned.as_ref()) {
                return Ok(None);
            }
            let (relation, known) =
                (if epoch > current.epoch { "greater" } else { "smaller" }, current.epoch);
            let message = format!(
                "The streams group member has a {relation} member epoch ({epoch}) than the one known by the group coordinator ({known}). The member must abandon all its partitions and rejoin."
            );
            return Err(StreamsError::new(ErrorCode::FENCED_MEMBER_EPOCH, message));
        }
        let is_member = self.group.member(id).is_some();
        let holder =
            request.instance.as_ref().and_then(|instance| Some((instance, self.group.instance(instance)?)));
        let Some((instance, holder)) = holder.filter(|(_, holder)| *holder != id) else {
            let size_max = self.config.members_max;
            if !is_member && self.group.size() >= size_max {
                let message =
                    format!("The streams group has reached its maximum capacity of {size_max} members.");
                return Err(StreamsError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message));
            }
            return Ok(None);
        };
        let is_away = self
            .group
            .member(holder)
            .is_some_and(|(_, member)| member.current.epoch == LEAVE_TEMPORARILY_EPOCH);
        if is_away && !is_member {
            return Ok(Some(holder.clone()));
        }
        let message = format!(
            "Static member {id} with instance id {instance} cannot join the group because the instance id is owned by {holder} member."
        );
        Err(StreamsError::new(ErrorCode::UNRELEASED_INSTANCE_ID, message))
    }

    /// Gives the assignments of a static member that is away to another member id. The group epoch stays.
    pub(super) fn replace_static_member(&mut self, before: &MemberId, id: &MemberId) {
        let Some((metadata, member)) = self.group.member(before) else { return };
        tracing::info!(target: LOGGER, group = &**self.id, "static member {before} replaced by {id}");
        let (metadata, target) = (metadata.clone(), member.target.clone());
        let current =
            CurrentAssignment { assigned: member.current.assigned.clone(), ..CurrentAssignment::default() };
        StreamsRecord::member_tombstones(before).into_iter().for_each(|tombstone| self.write(tombstone));
        self.sessions.remove(before);
        self.write(StreamsRecord::MemberMetadata(id.clone(), Some(metadata)));
        self.write(StreamsRecord::TargetAssignmentMember(id.clone(), Some(target)));
        self.write(StreamsRecord::CurrentMemberAssignment(id.clone(), Some(Arc::new(current))));
    }

    /// Stores the changes of a member. Returns whether they require a new target assignment.
    pub(super) fn update_member(&mut self, request: &StreamsGroupHeartbeat) -> bool {
        let id = &request.member;
        let before = self.group.member(id).map(|(metadata, _)| metadata.clone());
        let after = Arc::new(updated(before.as_deref().cloned().unwrap_or_default(), request));
        if before.as_ref() == Some(&after) {
            return false;
        }
        self.write(StreamsRecord::MemberMetadata(id.clone(), Some(after.clone())));
        let Some(before) = before else { return true };
        if request.epoch == 0 && before.process != after.process {
            self.move_to_process(id);
        }
        // A static member keeps its tasks when it returns with another address.
        request.instance.is_none()
            || before.topology_epoch != after.topology_epoch
            || before.rack != after.rack
            || before.client_tags != after.client_tags
            || before.process != after.process
    }

    /// Takes from a joining member the tasks that its new process has already. It keeps the others, because an application
    /// without persistent stores has a new process id after each start.
    fn move_to_process(&mut self, id: &MemberId) {
        let Some((_, member)) = self.group.member(id) else { return };
        let mut assigned = member.current.assigned.clone();
        assigned.retain(|task, _| !self.group.is_unreleased(task, id));
        let current = CurrentAssignment { assigned, ..CurrentAssignment::default() };
        self.write(StreamsRecord::CurrentMemberAssignment(id.clone(), Some(Arc::new(current))));
    }

    /// Handles the last heartbeat of a member.
    pub(super) fn leave(
        &mut self,
        request: &StreamsGroupHeartbeat,
    ) -> Result<StreamsHeartbeatResult, StreamsError> {
        let (id, assigned) = (&request.member, self.validate(request)?.assigned.clone());
        self.record_shutdown(request);
        if request.epoch == LEAVE_EPOCH {
            tracing::info!(target: LOGGER, group = &**self.id, "member {id} left");
            self.remove(id);
        } else {
            tracing::info!(target: LOGGER, group = &**self.id, "static member {id} left temporarily");
            // It keeps its tasks until its session ends, and has revoked all others.
            let away = CurrentAssignment {
                epoch: LEAVE_TEMPORARILY_EPOCH,
                previous_epoch: LEAVE_TEMPORARILY_EPOCH,
                assigned: assigned.into_keys().map(|task| (task, 0)).collect(),
                ..CurrentAssignment::default()
            };
            self.write(StreamsRecord::CurrentMemberAssignment(id.clone(), Some(Arc::new(away))));
            self.limit_revocation(id);
        }
        let response = StreamsGroupHeartbeatResponse::default()
            .with_member_id(text(&**id))
            .with_member_epoch(request.epoch)
            .with_status(Some(Vec::new()));
        Ok(StreamsHeartbeatResult { response: Box::new(response), ..StreamsHeartbeatResult::default() })
    }

    pub(super) fn record_shutdown(&mut self, request: &StreamsGroupHeartbeat) {
        if request.shuts_down && self.sessions.shutdown_requester.is_none() {
            let id = &request.member;
            tracing::warn!(target: LOGGER, group = &**self.id, "member {id} requests the shutdown of the application");
            self.sessions.shutdown_requester = Some(id.clone());
        }
    }

    /// Removes a member. The others get its tasks with the next target assignment.
    pub(super) fn remove(&mut self, id: &MemberId) {
        if self.group.member(id).is_some_and(|(metadata, _)| metadata.endpoint.is_some()) {
            self.sessions.raise_endpoint_epoch();
        }
        StreamsRecord::member_tombstones(id).into_iter().for_each(|tombstone| self.write(tombstone));
        self.sessions.remove(id);
        self.update_target(true);
    }
}

/// The member's metadata with the changes of the request.
fn updated(before: MemberMetadata, request: &StreamsGroupHeartbeat) -> MemberMetadata {
    MemberMetadata {
        instance: request.instance.clone().or(before.instance),
        rack: request.rack.clone().or(before.rack),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        rebalance_timeout: request.rebalance_timeout.unwrap_or(before.rebalance_timeout),
        topology_epoch: request.topology.as_ref().map_or(before.topology_epoch, |topology| topology.epoch),
        process: request.process.clone().unwrap_or(before.process),
        endpoint: request.endpoint.clone().or(before.endpoint.filter(|_| request.epoch != 0)),
        client_tags: request.client_tags.clone().unwrap_or(before.client_tags),
    }
}
