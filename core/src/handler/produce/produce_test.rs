use std::time::Duration;

use bytes::Bytes;
use bytes::BytesMut;
use futures_util::FutureExt as _;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{ListOffsetsRequest, list_offsets_request::*, topic_name},
    builder::BatchBuilder,
    compression::Codec,
    header,
};
use smallvec::SmallVec;
use tokio::io::AsyncWriteExt as _;

use super::*;
use crate::{
    handler::{
        find_api,
        testing::{Bench, LIMITS, Peer, batch, framed},
    },
    ids::Offset,
    metadata::{image::DurabilityLevel, mirror::MirrorState},
};

const VERSION: i16 = 13;

fn request(bench: &Bench, version: i16, index: i32, records: Bytes) -> ProduceRequest {
    let topic = bench.named(version >= 13);
    ProduceRequest {
        acks: 1,
        timeout_ms: 1_000,
        partitions: SmallVec::from_iter([ProducePartition { topic, index, records: Some(records) }]),
        ..ProduceRequest::default()
    }
}

impl Peer {
    async fn send_produce(&mut self, request: &ProduceRequest, version: i16) {
        let mut body = BytesMut::new();
        request.encode(&mut body, version);
        self.send(ApiKey::PRODUCE, version, 5, &body).await;
    }

    async fn produced(&mut self, version: i16) -> ProduceResponse {
        let frame = self.receive().await.expect("an response");
        let flexible = find_api(ApiKey::PRODUCE).unwrap().has_flexible_response_header(version);
        let (_, _, body) = header::read_response(frame, flexible).unwrap();
        ProduceResponse::decode(&body, version).unwrap()
    }

    async fn produce(&mut self, request: &ProduceRequest, version: i16) -> ProduceResponse {
        self.send_produce(request, version).await;
        self.produced(version).await
    }
}

#[tokio::test]
async fn batches_are_appended_at_every_version() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for version in 3..=VERSION {
        let response = peer.produce(&request(&bench, version, 0, batch(2)), version).await;
        let described = &response.partitions[0];
        assert_eq!((described.error, described.base_offset.0), (ErrorCode::NONE, i64::from(version - 3) * 2));
    }
}

#[tokio::test]
async fn a_topic_that_a_mirror_makes_read_only_refuses_batches_with_the_reason() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for (state, error, reason) in [
        (MirrorState::Stopped, ErrorCode::POLICY_VIOLATION, "`quorate mirror promote old`"),
        (MirrorState::Returned, ErrorCode::POLICY_VIOLATION, "returned to its source 'old'"),
        (MirrorState::Returning, ErrorCode::NONE, ""),
    ] {
        bench.set_mirror_state(state);
        let response = peer.produce(&request(&bench, VERSION, 0, batch(1)), VERSION).await;
        assert_eq!(response.partitions[0].error, error);
        assert!(response.partitions[0].message.as_deref().unwrap_or_default().contains(reason));
    }
    assert_eq!(bench.replica.progress().log_end, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_synced_topic_responds_after_the_sync_and_not_before() {
    let bench = Bench::new(DurabilityLevel::Synced, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    peer.send_produce(&request(&bench, VERSION, 0, batch(1)), VERSION).await;
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
    assert!(peer.receive().now_or_never().is_none());
    bench.sync().await;
    assert_eq!(peer.produced(VERSION).await.partitions[0].error, ErrorCode::NONE);
}

#[tokio::test(start_paused = true)]
async fn acks_all_waits_for_the_followers_until_the_timeout() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let requested = ProduceRequest { acks: -1, ..request(&bench, VERSION, 0, batch(1)) };
    let response = peer.produce(&requested, VERSION).await;
    assert_eq!(response.partitions[0].error, ErrorCode::REQUEST_TIMED_OUT);
    assert_eq!(bench.replica.progress().log_end, Offset(1), "the batch is still appended");
}

#[tokio::test(start_paused = true)]
async fn several_waiting_requests_get_responses_in_order() {
    let bench = Bench::new(DurabilityLevel::Synced, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for _ in 0..3 {
        peer.send_produce(&request(&bench, VERSION, 0, batch(1)), VERSION).await;
    }
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
    assert_eq!(bench.replica.progress().log_end, Offset(3), "all were begun");
    bench.sync().await;
    for offset in 0..3 {
        assert_eq!(peer.produced(VERSION).await.partitions[0].base_offset, Offset(offset));
    }
}

#[tokio::test]
async fn acks_0_has_no_response_and_an_error_ends_the_connection() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let silent = ProduceRequest { acks: 0, ..request(&bench, VERSION, 0, batch(1)) };
    peer.send_produce(&silent, VERSION).await;
    // The next response belongs to the next request.
    let response = peer.produce(&request(&bench, VERSION, 0, batch(1)), VERSION).await;
    assert_eq!(response.partitions[0].base_offset, Offset(1));
    let failing = ProduceRequest { acks: 0, ..request(&bench, VERSION, 1, batch(1)) };
    peer.send_produce(&failing, VERSION).await;
    assert_eq!(peer.receive().await, None);
}

#[tokio::test]
async fn a_producer_with_acks_0_may_disconnect_at_once() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let silent = ProduceRequest { acks: 0, ..request(&bench, VERSION, 0, batch(1)) };
    for _ in 0..5 {
        peer.send_produce(&silent, VERSION).await;
    }
    drop(peer);
    let mut progress = bench.replica.watch();
    progress.wait_for(|progress| progress.log_end == Offset(5)).await.unwrap();
}

#[tokio::test]
async fn errors_are_returned_for_each_partition() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let mut broken = batch(1).to_vec();
    *broken.last_mut().unwrap() ^= 1;
    for (requested, error) in [
        (request(&bench, VERSION, 1, batch(1)), ErrorCode::NOT_LEADER_OR_FOLLOWER),
        (request(&bench, VERSION, 9, batch(1)), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (request(&bench, VERSION, -1, batch(1)), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (request(&bench, VERSION, 0, broken.into()), ErrorCode::CORRUPT_MESSAGE),
        (
            ProduceRequest { acks: 2, ..request(&bench, VERSION, 0, batch(1)) },
            ErrorCode::INVALID_REQUIRED_ACKS,
        ),
    ] {
        let response = peer.produce(&requested, VERSION).await;
        assert_eq!(response.partitions[0].error, error);
        let hinted = error == ErrorCode::NOT_LEADER_OR_FOLLOWER;
        assert_eq!(response.partitions[0].leader.is_some(), hinted);
        assert_eq!(
            response.endpoints.first().map(|endpoint| endpoint.host.as_str()),
            hinted.then_some("host2")
        );
    }
    assert_eq!(bench.replica.progress().log_end, Offset(0));
}

#[tokio::test]
async fn a_request_that_names_a_partition_twice_appends_nothing() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for version in [3, VERSION] {
        let mut requested = request(&bench, version, 0, batch(1));
        requested.partitions.push(request(&bench, version, 7, batch(1)).partitions.remove(0));
        requested.partitions.push(requested.partitions[0].clone());
        let response = peer.produce(&requested, version).await;
        let errors: Vec<ErrorCode> = response.partitions.iter().map(|partition| partition.error).collect();
        assert_eq!(errors, [ErrorCode::INVALID_REQUEST; 3], "v{version}");
        peer.send_produce(&ProduceRequest { acks: 0, ..requested }, version).await;
        assert_eq!(peer.receive().await, None, "v{version}");
        peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    }
    assert_eq!(bench.replica.progress().log_end, Offset(0));
}

#[tokio::test]
async fn a_peer_that_reads_no_responses_does_not_keep_memory_from_others() {
    let bench = Bench::new(DurabilityLevel::Synced, &[1]);
    // Each has a request that waits, and all but the end of another: together they hold what large requests may.
    let large = framed(ApiKey::PRODUCE, VERSION, 6, &vec![0; LIMITS.request_bytes - 1_000]);
    // None of the waiting ones may time out meanwhile: a connection that writes a response reads nothing.
    let waiting = ProduceRequest { timeout_ms: 600_000, ..request(&bench, VERSION, 0, batch(1)) };
    let mut silent = Vec::new();
    for _ in 0..=LIMITS.queued_bytes / 4 * 3 / LIMITS.request_bytes {
        let mut peer = Peer::connect_with(&bench.handlers, "PLAINTEXT", 32);
        peer.send_produce(&waiting, VERSION).await;
        peer.0.write_i32(i32::try_from(large.len()).unwrap()).await.unwrap();
        peer.0.write_all(&large[..large.len() - 1]).await.unwrap();
        silent.push(peer);
    }
    bench.sync().await;
    // From here on time advances only while all tasks are idle.
    tokio::time::pause();
    let mut other = Peer::connect(&bench.handlers, "PLAINTEXT");
    let clock = &bench.handlers.broker.runtime.clock;
    let response = async {
        other.send_raw(&large).await;
        other.receive().await
    };
    let response = clock.timeout(Duration::from_secs(30), response).await;
    assert_eq!(response, Ok(None), "it was read, and is no Produce");
}

#[tokio::test]
async fn the_ends_of_a_partition_are_listed() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    peer.produce(&request(&bench, VERSION, 0, batch(4)), VERSION).await;
    for version in 1..=10 {
        for (time, offset, error) in [
            (-1, 4, ErrorCode::NONE),
            (-2, 0, ErrorCode::NONE),
            (0, 0, ErrorCode::NONE),
            (2_000, -1, ErrorCode::NONE),
            (-9, -1, ErrorCode::UNSUPPORTED_VERSION),
        ] {
            let partition = ListOffsetsPartition::default().with_partition_index(0).with_timestamp(time);
            let topic =
                ListOffsetsTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
            let requested =
                ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
            let response = peer.call(&requested, version).await;
            let described = &response.topics[0].partitions[0];
            assert_eq!((described.error_code, described.offset), (error.0, offset), "v{version} {time}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_waits_for_the_followers_after_32_mebibytes_or_many_requests() {
    for (value_bytes, appended) in [(500_000, 67), (16_000, 1024), (100, 256)] {
        let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
        let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
        let value = vec![0; value_bytes];
        let records = BatchBuilder::new(Codec::None.into()).simple(0, None, Some(&value)).build().unwrap();
        let requested = ProduceRequest { acks: -1, ..request(&bench, VERSION, 0, records.into()) };
        let sending = async {
            for _ in 0..2_000 {
                peer.send_produce(&requested, VERSION).await;
            }
        };
        let clock = &bench.handlers.broker.runtime.clock;
        assert!(clock.timeout(Duration::from_millis(500), sending).await.is_err());
        assert_eq!(bench.replica.progress().log_end, Offset(appended));
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_stays_acknowledged_while_another_one_of_the_request_waits() {
    let bench = Bench::with_partitions(DurabilityLevel::Synced, &[1], 2);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let mut both = request(&bench, VERSION, 0, batch(1));
    both.partitions.extend(request(&bench, VERSION, 1, batch(1)).partitions);
    peer.send_produce(&both, VERSION).await;
    // With paused time, a sleep ends when all tasks wait.
    let settle = || bench.handlers.broker.runtime.clock.sleep(Duration::from_millis(1));
    settle().await;
    let second = &bench.replicas[1];
    let job = second.begin_sync(crate::log::SyncScope::Batches).unwrap().unwrap();
    job.run().await.unwrap();
    second.finish_sync(job);
    settle().await;
    second.mark_removed();
    let response = peer.produced(VERSION).await;
    let errors: Vec<_> = response.partitions.iter().map(|partition| partition.error).collect();
    assert_eq!(errors, [ErrorCode::REQUEST_TIMED_OUT, ErrorCode::NONE]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_leadership_ends_without_the_reconciler() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let [mut waiting, mut next] = [(); 2].map(|()| Peer::connect(&bench.handlers, "PLAINTEXT"));
    let requested = || request(&bench, VERSION, 0, batch(1));
    waiting.send_produce(&ProduceRequest { acks: -1, ..requested() }, VERSION).await;
    bench.replica.watch().wait_for(|progress| progress.log_end == Offset(1)).await.unwrap();
    bench.move_leaderships();
    assert_eq!(
        next.produce(&requested(), VERSION).await.partitions[0].error,
        ErrorCode::NOT_LEADER_OR_FOLLOWER
    );
}

impl Peer {
    /// Sends a batch of one idempotent producer. Returns its offset.
    async fn produce_sequence(&mut self, bench: &Bench, epoch: i16, sequence: i32) -> Result<i64, ErrorCode> {
        let batch =
            BatchBuilder::new(Codec::None.into()).producer(crate::ids::ProducerId(7), epoch, sequence);
        let records = batch.simple(0, None, None).build().unwrap().into();
        let produced = self.produce(&request(bench, VERSION, 0, records), VERSION).await.partitions.remove(0);
        if produced.error.is_none() { Ok(produced.base_offset.0) } else { Err(produced.error) }
    }
}

const RETRY: Result<i64, ErrorCode> = Err(ErrorCode::NOT_ENOUGH_REPLICAS);

#[tokio::test]
async fn the_second_batch_of_a_new_producer_waits_for_a_first_one_that_another_leader_has_rejected() {
    for (others, epoch) in [(0, 0), (1, 0), (1, 3)] {
        let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
        let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
        for _ in 0..others {
            peer.produce(&request(&bench, VERSION, 0, batch(1)), VERSION).await;
        }
        for (sequence, result) in [(1, RETRY), (2, RETRY), (0, Ok(others)), (1, Ok(others + 1))] {
            assert_eq!(peer.produce_sequence(&bench, epoch, sequence).await, result);
        }
    }
}

#[tokio::test]
async fn no_retry_passes_a_first_batch_that_this_leader_has_rejected() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let set_full = |is_full| bench.shared.health.set_full(is_full);
    set_full(true);
    assert_eq!(peer.produce_sequence(&bench, 0, 0).await, Err(ErrorCode::KAFKA_STORAGE_ERROR));
    set_full(false);
    for (sequence, result) in [(1, RETRY), (1, RETRY), (0, Ok(0)), (1, Ok(1))] {
        assert_eq!(peer.produce_sequence(&bench, 0, sequence).await, result);
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_without_state_continues_with_a_retry_that_is_not_a_late_request() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    let connect = || Peer::connect(&bench.handlers, "PLAINTEXT");
    let pause = || bench.handlers.broker.runtime.clock.sleep(Duration::from_secs(1));
    let (mut abandoned, mut current) = (connect(), connect());
    abandoned.produce(&request(&bench, VERSION, 0, batch(1)), VERSION).await;
    pause().await;
    assert_eq!(current.produce_sequence(&bench, 0, 5).await, RETRY);
    assert_eq!(abandoned.produce_sequence(&bench, 0, 5).await, RETRY);
    pause().await;
    assert_eq!(connect().produce_sequence(&bench, 0, 5).await, Ok(1));
    assert_eq!(current.produce_sequence(&bench, 0, 6).await, Ok(2));
}
