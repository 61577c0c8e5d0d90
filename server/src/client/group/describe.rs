//! `quorate group describe`: the state of a group, its members, and its offsets.

use quorate_core::protocol::{
    bodies::{
        ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, consumer_group_describe_response,
        describe_groups_response::{DescribedGroup, DescribedGroupMember},
        text,
    },
    consumer_protocol::{Assignment, TopicPartitions},
    errors::ErrorCode,
};

use super::{
    coordinator::{Coordinator, coordinator},
    lag::{LogEnd, PartitionLag},
};
use crate::{
    client::{
        cluster_client::{AttemptError, ClusterClient, REQUEST_TIMEOUT},
        table::table,
    },
    escape::escaped,
    plural::plural,
};

/// A group as its coordinator describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) name: String,
    /// Kafka's name of the state.
    pub(super) state: String,
    /// The assignor. Empty for a classic group that is not stable.
    pub(super) assignor: String,
    /// The id and address of the coordinator.
    pub(super) coordinator: (i32, String),
    pub(super) members: Vec<Member>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    id: String,
    /// `group.instance.id` of a static member.
    instance: Option<String>,
    client_id: String,
    host: String,
    /// `None` if only the clients can read the assignment.
    pub(super) assignment: Option<TopicPartitions>,
}

/// Requests the description of a group. Returns `None` for an unknown group.
///
/// # Errors
/// [`AttemptError`].
pub(super) async fn describe_group(
    cluster: &mut ClusterClient,
    name: &str,
) -> Result<Option<Group>, AttemptError> {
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

/// Formats a group with its members and partitions.
pub(super) fn description(group: &Group, partitions: &[PartitionLag]) -> String {
    let (node, endpoint) = &group.coordinator;
    let mut text = format!("{}  state {}", group.name, group.state);
    if !group.assignor.is_empty() {
        text += &format!("  assignor {}", group.assignor);
    }
    text += &format!("  coordinator {node} ({endpoint})  {}", plural(group.members.len(), "member"));
    text += &format!("  lag {}", partitions.iter().filter_map(PartitionLag::lag).sum::<i64>());
    text = escaped(text) + "\n";
    if !group.members.is_empty() {
        let rows: Vec<[String; 4]> = group.members.iter().map(member_row).collect();
        text += &indented(&table(["MEMBER", "CLIENT ID", "HOST", "PARTITIONS"], &rows));
    }
    if !partitions.is_empty() {
        let rows: Vec<[String; 5]> = partitions.iter().map(partition_row).collect();
        let header = ["TOPIC", "PARTITION", "COMMITTED OFFSET", "LOG END OFFSET", "LAG"];
        text += &indented(&table(header, &rows));
    }
    text
}

fn member_row(member: &Member) -> [String; 4] {
    let id = match &member.instance {
        Some(instance) => format!("{} (static: {instance})", member.id),
        None => member.id.clone(),
    };
    let partitions = match &member.assignment {
        None => "unknown".to_owned(),
        Some(assignment) if assignment.values().all(Vec::is_empty) => "none".to_owned(),
        Some(assignment) => {
            let topics = assignment.iter().filter(|(_, partitions)| !partitions.is_empty());
            let topics = topics.map(|(topic, partitions)| {
                let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
                format!("{topic}:{}", partitions.join(","))
            });
            topics.collect::<Vec<_>>().join(" ")
        }
    };
    [id, member.client_id.clone(), member.host.clone(), partitions]
}

fn partition_row(partition: &PartitionLag) -> [String; 5] {
    let committed = partition.committed.map_or_else(|| "never committed".to_owned(), |at| at.to_string());
    let end = match partition.log_end {
        LogEnd::Offset(end) => end.to_string(),
        LogEnd::NoLeader => "no leader".to_owned(),
        LogEnd::Deleted => "topic deleted".to_owned(),
    };
    let lag = partition.lag().map_or_else(|| "unknown".to_owned(), |lag| lag.to_string());
    [partition.topic.clone(), partition.index.to_string(), committed, end, lag]
}

fn indented(table: &str) -> String {
    table.lines().map(|line| format!("  {line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_contains_members_and_the_reason_of_an_unknown_lag() {
        let member = Member {
            id: "c-1".to_owned(),
            instance: Some("i".to_owned()),
            client_id: "c".to_owned(),
            host: "10.0.0.7".to_owned(),
            assignment: Some([("t".to_owned(), vec![0, 1])].into()),
        };
        let group = Group {
            name: "g".to_owned(),
            state: "Stable".to_owned(),
            assignor: "range".to_owned(),
            coordinator: (2, "h:9092".to_owned()),
            members: vec![member.clone(), Member { instance: None, assignment: Some([].into()), ..member }],
        };
        let partition =
            |index, committed, log_end| PartitionLag { topic: "t".to_owned(), index, committed, log_end };
        let partitions = [
            partition(0, Some(4), LogEnd::Offset(7)),
            partition(1, None, LogEnd::Offset(7)),
            partition(2, Some(1), LogEnd::NoLeader),
        ];
        let expected = "\
g  state Stable  assignor range  coordinator 2 (h:9092)  2 members  lag 3
  MEMBER           CLIENT ID  HOST      PARTITIONS
  c-1 (static: i)  c          10.0.0.7  t:0,1
  c-1              c          10.0.0.7  none
  TOPIC  PARTITION  COMMITTED OFFSET  LOG END OFFSET  LAG
  t      0          4                 7               3
  t      1          never committed   7               unknown
  t      2          1                 no leader       unknown
";
        assert_eq!(description(&group, &partitions), expected);
    }
}
