//! Rejects a broker that would find the others through ZooKeeper, because each would become a cluster of its own.
//!
//! A node sees only its own definition. So it starts only with values that the further brokers of a cluster do not have.

use std::net::IpAddr;

use quorate_core::metadata::configs::{Key, keys};

use super::{Definition, Remedy, listeners::CLIENT_PORT};
use crate::config::endpoints::{Endpoint, is_loopback, items};

/// A value above 1 requires several brokers.
const REPLICAS: [&Key; 5] = [
    &keys::DEFAULT_REPLICATION_FACTOR.key,
    &keys::MIN_INSYNC_REPLICAS.key,
    &keys::OFFSETS_TOPIC_REPLICATION_FACTOR.key,
    &keys::TRANSACTION_STATE_LOG_MIN_ISR.key,
    &keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.key,
];

const IF_ALONE: &str = "remove the address of ZooKeeper instead";

/// A node that has data is a cluster already, and only gets a warning.
pub(super) fn check(definition: &mut Definition<'_>, has_data: bool) -> Option<Remedy> {
    let (servers, origin) = definition.zookeeper.clone().filter(|_| definition.is_single())?;
    let address = definition.inter_broker_endpoint(keys::ADVERTISED_LISTENERS);
    let doubt = doubt(definition, address.as_ref(), servers);
    if let Some(doubt) = doubt.as_ref().filter(|_| !has_data) {
        let reason = format!("this broker would not find any others, and {doubt}");
        return Some(Remedy::new(definition, origin, &reason, IF_ALONE));
    }
    let although = doubt.map(|doubt| format!(", although {doubt}")).unwrap_or_default();
    definition.note(format!(
        "{origin}: Quorate does not use ZooKeeper: this node is a cluster of its own{although}"
    ));
    None
}

/// Outside of the image, no default gives a broker its id, and only one without `listeners` gets a controller listener. That
/// one starts, on loopback, so its remedy is a warning.
pub(in crate::config) fn remedy_without_image(definition: &mut Definition<'_>) -> Option<Remedy> {
    let (servers, origin) = definition.zookeeper.clone().filter(|_| definition.is_single())?;
    if definition.id().is_none() || !definition.has_controller_listener() {
        let reason = "this broker needs controllers, which the first brokers can be themselves";
        let if_alone = "make it the only voter, with both roles and a controller listener";
        return Some(Remedy::new(definition, origin, reason, if_alone));
    }
    let doubt = doubt(definition, definition.inter_broker_endpoint(keys::LISTENERS).as_ref(), servers)?;
    let reason = format!("this node is a cluster of its own, although {doubt}");
    let remedy = Remedy::new(definition, origin, &reason, IF_ALONE);
    definition.note(remedy.error.to_string());
    None
}

/// Returns why there may be other brokers. They would connect to this one at `address`.
fn doubt(definition: &Definition<'_>, address: Option<&Endpoint>, servers: &str) -> Option<String> {
    if let Some(key) = REPLICAS.into_iter().find(|key| definition.number(key) > Some(1)) {
        return Some(format!("{} is {}", key.name, definition.text(key)));
    }
    let host = address.map_or("", |address| &address.host);
    let is_unreachable = address.is_some_and(is_loopback);
    // A ZooKeeper without a domain is on this machine, where one container has the published port. Each pod has an address.
    let is_on_one_machine = definition.variable("KUBERNETES_SERVICE_HOST").is_none()
        && items(servers).all(|server| !server.contains('.'));
    let has_published_port = is_on_one_machine
        && (host.parse::<IpAddr>().is_ok() || host == "host.docker.internal")
        && address.is_some_and(|address| address.port == CLIENT_PORT);
    // The names of several brokers differ by a number or a suffix.
    let is_one_word = !host.is_empty() && host.chars().all(char::is_alphabetic);
    let is_unnumbered = !host.is_empty() && !host.contains(|c: char| c.is_ascii_digit());
    let has_one_replica = definition.number(keys::OFFSETS_TOPIC_REPLICATION_FACTOR) == Some(1);
    match definition.id() {
        Some(0 | 1) | None if is_unreachable => None,
        Some(1) | None if has_published_port || is_one_word => None,
        // Bitnami's definition of one broker. That of a cluster has the same variables, unless it has ids.
        None if host.is_empty() && is_on_one_machine && definition.is_bitnami() => None,
        Some(0) if is_one_word && has_one_replica => None,
        Some(1) if has_one_replica || is_unnumbered => None,
        Some(1) | None => Some("its definition does not show that it is the only one".to_owned()),
        Some(id) => Some(format!("its id is {id}")),
    }
}
