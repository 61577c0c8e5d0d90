//! Consumers with `client.rack` (KIP-392).

use std::{process::Command, time::Duration};

use quorate_tests::{
    clients::{java, kcat_produce, python},
    cluster::{Backend, Cluster, http_get, run, wait_for},
};

const TIMEOUT: Duration = Duration::from_secs(90);
const SELECTOR: &str = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n";

fn has_served(cluster: &mut Cluster, node: u32) -> bool {
    let (_, metrics) = http_get(cluster.node(node).http_port(), "/metrics").unwrap();
    metrics.lines().any(|line| {
        line.starts_with("kafka_server_brokertopicmetrics_bytesout")
            && line.contains("topic=\"near\"")
            && !line.ends_with(" 0")
    })
}

/// `consumer` gets the bootstrap servers and a rack, and prints two records of the topic `near`.
fn reads_from_a_follower_until_it_is_killed(consumer: impl Fn(&str, &str) -> Command) {
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, SELECTOR);
    for id in cluster.ids() {
        cluster.node(id).set("broker.rack", &format!("rack-{id}"));
        // A stall of the machine must not end the redirection.
        cluster.node(id).set("broker.session.timeout.ms", "20000");
        cluster.node(id).start();
    }
    cluster.wait_ready();
    cluster.create_topic("near", 1, 3);
    kcat_produce(&cluster.bootstrap(), "near", 0, &[], "before\n");
    let leader = u32::try_from(cluster.leaders("near").remove(0)).unwrap();
    let (follower, at) = (leader % 3 + 1, cluster.node(leader).address());
    let mut consumer = consumer(&at, &format!("rack-{follower}"));
    std::thread::scope(|threads| {
        let consumed = threads.spawn(|| run(&mut consumer, "", TIMEOUT));
        wait_for("a fetch from the follower", TIMEOUT, || has_served(&mut cluster, follower).then_some(()));
        assert!(!has_served(&mut cluster, leader));
        cluster.node(follower).kill();
        kcat_produce(&at, "near", 0, &[], "after\n");
        let consumed = consumed.join().unwrap();
        assert_eq!(consumed.stdout, "before\nafter\n", "{}", consumed.stderr);
    });
}

#[test]
fn the_java_consumer_reads_in_its_rack() {
    reads_from_a_follower_until_it_is_killed(|at, rack| {
        let mut consumer = java("org.apache.kafka.tools.consumer.ConsoleConsumer");
        consumer.args("--topic near --partition 0 --offset earliest --max-messages 2".split(' '));
        consumer.args(["--bootstrap-server", at, "--command-property", &format!("client.rack={rack}")]);
        consumer
    });
}

#[test]
fn librdkafka_reads_in_its_rack() {
    reads_from_a_follower_until_it_is_killed(|at, rack| {
        let mut consumer = python("rack.py");
        consumer.args([at, rack, "near", "2"]);
        consumer
    });
}
