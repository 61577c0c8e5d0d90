//! The configuration of every node.

use std::{path::PathBuf, time::Duration};

use quorate_consensus::NodeId;
use quorate_core::{
    broker::{
        BrokerConfig,
        config::{ClusterDefaults, ListenerConfig, ListenerPurpose, Timings},
    },
    metadata::{
        command::SecurityProtocol,
        image::{Configs, DurabilityLevel, ProcessRoles},
        version::MetadataVersion,
    },
};

use crate::{
    Choice, World,
    node::{BACKEND, METADATA, PORTS, Shared, TRANSACTION_AGE_MAX},
    share_groups, tiering,
};

/// The time after which the balancer replaces a broker, and that of a probation.
pub(super) const BALANCER_DELAY: Duration = Duration::from_secs(2);

pub(super) const RESERVE_BYTES: u64 = 20_000;

pub(super) fn config(node: NodeId, shared: &Shared) -> BrokerConfig {
    let listener = |(name, purpose, _): &(&str, ListenerPurpose, u16)| ListenerConfig {
        name: (*name).to_owned(),
        protocol: SecurityProtocol::Plaintext,
        purpose: *purpose,
    };
    let topology = &shared.topology;
    let roles = ProcessRoles {
        broker: topology.brokers.contains(&node),
        controller: topology.voters.contains(&node),
    };
    BrokerConfig {
        node,
        roles,
        listeners: PORTS
            .iter()
            .filter(
                |(_, purpose, _)| {
                    if *purpose == ListenerPurpose::Controller { roles.controller } else { roles.broker }
                },
            )
            .map(listener)
            .collect(),
        inter_broker_listener: "INTERNAL".to_owned(),
        has_backend_listeners: false,
        voters: shared.voters.clone(),
        rack: topology.rack(node),
        log_dirs: topology.log_dirs.clone(),
        metadata_dir: PathBuf::from(METADATA),
        backend: BACKEND.to_owned(),
        bootstrap: ClusterDefaults { durability: DurabilityLevel::Synced, defaults: cluster_configs(shared) },
        file: file(shared),
        timings: Timings::default(),
    }
}

/// A config file cannot set these: the server moves them into the bootstrap. A third of the worlds keep the minimum ISR of 1.
fn cluster_configs(shared: &Shared) -> Configs {
    let mut configs = balancer_configs(shared);
    if !shared.seed.is_multiple_of(3) {
        configs.insert("min.insync.replicas".to_owned(), "2".to_owned());
    }
    configs
}

/// Returns the metadata version of the earliest release that has the features of a world.
pub(super) fn held_version(world: &World) -> Option<MetadataVersion> {
    let is_recent = world.has(Choice::Tiers) || world.has(Choice::ShareGroups) || world.migration().is_some();
    world.has(Choice::HeldVersion).then_some(if is_recent {
        MetadataVersion::TieredStorage
    } else {
        MetadataVersion::Generations
    })
}

fn balancer_configs(shared: &Shared) -> Configs {
    let modes = [(Choice::Balances, "balance"), (Choice::Balancer, "repair")];
    let mode =
        modes.into_iter().find(|(choice, _)| shared.world.has(*choice)).map_or("off", |(_, mode)| mode);
    let delay_ms = BALANCER_DELAY.as_millis().to_string();
    let configs = [
        ("mode", mode),
        ("interval.ms", if mode == "off" { "10000" } else { "300" }),
        ("broker.timeout.ms", &delay_ms),
        ("probation.ms", &delay_ms),
        // With the lower rate, a copy takes seconds.
        ("throttled.rate", if shared.seed % 17 < 8 { "32768" } else { "1048576" }),
    ];
    configs.into_iter().map(|(key, value)| (format!("quorate.balancer.{key}"), value.to_owned())).collect()
}

fn file(shared: &Shared) -> Configs {
    // A mirror's outage outlasts the shorter time.
    let transaction_timeout_ms = if shared.site.is_some() { 3000 } else { TRANSACTION_AGE_MAX.as_millis() };
    let Shared { world, topology, .. } = shared;
    let [factor, min_isr] = [3, 2].map(|most| topology.replication_factor().min(most).to_string());
    let file = [
        ("transaction.state.log.min.isr", &*min_isr),
        ("share.coordinator.state.topic.min.isr", &min_isr),
        ("default.replication.factor", &factor),
        ("offsets.topic.replication.factor", &factor),
        ("transaction.state.log.replication.factor", &factor),
        ("share.coordinator.state.topic.replication.factor", &factor),
        (
            "quorate.metadata.version.auto.upgrade",
            if world.has(Choice::HeldVersion) { "false" } else { "true" },
        ),
        ("num.partitions", "2"),
        ("replica.lag.time.max.ms", "1000"),
        // With the shorter wait, idle sessions have a longer one.
        ("replica.fetch.wait.max.ms", if shared.seed % 19 < 3 { "60" } else { "500" }),
        ("log.retention.check.interval.ms", "400"),
        ("log.cleaner.backoff.ms", "200"),
        ("log.segment.delete.delay.ms", "300"),
        ("quorate.log.reserve.bytes", &RESERVE_BYTES.to_string()),
        // Files that are reused all the time, files that hold seconds of records, and none.
        (
            "quorate.log.wal.bytes",
            match shared.seed % 8 {
                // Appends above 256 bytes are synced in their segments.
                0 => "16384",
                1..3 => "131072",
                3..7 => "2097152",
                _ => "0",
            },
        ),
        (
            "num.replica.fetchers",
            match shared.seed % 13 {
                0 | 2 | 4 | 6 | 8 | 10 => "1",
                1 | 5 | 9 => "2",
                _ => "5",
            },
        ),
        // The least value scales the flusher down to the logs of a simulation.
        ("quorate.log.unsynced.bytes", if shared.seed.is_multiple_of(3) { "1048576" } else { "2147483648" }),
        // The validation pool decompresses every other batch of a producer.
        ("compression.type", "uncompressed"),
        // Markers and added partitions take as many connections to a broker.
        ("group.coordinator.threads", if shared.seed % 7 < 4 { "3" } else { "1" }),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.max.timeout.ms", &transaction_timeout_ms.to_string()),
        ("group.initial.rebalance.delay.ms", "100"),
        ("group.consumer.assignment.interval.ms", "100"),
        ("group.consumer.session.timeout.ms", "1000"),
        ("group.consumer.min.session.timeout.ms", "1000"),
        ("group.consumer.heartbeat.interval.ms", "100"),
        ("group.consumer.min.heartbeat.interval.ms", "100"),
        ("group.min.session.timeout.ms", "500"),
    ];
    let mut file = Vec::from(file);
    file.extend(shared.logs.replaces_voters().then_some(("controller.quorum.auto.join.enable", "true")));
    shared.site.iter().for_each(|site| file.extend(site.configs()));
    file.extend(shared.tiering.iter().flat_map(|_| tiering::BROKER_CONFIGS));
    let file = file.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    file.chain(share_groups::broker_configs()).collect()
}
