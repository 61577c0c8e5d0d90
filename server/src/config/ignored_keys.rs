//! Keys that are no broker configs of Kafka 4.4 but common in its files: container images write one for each environment
//! variable, and files outlive Kafka's versions. They are ignored with a warning.

/// Configs of producers, consumers and admin clients that are no broker configs.
const CLIENT_KEYS: &str = "
    acks allow.auto.create.topics auto.commit.interval.ms auto.offset.reset batch.size bootstrap.controllers
    bootstrap.resolve.timeout.ms bootstrap.servers buffer.memory buffer.memory.allocation.strategy check.crcs
    client.dns.lookup client.id client.rack default.api.timeout.ms delivery.timeout.ms enable.auto.commit
    enable.idempotence enable.metrics.push exclude.internal.topics fetch.max.wait.ms fetch.min.bytes group.id
    group.instance.id group.protocol group.remote.assignor heartbeat.interval.ms interceptor.classes isolation.level
    key.deserializer key.serializer linger.ms max.block.ms max.in.flight.requests.per.connection
    max.partition.fetch.bytes max.poll.interval.ms max.poll.records max.request.size metadata.cluster.check.enable
    metadata.max.age.ms metadata.max.idle.ms metadata.recovery.rebootstrap.trigger.ms metadata.recovery.strategy
    partition.assignment.strategy partitioner.adaptive.partitioning.enable partitioner.availability.timeout.ms
    partitioner.class partitioner.ignore.keys partitioner.rack.aware receive.buffer.bytes reconnect.backoff.max.ms
    reconnect.backoff.ms retries retry.backoff.max.ms retry.backoff.ms sasl.mechanism
    sasl.oauthbearer.header.urlencode security.protocol send.buffer.bytes session.timeout.ms
    share.acknowledgement.mode share.acquire.mode transaction.timeout.ms transactional.id value.deserializer
    value.serializer";

/// Broker configs that Kafka 4.4 has removed.
const REMOVED: &str = "
    advertised.host.name advertised.port auto.include.jmx.reporter broker.id.generation.enable
    control.plane.listener.name host.name inter.broker.protocol.version leader.imbalance.per.broker.percentage
    log.message.downconversion.enable log.message.format.version log.message.timestamp.difference.max.ms
    message.format.version port replica.fetch.max.wait.ms reserved.broker.max.id controlled.shutdown.max.retries
    controlled.shutdown.retry.backoff.ms group.coordinator.new.enable transaction.state.log.load.threads
    controller.message.queue.size delegation.token.master.key log.cleanup.interval.mins log.max.id.map.snapshots
    offsets.commit.required.acks quota.consumer.default quota.producer.default replica.lag.max.messages";

/// Prefixes of keys, with the reason for ignoring them.
const PREFIXES: &[(&str, &str)] = &[
    ("zookeeper.", REMOVED_CONFIG),
    ("password.encoder.", REMOVED_CONFIG),
    ("listener.name.", "is not supported for a single listener"),
    ("client.quota.callback.static.", PLUG_IN_CONFIG),
    ("confluent.", PLUG_IN_CONFIG),
    ("cruise.control.", PLUG_IN_CONFIG),
    ("kafka.csv.", PLUG_IN_CONFIG),
    ("metrics.jmx.", PLUG_IN_CONFIG),
    ("opa.authorizer.", PLUG_IN_CONFIG),
    ("rlmm.config.", PLUG_IN_CONFIG),
    ("rsm.config.", PLUG_IN_CONFIG),
    ("schema.registry.", PLUG_IN_CONFIG),
    ("strimzi.", PLUG_IN_CONFIG),
    ("consumer.", CLIENT_CONFIG),
    ("producer.override.", CLIENT_CONFIG),
];

const CLIENT_CONFIG: &str = "is a client config";
const REMOVED_CONFIG: &str = "was removed from Kafka's broker configs before 4.4";
const PLUG_IN_CONFIG: &str = "is a config of a Java plug-in, which Quorate does not load";

/// The reason why `name` is ignored, as the predicate of a sentence; `None` for an unknown key.
pub(super) fn reason(name: &str) -> Option<&'static str> {
    let is_in = |keys: &str| keys.split_whitespace().any(|key| key == name);
    match name {
        _ if is_in(CLIENT_KEYS) => Some(CLIENT_CONFIG),
        _ if is_in(REMOVED) => Some(REMOVED_CONFIG),
        _ => PREFIXES.iter().find(|(prefix, _)| name.starts_with(prefix)).map(|(_, reason)| *reason),
    }
}
