//! Runs a measurement on one node of Quorate, and then on one of Kafka.

use std::{fs, path::PathBuf, process::Command};

use quorate_tests::{
    cluster::{Backend, Cluster},
    kafka::Kafka,
};

use super::{first_acknowledged, output, resident};

pub(super) const NAMES: [&str; 2] = ["quorate", "kafka"];

/// The broker under measurement.
pub(super) struct SingleNode {
    pub(super) bootstrap: String,
    pub(super) pid: u32,
    pub(super) log_dir: PathBuf,
}

/// Returns the results in the order of [`NAMES`]. `configs` are lines for both `server.properties`.
pub(super) fn on_both<T>(configs: &str, mut measure: impl FnMut(&SingleNode) -> T) -> [T; 2] {
    let ours = {
        let configs = format!("offsets.topic.replication.factor=1\n{configs}");
        let mut cluster = Cluster::start_with(1, &Backend::Raftrs, &configs);
        cluster.wait_ready();
        let (bootstrap, node) = (cluster.bootstrap(), cluster.node(1));
        first_acknowledged(&bootstrap);
        measure(&SingleNode { bootstrap, pid: node.pid(), log_dir: node.data() })
    };
    let kafka = Kafka::start(1, configs);
    let bootstrap = kafka.bootstrap();
    first_acknowledged(&bootstrap);
    [ours, measure(&SingleNode { bootstrap, pid: kafka.pids()[0], log_dir: kafka.data(1) })]
}

impl SingleNode {
    pub(super) fn used_bytes(&self) -> f64 {
        used_bytes(self.pid)
    }
}

/// Returns the resident bytes. A JVM's depend on the size of its heap, so only its live objects count.
pub(super) fn used_bytes(pid: u32) -> f64 {
    if !fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|program| program.ends_with("java")) {
        return resident(pid).0 * f64::from(1 << 20);
    }
    let histogram = output(Command::new("jcmd").args([&pid.to_string(), "GC.class_histogram"]));
    histogram.split_whitespace().next_back().and_then(|total| total.parse().ok()).expect("a total")
}
