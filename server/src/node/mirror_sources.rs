//! The sources of mirrors: the files `SOURCE.properties` in `quorate.mirror.sources.dir`.

use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use quorate_client::{config::ClientConfig, dial::Dialer};
use quorate_core::{
    broker::mirror_source::{MirrorSource, MirrorSources},
    metadata::{
        configs::{items, keys},
        mirror::{check_name, matches_any},
    },
    runtime::{Clock, Connection, Elapsed, Listener, Network, RealNetwork, TaskScope},
};
use tokio::sync::Semaphore;

use crate::config::{ServerConfig, endpoints::Endpoint};

const DIR_KEY: &str = keys::QUORATE_MIRROR_SOURCES_DIR.key.name;
/// The key in a source's file with the patterns of `host` or `host:port` that its brokers may have.
const PERMITTED_HOSTS: &str = "quorate.mirror.permitted.hosts";
const EXTENSION: &str = ".properties";
/// Limits the names in a response.
const NAMES_MAX: usize = 1000;
/// Limits the threads that wait if the directory's disk hangs.
const READS_MAX: usize = 2;
/// The timeout of a read, and of a TLS handshake with its login.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn directory(config: &ServerConfig) -> Option<&Path> {
    config.file.get(DIR_KEY).filter(|dir| !dir.is_empty()).map(Path::new)
}

pub(crate) fn file_of(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}{EXTENSION}"))
}

/// Returns the faults of the directory and its files. They stop no node, because only mirrors depend on them.
pub(super) fn warnings(dir: &Path) -> Vec<String> {
    let fault = |name: String| match check_name(&name) {
        Ok(()) => Definition::read(&file_of(dir, &name)).err(),
        Err(rule) => Some(format!("{:?} is ignored: {rule}", file_of(dir, &name))),
    };
    match file_stems(dir) {
        Ok(names) => names.into_iter().filter_map(fault).collect(),
        Err(error) => vec![format!("{DIR_KEY}: {}: {error}", dir.display())],
    }
}

fn file_stems(dir: &Path) -> io::Result<Vec<String>> {
    let files = fs::read_dir(dir)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let mut stems: Vec<_> =
        files.filter_map(|file| Some(file.strip_suffix(EXTENSION)?.to_owned())).take(NAMES_MAX).collect();
    stems.sort();
    Ok(stems)
}

pub(super) struct SourceFiles {
    dir: PathBuf,
    tasks: TaskScope,
    reads: Arc<Semaphore>,
}

impl SourceFiles {
    pub(super) fn new(dir: &Path, tasks: TaskScope) -> Self {
        Self { dir: dir.to_owned(), tasks, reads: Arc::new(Semaphore::new(READS_MAX)) }
    }

    /// Runs `read` on a pooled thread, because it may wait for a disk or decrypt a key store.
    async fn read<T: Send + 'static>(&self, read: impl FnOnce(&Path) -> T + Send + 'static) -> Option<T> {
        let blocking = async {
            let (permit, dir) = (self.reads.clone().acquire_owned().await.ok()?, self.dir.clone());
            Some(self.tasks.run_blocking(move || (read(&dir), permit)).await?.0)
        };
        Clock::system().timeout(TIMEOUT, blocking).await.ok()?
    }
}

#[async_trait]
impl MirrorSources for SourceFiles {
    async fn names(&self) -> Vec<String> {
        let mut names = self.read(file_stems).await.and_then(Result::ok).unwrap_or_default();
        names.retain(|name| check_name(name).is_ok());
        names
    }

    async fn open(&self, name: &str) -> Result<MirrorSource, String> {
        check_name(name)?;
        let name = name.to_owned();
        let read = self.read(move |dir| Definition::read(&file_of(dir, &name))).await;
        let definition = read.ok_or_else(|| format!("{} cannot be read in time", self.dir.display()))??;
        let (servers, lifetime) = (definition.bootstrap_servers.clone(), definition.session_lifetime.clone());
        Ok(MirrorSource::new(servers, Arc::new(definition)).with_session_lifetime(lifetime))
    }
}

/// The content of a source's file. As a [`Network`] it connects to that source.
pub(crate) struct Definition {
    pub(crate) bootstrap_servers: Vec<String>,
    /// In lower case; `None` permits all.
    permitted_hosts: Option<Vec<String>>,
    dialer: Arc<Dialer>,
    session_lifetime: Arc<OnceLock<Duration>>,
}

impl Definition {
    /// # Errors
    /// The path, the key and the fault, without a value that may be a secret.
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let in_file = |fault: &str| format!("{}: {fault}", path.display());
        // A pipe would block its reader.
        match fs::metadata(path) {
            Ok(file) if file.is_file() => {}
            Ok(_) => return Err(in_file("not a regular file")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(in_file(
                    "no such file: create it on every node, with bootstrap.servers=HOST:PORT",
                ));
            }
            Err(error) => return Err(in_file(&error.to_string())),
        }
        Self::of(&ClientConfig::read(path)?).map_err(|fault| in_file(&fault))
    }

    fn of(config: &ClientConfig) -> Result<Self, String> {
        let servers = config.bootstrap_servers().unwrap_or_default();
        let bootstrap_servers =
            parse_servers(&servers).ok_or("expected a line bootstrap.servers=HOST:PORT,...")?;
        // A misspelt key must not permit every host.
        let mut keys = config.properties().entries().map(|(key, _)| key);
        if keys
            .any(|key| key != PERMITTED_HOSTS && (key.starts_with("quorate.") || key.contains("permitted")))
        {
            return Err(format!(
                "a key is misspelt: the only one of Quorate in this file is {PERMITTED_HOSTS}"
            ));
        }
        let patterns = config.properties().get(PERMITTED_HOSTS);
        let permitted_hosts = patterns.map(|list| items(list).into_iter().map(str::to_lowercase).collect());
        let dialer = config.dialer().clone();
        let definition =
            Self { bootstrap_servers, permitted_hosts, dialer, session_lifetime: Arc::default() };
        if !definition.bootstrap_servers.iter().all(|server| definition.permits(server)) {
            return Err(format!("{PERMITTED_HOSTS} lacks a host of bootstrap.servers"));
        }
        Ok(definition)
    }

    fn permits(&self, endpoint: &str) -> bool {
        let Ok(endpoint) = Endpoint::parse(&endpoint.to_lowercase()) else { return false };
        // A pattern such as `10.0.*` is one of addresses, and does not match the name `10.0.example.com`.
        let is_address = endpoint.host.parse::<std::net::IpAddr>().is_ok();
        let matches = |pattern: &String| {
            let is_numeric = pattern.contains(|c: char| c.is_ascii_digit())
                && pattern.contains('.')
                && pattern.chars().all(|c| c.is_ascii_digit() || ".*:".contains(c));
            let pattern = std::slice::from_ref(pattern);
            (is_address || !is_numeric)
                && (matches_any(pattern, &endpoint.host) || matches_any(pattern, &endpoint.to_string()))
        };
        self.permitted_hosts.as_ref().is_none_or(|patterns| patterns.iter().any(matches))
    }
}

/// Returns `None` unless `list` has one or more of `host:port`, and nothing else.
pub(crate) fn parse_servers(list: &str) -> Option<Vec<String>> {
    let server = |text: &str| {
        let endpoint = Endpoint::parse_kafka(text).ok()?;
        let is_host = endpoint.host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:%".contains(c));
        (is_host && !endpoint.host.is_empty() && endpoint.port != 0).then(|| endpoint.to_string())
    };
    items(list).into_iter().map(server).collect::<Option<Vec<_>>>().filter(|servers| !servers.is_empty())
}

#[async_trait]
impl Network for Definition {
    async fn connect(&self, endpoint: &str) -> io::Result<Connection> {
        self.connect_within(endpoint, &Clock::system(), TIMEOUT).await.map_err(|_| io::ErrorKind::TimedOut)?
    }

    async fn connect_within(
        &self,
        endpoint: &str,
        clock: &Clock,
        timeout: Duration,
    ) -> Result<io::Result<Connection>, Elapsed> {
        if !self.permits(endpoint) {
            let fault = format!("the address is invalid, or {PERMITTED_HOSTS} in the source's file lacks it");
            return Ok(Err(io::Error::new(io::ErrorKind::PermissionDenied, fault)));
        }
        let connected = RealNetwork.connect_within(endpoint, clock, timeout).await?;
        let login = async {
            let session = self.dialer.establish(connected?, endpoint).await?;
            if let Some(lifetime) = session.lifetime {
                self.session_lifetime.get_or_init(|| lifetime);
            }
            Ok(session.connection)
        };
        clock.timeout(TIMEOUT, login).await
    }

    fn listen(&self, _: SocketAddr) -> io::Result<Listener> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
#[path = "mirror_sources_test.rs"]
mod tests;
