//! Loads the certificates, logins and rules of a node, before it binds a listener.

use std::{collections::BTreeMap, fs, path::Path, sync::Arc};

use quorate_client::dial::Dialer;
use quorate_core::{
    broker::security::Security,
    metadata::configs::keys,
    security::{FirstUsers, InvalidProperty, Properties, Secret, authorizer::NodePrincipal, sasl::Mechanism},
};
use quorate_sasl::{KeyFetcher, Login, kerberos};
use quorate_tls::{Acceptor, Authentication, Connector};

use super::{added_users, console::ConsoleConfig, network::Credentials};
use crate::{
    audit::AuditLog,
    config::{ServerConfig, security::HTTP_LISTENER},
    network::{
        certificates::{Certificates, Stores},
        peer_ids::PeerIds,
        tls::{ListenerTls, TlsMode},
    },
};

pub(super) struct NodeSecurity {
    pub(super) broker: Security,
    pub(super) credentials: Credentials,
    pub(super) listeners: ListenerSecurity,
}

/// The accepting side.
pub(super) struct ListenerSecurity {
    /// By the names of the listeners.
    pub(super) tls: BTreeMap<String, ListenerTls>,
    pub(super) https: Option<ListenerTls>,
    pub(super) certificates: Arc<Certificates>,
    pub(super) audit: Arc<AuditLog>,
    pub(super) peer_ids: Arc<PeerIds>,
    /// One for each listener with OAUTHBEARER.
    pub(super) key_fetchers: Vec<KeyFetcher>,
    pub(super) console: Option<ConsoleConfig>,
}

impl NodeSecurity {
    /// Blocks to read files.
    ///
    /// # Errors
    /// The first config that cannot be honoured.
    pub(super) fn read(config: &ServerConfig) -> Result<Self, InvalidProperty> {
        let (security, properties) = (&config.security, &config.security.properties);
        let names = config.listeners.iter().map(|listener| listener.name.clone());
        let audit = Arc::new(AuditLog::new(config.node, names.collect()));
        let mut broker =
            Security::read_with_kerberos(&config.broker_config(), properties, kerberos::load_acceptor)?
                .with_audit(audit.clone());
        if config.roles.controller
            && let Some(users) = first_users(config)?
        {
            broker = broker.with_first_users(users);
        }
        let mut loader = Loader { config, stores: Vec::new(), connectors: BTreeMap::new() };
        let mut tls = BTreeMap::new();
        for listener in config.listeners.iter().filter(|one| security.protocol(&one.name).has_tls()) {
            tls.insert(listener.name.clone(), loader.listener(&listener.name, &listener.advertised.host)?);
        }
        let https = (security.has_https && config.http.is_some()).then(|| loader.https()).transpose()?;
        check_controller_mechanism(config)?;
        let peer_ids = Arc::new(PeerIds::new(NodePrincipal::read(properties)?));
        let credentials = Credentials {
            inter_broker: loader
                .dialer(&config.inter_broker_listener, keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name)?,
            controller: loader
                .dialer(&security.controller_listener, keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name)?,
            peer_ids: peer_ids.clone(),
        };
        let key_fetchers = key_fetchers(config, &broker)?;
        let console = ConsoleConfig::read(config, &broker, &tls)?;
        let etcd_file = config.consensus.option("consensus.etcd.tls.cert.file").map(Into::into);
        let certificates =
            Arc::new(Certificates::new(properties.clone(), loader.stores.into_iter(), etcd_file));
        Ok(Self {
            broker,
            credentials,
            listeners: ListenerSecurity { tls, https, certificates, audit, peer_ids, key_fetchers, console },
        })
    }
}

/// The users of SCRAM are in the metadata log, which several voters have only after they have logged in to each other.
fn check_controller_mechanism(config: &ServerConfig) -> Result<(), InvalidProperty> {
    let (security, key) = (&config.security, keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name);
    let properties = security.properties.of_listener(&security.controller_listener);
    let is_scram = properties.get(key).is_some_and(|name| matches!(name.parse(), Ok(Mechanism::Scram(_))));
    if is_scram && config.voters.len() > 1 && security.protocol(&security.controller_listener).has_sasl() {
        let reason = "SCRAM users are in the metadata, which several controllers have only after this login: use PLAIN or mutual TLS";
        return Err(properties.invalid(key, reason));
    }
    Ok(())
}

fn key_fetchers(config: &ServerConfig, security: &Security) -> Result<Vec<KeyFetcher>, InvalidProperty> {
    let names = config.listeners.iter().map(|listener| &listener.name);
    names.filter_map(|name| Some(KeyFetcher::new(name, security.sasl(name)?.validator()?))).collect()
}

/// Opens `quorate.audit.log.file`, if it is set.
pub(super) fn open_audit_file(audit: &AuditLog, properties: &Properties) -> Result<(), InvalidProperty> {
    let key = keys::QUORATE_AUDIT_LOG_FILE.key.name;
    let Some(path) = properties.get(key).filter(|path| !path.is_empty()) else { return Ok(()) };
    audit.open(path.as_ref()).map_err(|error| properties.invalid(key, format!("{path}: {error}")))
}

/// Returns the path of the first users if the file is gone after a node's first start, which must not prevent a restart.
pub(super) fn removed_first_users(config: &ServerConfig) -> Option<&str> {
    let path = config.file.get(keys::QUORATE_FIRST_USERS_FILE.name).filter(|path| !path.is_empty())?;
    let mut directories = config.log_dirs.iter().chain([&config.metadata_dir]);
    let has_started = directories.any(|directory| directory.join("meta.properties").exists());
    (config.roles.controller && has_started && matches!(Path::new(path).try_exists(), Ok(false)))
        .then_some(path)
}

/// The users of the configured file, followed by those of `kafka-storage format` and of the environment.
fn first_users(config: &ServerConfig) -> Result<Option<FirstUsers>, InvalidProperty> {
    let (properties, key) = (&config.security.properties, keys::QUORATE_FIRST_USERS_FILE.name);
    let path = properties.get(key).filter(|path| !path.is_empty() && removed_first_users(config).is_none());
    let read = |path: &str| {
        fs::read_to_string(path).map(Secret::new).map_err(|error| {
            properties
                .invalid(key, format!("{path}: {error}; if the cluster has its users, remove the config"))
        })
    };
    let added_path = added_users::path(config).display().to_string();
    let added = added_users::read(config)
        .map_err(|error| properties.invalid(key, format!("{added_path}: {error}")))?;
    let of_variables = config.security.first_users.clone();
    let texts: Vec<Secret> =
        path.map(read).transpose()?.into_iter().chain(added).chain(of_variables).collect();
    let text = Secret::new(texts.iter().map(Secret::expose).collect::<Vec<_>>().join("\n"));
    let users = FirstUsers::parse(text.expose())
        .map_err(|error| properties.invalid(key, format!("{}: {error}", path.unwrap_or(&added_path))))?;
    Ok((!texts.is_empty()).then_some(users))
}

/// Loads the stores of each listener once, for both directions.
struct Loader<'a> {
    config: &'a ServerConfig,
    stores: Vec<(String, Stores)>,
    connectors: BTreeMap<String, Connector>,
}

impl Loader<'_> {
    fn listener(&mut self, name: &str, advertised_host: &str) -> Result<ListenerTls, InvalidProperty> {
        let (config, security) = (self.config, &self.config.security);
        let properties = security.properties.of_listener(name);
        let authentication = if security.protocol(name).has_sasl() {
            Authentication::Sasl
        } else {
            Authentication::Certificate
        };
        let host_for_nodes = if name == security.controller_listener {
            config.voters.get(&config.node).map(|voter| voter.host.as_str())
        } else {
            (name == config.inter_broker_listener).then_some(advertised_host)
        };
        // Such a node connects to no other, so its certificate need not be one that it would accept.
        let is_sole_controller = !config.roles.broker && config.voters.len() == 1;
        let acceptor = match host_for_nodes
            .map(|host| Acceptor::read_with_connector(&properties, authentication, Some(host)))
        {
            Some(Ok((acceptor, connector))) => {
                self.connectors.insert(name.to_owned(), connector);
                acceptor
            }
            Some(Err(error)) if !is_sole_controller => return Err(error),
            _ => Acceptor::read(&properties, authentication)?,
        };
        Ok(self.accepting(name, acceptor, &properties))
    }

    fn https(&mut self) -> Result<ListenerTls, InvalidProperty> {
        let properties = self.config.security.properties.of_listener(HTTP_LISTENER);
        if self.config.listeners.iter().any(|listener| listener.name == HTTP_LISTENER) {
            return Err(properties
                .invalid(keys::QUORATE_HTTP_SSL_ENABLE.name, "rename the listener HTTP of 'listeners'"));
        }
        Ok(self.accepting(HTTP_LISTENER, Acceptor::read(&properties, Authentication::Sasl)?, &properties))
    }

    fn accepting(&mut self, name: &str, acceptor: Acceptor, properties: &Properties) -> ListenerTls {
        self.stores.push((name.to_owned(), Stores::Accepting(acceptor.clone())));
        ListenerTls { acceptor, mode: TlsMode::of(properties) }
    }

    fn dialer(&mut self, name: &str, mechanism_key: &str) -> Result<Dialer, InvalidProperty> {
        let security = &self.config.security;
        let (protocol, properties) = (security.protocol(name), security.properties.of_listener(name));
        let mut tls = self.connectors.remove(name);
        if protocol.has_tls() && tls.is_none() {
            let connector = tls.insert(Connector::read(&properties)?);
            self.stores.push((name.to_owned(), Stores::Connecting(connector.clone())));
        }
        Ok(Dialer {
            tls: tls.filter(|_| TlsMode::of(&properties) != TlsMode::Allow),
            sasl: protocol.has_sasl().then(|| Login::of_listener(&properties, mechanism_key)).transpose()?,
        })
    }
}
