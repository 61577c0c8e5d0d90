//! Kafka's tools with `--bootstrap-controller` (KIP-919), on controllers that are not brokers.

use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster},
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
