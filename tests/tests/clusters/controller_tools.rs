//! Kafka's tools with `--bootstrap-controller` (KIP-919), on controllers that are not brokers, and log levels.

use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, quorate},
};

const QUORUM: &str = "org.apache.kafka.tools.MetadataQuorumCommand";
const FEATURES: &str = "org.apache.kafka.tools.FeatureCommand";
const CLUSTER: &str = "org.apache.kafka.tools.ClusterTool";
const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";

#[test]
fn kafkas_tools_work_with_a_controller_that_is_not_active() {
    let mut cluster = Cluster::prepare_apart(2, 1, &Backend::Raftrs, "");
    for id in cluster.ids() {
        cluster.node(id).start();
    }
    cluster.wait_ready();
    let (active, standby) = if cluster.controller() == 1 { (1, 2) } else { (2, 1) };
    let at = format!("--bootstrap-controller 127.0.0.1:{}", cluster.node(standby).port() + 1);
    let active_port = (cluster.node(active).port() + 1).to_string();
    let defaults = "--entity-type brokers --entity-default";
    for (tool, arguments, expected) in [
        (QUORUM, format!("{at} describe --replication"), "Follower"),
        (FEATURES, format!("{at} describe"), "quorate.metadata.version"),
        (CONFIGS, format!("{at} {defaults} --alter --add-config log.retention.ms=7"), "Completed"),
        (CLUSTER, format!("list-endpoints {at}"), active_port.as_str()),
        (CLUSTER, format!("unregister-controller {at} --id 1"), "is a member of the quorum"),
        (CONFIGS, format!("{at} {defaults} --describe"), "log.retention.ms=7"),
    ] {
        let output = kafka_tool(tool, &arguments.split(' ').collect::<Vec<_>>(), "");
        assert!(
            output.stdout.contains(expected) || output.stderr.contains(expected),
            "{arguments}: {output:?}"
        );
    }
}

/// Operators such as Strimzi's restart a controller only if the others have caught up recently.
#[test]
fn a_killed_voter_of_an_idle_log_is_not_described_as_caught_up() {
    let mut cluster = Cluster::prepare_apart(3, 1, &Backend::Raftrs, "");
    for id in cluster.ids() {
        cluster.node(id).start();
    }
    cluster.wait_ready();
    let standby = cluster.controller() % 3 + 1;
    cluster.node(standby).kill();
    let at = cluster.node(4).address();
    let output = kafka_tool(QUORUM, &["--bootstrap-server", &at, "describe", "--replication"], "");
    let row = output.stdout.lines().find(|line| line.split_whitespace().next() == Some(&standby.to_string()));
    let times: Vec<&str> = row.expect("the voter").split_whitespace().skip(4).take(2).collect();
    assert_eq!(times[0], times[1], "the last fetch and the last catch-up in {output:?}");
}

#[test]
fn a_log_level_changes_without_a_restart() {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    cluster.wait_ready();
    let mut is_logged_after = |change: &str, topic: &str| {
        let arguments =
            format!("--bootstrap-server {} --broker-logger 1 --alter {change}", cluster.bootstrap());
        let output = kafka_tool(CONFIGS, &arguments.split(' ').collect::<Vec<_>>(), "");
        assert!(output.stdout.contains("Completed"), "{output:?}");
        cluster.create_topic(topic, 1, 1);
        let produced = quorate(&["produce", topic, "--bootstrap-server", &cluster.bootstrap()], "record\n");
        assert!(produced.ok, "{produced:?}");
        cluster.node(1).log_tail().contains(&format!("{topic}-0: leader in epoch"))
    };
    assert!(is_logged_after("--add-config quorate_core.partition=DEBUG", "first"));
    assert!(!is_logged_after("--delete-config quorate_core.partition", "second"));
    assert!(is_logged_after("--add-config quorate=DEBUG", "third"));
    assert!(!is_logged_after("--delete-config quorate", "fourth"));
    assert!(cluster.node(1).log_tail().contains("logger quorate has the level info"));
}
