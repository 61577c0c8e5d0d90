//! The stopped node on which a command runs.

use std::{path::Path, sync::Arc};

use quorate_consensus::{NodeId, runtime::Runtime};
use quorate_core::{
    broker::{
        metadata_log::commands::{CommandError, Plan, StoppedNode},
        storage::{directory_lock::DirectoryLocks, meta_properties::MetaProperties},
    },
    metadata::{
        configs::keys::INTER_BROKER_LISTENER_NAME,
        generation::Generation,
        recovery::{NewLog, RecoveryError},
    },
};

use crate::{
    backend::{BackendContext, NodeBackends, selection},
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
    pub(super) node: StoppedNode,
    _locks: DirectoryLocks,
}

/// Reads a node's configuration as `quorate server` does.
pub(super) fn load_config(file: Option<&Path>, overrides: &[String]) -> Result<ServerConfig, Failure> {
    let (settings, mut config) = server::load(file, overrides, config::environment())?;
    for note in &settings.notes {
        errorln!("quorate: {note}");
    }
    // A running dedicated controller connects to no broker, and ignores the key.
    if let Some(name) = config.file.get(INTER_BROKER_LISTENER_NAME.name).filter(|_| !config.roles.broker) {
        config.inter_broker_listener = name.to_uppercase();
    }
    Ok(config)
}

/// Returns the backend and the voters in a node's configuration.
pub(super) fn configured_log(config: &ServerConfig) -> Result<NewLog, Failure> {
    let selected = selection::configured(config).map_err(Failure::Config)?;
    Ok(NewLog { backend: selected.name, kind: selected.recorded_name, controllers: config.voter_addresses() })
}

pub(super) fn check_controller(config: &ServerConfig) -> Result<(), Failure> {
    if config.roles.controller {
        return Ok(());
    }
    Err(Failure::config(
        "this node is not a controller: run the command on one. If this node is rejected afterwards, run 'quorate consensus \
         rejoin FILE' here",
    ))
}

pub(super) fn print_lease_wait(leader: NodeId) {
    outputln!("Waiting for the lease of node {leader} in etcd to expire. If that node is running, stop it.");
}

impl From<CommandError> for Failure {
    fn from(error: CommandError) -> Self {
        match error {
            // The node in the error may be the only survivor.
            CommandError::Plan(RecoveryError::OtherCluster(node)) => Self::new(format!(
                "node {node} belongs to another cluster: check the configuration. Controllers that have started on empty \
                 disks without --recovery have bootstrapped a new cluster: stop those, and empty their directories again. \
                 Keep the directories of all other nodes"
            )),
            error => Self::new(error),
        }
    }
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
        let executor = crate::commands::executor()?;
        let outcome = executor.block_on(async { command(Self::open(runtime(&config)?, config)?).await });
        // As in `node::run`.
        executor.shutdown_background();
        outcome
    }

    fn open(runtime: Runtime, config: ServerConfig) -> Result<Self, Failure> {
        let _locks = directories::lock(&config, &runtime)?;
        let dirs = directories::open_recorded(&config, &runtime)?;
        let backends = Arc::new(NodeBackends::of_stopped_node(&config, &runtime, &dirs));
        let kind = dirs.first().map(MetaProperties::backend).unwrap_or_default();
        let storage = directories::storage_state(&dirs);
        let node = StoppedNode::open(runtime.clone(), config.broker_config(), backends, storage, kind);
        Ok(Self { node: node.map_err(Failure::new)?, config, runtime, dirs, _locks })
    }

    /// Checks that the node can construct the backend of a generation.
    pub(super) fn check_backend(&self, generation: &Generation) -> Result<(), Failure> {
        let selected = selection::configured(&self.config).map_err(Failure::Config)?;
        let context = BackendContext::new(&self.config, Some(generation), &self.runtime);
        context.construct(&selected).map(drop).map_err(Failure::Config)
    }

    pub(super) async fn prepare(&self, plan: &Plan) -> Result<(), Failure> {
        Ok(self.node.prepare(plan, print_lease_wait).await?)
    }
}
