//! The lines that replace ZooKeeper in the definition of a broker: voters, roles, and the security of the controllers.

use std::net::IpAddr;

use quorate_core::metadata::{
    command::SecurityProtocol,
    configs::{self, Key, LISTENER_PREFIX, keys},
};

use super::{
    Definition,
    bitnami_logins::{CONTROLLER, CONTROLLER_USER},
    listeners::{CLIENT_PORT, SUGGESTED_PORT, free_port},
};
use crate::config::{
    endpoints::{Endpoint, is_loopback},
    origin::{ConfigError, Origin},
    variables::{KAFKA_PREFIX, PREFIXES},
};

const ANONYMOUS: &str = "ANONYMOUS";
const NEW_PASSWORD: &str = "<a new password>";

pub(in crate::config) struct Remedy {
    /// Prints the lines, with a description in `<…>` for each secret.
    pub(in crate::config) error: ConfigError,
    /// The variables or keys of the lines, with values for a check of the resulting definition. No node runs with them.
    pub(in crate::config) values: Vec<(String, String)>,
}

impl Remedy {
    /// `origin` is that of `zookeeper.connect`.
    pub(super) fn new(definition: &Definition<'_>, origin: Origin, reason: &str, if_alone: &str) -> Self {
        let listener = definition.controller_listeners().into_iter().next().unwrap_or_default();
        let mut lines = Lines { definition, origin, listener, text: String::new(), values: Vec::new() };
        lines.add_quorum();
        lines.add_security();
        let problem = format!(
            "Quorate does not use ZooKeeper, so {reason}.\n\
             With several brokers, add to each the lines that it prints, and start them empty. All need the same voters, with the ids and \
             hosts of your first three:\n{}\
             A broker that is no voter needs {}=broker. If this is the only broker, {if_alone}.",
            lines.text,
            lines.spelled(keys::PROCESS_ROLES.name)
        );
        Self { error: ConfigError { origin: lines.origin, problem }, values: lines.values }
    }
}

/// Everybody knows the placeholder of a line that was pasted unchanged. In a JAAS module it is a syntax error.
pub(super) fn reject_placeholder(definition: &mut Definition<'_>) {
    if let Some((NEW_PASSWORD, origin)) = definition.with_origin(CONTROLLER[1]) {
        definition.fail(origin, "replace the placeholder with a password of your own".to_owned());
    }
}

struct Lines<'a> {
    definition: &'a Definition<'a>,
    origin: Origin,
    /// The name of the controller listener.
    listener: String,
    text: String,
    values: Vec<(String, String)>,
}

impl Lines<'_> {
    fn add_quorum(&mut self) {
        let (definition, voters) = (self.definition, voters(self.definition));
        let listed = voters.each_ref().map(|(id, host, port)| format!("{id}@{host}:{port}"));
        self.add(keys::CONTROLLER_QUORUM_VOTERS.name, &listed.join(","));
        let own = voters.iter().find(|(id, ..)| definition.id().is_none_or(|own| i64::from(own) == *id));
        if let (None, Some((id, ..))) = (definition.id(), own) {
            self.push(self.spelled(keys::NODE_ID.name), "<the id of this broker>", &id.to_string());
        }
        if own.is_some() != definition.has_role("controller") {
            self.add(keys::PROCESS_ROLES.name, if own.is_some() { "broker,controller" } else { "broker" });
        }
        let has_listeners = definition.is_set(keys::LISTENERS);
        if let Some((.., port)) = own.filter(|_| !has_listeners || !definition.has_controller_listener()) {
            let others = if has_listeners {
                definition.text(keys::LISTENERS)
            } else {
                format!("PLAINTEXT://:{CLIENT_PORT}")
            };
            // No host may reach the controller that cannot reach the broker.
            let host = bound(definition).map(|bound| bound.host).unwrap_or_default();
            let address = Endpoint { host, port: *port };
            self.add(keys::LISTENERS.name, &format!("{others},{}://{address}", self.listener));
        }
    }

    /// The controllers admit each other as the brokers do. With an authorizer they need a principal in `super.users`.
    fn add_security(&mut self) {
        let definition = self.definition;
        let needs_principal = self.lacks_super_user(ANONYMOUS);
        if !definition.is_secured() {
            self.add_super_user(ANONYMOUS);
            if needs_principal {
                self.text +=
                    "That exempts all clients from ACLs, because they are anonymous like the nodes.\n";
            }
            return;
        }
        let of_brokers = definition.inter_broker_listener().unwrap_or_default();
        let protocol = match definition.protocol(&of_brokers).unwrap_or_default() {
            SecurityProtocol::Plaintext if needs_principal => SecurityProtocol::SaslPlaintext,
            protocol => protocol,
        };
        // The controller listener that this node would have alone is the last entry of the map.
        let map = definition.text(keys::LISTENER_SECURITY_PROTOCOL_MAP);
        let map = map.trim_end_matches(&format!(",{}:PLAINTEXT", self.listener));
        self.add(
            keys::LISTENER_SECURITY_PROTOCOL_MAP.name,
            &format!("{map},{}:{}", self.listener, protocol.name()),
        );
        if protocol == SecurityProtocol::Ssl && needs_principal {
            self.add(&self.prefixed(keys::SSL_CLIENT_AUTH.name), "required");
        }
        if protocol.has_tls() {
            self.copy(&of_brokers, "ssl.");
        }
        if protocol.has_sasl() {
            self.add_login(&of_brokers);
        }
    }

    /// The users of SCRAM are in the metadata, so the controllers get an account of their own in its place.
    fn add_login(&mut self, of_brokers: &str) {
        let definition = self.definition;
        let mechanism = definition.text(keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL).to_uppercase();
        let is_shared = definition.has(of_brokers, SecurityProtocol::has_sasl)
            && !definition.is_bitnami()
            && !mechanism.is_empty()
            && !mechanism.starts_with("SCRAM");
        let mechanism = if is_shared { mechanism.as_str() } else { "PLAIN" };
        self.add(keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name, mechanism);
        self.add(&self.prefixed(keys::SASL_ENABLED_MECHANISMS.name), mechanism);
        if is_shared {
            self.copy(of_brokers, "sasl.");
            return self.copy(of_brokers, &format!("{}.", mechanism.to_lowercase()));
        }
        let (name, shown) = if definition.is_bitnami() {
            (CONTROLLER[1].to_owned(), NEW_PASSWORD.to_owned())
        } else {
            let module = format!(
                "org.apache.kafka.common.security.plain.PlainLoginModule required username={CONTROLLER_USER} \
                 password={NEW_PASSWORD} user_{CONTROLLER_USER}={NEW_PASSWORD};"
            );
            (self.spelled(&self.prefixed(&format!("plain.{}", keys::SASL_JAAS_CONFIG.name))), module)
        };
        self.push(name, &shown, &shown.replace(NEW_PASSWORD, "unused"));
        self.add_super_user(CONTROLLER_USER);
    }

    /// Gives the controller listener those configs of another listener that begin with `start`.
    fn copy(&mut self, from: &str, start: &str) {
        let (definition, prefix) = (self.definition, format!("{LISTENER_PREFIX}{}.", from.to_lowercase()));
        for (key, setting) in definition.settings.all_set() {
            let Some(rest) = key.strip_prefix(&prefix).filter(|rest| rest.starts_with(start)) else {
                continue;
            };
            let is_secret = configs::listener_key(key).map(|(_, key)| key).is_none_or(Key::is_sensitive);
            let shown = if is_secret {
                format!("<the value of {}>", self.spelled(key))
            } else {
                setting.value.clone()
            };
            self.push(self.spelled(&self.prefixed(rest)), &shown, &setting.value);
        }
    }

    fn lacks_super_user(&self, name: &str) -> bool {
        let users = self.definition.text(keys::SUPER_USERS);
        !self.definition.text(keys::AUTHORIZER_CLASS_NAME).is_empty()
            && users.split(';').all(|user| user.trim().strip_prefix("User:") != Some(name))
    }

    fn add_super_user(&mut self, name: &str) {
        if self.lacks_super_user(name) {
            let users = format!("{};User:{name}", self.definition.text(keys::SUPER_USERS));
            self.add(keys::SUPER_USERS.name, users.trim_start_matches(';'));
        }
    }

    fn add(&mut self, key: &str, value: &str) {
        self.push(self.spelled(key), value, value);
    }

    /// The first line for a name counts.
    fn push(&mut self, name: String, shown: &str, value: &str) {
        if self.values.iter().all(|(other, _)| *other != name) {
            self.text += &format!("    {name}={shown}\n");
            self.values.push((name, value.to_owned()));
        }
    }

    fn prefixed(&self, key: &str) -> String {
        format!("{LISTENER_PREFIX}{}.{key}", self.listener.to_lowercase())
    }

    /// A key in the spelling of the variable that sets it, which may override others, or else of `zookeeper.connect`.
    fn spelled(&self, key: &str) -> String {
        let own = self.definition.settings.explicit(key).map(|setting| &setting.origin);
        let ((Some(Origin::Environment(name)), _) | (_, Origin::Environment(name))) = (own, &self.origin)
        else {
            return key.to_owned();
        };
        let prefix = PREFIXES.into_iter().find(|prefix| name.starts_with(prefix)).unwrap_or(KAFKA_PREFIX);
        format!("{prefix}{}", key.to_uppercase().replace('_', "__").replace('-', "___").replace('.', "_"))
    }
}

/// The address that the definition binds for the other brokers, unless that is every interface.
fn bound(definition: &Definition<'_>) -> Option<Endpoint> {
    let bound = definition.inter_broker_endpoint(keys::LISTENERS);
    bound.filter(|bound| definition.is_set(keys::LISTENERS) && !bound.is_wildcard())
}

/// Guesses the ids, hosts and ports of the first three brokers from those of this one.
fn voters(definition: &Definition<'_>) -> [(i64, String, u16); 3] {
    let address = definition.inter_broker_endpoint(keys::ADVERTISED_LISTENERS);
    let address = address.or_else(|| bound(definition)).filter(|address| !address.is_wildcard());
    let host = address.as_ref().map_or("", |address| &address.host);
    let (label, domain) = host.split_at(host.find('.').unwrap_or(host.len()));
    let (stem, digits) = label.split_at(label.trim_end_matches(|c: char| c.is_ascii_digit()).len());
    let number = digits.parse::<u16>().ok().filter(|_| host.parse::<IpAddr>().is_err()).map(i64::from);
    let id = definition.id().map(i64::from);
    // The hosts kafka1 to kafka3 may have the ids 0 to 2, or 101 to 103.
    let shift = id.map_or(0, |id| (id - number.unwrap_or(id % 100)).max(-1));
    // Kafka's quick start has broker 1 at localhost:9093. Bitnami's definition of a cluster has no addresses, and the ids 0 to 2.
    let local_port = address.as_ref().filter(|address| is_loopback(address)).map(|address| address.port);
    let is_from_zero = number.or(id.map(|id| id - shift)) == Some(0)
        || local_port
            .is_some_and(|port| Some(i64::from(port) - i64::from(CLIENT_PORT)) == id.filter(|id| *id < 3))
        || (definition.is_bitnami() && address.is_none() && matches!(id, Some(1 | 2)));
    let (port, width) =
        (free_port(definition, SUGGESTED_PORT), if digits.starts_with('0') { digits.len() } else { 1 });
    [0, 1, 2].map(|index: u16| {
        let position = index + u16::from(!is_from_zero);
        let n = i64::from(position);
        match &address {
            // The brokers share the network of their host. An id has the same port whichever ids the others have.
            Some(address) if is_loopback(address) => {
                (n + shift, "localhost".to_owned(), port.saturating_add(position))
            }
            _ if number.is_some() => (n + shift, format!("{stem}{n:0width$}{domain}"), port),
            _ => (n + shift, format!("kafka-{n}"), port),
        }
    })
}
