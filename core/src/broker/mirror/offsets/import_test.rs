//! Imports between two simulated clusters.

use quorate_protocol::bodies::{
    CreateTopicsRequest, DeleteTopicsRequest, delete_topics_request::DeleteTopicState, topic_name,
};

use super::*;
use crate::{
    broker::{
        Broker,
        cluster_test::{SimulatedCluster, client_identity},
        controller::requester::Requester,
        internal_topics,
        mirror::mirror_test::Pair,
    },
    coordinator::group::{
        offsets::OffsetAndMetadata,
        partition_of_group,
        request::{CommitOffsets, FetchOffsets, MemberIdentity, OffsetCommit},
    },
    metadata::{internal_topics::CONSUMER_OFFSETS, mirror::MirrorState},
};

/// Partition 0 of `orders` has one record. Only the source has `__consumer_offsets`.
pub(super) async fn start() -> Pair {
    let pair = Pair::start(0).await;
    let (broker, clock) = (pair.source.broker(1), &pair.source.clock);
    let request =
        CreateTopicsRequest::default().with_topics(vec![internal_topics::creation(broker, CONSUMER_OFFSETS)]);
    broker.forward_for(&request, &Requester::node(), clock.now().plus(REQUEST_WAIT_MAX)).await.unwrap();
    clock.sleep(IMPORT_INTERVAL).await;
    pair
}

pub(super) fn coordinator<'a>(cluster: &'a SimulatedCluster, group: &str) -> &'a Broker {
    let image = cluster.broker(1).image_arc();
    cluster.broker(image.partition(partition_of_group(&image, group).unwrap()).unwrap().leader.0)
}

pub(super) async fn commit(cluster: &SimulatedCluster, group: &str, offset: i64, metadata: &str) {
    let broker = coordinator(cluster, group);
    let (metadata, commit_time_ms) = (metadata.into(), cluster.clock.wall_ms());
    let value = OffsetAndMetadata { offset, leader_epoch: 0, metadata, commit_time_ms, expire_time_ms: None };
    let topic_id = broker.image().names["orders"];
    let request = CommitOffsets {
        group: group.into(),
        identity: MemberIdentity { member: "".into(), instance: None },
        generation: -1,
        supports_group_id_not_found: true,
        offsets: vec![OffsetCommit { topic: "orders".into(), topic_id, partition: 0, value }],
    };
    assert!(broker.call_group(group, request).await.unwrap()[0].is_none());
}

/// Returns `offset@epoch metadata`.
async fn stored(pair: &Pair, group: &str) -> String {
    let request = FetchOffsets { group: group.into(), member: None, topics: None, require_stable: false };
    let topics = coordinator(&pair.target, group).call_group(group, request).await.unwrap();
    let stored = topics[0].partitions[0].1.as_ref().unwrap();
    format!("{}@{} {}", stored.offset, stored.leader_epoch, stored.metadata)
}

/// Imports on all brokers, and returns the merged report.
pub(super) async fn import_now(pair: &Pair) -> GroupsReport {
    let mut reports = Vec::new();
    for node in 1..=3 {
        let mut report = pair.target.broker(node).describe_mirrors("source", true).await.unwrap();
        reports.push(report.mirrors.remove(0).groups);
    }
    assert!(!GroupsReport::miss_groups(&Vec::from_iter(&reports)));
    let mut merged = GroupsReport::default();
    for report in reports {
        merged.count += report.count;
        merged.moved.extend(report.moved);
        merged.error = merged.error.or(report.error);
    }
    merged
}

#[tokio::test(start_paused = true)]
async fn commits_arrive_within_two_seconds_and_never_pass_the_copy() {
    let pair = start().await;
    commit(&pair.source, "a", 1, "m").await;
    commit(&pair.source, "ahead", 2, "m").await;
    pair.target.clock.sleep(2 * IMPORT_INTERVAL).await;
    assert_eq!([stored(&pair, "a").await, stored(&pair, "ahead").await], ["1@0 m", "1@-1 "]);
    pair.source.write("second").await;
    commit(&pair.target, "a", 0, "local").await;
    pair.target.clock.sleep(2 * IMPORT_INTERVAL).await;
    assert_eq!([stored(&pair, "a").await, stored(&pair, "ahead").await], ["0@0 local", "2@0 m"]);
    commit(&pair.source, "last", 2, "m").await;
    let report = import_now(&pair).await;
    assert_eq!((report.error, report.count, report.moved), (None, 3, vec!["a".to_owned()]));
    assert_eq!(stored(&pair, "last").await, "2@0 m");
}

#[tokio::test(start_paused = true)]
async fn an_import_reports_another_topic_with_the_name_and_an_unreachable_broker() {
    let pair = start().await;
    // No fetch finds the new topic.
    pair.set_state(MirrorState::Stopped, Vec::new()).await;
    commit(&pair.source, "a", 1, "old").await;
    assert_eq!(import_now(&pair).await.error, None);
    let request = DeleteTopicsRequest::default()
        .with_topics(vec![DeleteTopicState::default().with_name(Some(topic_name("orders")))]);
    let deadline = pair.source.clock.now().plus(REQUEST_WAIT_MAX);
    pair.source.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
    pair.source.create(1, "orders").await.unwrap();
    pair.source.clock.sleep(IMPORT_INTERVAL).await;
    commit(&pair.source, "a", 0, "new").await;
    assert!(import_now(&pair).await.error.unwrap().contains("orders-0"));
    assert_eq!(stored(&pair, "a").await, "1@0 old");
    pair.source.network.cut("target", "node3");
    pair.source.clock.sleep(REQUEST_WAIT_MAX).await;
    assert!(import_now(&pair).await.error.unwrap().contains("node3"));
}
