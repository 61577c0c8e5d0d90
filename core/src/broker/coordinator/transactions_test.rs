//! Transactions with offsets, through both coordinators, on whole nodes in one thread.

use std::time::Duration;

use quorate_protocol::{
    bodies::text,
    client::Client,
    errors::ErrorCode,
    offset_commit::{OffsetCommitPartition, OffsetCommitRequest},
    offset_fetch::{OffsetFetchGroup, OffsetFetchRequest},
    topics::TopicRef,
    transaction::{
        Marker,
        TransactionResult::{self, Abort, Commit},
        TransactionVersion,
    },
    txn_offset_commit::TxnOffsetCommitRequest,
};

use crate::{
    broker::cluster_test::SimulatedCluster,
    coordinator::{
        Call,
        transaction::{
            TransactionShard,
            request::{
                AddPartitions, DescribeTransaction, EndTransaction, InitProducerId, Producer,
                TransactionState,
            },
        },
    },
    ids::{Offset, PartitionId},
    metadata::internal_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE},
    runtime::Runtime,
};

const ID: &str = "copy";
const TIMEOUT: Duration = Duration::from_secs(30);
const SECOND: Duration = Duration::from_secs(1);
const UNSTABLE: Result<i64, ErrorCode> = Err(ErrorCode::UNSTABLE_OFFSET_COMMIT);

/// Node 1 coordinates the transaction and node 2 the group. Node 3 follows both.
struct Fixture {
    cluster: SimulatedCluster,
    producer: Producer,
}

impl Fixture {
    async fn new() -> Self {
        let cluster = SimulatedCluster::configured(|config| {
            config.file.insert("offsets.commit.timeout.ms".into(), "500".into());
        })
        .await;
        cluster.create_assigned(TRANSACTION_STATE, &[&[1, 3, 2]]).await;
        cluster.create_assigned(CONSUMER_OFFSETS, &[&[2, 3, 1]]).await;
        let init = InitProducerId { transactional_id: ID.into(), timeout_ms: 60_000, expected: None };
        let producer = cluster.broker(1).call_transaction(ID, init).await.unwrap();
        Self { cluster, producer }
    }

    async fn with_pending_offset(offset: i64) -> Self {
        let fixture = Self::new().await;
        assert_eq!(fixture.send_offset(ID, offset, 5).await, ErrorCode::NONE);
        fixture
    }

    fn leader(&self, topic: &str) -> i32 {
        self.cluster.broker(3).image().topic(topic).unwrap().partition(0).unwrap().leader.0
    }

    fn committed_group_records(&self) -> Offset {
        let broker = self.cluster.broker(2);
        let topic = broker.image().topic(CONSUMER_OFFSETS).unwrap().id;
        broker.replica(PartitionId { topic, index: 0 }).unwrap().progress().high_watermark
    }

    async fn call<C: Call<TransactionShard>>(&self, request: C) -> Result<C::Response, ErrorCode> {
        self.cluster.broker(self.leader(TRANSACTION_STATE)).call_transaction(ID, request).await
    }

    async fn end(&self, result: TransactionResult) -> Result<Producer, ErrorCode> {
        let (producer, version) = (self.producer, TransactionVersion::V2);
        self.call(EndTransaction { transactional_id: ID.into(), producer, result, version, connection: None })
            .await
    }

    async fn state(&self) -> TransactionState {
        self.call(DescribeTransaction { transactional_id: ID.into() }).await.unwrap().state
    }

    async fn group_coordinator(&self) -> Client {
        let runtime = Runtime {
            network: self.cluster.network.machine("client"),
            ..self.cluster.broker(3).runtime.clone()
        };
        let address = format!("node{}:9092", self.leader(CONSUMER_OFFSETS));
        Client::connect(&runtime, &address, "test", TIMEOUT).await.unwrap()
    }

    async fn send_offset(&self, id: &str, offset: i64, version: i16) -> ErrorCode {
        let topic = if version < 6 {
            TopicRef::Name(text("orders"))
        } else {
            TopicRef::Id(self.cluster.partition().topic)
        };
        let commit = OffsetCommitRequest {
            group: text("g"),
            generation: -1,
            member: text(""),
            instance: None,
            retention_ms: -1,
            topics: vec![(
                topic,
                vec![OffsetCommitPartition { index: 0, offset, leader_epoch: -1, metadata: None }],
            )],
        };
        let Producer { id: producer, epoch: producer_epoch } = self.producer;
        let request = TxnOffsetCommitRequest { transactional_id: text(id), producer, producer_epoch, commit };
        self.group_coordinator().await.commit_txn_offsets(&request, version, TIMEOUT).await.unwrap().topics[0]
            .1[0]
            .1
    }

    async fn stable_offset(&self) -> Result<i64, ErrorCode> {
        let topics = Some(vec![(TopicRef::Name(text("orders")), vec![0])]);
        let groups = vec![OffsetFetchGroup { group: text("g"), member: None, member_epoch: -1, topics }];
        let request = OffsetFetchRequest { groups, require_stable: true };
        let response = self.group_coordinator().await.fetch_offsets(&request, TIMEOUT).await.unwrap();
        let fetched = &response.groups[0].topics.first().ok_or(response.groups[0].error)?.1[0];
        if fetched.error.is_none() { Ok(fetched.offset) } else { Err(fetched.error) }
    }

    /// Kills the leader of a topic, and waits for the next one.
    async fn kill_leader(&mut self, topic: &str) {
        self.cluster.kill(self.leader(topic));
        self.cluster.eventually("node 3 leads", || self.leader(topic) == 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_version_commits_offsets_and_older_ones_must_add_the_group_first() {
    let mut fixture = Fixture::new().await;
    for version in 0..=6 {
        if version < 5 {
            let error =
                if version < 4 { ErrorCode::INVALID_TXN_STATE } else { ErrorCode::TRANSACTION_ABORTABLE };
            assert_eq!(fixture.send_offset(ID, 99, version).await, error);
            let add = AddPartitions {
                transactional_id: ID.into(),
                producer: fixture.producer,
                partitions: vec![(CONSUMER_OFFSETS.into(), 0)],
                version: TransactionVersion::V0,
                connection: None,
            };
            fixture.call(add).await.unwrap();
        }
        for offset in [99, version.into()] {
            assert_eq!(fixture.send_offset(ID, offset, version).await, ErrorCode::NONE);
        }
        assert_eq!(fixture.stable_offset().await, UNSTABLE);
        fixture.producer = fixture.end(Commit).await.unwrap();
        assert_eq!(fixture.stable_offset().await, Ok(version.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn another_id_a_late_request_and_a_late_marker_change_nothing() {
    let mut fixture = Fixture::with_pending_offset(1).await;
    assert_eq!(fixture.send_offset("other", 2, 5).await, ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    let next = fixture.end(Commit).await.unwrap();
    // Before and after the marker.
    for _ in 0..2 {
        assert_eq!(fixture.send_offset(ID, 3, 5).await, ErrorCode::INVALID_PRODUCER_EPOCH);
        assert_eq!(fixture.stable_offset().await, Ok(1));
    }
    fixture.producer = next;
    assert_eq!(fixture.send_offset(ID, 4, 5).await, ErrorCode::NONE);
    let late = Marker {
        producer: next.id,
        producer_epoch: next.epoch,
        coordinator_epoch: 0,
        result: Commit,
        version: TransactionVersion::V2,
    };
    for (node, error) in [(2, ErrorCode::INVALID_PRODUCER_EPOCH), (3, ErrorCode::NOT_LEADER_OR_FOLLOWER)] {
        let broker = fixture.cluster.broker(node);
        assert_eq!(broker.groups.write_markers(broker, 0, vec![late], None).await, [error]);
    }
    fixture.end(Abort).await.unwrap();
    assert_eq!(fixture.stable_offset().await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn markers_wait_for_the_decision_beyond_the_timeout_of_its_response() {
    let fixture = Fixture::with_pending_offset(1).await;
    fixture.cluster.block_requests(3, 1);
    assert_eq!(fixture.end(Commit).await, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    assert_eq!(fixture.stable_offset().await, UNSTABLE);
    fixture.cluster.network.heal_all();
    fixture
        .cluster
        .eventually("the marker is written", || fixture.committed_group_records() == Offset(2))
        .await;
    assert_eq!(fixture.stable_offset().await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_completes_only_when_the_marker_of_its_offsets_is_replicated() {
    let fixture = Fixture::with_pending_offset(1).await;
    fixture.cluster.block_requests(3, 2);
    fixture.end(Commit).await.unwrap();
    fixture.cluster.clock.sleep(SECOND).await;
    assert_eq!(fixture.state().await, TransactionState::PrepareCommit);
    assert_eq!(fixture.stable_offset().await, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    fixture.cluster.network.heal_all();
    fixture.cluster.clock.sleep(TIMEOUT).await;
    assert_eq!(fixture.state().await, TransactionState::CompleteCommit);
}

#[tokio::test(start_paused = true)]
async fn the_next_coordinator_sends_the_markers_without_a_request() {
    let mut fixture = Fixture::with_pending_offset(1).await;
    fixture.cluster.block_requests(1, 2);
    fixture.end(Commit).await.unwrap();
    assert_eq!(fixture.stable_offset().await, UNSTABLE);
    fixture.kill_leader(TRANSACTION_STATE).await;
    fixture.cluster.clock.sleep(SECOND / 10).await;
    assert_eq!(fixture.stable_offset().await, Ok(1));
    let metrics = fixture.cluster.broker(3).transaction_metrics().await;
    assert_eq!((metrics.partitions_active, metrics.shards.transactional_ids), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn the_next_group_coordinator_replays_committed_aborted_and_pending_offsets() {
    let mut fixture = Fixture::with_pending_offset(1).await;
    for (result, next) in [(Commit, 2), (Abort, 3)] {
        fixture.producer = fixture.end(result).await.unwrap();
        assert_eq!(fixture.send_offset(ID, next, 5).await, ErrorCode::NONE);
    }
    fixture.kill_leader(CONSUMER_OFFSETS).await;
    assert_eq!(fixture.stable_offset().await, UNSTABLE);
    // The transaction times out.
    fixture.cluster.clock.sleep(60 * SECOND).await;
    assert_eq!(fixture.stable_offset().await, Ok(1));
}
