//! Configs of groups and transactions.

use super::{
    super::{
        ConfigScope::{ClusterWide, Group, ReadOnly},
        Key,
        Kind::{Boolean, Class, Int, List, OneOf, Text},
    },
    ANY_INT, JAVA, MAX, group, key,
};

const ASSIGNOR_THREAD: &str = "the coordinator's thread computes the assignments";
const COORDINATOR: &str = "a coordinator does all its work on its own thread, and appends records at once";
const STICKY: &str = "the only assignor is sticky";
const PURGATORY: &str = "pending requests are not kept in a purgatory";
const NO_BACKOFF: &str = "the coordinator holds a request until the previous transaction has ended";

pub(super) const KEYS: &[Key] = &[
    key("add.partitions.to.txn.retry.backoff.max.ms", Int(0, MAX), Some("100"), ReadOnly, NO_BACKOFF),
    key("add.partitions.to.txn.retry.backoff.ms", Int(1, MAX), Some("20"), ReadOnly, NO_BACKOFF),
    key("group.consumer.assignor.offload.enable", Boolean, Some("true"), ClusterWide, ASSIGNOR_THREAD),
    key(
        "group.consumer.regex.refresh.interval.ms",
        Int(10000, MAX),
        Some("600000"),
        ReadOnly,
        "regular expressions are resolved when topics are created or deleted",
    ),
    key("group.coordinator.append.linger.ms", Int(-1, MAX), Some("-1"), ReadOnly, COORDINATOR),
    key("group.coordinator.background.threads", Int(1, MAX), Some("2"), ReadOnly, COORDINATOR),
    key(
        "group.coordinator.cached.buffer.max.bytes",
        Int(524288, MAX),
        Some("1048588"),
        ClusterWide,
        COORDINATOR,
    ),
    key(
        "group.coordinator.rebalance.protocols",
        List(&["consumer", "classic", "share", "streams"]),
        Some("classic,consumer,streams"),
        ReadOnly,
        "all protocols are always available",
    ),
    key("group.share.assignor.offload.enable", Boolean, Some("true"), ClusterWide, ASSIGNOR_THREAD),
    key("group.share.assignors", List(&[]), Some("simple"), ReadOnly, "the only assignor is simple"),
    key(
        "group.share.dlq.manager.class.name",
        Text,
        Some("org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager"),
        ReadOnly,
        JAVA,
    ),
    key(
        "group.share.persister.class.name",
        Text,
        Some("org.apache.kafka.server.share.persister.DefaultStatePersister"),
        ReadOnly,
        JAVA,
    ),
    key("group.streams.assignor.offload.enable", Boolean, Some("true"), ClusterWide, ASSIGNOR_THREAD),
    key("group.streams.assignors", List(&[]), Some("sticky"), ReadOnly, STICKY),
    key("group.streams.topology.description.plugin.class", Class, None, ReadOnly, JAVA),
    key(
        "offsets.load.buffer.size",
        Int(1, MAX),
        Some("5242880"),
        ReadOnly,
        "coordinators load their partitions in reads of 1 MiB",
    ),
    key(
        "offsets.topic.compression.codec",
        ANY_INT,
        Some("0"),
        ReadOnly,
        "committed offsets are not compressed",
    ),
    key("share.coordinator.append.linger.ms", Int(-1, MAX), Some("-1"), ReadOnly, COORDINATOR),
    key(
        "share.coordinator.cached.buffer.max.bytes",
        Int(524288, MAX),
        Some("1048588"),
        ClusterWide,
        COORDINATOR,
    ),
    key(
        "share.coordinator.load.buffer.size",
        Int(1, MAX),
        Some("5242880"),
        ReadOnly,
        "coordinators load their partitions in reads of 1 MiB",
    ),
    key(
        "share.coordinator.state.topic.compression.codec",
        ANY_INT,
        Some("0"),
        ReadOnly,
        "delivery states are not compressed",
    ),
    key(
        "share.coordinator.threads",
        Int(1, MAX),
        Some("1"),
        ReadOnly,
        "group.coordinator.threads applies to every coordinator",
    ),
    key("share.fetch.purgatory.purge.interval.requests", ANY_INT, Some("1000"), ReadOnly, PURGATORY),
    key(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        Int(1, MAX),
        Some("10000"),
        ReadOnly,
        "each transaction has its own timer",
    ),
    key(
        "transaction.partition.verification.enable",
        Boolean,
        Some("true"),
        ClusterWide,
        "transactional writes are always verified",
    ),
    key(
        "transaction.state.log.load.buffer.size",
        Int(1, MAX),
        Some("5242880"),
        ReadOnly,
        "a coordinator reads its log in pieces of a fixed size",
    ),
    key(
        "transaction.two.phase.commit.enable",
        Boolean,
        Some("false"),
        ReadOnly,
        "two-phase commit needs InitProducerId 6, which is unstable in Kafka 4.4",
    ),
];

/// Configs of groups, sorted by name.
pub(super) const GROUP_KEYS: &[Key] = &[
    group("consumer.assignor.offload.enable", Boolean, "group.consumer.assignor.offload.enable"),
    group("share.assignor.offload.enable", Boolean, "group.share.assignor.offload.enable"),
    key(
        "streams.assignor.name",
        OneOf(&["sticky"]),
        None,
        Group { broker: "group.streams.assignors" },
        STICKY,
    ),
    group("streams.assignor.offload.enable", Boolean, "group.streams.assignor.offload.enable"),
];
