//! The configuration of every node.

use std::path::PathBuf;

use quorate_consensus::NodeId;
use quorate_core::{
    broker::{
        BrokerConfig,
        config::{ClusterDefaults, ListenerConfig, ListenerPurpose, Timings},
    },
    metadata::{
        command::SecurityProtocol,
        image::{Configs, DurabilityLevel, ProcessRoles},
    },
};

use crate::{
    node::{BACKEND, METADATA, PORTS, Shared, TRANSACTION_AGE_MAX},
    share_groups, tiering,
};

pub(super) fn config(node: NodeId, shared: &Shared) -> BrokerConfig {
    let listener = |(name, purpose, _): &(&str, ListenerPurpose, u16)| ListenerConfig {
        name: (*name).to_owned(),
        protocol: SecurityProtocol::Plaintext,
        purpose: *purpose,
    };
    // A mirror's outage outlasts the shorter time.
    let transaction_timeout_ms = if shared.site.is_some() { 3000 } else { TRANSACTION_AGE_MAX.as_millis() };
    let file = [
        ("min.insync.replicas", "2"),
        ("default.replication.factor", "3"),
        ("num.partitions", "2"),
        ("replica.lag.time.max.ms", "1000"),
        ("log.retention.check.interval.ms", "400"),
        ("log.cleaner.backoff.ms", "200"),
        ("log.segment.delete.delay.ms", "300"),
        ("quorate.log.reserve.bytes", "20000"),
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
    file.extend(shared.logs.voter_disks.as_ref().map(|_| ("controller.quorum.auto.join.enable", "true")));
    shared.site.iter().for_each(|site| file.extend(site.configs()));
    file.extend(shared.tiering.iter().flat_map(|_| tiering::BROKER_CONFIGS));
    let file = file.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    BrokerConfig {
        node,
        roles: ProcessRoles { broker: true, controller: true },
        listeners: PORTS.iter().map(listener).collect(),
        inter_broker_listener: "INTERNAL".to_owned(),
        has_backend_listeners: false,
        voters: shared.voters.clone(),
        rack: None,
        log_dirs: vec![PathBuf::from("/data/records")],
        metadata_dir: PathBuf::from(METADATA),
        backend: BACKEND.to_owned(),
        bootstrap: ClusterDefaults { durability: DurabilityLevel::Synced, defaults: Configs::new() },
        file: file.chain(share_groups::broker_configs()).collect(),
        timings: Timings::default(),
    }
}
