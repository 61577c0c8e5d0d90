//! Rejects a broker that would find the others through ZooKeeper, because each would become a cluster of its own.
//!
//! A node sees only its own definition. So it starts only with values that the further brokers of a cluster do not have.

use std::net::IpAddr;

use quorate_core::metadata::{
    command::SecurityProtocol,
    configs::{Key, keys},
};

use super::{
    Definition,
    listeners::{CLIENT_PORT, SUGGESTED_PORT, free_port},
};
use crate::config::{
    endpoints::{Endpoint, is_loopback, items},
    origin::Origin,
    variables::{BITNAMI_PREFIX, KAFKA_PREFIX},
};

/// A value above 1 requires several brokers.
const REPLICAS: [&Key; 5] = [
    &keys::DEFAULT_REPLICATION_FACTOR.key,
    &keys::MIN_INSYNC_REPLICAS.key,
    &keys::OFFSETS_TOPIC_REPLICATION_FACTOR.key,
    &keys::TRANSACTION_STATE_LOG_MIN_ISR.key,
    &keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.key,
];

const ANONYMOUS: &str = "User:ANONYMOUS";

/// A node that has data is a cluster already, and only gets a warning.
pub(super) fn check(definition: &mut Definition<'_>, has_data: bool) {
    let Some((servers, origin)) = definition.zookeeper.clone().filter(|_| definition.is_single()) else {
        return;
    };
    let name = definition.inter_broker_listener();
    let mut advertised = definition.endpoints(keys::ADVERTISED_LISTENERS).into_iter();
    let address =
        advertised.find(|(listener, _)| Some(listener) == name.as_ref()).map(|(_, address)| address);
    let Some(doubt) = doubt(definition, address.as_ref(), servers) else { return };
    if has_data {
        return definition.note(format!(
            "{origin}: Quorate does not use ZooKeeper: this node is a cluster of its own, although {doubt}"
        ));
    }
    let lines = lines(definition, &origin, address);
    let problem = format!(
        "Quorate does not use ZooKeeper, so this broker would not find any others, and {doubt}.\n\
         With several brokers, add this to each, with the ids and host names of your first three, and start them empty:\n{lines}\
         Any further broker also needs {}=broker. If this is the only broker, remove the address of ZooKeeper instead.",
        spelled(&origin, keys::PROCESS_ROLES.name)
    );
    definition.fail(origin, problem);
}

/// Returns why there may be other brokers. They would connect to this one at `address`.
fn doubt(definition: &Definition<'_>, address: Option<&Endpoint>, servers: &str) -> Option<String> {
    if let Some(key) = REPLICAS.into_iter().find(|key| definition.number(key) > Some(1)) {
        return Some(format!("{} is {}", key.name, definition.text(key)));
    }
    let host = address.map_or("", |address| &address.host);
    let is_unreachable = address.is_some_and(is_loopback);
    // A ZooKeeper without a domain is on this machine, where one container has the published port. Each pod has an address.
    let has_published_port = (host.parse::<IpAddr>().is_ok() || host == "host.docker.internal")
        && definition.variable("KUBERNETES_SERVICE_HOST").is_none()
        && address.is_some_and(|address| address.port == CLIENT_PORT)
        && items(servers).all(|server| !server.contains('.'));
    // The names of several brokers differ by a number or a suffix.
    let is_one_word = !host.is_empty() && host.chars().all(char::is_alphabetic);
    let is_unnumbered = !host.is_empty() && !host.contains(|c: char| c.is_ascii_digit());
    let has_one_replica = definition.number(keys::OFFSETS_TOPIC_REPLICATION_FACTOR) == Some(1);
    match definition.id() {
        Some(0 | 1) | None if is_unreachable => None,
        Some(1) | None if has_published_port || is_one_word => None,
        Some(0) if is_one_word && has_one_replica => None,
        Some(1) if has_one_replica || is_unnumbered => None,
        Some(1) | None => Some("its definition does not show that it is the only one".to_owned()),
        Some(id) => Some(format!("its id is {id}")),
    }
}

fn lines(definition: &Definition<'_>, origin: &Origin, address: Option<Endpoint>) -> String {
    let host = address.map(|address| address.host).unwrap_or_default();
    let stem = host.trim_end_matches(|c: char| c.is_ascii_digit());
    let number =
        host.strip_prefix(stem).filter(|_| !stem.contains('.')).and_then(|end| end.parse::<u16>().ok());
    let (stem, id) = (if number.is_some() { stem } else { "kafka-" }, definition.id().map(i64::from));
    // The hosts kafka1 to kafka3 may have the ids 0 to 2, or 101 to 103.
    let shift = id.zip(number).map_or(0, |(id, number)| (id - i64::from(number)).max(-1));
    let first = i64::from(number.map(i64::from).or(id) != Some(0));
    let port = free_port(definition, SUGGESTED_PORT);
    let voters: Vec<String> = (first..first + 3).map(|n| format!("{}@{stem}{n}:{port}", n + shift)).collect();
    let mut lines: Vec<(&Key, String)> = vec![(keys::CONTROLLER_QUORUM_VOTERS, voters.join(","))];
    if definition.id().is_none() {
        lines.push((keys::NODE_ID, "ID".to_owned()));
    }
    let security = controller_security(definition);
    let is_exempt = security.iter().any(|(key, _)| key.name == keys::SUPER_USERS.name);
    lines.extend(security);
    let line = |(key, value): &(&Key, String)| format!("    {}={value}\n", spelled(origin, key.name));
    let warning = if is_exempt {
        "That exempts all clients from ACLs, because they are anonymous like the nodes.\n"
    } else {
        ""
    };
    lines.iter().map(line).collect::<String>() + warning
}

/// The configs with which the controllers admit each other as the brokers do.
fn controller_security(definition: &Definition<'_>) -> Vec<(&'static Key, String)> {
    let is_secured = |name: &String| definition.has(name, |protocol| protocol != SecurityProtocol::Plaintext);
    let with = |key: &'static Key, separator: char, item: &str| {
        (key, format!("{}{separator}{item}", definition.text(key)).trim_start_matches(separator).to_owned())
    };
    if !definition.broker_listeners().iter().any(is_secured) {
        let is_needed = !definition.text(keys::AUTHORIZER_CLASS_NAME).is_empty()
            && !definition.text(keys::SUPER_USERS).contains(ANONYMOUS);
        return Vec::from_iter(is_needed.then(|| with(keys::SUPER_USERS, ';', ANONYMOUS)));
    }
    let name = definition.controller_listeners().into_iter().next().unwrap_or_default();
    let protocol = definition.inter_broker_listener().and_then(|listener| definition.protocol(&listener));
    let protocol = protocol.unwrap_or_default();
    // The controller listener that this node would have alone is the last entry of the map.
    let map = definition.text(keys::LISTENER_SECURITY_PROTOCOL_MAP);
    let map = map.trim_end_matches(&format!(",{name}:PLAINTEXT"));
    let mut lines: Vec<(&Key, String)> =
        vec![(keys::LISTENER_SECURITY_PROTOCOL_MAP, format!("{map},{name}:{}", protocol.name()))];
    if protocol.has_sasl() {
        lines.push((keys::SASL_MECHANISM_CONTROLLER_PROTOCOL, "PLAIN".to_owned()));
    }
    lines
}

/// A key in the spelling of the source that has `zookeeper.connect`.
fn spelled(origin: &Origin, key: &str) -> String {
    match origin {
        Origin::Environment(name) => {
            let prefix = if name.starts_with(BITNAMI_PREFIX) { BITNAMI_PREFIX } else { KAFKA_PREFIX };
            format!("{prefix}{}", key.to_uppercase().replace('.', "_"))
        }
        _ => key.to_owned(),
    }
}
