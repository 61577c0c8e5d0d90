//! The security protocols of a node's listeners, and the configs for TLS, SASL and the authorizer.

use std::collections::BTreeMap;

use quorate_core::{
    metadata::{
        command::SecurityProtocol,
        configs::{self, Key, keys},
    },
    security::{Properties, Secret, jaas, sasl},
};

use super::{
    endpoints::{self, items},
    keys::{BACKEND_PREFIX, find, normalized},
    origin::ConfigError,
    security_keys::{CLASS_KEYS, RESTRICTIONS},
    settings::Settings,
};

/// The name of the HTTP listener in the log and in the prefix of its configs.
pub(crate) const HTTP_LISTENER: &str = "HTTP";

const PROTOCOL_MAP: &str = keys::LISTENER_SECURITY_PROTOCOL_MAP.key.name;
const MECHANISMS: [&str; 5] = ["gssapi", "oauthbearer", "plain", "scram-sha-256", "scram-sha-512"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SecurityConfig {
    /// All configured values but those of the backend, with the secrets and the text of the JAAS file.
    pub(crate) properties: Properties,
    /// The listener at which this node connects to controllers, also if it has none itself.
    pub(crate) controller_listener: String,
    /// `quorate.http.ssl.enable`.
    pub(crate) has_https: bool,
    /// The warnings about security configs that have no effect in Kafka either, by key. `properties` lacks those.
    pub(crate) ignored: BTreeMap<String, String>,
    /// The SCRAM users that variables define, in the syntax of `quorate.first.users.file`.
    pub(crate) first_users: Option<Secret>,
    has_authorizer: bool,
    /// The protocols of the node's own listeners and of `controller_listener`.
    protocols: BTreeMap<String, SecurityProtocol>,
    /// `listener.security.protocol.map`, which may also have the listeners of other nodes.
    map: BTreeMap<String, SecurityProtocol>,
}

impl SecurityConfig {
    /// Reads the settings of a node with `listeners`. If it is secured, a protection without effect is an error.
    pub(super) fn read<'a>(
        settings: &Settings,
        listeners: impl Iterator<Item = &'a str>,
        errors: &mut Vec<ConfigError>,
    ) -> Self {
        let text = |key: &Key| settings.get(key.name).map(|setting| setting.value).unwrap_or_default();
        let map = endpoints::parse_protocols(&text(keys::LISTENER_SECURITY_PROTOCOL_MAP));
        let map =
            map.map_err(|problem| errors.push(settings.error(PROTOCOL_MAP, problem))).unwrap_or_default();
        let mapped = |name: &str| map.get(name).copied().or_else(|| SecurityProtocol::from_name(name));
        let controller = items(&text(keys::CONTROLLER_LISTENER_NAMES)).next().map(str::to_uppercase);
        let names = listeners.map(str::to_owned).chain(controller.clone());
        let mut config = Self {
            properties: Properties::default(),
            controller_listener: controller.unwrap_or_default(),
            has_https: text(keys::QUORATE_HTTP_SSL_ENABLE) == "true",
            ignored: BTreeMap::new(),
            first_users: settings.first_users.clone(),
            has_authorizer: !text(keys::AUTHORIZER_CLASS_NAME).is_empty(),
            protocols: names.map(|name| (name.clone(), mapped(&name).unwrap_or_default())).collect(),
            map: map.clone(),
        };
        if config.uses(|protocol| protocol != SecurityProtocol::Plaintext) {
            let unmapped = config.protocols.keys().filter(|name| mapped(name).is_none());
            errors.extend(unmapped.map(|name| {
                settings.error(
                    PROTOCOL_MAP,
                    format!("lacks the listener {name}: add {name}:SSL, or another protocol"),
                )
            }));
        }
        if config.is_secured() || config.has_https {
            errors.extend(settings.unhonoured.iter().cloned());
            let is_set = |key: &str| settings.all_set().any(|(name, _)| name == key);
            for (name, setting) in settings.all_set() {
                let unused = config.prefix_problem(name, &map).or_else(|| sasl::config::why_ignored(name));
                match unused.map(|problem| settings.error(name, problem)) {
                    Some(error) if config.misses_its_listener(name, &setting.value, is_set) => {
                        errors.push(error)
                    }
                    Some(warning) => {
                        _ = config.ignored.insert(name.to_owned(), format!("{warning}; ignored"))
                    }
                    None => errors.extend(
                        foreign_class(name, &setting.value).map(|problem| settings.error(name, problem)),
                    ),
                }
            }
        }
        let jaas_file = settings.jaas_file.as_ref().filter(|_| config.uses(SecurityProtocol::has_sasl));
        let jaas_text = jaas_file
            .and_then(|file| file.read().map_err(|error| errors.push(ConfigError::general(error))).ok());
        let own = settings
            .all_set()
            .filter(|(key, _)| !key.starts_with(BACKEND_PREFIX) && !config.ignored.contains_key(*key));
        let own = own.map(|(key, setting)| (key, setting.value.clone()));
        config.properties = own.chain(jaas_text.map(|text| (jaas::FILE_KEY, text))).collect();
        config
    }

    pub(crate) fn protocol(&self, listener: &str) -> SecurityProtocol {
        self.map.get(listener).copied().or_else(|| SecurityProtocol::from_name(listener)).unwrap_or_default()
    }

    /// Returns true if the node encrypts, authenticates or authorizes any connection of Kafka's protocol.
    pub(crate) fn is_secured(&self) -> bool {
        self.has_authorizer || self.uses(|protocol| protocol != SecurityProtocol::Plaintext)
    }

    /// Returns true if a listener that the node has or connects to has such a protocol.
    pub(crate) fn uses(&self, is_such: impl Fn(SecurityProtocol) -> bool) -> bool {
        self.protocols.values().copied().any(is_such)
    }

    /// Returns true if an unused key restricts a secured listener of this node, whose name its prefix misspells.
    fn misses_its_listener(&self, name: &str, value: &str, is_set: impl Fn(&str) -> bool) -> bool {
        let Some((prefix, key)) = configs::listener_key(name) else { return false };
        let bare = prefix.rsplit_once('.').filter(|(_, last)| MECHANISMS.contains(last));
        let meant = normalized(bare.map_or(prefix, |(listener, _)| listener));
        let applies =
            if key.name.starts_with("ssl.") { SecurityProtocol::has_tls } else { SecurityProtocol::has_sasl };
        // One edit only: INTERNAL and EXTERNAL are two apart.
        let is_near = |listener: &str| {
            let has_own =
                [format!("listener.name.{}.{}", listener.to_lowercase(), key.name), key.name.to_owned()];
            strsim::osa_distance(&normalized(listener), &meant) == 1
                && !has_own.iter().any(|name| is_set(name))
        };
        RESTRICTIONS.contains(&key.name)
            && !["", "none"].contains(&value)
            && self.protocols.iter().any(|(listener, protocol)| {
                (normalized(listener) == meant || is_near(listener)) && applies(*protocol)
            })
    }

    /// Returns why no listener reads a prefixed key. One that only `map` has belongs to nodes of another role.
    fn prefix_problem(&self, name: &str, map: &BTreeMap<String, SecurityProtocol>) -> Option<String> {
        let (prefix, key) = configs::listener_key(name)?;
        let is_sasl = key.name.starts_with("sasl.") || key.name == keys::CONNECTIONS_MAX_REAUTH_MS.name;
        let is_tls = key.name.starts_with("ssl.") || key.name == keys::QUORATE_TLS_MODE.name;
        let of_mechanism = prefix.rsplit_once('.').filter(|(_, last)| is_sasl && MECHANISMS.contains(last));
        let is_named = |listener: &str| {
            let listener = listener.to_lowercase();
            listener == prefix || of_mechanism.is_some_and(|(name, _)| name == listener)
        };
        match self.protocols.iter().find(|(listener, _)| is_named(listener)) {
            Some((listener, protocol)) => {
                let is_unused = (is_sasl && !protocol.has_sasl()) || (is_tls && !protocol.has_tls());
                is_unused.then(|| {
                    format!(
                        "has no effect with {listener}:{}: change {PROTOCOL_MAP}, or remove it",
                        protocol.name()
                    )
                })
            }
            None if is_tls && is_named(HTTP_LISTENER) => (!self.has_https)
                .then(|| format!("has no effect without {}=true", keys::QUORATE_HTTP_SSL_ENABLE.name)),
            None if map.keys().any(|listener| is_named(listener)) => None,
            None => Some(format!(
                "'{prefix}' is not a listener of {PROTOCOL_MAP} in lower case, alone or with a SASL mechanism. In the \
                 name of a variable, '__' stands for '_' and '___' for '-'"
            )),
        }
    }
}

fn foreign_class(name: &str, value: &str) -> Option<String> {
    let key = find(name).filter(|key| CLASS_KEYS.contains(&key.name))?;
    (!value.is_empty() && Some(value) != key.default)
        .then(|| "Java classes are not loaded: remove the config".to_owned())
}
