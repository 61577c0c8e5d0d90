//! ShareFetch and ShareAcknowledge on whole nodes in one thread.

mod delivery;
mod failover;
mod sessions;
mod tiered;

use std::{ops::Range, sync::Arc, time::Duration};

use quorate_protocol::{
    batch::Batches,
    bodies::{
        IncrementalAlterConfigsRequest, RequestBody, ShareAcknowledgeRequest, ShareFetchRequest,
        ShareFetchResponse,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        share_acknowledge_response,
        share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic},
        text,
    },
    builder::BatchBuilder,
    client::Client,
    compression::Codec,
    errors::ErrorCode,
    share::{SharePartitionId, StateSummary},
};

use crate::{
    broker::{
        Broker, BrokerConfig,
        cluster_test::{SimulatedCluster, client_identity},
    },
    ids::{PartitionId, TopicId},
    metadata::internal_topics::SHARE_GROUP_STATE,
    partition::{
        replica::{Acks, Replica},
        share::AcknowledgeType::{self, Accept, Reject, Release},
    },
    runtime::Runtime,
};

const GROUP: &str = "workers";
/// The resource types of configs.
const TOPIC_CONFIG: i8 = 2;
const GROUP_CONFIG: i8 = 32;
const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(100);
const NOTHING: [(Range<i64>, i16); 0] = [];

/// Node 1 leads both partitions of the topic `t` and node 2 follows. Node 3 is the share coordinator.
struct Fixture {
    cluster: SimulatedCluster,
    topic: TopicId,
}

impl Fixture {
    async fn new() -> Self {
        Self::starting_at(0, |_| {}).await
    }

    async fn starting_at(start_offset: i64, configure: fn(&mut BrokerConfig)) -> Self {
        let cluster = SimulatedCluster::configured(configure).await;
        cluster.create_assigned(SHARE_GROUP_STATE, &[&[3]]).await;
        cluster.create_assigned("t", &[&[1, 2], &[1, 2]]).await;
        cluster.set_config((TOPIC_CONFIG, "t"), "min.insync.replicas", "1").await;
        let fixture = Self { topic: cluster.broker(1).image().topic("t").unwrap().id, cluster };
        for index in 0..2 {
            fixture.initialize(index, 1, start_offset).await;
        }
        fixture
    }

    fn id(&self, index: i32) -> SharePartitionId {
        SharePartitionId::new(GROUP.into(), PartitionId { topic: self.topic, index })
    }

    fn coordinator(&self) -> &Arc<Broker> {
        self.cluster.broker(3)
    }

    async fn initialize(&self, index: i32, state_epoch: i32, start_offset: i64) {
        let client = self.coordinator().share_state().unwrap();
        client.initialize(&self.id(index), state_epoch, start_offset).await.unwrap();
    }

    async fn summary(&self) -> StateSummary {
        self.coordinator().share_state().unwrap().summarize(&self.id(0)).await.unwrap()
    }

    async fn forward<R: RequestBody>(&self, request: &R) -> R::Response {
        let deadline = self.cluster.clock.now().plus(TIMEOUT);
        self.coordinator().forward(request, &client_identity(), deadline).await.unwrap()
    }

    async fn set_config(&self, (kind, name): (i8, &str), key: &str, value: &str) {
        let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let resource =
            AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource.with_configs(vec![config])]);
        assert_eq!(self.forward(&request).await.responses[0].error_code, 0);
    }

    async fn configure(&self, key: &str, value: &str) {
        self.set_config((GROUP_CONFIG, GROUP), key, value).await;
        self.sleep(SECOND).await;
    }

    async fn sleep(&self, duration: Duration) {
        self.cluster.clock.sleep(duration).await;
    }

    /// Returns the result of `work` and its duration.
    async fn timed<T>(&self, work: impl Future<Output = T>) -> (T, Duration) {
        let begun = self.cluster.clock.now();
        (work.await, self.cluster.clock.now().since(begun))
    }

    fn leader(&self, index: i32) -> Option<Arc<Replica>> {
        let partition = self.id(index).partition;
        let node = self.cluster.nodes.get(&self.coordinator().image().partition(partition)?.leader.0)?;
        node.started.broker().replica(partition).filter(|replica| replica.progress().leads)
    }

    /// Appends `batches` with `records` each.
    async fn produce_to(&self, index: i32, batches: usize, records: usize, value_bytes: usize) {
        let (leader, value) = (self.leader(index).unwrap(), vec![7; value_bytes]);
        let add = |builder: BatchBuilder, _| builder.simple(self.cluster.clock.wall_ms(), None, Some(&value));
        let batch = (0..records).fold(BatchBuilder::new(Codec::None.into()), add).build().unwrap();
        let appended = (0..batches).map(|_| leader.append_as_leader(&batch, Acks::All).unwrap());
        leader.acknowledged(appended.collect::<Vec<_>>().last().unwrap(), Acks::All).await.unwrap();
    }

    /// Appends batches of 10 records to partition 0.
    async fn produce(&self, batches: usize) {
        self.produce_to(0, batches, 10, 10).await;
    }

    async fn kill(&mut self, node: i32) {
        self.cluster.kill(node);
        self.cluster.eventually("another node leads", || self.leader(0).is_some()).await;
    }

    async fn member(&self, id: &str) -> TestMember {
        self.member_at(1, id).await
    }

    async fn member_at(&self, node: i32, id: &str) -> TestMember {
        let runtime =
            Runtime { network: self.cluster.network.machine("client"), ..self.coordinator().runtime.clone() };
        let client = Client::connect(&runtime, &format!("node{node}:9092"), "test", TIMEOUT).await.unwrap();
        TestMember { client, id: id.to_owned(), topic: self.topic, epoch: 0 }
    }
}

struct TestMember {
    client: Client,
    id: String,
    topic: TopicId,
    epoch: i32,
}

fn ranges(offsets: Range<i64>, kind: AcknowledgeType) -> AcknowledgementBatch {
    AcknowledgementBatch::default()
        .with_first_offset(offsets.start)
        .with_last_offset(offsets.end - 1)
        .with_acknowledge_types(vec![kind as i8])
}

/// The acquired ranges of all partitions. Each must begin and end in a batch of the response, and each batch must be needed.
fn acquired(response: &ShareFetchResponse) -> Vec<(Range<i64>, i16)> {
    assert_eq!(ErrorCode(response.error_code), ErrorCode::NONE);
    let mut all = Vec::new();
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        assert_eq!([partition.error_code, partition.acknowledge_error_code], [0, 0], "{partition:?}");
        let headers = Batches::of(&partition.records).map(|batch| *batch.unwrap().header());
        let batches: Vec<_> = headers.map(|header| header.base_offset.0..header.next_offset().0).collect();
        let ranges = partition
            .acquired_records
            .iter()
            .map(|one| (one.first_offset..one.last_offset + 1, one.delivery_count));
        let ranges: Vec<_> = ranges.collect();
        let is_sent = |offset| batches.iter().any(|batch| batch.contains(&offset));
        assert!(ranges.iter().all(|(range, _)| is_sent(range.start) && is_sent(range.end - 1)));
        assert!(
            batches.iter().all(|batch| ranges
                .iter()
                .any(|(range, _)| range.start < batch.end && batch.start < range.end))
        );
        all.extend(ranges);
    }
    all
}

impl TestMember {
    fn topics(&self, index: i32, batches: Vec<AcknowledgementBatch>) -> Vec<FetchTopic> {
        let partition =
            FetchPartition::default().with_partition_index(index).with_acknowledgement_batches(batches);
        vec![FetchTopic::default().with_topic_id(self.topic.0).with_partitions(vec![partition])]
    }

    /// Returns the next request of the session, for 10 records of partition 0.
    fn request(&mut self, max_wait_ms: i32) -> ShareFetchRequest {
        self.epoch += 1;
        ShareFetchRequest::default()
            .with_group_id(Some(text(GROUP)))
            .with_member_id(Some(text(&self.id)))
            .with_share_session_epoch(self.epoch - 1)
            .with_max_wait_ms(max_wait_ms)
            .with_min_bytes(1)
            .with_max_records(10)
            .with_batch_size(10_000)
            .with_topics(self.topics(0, Vec::new()))
    }

    async fn send(&self, request: &ShareFetchRequest) -> ShareFetchResponse {
        self.client.call(request, TIMEOUT).await.unwrap()
    }

    async fn fetch_with(
        &mut self,
        change: impl FnOnce(ShareFetchRequest) -> ShareFetchRequest,
    ) -> ShareFetchResponse {
        let request = change(self.request(0));
        self.send(&request).await
    }

    async fn fetch(&mut self, max_wait_ms: i32) -> Vec<(Range<i64>, i16)> {
        acquired(&self.fetch_with(|request| request.with_max_wait_ms(max_wait_ms)).await)
    }

    async fn fetch_all(&mut self) -> Vec<(Range<i64>, i16)> {
        acquired(&self.fetch_with(|request| request.with_max_records(10_000)).await)
    }

    fn acknowledgement(&mut self, offsets: Range<i64>, kind: AcknowledgeType) -> ShareAcknowledgeRequest {
        self.epoch += 1;
        ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(GROUP)))
            .with_member_id(Some(text(&self.id)))
            .with_share_session_epoch(self.epoch - 1)
            .with_topics(self.topics(0, vec![ranges(offsets, kind)]))
    }

    async fn acknowledge_with(
        &self,
        request: &ShareAcknowledgeRequest,
    ) -> share_acknowledge_response::PartitionData {
        let response = self.client.call(request, TIMEOUT).await.unwrap();
        assert_eq!(ErrorCode(response.error_code), ErrorCode::NONE);
        response.responses[0].partitions[0].clone()
    }

    async fn acknowledge(&mut self, offsets: Range<i64>, kind: AcknowledgeType) -> ErrorCode {
        let request = self.acknowledgement(offsets, kind);
        ErrorCode(self.acknowledge_with(&request).await.error_code)
    }
}
