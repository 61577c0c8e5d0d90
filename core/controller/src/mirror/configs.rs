//! The configs that a copy takes from its source.

use std::sync::Arc;

use quorate_consensus::ids::TopicId;
use quorate_metadata::{
    command::{ConfigChange, ConfigOperation},
    configs::{Configs, Key, items, keys::topic, topic_key, topic_setting},
    image::{Partitions, Topic},
    mirror::MirrorSpec,
    tiered,
    version::{self, MetadataVersion},
};

use crate::TopicPlanner;

/// Keys whose values depend on the brokers and disks of a cluster.
const LOCAL_KEYS: [&str; 4] = [
    topic::FLUSH_MESSAGES.key.name,
    topic::FLUSH_MS.key.name,
    topic::MIN_INSYNC_REPLICAS.key.name,
    topic::UNCLEAN_LEADER_ELECTION_ENABLE.key.name,
];
/// The beginnings of the keys of throttles and of tiered storage.
const LOCAL_PREFIXES: [&str; 4] =
    ["follower.replication.", "leader.replication.", "local.retention.", "remote."];

/// Kafka 4.0 has removed these keys.
const DOWNCONVERSION: &str = "message.downconversion.enable";
const FORMAT_VERSION: &str = "message.format.version";
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

/// Returns the changes that give a topic the effective configs `source`, and the keys that are not copied, with the reasons.
/// `present` has the topic's own configs, which are empty for a new one.
#[must_use]
pub fn copied_configs(
    planner: &TopicPlanner<'_>,
    present: &Configs,
    source: &Configs,
) -> (Vec<ConfigChange>, Vec<(String, String)>) {
    let (mut changes, mut rejected) = (Vec::new(), Vec::new());
    let plain = Topic {
        id: TopicId::default(),
        name: Arc::default(),
        partitions: Partitions::default(),
        configs: Arc::default(),
        synced_since: None,
    };
    // The file of a node that is only a controller does not have the defaults of the brokers.
    let is_broker = planner.image.brokers.contains_key(&planner.node);
    let inherited = |key: &'static Key| {
        is_broker.then(|| topic_setting(planner.image, &plain, planner.node, planner.file, key).value)?
    };
    let is_refused = is_tiered(present) && is_compacted(source);
    for (name, value) in translated(source) {
        if is_refused && name == topic::CLEANUP_POLICY.name {
            rejected.push((
                name.to_owned(),
                "the copy is tiered, and a tiered topic is not compacted".to_owned(),
            ));
            continue;
        }
        match topic_key(name).and_then(|key| Ok((key, key.read(value)?))) {
            Ok((key, value)) => changes.extend(change(key, present.get(name), inherited(key), value)),
            Err(error) => rejected.push((name.to_owned(), error.to_string())),
        }
    }
    (changes, rejected)
}

/// Returns the configs that make a new copy tiered; none if it stays on the disks. `source` has the effective values there.
#[must_use]
pub fn tiering_configs(planner: &TopicPlanner<'_>, spec: &MirrorSpec, source: &Configs) -> Configs {
    let is_possible =
        tiered::is_configured(planner.file) && version::of(planner.image) >= MetadataVersion::TieredStorage;
    if !is_possible || is_compacted(source) || !(spec.is_tiered || is_tiered(source)) {
        return Configs::new();
    }
    // The local retention of a tiered source is the best estimate of what these disks can hold.
    let local = [topic::LOCAL_RETENTION_BYTES, topic::LOCAL_RETENTION_MS].into_iter().filter_map(|key| {
        let value = key.set_in(source).filter(|value| *value >= 0 && is_tiered(source))?;
        Some((key.name.to_owned(), value.to_string()))
    });
    local.chain([(topic::REMOTE_STORAGE_ENABLE.name.to_owned(), true.to_string())]).collect()
}

fn is_tiered(configs: &Configs) -> bool {
    topic::REMOTE_STORAGE_ENABLE.set_in(configs) == Some(true)
}

fn is_compacted(configs: &Configs) -> bool {
    configs.get(topic::CLEANUP_POLICY.name).is_some_and(|policy| items(policy).contains(&"compact"))
}

fn change(
    key: &Key,
    own: Option<&String>,
    inherited: Option<String>,
    wanted: String,
) -> Option<ConfigChange> {
    if own.or(inherited.as_ref()) == Some(&wanted) {
        return None;
    }
    let (operation, value) = match inherited.as_ref() == Some(&wanted) {
        true => (ConfigOperation::Delete, String::new()),
        false => (ConfigOperation::Set, wanted),
    };
    Some(ConfigChange { name: key.name.to_owned(), value, operation: operation.into() })
}

/// Returns the configs that are not local, with the keys of Kafka 4.
fn translated(source: &Configs) -> impl Iterator<Item = (&str, &str)> {
    let limits =
        [topic::MESSAGE_TIMESTAMP_AFTER_MAX_MS.key.name, topic::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.key.name];
    let copied = source.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let copied = copied.filter(move |(name, value)| match *name {
        DOWNCONVERSION | TIMESTAMP_DIFFERENCE => false,
        FORMAT_VERSION => ["0.8", "0.9", "0.10"].iter().any(|old| value.starts_with(old)),
        name => {
            !LOCAL_KEYS.contains(&name)
                && !limits.contains(&name)
                && !LOCAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        }
    });
    // The old key applies in each direction that has no limit of its own.
    let limits = limits.into_iter().filter_map(|name| {
        let own = source.get(name);
        let limited = own.filter(|value| value.parse() != Ok(i64::MAX));
        Some((name, limited.or(source.get(TIMESTAMP_DIFFERENCE)).or(own)?.as_str()))
    });
    copied.chain(limits)
}
