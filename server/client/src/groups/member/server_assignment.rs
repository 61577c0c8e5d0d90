//! The consumer protocol (KIP-848), in which the coordinator assigns the partitions in its responses to heartbeats.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::TopicId;
use quorate_protocol::{
    bodies::{ConsumerGroupHeartbeatRequest, StrBytes, consumer_group_heartbeat_request, text, topic_name},
    consumer_protocol::TopicPartitions,
    errors::ErrorCode,
};

use super::{Member, Membership, REBALANCE_TIMEOUT_MS, call_coordinator};
use crate::cluster::{AttemptError, ClusterClient};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const STATIC_LEAVE_EPOCH: i32 = -2;

#[derive(Default)]
pub(crate) struct ServerAssignment {
    assignor: Option<StrBytes>,
    /// The partitions that the member reads. The coordinator gives one to another member only after it has left this set.
    owned: BTreeMap<TopicId, BTreeSet<i32>>,
    target: BTreeMap<TopicId, BTreeSet<i32>>,
}

impl ServerAssignment {
    pub(crate) fn new(assignor: Option<&str>) -> Self {
        Self { assignor: assignor.map(text), ..Self::default() }
    }
}

impl Member {
    /// Takes the partitions of the last heartbeat. Returns `None` if the coordinator has changed them again.
    pub(super) async fn accept_assignment(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<Option<TopicPartitions>, AttemptError> {
        let (topics, state) =
            (cluster.existing_topics(&self.topics).await?, self.server_assignment.get_or_insert_default());
        state.owned.clone_from(&state.target);
        let named = topics
            .into_iter()
            .filter_map(|topic| Some((topic.name, state.owned.get(&topic.id)?.iter().copied().collect())));
        let (assigned, count) = (TopicPartitions::from_iter(named), state.owned.len());
        match self.consumer_heartbeat(cluster).await? {
            true if assigned.len() < count => {
                Err(AttemptError::Retriable(format!("group '{}': an assigned topic is unknown", self.group)))
            }
            is_current => Ok(is_current.then_some(assigned)),
        }
    }

    /// Returns false if the member must stop reading, and accept another assignment.
    pub(super) async fn consumer_heartbeat(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<bool, AttemptError> {
        if self.membership == Membership::none() {
            self.membership = Membership {
                member: TopicId(cluster.runtime.rng.uuid()).to_string(),
                generation: JOIN_EPOCH,
            };
        }
        let (request, state) =
            (self.heartbeat_at(self.membership.generation), self.server_assignment.get_or_insert_default());
        let owned = state.owned.iter().map(|(id, indexes)| {
            let topic = consumer_group_heartbeat_request::TopicPartitions::default();
            topic.with_topic_id(id.0).with_partitions(indexes.iter().copied().collect())
        });
        // The response to a request with all fields has the assignment, so a lost one does not matter.
        let request = request
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(self.topics.iter().map(topic_name).collect()))
            .with_server_assignor(state.assignor.clone())
            .with_topic_partitions(Some(owned.collect()));
        let response = call_coordinator(cluster, &self.group, &request).await?;
        let error = ErrorCode(response.error_code);
        let is_fenced =
            [ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::FENCED_MEMBER_EPOCH, ErrorCode::GROUP_ID_NOT_FOUND]
                .contains(&error);
        if is_fenced && self.membership.generation != JOIN_EPOCH {
            (self.membership.generation, state.owned, state.target) =
                (JOIN_EPOCH, BTreeMap::new(), BTreeMap::new());
            return Ok(false);
        }
        AttemptError::check(error, &format!("group '{}'", self.group), response.error_message.as_deref())?;
        self.membership.generation = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            state.target = topics
                .map(|topic| (TopicId(topic.topic_id), topic.partitions.into_iter().collect()))
                .collect();
        }
        Ok(state.owned == state.target)
    }

    pub(super) fn last_heartbeat(&self) -> ConsumerGroupHeartbeatRequest {
        self.heartbeat_at(if self.instance.is_some() { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH })
    }

    fn heartbeat_at(&self, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(text(&self.membership.member))
            .with_member_epoch(epoch)
            .with_instance_id(self.instance.clone())
    }
}
