//! Configs of groups: Kafka's `kafka-configs` sets and describes them, and the group's coordinator applies them at once.

use std::time::Duration;

use quorate_consensus::runtime::Runtime;
use quorate_core::{
    metadata::configs::resource_type::{BROKER, GROUP},
    protocol::{
        bodies::{
            ConsumerGroupHeartbeatRequest, DescribeConfigsRequest, FindCoordinatorRequest,
            IncrementalAlterConfigsRequest,
            describe_configs_request::DescribeConfigsResource,
            incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
            text, topic_name,
        },
        client::Client,
    },
};
use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, Output, wait_for},
};

const TIMEOUT: Duration = Duration::from_secs(30);

const EXTRA: &str = "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1\n";

fn configs(bootstrap: &str, arguments: &[&str]) -> Output {
    let group = ["--bootstrap-server", bootstrap, "--entity-type", "groups", "--entity-name", "billing"];
    let arguments: Vec<&str> = group.iter().chain(arguments).copied().collect();
    kafka_tool("org.apache.kafka.tools.ConfigCommand", &arguments, "")
}

fn succeed(bootstrap: &str, arguments: &[&str]) -> String {
    let output = configs(bootstrap, arguments);
    assert!(output.ok, "{arguments:?}: {}{}", output.stdout, output.stderr);
    output.stdout
}

/// The heartbeat interval that the coordinator returns to a member, in ms.
async fn heartbeat_interval(client: &Client) -> Option<i32> {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("billing").into())
        .with_member_id(text("member"))
        .with_instance_id(None)
        .with_rack_id(None)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name("orders")]))
        .with_subscribed_topic_regex(None)
        .with_server_assignor(None)
        .with_topic_partitions(Some(Vec::new()));
    let response = client.call(&request, TIMEOUT).await.ok()?;
    (response.error_code == 0).then_some(response.heartbeat_interval_ms)
}

#[test]
fn kafkas_tool_configures_a_group_and_its_coordinator_applies_the_configs_at_once() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, EXTRA);
    cluster.wait_ready();
    let bootstrap = cluster.bootstrap();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let client = runtime
        .block_on(async { Client::connect(&Runtime::real(), &bootstrap, "test", TIMEOUT).await })
        .expect("a connection");
    let interval = || runtime.block_on(heartbeat_interval(&client));

    // The group does not exist yet.
    let add = "consumer.heartbeat.interval.ms=10000,consumer.session.timeout.ms=50000";
    succeed(&bootstrap, &["--alter", "--add-config", add]);
    let described = succeed(&bootstrap, &["--describe"]);
    let expected = "Dynamic configs for group billing are:\n  \
        consumer.heartbeat.interval.ms=10000 sensitive=false synonyms={\
        DYNAMIC_GROUP_CONFIG:consumer.heartbeat.interval.ms=10000, \
        DEFAULT_CONFIG:group.consumer.heartbeat.interval.ms=5000}\n  \
        consumer.session.timeout.ms=50000 sensitive=false synonyms={\
        DYNAMIC_GROUP_CONFIG:consumer.session.timeout.ms=50000, \
        DEFAULT_CONFIG:group.consumer.session.timeout.ms=45000}\n";
    assert_eq!(described, expected);
    // The first lookup of a coordinator creates `__consumer_offsets`.
    let lookup = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("billing")]);
    runtime.block_on(client.call(&lookup, TIMEOUT)).expect("a response");
    assert_eq!(wait_for("the group's coordinator", TIMEOUT, interval), 10_000);

    let rejected = configs(&bootstrap, &["--alter", "--add-config", "consumer.session.timeout.ms=44999"]);
    let reason = "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.";
    assert!(!rejected.ok && rejected.stderr.contains(reason), "{}{}", rejected.stdout, rejected.stderr);

    succeed(&bootstrap, &["--alter", "--add-config", "consumer.heartbeat.interval.ms=15000"]);
    assert_eq!(interval(), Some(15_000));
    let delete = "consumer.heartbeat.interval.ms,consumer.session.timeout.ms";
    succeed(&bootstrap, &["--alter", "--delete-config", delete]);
    assert_eq!(succeed(&bootstrap, &["--describe"]), "Dynamic configs for group billing are:\n");
    assert_eq!(interval(), Some(1_000), "the interval of a small group");
}

#[tokio::test]
async fn every_described_value_can_be_written_back() {
    let lists =
        "group.streams.assignors=com.example.Other,sticky\ngroup.streams.rack.aware.assignment.tags=a,,a\n";
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, lists);
    cluster.wait_ready();
    let client =
        Client::connect(&Runtime::real(), &cluster.bootstrap(), "test", TIMEOUT).await.expect("a connection");
    for (kind, name) in [(GROUP, "billing"), (BROKER, "1")] {
        let resource =
            DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
        let request =
            DescribeConfigsRequest::default().with_resources(vec![resource.with_configuration_keys(None)]);
        let described = client.call(&request, TIMEOUT).await.expect("a response").results.remove(0).configs;
        let writable = described.into_iter().filter(|config| !config.read_only && config.value.is_some());
        // Kafka describes this key for a broker too, and rejects it.
        let writable = writable.filter(|config| *config.name != *"min.insync.replicas");
        let configs = Vec::from_iter(
            writable.map(|config| AlterableConfig::default().with_name(config.name).with_value(config.value)),
        );
        assert!(configs.len() > 10);
        let resource =
            AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
        let request =
            IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(configs)]);
        let result = client.call(&request, TIMEOUT).await.expect("a response").responses.remove(0);
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);
    }
}
