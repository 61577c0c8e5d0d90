//! The state and the members of a group, of any type.

use std::{collections::BTreeMap, convert::identity};

use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ShareGroupDescribeRequest, StrBytes,
        StreamsGroupDescribeRequest, consumer_group_describe_response,
        describe_groups_response::{DescribedGroup, DescribedGroupMember},
        share_group_describe_response, streams_group_describe_response, text,
    },
    consumer_protocol::{Assignment, TopicPartitions},
    errors::ErrorCode,
};

use super::{coordinator, group_error, streams::StreamsDetails};
use crate::cluster::{AttemptError, ClusterClient, Coordinator, REQUEST_TIMEOUT};

/// The type of share groups.
pub(super) const SHARE: &str = "share";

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
    /// `None` if only the clients can read the assignment. A streams group has the partitions of its active tasks here.
    pub assignment: Option<TopicPartitions>,
}

/// Requests the description of a group. Returns `None` for an unknown group.
///
/// # Errors
/// [`AttemptError`].
pub async fn describe_group(cluster: &mut ClusterClient, name: &str) -> Result<Option<Group>, AttemptError> {
    Ok(describe_with_type(cluster, name).await?.map(|(_, group)| group))
}

/// As [`describe_group`], with [`Description::protocol`].
pub(super) async fn describe_with_type(
    cluster: &mut ClusterClient,
    name: &str,
) -> Result<Option<(&'static str, Group)>, AttemptError> {
    let coordinator = coordinator(cluster, name).await?;
    match describe_at(cluster, &coordinator, &[name.to_owned()]).await?.remove(name) {
        Some(Description { protocol, group: Ok(group), .. }) => Ok(Some((protocol, group))),
        Some(Description { group: Err(ErrorCode::GROUP_ID_NOT_FOUND), .. }) => Ok(None),
        Some(Description { group: Err(error), .. }) => Err(group_error(error, name)),
        None => Err(AttemptError::Fatal(format!("group '{name}': missing in the response"))),
    }
}

pub(super) struct Description {
    /// The type of group whose API has responded.
    pub(super) protocol: &'static str,
    pub(super) group: Result<Group, ErrorCode>,
    pub(super) streams: Option<StreamsDetails>,
}

/// The responses of a coordinator so far.
struct Descriptions<'a> {
    coordinator: &'a Coordinator,
    groups: BTreeMap<String, Description>,
}

/// Describes groups of one coordinator. Each type of group has its own API, which does not find the others.
pub(super) async fn describe_at(
    cluster: &mut ClusterClient,
    coordinator: &Coordinator,
    names: &[String],
) -> Result<BTreeMap<String, Description>, AttemptError> {
    let (client, mut described) =
        (&coordinator.client, Descriptions { coordinator, groups: BTreeMap::new() });
    let request =
        DescribeGroupsRequest::default().with_groups(names.iter().map(|name| GroupId(text(name))).collect());
    for found in cluster.check_result(client, client.call(&request, REQUEST_TIMEOUT).await)?.groups {
        described.add_classic(found);
    }
    if let Some(ids) = described.remaining(ApiKey::CONSUMER_GROUP_DESCRIBE, GroupId) {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(ids);
        for found in cluster.check_result(client, client.call(&request, REQUEST_TIMEOUT).await)?.groups {
            let members = found.members.into_iter().map(consumer_member).collect();
            let group = described.group(&found.group_id, &found.group_state, &found.assignor_name, members);
            described.add("consumer", found.error_code, group, None);
        }
    }
    if let Some(ids) = described.remaining(ApiKey::SHARE_GROUP_DESCRIBE, GroupId) {
        let request = ShareGroupDescribeRequest::default().with_group_ids(ids);
        for found in cluster.check_result(client, client.call(&request, REQUEST_TIMEOUT).await)?.groups {
            let members = found.members.into_iter().map(share_member).collect();
            let group = described.group(&found.group_id, &found.group_state, &found.assignor_name, members);
            described.add(SHARE, found.error_code, group, None);
        }
    }
    if let Some(ids) = described.remaining(ApiKey::STREAMS_GROUP_DESCRIBE, identity) {
        let request = StreamsGroupDescribeRequest::default().with_group_ids(ids);
        for found in cluster.check_result(client, client.call(&request, REQUEST_TIMEOUT).await)?.groups {
            let streams = StreamsDetails::new(&found);
            let members = found.members.iter().map(|member| streams_member(member, &streams)).collect();
            let assignor = found.assignor_name.as_deref().unwrap_or_default();
            let group = described.group(&found.group_id, &found.group_state, assignor, members);
            described.add("streams", found.error_code, group, Some(streams));
        }
    }
    Ok(described.groups)
}

impl Descriptions<'_> {
    /// Returns the groups that are not found yet, if there are some and the coordinator has the API.
    fn remaining<Id>(&self, api: ApiKey, id: fn(StrBytes) -> Id) -> Option<Vec<Id>> {
        self.coordinator.client.version(api)?;
        let unknown =
            self.groups.iter().filter(|(_, found)| found.group == Err(ErrorCode::GROUP_ID_NOT_FOUND));
        Some(Vec::from_iter(unknown.map(|(name, _)| id(text(name))))).filter(|ids| !ids.is_empty())
    }

    fn group(&self, name: &str, state: &str, assignor: &str, members: Vec<Member>) -> Group {
        let coordinator = (self.coordinator.node, self.coordinator.client.endpoint().to_owned());
        Group {
            name: name.to_owned(),
            state: state.to_owned(),
            assignor: assignor.to_owned(),
            coordinator,
            members,
        }
    }

    fn add(&mut self, protocol: &'static str, code: i16, group: Group, streams: Option<StreamsDetails>) {
        let (name, error) = (group.name.clone(), ErrorCode(code));
        // A broker has the API even if the type is disabled.
        let is_other_type = matches!(error, ErrorCode::UNSUPPORTED_VERSION | ErrorCode::GROUP_ID_NOT_FOUND);
        if error.is_none() {
            self.groups.insert(name, Description { protocol, group: Ok(group), streams });
        } else if !(is_other_type && self.groups.contains_key(&name)) {
            self.groups.insert(name, Description { protocol, group: Err(error), streams: None });
        }
    }

    fn add_classic(&mut self, found: DescribedGroup) {
        // Earlier versions describe an unknown group as dead (KIP-1043).
        let is_unknown = self.coordinator.client.version(ApiKey::DESCRIBE_GROUPS) < Some(6)
            && found.error_code == 0
            && &*found.group_state == "Dead";
        let code = if is_unknown { ErrorCode::GROUP_ID_NOT_FOUND.0 } else { found.error_code };
        let is_consumer = &*found.protocol_type == "consumer";
        let members = found.members.into_iter().map(|member| classic_member(member, is_consumer)).collect();
        let group = self.group(&found.group_id, &found.group_state, &found.protocol_data, members);
        self.add("classic", code, group, None);
    }
}

fn classic_member(member: DescribedGroupMember, is_consumer: bool) -> Member {
    let assignment = Assignment::decode(&member.member_assignment).ok().filter(|_| is_consumer);
    Member {
        instance: member.group_instance_id.map(|instance| instance.to_string()),
        assignment: assignment.map(|assignment| assignment.partitions),
        ..unassigned(&member.member_id, &member.client_id, &member.client_host)
    }
}

fn consumer_member(member: consumer_group_describe_response::Member) -> Member {
    let topics = member.assignment.topic_partitions.into_iter();
    Member {
        instance: member.instance_id.map(|instance| instance.to_string()),
        assignment: Some(topics.map(|topic| (topic.topic_name.to_string(), topic.partitions)).collect()),
        ..unassigned(&member.member_id, &member.client_id, &member.client_host)
    }
}

fn share_member(member: share_group_describe_response::Member) -> Member {
    let topics = member.assignment.topic_partitions.into_iter();
    Member {
        assignment: Some(topics.map(|topic| (topic.topic_name.to_string(), topic.partitions)).collect()),
        ..unassigned(&member.member_id, &member.client_id, &member.client_host)
    }
}

fn streams_member(member: &streams_group_describe_response::Member, streams: &StreamsDetails) -> Member {
    Member {
        instance: member.instance_id.as_ref().map(StrBytes::to_string),
        assignment: Some(streams.assignment(&member.member_id)),
        ..unassigned(&member.member_id, &member.client_id, &member.client_host)
    }
}

fn unassigned(id: &str, client_id: &str, host: &str) -> Member {
    let host = host.trim_start_matches('/').to_owned();
    Member { id: id.to_owned(), instance: None, client_id: client_id.to_owned(), host, assignment: None }
}
