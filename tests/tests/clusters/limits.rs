//! Limits of connections and requests, and their lines in the log.

use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    net::TcpStream,
    process::Command,
    time::Duration,
};

use quorate_consensus::runtime::Runtime;
use quorate_core::protocol::{
    bodies::{IncrementalAlterConfigsRequest, StrBytes, incremental_alter_configs_request},
    client::Client,
};
use quorate_tests::cluster::{
    Backend, Background, Cluster, api_versions, binary, http_get, quorate, wait_for,
};

const TIMEOUT: Duration = Duration::from_secs(30);

async fn configure(address: &str, broker: &'static str, name: &'static str, value: &'static str) {
    let client = Client::connect(&Runtime::real(), address, "test", TIMEOUT).await.expect("a connection");
    let change = incremental_alter_configs_request::AlterableConfig::default()
        .with_name(StrBytes::from_static_str(name))
        .with_value(Some(StrBytes::from_static_str(value)));
    let resource = incremental_alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(StrBytes::from_static_str(broker))
        .with_configs(vec![change]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let altered = client.call(&request, TIMEOUT).await.expect("a response");
    let errors: Vec<i16> = altered.responses.iter().map(|response| response.error_code).collect();
    assert_eq!(errors, [0], "{altered:?}");
}

/// The number of 5 concurrent connections that receive a response.
fn served_connections(port: u16) -> usize {
    const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];
    let streams: Vec<TcpStream> =
        (0..5).filter_map(|_| TcpStream::connect(("127.0.0.1", port)).ok()).collect();
    let is_served = |mut stream: &TcpStream| {
        stream.set_read_timeout(Some(TIMEOUT)).is_ok()
            && stream.write_all(&API_VERSIONS).is_ok()
            && stream.read_exact(&mut [0; 4]).is_ok()
    };
    streams.iter().filter(|stream| is_served(stream)).count()
}

#[test]
fn a_dynamic_connection_limit_applies_after_a_restart() {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    cluster.wait_ready();
    let node = cluster.node(1);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(configure(&node.address(), "1", "max.connections.per.ip", "3"));
    let port = node.port();
    let is_limited = || (served_connections(port) == 3).then_some(());
    wait_for("the limit", TIMEOUT, is_limited);
    node.kill();
    node.start();
    node.wait_ready();
    wait_for("the limit after the restart", TIMEOUT, is_limited);
}

#[test]
fn idle_connections_leave_every_internal_listener_usable() {
    const DESCRIPTORS: usize = 256;
    let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, "quorate.shards=1\n");
    let log = cluster.directory().join("log");
    let node = cluster.node(1);
    let mut command = Command::new("prlimit");
    command.arg(format!("--nofile={DESCRIPTORS}")).arg(binary()).arg("server").arg(node.properties());
    let _node = Background(command.stderr(File::create(&log).expect("a log")).spawn().expect("a process"));
    let is_ready = || http_get(node.http_port(), "/readyz").ok().filter(|(status, _)| *status == 200);
    wait_for("the node", TIMEOUT, is_ready);
    let (controller, internal) = (node.port() + 1, node.port() + 3);
    for (listener, port) in [("CONTROLLER", controller), ("INTERNAL", internal), ("HTTP", node.http_port())] {
        let connect = |_| TcpStream::connect(("127.0.0.1", port)).expect("a connection");
        let _idle: Vec<TcpStream> = (0..DESCRIPTORS).map(connect).collect();
        wait_for("readiness", TIMEOUT, is_ready);
        for port in [node.port(), controller, internal] {
            wait_for("a response", TIMEOUT, || api_versions(port).ok());
        }
        let log = fs::read_to_string(&log).expect("the log");
        let evicted = format!("listener=\"{listener}\" peer=127.0.0.1 limit=16");
        assert!(log.contains(&evicted) && !log.contains("Too many open files"), "{log}");
    }
}

/// A request of header version 1 with its length prefix.
fn request(key: i16, version: i16, client_id: &str, body: &[u8]) -> Vec<u8> {
    let length = i16::try_from(client_id.len()).expect("a short id").to_be_bytes();
    let frame =
        [&key.to_be_bytes()[..], &version.to_be_bytes(), &[0; 4], &length, client_id.as_bytes(), body];
    let frame = frame.concat();
    [&i32::try_from(frame.len()).expect("a short frame").to_be_bytes()[..], &frame].concat()
}

#[test]
fn a_connection_that_the_node_closes_is_logged_with_peer_client_id_and_cause() {
    let configs = "socket.request.max.bytes=500000\nconnections.max.idle.ms=3000\n";
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, configs);
    cluster.wait_ready();
    let node = cluster.node(1);
    let many_topics = [&100_001_i32.to_be_bytes()[..], &[0; 200_002]].concat();
    for (key, version, client_id, body, cause) in [
        (0, 8, "large", &vec![0; 500_000][..], "socket.request.max.bytes"),
        (3, 1, "many", &many_topics, "METADATA version 1: the message has too many elements"),
        (999, 0, "unknown", &[], "version 0 is not supported"),
        (0, 2, "old", &[], "PRODUCE version 2 is not supported"),
        (18, 0, "idle", &[], "connections.max.idle.ms"),
    ] {
        let mut stream = TcpStream::connect(node.address()).expect("a connection");
        // The node may close the connection before the end of the request.
        let _ = stream.write_all(&request(key, version, client_id, body));
        let fields = format!("peer=127.0.0.1 client_id=\"{client_id}\"");
        let line = wait_for(client_id, TIMEOUT, || {
            node.log_tail().lines().find(|line| line.ends_with(&fields)).map(str::to_owned)
        });
        assert!(line.contains(cause), "{line}");
    }
}

#[test]
fn produce_strips_line_ends_splits_batches_and_stops_at_a_line_above_a_limit() {
    let configs = "socket.request.max.bytes=20000\nmessage.max.bytes=15000\n";
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, configs);
    cluster.wait_ready();
    let run = |command, topic, input: &str| quorate(&[command, topic, "-b", &cluster.bootstrap()], input);
    // Together the lines exceed both limits.
    let lines = format!("{}\n", "a".repeat(1000)).repeat(50);
    for (topic, size, limit) in [
        ("batch", 16_000, "max.message.bytes"),
        ("request", 19_990, "socket.request.max.bytes"),
        ("line", 300_000, "socket.request.max.bytes"),
    ] {
        let input = format!("{}{}\r\nlast\r\n", lines.replace('\n', "\r\n"), "x".repeat(size));
        let error = run("produce", topic, &input).stderr;
        let parts = [limit, &format!("has {size} bytes"), "acknowledged up to line 50"];
        assert!(parts.iter().all(|part| error.contains(part)), "{error}");
        assert!(run("consume", topic, "").stdout == lines, "{topic}");
    }
}
