//! Broker configs that are the defaults of topic configs.

use super::{
    ConfigScope::{ClusterOnly, ClusterWide},
    Kind::{Boolean, Double, Int, IntOrUnset, List, Long, LongOrUnset, OneOf},
    MAX, key,
};

keys! {
    table TOPIC_DEFAULT_KEYS;

    /// Default of the topic config compression.gzip.level: compression level if the broker compresses with gzip; -1 is
    /// the default of the codec.
    COMPRESSION_GZIP_LEVEL: i32 = key("compression.gzip.level", IntOrUnset(1, 9), Some("-1"), ClusterWide);

    /// Default of the topic config compression.type: codec of stored batches; 'producer' keeps the codec of the
    /// producer.
    COMPRESSION_TYPE: String = key(
        "compression.type",
        OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        Some("producer"),
        ClusterWide,
    );

    /// Default of the topic config compression.zstd.level: compression level if the broker compresses with zstd.
    COMPRESSION_ZSTD_LEVEL: i32 = key("compression.zstd.level", Int(-131072, 22), Some("3"), ClusterWide);

    /// Default of the topic config delete.retention.ms: time for which a tombstone is kept after its first cleaning, in
    /// milliseconds, so that readers see the deletion.
    LOG_CLEANER_DELETE_RETENTION_MS: i64 =
        key("log.cleaner.delete.retention.ms", Long(0, i64::MAX), Some("86400000"), ClusterWide);

    /// Default of the topic config max.compaction.lag.ms: age of a record above which its log is cleaned whatever its
    /// dirty ratio is, in milliseconds.
    LOG_CLEANER_MAX_COMPACTION_LAG_MS: i64 =
        key("log.cleaner.max.compaction.lag.ms", Long(1, i64::MAX), Some("9223372036854775807"), ClusterWide);

    /// Default of the topic config min.cleanable.dirty.ratio: share of a log that is not cleaned yet above which the
    /// log cleaner cleans it.
    LOG_CLEANER_MIN_CLEANABLE_RATIO: f64 =
        key("log.cleaner.min.cleanable.ratio", Double(0.0, 1.0), Some("0.5"), ClusterWide);

    /// Default of the topic config min.compaction.lag.ms: minimum age of a record before the log cleaner may remove it,
    /// in milliseconds.
    LOG_CLEANER_MIN_COMPACTION_LAG_MS: i64 =
        key("log.cleaner.min.compaction.lag.ms", Long(0, i64::MAX), Some("0"), ClusterWide);

    /// Default of the topic config cleanup.policy: handling of old segments: 'delete' deletes them by age and size,
    /// 'compact' removes records whose key has a newer one.
    LOG_CLEANUP_POLICY: String =
        key("log.cleanup.policy", List(&["compact", "delete"]), Some("delete"), ClusterWide);

    /// Default of the topic config index.interval.bytes: number of bytes between two entries of the offset index.
    LOG_INDEX_INTERVAL_BYTES: u32 = key("log.index.interval.bytes", Int(0, MAX), Some("4096"), ClusterWide);

    /// Default of the topic config segment.index.bytes: maximum size of a segment's index, in bytes.
    LOG_INDEX_SIZE_MAX_BYTES: u32 =
        key("log.index.size.max.bytes", Int(4, MAX), Some("10485760"), ClusterWide);

    /// Default of the topic config message.timestamp.after.max.ms: maximum time by which a record's timestamp may be
    /// ahead of the broker's clock, in milliseconds.
    LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS: i64 =
        key("log.message.timestamp.after.max.ms", Long(0, i64::MAX), Some("3600000"), ClusterWide);

    /// Default of the topic config message.timestamp.before.max.ms: maximum time by which a record's timestamp may be
    /// behind the broker's clock, in milliseconds.
    LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS: i64 = key(
        "log.message.timestamp.before.max.ms",
        Long(0, i64::MAX),
        Some("9223372036854775807"),
        ClusterWide,
    );

    /// Default of the topic config message.timestamp.type: clock of record timestamps: CreateTime is the producer's,
    /// LogAppendTime the broker's.
    LOG_MESSAGE_TIMESTAMP_TYPE: String = key(
        "log.message.timestamp.type",
        OneOf(&["CreateTime", "LogAppendTime"]),
        Some("CreateTime"),
        ClusterWide,
    );

    /// Default of the topic config retention.bytes: size of a partition above which old segments are deleted, in bytes;
    /// a negative value disables it.
    LOG_RETENTION_BYTES: i64 = key("log.retention.bytes", Long(i64::MIN, i64::MAX), Some("-1"), ClusterWide);

    /// Default of the topic config retention.ms: age after which segments are deleted, in milliseconds; -1 disables it.
    LOG_RETENTION_MS: Option<i64> = key("log.retention.ms", LongOrUnset(1, i64::MAX), None, ClusterWide);

    /// Default of the topic config segment.jitter.ms: maximum random time by which a segment is rolled earlier than
    /// segment.ms, in milliseconds.
    LOG_ROLL_JITTER_MS: Option<i64> = key("log.roll.jitter.ms", Long(0, i64::MAX), None, ClusterWide);

    /// Default of the topic config segment.ms: time after which a segment is rolled though it is not full, in
    /// milliseconds.
    LOG_ROLL_MS: Option<i64> = key("log.roll.ms", Long(1, i64::MAX), None, ClusterWide);

    /// Default of the topic config segment.bytes: maximum size of a segment, in bytes.
    LOG_SEGMENT_BYTES: u32 = key("log.segment.bytes", Int(1048576, MAX), Some("1073741824"), ClusterWide);

    /// Default of the topic config file.delete.delay.ms: time for which the files of a deleted segment or partition stay, in
    /// milliseconds. On a disk that is short of space they go at once.
    LOG_SEGMENT_DELETE_DELAY_MS: u64 = key("log.segment.delete.delay.ms", Long(0, i64::MAX), Some("60000"), ClusterWide);

    /// Default of the topic config max.message.bytes: maximum size of a batch, in bytes.
    MESSAGE_MAX_BYTES: usize = key("message.max.bytes", Int(0, MAX), Some("1048588"), ClusterWide);

    /// Default of the topic config min.insync.replicas: minimum size of the ISR for writes with acks=all.
    MIN_INSYNC_REPLICAS: usize = key("min.insync.replicas", Int(1, MAX), Some("1"), ClusterOnly);

    /// Default of the topic config unclean.leader.election.enable: elects a replica that may lack acknowledged records
    /// if no other can lead.
    UNCLEAN_LEADER_ELECTION_ENABLE: bool =
        key("unclean.leader.election.enable", Boolean, Some("false"), ClusterOnly);
}
