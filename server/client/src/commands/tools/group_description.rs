//! `kafka-consumer-groups --describe`. Unlike `groups::describe_group`, it has the epochs and the messages of the coordinator.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    iter::repeat,
    slice,
};

use quorate_protocol::{
    bodies::{
        ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId,
        consumer_group_describe_response as consumer, describe_groups_response as classic, text,
    },
    consumer_protocol::Assignment,
    errors::ErrorCode,
    offset_fetch::{OffsetFetchGroup, OffsetFetchRequest},
    topics::TopicRef,
};

use super::{
    admin::{Node, call, check_with_class},
    format::{Column, joined, table_of},
    options::Options,
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT},
    groups::coordinator,
    offsets::{LATEST, TopicPartition, list_offsets},
    terminal::table::cell_or,
};

type Partitions = BTreeSet<TopicPartition>;

#[derive(Default)]
pub(super) struct Group {
    name: String,
    pub(super) state: String,
    assignor: String,
    /// The epochs of the group and of its target assignment, in the consumer protocol.
    epochs: Option<(i32, i32)>,
    members: Vec<Member>,
}

#[derive(Default)]
struct Member {
    id: String,
    instance: String,
    host: String,
    client_id: String,
    epoch: Option<i32>,
    assignment: Partitions,
    target: Partitions,
    /// False for a classic member of a group of the consumer protocol.
    is_upgraded: Option<bool>,
}

pub(super) fn print_error(message: &str) {
    outputln!("");
    outputln!("Error: {message}");
}

/// Returns a group, or the error that it does not exist.
pub(super) async fn find(cluster: &mut ClusterClient, name: &str) -> Result<Result<Group, Error>, Error> {
    let (node, ids) = (Node::Coordinator(name), vec![GroupId(text(name))]);
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(ids.clone());
    let found = call(cluster, node, &request).await?.groups.pop().unwrap_or_default();
    let error = match check_with_class(found.error_code, found.error_message.as_deref()) {
        Ok(()) => return Ok(Ok(Group::of_consumer_protocol(found))),
        Err(error) => error,
    };
    let found = call(cluster, node, &DescribeGroupsRequest::default().with_groups(ids)).await?.groups.pop();
    let found = found.unwrap_or_default();
    if ErrorCode(found.error_code) == ErrorCode::GROUP_ID_NOT_FOUND {
        return Ok(Err(error));
    }
    check_with_class(found.error_code, found.error_message.as_deref())?;
    match found.protocol_type.as_str() {
        "" | "consumer" => Ok(Ok(Group::of_classic_protocol(found))),
        other => Err(format!(
            "java.lang.IllegalArgumentException: GroupId {name} is not a consumer group ({other})."
        )
        .into()),
    }
}

pub(super) async fn describe(
    options: &Options,
    cluster: &mut ClusterClient,
    names: &[&str],
) -> Result<(), Error> {
    let (mut groups, is_verbose) = (Vec::new(), options.has("verbose"));
    for name in names {
        groups.push(find(cluster, name).await??);
    }
    for group in groups {
        match group.state.as_str() {
            "Stable" => {}
            "Dead" => {
                print_error(&format!("Consumer group '{}' does not exist.", group.name));
                continue;
            }
            state => {
                errorln!("");
                if state == "Empty" {
                    errorln!("Consumer group '{}' has no active members.", group.name);
                } else {
                    errorln!("Warning: Consumer group '{}' is rebalancing.", group.name);
                }
            }
        }
        if options.has("members") {
            group.print_members(is_verbose);
        } else if options.has("state") {
            let found = cluster.with_retries(async |cluster| coordinator(cluster, &group.name).await).await?;
            group.print_state(format!("{}  ({})", found.client.endpoint(), found.node), is_verbose);
        } else {
            let (committed, ends) =
                cluster.with_retries(async |cluster| group.offsets(cluster).await).await?;
            group.print_offsets(&committed, &ends, is_verbose);
        }
    }
    Ok(())
}

/// Committed offsets with their leader epochs.
type Committed = BTreeMap<TopicPartition, (i64, i32)>;

impl Group {
    fn of_consumer_protocol(group: consumer::DescribedGroup) -> Self {
        let partitions = |assignment: consumer::Assignment| {
            let topics = assignment.topic_partitions.into_iter();
            flattened(topics.map(|topic| (topic.topic_name.to_string(), topic.partitions)))
        };
        let members = group.members.into_iter().map(|member| Member {
            id: member.member_id.to_string(),
            instance: member.instance_id.unwrap_or_default().to_string(),
            host: member.client_host.to_string(),
            client_id: member.client_id.to_string(),
            epoch: Some(member.member_epoch),
            assignment: partitions(member.assignment),
            target: partitions(member.target_assignment),
            is_upgraded: (member.member_type >= 0).then_some(member.member_type == 1),
        });
        Self {
            name: group.group_id.to_string(),
            state: group.group_state.to_string(),
            assignor: group.assignor_name.to_string(),
            epochs: Some((group.group_epoch, group.assignment_epoch)),
            members: members.collect(),
        }
    }

    fn of_classic_protocol(group: classic::DescribedGroup) -> Self {
        let members = group.members.into_iter().map(|member| Member {
            id: member.member_id.to_string(),
            instance: member.group_instance_id.unwrap_or_default().to_string(),
            host: member.client_host.to_string(),
            client_id: member.client_id.to_string(),
            assignment: flattened(
                Assignment::decode(&member.member_assignment).into_iter().flat_map(|own| own.partitions),
            ),
            ..Member::default()
        });
        Self {
            name: group.group_id.to_string(),
            state: group.group_state.to_string(),
            assignor: group.protocol_data.to_string(),
            epochs: None,
            members: members.collect(),
        }
    }

    /// Returns the committed offsets, and the log end offsets of the group's partitions that have a leader.
    async fn offsets(
        &self,
        cluster: &mut ClusterClient,
    ) -> Result<(Committed, BTreeMap<TopicPartition, i64>), AttemptError> {
        let client = coordinator(cluster, &self.name).await?.client;
        let group =
            OffsetFetchGroup { group: text(&self.name), member: None, member_epoch: -1, topics: None };
        let request = OffsetFetchRequest { groups: vec![group], require_stable: false };
        let mut committed = Committed::new();
        for group in
            cluster.check_result(&client, client.fetch_offsets(&request, REQUEST_TIMEOUT).await)?.groups
        {
            AttemptError::check(group.error, &format!("group '{}'", self.name), None)?;
            for (topic, partitions) in group.topics {
                let TopicRef::Name(topic) = topic else { continue };
                let found = partitions.iter().filter(|found| found.offset >= 0);
                committed.extend(
                    found.map(|found| ((topic.to_string(), found.index), (found.offset, found.leader_epoch))),
                );
            }
        }
        let assigned = self.members.iter().flat_map(|member| &member.assignment);
        let mut partitions = Partitions::from_iter(assigned.chain(committed.keys()).cloned());
        let topics =
            cluster.existing_topics(BTreeSet::from_iter(partitions.iter().map(|(topic, _)| topic))).await?;
        partitions.retain(|(name, index)| {
            let topic = topics.iter().find(|topic| topic.name == *name);
            topic.and_then(|topic| topic.partition(*index)).is_some_and(|partition| partition.leader >= 0)
        });
        Ok((committed, list_offsets(cluster, &topics, &partitions, LATEST).await?))
    }

    fn print_offsets(&self, committed: &Committed, ends: &BTreeMap<TopicPartition, i64>, is_verbose: bool) {
        let mut owners = Vec::from_iter(&self.members);
        owners.sort_by_key(|member| Reverse(member.assignment.len()));
        let is_unassigned =
            |partition: &&TopicPartition| owners.iter().all(|member| !member.assignment.contains(*partition));
        let unassigned = Member {
            assignment: committed.keys().filter(is_unassigned).cloned().collect(),
            ..Member::default()
        };
        let owners = owners.into_iter().chain([&unassigned]);
        let rows = Vec::from_iter(owners.flat_map(|member| member.assignment.iter().zip(repeat(member))));
        let offset = |partition: &TopicPartition| committed.get(partition).map(|found| found.0);
        let epoch = |partition: &TopicPartition| {
            committed.get(partition).map(|found| found.1).filter(|epoch| *epoch >= 0)
        };
        let lag = |partition: &TopicPartition| Some(ends.get(partition)?.saturating_sub(offset(partition)?));
        let of_owner = |member: &Member, text: &str| cell((!member.id.is_empty()).then_some(text));
        let columns: [Column<'_, (&TopicPartition, &Member)>; _] = [
            ("GROUP", 15, true, &|_| self.name.clone()),
            ("TOPIC", 15, true, &|((topic, _), _)| topic.clone()),
            ("PARTITION", 10, true, &|((_, index), _)| index.to_string()),
            ("LEADER-EPOCH", 15, is_verbose, &|(partition, _)| cell(epoch(partition))),
            ("CURRENT-OFFSET", 15, true, &|(partition, _)| cell(offset(partition))),
            ("LOG-END-OFFSET", 15, true, &|(partition, _)| cell(ends.get(*partition))),
            ("LAG", 15, true, &|(partition, _)| cell(lag(partition))),
            ("CONSUMER-ID", 15, true, &|(_, member)| of_owner(member, &member.id)),
            ("HOST", 15, true, &|(_, member)| of_owner(member, &member.host)),
            ("CLIENT-ID", 0, true, &|(_, member)| of_owner(member, &member.client_id)),
        ];
        if !rows.is_empty() {
            output!("\n{}", table_of(&columns, &rows));
        }
    }

    fn print_members(&self, is_verbose: bool) {
        let any = |condition: fn(&Member) -> bool| self.members.iter().any(condition);
        let is_mixed =
            any(|member| member.is_upgraded == Some(true)) && any(|member| member.is_upgraded == Some(false));
        let has_instances = any(|member| !member.instance.is_empty());
        let target = |member: &Member| assignment_text(&member.target);
        let target_width = self.members.iter().map(|member| target(member).len()).fold(20, usize::max);
        let columns: [Column<'_, Member>; _] = [
            ("GROUP", 15, true, &|_| self.name.clone()),
            ("CONSUMER-ID", 15, true, &|member| member.id.clone()),
            ("GROUP-INSTANCE-ID", 17, has_instances, &|member| member.instance.clone()),
            ("HOST", 15, true, &|member| member.host.clone()),
            ("CLIENT-ID", 15, true, &|member| member.client_id.clone()),
            ("#PARTITIONS", 15, true, &|member| member.assignment.len().to_string()),
            ("", 0, !is_verbose, &|_| String::new()),
            ("CURRENT-EPOCH", 15, is_verbose, &|member| cell(member.epoch)),
            ("CURRENT-ASSIGNMENT", 20, is_verbose, &|member| assignment_text(&member.assignment)),
            ("TARGET-EPOCH", 15, is_verbose, &|_| cell(self.epochs.unzip().1)),
            ("TARGET-ASSIGNMENT", target_width, is_verbose, &target),
            ("UPGRADED", 0, is_verbose && is_mixed, &|member| cell(member.is_upgraded)),
        ];
        output!("\n{}", table_of(&columns, &self.members));
    }

    fn print_state(&self, coordinator: String, is_verbose: bool) {
        let (epoch, target_epoch) = self.epochs.unzip();
        let assignor = Some(&self.assignor).filter(|name| !name.is_empty());
        let columns: [Column<'_, Self>; _] = [
            ("GROUP", 15, true, &|group| group.name.clone()),
            ("COORDINATOR (ID)", 25, true, &|_| coordinator.clone()),
            ("ASSIGNMENT-STRATEGY", 20, true, &|_| cell(assignor)),
            ("STATE", 20, true, &|group| group.state.clone()),
            ("GROUP-EPOCH", 15, is_verbose, &|_| cell(epoch)),
            ("TARGET-ASSIGNMENT-EPOCH", 25, is_verbose, &|_| cell(target_epoch)),
            ("#MEMBERS", 0, true, &|group| group.members.len().to_string()),
        ];
        output!("\n{}", table_of(&columns, slice::from_ref(self)));
    }
}

fn flattened(topics: impl Iterator<Item = (String, Vec<i32>)>) -> Partitions {
    topics.flat_map(|(topic, indexes)| indexes.into_iter().map(move |index| (topic.clone(), index))).collect()
}

fn cell(value: Option<impl ToString>) -> String {
    cell_or(value, "-")
}

/// Formats `a:0,1;b:2`.
fn assignment_text(partitions: &Partitions) -> String {
    let partitions = Vec::from_iter(partitions);
    let topics = partitions.chunk_by(|one, next| one.0 == next.0).filter_map(|own| {
        Some(format!("{}:{}", own.first()?.0, joined(own.iter().map(|partition| partition.1), ",")))
    });
    let topics = BTreeSet::from_iter(topics);
    cell((!topics.is_empty()).then(|| joined(&topics, ";")))
}
