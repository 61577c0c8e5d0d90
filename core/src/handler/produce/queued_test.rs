//! The validation pool has no threads here, and its jobs run as a task.

use std::{sync::Arc, time::Duration};

use bytes::{BufMut as _, Bytes, BytesMut};
use futures_util::FutureExt as _;
use quorate_protocol::{
    apis::ApiKey,
    builder::BatchBuilder,
    compression::Codec,
    errors::ErrorCode,
    header,
    produce::{ProducePartition, ProduceRequest, ProduceResponse},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::{
    handler::testing::{Bench, Peer, apply_state, batch, framed},
    ids::{LeaderEpoch, NodeId, Offset, PartitionEpoch},
    metadata::image::{DurabilityLevel, Partition},
};

const VERSION: i16 = 13;

/// A small batch that expands beyond a turn.
fn heavy() -> Bytes {
    zeros(Codec::Zstd, 600_000)
}

fn zeros(codec: Codec, bytes: usize) -> Bytes {
    BatchBuilder::new(codec.into()).simple(1_000, None, Some(&vec![0; bytes])).build().unwrap().into()
}

fn bench(partitions: i32) -> Bench {
    Bench::with_partitions(DurabilityLevel::Replicated, &[1], partitions)
}

/// A request with its length, and with one batch for each of the first partitions.
fn produce(bench: &Bench, acks: i16, batches: &[Bytes]) -> Vec<u8> {
    let partition = |(index, records): (i32, &Bytes)| ProducePartition {
        topic: bench.named(true),
        index,
        records: Some(records.clone()),
    };
    let (partitions, mut body) = ((0..).zip(batches).map(partition).collect(), BytesMut::new());
    ProduceRequest { transactional_id: None, acks, timeout_ms: 1_000, partitions }.encode(&mut body, VERSION);
    with_length(&framed(ApiKey::PRODUCE, VERSION, 1, &body))
}

fn with_length(frame: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_u32(frame.len() as u32);
    bytes.extend_from_slice(frame);
    bytes
}

/// Returns a connection whose requests have all arrived before it reads the first.
fn connect_and_send(bench: &Bench, requests: &[u8]) -> Peer {
    let mut peer = Peer::connect_with(&bench.handlers, "PLAINTEXT", 16 << 20);
    peer.0.write_all(requests).now_or_never().unwrap().unwrap();
    peer
}

async fn offsets(peer: &mut Peer) -> Vec<Result<i64, ErrorCode>> {
    let (_, _, body) = header::read_response(peer.receive().await.unwrap(), true).unwrap();
    let partitions = ProduceResponse::decode(&body, VERSION).unwrap().partitions.into_iter();
    partitions.map(|one| if one.error.is_none() { Ok(one.base_offset.0) } else { Err(one.error) }).collect()
}

fn appended(bench: &Bench) -> i64 {
    bench.replicas.iter().map(|replica| replica.progress().log_end.0).sum()
}

fn used_memory(bench: &Bench) -> usize {
    bench.handlers.client_memory.usage().iter().map(|(used, _)| used).sum()
}

/// Returns the largest number of records that are appended between two looks of the event loop at its sockets.
async fn largest_turn(bench: &Bench, records: i64) -> i64 {
    let (mut seen, mut largest) = (0, 0);
    while seen < records {
        tokio::task::yield_now().await;
        largest = largest.max(appended(bench) - seen);
        seen = appended(bench);
    }
    largest
}

/// With paused time, a sleep ends when all tasks wait.
async fn settle(bench: &Bench) {
    bench.handlers.broker.runtime.clock.sleep(Duration::from_millis(1)).await;
}

#[tokio::test(start_paused = true)]
async fn the_batches_of_a_connection_are_appended_in_order_wherever_they_are_validated() {
    let bench = bench(3);
    let kinds = [heavy(), batch(1), zeros(Codec::Gzip, 10), zeros(Codec::Lz4, 600_000), batch(1)];
    let request = |at: usize| produce(&bench, 1, &[0, 1, 2].map(|index| kinds[(at + index) % 5].clone()));
    let mut peer = connect_and_send(&bench, &(0..20).flat_map(request).collect::<Vec<_>>());
    for offset in 0..20 {
        assert_eq!(offsets(&mut peer).await, [Ok(offset); 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_the_pool_rejects_fails_alone() {
    let bench = bench(3);
    let late = BatchBuilder::new(Codec::Zstd.into()).simple(1, None, Some(&vec![0; 600_000]));
    let late = late.simple(i64::MAX / 2, None, None).build().unwrap().into();
    let mut peer = connect_and_send(&bench, &produce(&bench, 1, &[heavy(), late, heavy()]));
    assert_eq!(offsets(&mut peer).await, [Ok(0), Err(ErrorCode::INVALID_TIMESTAMP), Ok(0)]);
}

#[tokio::test(start_paused = true)]
async fn another_client_passes_a_heavy_batch_but_not_a_small_compressed_one() {
    for (first, offset) in [(heavy(), 1), (zeros(Codec::Zstd, 1_000), 0)] {
        let bench = bench(1);
        let [mut first, _second] =
            [first, batch(1)].map(|records| connect_and_send(&bench, &produce(&bench, 1, &[records])));
        assert_eq!(offsets(&mut first).await, [Ok(offset)]);
    }
}

#[tokio::test(start_paused = true)]
async fn pipelined_requests_and_the_batches_of_one_request_take_several_turns() {
    for (partitions, requests, records, turn_max) in [
        (1, 1_000, batch(1), 125),
        (1, 20, zeros(Codec::None, 500_000), 2),
        (1, 100, zeros(Codec::Zstd, 100_000), 5),
        (400, 1, batch(1), 125),
        (400, 1, zeros(Codec::Lz4, 10_000), 125),
        (10, 1, zeros(Codec::None, 100_000), 7),
    ] {
        let bench = bench(partitions);
        let request = produce(&bench, 0, &vec![records; partitions as usize]);
        let _peer = connect_and_send(&bench, &request.repeat(requests));
        let largest = largest_turn(&bench, i64::from(partitions) * requests as i64).await;
        assert!(largest <= turn_max, "{largest} of {requests} requests with {partitions} partitions");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_are_appended_although_the_peer_closes_or_continues_with_garbage() {
    for end in [&[][..], &[0xff; 4]] {
        let bench = bench(1);
        let requests = [produce(&bench, 0, &[heavy()]).repeat(5), end.to_vec()].concat();
        drop(connect_and_send(&bench, &requests));
        settle(&bench).await;
        assert_eq!(bench.replica.progress().log_end, Offset(5));
    }
}

#[tokio::test(start_paused = true)]
async fn another_api_begins_after_the_appends_and_an_error_with_acks_0_closes_the_connection() {
    let bench = bench(1);
    let api_versions = with_length(&framed(ApiKey::API_VERSIONS, 0, 1, &[]));
    let mut peer = connect_and_send(&bench, &[produce(&bench, 0, &[heavy()]), api_versions].concat());
    peer.receive().await.unwrap();
    assert_eq!(appended(&bench), 1);
    peer.0.write_all(&produce(&bench, 0, &[heavy(), heavy()])).await.unwrap();
    assert_eq!((peer.receive().await, appended(&bench)), (None, 2));
}

#[tokio::test(start_paused = true)]
async fn a_queued_batch_holds_memory_of_requests_until_the_last_append() {
    let bench = bench(400);
    let request = produce(&bench, 1, &vec![zeros(Codec::Lz4, 50_000); 400]);
    let _peer = connect_and_send(&bench, &request);
    largest_turn(&bench, 1).await;
    assert_eq!(used_memory(&bench), request.len() - 4);
    settle(&bench).await;
    assert_eq!((appended(&bench), used_memory(&bench)), (400, 0));
}

#[tokio::test(start_paused = true)]
async fn a_connection_begins_only_the_requests_that_keep_the_pool_busy() {
    let bench = bench(1);
    let noise: Vec<u8> = (0..10_000_u32).flat_map(|at| at.wrapping_mul(0x9E37_79B1).to_be_bytes()).collect();
    let records = BatchBuilder::new(Codec::Gzip.into()).simple(1_000, None, Some(&noise)).build().unwrap();
    let request = produce(&bench, 0, &[records.into()]);
    let _peer = connect_and_send(&bench, &request.repeat(20));
    // The first job of the pool runs when the connection has to wait.
    let memory = bench.handlers.client_memory.clone();
    let probe =
        bench.handlers.validation_pool.submit(&Arc::default(), Duration::ZERO, move || memory.usage());
    let [(used, _), _] = probe.result().await.unwrap();
    assert_eq!(used, 2 * (request.len() - 4));
    settle(&bench).await;
    assert_eq!(appended(&bench), 20);
}

#[tokio::test(start_paused = true)]
async fn a_queued_batch_is_rejected_after_the_loss_of_the_leadership() {
    let bench = Bench::with_partitions(DurabilityLevel::Replicated, &[1, 2], 400);
    let mut peer = connect_and_send(&bench, &produce(&bench, 1, &vec![zeros(Codec::Lz4, 50_000); 400]));
    let before = largest_turn(&bench, 1).await;
    let (leader, leader_epoch, partition_epoch) = (NodeId(2), LeaderEpoch(4), PartitionEpoch(6));
    let moved = Partition { leader, leader_epoch, partition_epoch, ..bench.state.clone() };
    for replica in &bench.replicas {
        apply_state(replica, &moved);
    }
    let expected = |at| if at < before { Ok(0) } else { Err(ErrorCode::NOT_LEADER_OR_FOLLOWER) };
    assert_eq!(offsets(&mut peer).await, (0..400).map(expected).collect::<Vec<_>>());
    assert!(before < 400 && appended(&bench) == before);
}

#[tokio::test(start_paused = true)]
async fn a_queued_batch_does_not_wait_for_a_peer_that_reads_no_responses() {
    let bench = bench(2);
    // The errors of the first request fill the buffer of the connection.
    let requests = [vec![Bytes::new(); 200], vec![heavy(); 2]].map(|batches| produce(&bench, 1, &batches));
    let mut peer = Peer::connect_with(&bench.handlers, "PLAINTEXT", 4 << 10);
    peer.0.write_all(&requests.concat()).await.unwrap();
    settle(&bench).await;
    assert_eq!((appended(&bench), used_memory(&bench)), (2, 0));
    assert!(peer.0.read_i32().await.unwrap() > 4 << 10);
}
