//! Requests to a copy, and those of a mirror whose source is this broker.

use std::time::Duration;

use quorate_protocol::{
    bodies::{
        BrokerId, ListOffsetsRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        topic_name,
    },
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::EpochEndOffset,
};

use crate::{
    handler::testing::{Bench, Peer, batch},
    ids::{LeaderEpoch, Offset},
    metadata::{image::DurabilityLevel, mirror::MirrorState},
    partition::replica::Acks,
};

fn fetch(bench: &Bench, offset: i64, last_epoch: LeaderEpoch) -> FetchRequest {
    let partition =
        FetchPartition { last_epoch, ..FetchPartition::new(bench.named(false), 0, Offset(offset), 100) };
    FetchRequest { max_wait_ms: 500, min_bytes: 1, partitions: vec![partition], ..FetchRequest::default() }
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_the_log_end_as_the_debugging_replica_and_a_diverging_epoch() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1, 2]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    bench.replica.append_as_leader(&batch(2), Acks::Leader).unwrap();
    let latest = ListOffsetsPartition::default().with_timestamp(-1).with_current_leader_epoch(-1);
    let topic = ListOffsetsTopic::default().with_name(topic_name("t")).with_partitions(vec![latest]);
    for (replica, end) in [(-1, 0), (-2, 2)] {
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(replica));
        let listed = peer.call(&request.with_topics(vec![topic.clone()]), 6).await;
        assert_eq!(listed.topics[0].partitions[0].offset, end);
    }
    let epoch = bench.state.leader_epoch;
    let response = peer.fetch(&fetch(&bench, 5, epoch), 12).await;
    assert_eq!(response.partitions[0].diverging, Some(EpochEndOffset { epoch, end: Offset(2) }));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_beyond_the_end_of_a_copy_gets_its_error_after_the_wait() {
    let bench = Bench::new(DurabilityLevel::Replicated, &[1]);
    bench.set_mirror_state(MirrorState::Mirroring);
    let (mut peer, begun) =
        (Peer::connect(&bench.handlers, "PLAINTEXT"), bench.handlers.broker.runtime.clock.now());
    let response = peer.fetch(&fetch(&bench, 5, LeaderEpoch::NONE), 12).await;
    assert_eq!(response.partitions[0].error, ErrorCode::OFFSET_NOT_AVAILABLE);
    assert!(bench.handlers.broker.runtime.clock.now().since(begun) >= Duration::from_millis(500));
}
