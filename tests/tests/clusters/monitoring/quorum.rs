//! The series of the metadata quorum, on dedicated controllers and a broker.

use quorate_tests::cluster::{Backend, Cluster};

use super::prometheus::Prometheus;

const CONTROLLER: &str = "kafka_controller_kafkacontroller";
const RAFT: &str = "kafka_server_raftmetrics";

fn counts_votes_traffic_and_lag(backend: &Backend) {
    // With two voters, the leader has both votes.
    let mut cluster = Cluster::prepare_apart(2, 1, backend, "");
    [1, 2, 3].into_iter().for_each(|id| cluster.node(id).start());
    let prometheus = Prometheus::start(&[1, 2, 3].map(|id| cluster.node(id).http_port()), None);
    cluster.wait_ready();
    cluster.create_topic("orders", 5, 1);
    prometheus.wait_sum(&format!("count({RAFT}_current_leader > 0)"), 3);
    for (name, count) in [("activebrokercount", 1), ("globaltopiccount", 1), ("globalpartitioncount", 5)] {
        prometheus.wait_sum(&format!("avg({CONTROLLER}_{name}) == sum({CONTROLLER}_{name})"), count);
    }
    prometheus.wait_sum("count(kafka_server_replicamanager_leadercount)", 1);
    prometheus.wait_sum(&format!("count({RAFT}_current_vote == {RAFT}_current_leader)"), 2);
    prometheus.wait_sum(&format!("count({RAFT}_log_end_offset == {RAFT}_high_watermark)"), 3);
    // A follower only responds.
    for (name, nodes) in [("incoming_byte", 3), ("outgoing_byte", 3), ("request", 2), ("response", 2)] {
        let rate = format!("irate(kafka_server_raftchannelmetrics_{name}_total[1m])");
        prometheus.wait_sum(&format!("count({rate} > 0)"), nodes);
    }
    let lagging = format!("{CONTROLLER}_lastappliedrecordlagms > bool 1500");
    prometheus.wait_sum(&lagging, 0);
    cluster.node(1).kill();
    prometheus.wait_sum(&lagging, 2);
    prometheus.wait_sum(&format!("{CONTROLLER}_activebrokercount"), 0);
}

#[test]
fn raftrs_reports_counts_votes_traffic_and_lag() {
    counts_votes_traffic_and_lag(&Backend::Raftrs);
}

#[test]
fn openraft_reports_counts_votes_traffic_and_lag() {
    counts_votes_traffic_and_lag(&Backend::Openraft);
}
