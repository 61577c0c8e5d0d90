//! The arguments that select a cluster.

use std::time::Duration;

use clap::Args;
use quorate_consensus::runtime::Runtime;
use quorate_security::Properties;

use super::client_file::{ClientSource, ConfigArgs};
use crate::{
    Error,
    cluster::ClusterClient,
    config::{ClientConfig, profiles::Selection},
    terminal::shell::quoted,
};

/// The cluster to connect to.
#[derive(Args, Clone, Debug)]
pub struct ClusterArgs {
    /// A comma-separated list of brokers, host:port [default: bootstrap.servers in --command-config or the profile, or 127.0.0.1:9092]
    #[arg(short, long, visible_alias = "bootstrap", value_name = "HOST:PORT")]
    pub(super) bootstrap_server: Option<String>,
    /// The time to wait for a response, including retries
    #[arg(long, value_name = "SECONDS", default_value_t = 15)]
    pub(crate) timeout: u64,
    /// Print the result as one line of JSON
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(super) config: ConfigArgs,
}

impl ClusterArgs {
    /// The flags with which a suggested command reaches the same cluster, each after a space.
    pub(crate) fn flags(&self) -> String {
        let servers = self.bootstrap_server.iter().map(|servers| format!(" -b {}", quoted(servers)));
        servers.chain(self.source().ok().flatten().map(|source| source.flag())).collect()
    }

    /// Returns the profile that applies without a flag, and its origin.
    pub(crate) fn implicit_profile(&self) -> Option<(String, Selection)> {
        self.source().ok()??.profile.filter(|(_, selection)| *selection != Selection::Flag)
    }

    /// Returns the settings of the client file for a schema registry. `url` is the one on the command line.
    pub(crate) fn registry_properties(&self, url: Option<&str>) -> Result<Properties, Error> {
        self.source()?.map_or_else(|| Ok(Properties::default()), |source| source.registry_properties(url))
    }

    pub(crate) fn client(&self, runtime: Runtime) -> Result<ClusterClient, Error> {
        let source = self.source()?;
        let config =
            source.as_ref().map(|source| ClientConfig::read(&source.path)).transpose()?.unwrap_or_default();
        let servers = match (self.bootstrap_server.clone().or_else(|| config.bootstrap_servers()), source) {
            (Some(servers), _) => servers,
            (None, Some(ClientSource { path, profile: Some(_) })) => {
                return Err(format!("{}: a profile needs bootstrap.servers", path.display()).into());
            }
            (None, _) => "127.0.0.1:9092".to_owned(),
        };
        Ok(ClusterClient::new(&servers, Duration::from_secs(self.timeout), runtime).with_config(config))
    }

    fn source(&self) -> Result<Option<ClientSource>, Error> {
        self.config.source(self.bootstrap_server.is_some())
    }
}
