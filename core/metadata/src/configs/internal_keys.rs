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
    keys::GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS.key.name,
    "group.share.persister.class.name",
    keys::GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG.key.name,
    "group.streams.assignor.offload.enable",
    keys::GROUP_STREAMS_MAX_WARMUP_REPLICAS.key.name,
    keys::GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS.key.name,
    keys::GROUP_STREAMS_NUM_WARMUP_REPLICAS.key.name,
    keys::GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS.key.name,
    keys::LEADER_REPLICATION_THROTTLED_RATE.key.name,
    "producer.id.expiration.check.interval.ms",
    keys::QUORATE_TIERED_DRILL_IMPORTS.key.name,
    "remote.log.index.file.cache.ttl.ms",
    "remote.log.manager.task.retry.backoff.max.ms",
    "remote.log.manager.task.retry.backoff.ms",
    "remote.log.manager.task.retry.jitter",
    keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.key.name,
    "server.max.startup.time.ms",
    keys::SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS.key.name,
    keys::SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS.key.name,
    "unclean.leader.election.interval.ms",
    "unstable.api.versions.enable",
    "unstable.feature.versions.enable",
];

const GROUP_KEYS: &[&str] = &[
    "consumer.assignor.offload.enable",
    "share.assignor.offload.enable",
    keys::group::STREAMS_ACCEPTABLE_RECOVERY_LAG.key.name,
    "streams.assignor.offload.enable",
    keys::group::STREAMS_NUM_WARMUP_REPLICAS.key.name,
    keys::group::STREAMS_TASK_OFFSET_INTERVAL_MS.key.name,
];

/// Returns whether DescribeConfigs contains a key only if a value is set.
#[must_use]
pub fn is_internal_key(key: &Key) -> bool {
    let is_of_topics =
        key.name.starts_with("internal.") || key.name == keys::topic::QUORATE_TIERED_BACKUP_ENABLE.name;
    is_of_topics || BROKER_KEYS.contains(&key.name) || GROUP_KEYS.contains(&key.name)
}
