//! Fetch and ListOffsets on the tiered topic `orders`, compared with the topic `plain`, which has the same batches.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::BytesMut;
use quorate_protocol::{
    apis::ApiKey,
    batch::Batches,
    bodies::{
        self, ListOffsetsRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        text, topic_name,
    },
    builder::BatchBuilder,
    compression::Codec,
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::FetchedPartition,
    header,
    topics::TopicRef,
    transaction::{Marker, TransactionResult, TransactionVersion},
};

use crate::{
    broker::tiering::testing::{Fault, TieredCluster},
    handler::{fetch_session::replica_selector::DEBUGGING_REPLICA, testing::Peer},
    ids::{Offset, PartitionId, ProducerId},
    partition::{
        replica::{Acks, Replica},
        unknown_producers::ProducingSince,
    },
};

const PRODUCER: ProducerId = ProducerId(7);
const TOPICS: [&str; 2] = ["orders", "plain"];
const VERSION: i16 = 12;

struct Fixture {
    cluster: TieredCluster,
    replicas: [Arc<Replica>; 2],
    peer: Peer,
    /// The timestamps of the records are up to 100 ms above it.
    base_ms: i64,
}

fn request(positions: &[(&str, i64)]) -> FetchRequest {
    let partition = |(topic, from): &(&str, i64)| {
        FetchPartition::new(TopicRef::Name(text(*topic)), 0, Offset(*from), 1 << 20)
    };
    FetchRequest {
        min_bytes: 1,
        partitions: positions.iter().map(partition).collect(),
        ..FetchRequest::default()
    }
}

impl Fixture {
    /// The bucket has 0..13, with an aborted transaction from 3 to 12, and the disk 13..16.
    async fn new() -> Self {
        let cluster = TieredCluster::new(1, 1, &[("local.retention.ms", "1")]).await;
        cluster.create_assigned("plain", &[&[1]]).await;
        let replicas = TOPICS.map(|name| {
            let topic = cluster.broker(1).image().topic(name).unwrap().id;
            cluster.broker(1).replica(PartitionId { topic, index: 0 }).unwrap()
        });
        let (peer, base_ms) =
            (Peer::connect(&cluster.nodes[&1].handlers, "INTERNAL"), cluster.clock.wall_ms() - 100);
        let fixture = Self { cluster, replicas, peer, base_ms };
        fixture.append(Codec::None, [10, 90, 20]).await;
        fixture.evict().await;
        let open = BatchBuilder::new(Codec::None.into()).producer(PRODUCER, 0, 0).transactional();
        let open = fixture.records(open, [30, 25, 40]);
        for replica in &fixture.replicas {
            let guard = replica.verification_guard(PRODUCER, 0, TransactionVersion::V2).unwrap();
            replica.append_in_transaction(ProducingSince::default(), &open, guard).unwrap();
        }
        for timestamps in [[50, 95, 45], [95, 60, 70]] {
            fixture.cluster.clock.sleep(Duration::from_secs(3)).await;
            fixture.append(Codec::Zstd, timestamps).await;
        }
        let (result, version) = (TransactionResult::Abort, TransactionVersion::V2);
        let marker = Marker { producer: PRODUCER, producer_epoch: 1, coordinator_epoch: 4, result, version };
        for replica in &fixture.replicas {
            replica.append_markers(&[marker], None).unwrap();
        }
        fixture.evict().await;
        fixture.cluster.set_config((2, "orders"), "local.retention.ms", "-2").await;
        fixture.cluster.set_config((2, "orders"), "remote.log.copy.disable", "true").await;
        fixture.cluster.clock.sleep(Duration::from_secs(1)).await;
        fixture.append(Codec::None, [80, 97, 5]).await;
        fixture
    }

    fn records(&self, builder: BatchBuilder, timestamps: [i64; 3]) -> Vec<u8> {
        let add = |builder: BatchBuilder, ms: i64| builder.simple(self.base_ms + ms, None, Some(b"value"));
        timestamps.into_iter().fold(builder, add).build().unwrap()
    }

    async fn append(&self, codec: Codec, timestamps: [i64; 3]) {
        let batch = self.records(BatchBuilder::new(codec.into()), timestamps);
        for replica in &self.replicas {
            let written = replica.append_as_leader(&batch, Acks::All).unwrap();
            replica.acknowledged(&written, Acks::All).await.unwrap();
        }
    }

    async fn evict(&self) {
        let tiered = &self.replicas[0];
        self.cluster
            .eventually("the disk has no record", || {
                tiered.tiering().local_start() == Some(tiered.progress().log_end)
            })
            .await;
    }

    async fn fetch(&mut self, request: &FetchRequest) -> (Vec<FetchedPartition>, Duration) {
        let begun = self.cluster.clock.now();
        let response = self.peer.fetch(request, VERSION).await;
        (response.partitions, self.cluster.clock.now().since(begun))
    }

    /// Returns each batch from an offset on, and whether a consumer takes it for aborted.
    async fn consume(&mut self, topic: &str, mut from: i64, isolation: i8) -> Vec<(Vec<u8>, bool)> {
        let mut batches = Vec::new();
        while from < 16 {
            let fetched =
                self.fetch(&FetchRequest { isolation, ..request(&[(topic, from)]) }).await.0.remove(0);
            assert_eq!(
                (fetched.error, fetched.high_watermark.0, fetched.records.is_empty()),
                (ErrorCode::NONE, 16, false)
            );
            assert_eq!(
                (fetched.log_start, fetched.aborted.is_some()),
                (self.replicas[1].progress().log_start, isolation == 1)
            );
            for batch in Batches::of(&fetched.records.to_bytes().unwrap()).map(Result::unwrap) {
                let (header, mut aborted) = (batch.header(), fetched.aborted.iter().flatten());
                let is_aborted =
                    aborted.any(|one| one.producer == header.producer_id && one.first <= header.base_offset);
                batches.push((batch.bytes().to_vec(), is_aborted));
                from = header.next_offset().0;
            }
        }
        batches
    }

    /// Returns error, offset, timestamp and leader epoch.
    async fn list(&mut self, topic: &str, timestamp: i64, timeout_ms: i32) -> (ErrorCode, i64, i64, i32) {
        let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let mut body = BytesMut::new();
        bodies::encode(&mut body, &request.with_timeout_ms(timeout_ms), ApiKey::LIST_OFFSETS, 10).unwrap();
        self.peer.send(ApiKey::LIST_OFFSETS, 11, 1, &body).await;
        let (_, _, body) = header::read_response(self.peer.receive().await.unwrap(), true).unwrap();
        let listed =
            &bodies::decode_response::<ListOffsetsRequest>(body, 10).unwrap().topics[0].partitions[0];
        (ErrorCode(listed.error_code), listed.offset, listed.timestamp, listed.leader_epoch)
    }
}

#[tokio::test(start_paused = true)]
async fn both_tiers_give_the_results_of_a_local_log_from_any_log_start_offset() {
    let mut fixture = Fixture::new().await;
    assert_eq!(fixture.consume("orders", 3, 1).await.iter().filter(|(_, is_aborted)| *is_aborted).count(), 2);
    for start in [0, 2, 4, 8, 12, 13, 14] {
        for replica in &fixture.replicas {
            replica.delete_records(Some(Offset(start))).unwrap();
        }
        for (from, isolation) in (start..16).flat_map(|from| [(from, 0), (from, 1)]) {
            let tiered = fixture.consume("orders", from, isolation).await;
            assert_eq!(tiered, fixture.consume("plain", from, isolation).await, "from {from}");
        }
        let base_ms = fixture.base_ms;
        for timestamp in [-1, -2, -3].into_iter().chain((0..110).step_by(5).map(|ms| base_ms + ms)) {
            let tiered = fixture.list("orders", timestamp, 0).await;
            assert_eq!(tiered, fixture.list("plain", timestamp, 0).await, "{timestamp} from {start}");
        }
        let below = fixture.fetch(&request(&[("orders", start - 1)])).await.0;
        assert_eq!(below[0].error, ErrorCode::OFFSET_OUT_OF_RANGE);
    }
}

#[tokio::test(start_paused = true)]
async fn the_boundaries_of_the_tiers_are_listed() {
    let mut fixture = Fixture::new().await;
    let (none, epoch) = (ErrorCode::NONE, fixture.replicas[0].progress().leader_epoch.0);
    for (timestamp, tiered, plain) in [(-4, 13, (0, epoch)), (-5, 12, (-1, -1)), (-6, 13, (-1, -1))] {
        assert_eq!(fixture.list("orders", timestamp, 0).await, (none, tiered, -1, epoch));
        assert_eq!(fixture.list("plain", timestamp, 0).await, (none, plain.0, -1, plain.1));
    }
    assert_eq!(fixture.list("orders", 0, 10).await.0, ErrorCode::REQUEST_TIMED_OUT);
    assert_eq!(fixture.list("orders", 0, 1000).await.1, 0);
}

#[tokio::test(start_paused = true)]
async fn a_local_partition_does_not_wait_and_a_session_wakes_for_the_remote_one() {
    let mut fixture = Fixture::new().await;
    let first =
        FetchRequest { session_epoch: 0, max_wait_ms: 60_000, ..request(&[("orders", 0), ("plain", 0)]) };
    let begun = fixture.cluster.clock.now();
    let response = fixture.peer.fetch(&first, VERSION).await;
    assert!(fixture.cluster.clock.now().since(begun) < Duration::from_millis(10));
    let [remote, local] = &response.partitions[..] else { panic!("{response:?}") };
    assert!(remote.error.is_none() && remote.records.is_empty() && !local.records.is_empty());
    let next = FetchRequest {
        session_id: response.session_id,
        session_epoch: 1,
        max_wait_ms: 60_000,
        ..request(&[("plain", 16)])
    };
    let (partitions, time) = fixture.fetch(&next).await;
    assert!(!partitions[0].records.is_empty() && time < Duration::from_millis(100), "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn an_outage_returns_no_records_then_a_storage_error_and_spares_local_reads() {
    let mut fixture = Fixture::new().await;
    fixture.cluster.set_config((4, ""), "remote.fetch.max.wait.ms", "40").await;
    fixture.cluster.bucket.is_down.store(true, Relaxed);
    let (partitions, time) = fixture.fetch(&request(&[("orders", 0)])).await;
    assert!(partitions[0].error.is_none() && partitions[0].records.is_empty());
    assert!((40..45).contains(&time.as_millis()), "{time:?}");
    let (partitions, _) =
        fixture.fetch(&FetchRequest { max_wait_ms: 60_000, ..request(&[("orders", 0)]) }).await;
    assert_eq!(partitions[0].error, ErrorCode::KAFKA_STORAGE_ERROR);
    let (repeated, time) =
        fixture.fetch(&FetchRequest { max_wait_ms: 500, ..request(&[("orders", 0)]) }).await;
    assert_eq!((repeated[0].error, time.as_millis() / 10), (ErrorCode::KAFKA_STORAGE_ERROR, 10));
    assert_eq!(fixture.list("orders", 0, 0).await.0, ErrorCode::KAFKA_STORAGE_ERROR);
    assert_eq!(fixture.consume("orders", 13, 1).await.len(), 1);

    fixture.cluster.bucket.is_down.store(false, Relaxed);
    fixture.cluster.set_config((4, ""), "remote.fetch.max.wait.ms", "500").await;
    fixture.cluster.clock.sleep(Duration::from_secs(2)).await;
    assert_eq!(fixture.consume("orders", 0, 0).await.len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_waits_for_its_manifest() {
    let mut fixture = Fixture::new().await;
    fixture.cluster.kill(1);
    fixture.cluster.bucket.is_down.store(true, Relaxed);
    fixture.cluster.start(1).await;
    fixture.cluster.leader().await;
    fixture.peer = Peer::connect(&fixture.cluster.nodes[&1].handlers, "INTERNAL");
    let patient = FetchRequest { max_wait_ms: 60_000, ..request(&[("orders", 0)]) };
    let (partitions, time) = fixture.fetch(&patient).await;
    assert_eq!((partitions[0].error, time.as_secs()), (ErrorCode::KAFKA_STORAGE_ERROR, 10));
    fixture.cluster.bucket.is_down.store(false, Relaxed);
    let (_, leader) = fixture.cluster.leader().await;
    fixture.cluster.eventually("the manifest is attached", || leader.tiering().remote_log().is_some()).await;
    assert!(!fixture.fetch(&patient).await.0[0].records.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_starts_while_the_bucket_refuses_writes_reads_it() {
    let mut fixture = Fixture::new().await;
    fixture.cluster.kill(1);
    (0..1000).for_each(|_| fixture.cluster.bucket.inject("", Fault::Refuse));
    fixture.cluster.start(1).await;
    let (_, leader) = fixture.cluster.leader().await;
    let has_problem = || fixture.cluster.broker(1).bucket_problem().is_some();
    fixture.cluster.eventually("the refusal is reported", has_problem).await;
    fixture.peer = Peer::connect(&fixture.cluster.nodes[&1].handlers, "INTERNAL");
    assert_eq!(fixture.consume("orders", 0, 0).await.len(), 6);
    assert_eq!(fixture.list("orders", 0, 0).await.1, 0);
    assert!(leader.tiering().remote_log().is_none());
}

/// franz-go stays with a follower that returns an error.
#[tokio::test(start_paused = true)]
async fn a_follower_reads_the_bucket_also_after_further_uploads() {
    let cluster = TieredCluster::new(3, 1, &[("local.retention.bytes", "0")]).await;
    let node = cluster.leader().await.0 % 3 + 1;
    let mut peer = Peer::connect(&cluster.nodes[&node].handlers, "INTERNAL");
    for value in ["first", "second"] {
        let offset = cluster.upload(value).await;
        let local_start = || cluster.broker(node).replica(cluster.partition())?.tiering().local_start();
        cluster.eventually("the disk lacks the record", || local_start() > Some(offset)).await;
        let request = FetchRequest {
            replica: DEBUGGING_REPLICA,
            max_wait_ms: 5000,
            ..request(&[("orders", offset.0)])
        };
        let fetched = peer.fetch(&request, VERSION).await.partitions.remove(0);
        assert_eq!(fetched.error, ErrorCode::NONE);
        let bytes = fetched.records.to_bytes().unwrap();
        assert_eq!(Batches::of(&bytes).next().unwrap().unwrap().header().base_offset, offset);
    }
}
