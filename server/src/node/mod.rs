//! The life cycle of a node: binds listeners, constructs the broker, starts it and shuts it down.

pub(crate) mod directories;
mod network;
mod status;

use std::{future::Future, io, net::TcpListener, pin::Pin, sync::Arc};

use quorate_client::terminal::signals::{ProcessSignal, Signals};
use quorate_consensus::{
    ids::DirectoryId,
    runtime::{Connection, Descriptors, Disk as _, RealDisk, Runtime, TaskScope},
};
use quorate_core::{
    broker::{
        BoundListeners, Broker, StorageState,
        config::{BrokerConfig, ListenerConfig, ListenerPurpose},
        start::{Bound, Constructed, StartError, Started},
        storage::{log_dirs, meta_properties::MetaProperties, start::LogDirectoryError},
    },
    handler::{self, ConnectionContext, Handlers},
    log::wal::WalError,
    metadata::{command::SecurityProtocol, configs::keys, image::Endpoint},
};
use tokio::sync::mpsc;
use tracing::{info, warn};

use self::{
    directories::{io_failure, lock, open_dirs},
    status::NodeStatus,
};
use crate::{
    backend::{self, BackendContext},
    config::ServerConfig,
    health::{readiness_log, warnings},
    http::{self, StatusSource as _},
    logging::LogFilter,
    metrics::{ConnectionCounter, Exporter},
    network::{
        connection_limits::{ConnectionLimits, InternalListener, Peer},
        listener::{self, NetworkThreads, Serve},
        peers, suspension,
    },
    process::{descriptors, exit::Failure, heap},
};

/// Constructs the consensus backend without starting it, to validate its configuration.
///
/// # Errors
/// If the backend rejects its configuration.
pub(crate) fn check(config: &ServerConfig) -> Result<(), Failure> {
    let tokio_runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)?;
    let _entered = tokio_runtime.enter();
    let (_peers, peers) = mpsc::channel(peers::PENDING_MAX);
    let runtime = &Runtime::real();
    let selected = &backend::find(&config.consensus.name).map_err(Failure::Config)?;
    let (directory_id, generation) = (DirectoryId::default(), 1);
    let context = BackendContext { selected, config, runtime, directory_id, generation, peers };
    backend::select(context).map(drop).map_err(Failure::Config)
}

/// Runs the node until a shutdown signal.
///
/// # Errors
/// If it cannot start, or has a fatal error.
pub(crate) fn run(config: &ServerConfig, log_filter: LogFilter) -> Result<(), Failure> {
    let selected = backend::find(&config.consensus.name).map_err(Failure::Config)?;
    descriptors::raise_limit(config)?;
    let sockets = Sockets::bind(config).map_err(Failure::new)?;
    let tokio_runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)?;
    let entered = tokio_runtime.enter();
    let runtime = runtime(config);
    let _locks = lock(config, &runtime)?;
    let dirs = open_dirs(config, &runtime, &selected.recorded_name)?;
    let (sender, peers) = mpsc::channel(peers::PENDING_MAX);
    let first_dir = dirs.first().map(|dir| (dir.directory, dir.generation));
    let (mut directory_id, generation) = first_dir.unwrap_or((DirectoryId::default(), 1));
    if backend::may_store_votes(config) {
        directory_id = log_dirs::voter_id(&runtime, &config.metadata_dir, directory_id)
            .map_err(|error| io_failure("metadata.log.dir", &config.metadata_dir.display(), &error))?;
    }
    let context =
        BackendContext { selected: &selected, config, runtime: &runtime, directory_id, generation, peers };
    let consensus = backend::select(context).map_err(Failure::Config)?;
    let broker_config = BrokerConfig { backend: selected.recorded_name, ..config.broker_config() };
    let node = Constructed::new(broker_config, runtime, consensus).bound(sockets.advertised(config));
    let node_io = NodeIo::open(config, sockets, node.broker(), sender, log_filter).map_err(Failure::new)?;
    drop(entered);
    let outcome = tokio_runtime.block_on(run_broker(node, dirs, node_io));
    // The lookup of a host name cannot be cancelled, and takes seconds while the DNS server is down.
    tokio_runtime.shutdown_background();
    outcome
}

/// The runtime of a node with this configuration. Must be called on a tokio runtime.
pub(crate) fn runtime(config: &ServerConfig) -> Runtime {
    Runtime { network: network::of(config), ..Runtime::real() }
}

/// Bound listeners, which do not accept connections yet.
struct Sockets {
    listeners: Vec<listener::Bound>,
    http: Option<TcpListener>,
}

impl Sockets {
    fn bind(config: &ServerConfig) -> Result<Self, listener::BindError> {
        let backlog = keys::SOCKET_LISTEN_BACKLOG_SIZE.set_in(&config.file);
        let bind = |listener| listener::bind(listener, backlog);
        let listeners = config.listeners.iter().map(bind).collect::<Result<_, _>>()?;
        Ok(Self { listeners, http: Self::bind_http(config)? })
    }

    /// The default address is optional: Kafka's files for several nodes on one host do not set the key.
    fn bind_http(config: &ServerConfig) -> Result<Option<TcpListener>, listener::BindError> {
        const KEY: &str = keys::QUORATE_HTTP_LISTENER.key.name;
        match config.http.as_ref().map(|endpoint| listener::bind_endpoint(KEY, endpoint)).transpose() {
            Err(error) if !config.file.contains_key(KEY) => {
                warn!("this node serves no /livez, /readyz and /metrics: {error}");
                Ok(None)
            }
            bound => bound,
        }
    }

    /// The addresses that this node advertises to clients and other nodes.
    fn advertised(&self, config: &ServerConfig) -> BoundListeners {
        let mut advertised = BoundListeners::default();
        for bound in &self.listeners {
            let (host, port) = (bound.advertised.host.clone(), bound.advertised.port);
            if bound.purpose == ListenerPurpose::Controller {
                // Brokers use the address of the voters: the host name of a wildcard listener may not resolve.
                // A sole voter is often listed as localhost, which brokers on other hosts cannot use.
                let voter = config.voters.get(&config.node).filter(|voter| {
                    let is_local = matches!(voter.host.as_str(), "localhost" | "127.0.0.1" | "::1");
                    bound.address.ip().is_unspecified() && (config.voters.len() > 1 || !is_local)
                });
                advertised.controller =
                    Some(voter.map_or((host, port), |voter| (voter.host.clone(), voter.port)));
            } else {
                let (listener, protocol) = (bound.name.clone(), SecurityProtocol::Plaintext);
                advertised.endpoints.push(Endpoint { listener, host, port, protocol });
            }
        }
        advertised
    }
}

/// The threads for the controller listener of a node that is also a broker.
const CONTROLLER_THREADS_MAX: usize = 2;

/// The node's threads, listeners, HTTP server and signals around the broker.
struct NodeIo {
    /// Client connections. They are closed after the broker has stopped.
    connections: TaskScope,
    status: Arc<NodeStatus>,
    signals: Signals,
    _threads: Vec<Arc<NetworkThreads>>,
}

impl NodeIo {
    /// Starts to accept connections. Requests are answered from here on, from the metadata that is available.
    fn open(
        config: &ServerConfig,
        sockets: Sockets,
        broker: &Arc<Broker>,
        peers: peers::Sender,
        log_filter: LogFilter,
    ) -> io::Result<Self> {
        let threads = Arc::new(NetworkThreads::start("network", config.network_thread_count())?);
        let http_threads = Arc::new(NetworkThreads::start("http", 1)?);
        let mut all_threads = vec![threads.clone(), http_threads.clone()];
        let connections = TaskScope::threaded();
        let handlers = Handlers::new(broker.clone());
        handlers.expose_loggers(log_filter);
        let descriptors = RealDisk.descriptors_max();
        let descriptor_limit = Descriptors::share(descriptors).connections;
        let clients = ConnectionLimits::new(connections_max(config, descriptor_limit), &config.max_per_ip);
        clients.follow_configs(broker, descriptor_limit, &connections);
        let exporter = Exporter::start(broker, &handlers, &clients, &connections);
        let internal = |name: &str, kind: InternalListener| {
            ConnectionLimits::evicting(name, kind.connections_max(descriptors))
        };
        for bound in sockets.listeners {
            log_listening(&bound);
            let serve = KafkaListener {
                handlers: handlers.clone(),
                tasks: connections.clone(),
                counter: exporter.connection_counter(&bound.name),
                config: ListenerConfig {
                    name: bound.name.clone(),
                    protocol: SecurityProtocol::Plaintext,
                    purpose: bound.purpose,
                },
                peers: (bound.purpose == ListenerPurpose::Controller).then(|| peers.clone()),
            };
            let limits = match bound.purpose {
                purpose if broker.config.is_for_clients(purpose) => clients.clone(),
                ListenerPurpose::Controller => internal(&bound.name, InternalListener::Controller),
                _ => internal(&bound.name, InternalListener::InterBroker),
            };
            let serve: Arc<dyn Serve> = Arc::new(serve);
            if bound.purpose == ListenerPurpose::Controller {
                let mut threads = threads.clone();
                // The disk of a broker can block its network threads: heartbeats and consensus must not wait for it.
                if broker.config.roles.broker {
                    let count = config.network_thread_count().min(CONTROLLER_THREADS_MAX);
                    threads = Arc::new(NetworkThreads::start("controller", count)?);
                    all_threads.push(threads.clone());
                }
                listener::accept(bound.name, bound.socket, serve, &threads, limits, &connections);
                continue;
            }
            suspension::accept(bound, serve, threads.clone(), limits, &connections, broker);
        }
        let status = Arc::new(NodeStatus::new(broker.clone(), exporter));
        if let Some(socket) = sockets.http {
            info!(address = %socket.local_addr()?, "HTTP listener for /livez, /readyz and /metrics");
            let tokio_runtime = tokio::runtime::Handle::current();
            let metrics_threads = Arc::new(NetworkThreads::start("metrics", 1)?);
            let event_loops = http::EventLoops::new(&all_threads, tokio_runtime);
            let server =
                http::HttpListener::new(status.clone(), event_loops, metrics_threads.next(), &connections);
            server.accept(socket, &http_threads, internal(http::LISTENER_NAME, InternalListener::Http))?;
            all_threads.push(metrics_threads);
        }
        Ok(Self { connections, status, signals: Signals::new()?, _threads: all_threads })
    }
}

fn log_listening(bound: &listener::Bound) {
    info!(listener = bound.name, address = %bound.address, advertised = %bound.advertised, "listening");
    if !bound.address.ip().is_loopback() {
        warn!(
            listener = bound.name,
            "no authentication: any client that can connect to {} can read and write all data", bound.address
        );
    }
}

/// `max.connections`, capped by the number of connections that the limit of open files permits.
fn connections_max(config: &ServerConfig, descriptor_limit: usize) -> usize {
    keys::MAX_CONNECTIONS.set_in(&config.file).unwrap_or(usize::MAX).clamp(1, descriptor_limit)
}

/// Serves Kafka's protocol. On the controller listener, connections of the consensus backend's peers go to `peers`.
struct KafkaListener {
    handlers: Arc<Handlers>,
    tasks: TaskScope,
    counter: Arc<ConnectionCounter>,
    config: ListenerConfig,
    peers: Option<peers::Sender>,
}

impl Serve for KafkaListener {
    fn serve(&self, connection: Connection, peer: Arc<Peer>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let (handlers, tasks) = (self.handlers.clone(), self.tasks.clone());
        let (config, peers) = (self.config.clone(), self.peers.clone());
        let counter = self.counter.clone();
        Box::pin(async move {
            let connection = match peers {
                Some(peers) => peers::route_connection(connection, peer.address, &peers, &tasks).await,
                None => Some(connection),
            };
            if let Some(connection) = connection {
                let _open = counter.open();
                let context =
                    peer.context.get_or_init(|| Arc::new(ConnectionContext::new(&config, peer.address)));
                handler::serve_with_context(handlers, tasks, connection, context.clone(), &config).await;
            }
        })
    }
}

/// Starts the broker and runs it until a shutdown signal or a fatal error.
async fn run_broker(node: Bound, dirs: Vec<MetaProperties>, mut node_io: NodeIo) -> Result<(), Failure> {
    let storage_state = StorageState {
        cluster: dirs.iter().find_map(|dir| dir.cluster),
        generation: dirs.first().map_or(1, |dir| dir.generation),
        directories: dirs.iter().map(|dir| dir.directory).collect(),
        ..StorageState::default()
    };
    let broker = node.broker().clone();
    let started = tokio::select! { biased;
        started = node.start(storage_state) => started.map_err(|error| start_failure(&error))?,
        () = node_io.signals.wait_for_shutdown() => {
            info!("shutdown requested before the consensus backend was started");
            return Ok(());
        }
    };
    let tasks = &broker.runtime.tasks;
    tasks.spawn_thread("meta", log_dirs::record_cluster(broker.clone(), dirs));
    if let Some(consensus) = broker.consensus() {
        node_io.status.leader.follow(consensus.leader_events(), tasks);
    }
    tasks.spawn(warnings::log_ineffective_configs(broker.clone()));
    heap::spawn_trimming(tasks);
    let status = node_io.status.clone();
    readiness_log::spawn(move || status.readiness(), tasks);
    let outcome = wait_for_shutdown(&mut node_io.signals, &broker).await;
    node_io.status.is_stopping.cancel();
    match outcome {
        Ok(()) => stop(started, node_io).await,
        Err(fatal) => Err(Failure::Failed(fatal)),
    }
}

/// The failure for an error at the start. Invalid values and directories of another cluster are errors of the configuration.
fn start_failure(error: &StartError) -> Failure {
    match error {
        StartError::Metadata { dir, error } => io_failure("metadata.log.dir", dir, error),
        StartError::Storage(LogDirectoryError { dir, error: WalError::Io(error) }) => {
            io_failure("log.dirs", dir, error)
        }
        StartError::Foreign { .. }
        | StartError::Storage(_)
        | StartError::Generation { .. }
        | StartError::Consensus(
            quorate_consensus::StartError::Config(_) | quorate_consensus::StartError::Foreign(_),
        ) => Failure::config(error),
        _ => Failure::new(error),
    }
}

/// Performs a controlled shutdown. A second signal stops the process immediately.
async fn stop(started: Started, mut node_io: NodeIo) -> Result<(), Failure> {
    info!("controlled shutdown started; a second signal stops the process immediately");
    let fatal = started.broker().fatal();
    let shutdown = async {
        started.stop().await;
        node_io.connections.stop().await;
    };
    tokio::select! { biased;
        () = node_io.signals.wait_for_shutdown() => {
            return Err(Failure::new("stopped by a second signal before the controlled shutdown was complete"));
        }
        () = shutdown => {}
    }
    let failed = fatal.borrow().clone();
    match failed {
        Some(reason) => Err(Failure::Failed(reason)),
        None => {
            info!("stopped");
            Ok(())
        }
    }
}

/// Waits for a shutdown signal, or returns the reason of a fatal error.
async fn wait_for_shutdown(signals: &mut Signals, broker: &Broker) -> Result<(), String> {
    let mut fatal = broker.fatal();
    loop {
        tokio::select! { biased;
            failed = fatal.wait_for(Option::is_some) => {
                let reason = failed.map_or(None, |reason| reason.clone());
                return Err(reason.unwrap_or_else(|| "the broker has stopped unexpectedly".to_owned()));
            }
            signal = signals.next() => match signal {
                ProcessSignal::Shutdown => return Ok(()),
                ProcessSignal::Hangup => info!("SIGHUP ignored: the configuration file is only read at startup"),
            },
        }
    }
}
