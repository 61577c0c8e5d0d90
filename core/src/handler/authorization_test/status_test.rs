//! The parts of DescribeStatus, and their permissions.

use bytes::Bytes;
use quorate_protocol::{
    apis::ApiKey,
    errors::ErrorCode,
    status::{DescribeStatusRequest, PartitionName, TOPICS_MAX, TopicSearch},
};

use super::testing::{AUDITED, Secured, connect, named, produce};
use crate::{
    handler::{Handlers, testing::batch},
    metadata::security::{
        CLUSTER_NAME,
        Operation::Describe,
        PermissionType::Allow,
        ResourceType::{Cluster, Topic},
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
