//! Whole nodes in one thread: memory backend, simulated network and disks, real listeners.

use std::{collections::BTreeMap, net::SocketAddr, ops::Range, sync::Arc, time::Duration};

use bytes::BytesMut;
use quorate_consensus::memory::{MemoryCluster, MemoryConfig};
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        self, BrokerId, BrokerRegistrationRequest, CreateTopicsRequest, CreateTopicsResponse,
        DeleteTopicsRequest, IncrementalAlterConfigsRequest,
        create_topics_request::CreatableTopic,
        delete_topics_request::DeleteTopicState,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        text, topic_name,
    },
    errors::ErrorCode,
    header::InternalFields,
};
use uuid::Uuid;

use crate::{
    broker::{
        BoundListeners, Broker, BrokerConfig, BrokerState, ClientIdentity, ControllerLocation, ForwardError,
        StorageState,
        config::{ClusterDefaults, ListenerConfig, ListenerPurpose, Timings},
        controller::service::{self, ControllerRequest, Peer},
        controller_client::registration,
        metadata_log::{image_file, testing::MemoryLogs},
        security::Security,
        start::{Constructed, Started},
        storage::previous_run::RunFile,
    },
    handler::{self, Handlers},
    ids::{DirectoryId, LogIndex, NodeId, base64_id},
    metadata::{
        Image,
        command::{Command, NoOp, SecurityProtocol},
        image::{Configs, DurabilityLevel, Endpoint, ProcessRoles},
    },
    runtime::{
        Clock, Listener, Rng, Runtime, TaskScope,
        simulated::{Crash, SimulatedDisk, SimulatedNetwork},
    },
    tiered::store::ObjectStore,
};

const ELECTION: Duration = Duration::from_millis(500);

/// A cluster of brokers with a simulated clock, network and disks, and the in-memory consensus backend.
pub(crate) struct SimulatedCluster {
    pub(crate) clock: Clock,
    pub(crate) network: SimulatedNetwork,
    /// The log of the first generation.
    pub(crate) consensus: MemoryCluster,
    pub(crate) logs: MemoryLogs,
    /// The node that starts without its backend.
    pub(crate) in_recovery: Option<i32>,
    pub(crate) nodes: BTreeMap<i32, Node>,
    pub(crate) disks: BTreeMap<i32, SimulatedDisk>,
    /// Changes the configuration of each node that starts.
    pub(crate) configure: fn(&mut BrokerConfig),
    /// Returns the security settings of each node that starts.
    pub(crate) security: fn(&BrokerConfig) -> Security,
    /// Replaces the network of each node that starts.
    pub(crate) wrap_network: fn(&mut Runtime),
    /// The bucket of each node that starts.
    pub(crate) store: Option<Arc<dyn ObjectStore>>,
    starts: u64,
}

pub(crate) struct Node {
    pub(crate) started: Started,
    pub(crate) handlers: Arc<Handlers>,
    pub(crate) machine: String,
    pub(crate) tasks: TaskScope,
    pub(crate) connections: TaskScope,
}

impl SimulatedCluster {
    pub(crate) fn new(voters: i32) -> Self {
        Self::committing_in(voters, Duration::ZERO..Duration::ZERO)
    }

    fn committing_in(voters: i32, delay: Range<Duration>) -> Self {
        let (clock, _) = Clock::simulated(1_700_000_000_000);
        let tasks = TaskScope::single_threaded();
        let network = SimulatedNetwork::new(clock.clone(), Rng::seeded(1), tasks);
        network.set_delay(Duration::from_micros(100)..Duration::from_millis(1));
        let mut config = MemoryConfig::timed(voters, ELECTION);
        (config.voters, config.delay) = (controllers(voters), delay);
        let consensus = MemoryCluster::new(config, clock.clone(), Rng::seeded(2));
        Self {
            clock,
            network,
            logs: MemoryLogs::new(consensus.clone()),
            in_recovery: None,
            consensus,
            nodes: BTreeMap::new(),
            disks: BTreeMap::new(),
            configure: |_| {},
            security: |_| Security::default(),
            wrap_network: |_| {},
            store: None,
            starts: 0,
        }
    }

    /// Returns three nodes whose brokers are unfenced.
    pub(crate) async fn of_three() -> Self {
        Self::of_three_committing_in(Duration::ZERO..Duration::ZERO).await
    }

    /// As [`Self::of_three`], with `delay` until an entry of the metadata log is committed.
    pub(crate) async fn of_three_committing_in(delay: Range<Duration>) -> Self {
        let mut cluster = Self::committing_in(3, delay);
        for node in 1..=3 {
            cluster.start(node).await;
        }
        cluster.until("all brokers run", |image| live(image) == 3).await;
        cluster
    }

    /// Starts a process of `node` on its machine.
    pub(crate) async fn start(&mut self, node: i32) {
        self.start_with(node, storage_state(node)).await;
    }

    /// As [`SimulatedCluster::start`], with the given state of its log directories.
    pub(crate) async fn start_with(&mut self, node: i32, storage_state: StorageState) {
        let machine = format!("node{node}");
        self.starts += 1;
        let disk = self.disks.entry(node).or_insert_with(|| {
            let disk = SimulatedDisk::new(self.clock.clone(), Rng::seeded(u64::try_from(node).unwrap()));
            disk.mount("/meta".as_ref()).unwrap();
            disk
        });
        let tasks = TaskScope::single_threaded();
        let mut runtime = Runtime {
            clock: self.clock.clone(),
            rng: Rng::seeded(1000 + self.starts),
            disk: Arc::new(disk.clone()),
            network: self.network.machine(&machine),
            tasks: tasks.clone(),
        };
        (self.wrap_network)(&mut runtime);
        let backends = self.logs.backends(config(node), storage_state.directories[0]);
        let mut config = config(node);
        (self.configure)(&mut config);
        let security = (self.security)(&config);
        let mut constructed = Constructed::with_backends(config, security, runtime, backends);
        if let Some(store) = &self.store {
            constructed = constructed.with_object_store(store.clone());
        }
        if self.in_recovery == Some(node) {
            constructed = constructed.for_recovery();
        }
        let connections = TaskScope::single_threaded();
        let handlers = Handlers::new(constructed.broker().clone());
        let bound = bind(constructed.broker(), &handlers, &machine, &connections);
        let started = constructed.bound(bound).start(storage_state).await.unwrap();
        self.nodes.insert(node, Node { started, handlers, machine, tasks, connections });
    }

    pub(crate) fn broker(&self, node: i32) -> &Arc<Broker> {
        self.nodes[&node].started.broker()
    }

    /// The process of a node ends, as by `kill -9`.
    pub(crate) fn kill(&mut self, node: i32) {
        let gone = self.nodes.remove(&node).unwrap();
        gone.tasks.kill();
        gone.connections.kill();
        self.network.kill(&gone.machine);
        self.logs.kill(NodeId(node));
        self.disks[&node].crash(Crash::Process);
    }

    /// Appends so many entries to the metadata log and waits until every node has applied them.
    async fn append_entries(&self, count: usize) {
        let leader = self.broker(self.controller());
        let epoch = leader.image().epoch;
        for _ in 0..count {
            leader.consensus().unwrap().propose(epoch, Command::NoOp(NoOp {}).to_entry()).await.unwrap();
        }
        let index = leader.image().index;
        self.until("all have it", |image| image.index >= index).await;
    }

    pub(crate) fn cut(&self, node: i32) {
        for other in (1..=3).filter(|other| *other != node) {
            self.network.cut(&format!("node{node}"), &format!("node{other}"));
            self.network.cut(&format!("node{other}"), &format!("node{node}"));
        }
    }

    /// Waits until the image of every node is as wanted; returns how long it took.
    pub(crate) async fn until(&self, what: &str, wanted: impl Fn(&Image) -> bool) -> Duration {
        let begun = self.clock.now();
        loop {
            let mut images = self.nodes.values().map(|node| node.started.broker().image_arc());
            let waited = self.clock.now().since(begun);
            if images.all(|image| wanted(&image)) {
                return waited;
            }
            assert!(
                waited < Duration::from_secs(30),
                "{what}: {:#?}",
                self.nodes[&self.controller()].started.broker().image()
            );
            self.clock.sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) async fn create(&self, at: i32, name: &str) -> Result<CreateTopicsResponse, ForwardError> {
        let topic = CreatableTopic::default()
            .with_name(topic_name(name.to_owned()))
            .with_num_partitions(3)
            .with_replication_factor(3);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
        let deadline = self.clock.now().plus(Duration::from_secs(5));
        self.broker(at).forward(&request, &client_identity(), deadline).await
    }

    pub(crate) fn controller(&self) -> i32 {
        self.consensus.leader().unwrap().0.0
    }
}

pub(crate) fn client_identity() -> ClientIdentity {
    ClientIdentity { principal: "User:ANONYMOUS".to_owned(), address: "127.0.0.1".parse().unwrap() }
}

pub(crate) fn live(image: &Image) -> usize {
    image.live_brokers().count()
}

/// The first nodes and their controller listeners.
fn controllers(count: i32) -> BTreeMap<NodeId, String> {
    (1..=count).map(|node| (NodeId(node), format!("node{node}:9093"))).collect()
}

pub(super) fn storage_state(node: i32) -> StorageState {
    let id = Uuid::from_u64_pair(9, u64::try_from(node).unwrap());
    StorageState { directories: vec![DirectoryId(id)], ..StorageState::default() }
}

pub(super) fn config(node: i32) -> BrokerConfig {
    let listener = |name: &str, purpose| ListenerConfig {
        name: name.to_owned(),
        protocol: SecurityProtocol::Plaintext,
        purpose,
    };
    let internal = listener("INTERNAL", ListenerPurpose::InterBroker);
    let controller = listener("CONTROLLER", ListenerPurpose::Controller);
    BrokerConfig {
        node: NodeId(node),
        roles: ProcessRoles { broker: true, controller: node <= 3 },
        listeners: if node <= 3 { vec![internal, controller] } else { vec![internal] },
        inter_broker_listener: "INTERNAL".to_owned(),
        has_backend_listeners: false,
        // The file of a node that came later may name the first voter alone.
        voters: controllers(if node <= 4 { 3 } else { 1 }),
        rack: None,
        log_dirs: vec!["/data".into()],
        metadata_dir: "/meta/data".into(),
        backend: "memory".to_owned(),
        bootstrap: ClusterDefaults { durability: DurabilityLevel::Synced, defaults: Configs::new() },
        file: [("log.segment.delete.delay.ms".to_owned(), "0".to_owned())].into(),
        timings: Timings::default(),
    }
}

/// Binds a broker's listeners and serves what connects.
fn bind(broker: &Broker, handlers: &Arc<Handlers>, machine: &str, connections: &TaskScope) -> BoundListeners {
    let mut bound = BoundListeners::default();
    for (port, listener) in (9092u16..).zip(broker.config.listeners.clone()) {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let sockets = broker.runtime.network.listen(address).unwrap();
        if listener.purpose == ListenerPurpose::Controller {
            bound.controller = Some((machine.to_owned(), port));
        } else {
            let (listener, host) = (listener.name.clone(), machine.to_owned());
            let protocol = SecurityProtocol::Plaintext;
            bound.endpoints.push(Endpoint { listener, host, port, protocol });
        }
        connections.spawn(accept(sockets, handlers.clone(), connections.clone(), listener));
    }
    bound
}

async fn accept(mut sockets: Listener, handlers: Arc<Handlers>, tasks: TaskScope, listener: ListenerConfig) {
    loop {
        let accepted = tokio::select! { biased;
            () = tasks.stopping() => return,
            accepted = sockets.accept() => accepted,
        };
        let Ok((connection, peer)) = accepted else { return };
        let (handlers, scope, listener) = (handlers.clone(), tasks.clone(), listener.clone());
        tasks.spawn(async move { handler::serve(handlers, scope, connection, peer, &listener).await });
    }
}

#[tokio::test(start_paused = true)]
async fn every_broker_is_unfenced_and_a_topic_is_visible_where_it_was_created() {
    let cluster = SimulatedCluster::of_three().await;
    assert_eq!(cluster.broker(1).image().brokers.len(), 3);
    for at in 1..=3 {
        let name = format!("topic-{at}");
        let response = cluster.create(at, &name).await.unwrap();
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        assert!(cluster.broker(at).image().topic(&name).is_some(), "node {at} does not see what it made");
    }
    let again = cluster.create(2, "topic-1").await.unwrap();
    assert_eq!(again.topics[0].error_code, ErrorCode::TOPIC_ALREADY_EXISTS.0);
    let topic = DeleteTopicState::default().with_name(Some(topic_name("topic-1")));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
    let deadline = cluster.clock.now().plus(Duration::from_secs(5));
    let deleted = cluster.broker(3).forward(&request, &client_identity(), deadline).await.unwrap();
    assert_eq!(deleted.responses[0].error_code, 0);
    assert!(cluster.broker(3).image().topic("topic-1").is_none());
}

/// Clients take an empty message for an error's.
#[tokio::test(start_paused = true)]
async fn a_success_has_no_message_and_a_repeated_topic_has_one_result() {
    let cluster = SimulatedCluster::of_three().await;
    let deadline = cluster.clock.now().plus(Duration::from_secs(60));
    let topic = |name: &str| {
        CreatableTopic::default()
            .with_name(topic_name(name.to_owned()))
            .with_num_partitions(1)
            .with_replication_factor(1)
    };
    let topics = ["a", "b", "a"].map(topic).to_vec();
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(5000);
    let created = cluster.broker(2).forward(&request, &client_identity(), deadline).await.unwrap();
    let results: Vec<_> =
        created.topics.iter().map(|topic| (topic.name.as_str(), topic.error_code)).collect();
    assert_eq!(results, [("a", ErrorCode::INVALID_REQUEST.0), ("b", 0)]);
    assert_eq!(created.topics[1].error_message, None);

    let change = AlterableConfig::default().with_name(text("retention.ms")).with_value(Some(text("5")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("b"))
        .with_configs(vec![change]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let altered = cluster.broker(2).forward(&request, &client_identity(), deadline).await.unwrap();
    assert_eq!((altered.responses[0].error_code, &altered.responses[0].error_message), (0, &None));

    let topics = ["b", "c", "c"].map(|name| DeleteTopicState::default().with_name(Some(topic_name(name))));
    let request = DeleteTopicsRequest::default().with_topics(topics.to_vec()).with_timeout_ms(5000);
    let deleted = cluster.broker(3).forward(&request, &client_identity(), deadline).await.unwrap();
    let codes: Vec<i16> = deleted.responses.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [0, ErrorCode::INVALID_REQUEST.0]);
    assert_eq!(deleted.responses[0].error_message, None);
}

#[tokio::test(start_paused = true)]
async fn a_killed_broker_is_fenced_before_its_session_ends_and_unfenced_after_a_restart() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.create(1, "a").await.unwrap();
    let victim = cluster.controller() % 3 + 1;
    cluster.kill(victim);
    let took = cluster.until("it is fenced", |image| live(image) == 2).await;
    assert!(took < Duration::from_millis(300), "{took:?}");
    let led = |image: &Image| image.topic("a").unwrap().partitions.iter().all(|p| p.leader.0 != victim);
    assert!(led(&cluster.broker(cluster.controller()).image()));
    cluster.start(victim).await;
    cluster.until("it is let in", |image| live(image) == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_is_cut_off_is_fenced_when_its_session_ends() {
    let cluster = SimulatedCluster::of_three().await;
    let victim = cluster.controller() % 3 + 1;
    cluster.cut(victim);
    let took = cluster.until("it is fenced", |image| live(image) == 2).await;
    assert!(took > Duration::from_millis(1200) && took < Duration::from_millis(1600), "{took:?}");
    cluster.network.heal_all();
    cluster.until("it is let in", |image| live(image) == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_killed_controller_is_replaced_and_fenced_at_once() {
    let mut cluster = SimulatedCluster::of_three().await;
    let victim = cluster.controller();
    let other = victim % 3 + 1;
    cluster.kill(victim);
    let took = cluster.until("another is the controller", |image| live(image) == 2).await;
    assert!(took < ELECTION * 3 + Duration::from_millis(100), "{took:?}");
    let response = cluster.create(other, "a").await.unwrap();
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    assert!(cluster.broker(other).image().topic("a").is_some());
}

#[tokio::test(start_paused = true)]
async fn a_thousand_leader_changes_bootstrap_the_cluster_once() {
    let cluster = SimulatedCluster::of_three().await;
    let founded = cluster.broker(1).image().bootstrap;
    for round in 0..1000 {
        cluster.consensus.elect(NodeId(round % 3 + 1));
        if round % 7 == 0 {
            cluster.clock.sleep(Duration::from_millis(50)).await;
        }
    }
    let (node, epoch) = cluster.consensus.leader().unwrap();
    let up = |image: &Image| image.controller.as_ref().is_some_and(|c| (c.node, c.epoch) == (node, epoch));
    cluster.until("the last leader is up", up).await;
    assert_eq!(cluster.broker(2).image().bootstrap, founded);
    cluster.until("all brokers are unfenced", |image| live(image) == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_controlled_shutdown_moves_all_leaderships_first() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.create(1, "a").await.unwrap();
    let node = cluster.nodes.remove(&2).unwrap();
    let broker = node.started.broker().clone();
    let begun = cluster.clock.now();
    node.started.stop().await;
    assert_eq!(*broker.state().borrow(), BrokerState::Stopped);
    let took = cluster.clock.now().since(begun);
    assert!(took < Duration::from_secs(1), "{took:?}");
    cluster.until("it is fenced", |image| image.brokers[&NodeId(2)].fenced).await;
    let image = cluster.broker(1).image_arc();
    assert!(image.topic("a").unwrap().partitions.iter().all(|p| p.leader.0 != 2 && p.has_leader()));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_is_not_clean_after_a_failed_sync_that_nobody_has_handled() {
    let mut cluster = SimulatedCluster::of_three().await;
    let node = cluster.nodes.remove(&2).unwrap();
    let broker = node.started.broker().clone();
    broker.runtime.tasks.stop().await;
    cluster.disks[&2].inject("/data", crate::runtime::simulated::Fault::FailSync, 1);
    broker.runtime.disk.sync_dir("/data".as_ref()).unwrap_err();
    assert!(!node.started.stop().await);
    let next =
        RunFile::open(broker.disk.unmonitored(), &broker.config.metadata_dir, true, StorageState::default());
    assert!(next.unwrap().previous.storage.sync_failed);
}

#[tokio::test(start_paused = true)]
async fn a_single_node_bootstraps_and_shuts_down_cleanly() {
    let mut cluster = SimulatedCluster::new(1);
    cluster.start(1).await;
    cluster.until("it runs", |image| live(image) == 1).await;
    let node = cluster.nodes.remove(&1).unwrap();
    let begun = cluster.clock.now();
    node.started.stop().await;
    let took = cluster.clock.now().since(begun);
    assert!(took < Duration::from_secs(1), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_process_whose_registration_is_replaced_stops_and_never_registers_again() {
    let cluster = SimulatedCluster::of_three().await;
    let old = cluster.broker(3).broker_epoch();
    let controller = cluster.broker(cluster.controller());
    let incarnation = Uuid::from_u64_pair(1, 1);
    let listener = |endpoint: &Endpoint| {
        let listener =
            bodies::broker_registration_request::Listener::default().with_name(text(&endpoint.listener));
        listener.with_host(text(&endpoint.host)).with_port(endpoint.port)
    };
    let request = BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(3))
        .with_cluster_id(text(base64_id(controller.image().bootstrap.unwrap().cluster)))
        .with_incarnation_id(incarnation)
        .with_listeners(controller.image().brokers[&NodeId(3)].endpoints.iter().map(listener).collect())
        .with_features(registration::features())
        .with_log_dirs(vec![storage_state(3).directories[0].0]);
    let mut body = BytesMut::new();
    bodies::encode(&mut body, &request, ApiKey::BROKER_REGISTRATION, 4).unwrap();
    let peer = Peer { node: NodeId(3), incarnation };
    let internal_fields =
        InternalFields { controller_epoch: Some(controller.image().epoch), image_index: None };
    let request = ControllerRequest { key: ApiKey::BROKER_REGISTRATION, version: 4, body: body.freeze() };
    service::serve(controller, &peer, request, &internal_fields).await.unwrap();
    cluster.until("it is replaced", |image| image.broker_epoch(NodeId(3)) > old).await;
    let mut fatal = cluster.broker(3).fatal();
    let waiting = fatal.wait_for(Option::is_some);
    let reason = cluster.clock.timeout(Duration::from_secs(2), waiting).await.unwrap().unwrap().clone();
    assert!(reason.unwrap().contains("another process has registered as node 3"));
    let new = cluster.broker(1).image().broker_epoch(NodeId(3));
    cluster.clock.sleep(Duration::from_secs(5)).await;
    assert_eq!(cluster.broker(1).image().broker_epoch(NodeId(3)), new);
}

#[tokio::test(start_paused = true)]
async fn a_controller_without_heartbeats_steps_down_once_and_fences_no_broker() {
    let cluster = SimulatedCluster::of_three().await;
    let isolated = cluster.controller();
    // It still reaches the log, as a node can reach etcd and no broker.
    cluster.cut(isolated);
    let taken = |image: &Image| image.controller.as_ref().is_some_and(|c| c.node.0 != isolated);
    cluster.until("another is the controller", taken).await;
    let others = |node: NodeId| node.0 != isolated;
    let image = cluster.broker(isolated).image_arc();
    assert!(image.brokers.values().all(|broker| !others(broker.node) || !broker.fenced));
    let fenced = |image: &Image| image.brokers.values().filter(|b| b.fenced).count() == 1;
    cluster.until("the isolated one is fenced", fenced).await;
    assert!(cluster.broker(1).image().brokers[&NodeId(isolated)].fenced);
    cluster.network.heal_all();
    cluster.until("all brokers are unfenced", |image| live(image) == 3).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_requests_wait_and_report_that_there_is_no_controller() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.kill(2);
    cluster.kill(3);
    let mut at = cluster.broker(1).controller_location();
    at.wait_for(|at| *at == ControllerLocation::Unknown).await.unwrap();
    let begun = cluster.clock.now();
    assert_eq!(cluster.create(1, "a").await.unwrap_err(), ForwardError::NoController);
    assert!(cluster.clock.now().since(begun) > Duration::from_secs(4));
}

#[tokio::test(start_paused = true)]
async fn the_image_is_durable_and_a_restart_resumes_from_it() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.create(1, "a").await.unwrap();
    cluster.append_entries(10_500).await;
    cluster.clock.sleep(Duration::from_secs(1)).await;
    let before = cluster.broker(3).image_arc();
    cluster.kill(3);
    let disk = cluster.disks[&3].clone();
    let kept = image_file::load(&disk, "/meta/data".as_ref()).unwrap();
    assert!(kept.index.0 >= 10_000 && kept.topic("a").is_some());
    cluster.start(3).await;
    assert!(cluster.broker(3).image().topic("a").is_some(), "loaded from the disk");
    cluster.until("it has caught up", |image| image.index >= before.index).await;
    cluster.start(4).await;
    cluster.until("an observer has taken a snapshot and is in", |image| live(image) == 4).await;
    assert!(cluster.broker(4).image().topic("a").is_some());
}

#[tokio::test(start_paused = true)]
async fn the_log_is_compacted_despite_frequent_restarts() {
    let mut cluster = SimulatedCluster::of_three().await;
    let victim = cluster.controller() % 3 + 1;
    for _ in 0..2 {
        cluster.append_entries(4_500).await;
        cluster.clock.sleep(Duration::from_secs(10)).await;
        assert_eq!(cluster.broker(victim).consensus().unwrap().status().snapshot, LogIndex(0), "too early");
        cluster.kill(victim);
        cluster.start(victim).await;
    }
    cluster.append_entries(1_100).await;
    cluster.clock.sleep(Duration::from_secs(1)).await;
    let snapshot = cluster.broker(victim).consensus().unwrap().status().snapshot;
    assert!(snapshot >= LogIndex(10_000), "{snapshot}");
    cluster.kill(victim);
    cluster.start(victim).await;
    cluster.append_entries(1).await;
    cluster.clock.sleep(Duration::from_secs(1)).await;
    let status = cluster.broker(victim).consensus().unwrap().status();
    assert_eq!(status.snapshot, snapshot, "a restart counts from the last compaction");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_not_a_voter_follows_and_serves_and_survives_its_voter() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.start(4).await;
    cluster.until("the observer is in", |image| live(image) == 4).await;
    let response = cluster.create(4, "a").await.unwrap();
    assert_eq!(response.topics[0].error_code, 0);
    assert!(cluster.broker(4).image().topic("a").is_some());
    for victim in 1..=3 {
        cluster.kill(victim);
        cluster.until("the observer switches voters", |image| live(image) == 3).await;
        cluster.start(victim).await;
        cluster.until("all are in", |image| live(image) == 4).await;
    }
    let response = cluster.create(4, "b").await.unwrap();
    assert_eq!(response.topics[0].error_code, 0);
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_is_reported_to_the_cluster_once() {
    let mut cluster = SimulatedCluster::of_three().await;
    let victim = cluster.controller() % 3 + 1;
    cluster.kill(victim);
    cluster.disks[&victim].crash(Crash::PowerLoss);
    cluster.until("it is fenced", |image| live(image) == 2).await;
    cluster.start(victim).await;
    assert!(cluster.broker(victim).storage_state().unwrap().page_cache_lost);
    cluster.until("it is let in", |image| live(image) == 3).await;
    cluster.clock.sleep(Duration::from_millis(100)).await;
    cluster.kill(victim);
    cluster.until("it is fenced", |image| live(image) == 2).await;
    cluster.start(victim).await;
    assert!(!cluster.broker(victim).storage_state().unwrap().page_cache_lost, "the loss was reported");
}
