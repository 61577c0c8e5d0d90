//! Broker configs of tiered storage. Those of the object store itself are in [`store`](super::store).

use std::time::Duration;

use super::{
    ConfigScope::{ClusterOnly, ClusterWide, ReadOnly},
    Kind::{Boolean, Int, List, Long, Text},
    MAX, key,
};

const UNLIMITED: Option<&str> = Some("9223372036854775807");

keys! {
    table TIERED_KEYS;

    /// Starts an empty replica of a tiered topic at the first offset that is not uploaded. With false, it copies the leader's
    /// whole local log. Kafka's default is false.
    FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE: bool =
        key("follower.fetch.last.tiered.offset.enable", Boolean, Some("true"), ClusterWide);

    /// Default of the topic config local.retention.bytes: size of a tiered partition's local log above which uploaded segments
    /// are deleted from the disk; -2 is retention.bytes.
    LOG_LOCAL_RETENTION_BYTES: i64 = key("log.local.retention.bytes", Long(-2, i64::MAX), Some("-2"), ClusterWide);

    /// Default of the topic config local.retention.ms: age after which uploaded segments are deleted from the disk, in
    /// milliseconds; -2 is retention.ms.
    LOG_LOCAL_RETENTION_MS: i64 = key("log.local.retention.ms", Long(-2, i64::MAX), Some("-2"), ClusterWide);

    /// Default of the topic config remote.copy.lag.bytes: size of the later local records at which a closed segment is
    /// uploaded; -1 is the local retention.
    LOG_REMOTE_COPY_LAG_BYTES: i64 = key("log.remote.copy.lag.bytes", Long(-1, i64::MAX), Some("-1"), ClusterWide);

    /// Default of the topic config remote.copy.lag.ms: age at which a closed segment is uploaded, in milliseconds; -1 is the
    /// local retention.
    LOG_REMOTE_COPY_LAG_MS: i64 = key("log.remote.copy.lag.ms", Long(-1, i64::MAX), Some("0"), ClusterWide);

    /// Includes password hashes, delegation tokens and the secrets of dynamic configs in the metadata in the bucket. Without them,
    /// a restored cluster has no SCRAM users.
    QUORATE_TIERED_BACKUP_CREDENTIALS: bool = key("quorate.tiered.backup.credentials", Boolean, Some("false"), ReadOnly);

    /// Interval at which changed offsets of groups, and topics with quorate.tiered.backup.enable, are uploaded, in milliseconds.
    QUORATE_TIERED_BACKUP_INTERVAL_MS: Duration =
        key("quorate.tiered.backup.interval.ms", Long(100, MAX), Some("300000"), ClusterWide);

    /// Memory of a broker for records and indexes that it reads from the bucket, in bytes.
    QUORATE_TIERED_CACHE_BYTES: u64 =
        key("quorate.tiered.cache.bytes", Long(16 << 20, i64::MAX), Some("268435456"), ReadOnly);

    /// Time for which expired segments stay in the bucket, so that reads in progress complete, in milliseconds. It also applies
    /// when a topic stops being tiered.
    QUORATE_TIERED_DELETE_DELAY_MS: Duration =
        key("quorate.tiered.delete.delay.ms", Long(0, i64::MAX), Some("300000"), ClusterWide);

    /// Makes the cluster read its bucket, and never write to it. 'quorate consensus restore --from-bucket --drill' sets it.
    QUORATE_TIERED_DRILL: bool = key("quorate.tiered.drill", Boolean, Some("false"), ClusterOnly);

    /// The group coordinators that have imported their offsets in a drill. They set it themselves.
    QUORATE_TIERED_DRILL_IMPORTS: String = key("quorate.tiered.drill.imports", List(&[]), Some(""), ClusterOnly);

    /// Takes a cluster for a copy if all its brokers start at new advertised addresses. It then writes to the bucket only after
    /// quorate.tiered.take.over. Set it to false if the addresses change at each start.
    QUORATE_TIERED_OWNER_ADDRESS_CHECK_ENABLE: bool =
        key("quorate.tiered.owner.address.check.enable", Boolean, Some("true"), ClusterWide);

    /// Time within which the cluster that owns the bucket answers another one, in milliseconds. A restore waits that long, and so do
    /// the uploads after all nodes have restarted. Each node reads the bucket four times in this time.
    QUORATE_TIERED_OWNER_TIMEOUT_MS: Duration =
        key("quorate.tiered.owner.timeout.ms", Long(100, 600_000), Some("8000"), ClusterWide);

    /// Age of its first record at which a segment of a tiered topic is rolled, and so uploaded, in milliseconds. It limits the
    /// records that a restore loses.
    QUORATE_TIERED_SEGMENT_MS: Duration =
        key("quorate.tiered.segment.ms", Long(1, i64::MAX), Some("3600000"), ClusterWide);

    /// Interval at which a leader lists its partition's objects, and deletes those that failed uploads have left, in milliseconds.
    QUORATE_TIERED_SWEEP_INTERVAL_MS: Duration =
        key("quorate.tiered.sweep.interval.ms", Long(100, i64::MAX), Some("86400000"), ClusterWide);

    /// Takes the bucket from a stopped copy of this cluster, or keeps it at new addresses. The value is the token in the warning.
    QUORATE_TIERED_TAKE_OVER: String = key("quorate.tiered.take.over", Text, Some(""), ClusterOnly);

    /// Time for which a deleted topic stays in the bucket, and can be restored, in milliseconds.
    QUORATE_TIERED_TOPIC_DELETE_DELAY_MS: Duration =
        key("quorate.tiered.topic.delete.delay.ms", Long(0, i64::MAX), Some("86400000"), ClusterWide);

    /// Place of tiered storage: s3://BUCKET/PREFIX, or file:///PATH for a directory that all nodes share. Set it on every node,
    /// also on controllers.
    QUORATE_TIERED_URL: Option<String> = key("quorate.tiered.url", Text, None, ReadOnly);

    /// Maximum time for which a fetch waits for records from the bucket, in milliseconds.
    REMOTE_FETCH_MAX_WAIT_MS: Duration = key("remote.fetch.max.wait.ms", Int(1, MAX), Some("500"), ClusterWide);

    /// Maximum time of a search by timestamp in the bucket if the request has no timeout, in milliseconds.
    REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS: Duration =
        key("remote.list.offsets.request.timeout.ms", Long(1, i64::MAX), Some("30000"), ClusterWide);

    /// Maximum rate of a broker's uploads, in bytes a second.
    REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND: u64 =
        key("remote.log.manager.copy.max.bytes.per.second", Long(1, i64::MAX), UNLIMITED, ClusterWide);

    /// Maximum rate of a broker's reads from the bucket, in bytes a second.
    REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND: u64 =
        key("remote.log.manager.fetch.max.bytes.per.second", Long(1, i64::MAX), UNLIMITED, ClusterWide);

    /// Whether the node has tiered storage. quorate.tiered.url turns it on, and true requires that key.
    REMOTE_LOG_STORAGE_SYSTEM_ENABLE: bool = key("remote.log.storage.system.enable", Boolean, Some("false"), ReadOnly);
}
