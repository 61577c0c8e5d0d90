//! The configuration of a node as one typed struct, read from its [`Settings`].

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use quorate_consensus::ids::NodeId;
use quorate_core::{
    broker::config::ListenerPurpose,
    metadata::{
        configs::{AddressLimits, Key, Values, keys},
        cordon,
        image::{Configs, ProcessRoles},
    },
};
use quorate_store::StoreConfig;

use super::{
    consensus::ConsensusConfig,
    endpoints::{self, Endpoint, items},
    host_name,
    keys::{BACKEND_PREFIX, find},
    origin::{ConfigError, ConfigErrors, Origin},
    security::SecurityConfig,
    settings::Settings,
    tiered,
};

const VOTERS: &Key = &keys::CONTROLLER_QUORUM_VOTERS.key;
const SERVERS: &Key = &keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.key;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerConfig {
    /// The configuration file, if a command has read one.
    pub(crate) path: Option<PathBuf>,
    /// `node.id`.
    pub(crate) node: NodeId,
    /// `process.roles`.
    pub(crate) roles: ProcessRoles,
    pub(crate) listeners: Vec<ListenerConfig>,
    /// The listeners that advertise the name of this host.
    pub(crate) listeners_without_host: Vec<String>,
    /// The content of `quorate.host-name`; `None` for a node that keeps the local name.
    pub(crate) host_names: Option<String>,
    /// A controller listener that is not bound, because it would bypass the security of the others.
    pub(crate) closed_listener: Option<String>,
    /// `inter.broker.listener.name`; empty if the node is no broker.
    pub(crate) inter_broker_listener: String,
    /// `controller.quorum.voters`: all controllers, including this node if it is one.
    pub(crate) voters: BTreeMap<NodeId, Endpoint>,
    /// `controller.quorum.bootstrap.servers` of a broker without `voters`.
    pub(crate) bootstrap_servers: Vec<Endpoint>,
    /// `log.dirs`; at least one.
    pub(crate) log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`; by default the first log directory.
    pub(crate) metadata_dir: PathBuf,
    /// `broker.rack`.
    pub(crate) rack: Option<String>,
    pub(crate) consensus: ConsensusConfig,
    /// `quorate.http.listener`: the address for `/livez`, `/readyz` and `/metrics`.
    pub(crate) http: Option<Endpoint>,
    /// The address is a default, so the node also starts if it is in use.
    pub(crate) is_http_optional: bool,
    /// `quorate.shards`: the number of network threads, each with an event loop; by default the number of cores.
    pub(crate) network_threads: Option<usize>,
    /// `max.connections.per.ip` and its overrides.
    pub(crate) max_per_ip: AddressLimits,
    /// `quorate.log.format` is `json`: the format of the messages on standard error.
    pub(crate) json_logs: bool,
    pub(crate) security: SecurityConfig,
    /// `quorate.tiered.url`, and the access to it.
    pub(crate) store: Option<StoreConfig>,
    /// All configured broker and topic configs. The values of secrets are empty.
    pub(crate) file: Configs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListenerConfig {
    /// In upper case.
    pub(crate) name: String,
    pub(crate) bind: Endpoint,
    /// The address for clients (`advertised.listeners`). Port 0 stands for the bound port.
    pub(crate) advertised: Endpoint,
    pub(crate) purpose: ListenerPurpose,
}

impl ServerConfig {
    /// The number of event loops that serve connections.
    pub(crate) fn network_thread_count(&self) -> usize {
        self.network_threads.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from))
    }

    /// Converts the settings and checks that they are complete and consistent.
    ///
    /// # Errors
    /// All missing and contradictory values, not only the first.
    pub(crate) fn from_settings(settings: &Settings) -> Result<Self, ConfigErrors> {
        let (config, errors) = Self::with_errors(settings);
        if errors.is_empty() { Ok(config) } else { Err(ConfigErrors(errors)) }
    }

    /// The configuration has empty values in place of the invalid ones.
    pub(super) fn with_errors(settings: &Settings) -> (Self, Vec<ConfigError>) {
        let mut reader = Reader { settings, errors: Vec::new() };
        (reader.read(), reader.errors)
    }

    /// The `host:port` at which other nodes connect to this controller; `None` if the node is no controller.
    #[cfg(feature = "etcd")]
    pub(crate) fn controller_endpoint(&self) -> Option<String> {
        let own = self.voters.get(&self.node);
        let listener =
            self.listeners.iter().find(|listener| listener.purpose == ListenerPurpose::Controller)?;
        Some(own.unwrap_or(&listener.advertised).to_string())
    }
}

/// Reads values and collects errors, so that all are reported at once.
struct Reader<'a> {
    settings: &'a Settings,
    errors: Vec<ConfigError>,
}

/// Kafka's tools compare log directories as text with the absolute paths of a reassignment.
fn absolute(dir: &str) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| PathBuf::from(dir)).components().collect()
}

impl Reader<'_> {
    fn read(&mut self) -> ServerConfig {
        let node = self.node();
        let roles = self.roles();
        let (mut listeners, inter_broker_listener) = self.listeners(roles);
        let mut listeners_without_host = Vec::new();
        for listener in listeners.iter_mut().filter(|listener| listener.advertised.is_wildcard()) {
            listener.advertised.host = host_name::local();
            listeners_without_host.push(listener.name.clone());
        }
        let servers = self.parsed(SERVERS, endpoints::parse_servers);
        let voters = self.voters(node, roles, &listeners, &servers);
        let log_dirs = self.log_dirs();
        let metadata_dir = self.text(keys::METADATA_LOG_DIR).map(PathBuf::from);
        let metadata_dir = metadata_dir.or_else(|| log_dirs.first().cloned()).unwrap_or_default();
        let mut file = self.file();
        if roles.broker {
            self.resolve_cordoned(&mut file, &log_dirs);
        }
        let values = Values::of(&file);
        let names = listeners.iter().map(|listener| listener.name.as_str());
        let security = SecurityConfig::read(self.settings, names, &mut self.errors);
        ServerConfig {
            path: None,
            node: node.unwrap_or(NodeId(0)),
            security,
            store: tiered::store(self.settings, &file, &mut self.errors),
            roles,
            listeners,
            listeners_without_host,
            host_names: None,
            closed_listener: self.settings.closed_listener.clone(),
            inter_broker_listener,
            bootstrap_servers: if voters.is_empty() { servers } else { Vec::new() },
            voters,
            log_dirs,
            metadata_dir,
            rack: self.text(keys::BROKER_RACK),
            consensus: self.consensus(),
            http: self.http(),
            is_http_optional: self
                .settings
                .explicit(keys::QUORATE_HTTP_LISTENER.name)
                .is_none_or(|setting| setting.origin == Origin::Container),
            network_threads: values.get(keys::QUORATE_SHARDS),
            max_per_ip: self.max_per_ip(),
            json_logs: values.get(keys::QUORATE_LOG_FORMAT) == "json",
            file,
        }
    }

    /// The value of `key`; `None` if it is missing or empty.
    fn text(&self, key: &Key) -> Option<String> {
        self.settings.get(key.name).map(|setting| setting.value).filter(|value| !value.is_empty())
    }

    /// The value of `key` as parsed by `parse`; the default, and an error, if it is invalid.
    fn parsed<T: Default>(&mut self, key: &Key, parse: impl FnOnce(&str) -> Result<T, String>) -> T {
        let text = self.text(key).unwrap_or_default();
        parse(&text).unwrap_or_else(|problem| {
            self.errors.push(self.settings.error(key.name, problem));
            T::default()
        })
    }

    fn fail(&mut self, key: &Key, problem: impl Into<String>) {
        let problem: String = problem.into();
        self.errors.push(self.settings.error(key.name, problem));
    }

    fn node(&mut self) -> Option<NodeId> {
        let set = self.text(keys::NODE_ID).or_else(|| self.text(keys::BROKER_ID));
        if set.is_none() {
            self.errors.push(ConfigError::general("node.id is not set: give each node a unique id, from 0"));
        }
        set?.parse().ok().map(NodeId)
    }

    fn roles(&mut self) -> ProcessRoles {
        let text = self.text(keys::PROCESS_ROLES).unwrap_or_default();
        let roles: Vec<&str> = items(&text).collect();
        if roles.is_empty() {
            self.fail(keys::PROCESS_ROLES, "is empty: set it to broker, controller or both");
        }
        ProcessRoles { broker: roles.contains(&"broker"), controller: roles.contains(&"controller") }
    }

    fn listeners(&mut self, roles: ProcessRoles) -> (Vec<ListenerConfig>, String) {
        let ProcessRoles { broker, controller } = roles;
        let mut endpoints_by_name = self.parsed(keys::LISTENERS, endpoints::parse_bound_listeners);
        let advertised = self.parsed(keys::ADVERTISED_LISTENERS, endpoints::parse_listeners);
        let controllers: Vec<String> = items(&self.text(keys::CONTROLLER_LISTENER_NAMES).unwrap_or_default())
            .map(str::to_uppercase)
            .collect();
        if self.settings.explicit(keys::LISTENERS.name).is_none() {
            endpoints_by_name
                .retain(|(name, _)| if controllers.contains(name) { controller } else { broker });
        }
        // A file for nodes of both roles advertises listeners that this node does not have.
        for (name, endpoint) in advertised.iter().filter(|(name, _)| broker && !controllers.contains(name)) {
            if endpoint.is_wildcard() && !endpoint.host.is_empty() {
                self.fail(
                    keys::ADVERTISED_LISTENERS,
                    format!("{name} needs a host that clients can connect to"),
                );
            }
            if !endpoints_by_name.iter().any(|(listener, _)| listener == name) {
                self.fail(keys::ADVERTISED_LISTENERS, format!("{name} is not among the listeners"));
            }
        }
        let inter_broker = self.inter_broker(broker, &endpoints_by_name, &controllers);
        let listeners: Vec<ListenerConfig> = endpoints_by_name
            .into_iter()
            .map(|(name, bind)| {
                let purpose = match () {
                    () if controllers.contains(&name) => ListenerPurpose::Controller,
                    () if name == inter_broker => ListenerPurpose::InterBroker,
                    () => ListenerPurpose::Client,
                };
                let advertised = advertised.iter().find(|(listener, _)| *listener == name);
                let advertised = advertised.map_or(&bind, |(_, endpoint)| endpoint).clone();
                ListenerConfig { name, bind, advertised, purpose }
            })
            .collect();
        let has_controller_listener =
            listeners.iter().any(|listener| listener.purpose == ListenerPurpose::Controller);
        if controller && !has_controller_listener {
            self.fail(
                keys::CONTROLLER_LISTENER_NAMES,
                "matches none of the listeners, but process.roles contains controller",
            );
        }
        if !controller && has_controller_listener {
            self.fail(
                keys::LISTENERS,
                "contains a controller listener, but process.roles does not contain controller",
            );
        }
        (listeners, inter_broker)
    }

    fn inter_broker(
        &mut self,
        broker: bool,
        endpoints_by_name: &[(String, Endpoint)],
        controllers: &[String],
    ) -> String {
        let set = self.text(keys::INTER_BROKER_LISTENER_NAME).map(|name| name.to_uppercase());
        if !broker {
            return String::new();
        }
        let clients: Vec<&String> = endpoints_by_name
            .iter()
            .map(|(name, _)| name)
            .filter(|name| !controllers.contains(name))
            .collect();
        // The listener with the name of the protocol is the default, as in Kafka.
        let protocol = self.text(keys::SECURITY_INTER_BROKER_PROTOCOL).filter(|name| name != "PLAINTEXT");
        if let Some(name) = protocol {
            if set.is_some() {
                self.fail(
                    keys::SECURITY_INTER_BROKER_PROTOCOL,
                    "excludes inter.broker.listener.name: remove one",
                );
            } else if !clients.contains(&&name) {
                self.fail(keys::SECURITY_INTER_BROKER_PROTOCOL, format!("{name} is not among the listeners"));
            }
            return name;
        }
        if let Some(name) = set {
            if controllers.contains(&name) {
                self.fail(keys::INTER_BROKER_LISTENER_NAME, format!("{name} is a controller listener"));
            } else if !clients.contains(&&name) {
                self.fail(keys::INTER_BROKER_LISTENER_NAME, format!("{name} is not among the listeners"));
            }
            return name;
        }
        let plaintext = clients.iter().find(|name| name.as_str() == "PLAINTEXT");
        let Some(name) = plaintext.or(clients.first()) else {
            self.fail(keys::LISTENERS, "contains no broker listener, but process.roles contains broker");
            return String::new();
        };
        (*name).clone()
    }

    fn voters(
        &mut self,
        node: Option<NodeId>,
        roles: ProcessRoles,
        listeners: &[ListenerConfig],
        servers: &[Endpoint],
    ) -> BTreeMap<NodeId, Endpoint> {
        let voters = self.parsed(VOTERS, endpoints::parse_voters);
        let own = listeners.iter().find(|listener| listener.purpose == ListenerPurpose::Controller);
        if !voters.is_empty() {
            // The missing id is reported already.
            let Some(node) = node else { return voters };
            let listed = voters.contains_key(&node);
            if roles.controller && !listed {
                self.fail(VOTERS, format!("does not contain node {node}, which is a controller"));
            } else if !roles.controller && listed {
                self.fail(VOTERS, format!("contains node {node}, which is not a controller"));
            }
            return voters;
        }
        let node = node.unwrap_or(NodeId(0));
        match (servers, own) {
            ([], Some(own)) => BTreeMap::from([(node, own.advertised.clone())]),
            // A single controller that names itself, as in the `server.properties` that Kafka ships.
            ([server], Some(own)) if is_own(server, own) => BTreeMap::from([(node, server.clone())]),
            // The missing controller listener is reported already.
            (_, None) if roles.controller || !roles.broker => BTreeMap::new(),
            ([], None) => {
                let problem =
                    format!("{} is not set: a broker needs the addresses of the controllers", VOTERS.name);
                self.errors.push(ConfigError::general(problem));
                BTreeMap::new()
            }
            (_, None) => BTreeMap::new(),
            // Kafka takes the initial voters from its format step, which does not exist here.
            (_, Some(_)) => {
                let problem = format!(
                    "is not supported without the ids of the controllers: set {}=id@host:port,… instead. A single \
                     controller may name itself, by the address of its controller listener in advertised.listeners",
                    VOTERS.name
                );
                self.fail(SERVERS, problem);
                BTreeMap::new()
            }
        }
    }

    fn log_dirs(&mut self) -> Vec<PathBuf> {
        let key: &Key = if self.settings.explicit(keys::LOG_DIRS.name).is_some() {
            keys::LOG_DIRS
        } else {
            keys::LOG_DIR
        };
        let text = self.text(key).unwrap_or_default();
        let dirs: Vec<PathBuf> = items(&text).map(absolute).collect();
        if dirs.iter().collect::<BTreeSet<_>>().len() < dirs.len() {
            self.fail(key, "contains a directory twice");
        } else if dirs.is_empty() {
            self.fail(key, "is empty: set at least one directory");
        }
        dirs
    }

    /// Checks `cordoned.log.dirs`, and gives its paths the form of `log_dirs`.
    fn resolve_cordoned(&mut self, file: &mut Configs, log_dirs: &[PathBuf]) {
        let Some(value) = file.get_mut(keys::CORDONED_LOG_DIRS.name) else { return };
        let resolve =
            |dir: &str| if dir == cordon::ALL { dir.to_owned() } else { absolute(dir).display().to_string() };
        let dirs: Vec<String> = items(value).map(resolve).collect();
        *value = dirs.join(",");
        let log_dirs = Vec::from_iter(log_dirs.iter().map(PathBuf::as_path));
        if let Err(problem) = cordon::check(&Vec::from_iter(dirs.iter().map(String::as_str)), &log_dirs) {
            self.fail(keys::CORDONED_LOG_DIRS, problem);
        }
    }

    fn max_per_ip(&mut self) -> AddressLimits {
        let per_ip = self.text(keys::MAX_CONNECTIONS_PER_IP).unwrap_or_default();
        let overrides = self.text(keys::MAX_CONNECTIONS_PER_IP_OVERRIDES).unwrap_or_default();
        AddressLimits::parse(&per_ip, &overrides).unwrap_or_else(|(key, problem)| {
            self.errors.push(self.settings.error(key, problem));
            AddressLimits { default_max: 0, overrides: BTreeMap::new() }
        })
    }

    fn consensus(&mut self) -> ConsensusConfig {
        let consensus = ConsensusConfig::read(self.settings);
        self.errors.extend(consensus.errors(self.settings));
        consensus
    }

    fn file(&self) -> Configs {
        let own = self.settings.all_set().filter(|(key, _)| !key.starts_with(BACKEND_PREFIX));
        let public = |key, value: &String| {
            if find(key).is_some_and(Key::is_sensitive) { String::new() } else { value.clone() }
        };
        let mut file: Configs =
            own.map(|(key, setting)| (key.to_owned(), public(key, &setting.value))).collect();
        if let Some(id) = self.text(keys::NODE_ID).or_else(|| self.text(keys::BROKER_ID)) {
            file.extend([keys::NODE_ID, keys::BROKER_ID].map(|key| (key.name.to_owned(), id.clone())));
        }
        file
    }

    fn http(&mut self) -> Option<Endpoint> {
        let text = self.text(keys::QUORATE_HTTP_LISTENER).filter(|text| text != "none")?;
        Endpoint::parse(&text).map_err(|problem| self.fail(keys::QUORATE_HTTP_LISTENER, problem)).ok()
    }
}

/// Returns whether a server is the node's own controller listener.
fn is_own(server: &Endpoint, own: &ListenerConfig) -> bool {
    let is_loopback = |host: &str| matches!(host, "localhost" | "127.0.0.1" | "::1");
    let is_same_host = own.advertised.host == server.host
        || own.bind.host == server.host
        || (is_loopback(&server.host) && (own.bind.is_wildcard() || is_loopback(&own.bind.host)))
        || (own.bind.is_wildcard() && host_name::canonical().as_ref() == Some(&server.host));
    is_same_host && server.port == own.bind.port
}
