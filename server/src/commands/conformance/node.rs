//! `quorate conformance-node`: a node of the conformance suite, which controls it through standard input and output.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

use quorate_conformance::process::{BackendLoader, PreparedBackend, ProcessConfig, serve_node};
use quorate_consensus::{
    StartError,
    ids::{DirectoryId, NodeId},
    runtime::{Listener, Network as _, RealNetwork, Runtime},
};
use serde::Deserialize;
use uuid::Uuid;

use crate::{
    backend::{self, StandaloneContext},
    commands::args::ConformanceNodeArgs,
    logging,
    network::peers,
    process::{exit::Failure, parent_death},
};

#[cfg(feature = "plugin")]
use quorate_consensus_plugin::Library;

/// Runs the node until the suite ends.
pub(crate) fn run(args: &ConformanceNodeArgs) -> Result<(), Failure> {
    parent_death::kill_on_parent_death(args.parent).map_err(Failure::new)?;
    logging::start(false, std::env::var_os("RUST_LOG").as_deref().and_then(std::ffi::OsStr::to_str))?;
    serve_node(Program { args: args.clone(), ..Program::default() }).map_err(Failure::new)
}

#[derive(Default)]
struct Program {
    args: ConformanceNodeArgs,
    /// Loaded at first use.
    #[cfg(feature = "plugin")]
    library: std::sync::OnceLock<std::sync::Arc<Library>>,
}

#[cfg(feature = "plugin")]
impl Program {
    fn library(&self, path: &std::path::Path) -> Result<&std::sync::Arc<Library>, StartError> {
        if let Some(library) = self.library.get() {
            return Ok(library);
        }
        let library = Library::open(path).map_err(|error| StartError::Config(error.to_string()))?;
        Ok(self.library.get_or_init(|| library))
    }
}

impl BackendLoader for Program {
    fn prepare(&self, config: &str) -> Result<PreparedBackend, StartError> {
        #[cfg(feature = "plugin")]
        if let Some(path) = &self.args.plugin {
            let (library, config) = (self.library(path)?.clone(), config.to_owned());
            return Ok(Box::new(move || library.construct(&config)));
        }
        built_in_node(self.args.consensus.clone().unwrap_or_default(), config)
    }

    fn violations(&self) -> Vec<(String, u64)> {
        #[cfg(feature = "plugin")]
        if let Some(library) = self.library.get() {
            return library
                .violations()
                .into_iter()
                .map(|violation| (violation.sentence, violation.times))
                .collect();
        }
        Vec::new()
    }
}

/// The configuration of a node, in the format that plugins receive.
#[derive(Deserialize)]
struct NodeConfig {
    node: i32,
    directory_id: Uuid,
    folder: PathBuf,
    listener: SocketAddr,
    peers: BTreeMap<i32, String>,
    options: BTreeMap<String, String>,
}

fn built_in_node(name: String, text: &str) -> Result<PreparedBackend, StartError> {
    let wrong = |error: serde_json::Error| StartError::Config(format!("the node's configuration: {error}"));
    let config: NodeConfig = serde_json::from_str(text).map_err(wrong)?;
    let runtime = Runtime::real();
    let incoming = listen(&runtime, config.listener)?;
    let standalone = StandaloneContext {
        node: NodeId(config.node),
        directory_id: DirectoryId(config.directory_id),
        dir: config.folder,
        voters: config.peers.into_iter().map(|(node, endpoint)| (NodeId(node), endpoint)).collect(),
        options: config.options,
        runtime,
        peers: incoming,
    };
    Ok(Box::new(move || backend::standalone(&name, standalone).map_err(StartError::Config)))
}

/// Accepts peers of the backend, as the server's controller listener does.
fn listen(runtime: &Runtime, address: SocketAddr) -> Result<peers::PeerConnections, StartError> {
    let listener = RealNetwork.listen(address);
    let listener = listener.map_err(|error| StartError::Config(format!("{address}: {error}")))?;
    let routes = peers::Routes::default();
    let (incoming, _) = routes.add(None, runtime.network.clone());
    runtime.tasks.spawn(accept(runtime.clone(), listener, routes));
    Ok(incoming)
}

async fn accept(runtime: Runtime, mut listener: Listener, routes: peers::Routes) {
    while let Ok((connection, peer)) = listener.accept().await {
        let (routes, tasks) = (routes.clone(), runtime.tasks.clone());
        runtime.tasks.spawn(async move {
            // There is no broker, so connections of Kafka's protocol are closed.
            let _ = peers::route_connection(connection, peer, &routes, &tasks, || true).await;
        });
    }
}

/// Finds a built-in backend and its default test configuration.
///
/// # Errors
/// Names the backends of this build.
pub(super) fn built_in(name: &str) -> Result<(&'static str, ProcessConfig), String> {
    let texts = |pairs: &[(&str, &str)]| {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let known = backend::names().into_iter().find(|known| *known == name);
    let known = known.ok_or_else(|| {
        format!("--consensus {name}: unknown backend; this build has {}", backend::names().join(", "))
    })?;
    let config = match name {
        "etcd" => ProcessConfig {
            options: texts(&[
                ("prefix", "/conformance/{cluster}"),
                ("lease.ttl.s", "2"),
                ("keep.entries", "1"),
            ]),
            bad_options: texts(&[("endpoints", "nowhere")]),
            external: Some("endpoints".to_owned()),
            lacks: texts(&[
                ("bootstrap", "the node that wins the first election creates the log"),
                ("votes", "etcd's members vote, not the nodes"),
                ("folder", "it stores nothing on the node's disk"),
                ("membership", "the members of the quorum are etcd's"),
            ]),
            short_tail: true,
            quiet_ms: 4000,
            ..ProcessConfig::default()
        },
        _ => ProcessConfig {
            options: texts(&[("election.timeout.ms", "300"), ("tail", "0")]),
            bad_options: texts(&[("election.timeout.ms", "0")]),
            short_tail: true,
            quiet_ms: 1800,
            log_files: ".log".to_owned(),
            ..ProcessConfig::default()
        },
    };
    Ok((known, config))
}

/// Loads a plugin, and returns its name, its version and the test configuration without undeclared capabilities.
///
/// # Errors
/// If it cannot be loaded.
#[cfg(feature = "plugin")]
pub(super) fn library(
    path: &std::path::Path,
    given: ProcessConfig,
) -> Result<(String, ProcessConfig), String> {
    use quorate_consensus_plugin::Capability;

    let library = Library::open(path).map_err(|error| error.to_string())?;
    let mut config = given;
    for capability in Capability::ALL.into_iter().filter(|capability| !library.supports(*capability)) {
        let undeclared = "not declared by the plugin".to_owned();
        config.lacks.entry(capability.name().to_owned()).or_insert(undeclared);
    }
    Ok((format!("{} {} ({})", library.name(), library.version(), path.display()), config))
}

#[cfg(not(feature = "plugin"))]
pub(super) fn library(
    path: &std::path::Path,
    _given: ProcessConfig,
) -> Result<(String, ProcessConfig), String> {
    Err(format!("{}: this build does not support plugins", path.display()))
}
