//! Well-formed Produce and Fetch requests with invalid content.

use std::time::Duration;

use bytes::BytesMut;
use quorate_consensus::ids::{Offset, TopicId};
use quorate_core::{
    handler::find_api,
    protocol::{
        apis::ApiKey,
        bodies::{self, CreateTopicsRequest, create_topics_request::CreatableTopic, topic_name},
        builder::BatchBuilder,
        compression::Codec,
        errors::ErrorCode,
        fetch::{FetchPartition, FetchRequest},
        fetch_response::FetchResponse,
        header,
        produce::{ProducePartition, ProduceRequest, ProduceResponse},
        topics::TopicRef,
    },
};
use uuid::Uuid;

use super::node::{LIMITS, Node, exchange, request};

/// The first versions with topic ids.
const PRODUCE_VERSION: i16 = 13;
pub(crate) const FETCH_VERSION: i16 = 13;

/// Sends a request and returns the response body.
async fn send_request(node: &Node, key: ApiKey, version: i16, body: &[u8]) -> bytes::Bytes {
    let api = find_api(key).unwrap();
    let response = exchange(node, api, &request(node, api, version, body)).await.unwrap();
    let (_, _, body) = header::read_response(response, api.has_flexible_response_header(version)).unwrap();
    body
}

pub(crate) async fn create_topic(node: &Node, name: &str, partitions: i32) -> TopicId {
    const VERSION: i16 = 7;
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let mut body = BytesMut::new();
    bodies::encode(&mut body, &request, ApiKey::CREATE_TOPICS, VERSION).unwrap();
    let response = send_request(node, ApiKey::CREATE_TOPICS, VERSION, &body).await;
    let response = bodies::decode_response::<CreateTopicsRequest>(response, VERSION).unwrap();
    assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
    let topic = TopicId(response.topics[0].topic_id);
    // The replicas are created shortly after the response.
    while fetch(node, topic, 0..partitions)
        .await
        .partitions
        .iter()
        .any(|partition| !partition.error.is_none())
    {
        node.started.broker().runtime.clock.sleep(Duration::from_millis(10)).await;
    }
    topic
}

/// Appends a batch of `bytes` to each of `partitions`, in one request.
pub(crate) async fn produce(node: &Node, topic: TopicId, partitions: &[i32], bytes: usize) -> Vec<ErrorCode> {
    let value = vec![b'x'; bytes];
    let batch = BatchBuilder::new(Codec::None.into()).simple(1, None, Some(&value)).build().unwrap();
    let partition = |index: &i32| ProducePartition {
        topic: TopicRef::Id(topic),
        index: *index,
        records: Some(batch.clone().into()),
    };
    let partitions = partitions.iter().map(partition).collect();
    let request = ProduceRequest { acks: 1, timeout_ms: 10_000, partitions, ..ProduceRequest::default() };
    let mut body = BytesMut::new();
    request.encode(&mut body, PRODUCE_VERSION);
    let response = send_request(node, ApiKey::PRODUCE, PRODUCE_VERSION, &body).await;
    let response = ProduceResponse::decode(&response, PRODUCE_VERSION).unwrap();
    response.partitions.iter().map(|partition| partition.error).collect()
}

/// Fetches with the maximum limits.
async fn fetch(node: &Node, topic: TopicId, partitions: impl Iterator<Item = i32>) -> FetchResponse {
    let partition = |index| FetchPartition::new(TopicRef::Id(topic), index, Offset(0), i32::MAX);
    let request = FetchRequest { partitions: partitions.map(partition).collect(), ..FetchRequest::default() };
    let mut body = BytesMut::new();
    request.encode(&mut body, FETCH_VERSION);
    let response = send_request(node, ApiKey::FETCH, FETCH_VERSION, &body).await;
    FetchResponse::decode(&response, FETCH_VERSION).unwrap()
}

pub(crate) async fn unknown_topics(node: &Node) {
    let unknown = TopicId(Uuid::nil());
    assert_eq!(produce(node, unknown, &[0], 10).await, [ErrorCode::UNKNOWN_TOPIC_ID]);
    assert_eq!(fetch(node, unknown, [0].into_iter()).await.partitions[0].error, ErrorCode::UNKNOWN_TOPIC_ID);
}

pub(crate) async fn duplicate_partitions(node: &Node) {
    let topic = create_topic(node, "twice", 2).await;
    assert_eq!(produce(node, topic, &[0, 1, 0], 10).await, [ErrorCode::INVALID_REQUEST; 3]);
    assert_eq!(produce(node, topic, &[0, 1], 10).await, [ErrorCode::NONE; 2]);
    let response = fetch(node, topic, [0, 1, 0, 0].into_iter()).await;
    let high_watermarks: Vec<_> =
        response.partitions.iter().map(|partition| (partition.index, partition.high_watermark.0)).collect();
    assert_eq!(
        high_watermarks,
        [(0, 1), (1, 1)],
        "each partition is returned once, and the first request appended nothing"
    );
}

pub(crate) async fn fetches_with_maximum_limits(node: &Node) {
    const BATCH: usize = 100_000;
    const PARTITIONS: i32 = 10_000;
    let topic = create_topic(node, "wide", 8).await;
    for _ in 0..3 {
        assert_eq!(produce(node, topic, &[0, 1, 2, 3, 4, 5, 6, 7], BATCH).await, [ErrorCode::NONE; 8]);
    }
    let response = fetch(node, topic, 0..PARTITIONS).await;
    assert_eq!(response.partitions.len(), usize::try_from(PARTITIONS).unwrap());
    let bytes: usize = response.partitions.iter().map(|partition| partition.records.len()).sum();
    assert!((BATCH..=LIMITS.fetch_bytes).contains(&bytes), "{bytes} bytes of records");
}
