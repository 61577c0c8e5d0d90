//! The parts of DescribeStatus, and their permissions.

use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::{
    apis::ApiKey,
    counts::DescribeCountsRequest,
    errors::ErrorCode,
    history::DescribeHistoryRequest,
    status::{DescribeStatusRequest, PartitionName, TOPICS_MAX, TopicSearch},
};

use super::testing::{AUDITED, Secured, connect, named, produce};
use crate::{
    handler::{Handlers, History, testing::batch},
    ids::TopicId,
    metadata::security::{
        CLUSTER_NAME,
        Operation::Describe,
        PermissionType::Allow,
        ResourceType::{Cluster, Group, Topic},
    },
};

fn search(text: &str, skip: u64, limit: u64) -> DescribeStatusRequest {
    let search = TopicSearch { text: text.to_owned(), include_internal: false, skip, limit };
    DescribeStatusRequest { search, ..Default::default() }
}

fn usage_of(names: &[&str]) -> DescribeStatusRequest {
    DescribeStatusRequest { usage_of: names.iter().map(ToString::to_string).collect(), ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn a_search_neither_lists_nor_counts_hidden_topics() {
    let secured = Secured::start().await;
    secured.add("alice", Allow, &[(Describe, Topic, "payroll")]).await;
    // Creates the topic of the offsets.
    secured.member("admin").await;
    let mut with_internal = search("", 0, 1);
    with_internal.search.include_internal = true;
    for (user, request, matches, names) in [
        ("admin", search("", 0, 9), 2, "orders payroll"),
        ("admin", search("", 0, 1), 2, "orders"),
        ("admin", search("", 1, 1), 2, "payroll"),
        ("admin", search("", u64::MAX, 9), 2, ""),
        ("admin", search("ROL", 0, 9), 1, "payroll"),
        ("admin", with_internal, 3, "__consumer_offsets"),
        ("alice", search("", 0, 9), 1, "payroll"),
        ("stranger", search("orders", 0, 9), 0, ""),
    ] {
        AUDITED.take();
        let found = secured.client(user).call(&request, 0).await.found;
        let listed: Vec<String> = found.topics.into_iter().map(|topic| topic.name).collect();
        assert_eq!((found.matches, listed.join(" ").as_str()), (matches, names), "{user}: {request:?}");
        assert!(AUDITED.take().iter().all(|event| !event.contains("may not")));
    }
}

#[tokio::test(start_paused = true)]
async fn the_usage_of_a_topic_counts_each_record_at_its_leader() {
    let (secured, size) = (Secured::start().await, batch(4).len() as u64);
    let records = produce(named("orders"), batch(4));
    secured.client("admin").exchange(ApiKey::PRODUCE, 9, |body| records.encode(body, 9)).await;
    let mut reported = Vec::new();
    for node in 1..=3 {
        let mut admin = secured.connect(node, "INTERNAL", "admin");
        for usage in admin.call(&usage_of(&["orders", "missing", "orders"]), 0).await.usage {
            reported.push([
                usage.produced_records,
                usage.produced_bytes,
                usage.leader_bytes,
                usage.replica_bytes,
            ]);
        }
    }
    reported.sort_unstable();
    assert_eq!(reported, [[0, 0, 0, size], [0, 0, 0, size], [4, size, size, size]]);
    let partitions = [("orders", 0), ("orders", -1), ("missing", 0), ("payroll", 0)];
    let sizes_of = partitions.map(|(topic, index)| PartitionName { topic: topic.to_owned(), index }).to_vec();
    let request = DescribeStatusRequest { sizes_of, ..Default::default() };
    let sizes = secured.client("admin").call(&request, 0).await.sizes;
    assert_eq!(sizes.iter().map(|replica| replica.bytes).collect::<Vec<_>>(), [size, 0]);
    for too_many in [usage_of(&["orders"; TOPICS_MAX + 1]), search("", 0, u64::MAX)] {
        assert_eq!(secured.client("admin").call(&too_many, 0).await.error, ErrorCode::INVALID_REQUEST);
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_of_the_node_needs_describe_on_the_cluster() {
    let secured = Secured::start().await;
    secured.add("monitor", Allow, &[(Describe, Cluster, CLUSTER_NAME)]).await;
    let handlers = Handlers::new(secured.controller().clone());
    handlers.expose_node_status(|| Some(Bytes::from_static(b"status")));
    let request = DescribeStatusRequest { include_node: true, ..Default::default() };
    for (user, expected) in [("monitor", "status"), ("stranger", "")] {
        assert_eq!(connect(&handlers, "INTERNAL", user).call(&request, 0).await.node, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn records_are_counted_at_their_leader_and_an_empty_partition_stays_dormant() {
    let secured = Secured::start().await;
    let records = produce(named("orders"), batch(4));
    secured.client("admin").exchange(ApiKey::PRODUCE, 9, |body| records.encode(body, 9)).await;
    let mut request = DescribeCountsRequest::default();
    request.topics = ["orders", "missing", "payroll"].map(str::to_owned).into();
    request.partitions = [0, -1].map(|index| PartitionName { topic: "orders".to_owned(), index }).into();
    let payroll = secured.controller().image_arc().topic("payroll").unwrap().id;
    let running = || secured.controller().partitions.of_topic(payroll).0.len();
    let (running_before, mut topics, mut partitions) = (running(), Vec::new(), Vec::new());
    for node in 1..=3 {
        let response = secured.connect(node, "INTERNAL", "admin").call(&request, 0).await;
        let led = response.topics.into_iter().filter(|topic| topic.counted > 0);
        topics.extend(led.map(|topic| (topic.name, topic.offsets, topic.has_gaps)));
        partitions.extend(response.partitions.iter().map(|one| (one.log_start, one.high_watermark)));
    }
    topics.sort_unstable();
    assert_eq!(topics, [("orders".to_owned(), 4, false), ("payroll".to_owned(), 0, false)]);
    assert_eq!((partitions, running()), (vec![(0, 4)], running_before));
}

struct TwoTopics;

impl History for TwoTopics {
    fn of_node(&self) -> Bytes {
        "node".into()
    }

    fn of_topic(&self, _: TopicId) -> Bytes {
        "topic".into()
    }

    fn of_group(&self, _: &str) -> Vec<(String, Bytes)> {
        ["orders", "payroll"].map(|topic| (topic.to_owned(), Bytes::new())).into()
    }
}

#[tokio::test(start_paused = true)]
async fn the_history_of_a_group_omits_hidden_topics() {
    let secured = Secured::start().await;
    secured.add("alice", Allow, &[(Describe, Group, "billing"), (Describe, Topic, "payroll")]).await;
    let handlers = Handlers::new(secured.controller().clone());
    handlers.expose_history(Arc::new(TwoTopics));
    let mut request = DescribeHistoryRequest::default();
    (request.topic, request.group) = (Some("payroll".to_owned()), Some("billing".to_owned()));
    for (user, traffic, topics) in
        [("admin", "topic", "orders payroll"), ("alice", "topic", "payroll"), ("stranger", "", "")]
    {
        let response = connect(&handlers, "INTERNAL", user).call(&request, 0).await;
        let listed: Vec<String> = response.lags.into_iter().map(|lags| lags.topic).collect();
        assert_eq!((response.topic, listed.join(" ")), (Bytes::from(traffic), topics.to_owned()), "{user}");
    }
}
