//! The membership in a share group, for one topic.

use std::collections::BTreeSet;

use quorate_consensus::ids::TopicId;
use quorate_protocol::{
    bodies::{GroupId, ShareGroupHeartbeatRequest, text, topic_name},
    errors::ErrorCode,
};

use super::{call_coordinator, group_error, share_error};
use crate::cluster::{AttemptError, ClusterClient, TopicDescription};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

pub(crate) struct ShareMember {
    pub(crate) group: String,
    pub(crate) id: String,
    /// The assigned partitions.
    pub(crate) partitions: BTreeSet<i32>,
    epoch: i32,
    /// A heartbeat may have arrived.
    may_have_joined: bool,
}

impl ShareMember {
    pub(crate) fn new(cluster: &ClusterClient, group: &str) -> Self {
        Self {
            group: group.to_owned(),
            // Kafka 4.1 requires its own form of a UUID.
            id: TopicId(cluster.runtime.rng.uuid()).to_string(),
            partitions: BTreeSet::new(),
            epoch: JOIN_EPOCH,
            may_have_joined: false,
        }
    }

    /// Joins the group or renews the session, and updates the assignment.
    pub(crate) async fn heartbeat(
        &mut self,
        cluster: &mut ClusterClient,
        topic: &TopicDescription,
    ) -> Result<(), AttemptError> {
        let subject = format!("group '{}'", self.group);
        loop {
            // With the subscription, each response has the assignment, so a lost one does not matter.
            let request =
                self.request(self.epoch).with_subscribed_topic_names(Some(vec![topic_name(&topic.name)]));
            self.may_have_joined = true;
            let response = call_coordinator(cluster, &self.group, &request).await?;
            let message = response.error_message.as_deref();
            match ErrorCode(response.error_code) {
                ErrorCode::NONE => self.epoch = response.member_epoch,
                ErrorCode::UNKNOWN_MEMBER_ID
                | ErrorCode::FENCED_MEMBER_EPOCH
                | ErrorCode::GROUP_ID_NOT_FOUND
                    if self.epoch != JOIN_EPOCH =>
                {
                    self.epoch = JOIN_EPOCH;
                    continue;
                }
                error if error.is_retriable() => return Err(AttemptError::new(error, &subject, message)),
                error => {
                    self.may_have_joined = self.epoch != JOIN_EPOCH;
                    return Err(share_error(error, &subject, message));
                }
            }
            if let Some(assignment) = response.assignment {
                let own = assignment.topic_partitions.into_iter().filter(|own| own.topic_id == topic.id.0);
                self.partitions = own.flat_map(|own| own.partitions).collect();
            }
            return Ok(());
        }
    }

    /// Leaves the group, so that it is empty without waiting for the end of the session.
    pub(crate) async fn leave(&self, cluster: &mut ClusterClient) -> Result<(), AttemptError> {
        if !self.may_have_joined {
            return Ok(());
        }
        let response = call_coordinator(cluster, &self.group, &self.request(LEAVE_EPOCH)).await?;
        let error = ErrorCode(response.error_code);
        if error.is_retriable() { Err(group_error(error, &self.group)) } else { Ok(()) }
    }

    fn request(&self, epoch: i32) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(&self.group)))
            .with_member_id(text(&self.id))
            .with_member_epoch(epoch)
    }
}
