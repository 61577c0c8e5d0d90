use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use quorate_protocol::{
    apis::ApiKey,
    bodies::text,
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::FetchResponse,
    header,
    internal::{ConnectionPurpose, HelloRequest, HelloResponse},
    topics::TopicRef,
};
use uuid::Uuid;

use crate::{
    handler::{
        fetch_session::{fetcher::Fetcher, session::FetchSession},
        find_api,
        testing::{Bench, LIMITS, Peer, batch},
    },
    ids::{BrokerEpoch, DirectoryId, LeaderEpoch, NodeId, Offset},
    metadata::image::DurabilityLevel,
    partition::replica::Acks,
    security::authorizer::Caller,
};

const VERSION: i16 = 18;

impl Peer {
    pub(super) async fn send_fetch(&mut self, request: &FetchRequest, version: i16) {
        let mut body = BytesMut::new();
        request.encode(&mut body, version);
        self.send(ApiKey::FETCH, version, 5, &body).await;
    }

    pub(super) async fn fetched(&mut self, version: i16) -> FetchResponse {
        let frame = self.receive().await.expect("an response");
        let flexible = find_api(ApiKey::FETCH).unwrap().has_flexible_response_header(version);
        let (_, _, body) = header::read_response(frame, flexible).unwrap();
        FetchResponse::decode(&body, version).unwrap()
    }

    pub(crate) async fn fetch(&mut self, request: &FetchRequest, version: i16) -> FetchResponse {
        self.send_fetch(request, version).await;
        self.fetched(version).await
    }

    pub(crate) async fn hello(&mut self, node: i32, purpose: ConnectionPurpose) -> ErrorCode {
        let hello = HelloRequest {
            cluster: Uuid::from_bytes([1; 16]),
            node: NodeId(node),
            directory: DirectoryId::default(),
            incarnation: Uuid::from_bytes([u8::try_from(node).unwrap(); 16]),
            broker_epoch: BrokerEpoch(i64::from(node) * 100),
            purpose,
        };
        let mut body = BytesMut::new();
        hello.encode(&mut body);
        self.send(ApiKey::HELLO, 0, 1, &body).await;
        let (_, _, body) = header::read_response(self.receive().await.unwrap(), true).unwrap();
        HelloResponse::decode(&body).unwrap().error
    }
}

fn from(bench: &Bench, offset: i64) -> FetchPartition {
    FetchPartition::new(bench.named(true), 0, Offset(offset), 1 << 20)
}

fn request(partitions: Vec<FetchPartition>) -> FetchRequest {
    FetchRequest { max_wait_ms: 500, min_bytes: 1, partitions, ..FetchRequest::default() }
}

/// A replicated topic whose only replica is this node: everything appended is visible.
fn alone() -> Bench {
    Bench::new(DurabilityLevel::Replicated, &[1])
}

fn records(response: &FetchResponse) -> Bytes {
    response.partitions[0].records.to_bytes().unwrap()
}

#[tokio::test]
async fn consumers_read_what_was_written_at_every_version() {
    let bench = alone();
    let written = batch(3);
    bench.replica.append_as_leader(&written, Acks::Leader).unwrap();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for version in 4..=VERSION {
        let partition = FetchPartition::new(bench.named(version >= 13), 0, Offset(1), 1 << 20);
        let response = peer.fetch(&request(vec![partition]), version).await;
        assert_eq!(response.partitions[0].error, ErrorCode::NONE, "v{version}");
        // But for base offset and epoch, byte for byte.
        assert_eq!(records(&response)[16..], written[16..], "v{version}");
        assert_eq!(response.partitions[0].high_watermark, Offset(3));
    }
    let traffic = bench.replica.traffic.counts();
    assert_eq!((traffic.produced_records, traffic.produced_bytes), (3, written.len() as u64));
    assert_eq!(traffic.fetched_bytes, traffic.produced_bytes * 15, "one fetch in each version");
}

#[tokio::test]
async fn a_consumer_waits_for_records_and_no_longer() {
    let bench = alone();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let patient = FetchRequest { max_wait_ms: 60_000, ..request(vec![from(&bench, 0)]) };
    let append = async {
        tokio::task::yield_now().await;
        bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    };
    let (response, ()) = tokio::join!(peer.fetch(&patient, VERSION), append);
    assert!(!records(&response).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_consumer_gets_an_empty_response_after_max_wait() {
    let bench = alone();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let begun = tokio::time::Instant::now();
    let response = peer.fetch(&request(vec![from(&bench, 0)]), VERSION).await;
    assert!(records(&response).is_empty());
    assert_eq!(begun.elapsed().as_millis() / 100, 5);
}

#[tokio::test]
async fn a_consumer_sees_nothing_past_the_high_watermark() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    bench.replica.append_as_leader(&batch(3), Acks::Leader).unwrap();
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    for replica in [-1, -2] {
        let requested =
            FetchRequest { max_wait_ms: 0, replica: NodeId(replica), ..request(vec![from(&bench, 0)]) };
        let response = peer.fetch(&requested, VERSION).await;
        assert_eq!(response.partitions[0].high_watermark, Offset(0));
        assert!(records(&response).is_empty());
    }
}

#[tokio::test]
async fn a_client_cannot_fetch_as_a_replica() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    bench.replica.append_as_leader(&batch(3), Acks::Leader).unwrap();
    let requested = FetchRequest { replica: NodeId(2), ..request(vec![from(&bench, 0)]) };
    // Without a hello, on either listener.
    for listener in ["PLAINTEXT", "INTERNAL"] {
        let mut peer = Peer::connect(&bench.handlers, listener);
        let response = peer.fetch(&requested, VERSION).await;
        assert_eq!(response.error, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
        assert!(records(&response).is_empty());
    }
    // With a node id that differs from that of the Hello.
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    assert_eq!(peer.hello(3, ConnectionPurpose::Replication).await, ErrorCode::NONE);
    assert_eq!(peer.fetch(&requested, VERSION).await.error, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    // For another purpose.
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    assert_eq!(peer.hello(2, ConnectionPurpose::Controller).await, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
}

#[tokio::test]
async fn a_replica_reads_to_the_end_and_moves_the_high_watermark() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    assert_eq!(peer.hello(2, ConnectionPurpose::Replication).await, ErrorCode::NONE);
    bench.replica.append_as_leader(&batch(3), Acks::Leader).unwrap();
    let mut requested =
        FetchRequest { replica: NodeId(2), session_epoch: 0, ..request(vec![from(&bench, 0)]) };
    let first = peer.fetch(&requested, VERSION).await;
    assert!(first.session_id != 0 && !records(&first).is_empty());
    assert_eq!(first.partitions[0].high_watermark, Offset(0));
    // Its next fetch acknowledges them; the response has the new high watermark long before `max_wait_ms`.
    requested =
        FetchRequest { max_wait_ms: 60_000, session_id: first.session_id, session_epoch: 1, ..requested };
    requested.partitions = vec![FetchPartition { high_watermark: Some(Offset(0)), ..from(&bench, 3) }];
    let second = peer.fetch(&requested, VERSION).await;
    assert_eq!(second.partitions[0].high_watermark, Offset(3));
    assert_eq!(bench.replica.progress().high_watermark, Offset(3));
    assert_eq!(bench.replica.traffic.counts().fetched_bytes, 0, "followers are no consumers");
}

#[tokio::test]
async fn a_dropped_high_watermark_is_sent_again() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    peer.hello(2, ConnectionPurpose::Replication).await;
    bench.replica.append_as_leader(&batch(3), Acks::Leader).unwrap();
    let stands = |offset, known| FetchPartition {
        high_watermark: Some(Offset(known)),
        log_start: Offset(0),
        ..from(&bench, offset)
    };
    let mut requested = FetchRequest { replica: NodeId(2), session_epoch: 0, ..request(vec![stands(0, 0)]) };
    let id = peer.fetch(&requested, VERSION).await.session_id;
    requested = FetchRequest { max_wait_ms: 60_000, session_id: id, session_epoch: 1, ..requested };
    requested.partitions = vec![stands(3, 0)];
    assert_eq!(peer.fetch(&requested, VERSION).await.partitions[0].high_watermark, Offset(3));
    // Its log had moved when that response arrived, so it sends the high watermark that it has.
    requested.session_epoch = 2;
    let again = peer.fetch(&requested, VERSION).await;
    assert_eq!(again.partitions.first().map(|described| described.high_watermark), Some(Offset(3)));
    // A follower with the current high watermark does not get it again.
    requested =
        FetchRequest { max_wait_ms: 0, session_epoch: 3, partitions: vec![stands(3, 3)], ..requested };
    assert_eq!(peer.fetch(&requested, VERSION).await.partitions.len(), 0);
}

#[tokio::test]
async fn a_newer_fetch_of_a_replica_completes_its_pending_fetch() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    peer.hello(2, ConnectionPurpose::Replication).await;
    let mut requested = FetchRequest {
        max_wait_ms: 0,
        replica: NodeId(2),
        session_epoch: 0,
        ..request(vec![from(&bench, 0)])
    };
    let id = peer.fetch(&requested, VERSION).await.session_id;
    requested = FetchRequest {
        max_wait_ms: 3_600_000,
        session_id: id,
        session_epoch: 1,
        partitions: Vec::new(),
        ..requested
    };
    peer.send_fetch(&requested, VERSION).await;
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
    assert!(peer.receive().now_or_never().is_none(), "an idle session waits");
    peer.send_fetch(&FetchRequest { session_epoch: 2, max_wait_ms: 0, ..requested }, VERSION).await;
    for _ in 0..2 {
        let response = peer.fetched(VERSION).await;
        assert_eq!(
            (response.error, response.session_id, response.partitions.len()),
            (ErrorCode::NONE, id, 0)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_of_an_idle_partition_stays_in_sync_as_long_as_its_session_sends_requests() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let clock = &bench.handlers.broker.runtime.clock;
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    peer.hello(2, ConnectionPurpose::Replication).await;
    let requested =
        FetchRequest { max_wait_ms: 0, replica: NodeId(2), session_epoch: 0, ..request(Vec::new()) };
    let first = FetchRequest { partitions: vec![from(&bench, 0)], ..requested.clone() };
    let session_id = peer.fetch(&first, VERSION).await.session_id;
    let requested = FetchRequest { session_id, ..requested };
    clock.sleep(Duration::from_secs(100)).await;
    peer.fetch(&FetchRequest { session_epoch: 1, ..requested.clone() }, VERSION).await;
    bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    assert!(
        bench.replica.take_alter_partition().is_none(),
        "the session covers the partition without naming it"
    );
    let position = vec![from(&bench, 1)];
    peer.fetch(&FetchRequest { session_epoch: 2, partitions: position, ..requested }, VERSION).await;
    clock.sleep(Duration::from_secs(100)).await;
    bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    let proposal = bench.replica.take_alter_partition().expect("a smaller ISR at once");
    assert_eq!(proposal.isr.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_forgets_a_partition_does_not_stay_in_sync_by_the_rest_of_its_session() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    peer.hello(2, ConnectionPurpose::Replication).await;
    bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    let other = FetchPartition { index: 1, ..from(&bench, 0) };
    let mut requested =
        FetchRequest { max_wait_ms: 0, replica: NodeId(2), session_epoch: 0, ..request(Vec::new()) };
    requested.partitions = vec![from(&bench, 1), other];
    requested.session_id = peer.fetch(&requested, VERSION).await.session_id;
    requested.partitions.clear();
    requested.forgotten = vec![(bench.named(true), 0)];
    requested.session_epoch = 1;
    peer.fetch(&requested, VERSION).await;
    requested.forgotten.clear();
    bench.handlers.broker.runtime.clock.sleep(Duration::from_secs(100)).await;
    requested.session_epoch = 2;
    assert_eq!(peer.fetch(&requested, VERSION).await.error, ErrorCode::NONE);
    bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    assert_eq!(bench.replica.take_alter_partition().map(|proposal| proposal.isr.len()), Some(1));
}

#[tokio::test]
async fn a_session_returns_only_changed_partitions() {
    let bench = alone();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let mut requested = FetchRequest { max_wait_ms: 0, session_epoch: 0, ..request(vec![from(&bench, 0)]) };
    let first = peer.fetch(&requested, VERSION).await;
    assert_eq!(first.partitions.len(), 1);
    requested =
        FetchRequest { session_id: first.session_id, session_epoch: 1, partitions: Vec::new(), ..requested };
    assert_eq!(peer.fetch(&requested, VERSION).await.partitions.len(), 0);
    bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    requested.session_epoch = 2;
    assert!(!records(&peer.fetch(&requested, VERSION).await).is_empty());
    // The wrong number, and an unknown session.
    assert_eq!(peer.fetch(&requested, VERSION).await.error, ErrorCode::INVALID_FETCH_SESSION_EPOCH);
    let by_name = FetchRequest { session_epoch: 3, ..requested.clone() };
    assert_eq!(peer.fetch(&by_name, 12).await.error, ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
    let unknown = FetchRequest { session_id: first.session_id ^ 1, ..requested.clone() };
    assert_eq!(peer.fetch(&unknown, VERSION).await.error, ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    // Without its last partition a session is over.
    let mut last = FetchRequest { session_epoch: 3, ..requested };
    last.forgotten = vec![(bench.named(true), 0)];
    assert_eq!(peer.fetch(&last, VERSION).await.session_id, 0);
}

#[tokio::test]
async fn a_session_is_removed_when_its_reader_disconnects() {
    let bench = alone();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let mut requested = FetchRequest { max_wait_ms: 0, session_epoch: 0, ..request(vec![from(&bench, 0)]) };
    let id = peer.fetch(&requested, VERSION).await.session_id;
    requested = FetchRequest {
        max_wait_ms: 3_600_000,
        session_id: id,
        session_epoch: 1,
        partitions: Vec::new(),
        ..requested
    };
    peer.send_fetch(&requested, VERSION).await;
    tokio::task::yield_now().await;
    drop(peer);
    let mut other = Peer::connect(&bench.handlers, "PLAINTEXT");
    let gone = FetchRequest { session_epoch: 2, ..requested };
    let ended = async {
        loop {
            let error = other.fetch(&gone, VERSION).await.error;
            if error == ErrorCode::FETCH_SESSION_ID_NOT_FOUND {
                break;
            }
            assert_eq!(error, ErrorCode::INVALID_FETCH_SESSION_EPOCH);
            tokio::task::yield_now().await;
        }
    };
    bench.handlers.broker.runtime.clock.timeout(Duration::from_secs(10), ended).await.unwrap();
}

#[tokio::test]
async fn a_fetch_at_another_broker_returns_the_current_leader() {
    let bench = alone();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let mut elsewhere = from(&bench, 0);
    elsewhere.index = 1;
    let mut fenced = from(&bench, 0);
    fenced.leader_epoch = LeaderEpoch(2);
    let mut early = from(&bench, 0);
    early.leader_epoch = LeaderEpoch(4);
    for (requested, error, leader) in [
        (elsewhere, ErrorCode::NOT_LEADER_OR_FOLLOWER, Some(2)),
        (fenced, ErrorCode::FENCED_LEADER_EPOCH, Some(1)),
        (early, ErrorCode::UNKNOWN_LEADER_EPOCH, None),
        (from(&bench, 5), ErrorCode::OFFSET_OUT_OF_RANGE, None),
    ] {
        let request = request(vec![requested]);
        // Older versions have no endpoints, and so no leader.
        for (version, leader) in [(15, None), (16, leader)] {
            let response = peer.fetch(&request, version).await;
            let described = &response.partitions[0];
            assert_eq!((described.error, described.leader.map(|hint| hint.leader.0)), (error, leader));
            assert_eq!(response.endpoints.first().map(|endpoint| endpoint.node.0), leader);
        }
    }
}

#[tokio::test]
async fn a_leader_without_the_listener_of_the_client_is_not_named() {
    let bench = alone();
    let image = bench.handlers.broker.image_arc();
    for (listener, is_named) in [("PLAINTEXT", true), ("EXTERNAL", false)] {
        let mut leaders = crate::handler::partitions::CurrentLeaders::new(&image, listener);
        let leader = leaders.for_error(&bench.named(true), 1, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!((leader.is_some(), !leaders.into_endpoints().is_empty()), (is_named, is_named));
    }
}

#[tokio::test]
async fn max_bytes_cuts_after_the_first_batch() {
    let bench = alone();
    for _ in 0..3 {
        bench.replica.append_as_leader(&batch(10), Acks::Leader).unwrap();
    }
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for (partition_max, max, expected) in [(1, 1 << 20, 1), (1 << 20, 1, 1), (1 << 20, 1 << 20, 3)] {
        let mut partition = from(&bench, 0);
        partition.max_bytes = partition_max;
        let requested = FetchRequest { max_bytes: max, ..request(vec![partition]) };
        let got = records(&peer.fetch(&requested, VERSION).await).len();
        assert_eq!(got, batch(10).len() * expected);
    }
}

#[tokio::test]
async fn records_in_flight_to_a_replica_are_not_sent_again() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    peer.hello(2, ConnectionPurpose::Replication).await;
    bench.replica.append_as_leader(&batch(3), Acks::Leader).unwrap();
    let mut requested = FetchRequest {
        max_wait_ms: 0,
        replica: NodeId(2),
        session_epoch: 0,
        ..request(vec![from(&bench, 0)])
    };
    let first = peer.fetch(&requested, VERSION).await;
    assert!(!records(&first).is_empty());
    // A new synced end is no request for the same records, even if there are more.
    bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    requested =
        FetchRequest { session_id: first.session_id, session_epoch: 1, in_flight: Some(1), ..requested };
    let second = peer.fetch(&requested, VERSION).await;
    assert!(second.partitions.iter().all(|partition| partition.records.is_empty()));
    // It has received the first response and has the same position: it has dropped the records.
    requested = FetchRequest { session_epoch: 2, partitions: Vec::new(), ..requested };
    assert_eq!(records(&peer.fetch(&requested, VERSION).await).len(), batch(3).len() + batch(1).len());
    requested =
        FetchRequest { session_epoch: 3, in_flight: Some(0), partitions: vec![from(&bench, 3)], ..requested };
    assert_eq!(records(&peer.fetch(&requested, VERSION).await).len(), batch(1).len());
}

#[tokio::test]
async fn a_replica_of_an_earlier_build_gets_the_next_records_once_it_has_moved_past_the_last() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    peer.hello(2, ConnectionPurpose::Replication).await;
    let mut requested =
        FetchRequest { max_wait_ms: 0, replica: NodeId(2), session_epoch: 0, ..request(vec![]) };
    // The request does not contain the number of responses in flight.
    for offset in 0..5 {
        bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
        requested.partitions = vec![from(&bench, offset)];
        let response = peer.fetch(&requested, VERSION).await;
        assert_eq!(records(&response).len(), batch(1).len(), "from offset {offset}");
        requested = FetchRequest {
            session_id: response.session_id,
            session_epoch: requested.session_epoch + 1,
            ..requested
        };
    }
}

#[tokio::test]
async fn a_partition_that_leaves_a_session_and_returns_takes_up_no_more_memory() {
    let bench = alone();
    let mut session = FetchSession::new(false);
    session.set_caller(Caller::unrestricted());
    for _ in 0..100 {
        session.begin(0, crate::runtime::Moment::default());
        session.update(from(&bench, 0), true);
        session.read_due_partitions(&bench.handlers.broker, Fetcher::Consumer, 1 << 20);
        assert_eq!(bench.replica.fetch_watch_count(false), 1);
        session.take_response(Fetcher::Consumer);
        session.forget(&bench.named(true), 0);
    }
}

#[tokio::test]
async fn a_replica_that_is_behind_the_log_receives_the_log_start_offset() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    bench.replica.append_as_leader(&batch(3), Acks::Leader).unwrap();
    bench.replica.with_log(|log, _| log.delete_before(Offset(3)).unwrap());
    let mut peer = Peer::connect(&bench.handlers, "INTERNAL");
    peer.hello(2, ConnectionPurpose::Replication).await;
    let requested = FetchRequest { replica: NodeId(2), session_epoch: 0, ..request(vec![from(&bench, 0)]) };
    let response = peer.fetch(&requested, VERSION).await;
    assert_eq!(response.partitions[0].error, ErrorCode::OFFSET_OUT_OF_RANGE);
    assert_eq!(response.partitions[0].log_start, Offset(3));
}

#[tokio::test]
async fn sessions_are_limited_and_replicas_have_priority_over_consumers() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let requested = FetchRequest { max_wait_ms: 0, session_epoch: 0, ..request(vec![from(&bench, 0)]) };
    for _ in 0..LIMITS.fetch_sessions {
        assert_ne!(peer.fetch(&requested, VERSION).await.session_id, 0);
    }
    assert_eq!(peer.fetch(&requested, VERSION).await.session_id, 0, "the reader does without");
    let mut follower = Peer::connect(&bench.handlers, "INTERNAL");
    follower.hello(2, ConnectionPurpose::Replication).await;
    let requested = FetchRequest { replica: NodeId(2), ..requested };
    assert_ne!(follower.fetch(&requested, VERSION).await.session_id, 0);
}

#[tokio::test]
async fn a_fetch_does_not_wait_for_more_than_its_response_can_hold() {
    let bench = Bench::with_partitions(DurabilityLevel::Replicated, &[1], 2);
    for replica in &bench.replicas {
        for _ in 0..2 {
            replica.append_as_leader(&batch(10), Acks::Leader).unwrap();
        }
    }
    let size = i32::try_from(batch(10).len()).unwrap();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let wanted = |index, max_bytes| FetchPartition { index, max_bytes, ..from(&bench, 0) };
    for (partitions, max_bytes) in [
        (vec![wanted(0, 1 << 20)], 2 * size),
        // A batch of the second partition does not fit.
        (vec![wanted(0, 1 << 20), wanted(1, 1 << 20)], 2 * size + 1),
        (vec![wanted(0, size)], 1 << 20),
        (vec![wanted(0, 1)], 1 << 20),
    ] {
        let requested =
            FetchRequest { max_wait_ms: 3_600_000, min_bytes: i32::MAX, max_bytes, ..request(partitions) };
        assert!(!records(&peer.fetch(&requested, VERSION).await).is_empty());
    }
}

#[tokio::test]
async fn aborted_transactions_are_null_where_kafka_has_null() {
    let bench = alone();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let unknown = FetchPartition { index: 77, ..from(&bench, 0) };
    for (partition, isolation, expected) in [
        (from(&bench, 0), 0, None),
        (from(&bench, 0), 1, Some(0)),
        (from(&bench, 5), 1, None),
        (unknown.clone(), 0, Some(0)),
        (unknown, 1, Some(0)),
    ] {
        let requested = FetchRequest { isolation, max_wait_ms: 0, ..request(vec![partition]) };
        let response = peer.fetch(&requested, VERSION).await;
        assert_eq!(response.partitions[0].aborted.as_ref().map(Vec::len), expected);
    }
}

#[tokio::test]
async fn a_name_that_no_topic_can_have_is_not_cached_and_counts_for_the_limit_of_a_request() {
    let bench = alone();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let opening = |name_length, count| {
        let topic = TopicRef::Name(text("x".repeat(name_length)));
        let partitions = (0..count).map(|index| FetchPartition::new(topic.clone(), index, Offset(0), 1));
        FetchRequest { session_epoch: 0, ..request(partitions.collect()) }
    };
    let session_id = peer.fetch(&opening(249, 1), 11).await.session_id;
    assert_ne!(session_id, 0);
    let added = peer.fetch(&FetchRequest { session_id, session_epoch: 1, ..opening(250, 1) }, 11).await;
    assert_eq!(added.error, ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    let response = peer.fetch(&opening(250, 1), 11).await;
    assert_eq!(response.partitions[0].error, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(bench.handlers.sessions.size(), (0, 0));
    peer.send_fetch(&opening(30_000, 1000), 11).await;
    assert!(peer.receive().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_session_is_closed() {
    let bench = alone();
    let fetch = FetchRequest { max_wait_ms: 0, ..request(vec![from(&bench, 0)]) };
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    peer.fetch(&FetchRequest { session_epoch: 0, ..fetch.clone() }, VERSION).await;
    assert_eq!(bench.handlers.sessions.size(), (1, 1));
    bench.handlers.broker.runtime.clock.sleep(Duration::from_mins(5)).await;
    Peer::connect(&bench.handlers, "PLAINTEXT").fetch(&fetch, VERSION).await;
    assert_eq!(bench.handlers.sessions.size(), (0, 0));
}

#[tokio::test]
async fn forgotten_partitions_count_for_the_memory_of_the_sessions() {
    let bench = alone();
    let send = |mut requested| {
        let session = bench.handlers.sessions.open(
            &mut requested,
            Fetcher::Consumer,
            None,
            VERSION,
            &bench.handlers.broker.runtime.rng,
        );
        session.unwrap().release()
    };
    let open_and_shrink = |_: &usize| {
        let partitions = (0..90_000).map(|index| FetchPartition { index, ..from(&bench, 0) }).collect();
        let session_id = send(FetchRequest { session_epoch: 0, ..request(partitions) });
        let forgotten = (1..90_000).map(|index| (bench.named(true), index)).collect();
        session_id != 0
            && send(FetchRequest { session_id, session_epoch: 1, forgotten, ..request(Vec::new()) }) != 0
    };
    assert_eq!((0..6).take_while(open_and_shrink).count(), 5);
}
