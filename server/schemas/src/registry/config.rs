//! The servers of a registry with the settings for them, from the keys of Confluent's clients.

use std::time::Duration;

use quorate_security::{Properties, client_keys::SECURITY_PROTOCOL};
use quorate_tls::Connector;

use super::{
    keys::{self, PREFIX},
    login::Login,
    url::ServerUrl,
};

/// For a connection and its response. A search waits this long for each server that hangs.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
const SERVERS_MAX: usize = 16;

/// The address of a schema registry, with its login and TLS settings. `Debug` shows no secret.
#[derive(Clone, Debug)]
pub struct RegistryConfig {
    pub(super) servers: Vec<ServerUrl>,
    pub(super) tls: Option<Connector>,
    pub(super) login: Login,
    pub(super) timeout: Duration,
}

impl RegistryConfig {
    /// Reads the keys of Confluent's clients, and the key stores that they name. `urls`, separated by commas, replace
    /// `schema.registry.url`. Returns `None` if neither names a registry.
    pub fn read(urls: Option<&str>, properties: &Properties) -> Result<Option<Self>, String> {
        let Some(urls) = urls.or_else(|| keys::get(properties, "url")) else { return Ok(None) };
        let servers = urls.split(',').map(str::trim).filter(|url| !url.is_empty()).map(ServerUrl::parse);
        // The error does not repeat the text, which may contain a password.
        let servers =
            servers.collect::<Option<Vec<_>>>().filter(|servers| (1..=SERVERS_MAX).contains(&servers.len()));
        let servers = servers.ok_or_else(|| {
            format!("invalid URL of the schema registry: expected up to {SERVERS_MAX} such as http://registry:8081, separated by commas")
        })?;
        Ok(Some(Self {
            tls: servers.iter().any(|server| server.has_tls).then(|| connector(properties)).transpose()?,
            login: Login::read(properties, servers.iter().find_map(|server| server.user_info.as_ref()))?,
            timeout: timeout(properties)?,
            servers,
        }))
    }
}

fn connector(properties: &Properties) -> Result<Connector, String> {
    let with_prefix = |prefix: &str| -> Properties {
        let entries =
            properties.entries().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
        entries.filter(|(key, _)| key.starts_with("ssl.") || key.starts_with("enable.ssl.")).collect()
    };
    // confluent-kafka's keys have no prefix. In a file that also serves for brokers, those keys are theirs.
    let has_prefix =
        properties.get(SECURITY_PROTOCOL).is_some() || with_prefix(PREFIX).entries().next().is_some();
    let prefix = if has_prefix { PREFIX } else { "" };
    Connector::read(&with_prefix(prefix)).map_err(|error| format!("{prefix}{error}"))
}

fn timeout(properties: &Properties) -> Result<Duration, String> {
    const KEY: &str = "http.read.timeout.ms";
    let Some(text) = keys::get(properties, KEY) else { return Ok(TIMEOUT_DEFAULT) };
    let milliseconds = text.parse::<u32>().ok().filter(|milliseconds| *milliseconds > 0);
    let milliseconds = milliseconds.ok_or_else(|| format!("{PREFIX}{KEY}: expected a number from 1"))?;
    Ok(Duration::from_millis(milliseconds.into()))
}
