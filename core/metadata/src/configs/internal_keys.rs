//! The keys that Kafka describes only if they are set. Tools rely on it: Cruise Control waits until a deleted throttle is absent.

use super::{Key, keys};

const BROKER_KEYS: &[&str] = &[
    "controller.performance.always.log.threshold.ms",
    "controller.performance.sample.period.ms",
    keys::FOLLOWER_REPLICATION_THROTTLED_RATE.key.name,
    "group.consumer.assignor.offload.enable",
    "group.consumer.regex.refresh.interval.ms",
    "group.share.assignor.offload.enable",
    "group.share.dlq.manager.class.name",
    "group.share.initialize.retry.interval.ms",
    "group.share.persister.class.name",
    "group.streams.acceptable.recovery.lag",
    "group.streams.assignor.offload.enable",
    "group.streams.max.warmup.replicas",
    "group.streams.min.task.offset.interval.ms",
    "group.streams.num.warmup.replicas",
    "group.streams.task.offset.interval.ms",
    keys::LEADER_REPLICATION_THROTTLED_RATE.key.name,
    "producer.id.expiration.check.interval.ms",
    "remote.log.index.file.cache.ttl.ms",
    "remote.log.manager.task.retry.backoff.max.ms",
    "remote.log.manager.task.retry.backoff.ms",
    "remote.log.manager.task.retry.jitter",
    keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.key.name,
    "server.max.startup.time.ms",
    "share.coordinator.cold.partition.snapshot.interval.ms",
    "share.coordinator.state.topic.prune.interval.ms",
    "unclean.leader.election.interval.ms",
    "unstable.api.versions.enable",
    "unstable.feature.versions.enable",
];

const GROUP_KEYS: &[&str] = &[
    "consumer.assignor.offload.enable",
    "share.assignor.offload.enable",
    "streams.acceptable.recovery.lag",
    "streams.assignor.offload.enable",
    "streams.num.warmup.replicas",
    "streams.task.offset.interval.ms",
];

/// Returns whether DescribeConfigs contains a key only if a value is set.
#[must_use]
pub fn is_internal_key(key: &Key) -> bool {
    key.name.starts_with("internal.") || BROKER_KEYS.contains(&key.name) || GROUP_KEYS.contains(&key.name)
}
