//! Configs of quotas, of Kafka's plugins and threads for tiered storage, and of the log cleaner's buffers.

use super::{
    super::{
        ConfigScope::{ClusterWide, ReadOnly},
        Key,
        Kind::{Class, Double, Int, Long, Text},
    },
    MAX, key,
};

const BUFFERS: &str = "the log cleaner's buffers hold 1 MiB or one batch";
const CACHE: &str = "indexes share quorate.tiered.cache.bytes with the records";
const PLUGINS: &str = "the object store is built in, and has the metadata of its segments";
const QUOTAS: &str = "quotas are set by user, client id and address";
const TASKS: &str = "uploads and reads begin when they are due, without thread pools of their own";
const TIERED_WINDOWS: &str = "the rates of uploads and reads have no windows";
const WINDOWS: &str = "replication quotas permit a burst of one second";

pub(super) const KEYS: &[Key] = &[
    key("alter.log.dirs.replication.quota.window.num", Int(1, MAX), Some("11"), ReadOnly, WINDOWS),
    key("alter.log.dirs.replication.quota.window.size.seconds", Int(1, MAX), Some("1"), ReadOnly, WINDOWS),
    key("client.quota.callback.class", Class, None, ReadOnly, QUOTAS),
    key("log.cleaner.io.buffer.size", Int(0, MAX), Some("524288"), ClusterWide, BUFFERS),
    key(
        "remote.log.index.file.cache.total.size.bytes",
        Long(1, i64::MAX),
        Some("1073741824"),
        ClusterWide,
        CACHE,
    ),
    key("remote.log.index.file.cache.ttl.ms", Long(-1, i64::MAX), Some("900000"), ReadOnly, CACHE),
    key("remote.log.manager.copier.thread.pool.size", Int(1, MAX), Some("10"), ClusterWide, TASKS),
    key("remote.log.manager.copy.quota.window.num", Int(1, MAX), Some("11"), ReadOnly, TIERED_WINDOWS),
    key(
        "remote.log.manager.copy.quota.window.size.seconds",
        Int(1, MAX),
        Some("1"),
        ReadOnly,
        TIERED_WINDOWS,
    ),
    key("remote.log.manager.expiration.thread.pool.size", Int(1, MAX), Some("10"), ClusterWide, TASKS),
    key("remote.log.manager.fetch.quota.window.num", Int(1, MAX), Some("11"), ReadOnly, TIERED_WINDOWS),
    key(
        "remote.log.manager.fetch.quota.window.size.seconds",
        Int(1, MAX),
        Some("1"),
        ReadOnly,
        TIERED_WINDOWS,
    ),
    key("remote.log.manager.follower.thread.pool.size", Int(1, MAX), Some("2"), ClusterWide, TASKS),
    key("remote.log.manager.task.interval.ms", Long(1, i64::MAX), Some("30000"), ReadOnly, TASKS),
    key("remote.log.manager.task.retry.backoff.max.ms", Long(1, i64::MAX), Some("30000"), ReadOnly, TASKS),
    key("remote.log.manager.task.retry.backoff.ms", Long(1, i64::MAX), Some("500"), ReadOnly, TASKS),
    key("remote.log.manager.task.retry.jitter", Double(0.0, 0.5), Some("0.2"), ReadOnly, TASKS),
    key("remote.log.manager.thread.pool.size", Int(1, MAX), Some("2"), ReadOnly, TASKS),
    key("remote.log.metadata.custom.metadata.max.bytes", Int(0, MAX), Some("128"), ReadOnly, PLUGINS),
    key(
        "remote.log.metadata.manager.class.name",
        Text,
        Some("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"),
        ReadOnly,
        PLUGINS,
    ),
    key("remote.log.metadata.manager.class.path", Text, None, ReadOnly, PLUGINS),
    key("remote.log.metadata.manager.impl.prefix", Text, Some("rlmm.config."), ReadOnly, PLUGINS),
    key("remote.log.metadata.manager.listener.name", Text, None, ReadOnly, PLUGINS),
    key("remote.log.reader.max.pending.tasks", Int(1, MAX), Some("100"), ReadOnly, TASKS),
    key("remote.log.reader.threads", Int(1, MAX), Some("10"), ClusterWide, TASKS),
    key("remote.log.storage.manager.class.name", Text, None, ReadOnly, PLUGINS),
    key("remote.log.storage.manager.class.path", Text, None, ReadOnly, PLUGINS),
    key("remote.log.storage.manager.impl.prefix", Text, Some("rsm.config."), ReadOnly, PLUGINS),
    key("replication.quota.window.num", Int(1, MAX), Some("11"), ReadOnly, WINDOWS),
    key("replication.quota.window.size.seconds", Int(1, MAX), Some("1"), ReadOnly, WINDOWS),
];
