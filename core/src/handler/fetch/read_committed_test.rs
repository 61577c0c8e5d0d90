//! Fetch, ListOffsets and DescribeProducers on a partition with transactions.

use std::time::Duration;

use quorate_protocol::{
    batch::Batches,
    bodies::{
        DescribeProducersRequest, ListOffsetsRequest, TopicName,
        describe_producers_request::TopicRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        text,
    },
    builder::BatchBuilder,
    compression::Codec,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::{AbortedTransaction, FetchResponse},
    transaction::{Marker, TransactionResult, TransactionVersion},
};

use crate::{
    handler::testing::{Bench, Peer, batch},
    ids::{Offset, ProducerId},
    metadata::image::DurabilityLevel,
    partition::{replica::Acks, unknown_producers::ProducingSince},
};

const VERSION: i16 = 18;
const PRODUCER: ProducerId = ProducerId(7);

/// Three batches. The second has the latest timestamp, 2,000, and its transaction is open.
fn with_open_transaction() -> (Bench, Peer) {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    // The timestamp of a marker must not roll the segment.
    let mut settings = *bench.replica.settings();
    settings.log.segment_ms = i64::MAX;
    bench.replica.reconfigure(settings, bench.state.partition_epoch);
    bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    let open = BatchBuilder::new(Codec::None.into()).producer(PRODUCER, 0, 0).transactional();
    let guard = bench.replica.verification_guard(PRODUCER, 0, TransactionVersion::V2).unwrap();
    bench
        .replica
        .append_in_transaction(
            ProducingSince::default(),
            &open.simple(2_000, None, None).build().unwrap(),
            guard,
        )
        .unwrap();
    bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
    let peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    (bench, peer)
}

fn abort(bench: &Bench) {
    let (result, version) = (TransactionResult::Abort, TransactionVersion::V2);
    let marker = Marker { producer: PRODUCER, producer_epoch: 1, coordinator_epoch: 4, result, version };
    bench.replica.append_markers(&[marker], None).unwrap();
}

fn request(bench: &Bench, from: i64, version: i16) -> FetchRequest {
    let partitions = vec![FetchPartition::new(bench.named(version >= 13), 0, Offset(from), 1 << 20)];
    FetchRequest { isolation: 1, max_wait_ms: 60_000, min_bytes: 1, partitions, ..FetchRequest::default() }
}

/// The number of batches, the last stable offset and the high watermark.
fn summary(response: &FetchResponse) -> (usize, i64, i64) {
    let partition = &response.partitions[0];
    let batches = Batches::of(&partition.records.to_bytes().unwrap()).count();
    (batches, partition.last_stable_offset.0, partition.high_watermark.0)
}

#[tokio::test(start_paused = true)]
async fn only_read_committed_ends_at_an_open_transaction_and_lists_its_abort() {
    for version in 4..=VERSION {
        let (bench, mut peer) = with_open_transaction();
        let committed = request(&bench, 0, version);
        let uncommitted = FetchRequest { isolation: 0, ..request(&bench, 0, version) };
        assert_eq!(summary(&peer.fetch(&committed, version).await), (1, 1, 3));
        assert_eq!(summary(&peer.fetch(&uncommitted, version).await), (3, 1, 3));
        assert_eq!(summary(&peer.fetch(&request(&bench, 2, version), version).await), (0, 1, 3));
        abort(&bench);
        let aborted = vec![AbortedTransaction { producer: PRODUCER, first: Offset(1) }];
        assert_eq!(peer.fetch(&committed, version).await.partitions[0].aborted, Some(aborted));
        assert_eq!(peer.fetch(&uncommitted, version).await.partitions[0].aborted, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_counts_stable_bytes_and_ends_with_the_marker() {
    let (bench, mut peer) = with_open_transaction();
    let (clock, request) = (
        &bench.handlers.broker.runtime.clock,
        FetchRequest { min_bytes: 100, ..request(&bench, 0, VERSION) },
    );
    let begun = clock.now();
    let append = async {
        clock.sleep(Duration::from_secs(1)).await;
        bench.replica.append_as_leader(&batch(1), Acks::Leader).unwrap();
        clock.sleep(Duration::from_secs(1)).await;
        abort(&bench);
    };
    let (response, ()) = tokio::join!(peer.fetch(&request, VERSION), append);
    assert_eq!((summary(&response), clock.now().since(begun).as_secs()), ((5, 5, 5), 2));
}

#[tokio::test(start_paused = true)]
async fn an_idle_partition_of_a_session_is_read_after_a_marker_or_with_another_isolation_level() {
    for (isolation, expected) in [(1, (3, 4, 4)), (0, (2, 1, 3))] {
        let (bench, mut peer) = with_open_transaction();
        let first = FetchRequest { session_epoch: 0, ..request(&bench, 1, VERSION) };
        let session_id = peer.fetch(&first, VERSION).await.session_id;
        let next = FetchRequest { session_id, session_epoch: 1, partitions: Vec::new(), ..first };
        assert!(peer.fetch(&next, VERSION).await.partitions.is_empty());
        if isolation == 1 {
            abort(&bench);
        }
        let response = peer.fetch(&FetchRequest { session_epoch: 2, isolation, ..next }, VERSION).await;
        assert_eq!(summary(&response), expected);
    }
}

#[tokio::test]
async fn list_offsets_finds_nothing_from_the_last_stable_offset_on() {
    let (_bench, mut peer) = with_open_transaction();
    // The offsets for both isolation levels.
    for (timestamp, offsets) in [(-1, [3, 1]), (-2, [0, 0]), (-3, [1, -1]), (1_000, [0, 0]), (2_000, [1, -1])]
    {
        for (isolation, expected) in (0..).zip(offsets) {
            let partitions = vec![ListOffsetsPartition::default().with_timestamp(timestamp)];
            let topic =
                ListOffsetsTopic::default().with_name(TopicName(text("t"))).with_partitions(partitions);
            let request =
                ListOffsetsRequest::default().with_isolation_level(isolation).with_topics(vec![topic]);
            let found = &peer.call(&request, 10).await.topics[0].partitions[0];
            assert_eq!((found.error_code, found.offset), (0, expected), "{timestamp}, level {isolation}");
        }
    }
}

#[tokio::test]
async fn describe_producers_has_the_open_transaction_and_the_epochs_of_the_marker() {
    let (bench, mut peer) = with_open_transaction();
    let topic = TopicRequest::default().with_name(TopicName(text("t"))).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    for expected in [(0, -1, 1), (1, 4, -1)] {
        let state = &peer.call(&request, 0).await.topics[0].partitions[0].active_producers[0];
        assert_eq!((state.producer_epoch, state.coordinator_epoch, state.current_txn_start_offset), expected);
        abort(&bench);
    }
}
