//! Constructs the backend of one generation. Does not access disk or network, start tasks or block.

use std::collections::BTreeMap;

use quorate_consensus::{
    Consensus,
    ids::{DirectoryId, NodeId},
    runtime::Runtime,
};
use quorate_core::{broker::metadata_log::observer_client::Observer, metadata::generation::Generation};

use super::{monitors::Monitors, selection::SelectedBackend};
use crate::{config::ServerConfig, network::peers::Routes};

/// The dependencies of a backend.
pub(crate) struct BackendContext<'a> {
    pub(super) config: &'a ServerConfig,
    /// `None` before the first switch or recovery.
    pub(super) record: Option<&'a Generation>,
    pub(super) runtime: &'a Runtime,
    /// The id of the directory with the backend's files.
    pub(super) directory_id: DirectoryId,
    /// The generation in the log directories, which applies without a record.
    #[cfg_attr(not(feature = "etcd"), expect(dead_code, reason = "only etcd has such generations"))]
    pub(super) unrecorded_generation: u64,
    pub(super) routes: Routes,
    pub(super) monitors: Monitors,
}

impl<'a> BackendContext<'a> {
    /// The context of a backend that has no directory and no peers, which suffices to validate its options.
    pub(crate) fn new(
        config: &'a ServerConfig,
        record: Option<&'a Generation>,
        runtime: &'a Runtime,
    ) -> Self {
        let (directory_id, routes) = (DirectoryId::default(), Routes::default());
        Self {
            config,
            record,
            runtime,
            directory_id,
            unrecorded_generation: 1,
            routes,
            monitors: Monitors::default(),
        }
    }

    /// Constructs the backend of a controller.
    ///
    /// # Errors
    /// Names the key whose value is invalid.
    pub(crate) fn construct(&self, selected: &SelectedBackend) -> Result<Box<dyn Consensus>, String> {
        #[cfg(feature = "plugin")]
        if let Some(library) = &selected.library {
            return super::plugin::construct(
                library,
                &selected.config,
                self.config,
                self.record,
                self.directory_id,
            );
        }
        match selected.recorded_name.as_str() {
            #[cfg(feature = "raftrs")]
            kind @ "raftrs" => self.raft(
                kind,
                quorate_consensus_raftrs::Raftrs::new,
                quorate_consensus_raftrs::Raftrs::monitor,
            ),
            #[cfg(feature = "openraft")]
            kind @ "openraft" => self.raft(
                kind,
                quorate_consensus_openraft::Openraft::new,
                quorate_consensus_openraft::Openraft::monitor,
            ),
            #[cfg(feature = "etcd")]
            "etcd" => self.etcd(selected),
            other => Err(format!("consensus={other}: this build does not contain it")),
        }
    }

    pub(super) fn observer(&self) -> Observer {
        let (config, runtime) = (self.config, self.runtime.clone());
        let observer = Observer::new(
            runtime,
            config.node,
            self.directory_id,
            config.voter_addresses(),
            config.metadata_dir.clone(),
        )
        .with_bootstrap_servers(config.bootstrap_servers.iter().map(ToString::to_string));
        match self.record {
            Some(record) => observer.of_generation(record),
            None => observer,
        }
    }

    /// The voters that bootstrap the log must list the same nodes. Later, all known controllers are listed, so that the sole
    /// first voter of a cluster that has grown does not bootstrap again after the loss of its disk.
    fn voters(&self) -> BTreeMap<NodeId, String> {
        let mut voters = self.config.first_voters(self.record);
        if self.record.is_some_and(|record| record.is_decided() && record.log_id.is_some()) {
            voters.extend(self.config.voter_addresses());
        }
        voters
    }

    /// Includes an observer for the time in which this controller is not a voter.
    #[cfg(any(feature = "openraft", feature = "raftrs"))]
    fn raft<B: Consensus, E: std::fmt::Display>(
        &self,
        kind: &str,
        new: impl FnOnce(quorate_consensus_kit::config::VoterConfig) -> Result<B, E>,
        monitor: fn(&B) -> quorate_consensus_kit::monitor::VoterMonitor,
    ) -> Result<Box<dyn Consensus>, String> {
        use quorate_consensus_kit::config::{CATCH_UP_ENTRIES, Timings, VoterConfig};
        use quorate_core::{
            broker::{metadata_log::quorum_node::QuorumNode, storage::backend_dirs},
            metadata::configs::{Values, keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS},
        };

        let Self { config, record, runtime, directory_id, .. } = *self;
        let election_timeout = Values::of(&config.file).get(CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS);
        let (incoming, network) = self.routes.add(record.map(|record| record.id), runtime.network.clone());
        let backend = new(VoterConfig {
            node: config.node,
            directory_id,
            dir: backend_dirs::path(&config.metadata_dir, kind, record),
            voters: self.voters(),
            incoming,
            timings: Timings::with_election_timeout(election_timeout),
            catch_up_entries: CATCH_UP_ENTRIES,
            runtime: Runtime { network, ..runtime.clone() },
        });
        let backend = Box::new(backend.map_err(|error| error.to_string())?);
        let observer = self.observer();
        self.monitors.add_voter(record.map(|record| record.id), observer.monitor(), monitor(&backend));
        Ok(Box::new(QuorumNode::new(runtime.clone(), config.node, backend, observer)))
    }

    #[cfg(feature = "etcd")]
    fn etcd(&self, selected: &SelectedBackend) -> Result<Box<dyn Consensus>, String> {
        use quorate_consensus_etcd::{Etcd, EtcdConfig};

        let config = self.etcd_config(selected)?;
        let etcd = match self.record {
            None => Etcd::new(EtcdConfig { generation: self.unrecorded_generation, ..config }),
            Some(record) => Etcd::continuing(config, super::etcd_registry::continuation(record)),
        };
        Ok(Box::new(etcd.map_err(|error| error.to_string())?))
    }

    #[cfg(feature = "etcd")]
    pub(super) fn etcd_config(
        &self,
        selected: &SelectedBackend,
    ) -> Result<quorate_consensus_etcd::EtcdConfig, String> {
        use quorate_consensus_etcd::EtcdConfig;

        let Self { config, runtime, directory_id, .. } = *self;
        let option =
            |name: &str| selected.config.option(&format!("consensus.etcd.{name}")).map(str::to_owned);
        let advertised = config.controller_endpoint().unwrap_or_default();
        let etcd = EtcdConfig::parse(config.node, advertised, option, runtime.clone())
            .map_err(|error| error.to_string())?;
        Ok(EtcdConfig { campaigns: config.roles.controller, voters: self.voters(), directory_id, ..etcd })
    }
}
