//! Test clusters of real processes: each node is a process of its own, whose network, disk and clocks can fail.
//!
//! The suite calls the backend of a node through the pipes of its process, behind the same port as a backend in
//! its own process, so that the cases are the same.

mod config;
mod node;
mod node_client;
mod node_proxy;
mod node_server;
mod remote_backend;
mod shared_process;
mod shim;
mod test_cluster;
mod violations;
mod wire;

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;

pub use config::{ConfigError, ProcessConfig};
pub use node::Program;
pub use node_server::{BackendLoader, PreparedBackend, serve_node};
pub(crate) use shared_process::SharedProcess;
pub use violations::Violations;

use crate::{Backend, Capability, CaseResult, Scenario, SwitchScenario, TestCluster, plugin::AnyScenario};

/// A backend that a program constructs.
#[derive(Clone, Debug)]
pub struct ProcessBackend {
    pub name: &'static str,
    /// The program that runs a node.
    pub program: Program,
    /// True if the backend is a shared library, which can run several nodes in one process.
    pub is_library: bool,
    pub config: Arc<ProcessConfig>,
    /// The directory for the files of the test clusters.
    pub folder: PathBuf,
    /// True if long cases run in full length.
    pub thorough: bool,
    /// The seed of random choices.
    pub seed: u64,
    /// The violations that its nodes have reported.
    pub violations: Violations,
}

impl ProcessBackend {
    /// True if faults of disks and clocks can be injected.
    fn can_inject_faults(&self) -> bool {
        shim::Shim::is_built()
    }
}

#[async_trait]
impl Backend for ProcessBackend {
    fn name(&self) -> String {
        self.name.to_owned()
    }

    fn is_simulated(&self) -> bool {
        false
    }

    fn thorough(&self) -> bool {
        self.thorough
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn supports(&self, capability: Capability) -> Result<(), String> {
        if let Some(reason) = self.config.lacks.get(&capability.to_string()) {
            return Err(reason.clone());
        }
        let lacks = |other: Capability| match self.config.lacks.contains_key(&other.to_string()) {
            true => Err(()),
            false => Ok(()),
        };
        let can_inject_faults =
            || if self.can_inject_faults() { Ok(()) } else { Err("fault injection needs Linux".to_owned()) };
        match capability {
            Capability::External | Capability::LostReplies if self.config.external.is_none() => {
                Err("it has no external quorum".to_owned())
            }
            Capability::Silence | Capability::Links | Capability::Delay => {
                lacks(Capability::Votes).map_err(|()| "the nodes do not connect to each other".to_owned())
            }
            Capability::Disk | Capability::LyingDisk => lacks(Capability::Folder)
                .map_err(|()| "it keeps nothing on the node's disk".to_owned())
                .and_then(|()| can_inject_faults()),
            Capability::WallClock | Capability::ClockRate => can_inject_faults(),
            Capability::BadConfig if self.config.bad_options.is_empty() => {
                Err("the configuration file has no bad_options".to_owned())
            }
            Capability::ShortTail if !self.config.short_tail => {
                Err("the configuration file has no short_tail".to_owned())
            }
            Capability::Memory if !cfg!(target_os = "linux") => {
                Err("the peak memory usage needs Linux".to_owned())
            }
            _ => Ok(()),
        }
    }

    async fn test_cluster(&self, nodes: usize) -> Box<dyn TestCluster> {
        let cluster = test_cluster::ProcessTestCluster::new(self, nodes).await;
        Box::new(
            cluster.unwrap_or_else(|error| panic!("no test cluster in {}: {error}", self.folder.display())),
        )
    }

    async fn run_in_shared_process(&self, scenario: Scenario, nodes: usize) -> CaseResult {
        shared_process::run_scenario(self, AnyScenario::Basic(scenario), nodes).await
    }

    async fn run_switch_scenario(&self, scenario: SwitchScenario, nodes: usize) -> CaseResult {
        shared_process::run_scenario(self, AnyScenario::Switch(scenario), nodes).await
    }

    fn violations(&self) -> Vec<String> {
        self.violations.sentences()
    }
}
