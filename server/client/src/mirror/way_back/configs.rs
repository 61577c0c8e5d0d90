//! The configs of the source's topics that would alter or reject returned records, and their change for the duration.

use std::collections::BTreeMap;

use quorate_metadata::configs::keys;

use crate::mirror::topic_configs::{Configs, Overrides};

const NO_LIMIT: &str = "9223372036854775807";

/// Each key with the value that accepts a batch as it is. A source has only some of the limits of timestamps.
const PERMISSIVE: [(&str, &str); 6] = [
    (keys::topic::COMPRESSION_TYPE.key.name, "producer"),
    // Kafka's default of `socket.request.max.bytes`.
    (keys::topic::MAX_MESSAGE_BYTES.key.name, "104857600"),
    (keys::topic::MESSAGE_TIMESTAMP_AFTER_MAX_MS.key.name, NO_LIMIT),
    (keys::topic::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.key.name, NO_LIMIT),
    ("message.timestamp.difference.max.ms", NO_LIMIT),
    (keys::topic::MESSAGE_TIMESTAMP_TYPE.key.name, "CreateTime"),
];

/// Returns the overrides with which a topic accepts every batch as it is.
pub(super) fn needed(configs: &Configs) -> Overrides {
    let is_stricter = |current: &str, needed: &str| match (current.parse::<i64>(), needed.parse::<i64>()) {
        (Ok(current), Ok(needed)) => current < needed,
        _ => current != needed,
    };
    let needed = PERMISSIVE
        .iter()
        .filter(|(key, value)| configs.get(*key).is_some_and(|now| is_stricter(&now.value, value)));
    needed.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

pub(super) fn needed_by_topic(topics: &BTreeMap<String, Configs>) -> BTreeMap<String, Overrides> {
    topics.iter().map(|(topic, configs)| (topic.clone(), needed(configs))).collect()
}

/// Adds the current overrides of the [`needed`] keys to `saved`. Those of an earlier run stay: they are the original ones.
pub(super) fn save(configs: &Configs, saved: &mut Overrides) {
    for key in needed(configs).into_keys() {
        let own = configs.get(&key).filter(|config| config.is_override);
        saved.entry(key).or_insert_with(|| own.map(|config| config.value.clone()).unwrap_or_default());
    }
}
