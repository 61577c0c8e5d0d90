//! The start of a cluster, in every order of nodes and with any node missing, and its stop.

use std::{fs, net::TcpListener, time::Duration};

use bytes::Bytes;
use quorate_consensus::{
    ids::{Offset, TopicId},
    runtime::Runtime,
};
use quorate_core::protocol::{
    bodies::{InitProducerIdRequest, ListOffsetsRequest, MetadataRequest, list_offsets_request, topic_name},
    client::{Client, ClientError},
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    produce::{ProducePartition, ProduceRequest},
    topics::TopicRef,
};
use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, api_versions, http_get, wait_for},
    etcd::EtcdServer,
};

const ORDERS: [[u32; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];

/// Waits until the node responds to ApiVersions, which needs no other node.
fn wait_for_api_versions(cluster: &mut Cluster, id: u32) {
    let port = cluster.node(id).port();
    let apis = wait_for("ApiVersions", Duration::from_secs(5), || api_versions(port).ok());
    assert!(apis.iter().any(|(key, ..)| *key == 18), "{apis:?}");
}

fn readyz(cluster: &mut Cluster, id: u32) -> (u16, String) {
    let port = cluster.node(id).http_port();
    wait_for("/readyz", Duration::from_secs(5), || http_get(port, "/readyz").ok())
}

fn starts_in_order(backend: &Backend, order: [u32; 3]) {
    let mut cluster = Cluster::prepare(3, backend);
    for id in order {
        cluster.node(id).start();
        wait_for_api_versions(&mut cluster, id);
    }
    cluster.wait_ready();
    cluster.create_topic("first", 1, 3);
}

#[test]
fn a_cluster_on_raftrs_starts_in_every_order() {
    ORDERS.into_iter().for_each(|order| starts_in_order(&Backend::Raftrs, order));
}

#[test]
fn a_cluster_on_openraft_starts_with_any_node_first() {
    ORDERS.into_iter().step_by(2).for_each(|order| starts_in_order(&Backend::Openraft, order));
}

#[test]
fn a_cluster_on_etcd_starts_in_every_order_and_with_any_node_missing() {
    let etcd = EtcdServer::start();
    for order in ORDERS {
        let mut cluster = Cluster::prepare(3, &Backend::etcd(&etcd.address()));
        for id in &order[..2] {
            cluster.node(*id).start();
            wait_for_api_versions(&mut cluster, *id);
        }
        cluster.wait_ready();
        cluster.create_topic("first", 1, 2);
        cluster.node(order[2]).start();
        cluster.wait_ready();
    }
}

#[test]
fn only_the_bootstrap_waits_for_a_missing_voter() {
    for missing in 1..=3 {
        let mut cluster = Cluster::prepare(3, &Backend::Raftrs);
        let present: Vec<u32> = (1..=3).filter(|id| *id != missing).collect();
        for id in &present {
            cluster.node(*id).start();
            wait_for_api_versions(&mut cluster, *id);
        }
        for id in &present {
            let missing_voter = format!("node {missing} at");
            wait_for("the missing voter in /readyz", Duration::from_secs(10), || {
                let (status, body) = readyz(&mut cluster, *id);
                (status == 503 && body.contains(&missing_voter) && body.contains("bootstrapping"))
                    .then_some(())
            });
        }
        cluster.node(missing).start();
        cluster.wait_ready();
        cluster.create_topic("kept", 1, 3);
        for id in 1..=3 {
            cluster.node(id).kill();
        }
        for id in &present {
            cluster.node(*id).start();
            wait_for_api_versions(&mut cluster, *id);
        }
        cluster.wait_ready();
        assert_eq!(cluster.leaders("kept").len(), 1);
    }
}

/// For immediate responses, on a busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks the responses to Kafka's requests before the first active controller.
async fn check_responses_without_controller(address: &str) {
    let runtime = Runtime::real();
    let client = Client::connect(&runtime, address, "test", RESPONSE_TIMEOUT).await.expect("a connection");
    let name = topic_name("some");

    let topic = TopicRef::Id(TopicId::default());
    let partitions = vec![ProducePartition { topic: topic.clone(), index: 0, records: Some(Bytes::new()) }];
    let produce = ProduceRequest {
        acks: -1,
        timeout_ms: 1_000,
        partitions: partitions.into(),
        ..ProduceRequest::default()
    };
    let response = client.produce(&produce, RESPONSE_TIMEOUT).await.expect("a response to Produce");
    assert_eq!(response.partitions[0].error, ErrorCode::NOT_LEADER_OR_FOLLOWER);

    let partitions = vec![FetchPartition::new(topic, 0, Offset(0), 1 << 20)];
    let response =
        client.fetch(&FetchRequest { partitions, ..FetchRequest::default() }, RESPONSE_TIMEOUT).await;
    assert_eq!(response.expect("a response to Fetch").partitions[0].error, ErrorCode::NOT_LEADER_OR_FOLLOWER);

    let partition = list_offsets_request::ListOffsetsPartition::default().with_timestamp(-1);
    let one =
        list_offsets_request::ListOffsetsTopic::default().with_name(name).with_partitions(vec![partition]);
    let response = client.call(&ListOffsetsRequest::default().with_topics(vec![one]), RESPONSE_TIMEOUT).await;
    let response = response.expect("a response to ListOffsets");
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER.0);

    let response =
        client.call(&InitProducerIdRequest::default().with_transactional_id(None), RESPONSE_TIMEOUT).await;
    let response = response.expect("a response to InitProducerId");
    assert_eq!(response.error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS.0);

    // A response without a cluster id crashes librdkafka.
    let metadata = client.call(&MetadataRequest::default(), Duration::from_secs(1)).await;
    assert!(matches!(metadata, Err(ClientError::Timeout(_))), "{metadata:?}");
}

/// Checks the first of three nodes before there is an active controller.
fn check_node_without_controller(backend: &Backend) {
    let mut cluster = Cluster::prepare(3, backend);
    cluster.node(1).start();
    wait_for_api_versions(&mut cluster, 1);
    let (status, body) = readyz(&mut cluster, 1);
    assert_eq!(status, 503, "{body}");
    let port = cluster.node(1).http_port();
    assert_eq!(http_get(port, "/livez").expect("a response").0, 200);
    let address = cluster.node(1).address();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(check_responses_without_controller(&address));
    if *backend != Backend::Raftrs {
        return;
    }
    // Kafka's tool must report a timeout and not an empty cluster. Its default timeout is a minute.
    let config = cluster.directory().join("client.properties");
    fs::write(&config, "request.timeout.ms=1000\ndefault.api.timeout.ms=2000\n").expect("a file");
    let config = config.to_str().expect("a path in UTF-8");
    let arguments = ["--bootstrap-server", &address, "--command-config", config, "--list"];
    let listed = kafka_tool("org.apache.kafka.tools.TopicCommand", &arguments, "");
    assert!(!listed.ok && listed.stdout.to_lowercase().contains("timed out"), "{listed:?}");
}

#[test]
fn a_node_without_an_active_controller_returns_retriable_errors_and_is_not_ready() {
    // Accepts connections without a response, as a paused etcd does.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let etcd = Backend::etcd(&silent.local_addr().expect("an address").to_string());
    std::thread::scope(|threads| {
        for backend in [Backend::Raftrs, Backend::Openraft, etcd] {
            threads.spawn(move || check_node_without_controller(&backend));
        }
    });
}

#[test]
fn the_stop_of_a_healthy_cluster_logs_no_warning() {
    // A loaded machine must not cause warnings about timeouts.
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, "broker.session.timeout.ms=9000\n");
    cluster.wait_ready();
    cluster.create_topic("t", 3, 3);
    for id in cluster.ids() {
        assert_eq!(cluster.node(id).terminate(), Some(0));
        let log = cluster.node(id).log_tail();
        let stop = log.rsplit("controlled shutdown started").next().expect("a part");
        assert!(stop.ends_with("stopped") && !stop.contains(" WARN ") && !stop.contains(" ERROR "), "{log}");
    }
}
