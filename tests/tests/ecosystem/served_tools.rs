//! Runs the same command lines through Kafka's jars and through `quorate tool`, on one cluster.

use quorate_tests::{
    clients::{java, script},
    cluster::binary,
};

use crate::brokers::Brokers;

const CONFIGS: &str = "group.initial.rebalance.delay.ms=0\n\
                       offsets.topic.num.partitions=1\n\
                       authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                       super.users=User:ANONYMOUS\n";

#[test]
fn the_served_tools_have_the_output_and_the_exit_codes_of_kafkas() {
    let (brokers, directory) = (Brokers::start(CONFIGS), tempfile::tempdir().unwrap());
    let files = ["topics", "configs", "acls", "records", "groups", "cluster"];
    let mut comparison = java("Comparison");
    comparison.args(files.map(|name| script(&format!("tools/served/{name}.txt"))));
    comparison.env("QUORATE", binary()).env("BROKERS", brokers.bootstrap()).current_dir(&directory);
    assert!(comparison.status().unwrap().success());
}
