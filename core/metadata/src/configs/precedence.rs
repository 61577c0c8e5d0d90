//! The precedence of the sources of a value: topic, broker, cluster, config file, default.

use quorate_consensus::ids::NodeId;

use super::{
    ConfigScope, Configs, Key, broker_key, is_dynamic_if_open,
    keys::{
        QUORATE_DURABILITY,
        topic::{FLUSH_MESSAGES, FLUSH_MS},
    },
    request_scope, synonyms,
};
use crate::{
    Image,
    image::{DurabilityLevel, Topic},
    settings,
};

/// Origin of a value, with Kafka's ids in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Source {
    /// Dynamic config of the topic.
    Topic = 1,
    /// Dynamic config of this broker.
    DynamicBroker = 2,
    /// Dynamic config of all brokers.
    DynamicCluster = 3,
    /// Config file of the broker.
    StaticBroker = 4,
    Default = 5,
    /// Log level of this broker.
    BrokerLogger = 6,
    /// Dynamic config of the subscription to metrics of clients.
    ClientMetrics = 7,
    /// Dynamic config of the group.
    Group = 8,
}

/// An effective config value and its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// `None` if the key has neither a value nor a default.
    pub value: Option<String>,
    pub source: Source,
    /// Key that the value is set for: the resource's, or the broker's that is its default.
    pub name: &'static str,
}

/// Returns the effective value for a topic on a broker with the config file `file`.
#[must_use]
pub fn topic_setting(
    image: &Image,
    topic: &Topic,
    node: NodeId,
    file: &Configs,
    key: &'static Key,
) -> Setting {
    if key.name == FLUSH_MESSAGES.name && !topic.configs.contains_key(key.name) {
        // The default is the cluster's durability; `log.flush.interval.messages` in a config file has no effect. With
        // another source, MirrorMaker would copy the value to Kafka, which would then sync every append.
        let unlimited = settings::is_replicated(image, topic);
        let value = Some(if unlimited { i64::MAX.to_string() } else { "1".to_owned() });
        return Setting { value, source: Source::Default, name: QUORATE_DURABILITY.name };
    }
    if let Some(value) = topic.configs.get(key.name) {
        return Setting { value: Some(value.clone()), source: Source::Topic, name: key.name };
    }
    if key.name == FLUSH_MS.name && settings::is_replicated(image, topic) {
        // The broker's interval is kept only for `synced` topics.
        return default(key);
    }
    let ConfigScope::Topic { broker } = key.scope else { return default(key) };
    let inherited = broker_key(broker).ok().map(|broker| broker_setting(image, node, file, broker));
    inherited.filter(|setting| setting.value.is_some()).unwrap_or_else(|| {
        // Kafka reports a value that the file sets in another unit as a default.
        match synonyms::milliseconds(file, broker) {
            Some(value) => Setting { value: Some(value.to_string()), ..default(key) },
            None => default(key),
        }
    })
}

/// Returns the effective value for a broker with the config file `file`.
#[must_use]
pub fn broker_setting(image: &Image, node: NodeId, file: &Configs, key: &'static Key) -> Setting {
    let (value, source) = broker_value(image, node, file, key);
    Setting { value: value.map(str::to_owned), source, name: key.name }
}

/// As [`broker_setting`], without a copy of the value.
pub(super) fn broker_value<'a>(
    image: &'a Image,
    node: NodeId,
    file: &'a Configs,
    key: &Key,
) -> (Option<&'a str>, Source) {
    let own = image.broker_configs.get(&node).and_then(|configs| configs.get(key.name));
    // A security config that was stored while the cluster was open must not seem to be in force.
    let own = own.filter(|_| {
        key.scope != ConfigScope::ReadOnly
            || !is_dynamic_if_open(key.name)
            || request_scope(image, file, key) == ConfigScope::PerBroker
    });
    let places = [
        (own, Source::DynamicBroker),
        (image.cluster_configs.get(key.name), Source::DynamicCluster),
        (file_value(image, file, key), Source::StaticBroker),
    ];
    if let Some((value, source)) = places.into_iter().find_map(|(value, source)| Some((value?, source))) {
        return (Some(value), source);
    }
    if key.name == QUORATE_DURABILITY.name
        && settings::cluster_durability(image) == DurabilityLevel::Replicated
    {
        return (Some("replicated"), Source::DynamicCluster);
    }
    if key.name == super::keys::QUORATE_BALANCER_MODE.name && crate::balancer::is_mode_unset(image) {
        return (Some("off"), Source::Default);
    }
    (key.default, Source::Default)
}

/// Returns the value of the config file, unless it has no effect: keys that must be equal on all nodes are read from a file
/// only for the bootstrap of the cluster.
#[must_use]
pub fn file_value<'a>(image: &Image, file: &'a Configs, key: &Key) -> Option<&'a String> {
    file.get(key.name).filter(|_| key.scope != ConfigScope::ClusterOnly || image.bootstrap.is_none())
}

fn default(key: &'static Key) -> Setting {
    Setting { value: key.default.map(str::to_owned), source: Source::Default, name: key.name }
}
