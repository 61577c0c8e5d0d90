//! KIP-714: Kafka's tools manage a subscription, and the metrics of real clients appear at `/metrics/clients`.

use std::{
    io::Write as _,
    process::{Child, Command, Stdio},
};

use quorate_core::protocol::apis::ApiKey;
use quorate_tests::{
    clients::{java, kafka_tool, python},
    cluster::{Backend, Cluster, api_versions, http_get, wait_for},
};

use super::{TIMEOUT, series::Scrape};

/// A program that has produced three records, and runs until it is dropped.
struct Producer(Child);

impl Producer {
    fn start(command: &mut Command) -> Self {
        let mut producer =
            Self(command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("a client"));
        producer.0.stdin.as_mut().expect("a pipe").write_all(b"a\nb\nc\n").expect("a running client");
        producer
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn tool(class: &str, bootstrap: &str, arguments: &str) -> String {
    let arguments: Vec<_> =
        ["--bootstrap-server", bootstrap].into_iter().chain(arguments.split(' ')).collect();
    let output = kafka_tool(&format!("org.apache.kafka.tools.{class}"), &arguments, "");
    assert!(output.ok, "{arguments:?}: {}{}", output.stdout, output.stderr);
    output.stdout
}

#[test]
fn telemetry_is_not_advertised_by_default() {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    cluster.wait_ready();
    let node = cluster.node(1);
    let apis = wait_for("ApiVersions", TIMEOUT, || api_versions(node.port()).ok());
    let hidden = [ApiKey::GET_TELEMETRY_SUBSCRIPTIONS.0, ApiKey::PUSH_TELEMETRY.0];
    assert!(apis.iter().all(|(key, ..)| !hidden.contains(key)));
    let (status, text) = wait_for("HTTP", TIMEOUT, || http_get(node.http_port(), "/metrics/clients").ok());
    assert!(status == 404 && text.contains("quorate.telemetry.enable"), "{status} {text}");
}

#[test]
fn java_and_librdkafka_push_metrics_while_they_have_a_subscription() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, "quorate.telemetry.enable=true\n");
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 1);
    let (port, bootstrap) = (cluster.node(1).http_port(), cluster.bootstrap());
    let subscribe =
        "--alter --name s --metrics org.apache.kafka.producer. --interval 200 --match client_id=.*-producer";
    tool("ClientMetricsCommand", &bootstrap, subscribe);
    let described = tool("ConfigCommand", &bootstrap, "--describe --entity-type client-metrics");
    assert!(described.contains("synonyms={DYNAMIC_CLIENT_METRICS_CONFIG:interval.ms=200}"), "{described}");

    let mut console = java("org.apache.kafka.tools.ConsoleProducer");
    // The tool disconnects after 1.5 s without a response. If a push fails by that, the next one follows 5 minutes later.
    console.args(["--request-timeout-ms", "60000"]);
    let _java = Producer::start(console.args(["--bootstrap-server", &bootstrap, "--topic", "orders"]));
    let _librdkafka =
        Producer::start(python("produce_lines.py").args([&bootstrap, "orders", r#"a"\-producer"#]));
    let scrape = || Scrape::of(&[port], "/metrics/clients");
    let sent = r#"kafka_client_producer_topic_record_send_total{client_software_name="apache-kafka-java",topic="orders"}"#;
    let connections = r#"kafka_client_producer_connection_creation_total{client_id="a\"\\-producer"}"#;
    wait_for("Java's metrics", TIMEOUT, || (scrape().sum(sent) >= 3.0).then_some(()));
    wait_for("librdkafka's metrics", TIMEOUT, || (scrape().sum(connections) >= 1.0).then_some(()));

    tool("ClientMetricsCommand", &bootstrap, "--delete --name s");
    wait_for("an empty page", TIMEOUT, || (scrape().text == "# EOF\n").then_some(()));
}
