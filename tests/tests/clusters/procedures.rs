//! Procedures of operators, and mistakes in them.

use std::{fs, process::Command, time::Duration};

use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, http_get, quorate, wait_for},
};

const TIMEOUT: Duration = Duration::from_secs(30);

fn wait_for_readiness(cluster: &mut Cluster, node: u32, text: &str) {
    let port = cluster.node(node).http_port();
    wait_for(text, TIMEOUT, || http_get(port, "/readyz").ok().filter(|(_, page)| page.contains(text)));
}

#[test]
fn a_config_that_counts_only_for_the_bootstrap_is_described_with_its_effective_value() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, "quorate.durability=replicated\n");
    cluster.wait_ready();
    let node = cluster.node(1);
    node.terminate();
    node.set("quorate.durability", "synced");
    node.start();
    wait_for("the warning", TIMEOUT, || node.log_tail().find("quorate.durability=synced has no effect"));
    let args = ["--bootstrap-server", &node.address(), "--describe", "--all", "--broker", "1"];
    let described = kafka_tool("kafka.admin.ConfigCommand", &args, "").stdout;
    assert!(described.contains("  quorate.durability=replicated"), "{described}");
}
