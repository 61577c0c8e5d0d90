//! Configs of Kafka 4.4 that this build ignores. They are validated, stored and described like all others, because
//! tools set configs and compare the result. Their `doc` is the reason why they are ignored.

mod broker;
mod groups;
mod security;
mod storage;

use super::{
    ConfigScope, Key,
    Kind::{self, Boolean, Double, Int, Long},
};

const DECOMPRESSION: &str = "the limit is 64 MiB plus 100 times the compressed size of a batch";
const DELETION: &str = "deleted segments are removed at once; reads in progress keep their open file";
const FLUSHING: &str = "quorate.durability and a topic's flush.messages control fsync";
const LZ4: &str = "the LZ4 encoder has one level";
const PREALLOCATION: &str = "segments are not preallocated";
const SHARE: &str = "share groups are not supported yet";
const TIERS: &str = "tiered storage is not supported yet";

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
    topic("compression.lz4.level", Int(1, 17), Some("9"), "compression.lz4.level", LZ4),
    key("errors.deadletterqueue.group.enable", Boolean, Some("false"), ConfigScope::TopicOnly, SHARE),
    topic("file.delete.delay.ms", FROM_0, Some("60000"), "log.segment.delete.delay.ms", DELETION),
    key(
        "internal.segment.bytes",
        ANY_INT,
        None,
        ConfigScope::TopicOnly,
        "segment.bytes sets the size of segments",
    ),
    topic("local.retention.bytes", Long(-2, i64::MAX), Some("-2"), "log.local.retention.bytes", TIERS),
    topic("local.retention.ms", Long(-2, i64::MAX), Some("-2"), "log.local.retention.ms", TIERS),
    topic(
        "max.decompressed.message.bytes",
        Int(1, 2_147_483_639),
        Some("2147483639"),
        "max.decompressed.message.bytes",
        DECOMPRESSION,
    ),
    topic("preallocate", Boolean, Some("false"), "log.preallocate", PREALLOCATION),
    topic("remote.copy.lag.bytes", Long(-1, i64::MAX), Some("-1"), "log.remote.copy.lag.bytes", TIERS),
    topic("remote.copy.lag.ms", Long(-1, i64::MAX), Some("0"), "log.remote.copy.lag.ms", TIERS),
    key("remote.log.copy.disable", Boolean, Some("false"), ConfigScope::TopicOnly, TIERS),
    key("remote.log.delete.on.disable", Boolean, Some("false"), ConfigScope::TopicOnly, TIERS),
    key("remote.storage.enable", Boolean, Some("false"), ConfigScope::TopicOnly, TIERS),
];

const FROM_0: Kind = Long(0, i64::MAX);

const fn key(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    scope: ConfigScope,
    reason: &'static str,
) -> Key {
    Key { name, kind, default, scope, doc: reason }
}

/// Returns a topic key whose default is the broker key `broker`.
const fn topic(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    broker: &'static str,
    reason: &'static str,
) -> Key {
    key(name, kind, default, ConfigScope::Topic { broker }, reason)
}

/// Returns a group key whose default is the broker key `broker`.
const fn group(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    broker: &'static str,
    reason: &'static str,
) -> Key {
    key(name, kind, default, ConfigScope::Group { broker }, reason)
}
