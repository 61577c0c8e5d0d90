//! Common code of the handler tests: a broker that is not started, and connections to its handlers.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use quorate_protocol::{
    apis::ApiKey,
    bodies::{self, RequestBody, StrBytes},
    builder::BatchBuilder,
    compression::Codec,
    header::{self, InternalFields, RequestHeader},
    topics::TopicRef,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use uuid::Uuid;

use super::{Handlers, Limits, find_api, serve};
use crate::{
    broker::{
        Broker, BrokerConfig,
        config::{ClusterDefaults, ListenerConfig, ListenerPurpose, Timings},
    },
    ids::{BrokerEpoch, LeaderEpoch, LogIndex, NodeId, PartitionEpoch, PartitionId, TopicId},
    log::{FileCache, Log, LogContext, RecoveryOptions, SyncScope},
    metadata::{
        Image,
        command::SecurityProtocol,
        image::{
            self, BootstrapMetadata, Configs, DurabilityLevel, Endpoint, Nodes, Partition, ProcessRoles,
            Topic,
        },
    },
    partition::{
        replica::{Replica, WorkQueues},
        settings::Settings,
    },
    runtime::{Clock, Connection, RealDisk, RealNetwork, Rng, Runtime, TaskScope},
};

pub(super) const LIMITS: Limits = Limits {
    request_bytes: 1 << 20,
    queued_bytes: 4 << 20,
    fetch_bytes: 1 << 20,
    fetch_sessions: 10,
    idle: Some(Duration::from_secs(600)),
};

/// A broker with node id 1 and without metadata.
pub(super) fn broker() -> Arc<Broker> {
    let listener = |name: &str, purpose| ListenerConfig {
        name: name.to_owned(),
        protocol: SecurityProtocol::Plaintext,
        purpose,
    };
    let config = BrokerConfig {
        node: NodeId(1),
        roles: ProcessRoles { broker: true, controller: true },
        listeners: vec![
            listener("PLAINTEXT", ListenerPurpose::Client),
            listener("INTERNAL", ListenerPurpose::InterBroker),
            listener("CONTROLLER", ListenerPurpose::Controller),
        ],
        inter_broker_listener: "INTERNAL".to_owned(),
        has_backend_listeners: false,
        voters: BTreeMap::new(),
        rack: None,
        log_dirs: Vec::new(),
        metadata_dir: std::path::PathBuf::new(),
        backend: "memory".to_owned(),
        bootstrap: ClusterDefaults { durability: DurabilityLevel::Synced, defaults: Configs::new() },
        file: Configs::new(),
        timings: Timings::default(),
    };
    let runtime = Runtime {
        // It follows a runtime with paused time.
        clock: Clock::simulated(Clock::system().wall_ms()).0,
        rng: Rng::seeded(1),
        disk: Arc::new(RealDisk),
        network: Arc::new(RealNetwork),
        tasks: TaskScope::single_threaded(),
    };
    Broker::new(config, runtime)
}

/// The client side of a connection to the handlers.
pub(super) struct Peer(pub(super) DuplexStream);

impl Peer {
    pub(super) fn connect(handlers: &Arc<Handlers>, listener: &str) -> Self {
        Self::connect_with(handlers, listener, 64 << 10)
    }

    /// A connection with buffers of `system_bytes` in each direction.
    pub(super) fn connect_with(handlers: &Arc<Handlers>, listener: &str, system_bytes: usize) -> Self {
        let (near, far) = tokio::io::duplex(system_bytes);
        let broker = &handlers.broker;
        let listener = broker.config.listener(listener).expect("a listener").clone();
        let (handlers, tasks) = (handlers.clone(), broker.runtime.tasks.clone());
        let peer = "127.0.0.1:9".parse().expect("an address");
        broker.runtime.tasks.spawn(async move {
            serve(handlers, tasks, Connection::Memory(near), peer, &listener).await;
        });
        Self(far)
    }

    pub(super) async fn send_raw(&mut self, frame: &[u8]) {
        // The handlers may have closed the connection, which some tests expect.
        let _ = self.0.write_i32(i32::try_from(frame.len()).unwrap()).await;
        let _ = self.0.write_all(frame).await;
    }

    pub(super) async fn send(&mut self, key: ApiKey, version: i16, correlation_id: i32, body: &[u8]) {
        self.send_raw(&framed(key, version, correlation_id, body)).await;
    }

    /// Returns the next response; `None` if the connection was closed.
    pub(super) async fn receive(&mut self) -> Option<Bytes> {
        let length = self.0.read_i32().await.ok()?;
        let mut frame = vec![0; usize::try_from(length).unwrap()];
        self.0.read_exact(&mut frame).await.ok()?;
        Some(frame.into())
    }

    /// Sends a request and returns its response.
    pub(super) async fn call<R: RequestBody>(&mut self, request: &R, version: i16) -> R::Response {
        let key = ApiKey(R::KEY);
        let mut body = BytesMut::new();
        bodies::encode(&mut body, request, key, version).unwrap();
        self.send(key, version, 77, &body).await;
        let frame = self.receive().await.expect("an response");
        let flexible = find_api(key).unwrap().has_flexible_response_header(version);
        let (correlation_id, _, body) = header::read_response(frame, flexible).unwrap();
        assert_eq!(correlation_id, 77);
        bodies::decode_response::<R>(body, version).unwrap()
    }
}

/// Encodes a request without its length.
pub(super) fn framed(key: ApiKey, version: i16, correlation_id: i32, body: &[u8]) -> BytesMut {
    let header = RequestHeader {
        key,
        version,
        correlation_id,
        client_id: Some(b"test"),
        internal_fields: InternalFields::default(),
    };
    let mut frame = BytesMut::new();
    let flexible = find_api(key).is_some_and(|api| api.is_flexible(version));
    header::write_request(&mut frame, &header, flexible);
    frame.extend_from_slice(body);
    frame
}

/// A topic "t" on a node that leads it, alone or with node 2 as a follower.
pub(super) struct Bench {
    pub(super) handlers: Arc<Handlers>,
    /// Partition 0.
    pub(super) replica: Arc<Replica>,
    /// Every partition that this node leads.
    pub(super) replicas: Vec<Arc<Replica>>,
    /// The metadata of each.
    pub(super) state: Partition,
    pub(super) topic: TopicId,
    pub(super) shared: Arc<crate::log::LogDirState>,
    _dir: tempfile::TempDir,
}

impl Bench {
    /// One partition on this node, and another that node 2 leads.
    pub(super) fn new(durability: DurabilityLevel, replicas: &[i32]) -> Self {
        Self::with_partitions(durability, replicas, 1)
    }

    /// `count` partitions on this node, and another that node 2 leads.
    pub(super) fn with_partitions(durability: DurabilityLevel, replicas: &[i32], count: i32) -> Self {
        let broker = broker();
        let dir = tempfile::tempdir().unwrap();
        let topic = TopicId(Uuid::from_bytes([7; 16]));
        let nodes: Nodes = replicas.iter().map(|node| NodeId(*node)).collect();
        let state = Partition {
            leader: NodeId(1),
            leader_epoch: LeaderEpoch(3),
            partition_epoch: PartitionEpoch(5),
            replicas: nodes.clone(),
            isr: nodes,
            ..Partition::default()
        };
        broker.publish(Arc::new(image(broker.incarnation, topic, &state, count)));
        let parts = LogContext {
            disk: broker.runtime.disk.clone(),
            file_cache: FileCache::new(16),
            clock: broker.runtime.clock.clone(),
            shared: Arc::default(),
        };
        let settings = Settings { durability, ..Settings::default() };
        let replicas: Vec<_> = (0..count)
            .map(|index| {
                let dir = dir.path().join(format!("t-{index}"));
                broker.runtime.disk.create_dir_all(&dir).unwrap();
                let (log, _) = Log::open(&dir, settings.log, &parts, RecoveryOptions::unknown()).unwrap();
                let id = PartitionId { topic, index };
                let place = (NodeId(1), broker.runtime.clock.clone());
                Replica::new(id, "t".into(), log, settings, place, WorkQueues::default()).unwrap()
            })
            .collect();
        for replica in &replicas {
            apply_state(replica, &state);
            broker.partitions.insert(replica.clone());
        }
        let (replica, handlers) = (replicas[0].clone(), Handlers::with_limits(broker, LIMITS));
        Self { handlers, replica, replicas, state, topic, shared: parts.shared, _dir: dir }
    }

    /// Publishes an image in which node 2 leads all partitions. The replicas keep their roles.
    pub(super) fn move_leaderships(&self) {
        let (broker, count) = (&self.handlers.broker, self.replicas.len() as i32);
        let moved = Partition { leader: NodeId(2), leader_epoch: LeaderEpoch(4), ..self.state.clone() };
        broker.publish(Arc::new(image(broker.incarnation, self.topic, &moved, count)));
    }

    /// Makes the topic one of the mirror "old", in the image and in the first replica.
    pub(super) fn set_mirror_state(&self, state: crate::metadata::mirror::MirrorState) {
        let mut image = Image::clone(&self.handlers.broker.image());
        let mirrored = Arc::make_mut(Arc::make_mut(&mut image.mirrors).topics.entry(self.topic).or_default());
        (mirrored.mirror, mirrored.state) = ("old".to_owned(), state.into());
        let mirror = crate::partition::replica::PartitionMirror::of(&image, self.replica.partition);
        self.replica.apply_with_mirror(&self.state, mirror, &[], |_| None);
        self.handlers.broker.publish(Arc::new(image));
    }

    /// Syncs the appended records.
    pub(super) async fn sync(&self) {
        if let Some(job) = self.replica.begin_sync(SyncScope::Batches).unwrap() {
            job.run().await.unwrap();
            self.replica.finish_sync(job);
        }
    }

    /// The topic, as a version names it.
    pub(super) fn named(&self, by_id: bool) -> TopicRef {
        if by_id { TopicRef::Id(self.topic) } else { TopicRef::Name(StrBytes::from_static_str("t")) }
    }
}

/// Applies a partition's state while all brokers are unfenced.
pub(super) fn apply_state(replica: &Arc<Replica>, state: &Partition) {
    replica.apply_partition_state(state, |node| Some(BrokerEpoch(i64::from(node.0) * 100)));
}

/// Two brokers, both alive, and the topic with `count` partitions of one state and one that node 2 leads.
pub(super) fn image(incarnation: Uuid, topic: TopicId, state: &Partition, count: i32) -> Image {
    let mut image = Image {
        index: LogIndex(9),
        bootstrap: Some(BootstrapMetadata {
            cluster: Uuid::from_bytes([1; 16]),
            generation: 1,
            durability: DurabilityLevel::Synced,
        }),
        ..Image::default()
    };
    for node in [1, 2] {
        let endpoint = |listener: &str, port| Endpoint {
            listener: listener.to_owned(),
            host: format!("host{node}"),
            port,
            protocol: SecurityProtocol::Plaintext,
        };
        let registered = image::BrokerRegistration {
            node: NodeId(node),
            epoch: BrokerEpoch(i64::from(node) * 100),
            incarnation: if node == 1 { incarnation } else { Uuid::from_bytes([2; 16]) },
            directories: Vec::new(),
            endpoints: vec![endpoint("PLAINTEXT", 9092), endpoint("INTERNAL", 9095)],
            rack: None,
            roles: ProcessRoles { broker: true, controller: true },
            features: BTreeMap::new(),
            fenced: false,
            shutting_down: false,
            unfenced_epoch: None,
        };
        image.brokers.insert(NodeId(node), Arc::new(registered));
    }
    let name: Arc<str> = "t".into();
    image.names.insert(name.clone(), topic);
    let moved = Partition { leader: NodeId(2), ..state.clone() };
    let partitions = (0..count).map(|_| state.clone()).chain([moved]).collect();
    image.topics.insert(
        topic,
        Arc::new(Topic { id: topic, name, partitions, configs: Arc::default(), synced_since: None }),
    );
    image
}

/// One batch of `count` records.
pub(super) fn batch(count: i32) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None.into());
    for record in 0..count {
        builder = builder.simple(1_000, None, Some(format!("record {record}").as_bytes()));
    }
    builder.build().unwrap().into()
}
