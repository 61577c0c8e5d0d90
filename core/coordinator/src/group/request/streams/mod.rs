//! The requests of streams groups (KIP-1071), and their responses. The messages are deeply nested and nearly equal in all
//! versions, so these types convert them, and have no second set of public structs.

mod error;
mod heartbeat;
mod topology;

use std::{sync::Arc, time::Duration};

pub use error::StreamsError;
pub(in crate::group) use heartbeat::Endpoint;
pub use heartbeat::StreamsGroupHeartbeat;
use quorate_protocol::bodies::{
    StreamsGroupHeartbeatResponse,
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    streams_group_describe_response::DescribedGroup,
    streams_group_heartbeat_response::{EndpointToPartitions, Status},
    text, topic_name,
};
pub use topology::topics_of_topology;

use crate::group::{ids::GroupId, topology::InternalTopic};

/// The response to a heartbeat. Its large parts are shared, so that the coordinator's thread does not copy them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsHeartbeatResult {
    pub(in crate::group) response: Box<StreamsGroupHeartbeatResponse>,
    /// `None` if the member has them already.
    pub(in crate::group) endpoints: Option<Vec<Arc<EndpointToPartitions>>>,
    pub(in crate::group) missing_topics: Arc<[InternalTopic]>,
    pub(in crate::group) configured_interval: Duration,
}

impl StreamsHeartbeatResult {
    /// The internal topics that the group waits for.
    pub fn missing_topics(&self) -> impl Iterator<Item = CreatableTopic> {
        self.missing_topics.iter().map(|topic| {
            let configs = topic.configs.iter().map(|(key, value)| {
                CreatableTopicConfig::default().with_name(text(&**key)).with_value(Some(text(&**value)))
            });
            CreatableTopic::default()
                .with_name(topic_name(&*topic.name))
                .with_num_partitions(topic.partitions)
                .with_replication_factor(if topic.replication_factor == 0 {
                    -1
                } else {
                    topic.replication_factor
                })
                .with_configs(configs.collect())
        })
    }

    /// The heartbeat interval of the group, which the response may have shortened.
    #[must_use]
    pub fn configured_interval(&self) -> Duration {
        self.configured_interval
    }

    /// Adds the reason why the missing topics are not created to their status. The member then has no reason to hurry.
    pub fn report_creation_failure(&mut self, reason: &str) {
        let is_missing_topics = |status: &&mut Status| StatusCode::MissingInternalTopics.is_in(status);
        if let Some(status) = self.response.status.iter_mut().flatten().find(is_missing_topics) {
            status.status_detail = text(format!("{}; {reason}", &*status.status_detail));
            self.response.heartbeat_interval_ms =
                i32::try_from(self.configured_interval.as_millis()).unwrap_or(i32::MAX);
        }
    }

    #[must_use]
    pub fn into_response(self) -> StreamsGroupHeartbeatResponse {
        let endpoints =
            self.endpoints.map(|endpoints| endpoints.into_iter().map(Arc::unwrap_or_clone).collect());
        self.response.with_partitions_by_user_endpoint(endpoints)
    }
}

impl From<StreamsError> for StreamsHeartbeatResult {
    fn from(error: StreamsError) -> Self {
        Self { response: Box::new(error.into_response()), ..Self::default() }
    }
}

/// The statuses of a successful heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::group) enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    /// Clients with version 0 of the API fail on this code.
    MissingClientTags = 6,
}

impl StatusCode {
    pub(in crate::group) fn with(self, detail: impl Into<String>) -> Status {
        Status::default().with_status_code(self as i8).with_status_detail(text(detail))
    }

    pub(in crate::group) fn is_in(self, status: &Status) -> bool {
        status.status_code == self as i8
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribeStreamsGroup {
    pub group: GroupId,
}

impl DescribeStreamsGroup {
    #[must_use]
    pub fn new(group: GroupId) -> Self {
        Self { group }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedStreamsGroup(pub(in crate::group) Box<DescribedGroup>);

impl DescribedStreamsGroup {
    #[must_use]
    pub fn into_response(self) -> DescribedGroup {
        *self.0
    }
}
