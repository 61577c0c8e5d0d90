//! Dispatches requests to the groups of a shard.

use std::{sync::Arc, time::Duration};

use quorate_protocol::errors::ErrorCode;

use super::{
    classic::{CONSUMER, ClassicGroup},
    consumer::ConsumerGroup,
    metrics::{GroupOffset, ShardMetrics},
    offset_requests::tombstone,
    record::GroupRecord,
    request::{DescribedGroup, GroupId, JoinGroup, JoinedGroup, ListedGroup, Request, Response},
    scope::GroupScope,
    shard::GroupShard,
    topic_offsets::TopicOffsets,
};
use crate::{Context, Output, RequestId, partitioning::partition_of_group};

const LOGGER: &str = "quorate_core::coordinator::group::dispatch";

/// The state and type of a group that has offsets alone.
const EMPTY: &str = "Empty";
const CLASSIC: &str = "classic";

/// The time after a failover in which the members that waited at the former coordinator join again.
const REJOIN_AFTER_FAILOVER_MAX: Duration = Duration::from_secs(5);

impl GroupShard {
    pub(super) fn handle_request(
        &mut self,
        id: RequestId,
        request: Request,
        context: &Context<'_>,
    ) -> Output<Response> {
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
            Request::DescribeGroup(request) => {
                let mut output = Output::default();
                output.reads.push((id, self.describe(&request.group).map(Response::DescribeGroup)));
                output
            }
            Request::ListGroups(_) => {
                let mut output = Output::default();
                output.reads.push((id, Ok(Response::ListGroups(self.list()))));
                output
            }
            Request::ReadMetrics(request) => {
                let mut output = Output::default();
                let metrics = self.metrics(request.offsets_max);
                output.reads.push((id, Ok(Response::ReadMetrics(metrics))));
                output
            }
            Request::DeleteGroup(request) => self.delete_group(id, &request.group),
            Request::ConsumerGroupHeartbeat(request) => self.consumer_heartbeat(id, &request, context),
            Request::DescribeConsumerGroup(request) => {
                let described = self.describe_consumer(&request.group);
                let responses = vec![(id, described.map(Response::DescribeConsumerGroup))];
                Output { responses, ..Output::default() }
            }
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
        // An empty consumer group makes way for a classic one.
        let has_replaced = self.consumer_groups.contains_key(&request.group);
        let replaced = if has_replaced { self.group_tombstones(&request.group) } else { Vec::new() };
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
        if self.consumer_groups.contains_key(id) {
            return Err(ErrorCode::GROUP_ID_NOT_FOUND);
        }
        let classic = self.active_classic_groups.get(id).filter(|group| self.exists(id, group));
        if let Some(group) = classic {
            return Ok(group.describe());
        }
        let simple = DescribedGroup {
            state: EMPTY,
            protocol_type: Arc::from(""),
            protocol: Arc::from(""),
            members: Vec::new(),
        };
        self.offsets.has_group(id).then_some(simple).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)
    }

    /// Returns whether a group has members or a state in the log. Others are forgotten by the clients.
    fn exists(&self, id: &GroupId, group: &ClassicGroup) -> bool {
        !group.is_unused() || self.logged_classic_groups.contains_key(id)
    }

    fn list(&self) -> Vec<ListedGroup> {
        let classic = self.active_classic_groups.iter().filter(|(id, group)| self.exists(id, group));
        let classic = classic.map(|(id, group)| ListedGroup {
            group: id.clone(),
            protocol_type: group.protocol_type(),
            state: group.state_name(),
            group_type: CLASSIC,
        });
        let consumer = self.consumer_groups.iter().map(|(id, group)| ListedGroup {
            group: id.clone(),
            protocol_type: Arc::from(CONSUMER),
            state: group.state_name(),
            group_type: CONSUMER,
        });
        let is_classic = |id| self.active_classic_groups.get(id).is_some_and(|group| self.exists(id, group));
        let is_simple = |id| !is_classic(id) && !self.consumer_groups.contains_key(id);
        let simple = self.offsets.group_ids().filter(|id| is_simple(*id));
        let simple = simple.map(|id| ListedGroup {
            group: id.clone(),
            protocol_type: Arc::from(""),
            state: EMPTY,
            group_type: CLASSIC,
        });
        classic.chain(consumer).chain(simple).collect()
    }

    fn delete_group(&mut self, request: RequestId, id: &GroupId) -> Output<Response> {
        let mut output = Output { may_split: true, ..Output::default() };
        let consumer = self.consumer_groups.get(id);
        let is_known = self.logged_classic_groups.contains_key(id)
            || self.active_classic_groups.contains_key(id)
            || consumer.is_some();
        let is_in_use = self.active_classic_groups.get(id).is_some_and(|group| !group.is_unused())
            || consumer.is_some_and(|group| !group.is_empty());
        if is_in_use {
            output.fail(request, ErrorCode::NON_EMPTY_GROUP);
        } else if !is_known && !self.offsets.has_group(id) {
            output.fail(request, ErrorCode::GROUP_ID_NOT_FOUND);
        } else {
            tracing::info!(target: LOGGER, group = &**id, "deleting the group and its offsets on request");
            output.records = self.tombstones(id);
            self.active_classic_groups.remove(id);
            output.respond(request, Response::DeleteGroup(()));
        }
        output
    }

    /// The records that delete a group with its offsets.
    fn tombstones(&self, id: &GroupId) -> Vec<crate::Record> {
        let offsets = self.offsets.partitions(id).map(|(topic, index)| tombstone(id, topic, index).encode());
        offsets.chain(self.group_tombstones(id)).collect()
    }

    /// The records that delete a group's state.
    pub(super) fn group_tombstones(&self, id: &GroupId) -> Vec<crate::Record> {
        let classic =
            self.logged_classic_groups.contains_key(id).then(|| GroupRecord::GroupMetadata(id.clone(), None));
        let consumer = self.consumer_groups.get(id).into_iter().flat_map(ConsumerGroup::tombstones);
        let consumer = consumer.map(|record| GroupRecord::Consumer(id.clone(), record));
        classic.into_iter().chain(consumer).map(|record| record.encode()).collect()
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
