//! The state and the members of a group, of either protocol.

use quorate_protocol::{
    bodies::{
        ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, consumer_group_describe_response,
        describe_groups_response::{DescribedGroup, DescribedGroupMember},
        text,
    },
    consumer_protocol::{Assignment, TopicPartitions},
    errors::ErrorCode,
};

use super::coordinator::coordinator;
use crate::cluster::{AttemptError, ClusterClient, Coordinator, REQUEST_TIMEOUT};

/// A group as its coordinator describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub name: String,
    /// Kafka's name of the state.
    pub state: String,
    /// The assignor. Empty for a classic group that is not stable.
    pub assignor: String,
    /// The id and address of the coordinator.
    pub coordinator: (i32, String),
    pub members: Vec<Member>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: String,
    /// `group.instance.id` of a static member.
    pub instance: Option<String>,
    pub client_id: String,
    pub host: String,
    /// `None` if only the clients can read the assignment.
    pub assignment: Option<TopicPartitions>,
}

/// Requests the description of a group. Returns `None` for an unknown group.
///
/// # Errors
/// [`AttemptError`].
pub async fn describe_group(cluster: &mut ClusterClient, name: &str) -> Result<Option<Group>, AttemptError> {
    let coordinator = coordinator(cluster, name).await?;
    let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text(name))]);
    let response = coordinator.client.call(&request, REQUEST_TIMEOUT).await;
    let response = cluster.check_result(&coordinator.client, response)?;
    let subject = format!("group '{name}'");
    let found = response.groups.into_iter().next();
    let found = found.ok_or_else(|| AttemptError::Fatal(format!("{subject}: missing in the response")))?;
    match ErrorCode(found.error_code) {
        ErrorCode::NONE => {
            let endpoint = coordinator.client.endpoint().to_owned();
            Ok(Some(group(found, (coordinator.node, endpoint))))
        }
        ErrorCode::GROUP_ID_NOT_FOUND => describe_consumer_group(cluster, name, &coordinator).await,
        error => Err(AttemptError::new(error, &subject, None)),
    }
}

/// As [`describe_group`], for a group of the consumer protocol (KIP-848).
async fn describe_consumer_group(
    cluster: &mut ClusterClient,
    name: &str,
    coordinator: &Coordinator,
) -> Result<Option<Group>, AttemptError> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(name))]);
    let response = coordinator.client.call(&request, REQUEST_TIMEOUT).await;
    let response = cluster.check_result(&coordinator.client, response)?;
    let Some(found) = response.groups.into_iter().next() else { return Ok(None) };
    match ErrorCode(found.error_code) {
        ErrorCode::NONE => Ok(Some(Group {
            name: found.group_id.to_string(),
            state: found.group_state.to_string(),
            assignor: found.assignor_name.to_string(),
            coordinator: (coordinator.node, coordinator.client.endpoint().to_owned()),
            members: found.members.into_iter().map(consumer_member).collect(),
        })),
        ErrorCode::GROUP_ID_NOT_FOUND => Ok(None),
        error => Err(AttemptError::new(error, &format!("group '{name}'"), None)),
    }
}

fn consumer_member(member: consumer_group_describe_response::Member) -> Member {
    let topics = member.assignment.topic_partitions.into_iter();
    let assignment = topics.map(|topic| (topic.topic_name.to_string(), topic.partitions)).collect();
    Member {
        id: member.member_id.to_string(),
        instance: member.instance_id.map(|instance| instance.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        assignment: Some(assignment),
    }
}

fn group(found: DescribedGroup, coordinator: (i32, String)) -> Group {
    let is_consumer = &*found.protocol_type == "consumer";
    let member = |member: DescribedGroupMember| Member {
        id: member.member_id.to_string(),
        instance: member.group_instance_id.map(|instance| instance.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        assignment: Assignment::decode(&member.member_assignment)
            .ok()
            .map(|assignment| assignment.partitions)
            .filter(|_| is_consumer),
    };
    Group {
        name: found.group_id.to_string(),
        state: found.group_state.to_string(),
        assignor: found.protocol_data.to_string(),
        coordinator,
        members: found.members.into_iter().map(member).collect(),
    }
}
