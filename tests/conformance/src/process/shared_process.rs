//! A cluster whose nodes share one child process, for scenarios of shared libraries.

use std::{collections::BTreeMap, fs, io, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use quorate_consensus::{
    NodeId,
    runtime::{Clock, Rng},
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    ProcessBackend, ProcessConfig,
    config::NodeConfig,
    node::{cluster_address, listener},
    node_client::NodeClient,
    node_server::BackendLoader,
    wire::{Call, Response},
};
use crate::{Backend, Capability, CaseResult, Constructor, NotPassed, TestCluster, plugin::AnyScenario};

/// The interval between checks of the exit status.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A scenario with its parameters, as the child process receives it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ScenarioRun {
    scenario: AnyScenario,
    nodes: usize,
    folder: PathBuf,
    config: ProcessConfig,
}

/// Runs a scenario in a child process, and then requests an orderly exit.
pub(super) async fn run_scenario(
    backend: &ProcessBackend,
    scenario: AnyScenario,
    nodes: usize,
) -> CaseResult {
    if !backend.is_library {
        return Err(NotPassed::Skipped(
            "plugin: the backend is built into the program, not a shared library".to_owned(),
        ));
    }
    let broken = |error: io::Error| NotPassed::Failed(format!("{}: {error}", backend.folder.display()));
    let folder = backend.folder.join("shared-process");
    fs::create_dir_all(&folder).map_err(broken)?;
    let client = NodeClient::spawn(backend.program.command(), backend, folder.join("log")).map_err(broken)?;
    let run = ScenarioRun { scenario, nodes, folder, config: ProcessConfig::clone(&backend.config) };
    let Ok((Response::ScenarioEnded(result), _)) = client.call(Call::ScenarioRun(Box::new(run))).await else {
        // The exit status is checked when the client is dropped.
        return Err(NotPassed::Failed("the process that the nodes share has exited".to_owned()));
    };
    result?;
    client.request_exit();
    let (clock, settle_timeout) = (Clock::system(), backend.config.settle_timeout());
    let ended = async {
        loop {
            match client.ended() {
                Some(status) => return status,
                None => clock.sleep(POLL_INTERVAL).await,
            }
        }
    };
    match clock.timeout(settle_timeout, ended).await {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => {
            Err(NotPassed::Failed(format!("after the end of its nodes, the process exited with {status}")))
        }
        Err(_) => Err(NotPassed::Failed(format!(
            "after the end of its nodes, the process did not exit within {settle_timeout:?}"
        ))),
    }
}

/// A library whose nodes share this process.
#[derive(Clone)]
pub(crate) struct SharedProcess {
    loader: Arc<dyn BackendLoader>,
    folder: PathBuf,
    config: ProcessConfig,
}

impl SharedProcess {
    /// Runs a scenario in this process.
    pub(super) async fn run_scenario(loader: Arc<dyn BackendLoader>, run: ScenarioRun) -> CaseResult {
        let backend = Self { loader, folder: run.folder, config: run.config };
        run.scenario.run(&backend, run.nodes).await
    }

    /// The names of the configured options.
    pub(crate) fn options(&self) -> Vec<String> {
        self.config.options.keys().cloned().collect()
    }

    /// The same library with one option changed or added.
    pub(crate) fn with_option(&self, option: &str, value: &str) -> Self {
        let mut other = self.clone();
        other.config.options.insert(option.to_owned(), value.to_owned());
        if other.config.external.as_deref() == Some(option) {
            other.config.external = None;
        }
        other
    }
}

#[async_trait]
impl Backend for SharedProcess {
    fn name(&self) -> String {
        "a library whose nodes share a process".to_owned()
    }

    fn is_simulated(&self) -> bool {
        false
    }

    fn supports(&self, _: Capability) -> Result<(), String> {
        Err("its nodes share a process".to_owned())
    }

    async fn test_cluster(&self, nodes: usize) -> Box<dyn TestCluster> {
        let random = Rng::system().next_u64();
        let [a, b, c, ..] = random.to_be_bytes();
        let ip = cluster_address([a, b, c]);
        let nodes = || (1..=nodes).filter_map(|node| i32::try_from(node).ok()).map(NodeId);
        Box::new(SharedProcessTestCluster {
            backend: self.clone(),
            name: format!("{random:016x}"),
            directory_ids: nodes().map(|node| (node, Uuid::new_v4())).collect(),
            peers: nodes().map(|node| (node, listener(ip, node).to_string())).collect(),
        })
    }
}

struct SharedProcessTestCluster {
    backend: SharedProcess,
    name: String,
    directory_ids: BTreeMap<NodeId, Uuid>,
    peers: BTreeMap<NodeId, String>,
}

#[async_trait]
impl TestCluster for SharedProcessTestCluster {
    fn clock(&self) -> Clock {
        Clock::system()
    }

    fn settle_timeout(&self) -> Duration {
        self.backend.config.settle_timeout()
    }

    fn quiet_period(&self) -> Duration {
        self.backend.config.quiet_period()
    }

    fn constructor(&mut self, node: NodeId) -> Constructor {
        let config = &self.backend.config;
        let text = NodeConfig {
            node,
            directory_id: self.directory_ids.get(&node).copied().unwrap_or_default(),
            folder: &self.backend.folder.join(&self.name).join(format!("node-{node}")),
            listener: self.peers.get(&node).cloned().unwrap_or_default(),
            peers: &self.peers,
            options: config.options_for(&self.name, &config.endpoints(), false),
        };
        let (loader, text) = (self.backend.loader.clone(), text.to_json());
        Box::new(move || loader.prepare(&text)?())
    }

    async fn crash(&mut self, _: NodeId) {}
}
