//! Transactional batches for broker 2 of a simulated cluster with ACLs. Broker 1 is the coordinator.

use std::time::Duration;

use bytes::BytesMut;
use futures_util::FutureExt as _;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        EndTxnRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        text,
    },
    builder::BatchBuilder,
    compression::Codec,
    errors::ErrorCode,
    header,
    produce::{ProducePartition, ProduceRequest, ProduceResponse},
    topics::TopicRef,
    transaction::{Marker, TransactionResult, TransactionVersion},
};

use crate::{
    broker::cluster_test::SimulatedCluster,
    handler::{authorization_test::testing::Secured, testing::Peer},
    ids::ProducerId,
    metadata::{
        internal_topics::TRANSACTION_STATE,
        security::{Operation, PermissionType::Allow, ResourceType},
    },
    runtime::USER_TIMEOUT,
};

const VERSION: i16 = 12;
const PROMPTLY: Duration = Duration::from_millis(200);

/// Partition 2 of `t` has a follower on broker 3.
async fn start() -> Secured {
    let secured = Secured::start().await;
    secured.cluster.create_assigned("t", &[&[2, 1], &[2, 1], &[2, 3]]).await;
    secured.cluster.create_assigned(TRANSACTION_STATE, &[&[1]]).await;
    secured
}

fn log_ends(cluster: &SimulatedCluster) -> [i64; 3] {
    [0, 1, 2].map(|index| cluster.progress_at(2, index).log_end.0)
}

/// A user with a transactional id of the same name.
struct Producer {
    name: &'static str,
    id: ProducerId,
    epoch: i16,
    acks: i16,
    /// The codec and the size of the next values.
    value: (Codec, usize),
    leader: Peer,
    coordinator: Peer,
}

impl Producer {
    async fn init(secured: &Secured, name: &'static str) -> Self {
        let resources = [(ResourceType::Topic, "t"), (ResourceType::TransactionalId, name)];
        secured.add(name, Allow, &resources.map(|(kind, name)| (Operation::Write, kind, name))).await;
        let [mut coordinator, leader] = [1, 2].map(|node| secured.connect(node, "INTERNAL", name));
        let request = InitProducerIdRequest::default().with_transactional_id(Some(text(name).into()));
        let response = coordinator.call(&request.with_transaction_timeout_ms(600_000), 5).await;
        assert_eq!(response.error_code, 0);
        Self {
            name,
            id: ProducerId(response.producer_id.0),
            epoch: response.producer_epoch,
            acks: -1,
            value: (Codec::None, 0),
            leader,
            coordinator,
        }
    }

    /// Sends one record for each pair of partition and sequence number.
    async fn send(&mut self, batches: &[(i32, i32)]) {
        let partitions = batches.iter().map(|(index, sequence)| {
            let builder = BatchBuilder::new(self.value.0.into()).producer(self.id, self.epoch, *sequence);
            let records =
                builder.transactional().simple(1_000, None, Some(&vec![0; self.value.1])).build().unwrap();
            ProducePartition {
                topic: TopicRef::Name(text("t")),
                index: *index,
                records: Some(records.into()),
            }
        });
        let (transactional_id, partitions, mut body) =
            (Some(text(self.name)), partitions.collect(), BytesMut::new());
        ProduceRequest { transactional_id, acks: self.acks, timeout_ms: 2_000, partitions }
            .encode(&mut body, VERSION);
        self.leader.send(ApiKey::PRODUCE, VERSION, 1, &body).await;
    }

    /// The offset or error of each partition of the next response.
    async fn receive(&mut self) -> Vec<Result<i64, ErrorCode>> {
        let (_, _, body) = header::read_response(self.leader.receive().await.unwrap(), true).unwrap();
        let partitions = ProduceResponse::decode(&body, VERSION).unwrap().partitions.into_iter();
        partitions
            .map(|one| if one.error.is_none() { Ok(one.base_offset.0) } else { Err(one.error) })
            .collect()
    }

    async fn produce(&mut self, index: i32, sequence: i32) -> Result<i64, ErrorCode> {
        self.send(&[(index, sequence)]).await;
        self.receive().await[0]
    }

    async fn commit(&mut self) {
        let request = EndTxnRequest::default()
            .with_transactional_id(text(self.name).into())
            .with_producer_id(self.id.0.into())
            .with_producer_epoch(self.epoch);
        let response = self.coordinator.call(&request.with_committed(true), 5).await;
        assert_eq!(response.error_code, 0);
        self.epoch = response.producer_epoch;
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_batch_delays_only_the_later_batches_of_its_partition() {
    let secured = start().await;
    let (cluster, mut alice) = (&secured.cluster, Producer::init(&secured, "alice").await);
    assert_eq!(alice.produce(0, 0).await, Ok(0));
    cluster.block_requests(2, 1);
    for sequence in 0..4 {
        alice.send(&[(1, sequence), (0, sequence + 1)]).await;
    }
    cluster.clock.sleep(PROMPTLY).await;
    assert_eq!(log_ends(cluster), [5, 0, 0]);
    cluster.network.heal_all();
    for offset in 0..4 {
        assert_eq!(alice.receive().await, [Ok(offset), Ok(offset + 1)]);
    }
}

#[tokio::test(start_paused = true)]
async fn deferred_batches_keep_their_order_with_and_without_the_validation_pool() {
    let secured = start().await;
    let mut alice = Producer::init(&secured, "alice").await;
    secured.add("alice", Allow, &[(Operation::AlterConfigs, ResourceType::Topic, "t")]).await;
    for partition in [0, 1] {
        for (sequence, value) in (0..).zip([(Codec::Zstd, 600_000), (Codec::None, 1)].repeat(2)) {
            alice.value = value;
            alice.send(&[(partition, sequence)]).await;
        }
        for offset in 0..4 {
            assert_eq!(alice.receive().await, [Ok(offset)]);
        }
        // The second partition decompresses its batches, which are validated again after their wait.
        let config = AlterableConfig::default()
            .with_name(text("compression.type"))
            .with_value(Some(text("uncompressed")));
        let topic = AlterConfigsResource::default().with_resource_type(2).with_resource_name(text("t"));
        let request =
            IncrementalAlterConfigsRequest::default().with_resources(vec![topic.with_configs(vec![config])]);
        assert_eq!(alice.coordinator.call(&request, 1).await.responses[0].error_code, 0);
        secured.cluster.clock.sleep(PROMPTLY).await;
    }
}

#[tokio::test(start_paused = true)]
async fn later_batches_fail_with_the_first_one_and_are_retried_in_order() {
    let secured = start().await;
    let (cluster, mut alice) = (&secured.cluster, Producer::init(&secured, "alice").await);
    assert_eq!(alice.produce(1, 0).await, Ok(0));
    cluster.block_requests(2, 1);
    alice.send(&[(0, 0)]).await;
    // Shortly before the connection to the coordinator fails.
    cluster.clock.sleep(USER_TIMEOUT.saturating_sub(PROMPTLY)).await;
    alice.send(&[(0, 1)]).await;
    assert_eq!(alice.receive().await, [Err(ErrorCode::NOT_ENOUGH_REPLICAS)]);
    let second = cluster.clock.timeout(PROMPTLY, alice.receive()).await;
    assert_eq!(second.unwrap(), [Err(ErrorCode::NOT_ENOUGH_REPLICAS)]);
    cluster.network.heal_all();
    assert_eq!([alice.produce(0, 0).await, alice.produce(0, 1).await], [Ok(0), Ok(1)]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_behind_a_rejected_one_is_verified_itself() {
    let secured = start().await;
    let mut alice = Producer::init(&secured, "alice").await;
    alice.send(&[(0, 3)]).await;
    assert_eq!(alice.produce(0, 0).await, Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER));
    assert_eq!(alice.receive().await, [Ok(0)]);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_the_coordinator_holds_delays_no_other_producer() {
    let secured = start().await;
    let (mut alice, mut bob) =
        (Producer::init(&secured, "alice").await, Producer::init(&secured, "bob").await);
    let cluster = &secured.cluster;
    assert_eq!(alice.produce(2, 0).await, Ok(0));
    cluster.block_requests(3, 2);
    alice.commit().await;
    alice.send(&[(0, 0)]).await;
    // The first request to the coordinator is shared with Alice's, and the second one follows her retry.
    for index in [0, 1] {
        assert_eq!(cluster.clock.timeout(PROMPTLY, bob.produce(index, 0)).await.unwrap(), Ok(0));
    }
    assert!(alice.receive().now_or_never().is_none());
    assert_eq!(alice.receive().await, [Err(ErrorCode::CONCURRENT_TRANSACTIONS)]);
}

#[tokio::test(start_paused = true)]
async fn acks_1_waits_for_the_followers_and_acks_0_closes_the_connection_on_an_error() {
    let secured = start().await;
    let mut alice = Producer { acks: 0, ..Producer::init(&secured, "alice").await };
    alice.send(&[(2, 0)]).await;
    alice.acks = 1;
    assert_eq!(alice.produce(2, 1).await, Ok(1));
    secured.cluster.block_requests(3, 2);
    assert_eq!(alice.produce(2, 2).await, Err(ErrorCode::REQUEST_TIMED_OUT));
    (alice.acks, alice.epoch) = (0, 77);
    alice.send(&[(0, 0)]).await;
    assert_eq!(alice.leader.receive().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_client_cannot_write_with_the_producer_id_of_another_principal() {
    let secured = start().await;
    let (mut alice, mut bob) =
        (Producer::init(&secured, "alice").await, Producer::init(&secured, "bob").await);
    assert_eq!([alice.produce(0, 0).await, bob.produce(0, 0).await], [Ok(0), Ok(1)]);
    bob.id = alice.id;
    for (name, error) in [
        ("bob", ErrorCode::INVALID_PRODUCER_ID_MAPPING),
        ("alice", ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
    ] {
        bob.name = name;
        assert_eq!([bob.produce(0, 1).await, bob.produce(1, 0).await], [Err(error); 2]);
    }
    alice.leader = secured.connect(2, "INTERNAL", "alice");
    assert_eq!([alice.produce(0, 1).await, alice.produce(1, 0).await], [Ok(2), Ok(0)]);
}

#[tokio::test(start_paused = true)]
async fn a_marker_during_the_verification_rejects_the_batch() {
    let secured = start().await;
    let (cluster, mut alice) = (&secured.cluster, Producer::init(&secured, "alice").await);
    assert_eq!(alice.produce(1, 0).await, Ok(0));
    cluster.block_requests(2, 1);
    alice.send(&[(0, 0)]).await;
    cluster.clock.sleep(PROMPTLY).await;
    let (result, version) = (TransactionResult::Abort, TransactionVersion::V0);
    let marker =
        Marker { producer: alice.id, producer_epoch: alice.epoch, coordinator_epoch: 0, result, version };
    cluster.broker(2).transaction_client().unwrap().send_markers(marker, vec![("t".into(), 0)]).await;
    cluster.network.heal_all();
    assert_eq!(alice.receive().await, [Err(ErrorCode::INVALID_TXN_STATE)]);
}
