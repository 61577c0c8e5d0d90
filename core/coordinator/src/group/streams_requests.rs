//! Runs decisions about streams groups.

use quorate_protocol::errors::ErrorCode;

use super::{
    groups::Group,
    ids::{GroupId, MemberId},
    request::{
        Response,
        streams::{DescribeStreamsGroup, DescribedStreamsGroup, StreamsError, StreamsGroupHeartbeat},
    },
    scope::GroupScope,
    shard::GroupShard,
    streams::StreamsUpdate,
};
use crate::{Context, Output, RequestId};

impl GroupShard {
    /// Runs a decision about a streams group, which may not exist yet.
    fn decide_streams<T>(
        &mut self,
        id: &GroupId,
        context: &Context<'_>,
        output: &mut Output<Response>,
        decision: impl FnOnce(&mut StreamsUpdate<'_, '_>) -> T,
    ) -> T {
        let mut scope = GroupScope { context, config: &self.config, timers: &mut self.timers, output };
        let group = self.groups.streams(id).cloned().unwrap_or_default();
        let assignment_epoch = group.target().epoch;
        let sessions = self.streams_sessions.entry(id.clone()).or_default();
        let mut update =
            StreamsUpdate { id, group, config: &self.streams_config, sessions, scope: &mut scope };
        let result = decision(&mut update);
        let group = update.group;
        self.new_assignments += u64::from(group.target().epoch > assignment_epoch);
        if group.is_empty() {
            self.streams_sessions.remove(id);
        }
        result
    }

    pub(super) fn streams_heartbeat(
        &mut self,
        id: RequestId,
        request: &StreamsGroupHeartbeat,
        context: &Context<'_>,
    ) -> Output<Response> {
        let (group, joins, mut output) = (&request.group, request.epoch == 0, Output::default());
        let not_found = |message| Err(StreamsError::new(ErrorCode::GROUP_ID_NOT_FOUND, message));
        // An empty classic group makes way, and its offsets stay.
        let replaced = match self.groups.get(group) {
            Some(Group::Streams(_)) => Ok(Vec::new()),
            Some(classic @ Group::Classic(_)) if joins && classic.is_empty() => {
                Ok(self.groups.tombstones(group))
            }
            None if joins => Ok(Vec::new()),
            None => not_found(format!("Streams group {group} not found.")),
            Some(_) => not_found(format!("Group {group} is not a streams group.")),
        };
        let result = replaced.and_then(|tombstones| {
            let result =
                self.decide_streams(group, context, &mut output, |group| group.heartbeat(request))?;
            output.records.splice(..0, tombstones);
            self.abandon_classic_group(group, context, &mut output);
            Ok(result)
        });
        output.respond(id, Response::StreamsGroupHeartbeat(result.unwrap_or_else(Into::into)));
        output
    }

    pub(super) fn describe_streams(
        &self,
        request: &DescribeStreamsGroup,
        context: &Context<'_>,
    ) -> Result<DescribedStreamsGroup, ErrorCode> {
        let group = self.groups.streams(&request.group).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?;
        Ok(group.describe(&request.group, self.streams_sessions.get(&request.group), context.image))
    }

    pub(super) fn restore_streams_sessions(
        &mut self,
        id: &GroupId,
        context: &Context<'_>,
        output: &mut Output<Response>,
    ) {
        self.decide_streams(id, context, output, |group| group.restore_sessions());
    }

    /// Handles a change of the topics, or the end of a delay.
    pub(super) fn update_streams_group(
        &mut self,
        id: &GroupId,
        context: &Context<'_>,
        output: &mut Output<Response>,
    ) {
        self.decide_streams(id, context, output, |group| group.refresh());
    }

    pub(super) fn check_streams_session(
        &mut self,
        id: &GroupId,
        member: &MemberId,
        context: &Context<'_>,
        output: &mut Output<Response>,
    ) {
        self.decide_streams(id, context, output, |group| group.check_session(member));
    }
}
