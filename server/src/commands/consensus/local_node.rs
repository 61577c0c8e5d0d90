//! The stopped node on which a command runs.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use quorate_consensus::{NodeId, runtime::Runtime};
use quorate_core::{
    broker::{
        metadata_log::{
            record,
            stopped_node::{self, NextGeneration},
        },
        storage::{
            directory_lock::DirectoryLocks, generation_file, log_dirs, meta_properties::MetaProperties,
        },
    },
    metadata::{
        Image,
        configs::keys::INTER_BROKER_LISTENER_NAME,
        generation::Generation,
        recovery::NewLog,
        report::{NodeReport, Stage},
    },
};

use crate::{
    backend::{BackendContext, selection},
    commands::server,
    config::{self, ServerConfig},
    node::{self, directories},
    process::exit::Failure,
};

/// A node whose directories are locked.
pub(super) struct LocalNode {
    pub(super) config: ServerConfig,
    pub(super) runtime: Runtime,
    pub(super) dirs: Vec<MetaProperties>,
    /// The newest image on the disk.
    pub(super) image: Arc<Image>,
    /// The record of the node's generation, if that has one.
    pub(super) generation: Option<Generation>,
    pub(super) is_record_damaged: bool,
    _locks: DirectoryLocks,
}

/// Reads a node's configuration as `quorate server` does.
pub(super) fn load_config(file: &Path, overrides: &[String]) -> Result<ServerConfig, Failure> {
    let (settings, mut config) = server::load(Some(file), overrides, config::environment())?;
    for note in &settings.notes {
        errorln!("quorate: {note}");
    }
    // A running dedicated controller connects to no broker, and ignores the key.
    if let Some(name) = config.file.get(INTER_BROKER_LISTENER_NAME.name).filter(|_| !config.roles.broker) {
        config.inter_broker_listener = name.to_uppercase();
    }
    Ok(config)
}

/// Returns the controller listeners of `controller.quorum.voters`.
pub(super) fn configured_voters(config: &ServerConfig) -> BTreeMap<NodeId, String> {
    config.voters.iter().map(|(node, endpoint)| (*node, endpoint.to_string())).collect()
}

/// Returns the backend and the voters in a controller's configuration.
pub(super) fn configured_log(config: &ServerConfig) -> Result<NewLog, Failure> {
    if !config.roles.controller {
        return Err(Failure::config(
            "this node is not a controller: run the command on one. If this node is rejected afterwards, run 'quorate \
             consensus rejoin FILE' here",
        ));
    }
    let selected = selection::configured(config).map_err(Failure::Config)?;
    Ok(NewLog {
        backend: selected.name,
        kind: selected.recorded_name,
        controllers: configured_voters(config),
    })
}

impl LocalNode {
    /// Runs `command` with the node, and a network that has its credentials.
    pub(super) fn run(
        config: ServerConfig,
        command: impl AsyncFnOnce(Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        Self::run_with(config, node::secured_runtime, command)
    }

    /// As [`LocalNode::run`], with another runtime.
    pub(super) fn run_with(
        config: ServerConfig,
        runtime: impl FnOnce(&ServerConfig) -> Result<Runtime, Failure>,
        command: impl AsyncFnOnce(Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let executor =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)?;
        let outcome = executor.block_on(async { command(Self::open(runtime(&config)?, config)?).await });
        // As in `node::run`.
        executor.shutdown_background();
        outcome
    }

    fn open(runtime: Runtime, config: ServerConfig) -> Result<Self, Failure> {
        let _locks = directories::lock(&config, &runtime)?;
        let dirs = directories::open_recorded(&config, &runtime)?;
        let image = stopped_node::newest_image(&runtime, &config.metadata_dir).map_err(Failure::new)?;
        let (stored, is_record_damaged) = match generation_file::load(&*runtime.disk, &config.metadata_dir) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => (None, true),
            stored => (stored.map_err(Failure::new)?, false),
        };
        let generation = record::latest(stored, &image).map(Arc::unwrap_or_clone);
        Ok(Self { config, runtime, dirs, image: Arc::new(image), generation, is_record_damaged, _locks })
    }

    /// Checks that the node can construct the backend of a generation.
    pub(super) fn check_backend(&self, generation: &Generation) -> Result<(), Failure> {
        let selected = selection::configured(&self.config).map_err(Failure::Config)?;
        let context = BackendContext::new(&self.config, Some(generation), &self.runtime);
        context.construct(&selected).map(drop).map_err(Failure::Config)
    }

    /// Returns the implementation of the backend that the node has run last.
    pub(super) fn backend_kind(&self) -> &str {
        let recorded = self.generation.as_ref().map(|generation| generation.kind.as_str());
        recorded.or(self.dirs.first().map(MetaProperties::backend)).unwrap_or_default()
    }

    /// Returns the report that the node would send.
    pub(super) fn report(&self) -> NodeReport {
        let mut report = NodeReport::of(self.config.node, &self.image);
        let of_dirs = self.dirs.iter().filter_map(|dir| Some((dir.cluster?, dir.generation)));
        for (cluster, number) in of_dirs.chain(self.generation.iter().map(|one| (one.cluster, one.number))) {
            (report.cluster, report.number) = (cluster.as_bytes().to_vec(), number.max(report.number));
        }
        let lacks_votes = log_dirs::lacks_votes(&self.runtime, &self.config.metadata_dir).unwrap_or(true);
        NodeReport {
            generation: self.generation.clone(),
            is_controller: self.config.roles.controller,
            stage: if lacks_votes { Stage::Recovery } else { Stage::Running },
            ..report
        }
    }

    pub(super) async fn enter(&mut self, next: NextGeneration<'_>) -> Result<(), Failure> {
        let entered =
            stopped_node::enter_generation(&self.runtime, &self.config.metadata_dir, &mut self.dirs, next);
        entered.await.map_err(|error| {
            Failure::new(format!("metadata.log.dir or log.dirs cannot be written: {error}; correct that, and repeat this command"))
        })
    }
}
