//! The state and the members of a group, of either protocol.

use std::collections::BTreeMap;

use quorate_protocol::{
    apis::ApiKey,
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
    let subject = format!("group '{name}'");
    match describe_at(cluster, &coordinator, &[name.to_owned()]).await?.remove(name) {
        Some(Description { group: Ok(group), .. }) => Ok(Some(group)),
        Some(Description { group: Err(ErrorCode::GROUP_ID_NOT_FOUND), .. }) => Ok(None),
        Some(Description { group: Err(error), .. }) => Err(AttemptError::new(error, &subject, None)),
        None => Err(AttemptError::Fatal(format!("{subject}: missing in the response"))),
    }
}

pub(super) struct Description {
    /// The value of `group.protocol` whose API has responded.
    pub(super) protocol: &'static str,
    pub(super) group: Result<Group, ErrorCode>,
}

/// Describes groups of one coordinator. DescribeGroups does not find those of the consumer protocol (KIP-848).
pub(super) async fn describe_at(
    cluster: &mut ClusterClient,
    Coordinator { node, client }: &Coordinator,
    names: &[String],
) -> Result<BTreeMap<String, Description>, AttemptError> {
    let coordinator = || (*node, client.endpoint().to_owned());
    let check = |code| if ErrorCode(code).is_none() { Ok(()) } else { Err(ErrorCode(code)) };
    let (mut described, mut others) = (BTreeMap::new(), Vec::new());
    let ids = names.iter().map(|name| GroupId(text(name)));
    let request = DescribeGroupsRequest::default().with_groups(ids.collect());
    for mut found in cluster.check_result(client, client.call(&request, REQUEST_TIMEOUT).await)?.groups {
        // Earlier versions describe an unknown group as dead (KIP-1043).
        if client.version(ApiKey::DESCRIBE_GROUPS) < Some(6)
            && found.error_code == 0
            && &*found.group_state == "Dead"
        {
            found.error_code = ErrorCode::GROUP_ID_NOT_FOUND.0;
        }
        if found.error_code == ErrorCode::GROUP_ID_NOT_FOUND.0 {
            others.push(found.group_id.clone());
        }
        let name = found.group_id.to_string();
        let group = check(found.error_code).map(|()| group(found, coordinator()));
        described.insert(name, Description { protocol: "classic", group });
    }
    if others.is_empty() || client.version(ApiKey::CONSUMER_GROUP_DESCRIBE).is_none() {
        return Ok(described);
    }
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(others);
    for found in cluster.check_result(client, client.call(&request, REQUEST_TIMEOUT).await)?.groups {
        // Kafka 3 has the API even if the consumer protocol is disabled.
        if found.error_code == ErrorCode::UNSUPPORTED_VERSION.0 {
            continue;
        }
        let name = found.group_id.to_string();
        let group = check(found.error_code).map(|()| Group {
            name: name.clone(),
            state: found.group_state.to_string(),
            assignor: found.assignor_name.to_string(),
            coordinator: coordinator(),
            members: found.members.into_iter().map(consumer_member).collect(),
        });
        described.insert(name, Description { protocol: "consumer", group });
    }
    Ok(described)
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
