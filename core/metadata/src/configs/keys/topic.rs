//! Configs of topics.

use super::{
    ConfigScope::{Topic, TopicOnly},
    Kind::{Boolean, Long, Replicas},
    key, topic_override,
};

keys! {
    table TOPIC_KEYS;

    /// Handling of old segments: 'delete' deletes them by age and size, 'compact' removes records whose key has a newer
    /// one. A topic can have both.
    CLEANUP_POLICY: String = topic_override("cleanup.policy", super::LOG_CLEANUP_POLICY);

    /// Compression level if the broker compresses with gzip; -1 is the default of the codec.
    COMPRESSION_GZIP_LEVEL: i32 = topic_override("compression.gzip.level", super::COMPRESSION_GZIP_LEVEL);

    /// Codec of stored batches; 'producer' keeps the codec of the producer.
    COMPRESSION_TYPE: String = topic_override("compression.type", super::COMPRESSION_TYPE);

    /// Compression level if the broker compresses with zstd.
    COMPRESSION_ZSTD_LEVEL: i32 = topic_override("compression.zstd.level", super::COMPRESSION_ZSTD_LEVEL);

    /// Time for which a tombstone is kept after its first cleaning, in milliseconds, so that readers see the deletion.
    DELETE_RETENTION_MS: i64 = topic_override("delete.retention.ms", super::LOG_CLEANER_DELETE_RETENTION_MS);

    /// Whether share groups may write their dead letters to the topic.
    ERRORS_DEADLETTERQUEUE_GROUP_ENABLE: bool =
        key("errors.deadletterqueue.group.enable", Boolean, Some("false"), TopicOnly);

    /// Time for which the files of a deleted segment stay, in milliseconds. On a disk that is short of space they go at once.
    FILE_DELETE_DELAY_MS: u64 = topic_override("file.delete.delay.ms", super::LOG_SEGMENT_DELETE_DELAY_MS);

    /// Durability: 9223372036854775807 acknowledges from the page cache of the in-sync replicas (replicated), anything
    /// smaller after their fdatasync (synced). Unset, the topic follows quorate.durability.
    FLUSH_MESSAGES: Option<i64> = key("flush.messages", Long(1, i64::MAX), None, TopicOnly);

    /// Maximum time before the fdatasync of a record, in milliseconds. A synced topic starts it at once, which
    /// satisfies any value; a replicated topic accepts only the default.
    FLUSH_MS: i64 = key(
        "flush.ms",
        Long(0, i64::MAX),
        Some("9223372036854775807"),
        Topic { broker: "log.flush.interval.ms" },
    );

    /// Replicas that follower.replication.throttled.rate limits, as partition:broker, or * for all.
    FOLLOWER_REPLICATION_THROTTLED_REPLICAS: String =
        key("follower.replication.throttled.replicas", Replicas, Some(""), TopicOnly);

    /// Number of bytes between two entries of the offset index.
    INDEX_INTERVAL_BYTES: u32 = topic_override("index.interval.bytes", super::LOG_INDEX_INTERVAL_BYTES);

    /// Replicas that leader.replication.throttled.rate limits, as partition:broker, or * for all.
    LEADER_REPLICATION_THROTTLED_REPLICAS: String =
        key("leader.replication.throttled.replicas", Replicas, Some(""), TopicOnly);

    /// Size of a tiered partition's local log above which uploaded segments are deleted from the disk; -2 is retention.bytes.
    LOCAL_RETENTION_BYTES: i64 = topic_override("local.retention.bytes", super::LOG_LOCAL_RETENTION_BYTES);

    /// Age after which uploaded segments are deleted from the disk, in milliseconds; -2 is retention.ms.
    LOCAL_RETENTION_MS: i64 = topic_override("local.retention.ms", super::LOG_LOCAL_RETENTION_MS);

    /// Age of a record above which its log is cleaned whatever its dirty ratio is, in milliseconds.
    MAX_COMPACTION_LAG_MS: i64 =
        topic_override("max.compaction.lag.ms", super::LOG_CLEANER_MAX_COMPACTION_LAG_MS);

    /// Maximum size of a batch, in bytes.
    MAX_MESSAGE_BYTES: usize = topic_override("max.message.bytes", super::MESSAGE_MAX_BYTES);

    /// Maximum time by which a record's timestamp may be ahead of the broker's clock, in milliseconds.
    MESSAGE_TIMESTAMP_AFTER_MAX_MS: i64 =
        topic_override("message.timestamp.after.max.ms", super::LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS);

    /// Maximum time by which a record's timestamp may be behind the broker's clock, in milliseconds.
    MESSAGE_TIMESTAMP_BEFORE_MAX_MS: i64 =
        topic_override("message.timestamp.before.max.ms", super::LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS);

    /// Clock of record timestamps: CreateTime is the producer's, LogAppendTime the broker's.
    MESSAGE_TIMESTAMP_TYPE: String =
        topic_override("message.timestamp.type", super::LOG_MESSAGE_TIMESTAMP_TYPE);

    /// Share of a log that is not cleaned yet above which the log cleaner cleans it.
    MIN_CLEANABLE_DIRTY_RATIO: f64 =
        topic_override("min.cleanable.dirty.ratio", super::LOG_CLEANER_MIN_CLEANABLE_RATIO);

    /// Minimum age of a record before the log cleaner may remove it, in milliseconds.
    MIN_COMPACTION_LAG_MS: i64 =
        topic_override("min.compaction.lag.ms", super::LOG_CLEANER_MIN_COMPACTION_LAG_MS);

    /// Minimum size of the ISR for writes with acks=all.
    MIN_INSYNC_REPLICAS: usize = topic_override("min.insync.replicas", super::MIN_INSYNC_REPLICAS);

    /// Keeps a copy of a compacted topic in the bucket, from which a restore brings it back. A partition may have 64 MiB.
    QUORATE_TIERED_BACKUP_ENABLE: bool = key("quorate.tiered.backup.enable", Boolean, Some("false"), TopicOnly);

    /// Size of the later local records at which a closed segment is uploaded, unless remote.copy.lag.ms comes first; -1 is the
    /// local retention.
    REMOTE_COPY_LAG_BYTES: i64 = topic_override("remote.copy.lag.bytes", super::LOG_REMOTE_COPY_LAG_BYTES);

    /// Age at which a closed segment is uploaded, in milliseconds; -1 is the local retention.
    REMOTE_COPY_LAG_MS: i64 = topic_override("remote.copy.lag.ms", super::LOG_REMOTE_COPY_LAG_MS);

    /// Stops the uploads of a tiered topic. Its records in the bucket stay readable until they expire.
    REMOTE_LOG_COPY_DISABLE: bool = key("remote.log.copy.disable", Boolean, Some("false"), TopicOnly);

    /// Permits remote.storage.enable=false on a tiered topic, which deletes its records from the bucket.
    REMOTE_LOG_DELETE_ON_DISABLE: bool = key("remote.log.delete.on.disable", Boolean, Some("false"), TopicOnly);

    /// Uploads closed segments to the bucket of quorate.tiered.url. retention.ms and retention.bytes then cover both tiers.
    REMOTE_STORAGE_ENABLE: bool = key("remote.storage.enable", Boolean, Some("false"), TopicOnly);

    /// Size of a partition above which old segments are deleted, in bytes; a negative value disables it.
    RETENTION_BYTES: i64 = topic_override("retention.bytes", super::LOG_RETENTION_BYTES);

    /// Age after which segments are deleted, in milliseconds; -1 disables it.
    RETENTION_MS: i64 = key(
        "retention.ms",
        Long(-1, i64::MAX),
        Some("604800000"),
        Topic { broker: super::LOG_RETENTION_MS.key.name },
    );

    /// Maximum size of a segment, in bytes.
    SEGMENT_BYTES: u32 = topic_override("segment.bytes", super::LOG_SEGMENT_BYTES);

    /// Maximum size of a segment's index, in bytes.
    SEGMENT_INDEX_BYTES: u32 = topic_override("segment.index.bytes", super::LOG_INDEX_SIZE_MAX_BYTES);

    /// Maximum random time by which a segment is rolled earlier than segment.ms, in milliseconds.
    SEGMENT_JITTER_MS: i64 = key(
        "segment.jitter.ms",
        Long(0, i64::MAX),
        Some("0"),
        Topic { broker: super::LOG_ROLL_JITTER_MS.key.name },
    );

    /// Time after which a segment is rolled though it is not full, in milliseconds.
    SEGMENT_MS: i64 = key(
        "segment.ms",
        Long(1, i64::MAX),
        Some("604800000"),
        Topic { broker: super::LOG_ROLL_MS.key.name },
    );

    /// Elects a replica that may lack acknowledged records if no other can lead.
    UNCLEAN_LEADER_ELECTION_ENABLE: bool =
        topic_override("unclean.leader.election.enable", super::UNCLEAN_LEADER_ELECTION_ENABLE);
}
