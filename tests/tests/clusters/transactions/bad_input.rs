//! Invalid and delayed requests of transactional producers. Each gets Kafka's error, and leaves no record and no open transaction.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::runtime::Runtime;
use quorate_core::{
    ids::ProducerId,
    protocol::{
        apis::ApiKey,
        bodies::{
            self, AddPartitionsToTxnRequest, DeleteTopicsRequest, EndTxnRequest, FindCoordinatorRequest,
            InitProducerIdRequest, ListOffsetsRequest, RequestBody,
            add_partitions_to_txn_request::AddPartitionsToTxnTopic,
            list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
            text, topic_name,
        },
        builder::BatchBuilder,
        client::Client,
        compression::Codec,
        errors::ErrorCode,
        header::InternalFields,
        produce::{ProducePartition, ProduceRequest, ProduceResponse},
        schemas,
        topics::TopicRef,
        transaction::{Marker, TransactionResult, TransactionVersion},
        write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse},
    },
};
use quorate_tests::cluster::{Backend, Cluster, wait_for};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The errors of a node that is not, or not yet, the leader or coordinator.
const RETRIABLE: [ErrorCode; 8] = [
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::OFFSET_NOT_AVAILABLE,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::CONCURRENT_TRANSACTIONS,
];

#[test]
fn invalid_and_delayed_requests_change_nothing() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, "transaction.state.log.num.partitions=1\n");
    cluster.wait_ready();
    invalid_batches(&Producer::start(&cluster, "invalid"));
    delayed_requests(&Producer::start(&cluster, "delayed"));
    older_clients(&Producer::start(&cluster, "older"));
    deleted_topic(&Producer::start(&cluster, "deleted"));
    aborted_by_operator(&Producer::start(&cluster, "aborted"), &cluster);
    moved_coordinator(&Producer::start(&cluster, "moved"), &mut cluster);
}

fn invalid_batches(producer: &Producer) {
    let (id, other) = (Some(producer.name), Producer { id: ProducerId(1 << 40), ..producer.clone() });
    let newer = Producer { epoch: producer.epoch + 1, ..producer.clone() };
    for (id, batches, error) in [
        (id, vec![producer.marker().batch(0)], ErrorCode::INVALID_RECORD),
        (None, vec![producer.batch(0)], ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
        (Some("unknown"), vec![producer.batch(0)], ErrorCode::INVALID_PRODUCER_ID_MAPPING),
        (id, vec![other.batch(0)], ErrorCode::INVALID_PRODUCER_ID_MAPPING),
        (id, vec![producer.batch(0), other.batch(0)], ErrorCode::INVALID_PRODUCER_ID_MAPPING),
        (id, vec![newer.batch(0)], ErrorCode::INVALID_PRODUCER_EPOCH),
        (id, vec![producer.batch(-1)], ErrorCode::INVALID_RECORD),
        (id, vec![producer.batch(1)], ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER),
    ] {
        assert_eq!(producer.send_batches(12, id, batches), Err(error));
    }
    assert_eq!(producer.produce(12, 0), Ok(0));
    assert_eq!(producer.produce(12, 2), Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER));
    assert_eq!(newer.produce(12, 0), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    let plain = producer.builder(1).build().expect("a batch");
    assert_eq!(producer.send_batches(12, None, vec![plain]), Err(ErrorCode::INVALID_TXN_STATE));
    let anonymous = Marker { producer: ProducerId(-1), ..producer.marker() };
    assert_eq!(producer.write_marker(anonymous), Err(ErrorCode::INVALID_REQUEST));
    producer.end(5, true).expect("a commit").await_offsets(2, 2);
}

fn delayed_requests(first: &Producer) {
    assert_eq!([first.produce(12, 0), first.produce(12, 0)], [Ok(0); 2]);
    let second = first.end(5, false).expect("an abort");
    second.await_offsets(2, 2);
    assert_eq!([first.produce(12, 0), first.produce(12, 1)], [Err(ErrorCode::INVALID_PRODUCER_EPOCH); 2]);
    assert_eq!(first.end(5, false).map(|again| again.epoch), Ok(second.epoch));
    assert_eq!(second.write_marker(second.marker()), Ok(()));

    assert_eq!(second.produce(12, 0), Ok(2));
    assert_eq!(first.produce(12, 1), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    assert_eq!(first.add_partition(), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(first.end(5, false).err(), Some(ErrorCode::PRODUCER_FENCED));
    assert_eq!(second.write_marker(second.marker()), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    let deposed = Marker { producer_epoch: second.epoch + 1, coordinator_epoch: -1, ..second.marker() };
    assert_eq!(second.write_marker(deposed), Err(ErrorCode::TRANSACTION_COORDINATOR_FENCED));
    second.await_offsets(2, 3);
    second.end(5, true).expect("a commit").await_offsets(4, 4);
}

/// Their epoch stays, so only the coordinator can detect a batch that was delayed past the end of its transaction.
fn older_clients(producer: &Producer) {
    for (sequence, version) in (0..).zip(3..=11) {
        let not_added =
            if version < 11 { ErrorCode::INVALID_TXN_STATE } else { ErrorCode::TRANSACTION_ABORTABLE };
        assert_eq!(producer.produce(version, sequence), Err(not_added));
        assert_eq!(producer.add_partition(), Ok(()));
        assert_eq!(producer.produce(version, sequence), Ok(i64::from(sequence) * 2));
        producer.end(3, false).expect("an abort");
        let end = i64::from(sequence + 1) * 2;
        producer.await_offsets(end, end);
    }
}

fn deleted_topic(producer: &Producer) {
    let kept = Producer { topic: "invalid", ..producer.clone() };
    assert_eq!([producer.produce(12, 0), kept.produce(12, 0)], [Ok(0), Ok(2)]);
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(producer.topic)]);
    let deleted = producer
        .call(&request.with_timeout_ms(30_000), 5, |deleted| (head(deleted.responses).error_code, ()));
    assert_eq!(deleted, Ok(()));
    assert_eq!(kept.end(5, true).expect("a commit").produce(12, 0), Ok(4));
}

/// The producer reacts to its failed send as applications do: it aborts, to obtain the epoch for its next transaction.
fn aborted_by_operator(producer: &Producer, cluster: &Cluster) {
    assert_eq!(producer.produce(12, 0), Ok(0));
    let aborted = cluster.quorate(&["transaction", "abort", producer.name], "");
    assert!(aborted.ok, "{aborted:?}");
    producer.await_offsets(2, 2);
    assert_eq!(producer.produce(12, 1), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    assert_eq!(producer.end(5, false).err(), Some(ErrorCode::PRODUCER_FENCED));
}

fn moved_coordinator(producer: &Producer, cluster: &mut Cluster) {
    let later = Producer { topic: "delayed", ..producer.clone() };
    assert_eq!(producer.produce(12, 0), Ok(0));
    cluster.node(producer.coordinator()).kill();
    assert_eq!(
        [producer.produce(12, 0), producer.produce(12, 1), later.produce(12, 0)],
        [Ok(0), Ok(1), Ok(4)]
    );
    producer.end(5, true).expect("a commit").await_offsets(3, 3);
    later.await_offsets(6, 6);
}

/// Writes to partition 0 of a topic, with a new connection for each request.
#[derive(Clone)]
pub(super) struct Producer {
    bootstrap: String,
    name: &'static str,
    topic: &'static str,
    id: ProducerId,
    epoch: i16,
}

impl Producer {
    /// Creates a topic and a transactional id of the same name.
    pub(super) fn start(cluster: &Cluster, name: &'static str) -> Self {
        cluster.create_topic(name, 1, 3);
        let new = Self { bootstrap: cluster.bootstrap(), name, topic: name, id: ProducerId(-1), epoch: -1 };
        new.coordinator();
        let request = InitProducerIdRequest::default().with_transactional_id(Some(text(name).into()));
        let given =
            new.call(&request.with_transaction_timeout_ms(600_000), 5, |given| (given.error_code, given));
        let given = given.expect("a producer id");
        Self { id: ProducerId(given.producer_id.0), epoch: given.producer_epoch, ..new }
    }

    pub(super) fn coordinator(&self) -> u32 {
        let request = FindCoordinatorRequest::default().with_key(text(self.name)).with_key_type(1);
        self.call(&request, 3, |found| (found.error_code, found.node_id.0.unsigned_abs()))
            .expect("a coordinator")
    }

    fn builder(&self, sequence: i32) -> BatchBuilder {
        BatchBuilder::new(Codec::None.into()).producer(self.id, self.epoch, sequence).simple(-1, None, None)
    }

    fn batch(&self, sequence: i32) -> Vec<u8> {
        self.builder(sequence).transactional().build().expect("a batch")
    }

    /// The marker that has aborted the transaction before this epoch, from any later coordinator.
    fn marker(&self) -> Marker {
        let (result, version) = (TransactionResult::Abort, TransactionVersion::V2);
        Marker { producer: self.id, producer_epoch: self.epoch, coordinator_epoch: i32::MAX, result, version }
    }

    fn produce(&self, version: i16, sequence: i32) -> Result<i64, ErrorCode> {
        self.send_batches(version, Some(self.name), vec![self.batch(sequence)])
    }

    /// Sends a batch to each partition, and returns the offset in the first.
    fn send_batches(&self, version: i16, id: Option<&str>, batches: Vec<Vec<u8>>) -> Result<i64, ErrorCode> {
        let partitions = (0..).zip(batches).map(|(index, batch)| ProducePartition {
            topic: TopicRef::Name(text(self.topic)),
            index,
            records: Some(batch.into()),
        });
        let (partitions, mut body) = (partitions.collect(), BytesMut::new());
        ProduceRequest { transactional_id: id.map(text), acks: -1, timeout_ms: 30_000, partitions }
            .encode(&mut body, version);
        self.exchange(ApiKey::PRODUCE, version, &body, |body| {
            let result = head(ProduceResponse::decode(&body, version).expect("a response").partitions);
            (result.error.0, result.base_offset.0)
        })
    }

    fn write_marker(&self, marker: Marker) -> Result<(), ErrorCode> {
        let mut body = BytesMut::new();
        WriteTxnMarkersRequest { markers: vec![(marker, vec![(text(self.topic), vec![0])])], fence: None }
            .encode(&mut body, 2);
        self.exchange(ApiKey::WRITE_TXN_MARKERS, 2, &body, |body| {
            let (_, topics) = head(WriteTxnMarkersResponse::decode(&body, 2).expect("a response").markers);
            let (_, error) = head(head(topics).1);
            (error.0, ())
        })
    }

    pub(super) fn add_partition(&self) -> Result<(), ErrorCode> {
        let topic =
            AddPartitionsToTxnTopic::default().with_name(topic_name(self.topic)).with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(self.name).into())
            .with_v3_and_below_producer_id(self.id.0.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        self.call(&request, 3, |added| {
            (head(head(added.results_by_topic_v3_and_below).results_by_partition).partition_error_code, ())
        })
    }

    pub(super) fn end_request(&self, commits: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(text(self.name).into())
            .with_producer_id(self.id.0.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commits)
    }

    /// Returns the producer with the epoch of the response.
    pub(super) fn end(&self, version: i16, commits: bool) -> Result<Self, ErrorCode> {
        self.call(&self.end_request(commits), version, |ended| {
            (ended.error_code, Self { epoch: ended.producer_epoch, ..self.clone() })
        })
    }

    fn await_offsets(&self, last_stable: i64, high_watermark: i64) {
        let latest = |isolation| {
            let partitions = vec![ListOffsetsPartition::default().with_timestamp(-1)];
            let topic =
                ListOffsetsTopic::default().with_name(topic_name(self.topic)).with_partitions(partitions);
            let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
            self.call(&request.with_isolation_level(isolation), 7, |listed| {
                let listed = head(head(listed.topics).partitions);
                (listed.error_code, listed.offset)
            })
        };
        let name = format!("the offsets {last_stable} and {high_watermark} in {}", self.topic);
        wait_for(&name, TIMEOUT, || {
            ([1, 0].map(latest) == [Ok(last_stable), Ok(high_watermark)]).then_some(())
        });
    }

    pub(super) fn call<R: RequestBody, T>(
        &self,
        request: &R,
        version: i16,
        read: impl Fn(R::Response) -> (i16, T),
    ) -> Result<T, ErrorCode> {
        let (key, mut body) = (ApiKey(R::KEY), BytesMut::new());
        bodies::encode(&mut body, request, key, version).expect("a valid request");
        self.exchange(key, version, &body, |body| {
            read(bodies::decode_response::<R>(body, version).expect("a response"))
        })
    }

    /// Sends a request to each node in turn, until `read` finds no retriable error.
    fn exchange<T>(
        &self,
        key: ApiKey,
        version: i16,
        body: &[u8],
        read: impl Fn(Bytes) -> (i16, T),
    ) -> Result<T, ErrorCode> {
        let tokio = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let write = |buffer: &mut BytesMut| {
            buffer.extend_from_slice(body);
            Ok(())
        };
        let send = |address: &str| {
            tokio.block_on(async {
                let client = Client::connect(&Runtime::real(), address, "test", TIMEOUT).await.ok()?;
                let sent =
                    client.send(schemas::find(key)?, version, InternalFields::default(), write, TIMEOUT);
                Some(read(sent.await.ok()?.1))
            })
        };
        let (error, value) = wait_for(&format!("{key} of {}", self.name), TIMEOUT, || {
            self.bootstrap
                .split(',')
                .filter_map(send)
                .find(|(error, _)| !RETRIABLE.contains(&ErrorCode(*error)))
        });
        if error == 0 { Ok(value) } else { Err(ErrorCode(error)) }
    }
}

fn head<T>(results: impl IntoIterator<Item = T>) -> T {
    results.into_iter().next().expect("a result")
}
