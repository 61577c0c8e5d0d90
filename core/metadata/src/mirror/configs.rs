//! The topic configs that move with a topic. Field numbers are persisted and never reused.

use prost::Message;

use crate::configs::{Configs, keys::topic, topic_key};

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

/// The source's values when they were last copied, and so at the promotion. Later changes in either cluster are merged against them.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct CopiedConfigs {
    /// The overrides that the mirror has given the topic. Every other override was set in this cluster.
    #[prost(btree_map = "string, string", tag = "1")]
    pub overrides: Configs,
    /// The values that the topic has inherited here, without Kafka's defaults.
    #[prost(btree_map = "string, string", tag = "2")]
    pub inherited: Configs,
}

impl CopiedConfigs {
    /// Returns the copied value of a key, in its canonical form.
    #[must_use]
    pub fn value(&self, key: &str) -> Option<&str> {
        let stored = self.overrides.get(key).or(self.inherited.get(key));
        stored.map(String::as_str).or_else(|| topic_key(key).ok()?.default)
    }
}

/// Returns whether a topic config does not follow the other cluster.
#[must_use]
pub fn is_local_config(key: &str) -> bool {
    LOCAL_KEYS.contains(&key) || LOCAL_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}
