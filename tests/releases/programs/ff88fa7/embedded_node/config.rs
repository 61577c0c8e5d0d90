//! Validates the configs of a file, and converts them to those of a broker.

use std::{collections::BTreeMap, path::Path, time::Duration};

use quorate_consensus::ids::NodeId;
use quorate_core::{
    broker::config::{BrokerConfig, ClusterDefaults, ListenerConfig, ListenerPurpose, Timings},
    metadata::{
        command::SecurityProtocol,
        configs::{self, AddressLimits, ConfigError, ConfigScope, Key, Kind, items},
        image::{Configs, DurabilityLevel, ProcessRoles},
    },
};

pub(crate) const NODE: NodeId = NodeId(1);

/// The voter is added when its listener is bound.
pub(crate) fn single_node(dir: &Path) -> BrokerConfig {
    let file = [
        ("max.connections", "7"),
        ("quorate.log.reserve.bytes", "0"),
        ("quorate.log.wal.bytes", "32768"),
        ("quorate.telemetry.enable", "true"),
    ];
    let read = |(name, value): (&str, &str)| {
        (name.to_owned(), configs::broker_key(name).unwrap().read(value).unwrap())
    };
    let file: Configs = file.into_iter().map(read).collect();
    assert_eq!(configs::flush_conflict(&file, DurabilityLevel::Synced), None);
    let listener = |name: &str, purpose| ListenerConfig {
        name: name.to_owned(),
        protocol: SecurityProtocol::Plaintext,
        purpose,
    };
    let defaults = Timings::default();
    BrokerConfig {
        node: NODE,
        roles: ProcessRoles { broker: true, controller: true },
        listeners: vec![
            listener("PLAINTEXT", ListenerPurpose::Client),
            listener("INTERNAL", ListenerPurpose::InterBroker),
            listener("CONTROLLER", ListenerPurpose::Controller),
        ],
        inter_broker_listener: "INTERNAL".to_owned(),
        voters: BTreeMap::new(),
        has_backend_listeners: false,
        rack: None,
        log_dirs: vec![dir.to_owned()],
        metadata_dir: dir.to_owned(),
        backend: "memory".to_owned(),
        bootstrap: ClusterDefaults { durability: DurabilityLevel::Replicated, defaults: Configs::new() },
        file,
        timings: Timings {
            heartbeat: defaults.heartbeat / 5,
            // A busy machine must not get the broker fenced.
            session: Duration::from_secs(30),
            request: defaults.request,
            connect: defaults.connect,
            rebalance: defaults.rebalance,
            controlled_shutdown: defaults.controlled_shutdown,
            ..defaults
        },
    }
}

#[test]
fn a_program_declares_and_validates_keys() {
    const fn key(name: &'static str, kind: Kind, default: Option<&'static str>) -> Key {
        Key { name, kind, default, scope: ConfigScope::ReadOnly, doc: "A key of the program." }
    }
    const KEYS: &[Key] = &[
        key("own.seconds", Kind::Int(2, 60), Some("3")),
        key("own.password", Kind::Password, None),
        key("own.bytes", Kind::Long(1, i64::MAX), None),
        key("own.endpoints", Kind::List(&[]), None),
        key("own.name", Kind::Text, None),
        key("own.mode", Kind::OneOf(&["on", "off"]), None),
        key("own.ratio", Kind::Double(0.0, 1.0), None),
        key("own.hours", Kind::IntOrUnset(1, 24), None),
        key("own.ms", Kind::LongOrUnset(1, i64::MAX), None),
    ];
    let rejected: ConfigError = KEYS[0].read("61").unwrap_err();
    assert!(rejected.to_string().contains(&KEYS[0].kind.expected()));
    assert!(KEYS[1].is_sensitive() && KEYS[3].is_list() && KEYS[4].unsupported_reason().is_none());
    let names = configs::broker_keys().chain(KEYS).map(|key| key.name);
    assert_eq!(configs::nearest("own.second", 3, names), Some("own.seconds"));
    assert!(configs::ignored_reason("num.io.threads").is_some());
    assert_eq!(items("a, b"), ["a", "b"]);
    let limits = AddressLimits { default_max: 5, overrides: BTreeMap::new() };
    assert_eq!(AddressLimits::parse("5", ""), Ok(limits));
}
