//! The arguments that select a cluster.

use std::time::Duration;

use clap::Args;
use quorate_consensus::runtime::Runtime;

use crate::cluster::ClusterClient;

/// The cluster to connect to.
#[derive(Args, Clone, Debug)]
pub struct ClusterArgs {
    /// A comma-separated list of brokers, host:port
    #[arg(
        short,
        long,
        visible_alias = "bootstrap",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:9092"
    )]
    pub(crate) bootstrap_server: String,
    /// The time to wait for a response, including retries
    #[arg(long, value_name = "SECONDS", default_value_t = 15)]
    pub(crate) timeout: u64,
}

impl ClusterArgs {
    pub(crate) fn client(&self, runtime: Runtime) -> ClusterClient {
        ClusterClient::new(&self.bootstrap_server, Duration::from_secs(self.timeout), runtime)
    }
}
