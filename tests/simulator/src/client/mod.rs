//! Clients of the simulated cluster. They use the Kafka protocol over the simulated network, and record requests and
//! responses.

mod admin;
mod configurer;
mod consumer;
mod creator;
mod group_member;
mod history;
mod maintenance;
pub(super) mod mirrors;
mod operator;
mod producer;
mod read_committed;
mod reassigner;
pub(super) mod share;
pub(super) mod streams;
pub(super) mod tiering;
mod transactional;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

pub(super) use history::{Cause, History, SuspectedViolation};
use parking_lot::Mutex;
use quorate_consensus::{
    ids::{LeaderEpoch, ProducerId, TopicId},
    runtime::{Clock, Moment, Rng, Runtime, simulated::SimulatedDisk},
};
use quorate_core::protocol::{
    bodies::{
        CreateTopicsRequest, FindCoordinatorRequest, MetadataRequest, MetadataResponse,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        metadata_request::MetadataRequestTopic,
        text, topic_name,
    },
    client::Client,
    errors::ErrorCode,
    transaction::TransactionVersion,
};

use self::{consumer::Mode, operator::Operator, transactional::TransactionalProducer};
use super::{
    Choice,
    node::Shared,
    topics::{
        JOBS, JOBS_PARTITIONS_MAX, OFFSETS, RESTORED, SHARE_STATE, SPARSE, SPARSE_INTERVAL, TRANSACTIONS,
        Topic,
    },
    topology::Topology,
};

const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);

/// The timeout of a request that must not take effect after its client has continued.
const WHOLE_RUN: Duration = Duration::from_secs(120);

/// The member epoch with which a member leaves its group.
const LEAVE_EPOCH: i32 = -1;

const GROUP_MEMBERS: u64 = 3;

const TRANSACTIONAL_PRODUCERS: [TransactionVersion; 3] =
    [TransactionVersion::V0, TransactionVersion::V2, TransactionVersion::V2];

/// Producer id and epoch.
pub(crate) type Identity = (ProducerId, i16);

pub(super) type SharedHistory = Arc<Mutex<History>>;

/// Starts the clients, each on its own machine.
pub(super) fn start(shared: &Shared, topics: &[Topic]) -> SharedHistory {
    let history = SharedHistory::default();
    for number in 0..3 {
        let client = ClusterClient::new(shared, &format!("producer{number}"), u64::from(number));
        let producer = producer::Producer::new(number, topics.to_vec(), client, history.clone());
        shared.tasks.spawn(producer.run());
    }
    let mut number = 100;
    // The consumers rely on a single history.
    for topic in topics.iter().filter(|_| !shared.world.has_tired_operator()) {
        for index in 0..if *topic == JOBS { JOBS_PARTITIONS_MAX } else { topic.partitions } {
            let rereading = (*topic != SPARSE).then_some(Mode::Rereading);
            let committed = shared.world.has(Choice::Transactions).then_some(Mode::Committed);
            for mode in [Some(Mode::Once), rereading, committed].into_iter().flatten() {
                number += 1;
                let client = ClusterClient::new(shared, &format!("consumer{number}"), number);
                let consumer = consumer::Consumer::new(*topic, index, mode, client, history.clone());
                shared.tasks.spawn(consumer.run());
            }
        }
    }
    if shared.tiering.is_some() {
        tiering::start(shared, topics, &history);
    }
    let mut administered = topics.to_vec();
    administered.extend(topics.contains(&JOBS).then_some(SHARE_STATE));
    if shared.world.has(Choice::Transactions) {
        administered.extend([TRANSACTIONS, OFFSETS]);
        for (number, version) in (0..).zip(TRANSACTIONAL_PRODUCERS) {
            let client = ClusterClient::new(shared, &format!("transactional{number}"), 80 + number);
            let producer =
                TransactionalProducer::new(number, version, topics.to_vec(), client, history.clone());
            shared.tasks.spawn(producer.run());
        }
    }
    if !shared.world.has_tired_operator() {
        shared.tasks.spawn(
            admin::Admin::new(administered.clone(), ClusterClient::new(shared, "admin", 99), history.clone())
                .run(),
        );
    }
    start_group(shared, &history);
    start_commands(shared, &administered, &history);
    history
}

/// Starts the members of the classic group or of the consumer group (KIP-848).
fn start_group(shared: &Shared, history: &SharedHistory) {
    for number in 0..GROUP_MEMBERS {
        let client = ClusterClient::new(shared, &format!("member{number}"), 90 + number);
        let member = group_member::GroupMember::new(number, client, history.clone());
        if shared.world.has(Choice::ClassicGroup) {
            shared.tasks.spawn(member.run_classic());
        } else if shared.world.has(Choice::ConsumerGroup) {
            shared.tasks.spawn(member.run_consumer_protocol());
        }
    }
}

/// Starts the operator's commands. Each runs while there are faults, and then completes its work.
fn start_commands(shared: &Shared, topics: &[Topic], history: &SharedHistory) {
    for (number, command) in (300..).zip(Choice::all()).filter(|(_, choice)| shared.world.has(*choice)) {
        let (shared, topics, history) = (shared.clone(), topics.to_vec(), history.clone());
        shared.tasks.clone().spawn(async move {
            for round in (number..).step_by(1000).take_while(|_| !history.lock().finishing) {
                let (client, own) = (ClusterClient::new(&shared, "operator", round), history.clone());
                match command {
                    Choice::TopicChurn => creator::Creator::new(client, own).run().await,
                    Choice::Reassignments => reassigner::run(topics.clone(), client, own).await,
                    Choice::Cordons => maintenance::cordon(client, own).await,
                    Choice::DirectoryMoves => maintenance::move_replicas(&topics, client, own).await,
                    Choice::HeldVersion => maintenance::upgrade(client).await,
                    Choice::Switches => {
                        shared.tasks.spawn(configurer::run(
                            ClusterClient::new(&shared, "configurer", round),
                            own.clone(),
                        ));
                        Operator { client, history: own }.run().await;
                    }
                    _ => return,
                }
                while history.lock().is_calm() {
                    shared.clock.sleep(REQUEST_TIMEOUT).await;
                }
            }
        });
    }
}

/// Changes a config of a topic. The request is repeated, because a broker may be down.
pub(super) fn configure(shared: &Shared, topic: Topic, (name, value): (&'static str, &'static str)) {
    let client = ClusterClient::new(shared, "admin", 99);
    let mut admin = admin::Admin::new(Vec::new(), client, SharedHistory::default());
    shared.tasks.spawn(async move {
        for _ in 0..16 {
            admin.configure(topic.name, name, value).await;
        }
    });
}

/// Returns an operator whose random choices depend on `number`.
pub(super) fn operator(shared: &Shared, history: &SharedHistory, number: u64) -> Operator {
    Operator { client: ClusterClient::new(shared, "operator", number), history: history.clone() }
}

/// Connections and metadata of a client.
pub(super) struct ClusterClient {
    pub(super) clock: Clock,
    pub(super) rng: Rng,
    runtime: Runtime,
    bootstrap: Vec<String>,
    topology: Topology,
    /// Multiplies the pauses. A run with a mirror is long, and its checks read whole logs.
    slowness: u64,
    /// The topics that it creates are tiered.
    is_tiered: bool,
    connections: BTreeMap<String, Client>,
    topics: BTreeMap<&'static str, TopicMetadata>,
}

/// Topic metadata from a Metadata response.
#[derive(Clone, Debug)]
pub(super) struct TopicMetadata {
    pub(super) topic: TopicId,
    pub(super) endpoint: String,
    /// Address of the leader and leader epoch, by partition.
    pub(super) leaders: BTreeMap<i32, (String, LeaderEpoch)>,
}

impl ClusterClient {
    fn new(shared: &Shared, machine: &str, number: u64) -> Self {
        let rng = Rng::seeded(shared.seed ^ (number << 8) ^ 0xC1_1E47);
        let runtime = Runtime {
            clock: shared.clock.clone(),
            rng: rng.clone(),
            disk: Arc::new(SimulatedDisk::new(shared.clock.clone(), rng.clone())),
            network: shared.client_network(machine),
            tasks: shared.tasks.clone(),
        };
        let (bootstrap, topology) = (shared.topology.bootstrap_servers(), shared.topology.clone());
        let clock = shared.clock.clone();
        let slowness = if shared.site.is_some() { 4 } else { 1 };
        let (connections, topics) = Default::default();
        let is_tiered = shared.tiering.is_some();
        Self { clock, rng, runtime, bootstrap, topology, slowness, is_tiered, connections, topics }
    }

    pub(super) async fn pause(&self) {
        self.clock.sleep(Duration::from_millis(self.slowness * (10 + self.rng.below(90)))).await;
    }

    /// Sends a request in the background, after a delay between a round trip and several transactions.
    fn delay(&self, send: impl Future<Output = ()> + Send + 'static) {
        let (clock, delay_ms) = (self.clock.clone(), self.rng.below(4 << self.rng.below(8)));
        self.runtime.tasks.spawn(async move {
            clock.sleep(Duration::from_millis(delay_ms)).await;
            send.await;
        });
    }

    fn any_of<'a, T>(&self, choices: &'a [T]) -> Option<&'a T> {
        choices.get(self.rng.below(choices.len() as u64) as usize)
    }

    fn any_partition(&self, topic: &Topic) -> i32 {
        if *topic == SPARSE {
            let intervals =
                self.clock.now().since(Moment::default()).as_millis() / SPARSE_INTERVAL.as_millis();
            return i32::try_from(intervals).unwrap_or(0) % topic.partitions;
        }
        let grown = self.topics.get(topic.name).filter(|_| *topic == JOBS);
        let count =
            grown.and_then(|grown| grown.leaders.keys().last()).map_or(topic.partitions, |last| last + 1);
        i32::try_from(self.rng.below(count.unsigned_abs().into())).unwrap_or(0)
    }

    /// Returns a connection to an address; `None` if it cannot be opened.
    pub(super) async fn connection(&mut self, endpoint: &str) -> Option<Client> {
        if let Some(client) = self.connections.get(endpoint).filter(|client| !client.is_closed()) {
            return Some(client.clone());
        }
        let client = Client::connect(&self.runtime, endpoint, "simulated", REQUEST_TIMEOUT).await.ok()?;
        self.connections.insert(endpoint.to_owned(), client.clone());
        Some(client)
    }

    pub(super) async fn any_broker(&mut self) -> Option<Client> {
        let endpoint = self.any_of(&self.bootstrap)?.clone();
        self.connection(&endpoint).await
    }

    async fn group_coordinator(&mut self, group: &str) -> Option<Client> {
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(group)]);
        let response = self.any_broker().await?.call(&request, REQUEST_TIMEOUT).await.ok()?;
        let found = response.coordinators.first().filter(|found| found.error_code == 0)?;
        self.connection(&format!("{}:{}", &*found.host, found.port)).await
    }

    /// Drops the connection to an address.
    pub(super) fn disconnect(&mut self, endpoint: &str) {
        self.connections.remove(endpoint);
    }

    /// Returns the metadata of a topic, from the cache or from a broker.
    pub(super) async fn metadata(&mut self, topic: &Topic) -> Option<TopicMetadata> {
        if !self.topics.contains_key(topic.name) {
            let metadata = self.fetch_metadata(topic).await?;
            self.topics.insert(topic.name, metadata);
        }
        self.topics.get(topic.name).cloned()
    }

    /// Removes a topic from the metadata cache.
    pub(super) fn invalidate(&mut self, topic: &Topic) {
        self.topics.remove(topic.name);
    }

    async fn fetch_metadata(&mut self, topic: &Topic) -> Option<TopicMetadata> {
        let client = self.any_broker().await?;
        let response = match client.call(&metadata_request(topic), REQUEST_TIMEOUT).await {
            Ok(response) => response,
            Err(_) => {
                let endpoint = client.endpoint().to_owned();
                self.disconnect(&endpoint);
                return None;
            }
        };
        let code = response.topics.first().map(|topic| ErrorCode(topic.error_code));
        if code == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) && *topic != RESTORED {
            self.create_topic(topic).await;
            return None;
        }
        parse_metadata(&response, client.endpoint())
    }

    async fn create_topic(&mut self, topic: &Topic) {
        let Some(client) = self.any_broker().await else { return };
        let config = |(name, value): &(&'static str, &'static str)| {
            CreatableTopicConfig::default().with_name(text(*name)).with_value(Some(text(*value)))
        };
        let tiered = self.is_tiered.then(|| crate::tiering::topic_configs(topic, &self.rng));
        let topic = CreatableTopic::default()
            .with_name(topic_name(topic.name))
            .with_num_partitions(topic.partitions)
            .with_replication_factor(-1)
            .with_configs(topic.configs.iter().chain(tiered.iter().flatten()).map(config).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(2000);
        // The next Metadata response shows whether the topic exists.
        let _ = client.call(&request, REQUEST_TIMEOUT * 2).await;
    }
}

fn metadata_request(topic: &Topic) -> MetadataRequest {
    let named = MetadataRequestTopic::default().with_name(Some(topic_name(topic.name)));
    MetadataRequest::default().with_topics(Some(vec![named])).with_allow_auto_topic_creation(false)
}

fn parse_metadata(response: &MetadataResponse, endpoint: &str) -> Option<TopicMetadata> {
    let topic = response.topics.first().filter(|topic| topic.error_code == 0)?;
    let mut leaders = BTreeMap::new();
    for partition in &topic.partitions {
        let broker = response.brokers.iter().find(|broker| broker.node_id == partition.leader_id);
        if let Some(broker) = broker {
            let endpoint = format!("{}:{}", broker.host, broker.port);
            leaders.insert(partition.partition_index, (endpoint, LeaderEpoch(partition.leader_epoch)));
        }
    }
    Some(TopicMetadata { topic: TopicId(topic.topic_id), endpoint: endpoint.to_owned(), leaders })
}
