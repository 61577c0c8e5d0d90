//! The built-in backends on a node of the conformance suite.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::{
    Consensus,
    ids::{DirectoryId, NodeId},
    runtime::Runtime,
};

use crate::network::peers::PeerConnections;

/// The dependencies of a backend on a node of the conformance suite, which runs no broker.
pub(crate) struct StandaloneContext {
    pub(crate) node: NodeId,
    pub(crate) directory_id: DirectoryId,
    pub(crate) dir: std::path::PathBuf,
    pub(crate) voters: BTreeMap<NodeId, String>,
    pub(crate) options: BTreeMap<String, String>,
    pub(crate) runtime: Runtime,
    pub(crate) peers: PeerConnections,
}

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

#[cfg(any(feature = "openraft", feature = "raftrs"))]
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

#[cfg(feature = "etcd")]
fn standalone_etcd(standalone: &StandaloneContext) -> Result<Box<dyn Consensus>, String> {
    use quorate_consensus_etcd::{ConfigError, Etcd, EtcdConfig};

    let advertised = standalone.voters.get(&standalone.node).cloned().unwrap_or_default();
    let option = |name: &str| standalone.options.get(name).cloned();
    let invalid = |error: ConfigError| error.to_string();
    let etcd = EtcdConfig::parse(standalone.node, advertised, option, standalone.runtime.clone())
        .map_err(invalid)?;
    Ok(Box::new(Etcd::new(etcd).map_err(invalid)?))
}
