//! Dispatches requests to the groups of a shard.

use std::{sync::Arc, time::Duration};

use quorate_protocol::errors::ErrorCode;

use super::{
    classic::ClassicGroup,
    groups::{CLASSIC, Group},
    metrics::{GroupOffset, ShardMetrics},
    offset_requests::tombstone,
    request::{
        AlterShareOffsets, DescribedGroup, GroupId, JoinGroup, JoinedGroup, ListedGroup, Request, Response,
    },
    scope::GroupScope,
    shard::GroupShard,
    share::ShareGroup,
    topic_offsets::TopicOffsets,
};
use crate::{Context, Output, RequestId, partitioning::partition_of_group};

const LOGGER: &str = "quorate_core::coordinator::group::dispatch";

/// The state of a group that has offsets alone.
const EMPTY: &str = "Empty";

/// The time after a failover in which the members that waited at the former coordinator join again.
const REJOIN_AFTER_FAILOVER_MAX: Duration = Duration::from_secs(5);

impl GroupShard {
    pub(super) fn handle_request(
        &mut self,
        id: RequestId,
        request: Request,
        context: &Context<'_>,
    ) -> Output<Response> {
        if self.restores.delays(&request, context.image) {
            return read(id, Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS));
        }
        if let Some(output) = self.handle_classic_member(id, &request, context) {
            return output;
        }
        match request {
            Request::JoinGroup(request) => self.join(id, &request, context),
            Request::SyncGroup(request) => {
                self.with_group(id, &request.group.clone(), context, |group, scope| {
                    group.sync(id, request, scope);
                })
            }
            Request::Heartbeat(request) => self.with_group(id, &request.group, context, |group, scope| {
                group.heartbeat(id, &request, scope);
            }),
            Request::LeaveGroup(request) => self.with_group(id, &request.group, context, |group, scope| {
                group.leave(id, &request.members, scope);
            }),
            Request::CommitOffsets(request) => self.commit_offsets(id, request, context),
            Request::FetchOffsets(request) => self.fetch_offsets(id, request, context),
            Request::DeleteOffsets(request) => self.delete_offsets(id, &request),
            Request::ImportOffsets(request) => self.import_offsets(id, &request, context),
            Request::ExportOffsets(request) => respond(
                id,
                Ok(Response::ExportOffsets(self.export_offsets(request.from.as_ref(), context.image))),
            ),
            Request::RestoreOffsets(request) => self.restore_offsets(id, &request, context),
            Request::ConfirmRestores(request) => {
                self.restores.confirm(request.restores, context.image);
                read(id, Ok(Response::ConfirmRestores(())))
            }
            Request::DescribeGroup(request) => {
                read(id, self.describe(&request.group).map(Response::DescribeGroup))
            }
            Request::ListGroups(_) => read(id, Ok(Response::ListGroups(self.list()))),
            Request::ReadMetrics(request) => {
                read(id, Ok(Response::ReadMetrics(self.metrics(request.offsets_max))))
            }
            Request::DeleteGroup(request) => self.delete_group(id, &request.group, context),
            Request::ConsumerGroupHeartbeat(request) => self.consumer_heartbeat(id, &request, context),
            Request::DescribeConsumerGroup(request) => {
                respond(id, self.describe_consumer(&request.group).map(Response::DescribeConsumerGroup))
            }
            Request::ShareGroupHeartbeat(request) => {
                self.request_share(id, &request.group, context, |group| group.heartbeat(id, &request))
            }
            Request::DescribeShareGroup(request) => {
                let group = self.groups.share(&request.group).ok_or(ErrorCode::GROUP_ID_NOT_FOUND);
                respond(id, group.map(|group| Response::DescribeShareGroup(group.describe())))
            }
            Request::ListSharePartitions(request) => {
                let partitions = self.groups.share(&request.group).map(ShareGroup::initialized_partitions);
                respond(id, Ok(Response::ListSharePartitions(partitions.unwrap_or_default())))
            }
            Request::AlterShareOffsets(request) => self.alter_share_offsets(id, request, context),
            Request::DeleteShareOffsets(request) => {
                self.request_share(id, &request.group, context, |group| {
                    group.delete_offsets(id, &request.topics)
                })
            }
            Request::StreamsGroupHeartbeat(request) => self.streams_heartbeat(id, &request, context),
            Request::DescribeStreamsGroup(request) => {
                respond(id, self.describe_streams(&request, context).map(Response::DescribeStreamsGroup))
            }
        }
    }

    fn alter_share_offsets(
        &mut self,
        id: RequestId,
        request: AlterShareOffsets,
        context: &Context<'_>,
    ) -> Output<Response> {
        match self.restores.admit_shares(request, context.image) {
            Ok(request) => {
                self.request_share(id, &request.group, context, |group| group.alter_offsets(id, &request))
            }
            Err(error) => read(id, Err(error)),
        }
    }

    /// Runs a request on a classic group. An unknown group has no members, and so not the sender.
    fn with_group(
        &mut self,
        id: RequestId,
        group: &GroupId,
        context: &Context<'_>,
        decision: impl FnOnce(&mut ClassicGroup, &mut GroupScope<'_>),
    ) -> Output<Response> {
        self.decide(context, |groups, scope| match groups.get_mut(group) {
            Some(group) => decision(group, scope),
            None => scope.output.fail(id, ErrorCode::UNKNOWN_MEMBER_ID),
        })
    }

    fn join(&mut self, id: RequestId, request: &JoinGroup, context: &Context<'_>) -> Output<Response> {
        let sessions = self.config.session_timeout_min..=self.config.session_timeout_max;
        // An empty consumer or streams group makes way for a classic one.
        let replaced = match self.groups.get(&request.group) {
            Some(Group::Classic(_)) | None => Vec::new(),
            Some(group @ (Group::Consumer(_) | Group::Streams(_))) if group.is_empty() => {
                self.groups.tombstones(&request.group)
            }
            Some(_) => {
                let response = JoinedGroup::failed(Arc::from(""), ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
                return respond(id, Ok(Response::JoinGroup(response)));
            }
        };
        let follows_failover = self.follows_failover(&request.group, context);
        self.decide(context, |groups, scope| {
            let fail = |scope: &mut GroupScope<'_>, error| {
                let response = JoinedGroup::failed(request.member.clone(), error);
                scope.output.respond(id, Response::JoinGroup(response));
            };
            if !sessions.contains(&request.session_timeout) {
                return fail(scope, ErrorCode::INVALID_SESSION_TIMEOUT);
            }
            if !request.member.is_empty() && !groups.contains_key(&request.group) {
                return fail(scope, ErrorCode::UNKNOWN_MEMBER_ID);
            }
            scope.output.records.extend(replaced);
            let group = groups.entry(request.group.clone());
            let group = group.or_insert_with(|| ClassicGroup::new(request.group.clone(), context.wall_ms));
            group.join(id, request, scope);
            // The members have gathered at the former coordinator. With two delays at each one, the group may not form during
            // a rolling restart.
            if follows_failover {
                group.limit_initial_delay();
            }
        })
    }

    /// Returns whether this coordinator has just taken over the group's partition.
    fn follows_failover(&self, group: &GroupId, context: &Context<'_>) -> bool {
        let partition = partition_of_group(context.image, group).and_then(|id| context.image.partition(id));
        context.now.since(self.leader_since) < REJOIN_AFTER_FAILOVER_MAX
            && partition.is_some_and(|partition| partition.leader_epoch.0 > 0)
    }

    fn describe(&self, id: &GroupId) -> Result<DescribedGroup, ErrorCode> {
        match self.groups.visible(id) {
            Some(Group::Classic(group)) => return Ok(group.describe()),
            Some(_) => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
            None => {}
        }
        let simple = DescribedGroup {
            state: EMPTY,
            protocol_type: Arc::from(""),
            protocol: Arc::from(""),
            members: Vec::new(),
        };
        self.offsets.has_group(id).then_some(simple).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)
    }

    fn list(&self) -> Vec<ListedGroup> {
        let groups = self.groups.ids().filter_map(|id| Some(self.groups.visible(id)?.listed(id)));
        let simple = self.offsets.group_ids().filter(|id| self.groups.visible(id).is_none());
        let simple = simple.map(|id| ListedGroup {
            group: id.clone(),
            protocol_type: Arc::from(""),
            state: EMPTY,
            group_type: CLASSIC,
        });
        groups.chain(simple).collect()
    }

    fn delete_group(&mut self, request: RequestId, id: &GroupId, context: &Context<'_>) -> Output<Response> {
        let mut output = Output { may_split: true, ..Output::default() };
        let group = self.groups.get(id);
        if let Some(Group::Share(_)) = group {
            return self.request_share(request, id, context, |group| group.delete(request));
        } else if group.is_some_and(|group| !group.is_unused()) {
            output.fail(request, ErrorCode::NON_EMPTY_GROUP);
        } else if group.is_none() && !self.offsets.has_group(id) {
            output.fail(request, ErrorCode::GROUP_ID_NOT_FOUND);
        } else {
            tracing::info!(target: LOGGER, group = &**id, "deleting the group and its offsets on request");
            output.records = self.tombstones(id);
            self.groups.active_classic.remove(id);
            output.respond(request, Response::DeleteGroup(()));
        }
        output
    }

    /// The records that delete a group with its offsets.
    fn tombstones(&self, id: &GroupId) -> Vec<crate::Record> {
        let offsets = self.offsets.partitions(id).map(|(topic, index)| tombstone(id, topic, index).encode());
        offsets.chain(self.groups.tombstones(id)).collect()
    }

    fn metrics(&mut self, offsets_max: usize) -> ShardMetrics {
        let mut metrics = ShardMetrics {
            skipped_records: self.skipped_records,
            new_assignments: std::mem::take(&mut self.new_assignments),
            ..ShardMetrics::default()
        };
        for group in self.list() {
            *metrics.groups.entry((group.group_type, group.state)).or_default() += 1;
        }
        for (group, topics) in self.offsets.groups() {
            let count: usize = topics.values().map(TopicOffsets::len).sum();
            metrics.offset_count += count;
            if metrics.offsets.len() + count > offsets_max {
                continue;
            }
            for (topic, offsets) in topics {
                metrics.offsets.extend(offsets.iter().map(|(partition, committed)| GroupOffset {
                    group: group.clone(),
                    topic: topic.clone(),
                    topic_id: committed.topic_id,
                    partition,
                    offset: committed.offset.offset,
                }));
            }
        }
        metrics
    }
}

/// Returns a response that waits for the group's records.
fn respond(id: RequestId, response: Result<Response, ErrorCode>) -> Output<Response> {
    Output { responses: vec![(id, response)], ..Output::default() }
}

/// Returns a response that is sent at once.
fn read(id: RequestId, response: Result<Response, ErrorCode>) -> Output<Response> {
    Output { reads: vec![(id, response)], ..Output::default() }
}
