//! The settings and stores that handshakes use, and their reload.

mod client;
mod server;
mod settings;
mod warnings;

use std::{
    cell::LazyCell,
    fmt, io,
    sync::{Arc, OnceLock},
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use quorate_consensus::runtime::Clock;
use quorate_metadata::configs::keys::{SSL_CLIENT_AUTH, SSL_TRUSTSTORE_LOCATION, SSL_TRUSTSTORE_PASSWORD};
use quorate_security::{InvalidProperty, Principal, Properties};
use rustls::ClientConfig;

pub use self::server::Authentication;
pub(crate) use self::server::ClientAuth;
use self::{server::Server, settings::Settings, warnings::Fault};
use crate::{
    error::HandshakeError,
    handshake,
    stores::{KeyStore, Sources, TrustStore, non_empty},
    verification::ServerVerifier,
};

/// The earliest expiry of a certificate in each configured store, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    pub key_store_ms: Option<i64>,
    pub trust_store_ms: Option<i64>,
}

#[derive(Debug)]
pub(crate) enum Role {
    Client,
    Server(Authentication),
    /// Both: a listener that nodes connect to, at `host` if that is known.
    Peer {
        authentication: Authentication,
        host: Option<String>,
    },
}

/// The current [`Context`] of a listener or client.
pub(crate) struct Reloadable {
    role: Role,
    current: ArcSwap<Context>,
    /// The properties for the next reload. The lock serializes reloads; handshakes do not take it.
    requested: Mutex<Properties>,
}

/// One checked version of the settings and stores.
pub(crate) struct Context {
    pub(crate) expiry: Expiry,
    properties: Properties,
    sources: Sources,
    settings: Settings,
    key_store: Option<Arc<KeyStore>>,
    /// The configured store, or else the system's CAs if the role verifies peers.
    trust_store: Option<Arc<TrustStore>>,
    server: Option<Server>,
    client: Option<Arc<ClientConfig>>,
    anonymous_client: OnceLock<Result<Arc<ClientConfig>, InvalidProperty>>,
}

impl Reloadable {
    pub(crate) fn read(properties: &Properties, role: Role) -> Result<Arc<Self>, InvalidProperty> {
        let context = Context::new(properties, Sources::read(properties)?, &role)?;
        Ok(Arc::new(Self {
            role,
            current: ArcSwap::from_pointee(context),
            requested: Mutex::new(properties.clone()),
        }))
    }

    pub(crate) fn current(&self) -> Arc<Context> {
        self.current.load_full()
    }

    pub(crate) fn warnings(&self) -> Vec<InvalidProperty> {
        let (context, mut warnings) = (self.current(), Vec::new());
        if let Some(store) = &context.key_store {
            let faults = context.faults(&self.role, Clock::system().wall_ms());
            warnings.extend(faults.iter().map(|fault| store.invalid(fault)));
        }
        if context.sources.trust_store.is_none()
            && context.client_auth().is_some_and(|mode| mode != ClientAuth::None)
        {
            let reason = format!(
                "without a trust store, a client certificate of any public CA logs in; set {}",
                SSL_TRUSTSTORE_LOCATION.name
            );
            warnings.push(context.properties.invalid(SSL_CLIENT_AUTH.name, reason));
        }
        warnings
    }

    pub(crate) fn reload(&self, properties: Option<&Properties>) -> Result<bool, InvalidProperty> {
        let mut requested = self.requested.lock();
        if let Some(properties) = properties {
            requested.clone_from(properties);
        }
        let (old, sources) = (self.current(), Sources::read(&requested)?);
        let changed = sources != old.sources;
        let is_expiry_outdated = old.expiry.trust_store_ms.is_some_and(|ms| {
            old.trust_store.as_ref().and_then(|store| store.expiry_ms(Clock::system().wall_ms())) != Some(ms)
        });
        if changed || is_expiry_outdated || *requested != old.properties {
            let new = Context::new(&requested, sources, &self.role)?;
            new.check_replaces(&old, &self.role)?;
            self.current.store(Arc::new(new));
        }
        Ok(changed)
    }
}

impl fmt::Debug for Reloadable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.role.fmt(formatter)
    }
}

impl Context {
    pub(crate) fn server(&self) -> io::Result<&Server> {
        self.server.as_ref().ok_or_else(|| io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn client(&self) -> io::Result<Arc<ClientConfig>> {
        self.client.clone().ok_or_else(|| io::ErrorKind::Unsupported.into())
    }

    /// Also trusts the listener's own chain: its trust store may be missing, or have only the CA of clients.
    pub(crate) fn anonymous_client(&self) -> io::Result<Arc<ClientConfig>> {
        let build = || {
            let trusted = self.trust_store.as_deref().cloned().unwrap_or_else(TrustStore::of_system);
            let entries = self.key_store.iter().flat_map(|store| store.entries());
            let store = Arc::new(entries.fold(trusted, |trusted, entry| trusted.with(&entry.key.cert)));
            let verifier = ServerVerifier { store, checks_host: self.settings.checks_host };
            client::config(&self.properties, &self.settings, None, verifier)
        };
        self.anonymous_client.get_or_init(build).clone().map_err(io::Error::other)
    }

    fn new(properties: &Properties, sources: Sources, role: &Role) -> Result<Self, InvalidProperty> {
        let (settings, now_ms) = (Settings::read(properties)?, Clock::system().wall_ms());
        let key_store = sources.key_store.as_ref().map(|source| KeyStore::parse(source, properties, now_ms));
        let configured = sources.trust_store.as_ref().map(|source| TrustStore::parse(source, properties));
        let (key_store, configured) =
            (key_store.transpose()?.map(Arc::new), configured.transpose()?.map(Arc::new));
        let keys = key_store.as_ref();
        let trusted =
            LazyCell::new(|| configured.clone().unwrap_or_else(|| Arc::new(TrustStore::of_system())));
        let server =
            |authentication| Server::new(properties, &settings, authentication, keys, || trusted.clone());
        let client = || {
            if trusted.is_empty() {
                let reason =
                    "the system has no CA certificates; set this key, or install the package ca-certificates";
                return Err(properties.invalid(SSL_TRUSTSTORE_LOCATION.name, reason));
            }
            let verifier = ServerVerifier { store: trusted.clone(), checks_host: settings.checks_host };
            client::config(properties, &settings, keys, verifier)
        };
        let (server, client) = match *role {
            Role::Client => (None, Some(client()?)),
            Role::Server(authentication) => (Some(server(authentication)?), None),
            Role::Peer { authentication, .. } => (Some(server(authentication)?), Some(client()?)),
        };
        let expiry = Expiry {
            key_store_ms: keys.map(|store| store.expiry_ms(now_ms)),
            trust_store_ms: configured.as_ref().and_then(|store| store.expiry_ms(now_ms)),
        };
        let verifies_clients = server.as_ref().is_some_and(|server| server.client_auth != ClientAuth::None);
        if configured.is_none()
            && verifies_clients
            && non_empty(properties, SSL_TRUSTSTORE_PASSWORD.name).is_some()
        {
            return Err(properties.invalid(
                SSL_TRUSTSTORE_LOCATION.name,
                format!("is missing, and {} is set", SSL_TRUSTSTORE_PASSWORD.name),
            ));
        }
        let trust_store = LazyCell::get(&trusted).or(configured.as_ref()).cloned();
        let context = Self {
            expiry,
            properties: properties.clone(),
            sources,
            settings,
            key_store,
            trust_store,
            server,
            client,
            anonymous_client: OnceLock::new(),
        };
        context.check_as_peer(role)?;
        Ok(context)
    }

    fn client_auth(&self) -> Option<ClientAuth> {
        self.server.as_ref().map(|server| server.client_auth)
    }

    /// As in Kafka, a listener for nodes must pass a handshake with itself.
    fn check_as_peer(&self, role: &Role) -> Result<(), InvalidProperty> {
        let (Some(key_store), Role::Peer { .. }) = (&self.key_store, role) else { return Ok(()) };
        self.connect_to(self).map(drop).map_err(|error| {
            let faults = self.faults(role, Clock::system().wall_ms());
            match faults.iter().find(|fault| !matches!(fault, Fault::WrongHost(_))) {
                Some(fault) => key_store.invalid(fault),
                None => key_store.invalid(format!("would be refused by the other nodes: {error}")),
            }
        })
    }

    /// Kafka's rules for a reload: ACLs and clients keep working, and so do nodes that still have the old stores.
    fn check_replaces(&self, old: &Self, role: &Role) -> Result<(), InvalidProperty> {
        if self.client_auth() != old.client_auth() {
            return Err(self.properties.invalid(SSL_CLIENT_AUTH.name, "a change needs a restart"));
        }
        // An emptied file of a config provider would leave the CAs of the system.
        if old.sources.trust_store.is_some() && self.sources.trust_store.is_none() {
            return Err(self.properties.invalid(
                SSL_TRUSTSTORE_LOCATION.name,
                "the trust store is empty: its removal needs a restart",
            ));
        }
        let (Some(store), Some(old_store)) = (&self.key_store, &old.key_store) else { return Ok(()) };
        let now_ms = Clock::system().wall_ms();
        let known = old.faults(role, now_ms);
        if let Some(fault) = self.faults(role, now_ms).iter().find(|fault| !known.contains(fault)) {
            return Err(store.invalid(fault));
        }
        let (after, before) = (&store.first.certificate, &old_store.first.certificate);
        if after.subject != before.subject && !self.settings.allows_subject_change {
            let remedy = "keep the subject, or set ssl.allow.dn.changes=true";
            return Err(store.invalid(format!("would replace {:?}; {remedy}", before.subject)));
        }
        let lost =
            before.hosts.iter().find(|host| !after.hosts.iter().any(|kept| kept.eq_ignore_ascii_case(host)));
        if let (Some(lost), false) = (lost, self.settings.allows_host_loss) {
            let remedy = "keep it, or set ssl.allow.san.changes=true";
            return Err(store.invalid(format!("lacks the subject alternative name {lost:?}; {remedy}")));
        }
        // After an expiry there is nothing left to be compatible with.
        if !matches!(role, Role::Peer { .. }) || old.connect_to(old).is_err() {
            return Ok(());
        }
        self.connect_to(old).and_then(|_| old.connect_to(self)).map(drop).map_err(|error| {
            store.invalid(format!(
                "would cut off nodes with the current stores ({error}); first add a new CA on all nodes, \
                 then replace the certificates, then remove the old CA"
            ))
        })
    }

    /// Runs a handshake in memory, without a check of the host. Returns the client's principal.
    pub(crate) fn connect_to(&self, other: &Self) -> Result<Option<Principal>, HandshakeError> {
        let store = self.trust_store.clone().unwrap_or_default();
        let mut client = Arc::unwrap_or_clone(self.client()?);
        client.dangerous().set_certificate_verifier(Arc::new(ServerVerifier { store, checks_host: false }));
        let server = other.server()?;
        server.principal(&handshake::in_memory(Arc::new(client), server.config.clone())?)
    }
}
