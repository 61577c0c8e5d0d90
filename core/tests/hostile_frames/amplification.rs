//! Short, well-formed requests that would need much memory if each of their elements were served by itself.

use bytes::{Bytes, BytesMut};
use quorate_core::{
    handler::find_api,
    metadata::configs::resource_type::{BROKER, GROUP},
    protocol::{
        apis::ApiKey,
        bodies::{describe_configs_request::DescribeConfigsResource, *},
        errors::ErrorCode,
        header,
        offset_commit::{OffsetCommitPartition, OffsetCommitRequest, OffsetCommitResponse},
        topics::TopicRef,
    },
};

use super::{
    ALLOCATIONS,
    corpus::encoded,
    node::{Node, Peer, framed},
    records::create_topic,
};

pub(crate) const ELEMENTS: usize = 20_000;
const MEMORY_MAX: usize = 64 << 20;

pub(crate) async fn repeated_resources(node: &Node) {
    create_topic(node, "repeated", 20).await;
    let topic = metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name("repeated")));
    let request = MetadataRequest::default().with_topics(Some(vec![topic; ELEMENTS]));
    assert_eq!(call(node, &request).await.topics.len(), 1);

    let broker = DescribeConfigsResource::default().with_resource_type(BROKER).with_resource_name(text("1"));
    let request = DescribeConfigsRequest::default().with_resources(vec![broker; ELEMENTS]);
    assert_eq!(call(node, &request).await.results.len(), 1);

    let groups = vec![GroupId(text("joins")); ELEMENTS];
    assert_eq!(
        call(node, &DescribeGroupsRequest::default().with_groups(groups.clone())).await.groups.len(),
        1
    );
    assert_eq!(
        call(node, &ConsumerGroupDescribeRequest::default().with_group_ids(groups)).await.groups.len(),
        1
    );
}

pub(crate) async fn resources_that_do_not_exist(node: &Node) {
    let group = DescribeConfigsResource::default().with_resource_type(GROUP);
    let request =
        DescribeConfigsRequest::default().with_include_synonyms(true).with_include_documentation(true);
    for (count, error) in [(2000, ErrorCode::NONE), (ELEMENTS, ErrorCode::INVALID_REQUEST)] {
        let groups = (0..count).map(|name| group.clone().with_resource_name(text(name.to_string())));
        let response = call(node, &request.clone().with_resources(groups.collect())).await;
        assert_eq!(response.results[0].error_code, error.0);
    }

    // The response of the controller has more elements than a request may have.
    let topic =
        create_topics_request::CreatableTopic::default().with_num_partitions(1).with_replication_factor(1);
    let topics = (0..3000).map(|name| topic.clone().with_name(topic_name(name.to_string())));
    let request = CreateTopicsRequest::default().with_topics(topics.collect()).with_validate_only(true);
    assert!(call(node, &request).await.topics.iter().all(|topic| topic.error_code == 0));
}

pub(crate) async fn a_long_name_with_many_partitions(node: &Node) {
    const COMMIT_VERSION: i16 = 7;
    let name = text("x".repeat(30_000));
    let topic = elect_leaders_request::TopicPartitions::default()
        .with_topic(name.clone().into())
        .with_partitions(vec![0; ELEMENTS]);
    let response = call(node, &ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]))).await;
    assert_eq!(response.replica_election_results[0].partition_result.len(), ELEMENTS);

    let partition = OffsetCommitPartition { index: 0, offset: 0, leader_epoch: -1, metadata: None };
    let commit = OffsetCommitRequest {
        group: name,
        generation: -1,
        member: StrBytes::default(),
        instance: None,
        retention_ms: -1,
        topics: vec![(TopicRef::Name(text("repeated")), vec![partition; ELEMENTS])],
    };
    let mut body = BytesMut::new();
    commit.encode(&mut body, COMMIT_VERSION);
    let response = send(&mut node.connect("PLAINTEXT"), ApiKey::OFFSET_COMMIT, COMMIT_VERSION, &body).await;
    let response = OffsetCommitResponse::decode(&response, COMMIT_VERSION).unwrap();
    assert_eq!(response.topics[0].1[0], (0, ErrorCode::INVALID_COMMIT_OFFSET_SIZE));
}

pub(crate) async fn call<R: RequestBody>(node: &Node, request: &R) -> R::Response {
    call_on(&mut node.connect("PLAINTEXT"), request).await
}

pub(crate) async fn call_on<R: RequestBody>(peer: &mut Peer, request: &R) -> R::Response {
    let version = R::VERSIONS.max;
    let response = send(peer, ApiKey(R::KEY), version, &encoded(request, version)).await;
    decode_response::<R>(response, version).unwrap()
}

async fn send(peer: &mut Peer, key: ApiKey, version: i16, body: &[u8]) -> Bytes {
    let before = ALLOCATIONS.current_usage();
    ALLOCATIONS.reset_peak_usage();
    peer.send(&framed(key, version, 1, body)).await;
    let response = peer.receive().await.unwrap();
    let cost = ALLOCATIONS.peak_usage().saturating_sub(before);
    assert!(cost <= MEMORY_MAX, "{key} used {cost} bytes of memory");
    header::read_response(response, find_api(key).unwrap().has_flexible_response_header(version)).unwrap().2
}
