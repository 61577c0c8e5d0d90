//! `kafka-topics --describe`.

use std::collections::BTreeMap;

use quorate_metadata::configs::{Source, keys, resource_type::TOPIC};
use quorate_protocol::{
    bodies::{
        BrokerId, DescribeTopicPartitionsRequest, ListPartitionReassignmentsRequest,
        describe_configs_response::DescribeConfigsResourceResult,
        describe_topic_partitions_request::{Cursor, TopicRequest},
        list_partition_reassignments_response::OngoingPartitionReassignment,
        topic_name,
    },
    errors::ErrorCode,
};

use super::{
    admin::{Node, call, check, describe_configs},
    format::{DEFAULT_BUCKETS, FITTED_BUCKETS, joined, print_fields, sort_by_name_hash},
    options::{Options, Outcome},
};
use crate::{
    Error,
    cluster::{CONTROLLER_TIMEOUT_MS, ClusterClient, PartitionDescription, TopicDescription},
    offsets::{PARTITIONS_PER_REQUEST, TopicPartition},
};

type Condition<'a> = &'a dyn Fn(&PartitionDescription) -> bool;
/// The eligible leader replicas, and the last known ones.
type Elr = BTreeMap<TopicPartition, [String; 2]>;
type Reassignments = BTreeMap<TopicPartition, OngoingPartitionReassignment>;

/// The state of partitions that Metadata lacks.
struct Details {
    elr: Elr,
    reassignments: Reassignments,
}

/// Kafka prints no eligible leader replicas for a topic that is selected by its id.
pub(super) async fn describe(
    options: &Options,
    cluster: &mut ClusterClient,
    mut topics: Vec<TopicDescription>,
    is_by_id: bool,
) -> Outcome {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let elr = if is_by_id { Elr::new() } else { request_elr(options, cluster, &names).await? };
    let details = Details { elr, reassignments: request_reassignments(cluster).await? };
    let mut configs = describe_configs(cluster, Node::Any, TOPIC, &names).await?;
    sort_by_name_hash(&mut topics, FITTED_BUCKETS, |topic| &topic.name);
    for topic in &topics {
        let result = configs.remove(&topic.name).unwrap_or_default();
        check(result.error_code, result.error_message.as_deref())?;
        details.print_topic(options, topic, result.configs);
    }
    Ok(())
}

async fn request_elr(options: &Options, cluster: &mut ClusterClient, names: &[String]) -> Outcome<Elr> {
    let limit: i32 = options.number("partition-size-limit-per-response")?.unwrap_or(2000);
    let mut elr = Elr::new();
    for names in names.chunks(PARTITIONS_PER_REQUEST) {
        let topics = names.iter().map(|name| TopicRequest::default().with_name(topic_name(name.clone())));
        let mut request = DescribeTopicPartitionsRequest::default()
            .with_topics(topics.collect())
            .with_response_partition_limit(limit.max(1));
        loop {
            let response = call(cluster, Node::Any, &request).await?;
            for topic in response.topics {
                let name = topic.name.unwrap_or_default().to_string();
                for partition in topic.partitions {
                    let lists = [partition.eligible_leader_replicas, partition.last_known_elr];
                    let lists = lists.map(|list| ids(&list.unwrap_or_default()));
                    elr.insert((name.clone(), partition.partition_index), lists);
                }
            }
            let Some(next) = response.next_cursor else { break };
            let cursor = Cursor::default().with_topic_name(next.topic_name);
            request.cursor = Some(cursor.with_partition_index(next.partition_index));
        }
    }
    Ok(elr)
}

async fn request_reassignments(cluster: &mut ClusterClient) -> Result<Reassignments, Error> {
    let request =
        ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let response = call(cluster, Node::Controller, &request).await?;
    if ErrorCode(response.error_code) != ErrorCode::CLUSTER_AUTHORIZATION_FAILED {
        check(response.error_code, response.error_message.as_deref())?;
    }
    let moves = response.topics.into_iter().flat_map(|topic| {
        let moves = topic.partitions.into_iter();
        moves.map(move |moved| ((topic.name.to_string(), moved.partition_index), moved))
    });
    Ok(moves.collect())
}

impl Details {
    fn print_topic(
        &self,
        options: &Options,
        topic: &TopicDescription,
        mut configs: Vec<DescribeConfigsResourceResult>,
    ) {
        let min_isr =
            configs.iter().find(|config| config.name.as_str() == keys::MIN_INSYNC_REPLICAS.key.name);
        let min_isr = min_isr.and_then(|config| config.value.as_ref()?.parse().ok()).unwrap_or(1);
        sort_by_name_hash(&mut configs, DEFAULT_BUCKETS, |config| &config.name);
        configs.retain(|config| config.config_source != Source::Default as i8);
        let factor = |partition: &PartitionDescription| {
            let moved = self.reassignments.get(&(topic.name.clone(), partition.index));
            partition.replicas.len().saturating_sub(moved.map_or(0, |moved| moved.adding_replicas.len()))
        };
        let conditions: [(&str, Condition<'_>); 4] = [
            ("under-replicated-partitions", &|partition| partition.isr.len() < factor(partition)),
            ("unavailable-partitions", &|partition| partition.leader < 0),
            ("under-min-isr-partitions", &|partition| partition.leader < 0 || partition.isr.len() < min_isr),
            ("at-min-isr-partitions", &|partition| partition.isr.len() == min_isr),
        ];
        let filters = Vec::from_iter(conditions.into_iter().filter(|(flag, _)| options.has(flag)));
        let only_overrides = options.has("topics-with-overrides");
        if filters.is_empty() && !(only_overrides && configs.is_empty()) {
            let configs = configs
                .iter()
                .map(|config| format!("{}={}", config.name, config.value.as_deref().unwrap_or("null")));
            print_fields(&[
                format!("Topic: {}", topic.name),
                format!("TopicId: {}", topic.id),
                format!("PartitionCount: {}", topic.partitions.len()),
                format!("ReplicationFactor: {}", topic.partitions.first().map_or(0, &factor)),
                format!("Configs: {}", joined(configs, ",")),
            ]);
        }
        for partition in topic.partitions.iter().filter(|_| !only_overrides) {
            if filters.is_empty() || filters.iter().any(|(_, applies)| applies(partition)) {
                self.print_partition(&topic.name, partition);
            }
        }
    }

    fn print_partition(&self, topic: &str, partition: &PartitionDescription) {
        let key = (topic.to_owned(), partition.index);
        let leader = if partition.leader < 0 { "none".to_owned() } else { partition.leader.to_string() };
        let mut fields = vec![
            String::new(),
            format!("Topic: {topic}"),
            format!("Partition: {}", partition.index),
            format!("Leader: {leader}"),
            format!("Replicas: {}", joined(&partition.replicas, ",")),
            format!("Isr: {}", joined(&partition.isr, ",")),
        ];
        if let Some(moved) = self.reassignments.get(&key) {
            fields.push(format!("Adding Replicas: {}", ids(&moved.adding_replicas)));
            fields.push(format!("Removing Replicas: {}", ids(&moved.removing_replicas)));
        }
        let [elr, last_known] =
            self.elr.get(&key).map_or(["N/A"; 2], |lists| lists.each_ref().map(String::as_str));
        fields.extend([format!("Elr: {elr}"), format!("LastKnownElr: {last_known}")]);
        print_fields(&fields);
    }
}

fn ids(brokers: &[BrokerId]) -> String {
    joined(brokers.iter().map(|broker| broker.0), ",")
}
