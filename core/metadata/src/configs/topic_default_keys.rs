//! Broker configs that are the defaults of topic configs.

use super::{ConfigScope, Key, Kind};

/// Sorted by name.
pub(super) const TOPIC_DEFAULT_KEYS: &[Key] = &[
    Key {
        name: "compression.gzip.level",
        kind: Kind::IntOrUnset(1, 9),
        default: Some("-1"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config compression.gzip.level: compression level if the broker compresses with \
        gzip; -1 is the default of the codec.",
    },
    Key {
        name: "compression.type",
        kind: Kind::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        default: Some("producer"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config compression.type: codec of stored batches; 'producer' keeps the codec of \
        the producer.",
    },
    Key {
        name: "compression.zstd.level",
        kind: Kind::Int(-131072, 22),
        default: Some("3"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config compression.zstd.level: compression level if the broker compresses with \
        zstd.",
    },
    Key {
        name: "log.cleaner.delete.retention.ms",
        kind: Kind::Long(0, i64::MAX),
        default: Some("86400000"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config delete.retention.ms: time for which a tombstone is kept after its first \
        cleaning, in milliseconds, so that readers see the deletion.",
    },
    Key {
        name: "log.cleaner.max.compaction.lag.ms",
        kind: Kind::Long(1, i64::MAX),
        default: Some("9223372036854775807"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config max.compaction.lag.ms: age of a record above which its log is cleaned \
        whatever its dirty ratio is, in milliseconds.",
    },
    Key {
        name: "log.cleaner.min.cleanable.ratio",
        kind: Kind::Double(0.0, 1.0),
        default: Some("0.5"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config min.cleanable.dirty.ratio: share of a log that is not cleaned yet above \
        which the log cleaner cleans it.",
    },
    Key {
        name: "log.cleaner.min.compaction.lag.ms",
        kind: Kind::Long(0, i64::MAX),
        default: Some("0"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config min.compaction.lag.ms: minimum age of a record before the log cleaner may \
        remove it, in milliseconds.",
    },
    Key {
        name: "log.cleanup.policy",
        kind: Kind::List(&["compact", "delete"]),
        default: Some("delete"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config cleanup.policy: handling of old segments: 'delete' deletes them by \
        age and size, 'compact' removes records whose key has a newer one.",
    },
    Key {
        name: "log.index.interval.bytes",
        kind: Kind::Int(0, i32::MAX as i64),
        default: Some("4096"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config index.interval.bytes: number of bytes between two entries of the offset \
        index.",
    },
    Key {
        name: "log.index.size.max.bytes",
        kind: Kind::Int(4, i32::MAX as i64),
        default: Some("10485760"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config segment.index.bytes: maximum size of a segment's index, in bytes.",
    },
    Key {
        name: "log.message.timestamp.after.max.ms",
        kind: Kind::Long(0, i64::MAX),
        default: Some("3600000"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config message.timestamp.after.max.ms: maximum time by which a record's timestamp \
        may be ahead of the broker's clock, in milliseconds.",
    },
    Key {
        name: "log.message.timestamp.before.max.ms",
        kind: Kind::Long(0, i64::MAX),
        default: Some("9223372036854775807"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config message.timestamp.before.max.ms: maximum time by which a record's \
        timestamp may be behind the broker's clock, in milliseconds.",
    },
    Key {
        name: "log.message.timestamp.type",
        kind: Kind::OneOf(&["CreateTime", "LogAppendTime"]),
        default: Some("CreateTime"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config message.timestamp.type: clock of record timestamps: CreateTime is the \
        producer's, LogAppendTime the broker's.",
    },
    Key {
        name: "log.retention.bytes",
        kind: Kind::Long(i64::MIN, i64::MAX),
        default: Some("-1"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config retention.bytes: size of a partition above which old segments are deleted, \
        in bytes; a negative value disables it.",
    },
    Key {
        name: "log.retention.ms",
        kind: Kind::LongOrUnset(1, i64::MAX),
        default: None,
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config retention.ms: age after which segments are deleted, in milliseconds; -1 \
        disables it.",
    },
    Key {
        name: "log.roll.jitter.ms",
        kind: Kind::Long(0, i64::MAX),
        default: None,
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config segment.jitter.ms: maximum random time by which a segment is rolled \
        earlier than segment.ms, in milliseconds.",
    },
    Key {
        name: "log.roll.ms",
        kind: Kind::Long(1, i64::MAX),
        default: None,
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config segment.ms: time after which a segment is rolled though it is not full, in \
        milliseconds.",
    },
    Key {
        name: "log.segment.bytes",
        kind: Kind::Int(1048576, i32::MAX as i64),
        default: Some("1073741824"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config segment.bytes: maximum size of a segment, in bytes.",
    },
    Key {
        name: "message.max.bytes",
        kind: Kind::Int(0, i32::MAX as i64),
        default: Some("1048588"),
        scope: ConfigScope::ClusterWide,
        doc: "Default of the topic config max.message.bytes: maximum size of a batch, in bytes.",
    },
    Key {
        name: "min.insync.replicas",
        kind: Kind::Int(1, i32::MAX as i64),
        default: Some("1"),
        scope: ConfigScope::ClusterOnly,
        doc: "Default of the topic config min.insync.replicas: minimum size of the ISR for writes with acks=all.",
    },
    Key {
        name: "unclean.leader.election.enable",
        kind: Kind::Boolean,
        default: Some("false"),
        scope: ConfigScope::ClusterOnly,
        doc: "Default of the topic config unclean.leader.election.enable: elects a replica that may lack \
        acknowledged records if no other can lead.",
    },
];
