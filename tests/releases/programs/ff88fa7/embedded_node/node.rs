//! Starts a node on loopback with the memory backend, and stops it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_consensus::{
    Consensus,
    ids::{DirectoryId, LogIndex},
    memory::{Memory, MemoryCluster, MemoryConfig},
    runtime::{Rng, Runtime, TaskScope},
};
use quorate_core::{
    broker::{
        BoundListeners, Broker, BrokerState, StorageState,
        config::{BrokerConfig, ListenerConfig, ListenerPurpose},
        metadata_log::{observer_client::Observer, quorum_node::QuorumNode},
        start::{Bound, Constructed, StartError, Started},
        storage::{
            directory_lock::{self, DirectoryLocks, LockError},
            log_dirs,
            meta_properties::{MetaError, MetaProperties},
            start::LogDirectoryError,
        },
    },
    controller::MissingDirectories,
    handler::{self, ConnectionContext, Handlers, Loggers, ROOT_LOGGER},
    log::wal::WalError,
    metadata::image::Endpoint,
    runtime::{Listener, Network as _, RealNetwork},
};
use tracing::level_filters::LevelFilter;

pub(crate) struct Node {
    /// The addresses of the listeners for clients and for brokers.
    pub(crate) addresses: [String; 2],
    pub(crate) server: Arc<Server>,
    started: Started,
    _locks: DirectoryLocks,
}

/// Serves the connections of all listeners.
pub(crate) struct Server {
    pub(crate) handlers: Arc<Handlers>,
    pub(crate) contexts: Mutex<Vec<Arc<ConnectionContext>>>,
    tasks: TaskScope,
}

impl Node {
    pub(crate) async fn start(mut config: BrokerConfig) -> Self {
        let runtime = Runtime { network: Arc::new(RealNetwork), ..Runtime::real() };
        let (sockets, advertised) = bind(&mut config);
        let addresses = [0, 1].map(|index| sockets[index].local_addr().unwrap().to_string());
        let (locks, dirs) = open_dirs(&runtime, &config).unwrap();
        let voter_id = log_dirs::voter_id(&runtime, &config.metadata_dir, dirs[0].directory).unwrap();
        let consensus = backend(&runtime, &config, voter_id);
        let bound: Bound = Constructed::new(config, runtime, consensus).bound(advertised);

        let broker: Arc<Broker> = bound.broker().clone();
        let handlers = Handlers::new(broker.clone());
        handlers.expose_loggers(RootLogger(Mutex::new(LevelFilter::WARN)));
        let server = Arc::new(Server { handlers, contexts: Mutex::default(), tasks: TaskScope::threaded() });
        for (socket, listener) in sockets.into_iter().zip(&broker.config.listeners) {
            server.tasks.spawn(server.clone().accept(socket, listener.clone()));
        }
        // These subscriptions are older than the parts that send to them.
        let (mut state, mut applied, hanging_disk) =
            (broker.state(), Broker::applied(&broker), broker.hanging_disk());
        crate::probes::check_before_start(&broker, &server.handlers).await;

        let storage_state = StorageState {
            cluster: dirs.iter().find_map(|dir| dir.cluster),
            generation: dirs[0].generation,
            directories: dirs.iter().map(|dir| dir.directory).collect(),
            page_cache_lost: false,
            synced_durability_change: LogIndex(0),
            sync_failed: false,
            missing_directories: MissingDirectories::MayReturn,
        };
        let started = bound.start(storage_state).await.map_err(|error| start_failure(&error)).unwrap();
        broker.runtime.tasks.spawn_thread("meta", log_dirs::record_cluster(broker.clone(), dirs));
        applied.changed().await.unwrap();
        state.wait_for(|state| *state == BrokerState::Running).await.unwrap();
        assert_eq!(*hanging_disk.borrow(), None::<std::path::PathBuf>);
        Self { addresses, server, started, _locks: locks }
    }

    pub(crate) fn broker(&self) -> &Broker {
        self.started.broker()
    }

    pub(crate) async fn stop(self) {
        let fatal = self.broker().fatal();
        self.started.stop().await;
        self.server.tasks.stop().await;
        assert_eq!(*fatal.borrow(), None::<String>);
    }
}

impl Server {
    async fn accept(self: Arc<Self>, mut socket: Listener, listener: ListenerConfig) {
        loop {
            let (connection, peer) = tokio::select! { biased;
                () = self.tasks.stopping() => return,
                accepted = socket.accept() => accepted.unwrap(),
            };
            let context = Arc::new(ConnectionContext::new(&listener, peer));
            self.contexts.lock().push(context.clone());
            let (handlers, tasks, listener) = (self.handlers.clone(), self.tasks.clone(), listener.clone());
            self.tasks.spawn(async move {
                match listener.purpose {
                    ListenerPurpose::Client => {
                        handler::serve_with_context(handlers, tasks, connection, context, &listener).await
                    }
                    _ => handler::serve(handlers, tasks, connection, peer, &listener).await,
                }
            });
        }
    }
}

/// Binds each listener to a free port, and makes the node the only voter.
fn bind(config: &mut BrokerConfig) -> (Vec<Listener>, BoundListeners) {
    let (mut sockets, mut advertised) = (Vec::new(), BoundListeners::default());
    for ListenerConfig { name, protocol, purpose } in config.listeners.clone() {
        let socket = RealNetwork.listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        let (host, port) = (address.ip().to_string(), address.port());
        if purpose == ListenerPurpose::Controller {
            config.voters.insert(config.node, address.to_string());
            advertised.controller = Some((host, port));
        } else {
            advertised.endpoints.push(Endpoint { listener: name, host, port, protocol });
        }
        sockets.push(socket);
    }
    (sockets, advertised)
}

pub(crate) fn open_dirs(
    runtime: &Runtime,
    config: &BrokerConfig,
) -> Result<(DirectoryLocks, Vec<MetaProperties>), String> {
    let locks = directory_lock::lock(runtime, &config.log_dirs).map_err(|error| match error {
        LockError::Duplicate(_) | LockError::InUse(_) => error.to_string(),
        LockError::Io { dir, error } => format!("{}: {}", dir.display(), error.kind()),
    })?;
    let directories = (config.log_dirs.as_slice(), config.metadata_dir.as_path());
    let dirs =
        log_dirs::open(runtime, directories, config.node, &config.backend).map_err(|error| match error {
            MetaError::Io { dir, error } => format!("{dir}: {}", error.kind()),
            _ => error.to_string(),
        })?;
    log_dirs::check_generations(&dirs).map_err(|error| error.to_string())?;
    Ok((locks, dirs))
}

fn backend(runtime: &Runtime, config: &BrokerConfig, voter_id: DirectoryId) -> Box<dyn Consensus> {
    let timings = MemoryConfig::timed(1, Duration::from_millis(100));
    let memory =
        Memory::new(&MemoryCluster::new(timings, runtime.clock.clone(), Rng::seeded(1)), config.node);
    let (voters, dir) = (config.voters.clone(), config.metadata_dir.clone());
    runtime.disk.create_dir_all(&dir.join(log_dirs::CONSENSUS_DIR)).unwrap();
    let observer = Observer::new(runtime.clone(), config.node, voter_id, voters, dir)
        .with_bootstrap_servers(config.voters.values().cloned());
    // On a node without the controller role, the observer is the backend.
    let _: &dyn Consensus = &observer;
    Box::new(QuorumNode::new(runtime.clone(), config.node, Box::new(memory), observer))
}

fn start_failure(error: &StartError) -> String {
    match error {
        StartError::Metadata { dir, error }
        | StartError::Storage(LogDirectoryError { dir, error: WalError::Io(error) }) => {
            format!("{dir}: {}", error.kind())
        }
        StartError::Foreign { .. }
        | StartError::Generation { .. }
        | StartError::Consensus(quorate_consensus::StartError::Config(_)) => {
            format!("invalid configuration: {error}")
        }
        _ => error.to_string(),
    }
}

struct RootLogger(Mutex<LevelFilter>);

impl Loggers for RootLogger {
    fn levels(&self) -> BTreeMap<String, LevelFilter> {
        [(ROOT_LOGGER.to_owned(), *self.0.lock())].into()
    }

    fn set_level(&self, _: &str, level: Option<LevelFilter>) {
        *self.0.lock() = level.unwrap_or(LevelFilter::WARN);
    }
}
