//! Keys that the first release of Quorate accepted without effect, because it ignored whole families of Kafka's keys.

/// The prefixes of these keys.
const PREFIXES: &str = "
    add.partitions.to.txn. alter.log.dirs.replication.quota. client.metrics. config.providers
    connection.failed.authentication. connections.max.reauth. controller.performance. controller.quorum.
    controller.quota. delegation.token. errors.deadletterqueue. group. internal. log.cleaner. log.local.retention.
    log.remote. metadata.log. metadata.max. metrics. offset.metadata. offsets. quota. remote. replication.quota. sasl.
    security. share. ssl. telemetry. transaction. transactional.id. unstable.";

/// Returns true if an unknown key has to be accepted in every source.
pub(super) fn was_accepted(name: &str) -> bool {
    PREFIXES.split_whitespace().any(|prefix| name.starts_with(prefix))
}
