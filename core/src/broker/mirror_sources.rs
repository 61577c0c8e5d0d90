//! The sources that a node may connect to. The process around the node defines them, so that no request needs an address.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;

use crate::{
    metadata::{configs::keys, mirror::check_name},
    runtime::Network,
};

/// The sources of mirrors, by name.
#[async_trait]
pub trait MirrorSources: Send + Sync + 'static {
    /// Returns the names of the sources that are defined now.
    async fn names(&self) -> Vec<String>;

    /// Reads the current definition of a source. It is called for each connection, so a changed login needs no restart.
    ///
    /// # Errors
    /// The fault and its remedy, without a secret.
    async fn open(&self, name: &str) -> Result<MirrorSource, String>;
}

/// The way to the brokers of another cluster.
#[derive(Clone)]
pub struct MirrorSource {
    pub(super) bootstrap_servers: Vec<String>,
    pub(super) network: Arc<dyn Network>,
    pub(super) session_lifetime: Arc<OnceLock<Duration>>,
}

impl MirrorSource {
    /// `network` returns connections after their TLS handshake and login, and refuses hosts that are not permitted.
    #[must_use]
    pub fn new(bootstrap_servers: Vec<String>, network: Arc<dyn Network>) -> Self {
        Self { bootstrap_servers, network, session_lifetime: Arc::default() }
    }

    /// The network sets `lifetime` at a login that expires (KIP-368). Shared connections are replaced before that.
    #[must_use]
    pub fn with_session_lifetime(self, lifetime: Arc<OnceLock<Duration>>) -> Self {
        Self { session_lifetime: lifetime, ..self }
    }
}

/// The sources of one node; by default none. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Sources(Arc<OnceLock<Arc<dyn MirrorSources>>>);

impl Sources {
    /// Only the first call has an effect.
    pub(crate) fn set(&self, sources: Arc<dyn MirrorSources>) {
        self.0.get_or_init(|| sources);
    }

    pub(crate) async fn names(&self) -> Vec<String> {
        match self.0.get() {
            Some(sources) => sources.names().await,
            None => Vec::new(),
        }
    }

    /// Returns no address if the definition cannot be read.
    pub(crate) async fn bootstrap_servers(&self, name: &str) -> Vec<String> {
        self.open(name).await.map(|source| source.bootstrap_servers).unwrap_or_default()
    }

    pub(super) async fn open(&self, name: &str) -> Result<MirrorSource, String> {
        check_name(name)?;
        let Some(sources) = self.0.get() else {
            return Err(format!(
                "no source is defined: on every node, set {} to a directory with the file {name}.properties, which has \
                 bootstrap.servers. 'quorate dev --mirror HOST:PORT' does that for the name 'source'",
                keys::QUORATE_MIRROR_SOURCES_DIR.name
            ));
        };
        sources.open(name).await
    }
}
