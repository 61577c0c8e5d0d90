use std::{collections::BTreeMap, path::Path, time::Duration};

use quorate_consensus::ids::NodeId;
use quorate_core::{
    broker::config::ListenerPurpose,
    controller::{ConfigPlan, ConfigPlanner, plan_configs},
    metadata::{
        Image,
        configs::{ConfigScope, Configs, Kind, broker_keys},
        image::ProcessRoles,
    },
};

use super::{
    ServerConfig,
    origin::ConfigErrors,
    settings::{Settings, Sources},
};

fn config(text: &str) -> Result<ServerConfig, ConfigErrors> {
    let file = Some((Path::new("f"), text));
    ServerConfig::from_settings(&Settings::gather(&Sources { file, ..Sources::default() })?)
}

fn rejected(text: &str) -> String {
    config(text).unwrap_err().to_string()
}

/// Kafka's `config/server.properties` without comments.
const KAFKA_SERVER_PROPERTIES: &str = "
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

#[test]
fn the_configuration_that_kafka_ships_is_valid() {
    let config = config(KAFKA_SERVER_PROPERTIES).unwrap();
    assert_eq!((config.node, config.roles), (NodeId(1), ProcessRoles { broker: true, controller: true }));
    let purposes: Vec<ListenerPurpose> = config.listeners.iter().map(|listener| listener.purpose).collect();
    assert_eq!(purposes, [ListenerPurpose::InterBroker, ListenerPurpose::Controller]);
    assert_eq!(config.listeners[0].advertised.to_string(), "localhost:9092");
    assert!(config.listeners[0].bind.is_wildcard());
    assert_eq!(config.voters.len(), 1);
    assert_eq!(config.metadata_dir, Path::new("/tmp/kraft-combined-logs"));
}

#[test]
fn invalid_configs_that_earlier_releases_ignored_do_not_stop_the_node() {
    for value in ["0", "many", "", "${vault:a:b}"] {
        for key in [
            "transaction.state.log.min.isr",
            "share.coordinator.state.topic.min.isr",
            "group.share.max.size",
            "group.streams.max.size",
            "errors.deadletterqueue.auto.create.topics.enable",
        ] {
            assert!(
                !config(&format!("node.id=0\n{key}={value}")).unwrap().file.contains_key(key),
                "{key}={value}"
            );
        }
    }
}

#[test]
fn log_directories_are_absolute_and_have_no_trailing_slash() {
    let config = config("node.id=0\nlog.dirs=/a/b/,./c").unwrap();
    let expected = [Path::new("/a/b"), &std::env::current_dir().unwrap().join("c")];
    assert_eq!(
        config.log_dirs.iter().map(|dir| dir.as_os_str()).collect::<Vec<_>>(),
        expected.map(Path::as_os_str)
    );
}

#[test]
fn a_node_id_alone_configures_a_single_node_on_loopback() {
    let config = config("node.id=0").unwrap();
    assert!(config.listeners.iter().all(|listener| listener.bind.host == "127.0.0.1"));
    assert_eq!(config.voters, BTreeMap::from([(NodeId(0), config.listeners[1].advertised.clone())]));
    assert_eq!(config.consensus.name, "raftrs");
    assert_eq!(config.http.unwrap().to_string(), "127.0.0.1:9644");
}

#[test]
fn the_inter_broker_listener_has_its_own_purpose() {
    let text =
        "node.id=1\nlisteners=INTERNAL://h:3,OUT://h:1,CONTROLLER://h:2\ninter.broker.listener.name=internal";
    let purposes: Vec<ListenerPurpose> =
        config(text).unwrap().listeners.iter().map(|listener| listener.purpose).collect();
    assert_eq!(
        purposes,
        [ListenerPurpose::InterBroker, ListenerPurpose::Client, ListenerPurpose::Controller]
    );
}

#[test]
fn a_broker_needs_voters_and_no_controller_listener() {
    assert!(rejected("node.id=4\nprocess.roles=broker").contains("controller.quorum.voters is not set"));
    let text = "node.id=4\nprocess.roles=broker\ncontroller.quorum.voters=1@a:1,2@b:1,3@c:1";
    let config = config(text).unwrap();
    assert_eq!(config.listeners.len(), 1);
    assert_eq!(config.voters.len(), 3);
}

#[test]
fn a_controller_needs_no_broker_listener() {
    let config = config("node.id=1\nprocess.roles=controller").unwrap();
    assert_eq!(config.listeners.len(), 1);
    assert_eq!(config.inter_broker_listener, "");
}

#[test]
fn missing_and_contradictory_values_are_errors_that_name_the_key() {
    for (text, reason) in [
        ("", "node.id is not set"),
        (
            "node.id=1\nprocess.roles=broker,observer",
            "f:2: invalid value 'broker,observer' for config 'process.roles'",
        ),
        ("node.id=1\nprocess.roles=", "process.roles: is empty"),
        ("node.id=1\nlisteners=PLAINTEXT://h:1", "matches none of the listeners"),
        ("node.id=1\nlisteners=CONTROLLER://h:1", "contains no broker listener"),
        (
            "node.id=1\ncontroller.quorum.voters=2@h:1",
            "f:2: controller.quorum.voters: does not contain node 1",
        ),
        ("node.id=1\nlisteners=SSL://h:1,CONTROLLER://h:2", "lacks the listener CONTROLLER"),
        (
            "node.id=1\ncontroller.quorum.bootstrap.servers=a:9093,b:9093",
            "f:2: controller.quorum.bootstrap.servers: is not supported without the ids",
        ),
        (
            "node.id=2\nprocess.roles=broker,controller\nlisteners=PLAINTEXT://10.0.0.2:9092,CONTROLLER://10.0.0.2:9093\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=10.0.0.1:9093",
            "controller.quorum.bootstrap.servers: is not supported without the ids",
        ),
        ("process.roles=broker\nlistener.security.protocol.map=CONTROLLER:TLS", "unknown security protocol"),
        ("node.id=1\nlog.dirs=", "f:2: log.dirs: is empty"),
        ("node.id=1\nquorate.foo=1", "unknown key 'quorate.foo'"),
        ("node.id=1\nconsensus.prefix=/a", "unknown key 'consensus.prefix'"),
        ("node.id=1\nmin.in.sync.replicas=2", "did you mean 'min.insync.replicas'"),
        ("node.id=1\nadvertised.listeners=X://h:1", "X is not among the listeners"),
        ("node.id=1\nadvertised.listeners=PLAINTEXT://0.0.0.0:9092", "needs a host"),
        ("node.id=1\ninter.broker.listener.name=CONTROLLER", "is a controller listener"),
        ("node.id=1\nlog.dirs=/a,/a/", "contains a directory twice"),
        ("node.id=1\nmax.connections.per.ip=0", "f:2: max.connections.per.ip: 0 rejects every client"),
        (
            "node.id=1\nmax.connections.per.ip.overrides=a",
            "max.connections.per.ip.overrides: 'a' is not host",
        ),
        ("node.id=1\nquorate.http.listener=9644", "is not host:port"),
    ] {
        let error = rejected(text);
        assert!(error.contains(reason), "{text:?}: {error}");
    }
}

#[test]
fn a_missing_id_is_not_sought_among_the_voters() {
    let error = rejected("controller.quorum.voters=1@h:9093");
    assert!(error.contains("node.id is not set") && !error.contains("node 0"), "{error}");
}

#[test]
fn a_long_heartbeat_interval_fits_the_session_timeout_of_every_controller() {
    let config = config("node.id=1\nbroker.heartbeat.interval.ms=2000").unwrap();
    assert_eq!(config.broker_config().timings.heartbeat, Duration::from_millis(500));
    assert_eq!(config.broker_config().timings.session, Duration::from_secs(9), "as in Kafka");
}

#[test]
fn the_setup_timeout_of_connections_can_be_raised() {
    for (value, expected_ms) in [("10000", 10_000), ("0", 500), ("-1", 500)] {
        let config = config(&format!("node.id=1\nsocket.connection.setup.timeout.ms={value}")).unwrap();
        assert_eq!(config.broker_config().timings.connect, Duration::from_millis(expected_ms));
    }
}

#[test]
fn an_advertised_listener_without_a_host_has_the_host_name() {
    let config = config("node.id=1\nadvertised.listeners=PLAINTEXT://:9092").unwrap();
    assert!(config.listeners.iter().all(|listener| !listener.advertised.is_wildcard()));
}

#[test]
fn a_misspelled_protection_is_an_error_in_a_file_and_in_the_environment() {
    for key in ["log.retention.hour", "log.cleanup.polcy", "delete.topics.enable"] {
        assert!(rejected(&format!("node.id=1\n{key}=1")).contains("did you mean"), "{key}");
    }
    config("node.id=1\nlog.retention.hour=1\nlog.retention.ms=5").unwrap();
    assert!(rejected("node.id=1\nlog.retention.m=-1\nlog.retention.hours=168").contains("did you mean"));
    let with = |variables: &[&str]| {
        let environment = variables.iter().map(|name| ((*name).to_owned(), "1".to_owned())).collect();
        Settings::gather(&Sources { environment, ..Sources::default() }).map(drop)
    };
    for variable in ["KAFKA_LISTENERS_SECURITY_PROTOCOL_MAP", "KAFKA_MIN_INSYNC_REPLICA", "KAFKA_CFG_LOG_DRS"]
    {
        assert!(with(&[variable]).unwrap_err().to_string().contains(variable));
    }
    with(&["KAFKA_CFG_LOG_DIRS", "KAFKA_LOG_DIRS", "KAFKA_HEAP_OPTS", "KAFKA_CFG_NUM_PARTITIONS"]).unwrap();
}

#[test]
fn all_errors_are_reported_at_once() {
    let error = rejected("process.roles=\nlog.dirs=,\nquorate.http.listener=y");
    assert_eq!(error.lines().count(), 4, "{error}");
}

#[test]
fn configs_of_the_backend_keep_their_full_names() {
    let config = config("node.id=1\nconsensus=etcd\nconsensus.etcd.prefix=/q").unwrap();
    assert_eq!(config.consensus.name, "etcd");
    assert_eq!(config.consensus.options.get("consensus.etcd.prefix").map(|value| value.expose()), Some("/q"));
}

/// Numbers at the bounds of a key's range, just outside of them, and those that often mean "off".
fn numbers_around(kind: Kind) -> Vec<String> {
    let (Kind::Short(from, to)
    | Kind::Int(from, to)
    | Kind::IntOrUnset(from, to)
    | Kind::Long(from, to)
    | Kind::LongOrUnset(from, to)) = kind
    else {
        let is_ratio = matches!(kind, Kind::Double(from, _) if from == 0.0);
        return if is_ratio {
            ["-0.1", "0", "0.1", "1.1", "NaN"].map(str::to_owned).to_vec()
        } else {
            Vec::new()
        };
    };
    let (from, to) = (i128::from(from), i128::from(to));
    [from - 1, from, -1, 0, 1, to, to + 1].map(|number| number.to_string()).to_vec()
}

#[test]
fn a_number_is_used_from_the_file_if_and_only_if_a_request_may_set_it() {
    let (image, file) = (Image::default(), Configs::new());
    let state = ConfigPlanner { image: &image, node: NodeId(0), file: &file };
    let accepts_request = |key: &str, value: &str| {
        let changes = vec![(key.to_owned(), 0, Some(value.to_owned()))];
        let plan =
            ConfigPlan { resource_type: 4, resource_name: String::new(), changes, deletes_others: false };
        plan_configs(state, &[plan]).all(|planned| planned.is_ok())
    };
    let is_used = |key: &str, value: &str| {
        config(&format!("node.id=0\n{key}={value}"))
            .is_ok_and(|config| config.file.get(key).is_some_and(|used| used == value))
    };
    let mut compared = 0;
    for key in broker_keys() {
        let name = key.name;
        let numbers = numbers_around(key.kind);
        if let Some(below) = numbers.first() {
            assert!(!is_used(name, below), "{name}={below}");
        }
        if matches!(key.scope, ConfigScope::ReadOnly | ConfigScope::PerBroker) {
            continue;
        }
        for number in numbers {
            assert_eq!(is_used(name, &number), accepts_request(name, &number), "{name}={number}");
            compared += 1;
        }
    }
    assert!(compared > 100, "{compared}");
    for line in ["log.retention.ms=0", "log.retention.hours=0", "log.retention.minutes=0"] {
        assert!(rejected(&format!("node.id=0\n{line}")).contains("from 1 to"), "{line}");
    }
}

/// The backend is a library with its own defaults, and the table lists its keys also in a build without it.
#[cfg(feature = "etcd")]
#[tokio::test]
async fn the_listed_defaults_of_etcd_are_those_of_the_backend() {
    let runtime = quorate_consensus::runtime::Runtime::real();
    let backend = quorate_consensus_etcd::EtcdConfig::new(NodeId(1), String::new(), Vec::new(), runtime);
    for (name, default) in [
        ("consensus.etcd.lease.ttl.s", backend.lease_ttl.as_secs().to_string()),
        ("consensus.etcd.prefix", backend.prefix),
        ("consensus.etcd.quota.bytes", backend.quota_bytes.to_string()),
    ] {
        assert_eq!(Settings::default().get(name).unwrap().value, default, "{name}");
    }
}

#[test]
fn cordoned_log_directories_are_among_those_of_the_broker() {
    let file = |value| format!("node.id=1\nlog.dirs=/a,b\ncordoned.log.dirs={value}");
    let config = config(&file("./b/")).unwrap();
    assert_eq!(Path::new(&config.file["cordoned.log.dirs"]), config.log_dirs[1]);
    assert!(rejected(&file("/a,/c")).contains("'/c' is not in the broker's log.dirs"));
    assert!(rejected(&file("*,/a")).contains("* must not be combined"));
}
