//! The group coordinators of a node.

use std::{sync::Arc, time::Duration};

use super::{Coordinators, ReservedCall};
use crate::{
    broker::Broker,
    coordinator::group::{
        Assignor, ConsumerGroupConfig, GroupConfig, GroupShard, GroupTime, MigrationPolicy,
        partition_of_group, request::Call,
    },
    metadata::{configs::items, internal_topics::CONSUMER_OFFSETS},
    protocol::errors::ErrorCode,
};

/// The coordinators of consumer groups on this node.
pub(crate) type GroupCoordinators = Coordinators<GroupShard>;

impl GroupCoordinators {
    pub(crate) fn groups() -> Self {
        Self::new(CONSUMER_OFFSETS)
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

impl Broker {
    /// Sends a request to a group's coordinator, if it is on this node.
    ///
    /// # Errors
    /// The error of the request, or one that makes the client look up the coordinator again.
    pub async fn call_group<C: Call>(&self, group: &str, request: C) -> Result<C::Response, ErrorCode> {
        let partition = partition_of_group(&self.image(), group).ok_or(ErrorCode::NOT_COORDINATOR)?;
        self.call_group_partition(partition.index, request).await
    }

    /// Reserves a place in the queue of a group's coordinator; `None` if it is not on this node, or a request would have to
    /// wait.
    pub(crate) fn reserve_group_call(&self, group: &str) -> Option<ReservedCall<GroupShard>> {
        self.groups.reserve(self, partition_of_group(&self.image(), group)?)
    }

    /// Sends a request to the coordinator of a partition of `__consumer_offsets`.
    ///
    /// # Errors
    /// As [`Broker::call_group`].
    pub async fn call_group_partition<C: Call>(
        &self,
        index: i32,
        request: C,
    ) -> Result<C::Response, ErrorCode> {
        let response = self.groups.call(self, index, request.into_request()).await?;
        // The types of requests and responses correspond.
        C::response(response).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
    }

    fn consumer_group_config(&self) -> ConsumerGroupConfig {
        let default = ConsumerGroupConfig::default();
        let milliseconds = |name, default| self.numeric_setting(name).map_or(default, Duration::from_millis);
        let time = |[name, min, max]: [&'static str; 3], time: GroupTime| GroupTime {
            default: milliseconds(name, time.default),
            min: milliseconds(min, time.min),
            max: milliseconds(max, time.max),
            ..time
        };
        let assignors = self.setting("group.consumer.assignors");
        let policy = self.setting("group.consumer.migration.policy");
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
            members_max: self.numeric_setting("group.consumer.max.size").unwrap_or(default.members_max),
            assignors: assignors.map_or(default.assignors, |names| {
                items(&names).into_iter().filter_map(Assignor::find).collect()
            }),
            migration_policy: policy.and_then(|name| MigrationPolicy::find(&name)).unwrap_or_default(),
        }
    }

    fn group_config(&self) -> GroupConfig {
        let default = GroupConfig::default();
        let milliseconds = |name, default| self.numeric_setting(name).map_or(default, Duration::from_millis);
        let minutes: Option<i64> = self.numeric_setting("offsets.retention.minutes");
        GroupConfig {
            session_timeout_min: milliseconds("group.min.session.timeout.ms", default.session_timeout_min),
            session_timeout_max: milliseconds("group.max.session.timeout.ms", default.session_timeout_max),
            members_max: self.numeric_setting("group.max.size").unwrap_or(default.members_max),
            metadata_bytes_max: self
                .numeric_setting("offsets.topic.segment.bytes")
                .unwrap_or(0)
                .max(default.metadata_bytes_max),
            initial_rebalance_delay: milliseconds(
                "group.initial.rebalance.delay.ms",
                default.initial_rebalance_delay,
            ),
            offset_metadata_bytes_max: self
                .numeric_setting("offset.metadata.max.bytes")
                .unwrap_or(default.offset_metadata_bytes_max),
            offsets_retention_ms: minutes
                .map_or(default.offsets_retention_ms, |minutes| minutes.saturating_mul(60_000)),
            offsets_retention_check_interval: milliseconds(
                "offsets.retention.check.interval.ms",
                default.offsets_retention_check_interval,
            ),
            consumer: self.consumer_group_config(),
        }
    }
}

/// Runs the group coordinators of this node, until it stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let coordinators = broker.clone();
    coordinators.groups.run_shards(broker, |broker: &Broker| GroupShard::new(broker.group_config())).await;
}
