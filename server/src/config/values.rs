//! Reads the value of a key in a node's configuration. A value that Kafka starts with is accepted, if necessary as the nearest
//! one that Quorate supports, unless a protection would be lost. Requests that change configs have stricter rules.

use std::collections::BTreeSet;

use quorate_core::metadata::{
    configs::{self, ConfigError, Key, Kind, items, keys},
    image::ProcessRoles,
};

/// Keys whose range is wider in Kafka.
const WIDER_IN_KAFKA: &[&str] = &[
    keys::BROKER_HEARTBEAT_INTERVAL_MS.key.name,
    keys::BROKER_SESSION_TIMEOUT_MS.key.name,
    keys::CONNECTIONS_MAX_IDLE_MS.key.name,
    keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS.key.name,
    keys::DEFAULT_REPLICATION_FACTOR.key.name,
    keys::GROUP_INITIAL_REBALANCE_DELAY_MS.key.name,
    keys::GROUP_MAX_SESSION_TIMEOUT_MS.key.name,
    keys::GROUP_MIN_SESSION_TIMEOUT_MS.key.name,
    keys::MAX_CONNECTION_CREATION_RATE.key.name,
    keys::MAX_CONNECTIONS.key.name,
    keys::OFFSET_METADATA_MAX_BYTES.key.name,
    keys::OFFSETS_TOPIC_SEGMENT_BYTES.key.name,
    keys::QUEUED_MAX_REQUEST_BYTES.key.name,
    keys::REPLICA_FETCH_MIN_BYTES.key.name,
    keys::REPLICA_FETCH_WAIT_MAX_MS.key.name,
    keys::REQUEST_TIMEOUT_MS.key.name,
];

/// Keys that Kafka does not read from a file.
const DYNAMIC_IN_KAFKA: [&str; 3] = [
    keys::FOLLOWER_REPLICATION_THROTTLED_RATE.key.name,
    keys::LEADER_REPLICATION_THROTTLED_RATE.key.name,
    keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.key.name,
];

/// The prefixes of keys that earlier releases ignored, so that their files may have any value.
const FORMERLY_IGNORED: [&str; 9] = [
    "errors.deadletterqueue.",
    "follower.fetch.last.tiered.",
    "group.share.",
    "group.streams.",
    "log.local.retention.",
    "log.remote.copy.",
    "remote.",
    "share.coordinator.",
    "transaction",
];

/// Protections that only controllers apply.
const CONTROLLER_PROTECTIONS: [&str; 2] =
    ["alter.config.policy.class.name", "create.topic.policy.class.name"];

const BROKER_ID: &str = keys::BROKER_ID.key.name;
const SELECTOR: &str = keys::REPLICA_SELECTOR_CLASS.key.name;
const ASSIGNORS: &str = keys::GROUP_CONSUMER_ASSIGNORS.key.name;
/// The classes of Kafka's own assignors, with their names.
const ASSIGNOR_CLASSES: [(&str, &str); 2] = [
    ("org.apache.kafka.coordinator.group.assignor.RangeAssignor", "range"),
    ("org.apache.kafka.coordinator.group.assignor.UniformAssignor", "uniform"),
];

/// An accepted value.
pub(super) struct Accepted {
    /// In canonical form; `None` if the key counts as not set.
    pub(super) value: Option<String>,
    /// The difference to the configured value, as the predicate of a sentence about the key.
    pub(super) warning: Option<String>,
}

/// Returns true if a reference that no config provider resolves must not stop the node.
pub(super) fn may_be_unresolved(key: &Key, roles: ProcessRoles) -> bool {
    is_irrelevant(key, roles) || was_ignored(key.name)
}

fn was_ignored(name: &str) -> bool {
    FORMERLY_IGNORED.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns true if no value of the key changes what a node with these roles does, or has to do.
fn is_irrelevant(key: &Key, roles: ProcessRoles) -> bool {
    match key.unsupported_reason() {
        None => configs::ignored_reason(key.name).is_some(),
        Some(_) if CONTROLLER_PROTECTIONS.contains(&key.name) => !roles.controller,
        Some(_) => !roles.broker,
    }
}

/// Reads a value.
///
/// # Errors
/// If the value is invalid or not supported, and the key is relevant.
pub(super) fn read(key: &'static Key, value: &str, roles: ProcessRoles) -> Result<Accepted, ConfigError> {
    let value = respelled(key, value.trim());
    // No response contains a secret, so that it may be longer than a string of the protocol.
    let read = if key.is_sensitive() { Ok(value.clone()) } else { key.read(&value) };
    let error = match read {
        Ok(value) => {
            let warning = configs::ignored_reason(key.name).map(|reason| format!("has no effect: {reason}"));
            return Ok(Accepted { value: Some(value), warning });
        }
        Err(error) => error,
    };
    let (value, warning) = match key.name {
        _ if is_irrelevant(key, roles) => {
            let reason = configs::ignored_reason(key.name).filter(|_| key.unsupported_reason().is_none());
            (None, Some(format!("has no effect: {}", reason.unwrap_or("it is for another role"))))
        }
        BROKER_ID if value == "-1" => (None, None),
        SELECTOR if value.is_empty() => (None, None),
        SELECTOR => (
            None,
            Some("has no effect: Java classes are not loaded, so leaders serve all consumers".to_owned()),
        ),
        name if DYNAMIC_IN_KAFKA.contains(&name) || was_ignored(name) => {
            (None, Some(format!("is ignored: expected {}", key.kind.expected())))
        }
        ASSIGNORS => {
            let (known, classes): (Vec<&str>, Vec<&str>) =
                items(&value).into_iter().partition(|name| key.read(name).is_ok());
            if !classes.iter().all(|class| class.contains('.')) {
                return Err(error);
            }
            let warning = format!("is used without {}: Java classes are not loaded", classes.join(", "));
            (Some(known.join(",")).filter(|known| !known.is_empty()), Some(warning))
        }
        _ => {
            let nearest = nearest_number(key, &value).ok_or(error)?;
            let warning = format!("counts as {nearest}: expected {}", key.kind.expected());
            (Some(nearest), Some(warning))
        }
    };
    Ok(Accepted { value, warning })
}

/// Converts the spellings of Kafka and Java: names in any case, classes for names, repeated items, and a number's type suffix.
fn respelled(key: &Key, value: &str) -> String {
    let name = |allowed: &[&str], item: &str| {
        let class = ASSIGNOR_CLASSES.iter().find(|(class, _)| key.name == ASSIGNORS && *class == item);
        let item = class.map_or(item, |(_, name)| name);
        allowed.iter().copied().find(|name| name.eq_ignore_ascii_case(item)).unwrap_or(item).to_owned()
    };
    match key.kind {
        Kind::OneOf(allowed) => name(allowed, value),
        Kind::List(allowed) => {
            let mut seen = BTreeSet::new();
            let names = items(value).into_iter().map(|item| name(allowed, item));
            names.filter(|name| seen.insert(name.clone())).collect::<Vec<_>>().join(",")
        }
        Kind::Double(..) => {
            let plain = value.strip_suffix(['d', 'D', 'f', 'F']);
            plain.filter(|plain| plain.parse::<f64>().is_ok()).unwrap_or(value).to_owned()
        }
        _ => value.to_owned(),
    }
}

/// The supported number that is nearest to one that only Kafka accepts.
fn nearest_number(key: &Key, value: &str) -> Option<String> {
    let is_wider = WIDER_IN_KAFKA.contains(&key.name);
    match key.kind {
        // These stand for "none" rather than for the smallest timeout or size.
        Kind::Int(0.., _) if is_wider && value.parse::<i32>().ok()? <= 0 => key.default.map(str::to_owned),
        Kind::Int(from, to) if is_wider => {
            Some(i64::from(value.parse::<i32>().ok()?).clamp(from, to).to_string())
        }
        Kind::Long(from, to) if is_wider => Some(value.parse::<i64>().ok()?.clamp(from, to).to_string()),
        // Every negative retention is unlimited.
        Kind::IntOrUnset(..) | Kind::LongOrUnset(..) if key.name.starts_with("log.retention.") => {
            (value.parse::<i64>().ok()? < 0).then(|| "-1".to_owned())
        }
        Kind::Double(_, f64::MAX) if value == "Infinity" => Some(format!("{:E}", f64::MAX)),
        _ => None,
    }
}
