//! A single node, and clients that send it arbitrary bytes.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use quorate_consensus::{
    ids::{BrokerEpoch, DirectoryId, NodeId},
    memory::{Memory, MemoryCluster, MemoryConfig},
    runtime::{
        Clock, Connection, Rng, Runtime, TaskScope,
        simulated::{SimulatedDisk, SimulatedNetwork},
    },
};
use quorate_core::{
    broker::{
        BoundListeners, BrokerConfig, BrokerState, ControllerLocation, StorageState,
        config::{ClusterDefaults, ListenerConfig, ListenerPurpose, Timings},
        security::Security,
        start::{Constructed, Started},
    },
    handler::{self, ConnectionContext, Handlers, Limits, find_api},
    metadata::{
        command::SecurityProtocol,
        image::{Configs, DurabilityLevel, Endpoint, ProcessRoles},
    },
    protocol::{
        apis::{Api, ApiKey, ListenerPurposes},
        header::{self, InternalFields, RequestHeader},
        internal::{ConnectionPurpose, HelloRequest},
    },
    security::{Principal, Properties},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use uuid::Uuid;

use super::ALLOCATIONS;

pub(crate) const LIMITS: Limits = Limits {
    request_bytes: 1 << 20,
    queued_bytes: 4 << 20,
    fetch_bytes: 1 << 20,
    fetch_sessions: 10,
    idle: Some(Duration::from_secs(600)),
};

/// The members of a share group, and the share sessions of the node.
pub(crate) const SHARE_LIMIT: usize = 10;

/// The memory that a request may use besides [`BYTES_PER_REQUEST_BYTE`]: connection buffers and fixed responses.
pub(crate) const FIXED_BYTES: usize = 1 << 20;
/// The memory that each byte of a malformed request may use.
const BYTES_PER_REQUEST_BYTE: usize = 64;

/// A single node with a loaded metadata image.
pub(crate) struct Node {
    pub(crate) started: Started,
    handlers: Arc<Handlers>,
    pub(crate) tasks: TaskScope,
}

impl Node {
    pub(crate) async fn start() -> Self {
        Self::start_with(Security::default()).await
    }

    /// Starts a node with an authorizer and delegation tokens. Its clients have logged in as a super user.
    pub(crate) async fn start_secured() -> Self {
        let properties = Properties::from_iter([
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:admin"),
            ("delegation.token.secret.key", "key"),
        ]);
        Self::start_with(Security::read(&config(), &properties).unwrap()).await
    }

    async fn start_with(security: Security) -> Self {
        let (clock, _) = Clock::simulated(1_700_000_000_000);
        let tasks = TaskScope::single_threaded();
        let disk = SimulatedDisk::new(clock.clone(), Rng::seeded(1));
        disk.mount("/meta".as_ref()).unwrap();
        disk.mount("/data".as_ref()).unwrap();
        let network = SimulatedNetwork::new(clock.clone(), Rng::seeded(2), TaskScope::single_threaded());
        let runtime = Runtime {
            clock: clock.clone(),
            rng: Rng::seeded(3),
            disk: Arc::new(disk),
            network: network.machine("node1"),
            tasks: tasks.clone(),
        };
        let election = Duration::from_millis(500);
        let cluster = MemoryCluster::new(MemoryConfig::timed(1, election), clock, Rng::seeded(4));
        let constructed = Constructed::with_security(
            config(),
            security,
            runtime,
            Box::new(Memory::new(&cluster, NodeId(1))),
        );
        let handlers = Handlers::with_limits(constructed.broker().clone(), LIMITS);
        let endpoint = |name: &str, port| Endpoint {
            listener: name.to_owned(),
            host: "node1".to_owned(),
            port,
            protocol: SecurityProtocol::Plaintext,
        };
        let bound = BoundListeners {
            endpoints: vec![endpoint("PLAINTEXT", 9092), endpoint("INTERNAL", 9095)],
            controller: Some(("node1".to_owned(), 9093)),
        };
        let storage_state = StorageState {
            directories: vec![DirectoryId(Uuid::from_bytes([5; 16]))],
            ..StorageState::default()
        };
        let started = constructed.bound(bound).start(storage_state).await.unwrap();
        let mut state = started.broker().state();
        state.wait_for(|state| *state == BrokerState::Running).await.unwrap();
        Self { started, handlers, tasks }
    }

    /// Connects with socket buffers of 16 KiB in either direction.
    pub(crate) fn connect(&self, listener: &str) -> Peer {
        self.connect_with(listener, 16 << 10)
    }

    pub(crate) fn connect_with(&self, listener: &str, system_bytes: usize) -> Peer {
        let (near, far) = tokio::io::duplex(system_bytes);
        let listener = self.started.broker().config.listener(listener).unwrap().clone();
        let (handlers, tasks) = (self.handlers.clone(), self.tasks.clone());
        let address: SocketAddr = "127.0.0.1:9".parse().unwrap();
        let context = Arc::new(ConnectionContext::new(&listener, address));
        if self.started.broker().security.authorizer().is_some() {
            context.set_principal(Principal::user("admin"));
        }
        self.tasks.spawn(async move {
            handler::serve_with_context(handlers, tasks, Connection::Memory(near), context, &listener).await;
        });
        Peer(far)
    }

    /// Connects to the listener that supports an API, and sends the hello request that a controller listener needs.
    pub(crate) async fn connect_for(&self, api: &Api) -> Peer {
        if api.listeners.intersects(ListenerPurposes::CLIENTS) {
            return self.connect("PLAINTEXT");
        }
        let mut peer = self.connect("CONTROLLER");
        if api.key != ApiKey::HELLO {
            let mut body = BytesMut::new();
            let purpose = if api.key == ApiKey::OBSERVE {
                ConnectionPurpose::Observe
            } else {
                ConnectionPurpose::Controller
            };
            HelloRequest { purpose, ..hello(self) }.encode(&mut body);
            peer.send(&framed(ApiKey::HELLO, 0, 1, &body)).await;
            assert!(peer.receive().await.is_some());
        }
        peer
    }

    /// Checks that a well-behaved client is served.
    pub(crate) async fn serves(&self) {
        let mut peer = self.connect("PLAINTEXT");
        peer.send(&framed(ApiKey::API_VERSIONS, 0, 7, &[])).await;
        assert!(peer.receive().await.is_some());
    }
}

pub(crate) fn hello(node: &Node) -> HelloRequest {
    HelloRequest {
        cluster: Uuid::nil(),
        node: NodeId(1),
        directory: DirectoryId::default(),
        incarnation: node.started.broker().incarnation,
        broker_epoch: BrokerEpoch::NONE,
        purpose: ConnectionPurpose::Controller,
    }
}

fn config() -> BrokerConfig {
    let listener = |name: &str, purpose| ListenerConfig {
        name: name.to_owned(),
        protocol: SecurityProtocol::Plaintext,
        purpose,
    };
    BrokerConfig {
        node: NodeId(1),
        roles: ProcessRoles { broker: true, controller: true },
        listeners: vec![
            listener("PLAINTEXT", ListenerPurpose::Client),
            listener("INTERNAL", ListenerPurpose::InterBroker),
            listener("CONTROLLER", ListenerPurpose::Controller),
        ],
        inter_broker_listener: "INTERNAL".to_owned(),
        has_backend_listeners: false,
        voters: BTreeMap::from([(NodeId(1), "node1:9093".to_owned())]),
        rack: None,
        log_dirs: vec!["/data".into()],
        metadata_dir: "/meta".into(),
        backend: "memory".to_owned(),
        bootstrap: ClusterDefaults { durability: DurabilityLevel::Synced, defaults: Configs::new() },
        file: [
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", "1"),
            ("share.coordinator.state.topic.num.partitions", "1"),
            ("group.share.max.size", &SHARE_LIMIT.to_string()),
            ("group.share.max.share.sessions", &SHARE_LIMIT.to_string()),
            // The files of the simulated disk count as memory.
            ("quorate.log.wal.bytes", "32768"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into(),
        timings: Timings::default(),
    }
}

pub(crate) struct Peer(pub(crate) DuplexStream);

impl Peer {
    /// Sends a frame. The node may have closed the connection.
    pub(crate) async fn send(&mut self, frame: &[u8]) {
        let _ = self.0.write_all(&prefixed(frame)).await;
    }

    /// The next response; `None` once the connection is closed.
    pub(crate) async fn receive(&mut self) -> Option<Bytes> {
        let length = usize::try_from(self.0.read_i32().await.ok()?).unwrap();
        let mut frame = vec![0; length];
        self.0.read_exact(&mut frame).await.ok()?;
        Some(frame.into())
    }
}

pub(crate) fn prefixed(frame: &[u8]) -> Vec<u8> {
    [&u32::try_from(frame.len()).unwrap().to_be_bytes()[..], frame].concat()
}

pub(crate) fn framed(key: ApiKey, version: i16, correlation_id: i32, body: &[u8]) -> BytesMut {
    let header = RequestHeader {
        key,
        version,
        correlation_id,
        client_id: Some(b"x"),
        internal_fields: InternalFields::default(),
    };
    let mut frame = BytesMut::new();
    header::write_request(&mut frame, &header, find_api(key).is_some_and(|api| api.is_flexible(version)));
    frame.extend_from_slice(body);
    frame
}

/// Builds a request. One for a controller listener has the current controller epoch.
pub(crate) fn request(node: &Node, api: &Api, version: i16, body: &[u8]) -> BytesMut {
    let epoch = match *node.started.broker().controller_location().borrow() {
        ControllerLocation::Local { epoch } if api.listeners == ListenerPurposes::CONTROLLER => Some(epoch),
        _ => None,
    };
    let internal_fields = InternalFields { controller_epoch: epoch, image_index: None };
    let header =
        RequestHeader { key: api.key, version, correlation_id: 1, client_id: Some(b"x"), internal_fields };
    let mut frame = BytesMut::new();
    header::write_request(&mut frame, &header, api.is_flexible(version));
    frame.extend_from_slice(body);
    frame
}

/// Sends a frame on a new connection and checks the memory that it uses. Returns the response, if there is one.
pub(crate) async fn exchange(node: &Node, api: &Api, frame: &[u8]) -> Option<Bytes> {
    let mut peer = node.connect_for(api).await;
    let before = ALLOCATIONS.current_usage();
    ALLOCATIONS.reset_peak_usage();
    peer.send(frame).await;
    let response = peer.receive().await;
    let cost = ALLOCATIONS.peak_usage().saturating_sub(before);
    let allowed = FIXED_BYTES + BYTES_PER_REQUEST_BYTE * frame.len();
    assert!(cost <= allowed, "{} with {} bytes used {cost} bytes of memory", api.key, frame.len());
    response
}
