//! The life cycle of a node: binds listeners, constructs the broker, starts it and shuts it down.

pub(crate) mod added_users;
mod console;
pub(crate) mod directories;
pub(crate) mod generation;
mod kafka_listener;
mod listeners;
mod logins;
pub(crate) mod mirror_sources;
mod mounts;
mod network;
mod pinned_disk;
mod reload;
mod security;
pub(crate) mod security_check;
mod started_messages;
mod status;

use std::{io, sync::Arc};

use quorate_client::terminal::signals::{ProcessSignal, Signals};
use quorate_consensus::runtime::{Runtime, TaskScope};
use quorate_core::{
    broker::{
        Broker, StorageState,
        config::BrokerConfig,
        start::{Bound, Constructed, StartError, Started},
        storage::{log_dirs, meta_properties::MetaProperties, start::LogDirectoryError},
    },
    handler::Handlers,
    log::wal::WalError,
    metadata::configs::keys,
    tiered::store::ObjectStore,
};
use tracing::{info, warn};

use self::{
    directories::{NodeDirectories, io_failure},
    listeners::{Listeners, Sockets},
    mirror_sources::SourceFiles,
    network::Credentials,
    reload::{Reload, Reloader},
    security::{ListenerSecurity, NodeSecurity, open_audit_file},
    status::NodeStatus,
};
use crate::{
    backend::{NodeBackends, selection},
    config::{LoadConfig, ServerConfig, container, environment},
    health::{readiness_log, socket, warnings},
    http::StatusSource as _,
    logging::LogFilter,
    metrics::Exporter,
    network::listener::NetworkThreads,
    process::{descriptors, exit::Failure, heap},
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Normal,
    /// As `Normal`, and the node prints Kafka's messages when it is ready.
    AsKafka,
    /// The node waits for the next generation if it has no metadata, or if its backend does not run.
    Recovery,
}

/// Loads the certificates, and constructs the object store and the consensus backend, to validate their configuration. Returns
/// the warnings.
///
/// # Errors
/// If one of them rejects it.
pub(crate) fn check(config: &ServerConfig) -> Result<Vec<String>, Failure> {
    let (_, warnings) = read_security(config)?;
    object_store(config).map_err(Failure::Config)?;
    let tokio_runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)?;
    let entered = tokio_runtime.enter();
    let checked = generation::check(config, &Runtime::real());
    drop(entered);
    // The thread that loads a plugin may never return.
    tokio_runtime.shutdown_background();
    Ok([warnings, checked?].concat())
}

/// Opens the store of `quorate.tiered.url`, without a request to it.
///
/// # Errors
/// If its credentials or certificates cannot be read.
pub(crate) fn object_store(config: &ServerConfig) -> Result<Option<Arc<dyn ObjectStore>>, String> {
    config.store.as_ref().map(quorate_store::open).transpose()
}

fn read_security(config: &ServerConfig) -> Result<(NodeSecurity, Vec<String>), Failure> {
    let security = NodeSecurity::read(config).map_err(Failure::config)?;
    let mut warnings = security_check::check(config, &security).map_err(Failure::Config)?;
    warnings.extend(mirror_sources::directory(config).map(mirror_sources::warnings).unwrap_or_default());
    Ok((security, warnings))
}

/// Runs the node until a shutdown signal.
///
/// # Errors
/// If it cannot start, or has a fatal error.
pub(crate) fn run(
    config: &ServerConfig,
    mode: Mode,
    log_filter: LogFilter,
    load: LoadConfig,
) -> Result<(), Failure> {
    let (security, warnings) = read_security(config)?;
    for warning in warnings {
        warn!("{warning}");
    }
    let store = object_store(config).map_err(Failure::Config)?;
    // An unknown backend leaves no directories behind.
    let backend = match generation::record(config)? {
        Some(record) => record.backend,
        None => selection::configured(config).map_err(Failure::Config)?.name,
    };
    descriptors::raise_limit(config)?;
    let sockets = Sockets::bind(config).map_err(Failure::new)?;
    let tokio_runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)?;
    let entered = tokio_runtime.enter();
    let (network, logins) = network::with_logins(config, security.credentials);
    let runtime = Runtime { network, ..Runtime::real() };
    let NodeDirectories { disk, mut dirs, failed, _locks } = directories::open(config, &runtime)?;
    let runtime = Runtime { disk: disk.clone(), ..runtime };
    let conflict = match generation::prepare_dirs(config, &runtime, &mut dirs) {
        Ok(()) => generation::conflict(config, &dirs)?,
        Err(Failure::Config(problem)) if mode == Mode::Recovery => Some(problem),
        Err(failure) => return Err(failure),
    };
    let audit = security.listeners.audit.clone();
    open_audit_file(&audit, &config.security.properties).map_err(Failure::config)?;
    let backends = Arc::new(NodeBackends::new(config, load.clone(), &runtime, &dirs, conflict));
    let broker_config = BrokerConfig { backend, ..config.broker_config() };
    let mut node = Constructed::with_backends(broker_config, security.broker, runtime, backends.clone())
        .without_directories(&failed);
    if let Some(dir) = mirror_sources::directory(config) {
        let sources = SourceFiles::new(dir, node.broker().runtime.tasks.clone());
        node = node.with_mirror_sources(Arc::new(sources));
    }
    if let Some(store) = store {
        node = node.with_object_store(store);
    }
    let node =
        if mode == Mode::Recovery { node.for_recovery() } else { node }.bound(sockets.advertised(config));
    let handlers = Handlers::new(node.broker().clone());
    handlers.expose_loggers(log_filter);
    let reload = Reload { load, logins, broker: node.broker().clone() };
    let node_io = NodeIo::open(config, sockets, security.listeners, &handlers, &backends, reload)
        .map_err(Failure::new)?;
    added_users::spawn_removal(config, node.broker().clone(), &node_io.connections);
    if mode == Mode::AsKafka {
        started_messages::spawn(config, node_io.status.clone(), &node_io.connections);
    }
    node.broker().runtime.tasks.spawn_thread("mounts", disk.watch(node.broker().clone()));
    drop(entered);
    let storage_state = directories::storage_state_with(config, &dirs, &failed);
    let outcome = tokio_runtime.block_on(run_broker(node, storage_state, dirs, node_io));
    audit.flush();
    // The lookup of a host name cannot be cancelled, and takes seconds while the DNS server is down.
    tokio_runtime.shutdown_background();
    outcome
}

/// The runtime of a command that connects to etcd, and to no node. Must be called on a tokio runtime.
pub(crate) fn runtime(config: &ServerConfig) -> Runtime {
    Runtime { network: network::of(config, Credentials::default()), ..Runtime::real() }
}

/// The runtime of a command that connects to other nodes as this one. Must be called on a tokio runtime.
pub(crate) fn secured_runtime(config: &ServerConfig) -> Result<Runtime, Failure> {
    let security = NodeSecurity::read(config).map_err(Failure::config)?;
    Ok(Runtime { network: network::of(config, security.credentials), ..Runtime::real() })
}

/// The node's threads, listeners, HTTP server and signals around the broker.
struct NodeIo {
    /// Client connections. They are closed after the broker has stopped.
    connections: TaskScope,
    status: Arc<NodeStatus>,
    signals: Signals,
    reloader: Reloader,
    _threads: Vec<Arc<NetworkThreads>>,
}

impl NodeIo {
    /// Starts to accept connections. Requests are answered from here on, from the metadata that is available.
    fn open(
        config: &ServerConfig,
        sockets: Sockets,
        mut security: ListenerSecurity,
        handlers: &Arc<Handlers>,
        backends: &NodeBackends,
        reload: Reload,
    ) -> io::Result<Self> {
        let (broker, connections) = (handlers.broker(), TaskScope::threaded());
        for fetcher in security.key_fetchers.drain(..) {
            fetcher.start(&connections, broker.runtime.clock.clone());
        }
        let (certificates, audit) = (security.certificates.clone(), security.audit.clone());
        handlers.expose_key_stores(certificates.clone());
        let mut listeners = Listeners::new(config, security, handlers, &connections)?;
        let network = (listeners.network_threads.all(), &listeners.client_limits);
        let exporter =
            Exporter::start(handlers, network, &backends.monitors, &certificates, audit, &connections);
        let console = listeners.start_console(&sockets)?;
        for bound in sockets.listeners {
            let counter = exporter.connection_counter(&bound.name);
            listeners.accept_kafka(bound, counter, &backends.routes)?;
        }
        let status = Arc::new(NodeStatus::new(broker.clone(), exporter, certificates.clone()));
        status.expose(handlers);
        if let Some(socket) = sockets.http {
            listeners.accept_http(socket, status.clone(), console)?;
        }
        serve_health_check(status.clone(), &connections);
        let reloader = Reloader::start(certificates, reload, &connections);
        Ok(Self { _threads: listeners.all_threads, connections, status, signals: Signals::new()?, reloader })
    }
}

/// Responds to `quorate health`, if the node runs in the container image.
fn serve_health_check(status: Arc<NodeStatus>, scope: &TaskScope) {
    if container::is_active(&environment())
        && let Err(error) = socket::serve(move || status.readiness(), scope)
    {
        warn!("'quorate health' cannot reach this node: {error}");
    }
}

/// Starts the broker and runs it until a shutdown signal or a fatal error.
async fn run_broker(
    node: Bound,
    storage_state: StorageState,
    dirs: Vec<MetaProperties>,
    mut node_io: NodeIo,
) -> Result<(), Failure> {
    let broker = node.broker().clone();
    let started = tokio::select! { biased;
        started = node.start(storage_state) => started.map_err(|error| start_failure(&error))?,
        () = node_io.signals.wait_for_shutdown() => {
            info!("shutdown requested before the consensus backend was started");
            return Ok(());
        }
    };
    let tasks = &broker.runtime.tasks;
    tasks.spawn_thread("meta", log_dirs::follow_generations(broker.clone(), dirs));
    if let Some(consensus) = broker.consensus() {
        node_io.status.leader.follow(consensus.leader_events(), tasks);
    }
    tasks.spawn(warnings::log_ineffective_configs(broker.clone()));
    heap::spawn_trimming(tasks);
    let status = node_io.status.clone();
    readiness_log::spawn(move || status.readiness(), tasks);
    let mut outcome = wait_for_shutdown(&mut node_io, &broker).await;
    if outcome.is_ok() {
        tokio::select! { biased;
            () = started.wait_until_safe_to_stop() => {}
            ended = wait_for_shutdown(&mut node_io, &broker) => outcome = ended,
        }
    }
    node_io.status.is_stopping.cancel();
    match outcome {
        Ok(()) => stop(started, node_io).await,
        Err(reason) => Err(fatal_failure(reason)),
    }
}

/// The failure for an error at the start. Invalid values and directories of another cluster are errors of the configuration.
fn start_failure(error: &StartError) -> Failure {
    match error {
        StartError::Metadata { dir, error } => io_failure(keys::METADATA_LOG_DIR.name, dir, error),
        StartError::Storage(LogDirectoryError { dir, error: WalError::Io(error) }) => {
            io_failure(keys::LOG_DIRS.name, dir, error)
        }
        StartError::Foreign { .. }
        | StartError::Storage(_)
        | StartError::Generation { .. }
        | StartError::Consensus(
            quorate_consensus::StartError::Config(_) | quorate_consensus::StartError::Foreign(_),
        ) => Failure::config(error),
        _ => fatal_failure(error.to_string()),
    }
}

/// No supervisor may restart a node that needs `accept-restore`. It would start as soon as the command has run on it, and so
/// before the other nodes have contributed their newer metadata.
fn fatal_failure(reason: String) -> Failure {
    if reason.contains("quorate consensus accept-restore") {
        Failure::Config(reason)
    } else {
        Failure::Failed(reason)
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
        Some(reason) => Err(fatal_failure(reason)),
        None => {
            info!("stopped");
            Ok(())
        }
    }
}

/// Waits for a shutdown signal, or returns the reason of a fatal error.
async fn wait_for_shutdown(node_io: &mut NodeIo, broker: &Broker) -> Result<(), String> {
    let mut fatal = broker.fatal();
    loop {
        tokio::select! { biased;
            failed = fatal.wait_for(Option::is_some) => {
                let reason = failed.map_or(None, |reason| reason.clone());
                return Err(reason.unwrap_or_else(|| "the broker has stopped unexpectedly".to_owned()));
            }
            signal = node_io.signals.next() => match signal {
                ProcessSignal::Shutdown => return Ok(()),
                ProcessSignal::Hangup => node_io.reloader.handle_hangup(),
            },
        }
    }
}
