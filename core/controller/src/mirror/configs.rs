//! The configs that a copy takes from its source.

use std::{collections::BTreeSet, sync::Arc};

use quorate_consensus::ids::TopicId;
use quorate_metadata::{
    command::{ConfigChange, ConfigOperation},
    configs::{Configs, Key, items, keys::topic, topic_key, topic_setting},
    image::{Partitions, Topic},
    mirror::{CopiedConfigs, MirrorSpec, is_local_config},
    tiered,
    version::{self, MetadataVersion},
};

use crate::TopicPlanner;

/// Kafka 4.0 has removed these keys.
const DOWNCONVERSION: &str = "message.downconversion.enable";
const FORMAT_VERSION: &str = "message.format.version";
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

/// The result of [`merge`].
#[derive(Default)]
pub(super) struct Merged {
    pub(super) changes: Vec<ConfigChange>,
    /// The keys that are not copied, with the reasons.
    pub(super) rejected: Vec<(String, String)>,
    pub(super) copied: CopiedConfigs,
}

/// Returns the changes that give a topic the effective configs `source`, and the keys that are not copied, with the reasons.
/// `present` has the topic's own configs, which are empty for a new one.
#[must_use]
pub fn copied_configs(
    planner: &TopicPlanner<'_>,
    present: &Configs,
    source: &Configs,
) -> (Vec<ConfigChange>, Vec<(String, String)>) {
    let merged = merge(planner, (present, None), (source, &BTreeSet::new()));
    (merged.changes, merged.rejected)
}

/// As [`copied_configs`]. The source's `overrides` stay overrides, whatever the defaults are here. A key that was changed in this
/// cluster since it was copied keeps its value, until it equals the source's again.
pub(super) fn merge(
    planner: &TopicPlanner<'_>,
    (present, before): (&Configs, Option<&CopiedConfigs>),
    (source, overrides): (&Configs, &BTreeSet<String>),
) -> Merged {
    let mut merged = Merged::default();
    let is_refused = is_tiered(present) && is_compacted(source);
    for (name, value) in translated(source) {
        let read =
            topic_key(name).and_then(|key| Ok((key, key.read(value)?))).map_err(|error| error.to_string());
        let read = match is_refused && name == topic::CLEANUP_POLICY.name {
            true => Err("the copy is tiered, and a tiered topic is not compacted".to_owned()),
            false => read,
        };
        let (key, wanted) = match read {
            Ok(read) => read,
            Err(reason) => {
                merged.rejected.push((name.to_owned(), reason));
                continue;
            }
        };
        let (own, inherited) = (present.get(name), inherited(planner, key));
        let is_equal = own.or(inherited.as_ref()) == Some(&wanted);
        match before.filter(|before| before.overrides.get(name) != own && !is_equal) {
            Some(before) => merged.keep(name, before),
            None => {
                let inherits =
                    !overrides.contains(name) && inherited.as_ref() == Some(&wanted) && own != Some(&wanted);
                merged.take(key, own, wanted, inherits);
            }
        }
    }
    merged
}

impl Merged {
    fn keep(&mut self, name: &str, before: &CopiedConfigs) {
        let entry = |configs: &Configs| Some((name.to_owned(), configs.get(name)?.clone()));
        self.copied.overrides.extend(entry(&before.overrides));
        self.copied.inherited.extend(entry(&before.inherited));
        let reason =
            "it was changed in this cluster, and follows the source again once both have the same value";
        self.rejected.push((name.to_owned(), reason.to_owned()));
    }

    fn take(&mut self, key: &Key, own: Option<&String>, wanted: String, inherits: bool) {
        let change = |operation: ConfigOperation, value| ConfigChange {
            name: key.name.to_owned(),
            value,
            operation: operation.into(),
        };
        if inherits {
            self.changes.extend(own.map(|_| change(ConfigOperation::Delete, String::new())));
            self.copied
                .inherited
                .extend((key.default != Some(wanted.as_str())).then(|| (key.name.to_owned(), wanted)));
        } else {
            self.changes.extend((own != Some(&wanted)).then(|| change(ConfigOperation::Set, wanted.clone())));
            self.copied.overrides.insert(key.name.to_owned(), wanted);
        }
    }
}

/// Returns the value of a topic without an override. The file of a node that is only a controller lacks the brokers' defaults.
fn inherited(planner: &TopicPlanner<'_>, key: &'static Key) -> Option<String> {
    let plain = Topic {
        id: TopicId::default(),
        name: Arc::default(),
        partitions: Partitions::default(),
        configs: Arc::default(),
        synced_since: None,
    };
    let is_broker = planner.image.brokers.contains_key(&planner.node);
    is_broker.then(|| topic_setting(planner.image, &plain, planner.node, planner.file, key).value)?
}

/// Returns the source's `min.insync.replicas` for a new copy, unless the default here is higher or the copy has too few replicas.
pub(super) fn min_isr_config(
    planner: &TopicPlanner<'_>,
    source: &Configs,
    replicas: usize,
) -> Option<(String, String)> {
    let key = topic::MIN_INSYNC_REPLICAS;
    let wanted = key.set_in(source).filter(|wanted| (2..=replicas).contains(wanted))?;
    let default = inherited(planner, &key.key).and_then(|value| value.parse().ok()).unwrap_or(1);
    (wanted >= default).then(|| (key.name.to_owned(), wanted.to_string()))
}

/// Returns the configs that make a new copy tiered; none if it stays on the disks. `source` has the effective values there.
#[must_use]
pub fn tiering_configs(planner: &TopicPlanner<'_>, spec: &MirrorSpec, source: &Configs) -> Configs {
    tiering_configs_if(planner, spec.is_tiered, source)
}

/// As [`tiering_configs`], with the option of one topic.
#[must_use]
pub fn tiering_configs_if(planner: &TopicPlanner<'_>, is_requested: bool, source: &Configs) -> Configs {
    let is_possible =
        tiered::is_configured(planner.file) && version::of(planner.image) >= MetadataVersion::TieredStorage;
    if !is_possible || is_compacted(source) || !(is_requested || is_tiered(source)) {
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

/// Returns the configs that are not local, with the keys of Kafka 4.
fn translated(source: &Configs) -> impl Iterator<Item = (&str, &str)> {
    let limits =
        [topic::MESSAGE_TIMESTAMP_AFTER_MAX_MS.key.name, topic::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.key.name];
    let copied = source.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let copied = copied.filter(move |(name, value)| match *name {
        DOWNCONVERSION | TIMESTAMP_DIFFERENCE => false,
        FORMAT_VERSION => ["0.8", "0.9", "0.10"].iter().any(|old| value.starts_with(old)),
        name => !is_local_config(name) && !limits.contains(&name),
    });
    // The old key applies in each direction that has no limit of its own.
    let limits = limits.into_iter().filter_map(|name| {
        let own = source.get(name);
        let limited = own.filter(|value| value.parse() != Ok(i64::MAX));
        Some((name, limited.or(source.get(TIMESTAMP_DIFFERENCE)).or(own)?.as_str()))
    });
    copied.chain(limits)
}
