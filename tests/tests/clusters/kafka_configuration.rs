//! Nodes start with the keys of the files that Kafka ships, and with the environment of its container image.

use std::{
    fs::{self, File},
    path::Path,
    process::Command,
};

use quorate_tests::cluster::{Background, binary, free_ports, quorate};

use crate::doctor::doctor_until;

/// The keys that `broker.properties` and `controller.properties` share.
const COMMON: &str = "
    controller.listener.names=CONTROLLER
    num.network.threads=3
    num.io.threads=8
    socket.send.buffer.bytes=102400
    socket.receive.buffer.bytes=102400
    socket.request.max.bytes=104857600
    num.partitions=1
    num.recovery.threads.per.data.dir=2
    offsets.topic.replication.factor=1
    transaction.state.log.replication.factor=1
    transaction.state.log.min.isr=1
    share.coordinator.state.topic.replication.factor=1
    share.coordinator.state.topic.min.isr=1
    log.retention.hours=168
    log.segment.bytes=1073741824
    log.retention.check.interval.ms=300000
    group.initial.rebalance.delay.ms=0";

fn start_with_file(directory: &Path, id: u32, configs: &str) -> Background {
    let data = directory.join(id.to_string());
    let file = data.with_extension("properties");
    fs::write(&file, format!("node.id={id}\nlog.dirs={}\n{configs}{COMMON}", data.display())).unwrap();
    let log = File::create(data.with_extension("log")).unwrap();
    Background(Command::new(binary()).arg("server").arg(file).stderr(log).spawn().unwrap())
}

/// Neither file has voters, and both nodes have the same default of `quorate.http.listener`.
#[test]
fn a_broker_finds_its_controller_among_the_bootstrap_servers() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_ports(3));
    let (controller, unused) = (port + 1, port + 2);
    let broker_configs = format!(
        "process.roles=broker
        controller.quorum.bootstrap.servers=localhost:{unused},localhost:{controller},127.0.0.1:{unused}
        listeners=PLAINTEXT://localhost:{port}
        advertised.listeners=PLAINTEXT://localhost:{port}
        inter.broker.listener.name=PLAINTEXT
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL"
    );
    let controller_configs = format!(
        "process.roles=controller
        controller.quorum.bootstrap.servers=localhost:{controller}
        listeners=CONTROLLER://:{controller}
        advertised.listeners=CONTROLLER://localhost:{controller}"
    );
    let _broker = start_with_file(directory.path(), 2, &broker_configs);
    let _controller = start_with_file(directory.path(), 1, &controller_configs);
    assert!(doctor_until(&format!("localhost:{port}"), "1 broker within").ok);

    // A controller that is no broker has configs too.
    let config = |verb: &str, argument: &str| {
        let address = format!("localhost:{controller}");
        let out =
            quorate(&["config", verb, argument, "--broker", "1", "--bootstrap-controller", &address], "");
        assert!(out.ok, "{out:#?}");
        out.stdout
    };
    let key = "leader.replication.throttled.rate";
    config("set", &format!("{key}=12345"));
    assert!(config("get", key).contains("12345"));
    config("delete", key);
    assert!(!config("list", "--all").contains("12345"));
}

#[test]
fn a_secured_single_container_serves_without_a_controller_listener() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_ports(2));
    let log = directory.path().join("log");
    let mut command = Command::new(binary());
    command.arg("server").env_clear().env("KAFKA_LOG_DIRS", directory.path().join("data")).envs([
        ("QUORATE_CONTAINER", "true"),
        ("QUORATE_HTTP_LISTENER", "none"),
        ("KAFKA_LISTENERS", &format!("PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{}", port + 1)),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512"),
    ]);
    let _node = Background(command.stderr(File::create(&log).unwrap()).spawn().unwrap());
    assert!(doctor_until(&format!("127.0.0.1:{port}"), "1 broker within").ok);
    let log = fs::read_to_string(log).unwrap();
    let listening = Vec::from_iter(log.lines().filter(|line| line.contains("listening")));
    assert!(listening.len() == 2 && !listening.concat().contains("CONTROLLER"), "{log}");
}

#[test]
fn a_node_starts_without_a_file_in_the_environment_of_a_container() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_ports(3));
    let (controller, internal) = (port + 1, port + 2);
    let environment = format!(
        "KAFKA_NODE_ID=1
        KAFKA_PROCESS_ROLES=broker,controller
        KAFKA_LISTENERS=CONTROLLER://:{controller},PLAINTEXT_HOST://:{port},PLAINTEXT://:{internal}
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://localhost:{port},PLAINTEXT://localhost:{internal}
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
        KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:{controller}
        KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
        KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
        KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1
        KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0
        KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1
        KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1
        KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR=1
        KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR=1
        CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qg
        KAFKA_HEAP_OPTS=-Xmx1G
        KAFKA_PORT=tcp://10.0.0.1:9092
        KAFKA_SERVICE_HOST=10.0.0.1"
    );
    let log = directory.path().join("log");
    let mut command = Command::new(binary());
    command.arg("server").env_clear().env("KAFKA_LOG_DIRS", directory.path().join("data"));
    command.envs(environment.split_whitespace().filter_map(|variable| variable.split_once('=')));
    let _node = Background(command.stderr(File::create(&log).unwrap()).spawn().unwrap());
    assert!(doctor_until(&format!("localhost:{port}"), "1 broker within").ok);
    let log = fs::read_to_string(log).unwrap();
    assert!(
        log.contains("KAFKA_HEAP_OPTS") && !log.contains("KAFKA_PORT") && !log.contains("unknown key"),
        "{log}"
    );
}
