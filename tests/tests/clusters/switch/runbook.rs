//! Runs the commands of `docs/switching.md` and of the README.

use std::process::Command;

use quorate_tests::{
    cluster::{Backend, Cluster, binary, free_ports, quorate},
    etcd::EtcdServer,
};

use super::{arguments, assert_runs_on, restart, succeeds};
use crate::quickstart::{matches, start_cluster};

const PAGE: &str = include_str!("../../../../docs/switching.md");
const README: &str = include_str!("../../../../README.md");

#[test]
fn the_steps_print_the_output_on_the_page() {
    let (etcd, mut cluster) = (EtcdServer::start(), Cluster::start(3, &Backend::Raftrs));
    cluster.wait_ready();
    let page = PAGE.replace("10.0.0.11:2379", &etcd.address());
    for block in page.split("```").skip(1).step_by(2) {
        let lines = block.strip_prefix("properties").unwrap_or_default().lines();
        for (key, value) in lines.filter_map(|line| line.split_once('=')) {
            cluster.ids().into_iter().for_each(|id| cluster.node(id).set(key, value));
        }
        for step in block.split("\n$ quorate consensus ").skip(1) {
            let (line, expected) = step.split_once('\n').unwrap();
            let output = succeeds(&cluster, line);
            assert!(matches(expected, &output), "{line} printed\n{output}\ninstead of\n{expected}");
        }
    }
    restart(&mut cluster, &[1, 2, 3]);
    cluster.wait_ready();
    assert_runs_on(&cluster, "etcd");
}

#[test]
fn the_readme_switches_a_dev_cluster() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_ports(30).to_string());
    let mut dev = Command::new(binary());
    dev.args(["dev", "--nodes", "3", "--port", &port]).current_dir(&directory);
    let _cluster = start_cluster(&mut dev, directory.path());
    let (server, mut printed) = (format!("--bootstrap-server=127.0.0.1:{port}"), String::new());
    for line in README.lines().filter_map(|line| line.strip_prefix("target/debug/quorate consensus ")) {
        let out = quorate(&arguments(&format!("{line} {server}")), "");
        assert!(out.ok, "{line}: {out:?}");
        printed += &out.stdout;
    }
    assert!(printed.contains("backend: openraft") && printed.contains("finalized generation 2"), "{printed}");
}
