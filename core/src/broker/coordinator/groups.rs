//! The group coordinators of a node.

use std::time::Duration;

use super::shards::{ReservedCall, Shards};
use crate::{
    broker::node::NodeContext,
    coordinator::group::{
        Assignor, ConsumerGroupConfig, GroupConfig, GroupShard, GroupTime, MigrationPolicy, request::Call,
    },
    metadata::{configs::items, internal_topics::CONSUMER_OFFSETS},
    protocol::errors::ErrorCode,
};

/// The coordinators of consumer groups on this node.
pub(crate) type GroupShards = Shards<GroupShard>;

impl GroupShards {
    pub(crate) fn groups() -> Self {
        Self::new(CONSUMER_OFFSETS)
    }

    /// As [`Shards::call`], with the type of the response that belongs to the request.
    pub(crate) async fn call_partition<C: Call>(
        &self,
        node: &NodeContext,
        index: i32,
        request: C,
    ) -> Result<C::Response, ErrorCode> {
        let response = self.call(node, index, request.into_request()).await?;
        C::response(response).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
    }
}

impl ReservedCall<GroupShard> {
    /// Queues the request, and returns a future of its response.
    pub(crate) fn begin<C: Call>(
        self,
        request: C,
    ) -> impl Future<Output = Result<C::Response, ErrorCode>> + Send + 'static {
        let response = self.send(request.into_request());
        // The types of requests and responses correspond.
        async move { C::response(response.await?).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR) }
    }
}

fn consumer_group_config(node: &NodeContext) -> ConsumerGroupConfig {
    let default = ConsumerGroupConfig::default();
    let milliseconds = |name, default| node.numeric_setting(name).map_or(default, Duration::from_millis);
    let time = |[name, min, max]: [&'static str; 3], time: GroupTime| GroupTime {
        default: milliseconds(name, time.default),
        min: milliseconds(min, time.min),
        max: milliseconds(max, time.max),
        ..time
    };
    let assignors = node.setting("group.consumer.assignors");
    let policy = node.setting("group.consumer.migration.policy");
    ConsumerGroupConfig {
        session_timeout: time(
            [
                "group.consumer.session.timeout.ms",
                "group.consumer.min.session.timeout.ms",
                "group.consumer.max.session.timeout.ms",
            ],
            default.session_timeout,
        ),
        heartbeat_interval: time(
            [
                "group.consumer.heartbeat.interval.ms",
                "group.consumer.min.heartbeat.interval.ms",
                "group.consumer.max.heartbeat.interval.ms",
            ],
            default.heartbeat_interval,
        ),
        assignment_interval: time(
            [
                "group.consumer.assignment.interval.ms",
                "group.consumer.min.assignment.interval.ms",
                "group.consumer.max.assignment.interval.ms",
            ],
            default.assignment_interval,
        ),
        members_max: node.numeric_setting("group.consumer.max.size").unwrap_or(default.members_max),
        assignors: assignors.map_or(default.assignors, |names| {
            items(&names).into_iter().filter_map(Assignor::find).collect()
        }),
        migration_policy: policy.and_then(|name| MigrationPolicy::find(&name)).unwrap_or_default(),
    }
}

pub(super) fn group_config(node: &NodeContext) -> GroupConfig {
    let default = GroupConfig::default();
    let milliseconds = |name, default| node.numeric_setting(name).map_or(default, Duration::from_millis);
    let minutes: Option<i64> = node.numeric_setting("offsets.retention.minutes");
    GroupConfig {
        session_timeout_min: milliseconds("group.min.session.timeout.ms", default.session_timeout_min),
        session_timeout_max: milliseconds("group.max.session.timeout.ms", default.session_timeout_max),
        members_max: node.numeric_setting("group.max.size").unwrap_or(default.members_max),
        metadata_bytes_max: node
            .numeric_setting("offsets.topic.segment.bytes")
            .unwrap_or(0)
            .max(default.metadata_bytes_max),
        initial_rebalance_delay: milliseconds(
            "group.initial.rebalance.delay.ms",
            default.initial_rebalance_delay,
        ),
        offset_metadata_bytes_max: node
            .numeric_setting("offset.metadata.max.bytes")
            .unwrap_or(default.offset_metadata_bytes_max),
        offsets_retention_ms: minutes
            .map_or(default.offsets_retention_ms, |minutes| minutes.saturating_mul(60_000)),
        offsets_retention_check_interval: milliseconds(
            "offsets.retention.check.interval.ms",
            default.offsets_retention_check_interval,
        ),
        consumer: consumer_group_config(node),
    }
}
