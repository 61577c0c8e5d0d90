//! Builds the client of a tool from its bootstrap addresses, its client file and its properties.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_consensus::runtime::Runtime;
use quorate_metadata::configs::items;

use super::options::{Flag, Options, Outcome, number, usage};
use crate::{
    Error,
    cluster::ClusterClient,
    config::{ClientConfig, ClientFile, VARIABLE, environment, jaas_file::JaasFile},
};

pub(super) const BOOTSTRAP_SERVER: Flag =
    ("bootstrap-server|broker-list HOST:PORT", "A comma-separated list of brokers");
pub(super) const COMMAND_CONFIG: Flag =
    ("command-config FILE", "A client file, with the settings for TLS and SASL");
pub(super) const COMMAND_PROPERTY: Flag =
    ("command-property KEY=VALUE…", "A setting that overrides the client file");

/// The default of `default.api.timeout.ms` and of `max.block.ms`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const FILE_FLAGS: &str = "command-config producer.config consumer.config";
const PROPERTY_FLAGS: &str = "command-property producer-property consumer-property";

/// The beginnings of the keys that have an effect.
const HONOURED_KEYS: &str = "security.protocol ssl. sasl. config.providers client.id default.api.timeout.ms acks max.block.ms \
    group.id auto.offset.reset enable.auto.commit isolation.level allow.auto.create.topics exclude.internal.topics \
    group.instance.id group.protocol group.remote.assignor session.timeout.ms";
/// The beginnings of the keys that only tune Java's client, or that Kafka's scripts override.
const TUNING_KEYS: &str = "bootstrap.servers linger.ms batch.size buffer.memory retries retry. reconnect. request.timeout.ms \
    delivery.timeout.ms max.request.size max.in.flight. enable.idempotence compression. metadata. connections. socket. \
    send.buffer. receive.buffer. fetch. max.partition.fetch.bytes max.poll. heartbeat.interval.ms \
    auto.commit.interval.ms client.dns.lookup client.rack enable.metrics.push key.serializer value.serializer \
    key.deserializer value.deserializer";
/// Keys that would change the result, each with a part of the only value that is served.
type RestrictedKeys = &'static [(&'static str, Option<&'static str>)];
pub(super) const CONSUMER_KEYS: RestrictedKeys =
    &[("partition.assignment.strategy", Some("rangeassignor")), ("interceptor.classes", None)];
pub(super) const PRODUCER_KEYS: RestrictedKeys = &[
    ("partitioner.ignore.keys", Some("false")),
    ("partitioner.class", Some("org.apache.kafka.clients.producer.roundrobinpartitioner")),
    ("transactional.id", None),
    ("interceptor.classes", None),
];

/// Returns a client that is not connected yet. `timeout_key` is the property that limits its retries.
pub(super) fn new_client(
    options: &Options,
    client_id: &'static str,
    timeout_key: &str,
) -> Outcome<ClusterClient> {
    let servers = addresses(options.value("bootstrap-server bootstrap-controller").unwrap_or_default())?;
    let overrides = options.pairs(PROPERTY_FLAGS);
    let is_known = |key: &str| {
        let mut starts = HONOURED_KEYS.split(' ').chain(TUNING_KEYS.split(' '));
        starts.any(|start| key.starts_with(start))
            || CONSUMER_KEYS.iter().chain(PRODUCER_KEYS).any(|(name, _)| *name == key)
    };
    if let Some((key, _)) = overrides.iter().find(|(key, _)| !is_known(key)) {
        return usage(format!("the client property '{key}' is not supported"));
    }
    let default_path = || std::env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from);
    // Only `kafka-cluster` has a client file in `--config`.
    let cluster_file = options.value("config").filter(|_| options.words() == ["cluster-id"]);
    let path = options.value(FILE_FLAGS).or(cluster_file).map(PathBuf::from).or_else(default_path);
    let source = path.as_ref().map(|path| format!("{}: ", path.display())).unwrap_or_default();
    let mut config =
        read_config(path.as_deref(), &overrides).or_else(|problem| usage(source + &problem.message))?;
    // One for the life of the process.
    let own_id = config.properties().get("client.id").map(|id| &*id.to_owned().leak());
    config.client_id = Some(own_id.unwrap_or(client_id));
    let timeout_ms =
        config.properties().get(timeout_key).map(|text| number(timeout_key, text)).transpose()?;
    let timeout = timeout_ms.map_or(DEFAULT_TIMEOUT, milliseconds);
    Ok(ClusterClient::new(&servers, timeout, Runtime::real()).with_config(config))
}

fn read_config(path: Option<&Path>, overrides: &[(String, String)]) -> Result<ClientConfig, Error> {
    let mut file = path.map(ClientFile::read).transpose()?.unwrap_or_default();
    overrides.iter().for_each(|(key, value)| file.add(key, value));
    if let Some(jaas) = JaasFile::of(&environment()) {
        file.add_missing_login(&jaas)?;
    }
    Ok(ClientConfig::new(file)?)
}

/// Fails for a setting of a producer or consumer that cannot be honoured.
pub(super) fn check_restricted_keys(cluster: &ClusterClient, keys: RestrictedKeys) -> Outcome {
    for (key, served) in keys {
        let Some(value) = property(cluster, key).filter(|value| !value.is_empty()) else { continue };
        if served.is_none_or(|served| !value.to_lowercase().contains(served)) {
            return usage(format!("the client property {key}={value} is not supported: remove it"));
        }
    }
    Ok(())
}

pub(super) fn property<'a>(cluster: &'a ClusterClient, key: &str) -> Option<&'a str> {
    cluster.pool.config.properties().get(key)
}

/// Limits a time to Java's `int`, 24 days, so that no deadline overflows.
pub(super) fn milliseconds(count: u64) -> Duration {
    Duration::from_millis(count.min(i32::MAX.unsigned_abs().into()))
}

/// Removes the listener names from a list of addresses. An empty host is this machine.
pub(super) fn addresses(list: &str) -> Outcome<String> {
    let address = |item: &str| {
        let address = item.rsplit("://").next().unwrap_or(item);
        match address.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()) {
            Some(("", port)) => Ok(format!("localhost:{port}")),
            Some(_) => Ok(address.to_owned()),
            None => usage(format!("the bootstrap address '{item}' is not HOST:PORT")),
        }
    };
    let addresses = items(list).into_iter().map(address).collect::<Outcome<Vec<_>>>()?;
    if addresses.is_empty() {
        usage("the list of bootstrap addresses is empty")
    } else {
        Ok(addresses.join(","))
    }
}
