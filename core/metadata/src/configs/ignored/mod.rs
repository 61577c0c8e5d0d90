//! Configs of Kafka 4.4 that this build ignores. They are validated, stored and described like all others, because
//! tools set configs and compare the result. Their `doc` is the reason why they are ignored.

mod broker;
mod groups;
pub(super) mod security;
mod storage;

use super::{
    ConfigScope, Key,
    Kind::{self, Double, Int, Long},
};

const DECOMPRESSION: &str = "the limit is 64 MiB plus 100 times the compressed size of a batch";
const FLUSHING: &str = "quorate.durability and a topic's flush.messages control fsync";
const JAVA: &str = "Java classes are not loaded";
const LZ4: &str = "the LZ4 encoder has one level";
const PREALLOCATION: &str = "a segment has the length of its batches";

const MAX: i64 = i32::MAX as i64;
const SHORT_MAX: i64 = i16::MAX as i64;
const ANY_SHORT: Kind = Kind::Short(i16::MIN as i64, SHORT_MAX);
const ANY_INT: Kind = Int(i32::MIN as i64, MAX);
const ANY_LONG: Kind = Long(i64::MIN, i64::MAX);
const ANY_DOUBLE: Kind = Double(f64::MIN, f64::MAX);
const UNLIMITED: Option<&str> = Some("9223372036854775807");

/// Broker keys, sorted by name in each table.
pub(super) const BROKER_KEYS: [&[Key]; 4] = [broker::KEYS, groups::KEYS, security::KEYS, storage::KEYS];

/// Group keys, sorted by name.
pub(super) const GROUP_KEYS: &[Key] = groups::GROUP_KEYS;

/// Topic keys, sorted by name.
pub(super) const TOPIC_KEYS: &[Key] = &[
    topic("compression.lz4.level", "compression.lz4.level"),
    key(
        "internal.segment.bytes",
        ANY_INT,
        None,
        ConfigScope::TopicOnly,
        "segment.bytes sets the size of segments",
    ),
    topic("max.decompressed.message.bytes", "max.decompressed.message.bytes"),
    topic("preallocate", "log.preallocate"),
];

const fn key(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    scope: ConfigScope,
    reason: &'static str,
) -> Key {
    Key { name, kind, default, scope, doc: reason }
}

/// Returns a topic key with the range, the default and the reason of the broker key `broker`.
const fn topic(name: &'static str, broker: &'static str) -> Key {
    Key { name, scope: ConfigScope::Topic { broker }, ..broker_key(broker) }
}

/// Returns a group key with the default and the reason of the broker key `broker`.
const fn group(name: &'static str, kind: Kind, broker: &'static str) -> Key {
    Key { name, kind, scope: ConfigScope::Group { broker }, ..broker_key(broker) }
}

/// Finds an ignored broker key at compile time.
const fn broker_key(name: &str) -> Key {
    let mut tables = BROKER_KEYS.as_slice();
    while let [table, other_tables @ ..] = tables {
        let mut keys = *table;
        while let [key, other_keys @ ..] = keys {
            if key.name.eq_ignore_ascii_case(name) {
                return *key;
            }
            keys = other_keys;
        }
        tables = other_tables;
    }
    panic!("no ignored broker key has this name")
}
