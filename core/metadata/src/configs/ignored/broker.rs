//! Configs of threads, sockets, metrics and KRaft.

use super::{
    super::{
        ConfigScope::{ClusterWide, ReadOnly},
        Key,
        Kind::{Boolean, Class, Int, List, Long, Text},
    },
    ANY_INT, ANY_LONG, DECOMPRESSION, FLUSHING, JAVA, LZ4, MAX, PREALLOCATION, UNLIMITED, key,
};

const BUFFERS: &str = "the kernel sizes socket buffers";
const CHECKPOINTS: &str = "checkpoints are written when offsets move and at a clean shutdown";
const CONNECTING: &str = "socket.connection.setup.timeout.ms applies to every attempt";
const CONTROLLER_TIMEOUT: &str = "request.timeout.ms limits requests to the controller";
const ELECTIONS: &str = "a leader is elected as soon as a replica may lead";
const INTERNAL: &str = "it is for Kafka's own tests";
const LISTENERS: &str = "all listeners are bound before the broker starts";
const LOG: &str = "the metadata log belongs to the consensus backend, whose keys begin with 'consensus.'";
const METRICS: &str = "metrics are read from /metrics; see quorate.http.listener";
const MOVES: &str = "one thread moves replicas between log directories";
const PARTITION_LIMIT: &str = "DescribeTopicPartitions returns at most 2,000 partitions";
const PRODUCER_CHECK: &str = "producer ids expire with the check of replica lag";
const PURGATORY: &str = "pending requests are not kept in a purgatory";
const QUEUE: &str = "queued.max.request.bytes limits the requests that wait";
const REGISTRATION: &str = "registration is retried without a timeout";
const RETENTION_DELAY: &str = "retention starts with the broker";
const STARTUP: &str = "startup has no timeout; /readyz shows what it waits for";
const THREADS: &str = "network threads do this work; quorate.shards sets their number";

pub(super) const KEYS: &[Key] = &[
    key("alter.config.policy.class.name", Class, None, ReadOnly, JAVA),
    key("background.threads", Int(1, MAX), Some("10"), ClusterWide, THREADS),
    key("compression.lz4.level", Int(1, 17), Some("9"), ClusterWide, LZ4),
    key("controller.performance.always.log.threshold.ms", Long(0, i64::MAX), Some("2000"), ReadOnly, METRICS),
    key("controller.performance.sample.period.ms", Long(100, i64::MAX), Some("60000"), ReadOnly, METRICS),
    key("controller.quorum.append.linger.ms", Int(0, MAX), Some("25"), ReadOnly, LOG),
    key("controller.quorum.election.backoff.max.ms", Int(0, MAX), Some("1000"), ReadOnly, LOG),
    key("controller.quorum.fetch.max.bytes", Int(1, MAX), Some("1048576"), ReadOnly, LOG),
    key("controller.quorum.fetch.snapshot.max.bytes", Int(1, MAX), Some("1048576"), ReadOnly, LOG),
    key("controller.quorum.fetch.timeout.ms", Int(0, MAX), Some("2000"), ReadOnly, LOG),
    key("controller.quorum.request.timeout.ms", Int(0, MAX), Some("2000"), ReadOnly, LOG),
    key("controller.quorum.retry.backoff.ms", Int(0, MAX), Some("20"), ReadOnly, LOG),
    key("controller.socket.timeout.ms", ANY_INT, Some("30000"), ReadOnly, CONTROLLER_TIMEOUT),
    key("create.topic.policy.class.name", Class, None, ReadOnly, JAVA),
    key("delete.records.purgatory.purge.interval.requests", ANY_INT, Some("1"), ReadOnly, PURGATORY),
    key("early.start.listeners", List(&[]), None, ReadOnly, LISTENERS),
    key("fetch.purgatory.purge.interval.requests", ANY_INT, Some("1000"), ReadOnly, PURGATORY),
    key("initial.broker.registration.timeout.ms", ANY_INT, Some("60000"), ReadOnly, REGISTRATION),
    key("internal.metadata.delete.delay.millis", ANY_LONG, Some("60000"), ReadOnly, INTERNAL),
    key("internal.metadata.log.segment.bytes", ANY_INT, None, ReadOnly, INTERNAL),
    key("internal.metadata.max.batch.size.in.bytes", ANY_INT, Some("8388608"), ReadOnly, INTERNAL),
    key("kafka.metrics.polling.interval.secs", Int(1, MAX), Some("10"), ReadOnly, METRICS),
    key("kafka.metrics.reporters", List(&[]), Some(""), ReadOnly, METRICS),
    key("log.flush.interval.messages", Long(1, i64::MAX), UNLIMITED, ClusterWide, FLUSHING),
    key("log.flush.interval.ms", Long(0, i64::MAX), None, ClusterWide, FLUSHING),
    key("log.flush.offset.checkpoint.interval.ms", Int(0, MAX), Some("60000"), ReadOnly, CHECKPOINTS),
    key("log.flush.scheduler.interval.ms", ANY_LONG, UNLIMITED, ReadOnly, FLUSHING),
    key("log.flush.start.offset.checkpoint.interval.ms", Int(0, MAX), Some("60000"), ReadOnly, CHECKPOINTS),
    key("log.initial.task.delay.ms", Long(0, i64::MAX), Some("30000"), ReadOnly, RETENTION_DELAY),
    key("log.preallocate", Boolean, Some("false"), ClusterWide, PREALLOCATION),
    key(
        "max.decompressed.message.bytes",
        Int(1, 2_147_483_639),
        Some("2147483639"),
        ClusterWide,
        DECOMPRESSION,
    ),
    key("max.request.partition.size.limit", Int(1, MAX), Some("2000"), ReadOnly, PARTITION_LIMIT),
    key(
        "metadata.log.max.record.bytes.between.snapshots",
        Long(1, i64::MAX),
        Some("20971520"),
        ReadOnly,
        LOG,
    ),
    key("metadata.log.max.snapshot.interval.ms", Long(0, i64::MAX), Some("3600000"), ReadOnly, LOG),
    key("metadata.log.segment.bytes", Int(8_388_608, MAX), Some("1073741824"), ReadOnly, LOG),
    key("metadata.log.segment.ms", ANY_LONG, Some("604800000"), ReadOnly, LOG),
    key("metadata.max.idle.interval.ms", Int(0, MAX), Some("500"), ReadOnly, LOG),
    key("metadata.max.retention.bytes", ANY_LONG, Some("104857600"), ReadOnly, LOG),
    key("metadata.max.retention.ms", ANY_LONG, Some("604800000"), ReadOnly, LOG),
    key(
        "metric.reporters",
        List(&[]),
        Some("org.apache.kafka.common.metrics.JmxReporter"),
        ClusterWide,
        METRICS,
    ),
    key("metrics.num.samples", Int(1, MAX), Some("2"), ReadOnly, METRICS),
    key("metrics.recording.level", Text, Some("INFO"), ReadOnly, METRICS),
    key("metrics.sample.window.ms", Long(1, i64::MAX), Some("30000"), ReadOnly, METRICS),
    key("num.io.threads", Int(1, MAX), Some("8"), ClusterWide, THREADS),
    key("num.network.threads", Int(1, MAX), Some("3"), ClusterWide, THREADS),
    key("num.replica.alter.log.dirs.threads", ANY_INT, None, ReadOnly, MOVES),
    key("producer.id.expiration.check.interval.ms", Int(1, MAX), Some("600000"), ReadOnly, PRODUCER_CHECK),
    key("producer.purgatory.purge.interval.requests", ANY_INT, Some("1000"), ReadOnly, PURGATORY),
    key("queued.max.requests", Int(1, MAX), Some("500"), ReadOnly, QUEUE),
    key("replica.high.watermark.checkpoint.interval.ms", ANY_LONG, Some("5000"), ReadOnly, CHECKPOINTS),
    key("replica.socket.receive.buffer.bytes", ANY_INT, Some("65536"), ReadOnly, BUFFERS),
    key("server.max.startup.time.ms", Long(0, i64::MAX), UNLIMITED, ReadOnly, STARTUP),
    key("socket.connection.setup.timeout.max.ms", ANY_LONG, Some("30000"), ReadOnly, CONNECTING),
    key("socket.receive.buffer.bytes", ANY_INT, Some("102400"), ReadOnly, BUFFERS),
    key("socket.send.buffer.bytes", ANY_INT, Some("102400"), ReadOnly, BUFFERS),
    key("unclean.leader.election.interval.ms", Long(1, i64::MAX), Some("300000"), ReadOnly, ELECTIONS),
    key("unstable.api.versions.enable", Boolean, Some("false"), ReadOnly, INTERNAL),
    key("unstable.feature.versions.enable", Boolean, Some("false"), ReadOnly, INTERNAL),
];
