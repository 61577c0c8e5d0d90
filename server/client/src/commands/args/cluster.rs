//! The arguments that select a cluster: its addresses, and a client file by its path or as a profile.
//!
//! A profile's login reaches an address on the command line only with `--profile`.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::Args;
use quorate_consensus::runtime::Runtime;
use quorate_metadata::configs::items;
use quorate_security::Properties;

use crate::{
    Error,
    cluster::ClusterClient,
    config::{
        ClientConfig, REGISTRY_URL, VARIABLE,
        profiles::{PROFILE_VARIABLE, Profiles, Selection, implicit_profile, parse_name, variable},
        read_properties,
    },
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
    /// The flags with which a suggested command reaches the same cluster in any shell, each after a space.
    pub(crate) fn flags(&self) -> String {
        let servers = self.bootstrap_server.iter().map(|servers| format!(" -b {}", quoted(servers)));
        let file = self.source().ok().flatten().map(|source| match source.profile {
            Some((name, _)) => format!(" --profile {name}"),
            None => format!(" --command-config {}", quoted(source.path.display())),
        });
        servers.chain(file).collect()
    }

    /// Returns the profile that applies without a flag, and its origin.
    pub(crate) fn implicit_profile(&self) -> Option<(String, Selection)> {
        self.source().ok()??.profile.filter(|(_, selection)| *selection != Selection::Flag)
    }

    /// Returns the settings of the client file for a schema registry. `url` is the one on the command line.
    pub(crate) fn registry_properties(&self, url: Option<&str>) -> Result<Properties, Error> {
        self.config.registry_properties(self.bootstrap_server.is_some(), url)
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

#[derive(Args, Clone, Debug)]
pub(crate) struct ConfigArgs {
    /// A client file with the settings for TLS and SASL, as Kafka's tools or librdkafka read it
    #[arg(long, value_name = "FILE", env = VARIABLE)]
    command_config: Option<OsString>,
    /// A profile, instead of a client file [default without an address: QUORATE_PROFILE, or that of 'quorate profile use']
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    profile: Option<String>,
}

/// The client file of a command.
struct ClientSource {
    path: PathBuf,
    profile: Option<(String, Selection)>,
}

impl ConfigArgs {
    /// Returns the settings of the client file for a schema registry. `url` is the one on the command line. A profile that no
    /// flag has named keeps its login from another registry than its own.
    pub(super) fn registry_properties(
        &self,
        has_address: bool,
        url: Option<&str>,
    ) -> Result<Properties, Error> {
        let Some(source) = self.source(has_address)? else { return Ok(Properties::default()) };
        let properties = read_properties(&source.path)?;
        let own = items(properties.get(REGISTRY_URL).unwrap_or_default());
        let is_own =
            |url: &&str| own.iter().any(|own| own.trim_end_matches('/') == url.trim_end_matches('/'));
        let is_implicit = source.profile.as_ref().is_some_and(|(_, selection)| *selection != Selection::Flag);
        let is_foreign = is_implicit && !items(url.unwrap_or_default()).iter().all(is_own);
        Ok(if is_foreign { Properties::default() } else { properties })
    }

    /// Finds the client file. If the command `has_address`, only a flag selects a profile: the login of one cluster must not
    /// reach another by default.
    fn source(&self, has_address: bool) -> Result<Option<ClientSource>, Error> {
        let path = self.command_config.as_ref();
        let is_flag = path.is_some() && path != std::env::var_os(VARIABLE).as_ref();
        let file = path
            .filter(|path| !path.is_empty())
            .map(|path| ClientSource { path: path.into(), profile: None });
        let profile = match &self.profile {
            Some(_) if is_flag => return Err("use either --profile or --command-config".into()),
            Some(name) => Some((name.clone(), Selection::Flag)),
            None if is_flag || has_address => None,
            None if file.is_none() => implicit_profile()?,
            None if variable(PROFILE_VARIABLE).is_some_and(|name| !name.is_empty()) => {
                return Err(format!(
                    "{PROFILE_VARIABLE} and {VARIABLE} are both set: unset one, or add --profile"
                )
                .into());
            }
            None => None,
        };
        let Some((name, selection)) = profile else { return Ok(file) };
        let path = Profiles::of_user()?.find(&name).map_err(|problem| match selection {
            Selection::Flag => problem,
            Selection::Variable => format!("{PROFILE_VARIABLE}: {problem}"),
            Selection::Default => {
                format!("the default profile: {problem}; 'quorate profile use' chooses another")
            }
        })?;
        Ok(Some(ClientSource { path, profile: Some((name, selection)) }))
    }
}
