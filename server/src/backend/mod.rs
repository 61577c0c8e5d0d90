//! Selects and constructs the consensus backend. No other module names one.

#[cfg(feature = "plugin")]
mod plugin;

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use quorate_consensus::{
    Consensus,
    ids::{DirectoryId, NodeId},
    runtime::{Connection, Runtime},
};
use quorate_core::broker::{
    metadata_log::{observer_client::Observer, quorum_node::QuorumNode},
    storage::log_dirs::CONSENSUS_DIR,
};
use tokio::sync::mpsc;

use crate::config::ServerConfig;

/// Connections of the backend's peers, accepted on the controller listener.
pub(crate) type PeerConnections = mpsc::Receiver<(Connection, SocketAddr)>;

/// The names of this build's backends, which are the values of `consensus`.
pub(crate) fn names() -> Vec<&'static str> {
    let mut names = Vec::new();
    if cfg!(feature = "raftrs") {
        names.push("raftrs");
    }
    if cfg!(feature = "openraft") {
        names.push("openraft");
    }
    if cfg!(feature = "etcd") {
        names.push("etcd");
    }
    names
}

/// Returns whether the node may keep votes in its metadata directory, as some plugins do.
pub(crate) fn may_store_votes(config: &ServerConfig) -> bool {
    config.roles.controller && config.consensus.name != "etcd"
}

/// Returns whether the node is certain to keep votes and entries in its metadata directory.
pub(crate) fn stores_votes(config: &ServerConfig) -> bool {
    config.roles.controller && matches!(config.consensus.name.as_str(), "raftrs" | "openraft")
}

/// The backend that `consensus` selects.
pub(crate) struct SelectedBackend {
    /// The name in `meta.properties`.
    pub(crate) recorded_name: String,
    #[cfg(feature = "plugin")]
    library: Option<std::sync::Arc<plugin::Library>>,
}

/// Finds a built-in backend by its name, or loads the shared library of `plugin:/path` into this process.
///
/// # Errors
/// The reason why the backend cannot be used.
pub(crate) fn find(name: &str) -> Result<SelectedBackend, String> {
    if cfg!(target_feature = "crt-static") && name.starts_with("plugin:") {
        return Err(format!(
            "consensus={name}: a statically linked binary cannot load plugins: install the Debian package, or build \
             from source"
        ));
    }
    #[cfg(feature = "plugin")]
    if let Some(path) = name.strip_prefix(plugin::PREFIX) {
        let library = plugin::open(path)?;
        return Ok(SelectedBackend {
            recorded_name: library.recorded_name().to_owned(),
            library: Some(library),
        });
    }
    let names = names();
    if !names.contains(&name) {
        let mut known = names.join(", ");
        if cfg!(feature = "plugin") {
            known.push_str(" and plugin:/path/to/library.so");
        }
        return Err(format!("consensus={name}: unknown backend; this build has {known}"));
    }
    Ok(SelectedBackend {
        recorded_name: name.to_owned(),
        #[cfg(feature = "plugin")]
        library: None,
    })
}

/// The dependencies of a backend.
pub(crate) struct BackendContext<'a> {
    pub(crate) selected: &'a SelectedBackend,
    pub(crate) config: &'a ServerConfig,
    pub(crate) runtime: &'a Runtime,
    /// The id of the directory with the backend's files.
    pub(crate) directory_id: DirectoryId,
    /// The generation of the metadata log in the log directories.
    #[cfg_attr(not(feature = "etcd"), expect(dead_code, reason = "only etcd has generations"))]
    pub(crate) generation: u64,
    pub(crate) peers: PeerConnections,
}

/// Constructs the selected backend on a controller, an observer on any other node. Does not access disk or network, start
/// tasks or block. The Raft backends include an observer for the time in which this controller is not a voter.
///
/// # Errors
/// Names the key whose value is invalid.
pub(crate) fn select(context: BackendContext<'_>) -> Result<Box<dyn Consensus>, String> {
    let (config, runtime) = (context.config, context.runtime.clone());
    let (dir, directory_id) = (config.metadata_dir.clone(), context.directory_id);
    let observer = Observer::new(runtime.clone(), config.node, directory_id, voters(config), dir)
        .with_bootstrap_servers(config.bootstrap_servers.iter().map(ToString::to_string));
    if !config.roles.controller {
        return Ok(Box::new(observer));
    }
    #[cfg(any(feature = "openraft", feature = "raftrs"))]
    let with_observer = |backend| -> Box<dyn Consensus> {
        Box::new(QuorumNode::new(runtime, config.node, backend, observer))
    };
    #[cfg(feature = "plugin")]
    if let Some(library) = &context.selected.library {
        return plugin::construct(library, config, context.directory_id);
    }
    match context.selected.recorded_name.as_str() {
        #[cfg(feature = "raftrs")]
        "raftrs" => {
            let raftrs = quorate_consensus_raftrs::Raftrs::new(voter(context, "raftrs-1"));
            Ok(with_observer(Box::new(raftrs.map_err(|error| error.to_string())?)))
        }
        #[cfg(feature = "openraft")]
        "openraft" => {
            let openraft = quorate_consensus_openraft::Openraft::new(voter(context, "openraft-1"));
            Ok(with_observer(Box::new(openraft.map_err(|error| error.to_string())?)))
        }
        #[cfg(feature = "etcd")]
        "etcd" => {
            let BackendContext { config, runtime, generation, directory_id, .. } = context;
            let settings = etcd(config, runtime, generation)?;
            let settings = quorate_consensus_etcd::EtcdConfig { directory_id, ..settings };
            let etcd = quorate_consensus_etcd::Etcd::new(settings);
            Ok(Box::new(etcd.map_err(|error| error.to_string())?))
        }
        other => Err(format!("consensus={other}: this build does not contain it")),
    }
}

fn voters(config: &ServerConfig) -> BTreeMap<NodeId, String> {
    config.voters.iter().map(|(node, endpoint)| (*node, endpoint.to_string())).collect()
}

/// The configuration of the Raft backends.
#[cfg(any(feature = "openraft", feature = "raftrs"))]
fn voter(context: BackendContext<'_>, dir: &str) -> quorate_consensus_kit::config::VoterConfig {
    use quorate_consensus_kit::config::{CATCH_UP_ENTRIES, Timings, VoterConfig};
    use quorate_core::metadata::configs::{Values, keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS};

    let BackendContext { config, runtime, directory_id, peers, .. } = context;
    let election_timeout = Values::of(&config.file).get(CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS);
    VoterConfig {
        node: config.node,
        directory_id,
        dir: config.metadata_dir.join(CONSENSUS_DIR).join(dir),
        voters: voters(config),
        incoming: peers,
        timings: Timings::with_election_timeout(election_timeout),
        catch_up_entries: CATCH_UP_ENTRIES,
        runtime: runtime.clone(),
    }
}

/// Prepares `quorate consensus accept-restore`, for a cluster whose etcd was restored from an old backup.
///
/// # Errors
/// If the backend is not etcd, or a configured value is invalid.
#[cfg(feature = "etcd")]
pub(crate) fn restore(
    config: &ServerConfig,
    runtime: &Runtime,
) -> Result<quorate_consensus_etcd::restore::Restore, String> {
    if config.consensus.name != "etcd" {
        return Err(format!(
            "consensus={}: accept-restore is for consensus=etcd only; this backend keeps the metadata log on the nodes",
            config.consensus.name
        ));
    }
    quorate_consensus_etcd::restore::Restore::new(&etcd(config, runtime, 1)?)
}

#[cfg(feature = "etcd")]
fn etcd(
    config: &ServerConfig,
    runtime: &Runtime,
    generation: u64,
) -> Result<quorate_consensus_etcd::EtcdConfig, String> {
    let option = |name: &str| {
        config.consensus.options.get(&format!("consensus.etcd.{name}")).map(|value| value.expose().to_owned())
    };
    let advertised = config.controller_endpoint().unwrap_or_default();
    let etcd = quorate_consensus_etcd::EtcdConfig::parse(config.node, advertised, option, runtime.clone());
    let etcd = etcd.map_err(|error| error.to_string())?;
    let (campaigns, voters) = (config.roles.controller, voters(config));
    Ok(quorate_consensus_etcd::EtcdConfig { campaigns, voters, generation, ..etcd })
}

/// The dependencies of a backend on a node of the conformance suite, which runs no broker.
#[cfg(feature = "conformance")]
pub(crate) struct StandaloneContext {
    pub(crate) node: NodeId,
    pub(crate) directory_id: DirectoryId,
    pub(crate) dir: std::path::PathBuf,
    pub(crate) voters: BTreeMap<NodeId, String>,
    pub(crate) options: BTreeMap<String, String>,
    pub(crate) runtime: Runtime,
    pub(crate) peers: PeerConnections,
}

#[cfg(feature = "conformance")]
impl StandaloneContext {
    fn number(&self, name: &str) -> Result<Option<u64>, String> {
        let invalid = |text: &String| format!("{name}={text}: not a number");
        self.options.get(name).map(|text| text.parse().map_err(|_| invalid(text))).transpose()
    }
}

/// Constructs a built-in backend for the conformance suite, with the few options that its cases need.
///
/// # Errors
/// Names the invalid option.
#[cfg(feature = "conformance")]
pub(crate) fn standalone(name: &str, standalone: StandaloneContext) -> Result<Box<dyn Consensus>, String> {
    match name {
        #[cfg(feature = "raftrs")]
        "raftrs" => {
            let raftrs = quorate_consensus_raftrs::Raftrs::new(standalone_voter(standalone)?);
            Ok(Box::new(raftrs.map_err(|error| error.to_string())?))
        }
        #[cfg(feature = "openraft")]
        "openraft" => {
            let openraft = quorate_consensus_openraft::Openraft::new(standalone_voter(standalone)?);
            Ok(Box::new(openraft.map_err(|error| error.to_string())?))
        }
        #[cfg(feature = "etcd")]
        "etcd" => standalone_etcd(&standalone),
        other => Err(format!("this build does not contain the backend {other}")),
    }
}

#[cfg(all(feature = "conformance", any(feature = "openraft", feature = "raftrs")))]
fn standalone_voter(
    standalone: StandaloneContext,
) -> Result<quorate_consensus_kit::config::VoterConfig, String> {
    use quorate_consensus_kit::config::{CATCH_UP_ENTRIES, Timings, VoterConfig};

    let election_timeout = standalone.number("election.timeout.ms")?.map(Duration::from_millis);
    let catch_up_entries = standalone.number("tail")?.unwrap_or(CATCH_UP_ENTRIES);
    Ok(VoterConfig {
        node: standalone.node,
        directory_id: standalone.directory_id,
        dir: standalone.dir,
        voters: standalone.voters,
        incoming: standalone.peers,
        timings: election_timeout.map(Timings::with_election_timeout).unwrap_or_default(),
        catch_up_entries,
        runtime: standalone.runtime,
    })
}

#[cfg(all(feature = "conformance", feature = "etcd"))]
fn standalone_etcd(standalone: &StandaloneContext) -> Result<Box<dyn Consensus>, String> {
    use quorate_consensus_etcd::{ConfigError, Etcd, EtcdConfig};

    let advertised = standalone.voters.get(&standalone.node).cloned().unwrap_or_default();
    let option = |name: &str| standalone.options.get(name).cloned();
    let invalid = |error: ConfigError| error.to_string();
    let etcd = EtcdConfig::parse(standalone.node, advertised, option, standalone.runtime.clone())
        .map_err(invalid)?;
    Ok(Box::new(Etcd::new(etcd).map_err(invalid)?))
}
