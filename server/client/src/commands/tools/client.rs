//! Builds the client of a tool from its bootstrap addresses, its client file and its properties.

use std::{path::PathBuf, time::Duration};

use quorate_consensus::runtime::Runtime;
use quorate_metadata::configs::items;

use super::options::{Failure, Flag, Options, Outcome, number, usage};
use crate::{
    cluster::ClusterClient,
    config::{ClientConfig, ClientFile, VARIABLE},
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
    group.id auto.offset.reset enable.auto.commit isolation.level allow.auto.create.topics exclude.internal.topics";
/// The beginnings of the keys that only tune Java's client, or that Kafka's scripts override.
const TUNING_KEYS: &str = "bootstrap.servers linger.ms batch.size buffer.memory retries retry. reconnect. request.timeout.ms \
    delivery.timeout.ms max.request.size max.in.flight. enable.idempotence compression. metadata. connections. socket. \
    send.buffer. receive.buffer. fetch. max.partition.fetch.bytes max.poll. session.timeout.ms heartbeat.interval.ms \
    auto.commit.interval.ms client.dns.lookup client.rack enable.metrics.push key.serializer value.serializer \
    key.deserializer value.deserializer";
/// The keys that would change the result of the console producer or consumer, with a part of the only value that does not.
const RESTRICTED_KEYS: [(&str, Option<&str>); 7] = [
    ("group.protocol", Some("classic")),
    ("partition.assignment.strategy", Some("rangeassignor")),
    ("partitioner.ignore.keys", Some("false")),
    ("partitioner.class", None),
    ("interceptor.classes", None),
    ("transactional.id", None),
    ("group.instance.id", None),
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
        starts.any(|start| key.starts_with(start)) || RESTRICTED_KEYS.iter().any(|(name, _)| *name == key)
    };
    if let Some((key, _)) = overrides.iter().find(|(key, _)| !is_known(key)) {
        return usage(format!("the client property '{key}' is not supported"));
    }
    let default_path = || std::env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from);
    // Only `kafka-cluster` has a client file in `--config`.
    let cluster_file = options.value("config").filter(|_| options.words() == ["cluster-id"]);
    let config = match options.value(FILE_FLAGS).or(cluster_file).map(PathBuf::from).or_else(default_path) {
        Some(path) => ClientConfig::read_with(&path, &overrides),
        None => ClientConfig::with_overrides(ClientFile::default(), &overrides),
    };
    let mut config = config.map_err(Failure::Usage)?;
    // One for the life of the process.
    let own_id = config.properties().get("client.id").map(|id| &*id.to_owned().leak());
    config.client_id = Some(own_id.unwrap_or(client_id));
    let timeout_ms =
        config.properties().get(timeout_key).map(|text| number(timeout_key, text)).transpose()?;
    let timeout = timeout_ms.map_or(DEFAULT_TIMEOUT, milliseconds);
    Ok(ClusterClient::new(&servers, timeout, Runtime::real()).with_config(config))
}

/// Fails for a setting of a producer or consumer that cannot be honoured.
pub(super) fn check_restricted_keys(cluster: &ClusterClient) -> Outcome {
    for (key, served) in RESTRICTED_KEYS {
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
