//! The backends of a running node, one for each generation of the metadata log.

use std::{io, ops::Range, sync::Arc};

use parking_lot::Mutex;
use quorate_consensus::{Consensus, ids::DirectoryId, runtime::Runtime};
#[cfg(feature = "etcd")]
use quorate_core::broker::metadata_log::registry::Registry;
use quorate_core::{
    broker::{
        metadata_log::backends::Backends,
        storage::{backend_dirs, log_dirs, meta_properties::MetaProperties},
    },
    metadata::generation::Generation,
};
use tracing::warn;

use super::{construction::BackendContext, monitors::Monitors, selection};
use crate::{
    config::{LoadConfig, ServerConfig, consensus::ConsensusConfig},
    network::peers::Routes,
};

pub(crate) struct NodeBackends {
    config: ServerConfig,
    load: LoadConfig,
    /// The keys of the backends when the configuration was last valid.
    latest: Mutex<ConsensusConfig>,
    runtime: Runtime,
    pub(crate) routes: Routes,
    pub(crate) monitors: Monitors,
    first_directory: DirectoryId,
    /// The generation of the log directories at the start.
    first_generation: u64,
    /// Why that generation must not start. The node then enters a later one that a controller reports, or exits.
    conflict: Option<String>,
}

impl NodeBackends {
    pub(crate) fn new(
        config: &ServerConfig,
        load: LoadConfig,
        runtime: &Runtime,
        dirs: &[MetaProperties],
        conflict: Option<String>,
    ) -> Self {
        Self {
            config: config.clone(),
            load,
            latest: Mutex::new(config.consensus.clone()),
            runtime: runtime.clone(),
            routes: Routes::default(),
            monitors: Monitors::default(),
            first_directory: dirs.first().map(|dir| dir.directory).unwrap_or_default(),
            first_generation: dirs.first().map_or(1, |dir| dir.generation),
            conflict,
        }
    }

    /// The backends of a node on which a command runs. They read its configuration once.
    pub(crate) fn of_stopped_node(config: &ServerConfig, runtime: &Runtime, dirs: &[MetaProperties]) -> Self {
        let loaded = config.clone();
        Self::new(config, Arc::new(move || Ok(loaded.clone())), runtime, dirs, None)
    }

    /// Reads the keys of the backends again, so that a switch needs no restart.
    fn reload(&self) -> Result<ConsensusConfig, String> {
        let invalid = |error| {
            // The error may quote the file, which is not for the client that has requested a switch.
            warn!("the configuration cannot be read again: {error}");
            format!("the configuration of node {} has become invalid: see its log", self.config.node)
        };
        let consensus = (self.load)().map_err(invalid)?.consensus;
        self.latest.lock().clone_from(&consensus);
        Ok(consensus)
    }

    fn construct_controller(&self, context: BackendContext<'_>) -> Result<Box<dyn Consensus>, String> {
        let selected = match context.record {
            None => selection::configured(&self.config)?,
            Some(record) if !record.is_decided() => selection::recorded(&self.reload()?, record)?,
            Some(record) if record.number == self.first_generation => {
                selection::recorded(&self.config.consensus, record)?
            }
            // An edit of the file must not keep the node from following its cluster.
            Some(record) => {
                selection::recorded(&self.reload().unwrap_or_else(|_| self.latest.lock().clone()), record)?
            }
        };
        if let Some(warning) = selected.security_warning(&self.config) {
            warn!("{warning}");
        }
        let (dir, mut directory_id) = (&self.config.metadata_dir, self.first_directory);
        if selection::may_store_votes(&selected.recorded_name) {
            directory_id = log_dirs::voter_id(&self.runtime, dir, directory_id)
                .map_err(|error| format!("metadata.log.dir: {}: {error}", dir.display()))?;
        }
        BackendContext { directory_id, ..context }.construct(&selected)
    }
}

impl Backends for NodeBackends {
    fn construct(&self, record: Option<&Generation>, runtime: Runtime) -> Result<Box<dyn Consensus>, String> {
        if let Some(conflict) = &self.conflict
            && record.is_none_or(|record| record.number == self.first_generation)
        {
            return Err(conflict.clone());
        }
        let context = BackendContext {
            directory_id: self.first_directory,
            unrecorded_generation: self.first_generation,
            routes: self.routes.clone(),
            monitors: self.monitors.clone(),
            ..BackendContext::new(&self.config, record, &runtime)
        };
        if !self.config.roles.controller {
            let observer = context.observer();
            self.monitors.add_observer(record.map(|record| record.id), observer.monitor());
            return Ok(Box::new(observer));
        }
        self.construct_controller(context).map_err(|problem| selection::problem_of(record, &problem))
    }

    fn kind(&self, name: &str) -> Result<String, String> {
        Ok(selection::requested(&self.reload()?, name)?.recorded_name)
    }

    fn remove(&self, numbers: Range<u64>) -> io::Result<()> {
        backend_dirs::remove(self.runtime.disk.as_ref(), &self.config.metadata_dir, &numbers)
    }

    fn bootstrap_servers(&self) -> Vec<String> {
        self.config.bootstrap_servers.iter().map(ToString::to_string).collect()
    }

    fn stores_votes(&self, kind: &str) -> bool {
        selection::stores_votes(kind)
    }

    #[cfg(feature = "etcd")]
    fn registry(&self, name: Option<&str>) -> Result<Option<Arc<dyn Registry>>, String> {
        let all = self.latest.lock().clone();
        // A recovery onto another backend has changed `consensus`, and has left the keys of etcd.
        let is_etcd = all.resolve(&all.name).name == "etcd";
        let has_endpoints = all.option(crate::config::consensus_keys::ETCD_ENDPOINTS).is_some();
        let name = name.unwrap_or(if !is_etcd && has_endpoints { "etcd" } else { &all.name });
        let registry = super::etcd_registry(&self.config, &all, name, &self.runtime)?;
        Ok(registry.map(|registry| Arc::new(registry) as Arc<dyn Registry>))
    }
}
