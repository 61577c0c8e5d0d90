//! The configuration of the backend.

use std::{collections::BTreeMap, fmt, path::PathBuf, time::Duration};

use quorate_consensus::{NodeId, ids::DirectoryId, runtime::Runtime};
use thiserror::Error;

/// The configuration, parsed from its keys. [`crate::Etcd::new`] validates it.
#[derive(Clone)]
pub struct EtcdConfig {
    /// This node.
    pub node: NodeId,
    /// This node's controller endpoint, `host:port`, written to etcd for the other nodes.
    pub advertised: String,
    /// `controller.quorum.voters`. A new node is rejected if it shares no controller with the cluster that uses the
    /// prefix; an empty map disables the check.
    pub voters: BTreeMap<NodeId, String>,
    /// True if this node may lead (`process.roles` contains `controller`).
    pub campaigns: bool,
    /// `consensus.etcd.endpoints`: etcd's client URLs, `host:port` or `http://host:port` or `https://host:port`.
    pub endpoints: Vec<String>,
    /// `consensus.etcd.prefix`: the prefix of the cluster's keys. Begins with `/` and does not end with it.
    pub prefix: String,
    /// The id of this node's first log directory, which distinguishes it from another process with the same node id; nil if
    /// it has none.
    pub directory_id: DirectoryId,
    /// The generation of the log, 1 or more. Each generation has its own keys below the prefix.
    pub generation: u64,
    /// `consensus.etcd.lease.ttl.s`: whole seconds, 2 to 60. A paused or isolated leader is replaced after about a
    /// quarter of it, at least 1.5 s.
    pub lease_ttl: Duration,
    /// `consensus.etcd.username` and `consensus.etcd.password`.
    pub credentials: Option<Credentials>,
    /// `consensus.etcd.tls.*`.
    pub tls: Option<Tls>,
    /// Entries that a compaction keeps before the tail for slow readers, at least 1.
    pub catch_up_entries: u64,
    /// `consensus.etcd.quota.bytes`: the value of etcd's `--quota-backend-bytes`, for the warnings before the quota is
    /// exceeded, at least 1. Only used for releases before 3.6, which do not report it.
    pub quota_bytes: u64,
    /// Bytes of a snapshot's chunk, which is the value of one key; 1 to 1 MiB.
    pub chunk_bytes: usize,
    /// The node's runtime. The backend's tasks run in a child scope of `runtime.tasks`.
    pub runtime: Runtime,
}

/// The default of etcd's `--quota-backend-bytes`.
const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;
/// Far below etcd's `--max-request-bytes`, which also covers the key.
const CHUNK_BYTES: usize = 512 << 10;
/// etcd accepts requests of 1.5 MiB (`--max-request-bytes`).
const CHUNK_BYTES_MAX: usize = 1 << 20;

/// A user of etcd.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The user's name.
    pub username: String,
    /// The user's password.
    pub password: String,
}

/// The TLS configuration. The files are PEM, and are read for every connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// `consensus.etcd.tls.ca.file`: the CA of etcd's certificates; the system's roots if not set.
    pub ca_file: Option<PathBuf>,
    /// `consensus.etcd.tls.cert.file`: this client's certificate; needs `key_file`.
    pub cert_file: Option<PathBuf>,
    /// `consensus.etcd.tls.key.file`: the private key of `cert_file`.
    pub key_file: Option<PathBuf>,
    /// `consensus.etcd.tls.server.name`: the name in etcd's certificate, if it differs from the endpoint's host.
    pub server_name: Option<String>,
}

/// An invalid configuration value.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{key}: {reason}")]
pub struct ConfigError {
    /// The configuration key.
    pub key: &'static str,
    /// The problem with the value, and the valid values.
    pub reason: String,
}

impl EtcdConfig {
    /// The defaults: a node that may lead, the log `/quorate/default/1`, a lease of 6 s, no credentials, no TLS, and
    /// etcd's default quota.
    #[must_use]
    pub fn new(node: NodeId, advertised: String, endpoints: Vec<String>, runtime: Runtime) -> Self {
        Self {
            node,
            advertised,
            voters: BTreeMap::new(),
            campaigns: true,
            endpoints,
            prefix: "/quorate/default".to_owned(),
            directory_id: DirectoryId::default(),
            generation: 1,
            lease_ttl: Duration::from_secs(6),
            credentials: None,
            tls: None,
            catch_up_entries: 10_000,
            quota_bytes: DEFAULT_QUOTA_BYTES,
            chunk_bytes: CHUNK_BYTES,
            runtime,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        let reject = |key, reason: String| Err(ConfigError { key, reason });
        if self.endpoints.is_empty() {
            return reject(
                "consensus.etcd.endpoints",
                "is empty; list the client URLs of the etcd members".to_owned(),
            );
        }
        for endpoint in &self.endpoints {
            self.validate_endpoint(endpoint)?;
        }
        let plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
        let prefix = self.prefix.as_str();
        if !plain(prefix) || !prefix.starts_with('/') || prefix.ends_with('/') || prefix.len() > 200 {
            let reason = format!(
                "'{prefix}' must begin with '/', not end with '/', and be at most 200 printable ASCII characters"
            );
            return reject("consensus.etcd.prefix", reason);
        }
        if self.generation == 0 {
            return reject("quorate.generation", "must be 1 or more".to_owned());
        }
        let ttl = self.lease_ttl;
        if ttl.subsec_nanos() != 0 || !(2..=60).contains(&ttl.as_secs()) {
            let reason = format!("{} s is not a whole number of seconds from 2 to 60", ttl.as_secs_f64());
            return reject("consensus.etcd.lease.ttl.s", reason);
        }
        if self.catch_up_entries == 0 {
            return reject("consensus.etcd.keep.entries", "must be 1 or more".to_owned());
        }
        if self.quota_bytes == 0 {
            return reject("consensus.etcd.quota.bytes", "must be 1 or more".to_owned());
        }
        if !(1..=CHUNK_BYTES_MAX).contains(&self.chunk_bytes) {
            return reject("chunk_bytes", format!("must be 1 to {CHUNK_BYTES_MAX}"));
        }
        if !plain(&self.advertised) || self.advertised.len() > 300 {
            let reason = format!("'{}' must be at most 300 printable ASCII characters", self.advertised);
            return reject("advertised.listeners", reason);
        }
        if self.credentials.as_ref().is_some_and(|user| user.username.is_empty()) {
            return reject("consensus.etcd.username", "is empty".to_owned());
        }
        match &self.tls {
            Some(tls) if tls.cert_file.is_some() != tls.key_file.is_some() => reject(
                "consensus.etcd.tls.cert.file",
                "needs consensus.etcd.tls.key.file, and the reverse".to_owned(),
            ),
            _ => Ok(()),
        }
    }

    fn validate_endpoint(&self, endpoint: &str) -> Result<(), ConfigError> {
        let reject = |reason: String| Err(ConfigError { key: "consensus.etcd.endpoints", reason });
        let address = host_and_port(endpoint);
        // The other messages would repeat the password.
        if address.contains('@') {
            return reject(
                "must not contain a login: use consensus.etcd.username and consensus.etcd.password"
                    .to_owned(),
            );
        }
        let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty()).map(|(_, port)| port);
        if !port.is_some_and(|port| port.parse::<u16>().is_ok_and(|port| port != 0)) {
            return reject(format!("'{endpoint}' is not host:port, http://host:port or https://host:port"));
        }
        if !address.bytes().all(|byte| byte.is_ascii_graphic() && !b"/?#".contains(&byte)) {
            return reject(format!("'{endpoint}' must contain only the scheme, a host and a port"));
        }
        if endpoint.starts_with("http://") && self.tls.is_some() {
            return reject(format!(
                "'{endpoint}' is not encrypted although consensus.etcd.tls.* is set; write https://"
            ));
        }
        Ok(())
    }
}

/// An endpoint without its scheme.
pub(crate) fn host_and_port(endpoint: &str) -> &str {
    endpoint.strip_prefix("http://").or_else(|| endpoint.strip_prefix("https://")).unwrap_or(endpoint)
}

impl fmt::Debug for EtcdConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdConfig")
            .field("node", &self.node)
            .field("endpoints", &self.endpoints)
            .field("prefix", &self.prefix)
            .field("generation", &self.generation)
            .field("lease_ttl", &self.lease_ttl)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (password hidden)", self.username)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn with(change: impl FnOnce(&mut EtcdConfig)) -> Result<(), String> {
        let endpoints = vec!["127.0.0.1:2379".to_owned()];
        let mut config = EtcdConfig::new(NodeId(0), "h:1".to_owned(), endpoints, Runtime::real());
        change(&mut config);
        config.validate().map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn an_invalid_value_is_an_error_that_begins_with_its_key() {
        assert_eq!(with(|_| {}).await, Ok(()));
        assert_eq!(with(|c| c.endpoints = vec!["https://[::1]:2379".to_owned()]).await, Ok(()));
        for (key, wrong) in [
            ("consensus.etcd.endpoints", with(|c| c.endpoints.clear()).await),
            ("consensus.etcd.endpoints", with(|c| c.endpoints = vec!["etcd".to_owned()]).await),
            ("consensus.etcd.endpoints", with(|c| c.endpoints = vec!["http://a:1/x".to_owned()]).await),
            ("consensus.etcd.prefix", with(|c| c.prefix = "/a/".to_owned()).await),
            ("consensus.etcd.lease.ttl.s", with(|c| c.lease_ttl = Duration::from_millis(2500)).await),
            ("consensus.etcd.lease.ttl.s", with(|c| c.lease_ttl = Duration::from_secs(1)).await),
        ] {
            assert!(wrong.clone().is_err_and(|message| message.starts_with(key)), "{key}: {wrong:?}");
        }
        let with_login = with(|c| c.endpoints = vec!["https://root:secret@a:1".to_owned()]).await;
        assert!(with_login.is_err_and(|message| !message.contains("secret")));
    }
}
