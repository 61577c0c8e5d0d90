use std::{sync::Arc, time::Duration};

use bytes::BytesMut;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{ApiVersionsRequest, MetadataRequest},
    client::Client,
    fetch::{FetchPartition, FetchRequest},
    internal::{ConnectionPurpose, HelloRequest},
    produce::{ProducePartition, ProduceRequest},
};
use uuid::Uuid;

use crate::{
    handler::testing::{Bench, Peer, batch, framed},
    ids::{BrokerEpoch, DirectoryId, NodeId, Offset},
    metadata::{
        Image,
        image::DurabilityLevel,
        security::{EntityName, QuotaEntity},
    },
    partition::replica::Acks,
    runtime::{Clock, Connection},
    security::quota::{self, QuotaKey},
};

const TIMEOUT: Duration = Duration::from_secs(100);

fn alone() -> Bench {
    Bench::new(DurabilityLevel::Replicated, &[1])
}

fn clock(bench: &Bench) -> &Clock {
    &bench.handlers.broker.runtime.clock
}

/// Sets a quota of the client id "test".
fn set_quota(bench: &Bench, key: QuotaKey, limit: f64) {
    let mut image = Image::clone(&bench.handlers.broker.image());
    let security = Arc::make_mut(&mut image.security);
    let entity = QuotaEntity { client_id: Some(EntityName::Named("test".into())), ..QuotaEntity::default() };
    security.quotas.entry(entity).or_default().set(key, Some(limit));
    security.version.0 += 1;
    bench.handlers.broker.publish(Arc::new(image));
}

/// Exceeds the quota of request time by 700 ms. Requests take no time on the simulated clock.
fn exceed_request_time(bench: &Bench) {
    set_quota(bench, QuotaKey::RequestPercentage, 10.0);
    let quota = bench.handlers.broker.quota(QuotaKey::RequestPercentage, &quota::Client::new("any", "test"));
    quota.unwrap().record(107.0, clock(bench).now());
}

fn connect(bench: &Bench, client_id: &str) -> Client {
    let connection = Connection::Memory(Peer::connect(&bench.handlers, "INTERNAL").0);
    Client::over(connection, &bench.handlers.broker.runtime.tasks, clock(bench).clone(), ("node", client_id))
}

/// Returns a request and its body, and sets a quota that is used up after two and a half of them.
fn limited_produce(bench: &Bench, acks: i16) -> (ProduceRequest, BytesMut) {
    let partition = ProducePartition { topic: bench.named(true), index: 0, records: Some(batch(1)) };
    let partitions = [partition].into_iter().collect();
    let request = ProduceRequest { acks, timeout_ms: 60_000, partitions, ..ProduceRequest::default() };
    let mut body = BytesMut::new();
    request.encode(&mut body, 13);
    set_quota(bench, QuotaKey::ProducerByteRate, framed(ApiKey::PRODUCE, 13, 0, &body).len() as f64 / 4.0);
    (request, body)
}

async fn time_of_next_request(bench: &Bench, client: &Client) -> Duration {
    let sent = clock(bench).now();
    client.call(&MetadataRequest::default(), TIMEOUT).await.unwrap();
    clock(bench).now().since(sent)
}

#[tokio::test(start_paused = true)]
async fn a_producer_above_its_quota_gets_its_response_at_once_and_is_muted() {
    let bench = alone();
    let ((request, _), start) = (limited_produce(&bench, 1), clock(&bench).now());
    let [first, second, other] = ["test", "test", "else"].map(|id| connect(&bench, id));
    for (client, expected) in [(&first, 0), (&second, 0), (&first, 2000), (&other, 0)] {
        assert_eq!(client.produce(&request, TIMEOUT).await.unwrap().throttle_ms, expected);
    }
    assert_eq!((clock(&bench).now(), bench.replica.progress().log_end), (start, Offset(4)));
    assert_eq!(time_of_next_request(&bench, &second).await, Duration::ZERO);
    assert_eq!(time_of_next_request(&bench, &first).await, Duration::from_secs(2));
    let throttled = bench.handlers.broker.quotas.throttled().filter(|(_, total)| !total.is_zero());
    assert_eq!(throttled.collect::<Vec<_>>(), [(QuotaKey::ProducerByteRate, Duration::from_secs(2))]);
    set_quota(&bench, QuotaKey::ProducerByteRate, 1e6);
    assert_eq!(first.produce(&request, TIMEOUT).await.unwrap().throttle_ms, 0);
}

#[tokio::test(start_paused = true)]
async fn pipelined_requests_wait_although_no_response_is_sent() {
    // The follower never acknowledges.
    for acks in [0, -1] {
        let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
        let ((_, body), mut peer) =
            (limited_produce(&bench, acks), Peer::connect(&bench.handlers, "PLAINTEXT"));
        for _ in 0..6 {
            peer.send(ApiKey::PRODUCE, 13, 0, &body).await;
        }
        drop(peer);
        for (seconds, appended) in [(1, 3), (2, 4), (30, 6)] {
            clock(&bench).sleep(Duration::from_secs(seconds)).await;
            assert_eq!(bench.replica.progress().log_end, Offset(appended), "acks={acks}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_throttled_fetch_is_empty_and_its_session_loses_no_records() {
    let (bench, bytes) = (alone(), batch(1).len());
    for _ in 0..4 {
        bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    }
    set_quota(&bench, QuotaKey::ConsumerByteRate, bytes as f64 / 4.0);
    let fetch = async |client: &Client, (session_id, session_epoch), offset: Option<i64>| {
        let partition =
            offset.map(|offset| FetchPartition::new(bench.named(true), 0, Offset(offset), 1 << 20));
        let partitions = partition.into_iter().collect();
        let request = FetchRequest { session_id, session_epoch, partitions, ..FetchRequest::default() };
        let response = client.fetch(&request, TIMEOUT).await.unwrap();
        let batches = response.partitions.first().map(|partition| partition.records.len() / bytes);
        (response.session_id, batches, response.throttle_ms / 1000)
    };
    let client = connect(&bench, "test");
    let (session, batches, throttle) = fetch(&client, (0, 0), Some(0)).await;
    assert_eq!((batches, throttle), (Some(2), 0), "a response is cut to the burst of 2.5 batches");
    assert_eq!(fetch(&client, (session, 1), Some(2)).await, (session, None, 8));
    assert_eq!(fetch(&connect(&bench, "test"), (0, 0), Some(2)).await, (0, None, 8));
    assert_eq!(bench.handlers.metrics().fetch_sessions, 1);
    assert_eq!(time_of_next_request(&bench, &client).await, Duration::from_secs(8));
    clock(&bench).sleep(Duration::from_secs(3)).await;
    assert_eq!(fetch(&client, (session, 2), None).await, (session, Some(2), 0));
}

#[tokio::test(start_paused = true)]
async fn request_time_throttles_any_api_and_mutes_versions_without_the_field() {
    let bench = alone();
    exceed_request_time(&bench);
    let response = connect(&bench, "test").call(&MetadataRequest::default(), TIMEOUT).await.unwrap();
    assert_eq!(response.throttle_time_ms, 700);
    let (mut peer, start) = (Peer::connect(&bench.handlers, "PLAINTEXT"), clock(&bench).now());
    for _ in 0..2 {
        peer.call(&ApiVersionsRequest::default(), 0).await;
    }
    assert_eq!(clock(&bench).now().since(start), Duration::from_millis(700));
}

#[tokio::test]
async fn the_time_of_a_request_is_counted() {
    let bench = alone();
    set_quota(&bench, QuotaKey::RequestPercentage, 1e-9);
    let response = connect(&bench, "test").call(&MetadataRequest::default(), TIMEOUT).await.unwrap();
    assert_eq!(response.throttle_time_ms, 1000);
}

#[tokio::test(start_paused = true)]
async fn waiting_for_records_is_free() {
    let bench = alone();
    set_quota(&bench, QuotaKey::RequestPercentage, 1e-9);
    let partitions = vec![FetchPartition::new(bench.named(true), 0, Offset(0), 1 << 20)];
    let request = FetchRequest { max_wait_ms: 5000, min_bytes: 1, partitions, ..FetchRequest::default() };
    assert_eq!(connect(&bench, "test").fetch(&request, TIMEOUT).await.unwrap().throttle_ms, 0);
}

#[tokio::test(start_paused = true)]
async fn nodes_are_exempt() {
    let bench = alone();
    exceed_request_time(&bench);
    let hello = HelloRequest {
        cluster: Uuid::nil(),
        node: NodeId(2),
        directory: DirectoryId::default(),
        incarnation: Uuid::from_bytes([2; 16]),
        broker_epoch: BrokerEpoch(200),
        purpose: ConnectionPurpose::Replication,
    };
    let node = connect(&bench, "test");
    node.hello(&hello, TIMEOUT).await.unwrap();
    for _ in 0..2 {
        assert_eq!(time_of_next_request(&bench, &node).await, Duration::ZERO);
    }
}
