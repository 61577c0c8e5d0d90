//! DescribeTopicPartitions (KIP-966): the leaders and replicas of topics, with eligible leader replicas, in pages.

use std::collections::BTreeSet;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, WithNulls as _,
        describe_topic_partitions_response::*, topic_name,
    },
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    metadata,
    partitions::{find_named_topic, is_denied, visible_topics},
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::{
    ids::NodeId,
    metadata::{
        Image,
        image::{Partition, Topic},
        internal_topics::is_internal,
    },
    security::authorizer::{Allowed, Caller, Operation, ResourceType},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_TOPIC_PARTITIONS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Immediate(handle),
};

/// Limits the partitions of a response: Kafka's `max.request.partition.size.limit`.
const PARTITIONS_MAX: i32 = 2000;

fn handle(handlers: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    let requested: DescribeTopicPartitionsRequest = request.decode()?;
    let image = handlers.broker.image_arc();
    let every = requested.topics.is_empty();
    let names: BTreeSet<&str> = requested.topics.iter().map(|topic| topic.name.as_str()).collect();
    let (first_name, first_partition) = requested
        .cursor
        .as_ref()
        .map_or(("", 0), |cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    let has_cursor_topic = every || requested.cursor.is_none() || names.contains(first_name);
    let (true, Ok(first_partition)) = (has_cursor_topic, usize::try_from(first_partition)) else {
        let topics = requested.topics.iter().map(|topic| failed(&topic.name, ErrorCode::INVALID_REQUEST));
        return Ok(request.respond(&DescribeTopicPartitionsResponse::default().with_topics(topics.collect())));
    };
    let limit = usize::try_from(requested.response_partition_limit.clamp(1, PARTITIONS_MAX)).unwrap_or(1);
    let caller = &request.caller;
    let mut page = Page { caller, left: limit, topics: Vec::new(), next: None };
    let skip = |name: &str| if name == first_name { first_partition } else { 0 };
    if every {
        for topic in visible_topics(&image, caller, first_name) {
            page.add(&image, topic, skip(&topic.name));
            if page.next.is_some() {
                break;
            }
        }
    }
    let mut denied = Vec::new();
    for name in names.into_iter().filter(|name| *name >= first_name) {
        match find_named_topic(&image, caller, Operation::Describe, name) {
            // As in Kafka, these do not count for the size of the page.
            found if is_denied(&found) => {
                denied.push(failed(name, ErrorCode::TOPIC_AUTHORIZATION_FAILED).with_is_internal(false))
            }
            _ if page.next.is_some() => {}
            Ok(topic) => page.add(&image, topic, skip(name)),
            Err(_) => page.add_unknown(name),
        }
    }
    page.topics.extend(denied);
    let response =
        DescribeTopicPartitionsResponse::default().with_topics(page.topics).with_next_cursor(page.next);
    Ok(request.respond(&response))
}

struct Page<'a> {
    caller: &'a Caller,
    left: usize,
    topics: Vec<DescribeTopicPartitionsResponseTopic>,
    next: Option<Cursor>,
}

impl Page<'_> {
    fn add(&mut self, image: &Image, topic: Allowed<&Topic>, skip: usize) {
        let cursor = |index: usize| {
            Cursor::default()
                .with_topic_name(topic_name(topic.name.to_string()))
                .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
        };
        if self.left == 0 {
            self.next = Some(cursor(skip));
            return;
        }
        let selected: Vec<_> = topic
            .partitions
            .iter()
            .zip(0..)
            .skip(skip)
            .take(self.left)
            .map(|(partition, index)| described(image, partition, index))
            .collect();
        let reached = skip + selected.len();
        self.left -= selected.len();
        if reached < topic.partitions.len() {
            self.next = Some(cursor(reached));
        }
        self.topics.push(
            DescribeTopicPartitionsResponseTopic::with_nulls()
                .with_name(Some(topic_name(topic.name.to_string())))
                .with_topic_id(topic.id.0)
                .with_is_internal(is_internal(&topic.name))
                .with_topic_authorized_operations(self.caller.operations(*topic))
                .with_partitions(selected),
        );
    }

    fn add_unknown(&mut self, name: &str) {
        let error = if metadata::is_topic_name(name) {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        } else {
            ErrorCode::INVALID_TOPIC_EXCEPTION
        };
        let operations = self.caller.operations((ResourceType::Topic, name));
        self.topics.push(failed(name, error).with_topic_authorized_operations(operations));
    }
}

fn failed(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::with_nulls()
        .with_name(Some(topic_name(name)))
        .with_error_code(error.0)
        .with_is_internal(is_internal(name))
}

fn described(image: &Image, partition: &Partition, index: i32) -> DescribeTopicPartitionsResponsePartition {
    let alive = |node: &NodeId| image.brokers.get(node).is_some_and(|broker| !broker.fenced);
    let ids = |nodes: &[NodeId]| -> Vec<BrokerId> { nodes.iter().map(|node| node.0.into()).collect() };
    // Unlike in Metadata, a partition without a leader has no error.
    let leader = if alive(&partition.leader) { partition.leader } else { NodeId::NONE };
    DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(index)
        .with_leader_id(leader.0.into())
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(ids(&partition.replicas))
        .with_isr_nodes(ids(&partition.isr))
        .with_eligible_leader_replicas(Some(ids(&partition.elr)))
        .with_last_known_elr(Some(ids(&partition.last_known_elr)))
        .with_offline_replicas(
            partition.replicas.iter().filter(|node| !alive(node)).map(|node| node.0.into()).collect(),
        )
}
