//! Reads the value of a key in a node's configuration. A value that Kafka starts with is accepted, if necessary as the nearest
//! one that Quorate supports, unless a protection would be lost. Requests that change configs have stricter rules.

use std::collections::BTreeSet;

use quorate_core::metadata::{
    configs::{self, ConfigError, Key, Kind, items},
    image::ProcessRoles,
};

/// Keys whose range is wider in Kafka.
const WIDER_IN_KAFKA: &str = "
    broker.heartbeat.interval.ms broker.session.timeout.ms connections.max.idle.ms
    controller.quorum.election.timeout.ms default.replication.factor group.initial.rebalance.delay.ms
    group.max.session.timeout.ms group.min.session.timeout.ms max.connections offset.metadata.max.bytes
    offsets.topic.segment.bytes queued.max.request.bytes replica.fetch.min.bytes replica.fetch.wait.max.ms
    request.timeout.ms";

/// Keys that Kafka does not read from a file.
const DYNAMIC_IN_KAFKA: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Protections that only controllers apply.
const CONTROLLER_PROTECTIONS: [&str; 2] =
    ["alter.config.policy.class.name", "create.topic.policy.class.name"];
/// The only protection that nodes of both roles apply.
const AUTHORIZER: &str = "authorizer.class.name";

const ASSIGNORS: &str = "group.consumer.assignors";
/// The classes of Kafka's own assignors, with their names.
const ASSIGNOR_CLASSES: [(&str, &str); 2] = [
    ("org.apache.kafka.coordinator.group.assignor.RangeAssignor", "range"),
    ("org.apache.kafka.coordinator.group.assignor.UniformAssignor", "uniform"),
];

/// An accepted value.
#[derive(Debug)]
pub(super) struct Accepted {
    /// In canonical form; `None` if the key counts as not set.
    pub(super) value: Option<String>,
    /// The difference to the configured value, as the predicate of a sentence about the key.
    pub(super) warning: Option<String>,
}

/// Returns true if no value of the key changes what a node with these roles does, or has to do.
pub(super) fn is_irrelevant(key: &Key, roles: ProcessRoles) -> bool {
    match key.unsupported_reason() {
        None => configs::ignored_reason(key.name).is_some(),
        Some(_) if CONTROLLER_PROTECTIONS.contains(&key.name) => !roles.controller,
        Some(_) => key.name != AUTHORIZER && !roles.broker,
    }
}

/// Reads a value.
///
/// # Errors
/// If the value is invalid or not supported, and the key is relevant.
pub(super) fn read(key: &'static Key, value: &str, roles: ProcessRoles) -> Result<Accepted, ConfigError> {
    let value = respelled(key, value.trim());
    let error = match key.read(&value) {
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
        "broker.id" if value == "-1" => (None, None),
        "replica.selector.class" if value.is_empty() => (None, None),
        "replica.selector.class" => (
            None,
            Some("has no effect: Java classes are not loaded, so leaders serve all consumers".to_owned()),
        ),
        name if DYNAMIC_IN_KAFKA.contains(&name) => {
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
    let is_wider = WIDER_IN_KAFKA.split_whitespace().any(|name| name == key.name);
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
