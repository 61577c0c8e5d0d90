//! Configs of tiered storage and quotas, and of the log cleaner's buffers.

use super::{
    super::{
        ConfigScope::{ClusterWide, ReadOnly},
        Key,
        Kind::{Boolean, Class, Double, Int, Long, Text},
    },
    MAX, TIERS, UNLIMITED, key,
};

const BUFFERS: &str = "the log cleaner's buffers hold 1 MiB or one batch";
const QUOTAS: &str = "quotas are set by user, client id and address";
const WINDOWS: &str = "replication quotas permit a burst of one second";

pub(super) const KEYS: &[Key] = &[
    key("alter.log.dirs.replication.quota.window.num", Int(1, MAX), Some("11"), ReadOnly, WINDOWS),
    key("alter.log.dirs.replication.quota.window.size.seconds", Int(1, MAX), Some("1"), ReadOnly, WINDOWS),
    key("client.quota.callback.class", Class, None, ReadOnly, QUOTAS),
    key("follower.fetch.last.tiered.offset.enable", Boolean, Some("false"), ClusterWide, TIERS),
    key("log.cleaner.io.buffer.size", Int(0, MAX), Some("524288"), ClusterWide, BUFFERS),
    key("log.local.retention.bytes", Long(-2, i64::MAX), Some("-2"), ClusterWide, TIERS),
    key("log.local.retention.ms", Long(-2, i64::MAX), Some("-2"), ClusterWide, TIERS),
    key("log.remote.copy.lag.bytes", Long(-1, i64::MAX), Some("-1"), ClusterWide, TIERS),
    key("log.remote.copy.lag.ms", Long(-1, i64::MAX), Some("0"), ClusterWide, TIERS),
    key("remote.fetch.max.wait.ms", Int(1, MAX), Some("500"), ClusterWide, TIERS),
    key("remote.list.offsets.request.timeout.ms", Long(1, i64::MAX), Some("30000"), ClusterWide, TIERS),
    key(
        "remote.log.index.file.cache.total.size.bytes",
        Long(1, i64::MAX),
        Some("1073741824"),
        ClusterWide,
        TIERS,
    ),
    key("remote.log.index.file.cache.ttl.ms", Long(-1, i64::MAX), Some("900000"), ReadOnly, TIERS),
    key("remote.log.manager.copier.thread.pool.size", Int(1, MAX), Some("10"), ClusterWide, TIERS),
    key("remote.log.manager.copy.max.bytes.per.second", Long(1, i64::MAX), UNLIMITED, ClusterWide, TIERS),
    key("remote.log.manager.copy.quota.window.num", Int(1, MAX), Some("11"), ReadOnly, TIERS),
    key("remote.log.manager.copy.quota.window.size.seconds", Int(1, MAX), Some("1"), ReadOnly, TIERS),
    key("remote.log.manager.expiration.thread.pool.size", Int(1, MAX), Some("10"), ClusterWide, TIERS),
    key("remote.log.manager.fetch.max.bytes.per.second", Long(1, i64::MAX), UNLIMITED, ClusterWide, TIERS),
    key("remote.log.manager.fetch.quota.window.num", Int(1, MAX), Some("11"), ReadOnly, TIERS),
    key("remote.log.manager.fetch.quota.window.size.seconds", Int(1, MAX), Some("1"), ReadOnly, TIERS),
    key("remote.log.manager.follower.thread.pool.size", Int(1, MAX), Some("2"), ClusterWide, TIERS),
    key("remote.log.manager.task.interval.ms", Long(1, i64::MAX), Some("30000"), ReadOnly, TIERS),
    key("remote.log.manager.task.retry.backoff.max.ms", Long(1, i64::MAX), Some("30000"), ReadOnly, TIERS),
    key("remote.log.manager.task.retry.backoff.ms", Long(1, i64::MAX), Some("500"), ReadOnly, TIERS),
    key("remote.log.manager.task.retry.jitter", Double(0.0, 0.5), Some("0.2"), ReadOnly, TIERS),
    key("remote.log.manager.thread.pool.size", Int(1, MAX), Some("2"), ReadOnly, TIERS),
    key("remote.log.metadata.custom.metadata.max.bytes", Int(0, MAX), Some("128"), ReadOnly, TIERS),
    key(
        "remote.log.metadata.manager.class.name",
        Text,
        Some("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"),
        ReadOnly,
        TIERS,
    ),
    key("remote.log.metadata.manager.class.path", Text, None, ReadOnly, TIERS),
    key("remote.log.metadata.manager.impl.prefix", Text, Some("rlmm.config."), ReadOnly, TIERS),
    key("remote.log.metadata.manager.listener.name", Text, None, ReadOnly, TIERS),
    key("remote.log.reader.max.pending.tasks", Int(1, MAX), Some("100"), ReadOnly, TIERS),
    key("remote.log.reader.threads", Int(1, MAX), Some("10"), ClusterWide, TIERS),
    key("remote.log.storage.manager.class.name", Text, None, ReadOnly, TIERS),
    key("remote.log.storage.manager.class.path", Text, None, ReadOnly, TIERS),
    key("remote.log.storage.manager.impl.prefix", Text, Some("rsm.config."), ReadOnly, TIERS),
    key("remote.log.storage.system.enable", Boolean, Some("false"), ReadOnly, TIERS),
    key("replication.quota.window.num", Int(1, MAX), Some("11"), ReadOnly, WINDOWS),
    key("replication.quota.window.size.seconds", Int(1, MAX), Some("1"), ReadOnly, WINDOWS),
];
