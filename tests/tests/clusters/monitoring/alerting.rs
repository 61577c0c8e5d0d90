//! Prometheus shows the faults of a cluster, in the shipped alerts and in the series that alerts for Kafka read.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_tests::{
    clients::kcat_produce,
    cluster::{Backend, Cluster, wait_for},
    security::password,
};
use serde_json::json;

use super::{TIMEOUT, prometheus::Prometheus, series::Scrape};

/// The series of the alerts of Strimzi, Confluent and Grafana. Their sums are those of three brokers, and of two of them.
const OF_KAFKA_ALERTS: [(&str, [u32; 2]); 12] = [
    ("kafka_cluster_partition_underminisr", [0, 3]),
    ("kafka_cluster_partition_underreplicated", [0, 3]),
    ("kafka_controller_controllerstats_uncleanleaderelectionspersec", [0, 0]),
    ("kafka_controller_kafkacontroller_activecontrollercount", [1, 1]),
    ("kafka_controller_kafkacontroller_offlinepartitionscount", [0, 0]),
    ("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", [0, 1]),
    ("kafka_log_logmanager_offlinelogdirectorycount", [0, 0]),
    ("kafka_server_kafkaserver_brokerstate", [9, 6]),
    ("kafka_server_replicamanager_isrexpands_total", [0, 0]),
    ("kafka_server_replicamanager_isrshrinks_total", [0, 3]),
    ("kafka_server_replicamanager_underminisrpartitioncount", [0, 3]),
    ("kafka_server_replicamanager_underreplicatedpartitions", [0, 3]),
];

fn must(cluster: &Cluster, command: &str) {
    let output = cluster.quorate(&Vec::from_iter(command.split(' ')), "");
    assert!(output.ok, "{command}: {output:?}");
}

#[test]
fn a_dead_broker_a_lost_quorum_and_a_vanished_cluster_raise_alerts() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, "min.insync.replicas=3\n");
    let prometheus = Prometheus::start(&[], None);
    prometheus.wait_alert("QuorateClusterAbsent", "");
    let ports = [1, 2, 3].map(|id| cluster.node(id).http_port());
    prometheus.discover("quorate", &ports);
    cluster.wait_ready();
    cluster.create_topic("orders", 3, 3);
    OF_KAFKA_ALERTS.iter().for_each(|(name, [healthy, _])| prometheus.wait_sum(name, *healthy));
    prometheus.wait_sum(r#"absent(ALERTS{alertname="QuorateClusterAbsent"})"#, 1);

    cluster.node(3).kill();
    OF_KAFKA_ALERTS.iter().for_each(|(name, [_, degraded])| prometheus.wait_sum(name, *degraded));
    prometheus.wait_sum(r#"kafka_cluster_partition_underminisr{topic="orders",partition="2"}"#, 1);
    prometheus.wait_alert("QuorateUnderMinIsr", "quorate");
    cluster.node(3).start();
    prometheus.wait_sum("kafka_server_replicamanager_isrexpandspersec", 3);

    cluster.node(2).kill();
    cluster.node(3).kill();
    prometheus.wait_sum(r#"kafka_server_raftmetrics_current_state{current_state="unattached"}"#, 1);
    prometheus.wait_alert("QuorateNoActiveController", "quorate");
    prometheus.discover("quorate-other", &ports);
    prometheus.wait_alert("QuorateClusterAbsent", "quorate");
    prometheus.discover("quorate-other", &[]);
    prometheus.wait_alert("QuorateClusterAbsent", "quorate-other");
    prometheus.assert_rules_work();
}

#[test]
fn a_cluster_does_not_hide_the_faults_of_another_in_its_job() {
    let mut healthy = Cluster::start(1, &Backend::Raftrs);
    let mut leaderless = Cluster::prepare(3, &Backend::Raftrs);
    leaderless.node(1).start();
    let prometheus = Prometheus::start(&[], None);
    let target = |cluster: &mut Cluster, env: &str| (cluster.node(1).http_port(), json!({"env": env}));
    healthy.wait_ready();
    prometheus.discover_labeled([target(&mut healthy, "a"), target(&mut leaderless, "b")]);
    prometheus.wait_sum("up", 2);
    prometheus.wait_sum(r#"ALERTS{alertname="QuorateNoActiveController",env="b"}"#, 1);
    prometheus.discover_labeled([target(&mut healthy, "a")]);
    prometheus.wait_sum(r#"ALERTS{alertname="QuorateClusterAbsent",env="b"}"#, 1);
}

#[test]
fn a_secured_node_that_starts_without_a_quorum_serves_metrics_to_its_stored_users() {
    let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, "").secured();
    let port = cluster.node(2).http_port();
    cluster.node(2).set("quorate.http.listener", &format!("0.0.0.0:{port}"));
    [1, 2].into_iter().for_each(|id| cluster.node(id).start());
    let prometheus = Prometheus::start(&[port], Some("alice"));
    cluster.wait_ready();
    must(&cluster, "acl add alice --operation Describe --cluster");
    cluster.create_topic("orders", 1, 1);
    prometheus.wait_sum(r#"kafka_cluster_partition_atminisr{topic="orders"}"#, 1);
    assert_eq!([2, 1].map(|id| cluster.node(id).terminate()), [Some(0); 2]);
    prometheus.wait_sum("up", 0);

    cluster.node(2).start();
    prometheus.wait_sum("kafka_server_kafkaserver_brokerstate", 1);
    assert_eq!(prometheus.sum(r#"{__name__=~"kafka_(log|cluster)_.+",topic="orders"}"#), None);
    for (path, user, owner, expected) in [
        ("/metrics", "alice", "alice", "200"),
        ("/metrics", "alice", "bob", "503"),
        ("/metrics", "bob", "bob", "503"),
        ("/metrics/clients", "alice", "alice", "503"),
    ] {
        let (mut stream, mut response) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), String::new());
        let login = STANDARD.encode(format!("{user}:{}", password(owner)));
        write!(stream, "GET {path} HTTP/1.0\r\nAuthorization: Basic {login}\r\n\r\n").unwrap();
        stream.read_to_string(&mut response).unwrap();
        assert_eq!(response.split(' ').nth(1), Some(expected), "{path} as {user}");
    }
}

#[test]
fn throttled_clients_rejected_batches_and_large_topics_are_named() {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    let prometheus = Prometheus::start(&[cluster.node(1).http_port()], None);
    cluster.wait_ready();
    must(&cluster, "topic create orders --partitions 2 --config max.message.bytes=20000");
    assert!(!cluster.quorate(&["produce", "orders", "--value", &"x".repeat(30_000)], "").ok);
    must(&cluster, "quota set --default-client-id producer_byte_rate=1000");
    let client_id = "a\"} 1\n\\ü";
    let client = ["-X", &format!("client.id={client_id}")];
    kcat_produce(&cluster.bootstrap(), "orders", 1, &client, &format!("{}\n", "x".repeat(12_000)));
    prometheus
        .wait_sum(&format!("kafka_server_produce_throttle_time{{client_id={client_id:?}}} > bool 0"), 1);
    prometheus.wait_sum("kafka_server_brokertopicmetrics_failedproducerequests_total > bool 0", 1);
    prometheus.wait_sum(r#"kafka_log_log_logendoffset{topic="orders",partition="1"}"#, 1);
    prometheus.wait_sum("kafka_server_replicamanager_straypartitionscount", 0);
    must(&cluster, "config set quorate.metrics.partitions.max=0");
    prometheus.wait_sum("quorate_unreported_replicas", 2);
    prometheus.wait_sum(r#"floor(kafka_log_log_size{topic="orders",partition=""} / 1000)"#, 12);
}

#[test]
fn a_listener_at_its_limit_counts_as_blocked_before_the_wait_ends() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, "max.connections=4\n");
    cluster.wait_ready();
    let _clients = [(); 5].map(|()| TcpStream::connect(cluster.bootstrap()).unwrap());
    wait_for("a blocked listener beside an idle one", TIMEOUT, || {
        let scrape = Scrape::of(&[cluster.node(1).http_port()], "/metrics");
        let [full, idle] = ["PLAINTEXT", "CONTROLLER"]
            .map(|name| scrape.sum(&format!("quorate_acceptor_blocked_seconds_total{{listener={name:?}}}")));
        (full > idle + 0.5).then_some(())
    });
}
