//! The arguments that select a cluster.

use std::{ffi::OsString, time::Duration};

use clap::Args;
use quorate_consensus::runtime::Runtime;

use crate::{
    cluster::ClusterClient,
    config::{ClientConfig, VARIABLE},
    terminal::shell::quoted,
};

/// The cluster to connect to.
#[derive(Args, Clone, Debug)]
pub struct ClusterArgs {
    /// A comma-separated list of brokers, host:port [default: bootstrap.servers in --command-config, or 127.0.0.1:9092]
    #[arg(short, long, visible_alias = "bootstrap", value_name = "HOST:PORT")]
    pub(super) bootstrap_server: Option<String>,
    /// The time to wait for a response, including retries
    #[arg(long, value_name = "SECONDS", default_value_t = 15)]
    pub(crate) timeout: u64,
    #[command(flatten)]
    pub(super) config: ConfigArgs,
}

#[derive(Args, Clone, Debug)]
pub(super) struct ConfigArgs {
    /// A client file with the settings for TLS and SASL, as Kafka's tools or librdkafka read it
    #[arg(long, value_name = "FILE", env = VARIABLE)]
    command_config: Option<OsString>,
}

impl ClusterArgs {
    /// The flags with which a suggested command reaches the same cluster, each after a space.
    pub(crate) fn flags(&self) -> String {
        let servers = self.bootstrap_server.iter().map(|servers| format!(" -b {}", quoted(servers)));
        let config = self.config.command_config.iter().filter(|path| !path.is_empty());
        servers.chain(config.map(|path| format!(" --command-config {}", quoted(path.display())))).collect()
    }

    pub(crate) fn client(&self, runtime: Runtime) -> Result<ClusterClient, String> {
        let path = self.config.command_config.as_ref().filter(|path| !path.is_empty());
        let config = path.map(|path| ClientConfig::read(path.as_ref())).transpose()?.unwrap_or_default();
        let servers = self.bootstrap_server.clone().or_else(|| config.bootstrap_servers());
        let servers = servers.as_deref().unwrap_or("127.0.0.1:9092");
        Ok(ClusterClient::new(servers, Duration::from_secs(self.timeout), runtime).with_config(config))
    }
}
