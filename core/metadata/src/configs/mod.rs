//! Table of all config keys with type, range, default, scope and documentation. The parser of `server.properties`,
//! CreateTopics, DescribeConfigs and IncrementalAlterConfigs all use it. [`keys`] declares the keys, and [`Values`] reads them.

mod address_limits;
pub mod client_metrics_keys;
mod controller_keys;
mod duration;
mod flush;
mod group_limits;
mod group_texts;
mod ignored;
mod internal_keys;
pub mod keys;
mod kind;
mod listener_keys;
mod precedence;
pub mod resource_type;
mod security_scope;
mod synonyms;
mod typed_key;
mod values;

use std::{collections::BTreeMap, sync::LazyLock};

pub use address_limits::AddressLimits;
pub use controller_keys::CONTROLLER_KEYS;
pub use duration::parse_duration_ms;
pub use flush::{affects_flushes, flush_conflict};
pub use group_limits::{group_conflict, group_value};
pub use group_texts::invalid_group_text;
pub use internal_keys::is_internal_key;
use keys::{
    BALANCER_KEYS, BROKER_KEYS, COORDINATOR_KEYS, SECURITY_KEYS, SHARE_KEYS, STORE_KEYS, STREAMS_KEYS,
    TIERED_KEYS, TOPIC_DEFAULT_KEYS, TRANSACTION_KEYS, group::GROUP_KEYS, topic::TOPIC_KEYS,
};
pub use kind::{Kind, items};
pub use listener_keys::{LISTENER_PREFIX, listener_key};
pub use precedence::{Setting, Source, broker_setting, file_value, topic_setting};
pub use security_scope::{is_dynamic_if_open, request_scope};
pub use synonyms::broker_synonyms;
use thiserror::Error;
pub use typed_key::{TypedKey, Value};
pub use values::Values;

pub use super::image::Configs;

/// A config key of topics, groups or brokers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Key {
    pub name: &'static str,
    pub kind: Kind,
    /// `None` if the key has no default, which differs from an empty one.
    pub default: Option<&'static str>,
    pub scope: ConfigScope,
    /// Documentation; for a key without effect, the reason.
    pub doc: &'static str,
}

/// Resources that can set a key, and whether a running broker applies changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigScope {
    /// Topics, dynamically. Other topics use the broker key `broker`.
    Topic { broker: &'static str },
    /// Topics, dynamically. No broker key is the default.
    TopicOnly,
    /// Groups, dynamically. Other groups use the broker key `broker`.
    Group { broker: &'static str },
    /// Groups, dynamically. No broker key is the default.
    GroupOnly,
    /// Subscriptions to metrics of clients, dynamically.
    ClientMetrics,
    /// Brokers at their start.
    ReadOnly,
    /// Single brokers, dynamically.
    PerBroker,
    /// Single brokers or all of them, dynamically.
    ClusterWide,
    /// All brokers together, dynamically: elections and acknowledgements depend on it, so that nodes must not differ.
    ClusterOnly,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ConfigError {
    #[error("unknown config '{name}'{}", nearest.map(|n| format!("; did you mean '{n}'?")).unwrap_or_default())]
    Unknown {
        name: String,
        /// A known key with a similar name.
        nearest: Option<&'static str>,
    },
    #[error("invalid value '{value}' for config '{name}': expected {expected}")]
    Invalid {
        name: &'static str,
        value: String,
        /// Valid values.
        expected: String,
    },
    /// This build implements only the default of the key.
    #[error("{name}={value} is not supported, because {reason}; remove the config")]
    Unsupported { name: &'static str, value: String, reason: &'static str },
    /// The broker reads the key at its start alone.
    #[error("'{0}' cannot be changed dynamically: set it in the broker's config file and restart the broker")]
    ReadOnly(&'static str),
    /// The key is set for all brokers together.
    #[error("'{0}' must be the same on all brokers: set it for the broker resource with an empty name")]
    ClusterOnly(&'static str),
    /// The key is set for single brokers.
    #[error("'{0}' differs between brokers: set it for the resource of each broker id")]
    PerBroker(&'static str),
    /// Only lists support `APPEND` and `SUBTRACT`.
    #[error("'{0}' is not a list: only SET and DELETE are supported")]
    NoList(&'static str),
}

/// Iterates over the keys of brokers. Those with an effect come first, because they are looked up for every partition.
pub fn broker_keys() -> impl Iterator<Item = &'static Key> {
    let keys = BROKER_KEYS.iter().chain(TOPIC_DEFAULT_KEYS).chain(COORDINATOR_KEYS).chain(SECURITY_KEYS);
    let keys = keys.chain(TRANSACTION_KEYS).chain(SHARE_KEYS).chain(STREAMS_KEYS).chain(STORE_KEYS);
    keys.chain(TIERED_KEYS).chain(BALANCER_KEYS).chain(ignored::BROKER_KEYS.into_iter().flatten())
}

/// Iterates over the broker keys of encryption, authentication and authorization.
pub fn security_keys() -> impl Iterator<Item = &'static Key> {
    SECURITY_KEYS.iter().chain(ignored::security::KEYS)
}

/// Iterates over the keys of topics.
pub fn topic_keys() -> impl Iterator<Item = &'static Key> {
    TOPIC_KEYS.iter().chain(ignored::TOPIC_KEYS)
}

/// Iterates over the keys of groups.
pub fn group_keys() -> impl Iterator<Item = &'static Key> {
    GROUP_KEYS.iter().chain(ignored::GROUP_KEYS)
}

/// Returns the reason if this build ignores the key; `None` if the key has an effect.
#[must_use]
pub fn ignored_reason(name: &str) -> Option<&'static str> {
    let brokers = ignored::BROKER_KEYS.into_iter().flatten();
    let key = brokers.chain(ignored::TOPIC_KEYS).chain(ignored::GROUP_KEYS).find(|key| key.name == name);
    key.map(|key| key.doc)
}

/// Returns the topic key with this name.
///
/// # Errors
/// [`ConfigError::Unknown`].
pub fn topic_key(name: &str) -> Result<&'static Key, ConfigError> {
    find(topic_keys, name)
}

/// Returns the broker key with this name.
///
/// # Errors
/// [`ConfigError::Unknown`].
pub fn broker_key(name: &str) -> Result<&'static Key, ConfigError> {
    // Each config of each topic looks up its default among several hundred keys.
    static BY_NAME: LazyLock<BTreeMap<&str, &Key>> =
        LazyLock::new(|| broker_keys().map(|key| (key.name, key)).collect());
    BY_NAME.get(name).copied().map_or_else(|| find(broker_keys, name), Ok)
}

/// Returns the group key with this name.
///
/// # Errors
/// [`ConfigError::Unknown`].
pub fn group_key(name: &str) -> Result<&'static Key, ConfigError> {
    find(group_keys, name)
}

/// Returns the most similar of `names`, within an edit distance of `limit` or 2.
#[must_use]
pub fn nearest(name: &str, limit: usize, names: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    let limit = limit.max(2);
    let names = names.filter(|candidate| candidate.len().abs_diff(name.len()) <= limit);
    let measured = names.map(|candidate| (strsim::levenshtein(name, candidate), candidate));
    measured.filter(|(distance, _)| *distance <= limit).min().map(|(_, candidate)| candidate)
}

fn find<I: Iterator<Item = &'static Key>>(
    keys: impl Fn() -> I,
    name: &str,
) -> Result<&'static Key, ConfigError> {
    keys().find(|key| key.name == name).ok_or_else(|| ConfigError::Unknown {
        name: name.to_owned(),
        nearest: nearest(name, name.len() / 3, keys().map(|key| key.name)),
    })
}

/// Returns the reason if two values of a topic contradict each other.
#[must_use]
pub fn conflict(configs: &Configs) -> Option<String> {
    let min = keys::topic::MIN_COMPACTION_LAG_MS.set_in(configs)?;
    let max = keys::topic::MAX_COMPACTION_LAG_MS.set_in(configs)?;
    (min > max).then(|| format!("min.compaction.lag.ms ({min}) is above max.compaction.lag.ms ({max})"))
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::NodeId;

    use super::*;
    use crate::testing::TestMetadata;

    #[test]
    fn defaults_are_valid_and_equal_those_of_the_broker_keys() {
        for key in topic_keys().chain(group_keys()).chain(broker_keys()) {
            if let Some(default) = key.default {
                assert_eq!(key.read(default).unwrap(), default, "{}", key.name);
            }
            if let ConfigScope::Topic { broker } = key.scope {
                let broker = broker_key(broker).unwrap();
                assert_eq!(broker.default.or(key.default), key.default, "{}", key.name);
                // A topic may delete segments as soon as they are closed; a broker-wide default of 0 is rejected.
                assert!(broker.kind == key.kind || key.name == "retention.ms", "{}", key.name);
            }
            if let (ConfigScope::Group { broker }, Some(default)) = (key.scope, key.default) {
                assert_eq!(broker_key(broker).unwrap().default, Some(default), "{}", key.name);
            }
        }
    }

    #[test]
    fn a_replicated_topic_does_not_inherit_a_flush_interval() {
        let mut metadata = TestMetadata::with_brokers(1, &[("log.flush.interval.ms", "1000")]);
        let never = i64::MAX.to_string();
        metadata.create("synced", &[&[1]], &[]);
        metadata.create("replicated", &[&[1]], &[("flush.messages", &never)]);
        let interval = |topic| {
            let key = topic_key("flush.ms").unwrap();
            topic_setting(&metadata.image, metadata.topic(topic), NodeId(1), &Configs::new(), key).value
        };
        assert_eq!([interval("synced"), interval("replicated")], [Some("1000".to_owned()), Some(never)]);
    }

    #[test]
    fn keys_are_sorted_and_unique() {
        let tables =
            [TOPIC_KEYS, GROUP_KEYS, BROKER_KEYS, COORDINATOR_KEYS, SECURITY_KEYS, TOPIC_DEFAULT_KEYS];
        let tables = tables.into_iter().chain([
            TRANSACTION_KEYS,
            SHARE_KEYS,
            STORE_KEYS,
            STREAMS_KEYS,
            TIERED_KEYS,
            BALANCER_KEYS,
            ignored::TOPIC_KEYS,
            ignored::GROUP_KEYS,
        ]);
        for keys in tables.chain(ignored::BROKER_KEYS) {
            let names: Vec<&str> = keys.iter().map(|key| key.name).collect();
            let mut sorted = names.clone();
            sorted.sort_unstable();
            sorted.dedup();
            assert_eq!(names, sorted);
        }
        for mut names in [
            topic_keys().map(|key| key.name).collect::<Vec<_>>(),
            group_keys().map(|key| key.name).collect(),
            broker_keys().map(|key| key.name).collect(),
        ] {
            let count = names.len();
            names.sort_unstable();
            names.dedup();
            assert_eq!(names.len(), count, "a key is in two tables");
        }
    }

    #[test]
    fn the_error_for_an_unknown_key_suggests_a_similar_one() {
        let error = topic_key("retention.m").unwrap_err();
        assert_eq!(error.to_string(), "unknown config 'retention.m'; did you mean 'retention.ms'?");
        assert!(matches!(topic_key("zzzz"), Err(ConfigError::Unknown { nearest: None, .. })));
        for (name, candidate) in [("kitten", "sitting"), ("", "abc")] {
            let within = |limit| nearest(name, limit, [candidate].into_iter());
            assert_eq!([within(2), within(3)], [None, Some(candidate)]);
        }
    }

    #[test]
    fn values_are_checked_by_type_and_range() {
        let ok = |name: &str, value: &str| topic_key(name).unwrap().read(value).is_ok();
        assert!(ok("retention.ms", "-1") && !ok("retention.ms", "-2") && !ok("retention.ms", "a"));
        assert!(ok("cleanup.policy", "compact, delete") && !ok("cleanup.policy", "compacted"));
        assert!(ok("min.cleanable.dirty.ratio", "0.5") && !ok("min.cleanable.dirty.ratio", "1.5"));
        assert!(!ok("min.cleanable.dirty.ratio", "NaN"));
        assert!(ok("preallocate", "FALSE") && !ok("preallocate", "yes"));
        assert!(ok("min.insync.replicas", "2") && !ok("min.insync.replicas", "0"));
        assert!(ok("compression.gzip.level", "-1") && !ok("compression.gzip.level", "0"));
        assert!(ok("cleanup.policy", "") && ok("cleanup.policy", "delete,delete"));
        let throttled = "leader.replication.throttled.replicas";
        assert!(ok(throttled, "0:1, 1:2") && ok(throttled, "*") && ok(throttled, ""));
        assert!(!ok(throttled, "none") && !ok(throttled, "*,0:1"));
        let long = "0:1,".repeat(8191);
        assert!(ok(throttled, &format!("{long}0:1")) && !ok(throttled, &format!("{long}0:10")));
    }

    #[test]
    fn a_topic_config_that_is_not_implemented_accepts_only_its_default() {
        for name in ["compression.lz4.level", "internal.segment.bytes", "max.decompressed.message.bytes"] {
            let error = topic_key(name).unwrap().read("5").unwrap_err().to_string();
            assert!(error.starts_with(&format!("{name}=5 is not supported")), "{error}");
        }
        assert!(broker_key("compression.lz4.level").unwrap().read("5").is_ok());
    }
}
