//! Nodes, etcd and commands with host names whose lookups take longer than any timeout for connecting.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use quorate_tests::{
    cluster::{Backend, Cluster, binary, quorate, run, wait_for},
    etcd::EtcdServer,
};

const TIMEOUT: Duration = Duration::from_secs(60);

fn build_resolver(directory: &Path) -> PathBuf {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clusters/slow_lookups.c");
    let library = directory.join("slow_lookups.so");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-DLOOKUP_MS=3200", "-o"]).arg(&library).arg(source).arg("-ldl");
    let built = run(&mut cc, "", TIMEOUT);
    assert!(built.ok, "{built:?}");
    library
}

/// Starts three nodes that reach each other by name. Only the client listeners have an address.
fn start(backend: &Backend) -> (Cluster, PathBuf) {
    let mut cluster = Cluster::prepare(3, backend);
    let resolver = build_resolver(cluster.directory());
    let voters = [1, 2, 3].map(|id| format!("{id}@node{id}.test:{}", cluster.node(id).port() + 1)).join(",");
    for id in cluster.ids() {
        let node = cluster.node(id);
        let (client, controller, internal) = (node.address(), node.port() + 1, node.port() + 3);
        let named = format!("CONTROLLER://node{id}.test:{controller},INTERNAL://node{id}.test:{internal}");
        node.set("advertised.listeners", &format!("PLAINTEXT://{client},{named}"));
        node.set("controller.quorum.voters", &voters);
        node.preload(&resolver);
        node.start();
    }
    cluster.wait_ready();
    (cluster, resolver)
}

/// Replaces the active controller, and waits until its next process has replicated a record.
fn check_failover(cluster: &mut Cluster) {
    cluster.create_topic("named", 3, 3);
    let first = cluster.controller();
    cluster.node(first).kill();
    let bootstrap = cluster.bootstrap();
    for partition in ["0", "1", "2"] {
        let out = quorate(
            &["produce", "named", "--partition", partition, "-b", &bootstrap, "--timeout", "40"],
            "v\n",
        );
        assert!(out.ok, "{out:?}\n{}", cluster.logs());
    }
    cluster.node(first).start();
    wait_for("three replicas in every ISR", TIMEOUT, || {
        let described = quorate(&["topic", "describe", "named", "-b", &bootstrap], "").stdout;
        let isrs = described.split("isr ").skip(1).filter_map(|rest| rest.split_whitespace().next());
        (isrs.filter(|isr| isr.split(',').count() == 3).count() == 3).then_some(())
    });
    let log = std::fs::read_to_string(cluster.node(first).properties().with_file_name("quorate.log"));
    assert!(log.is_ok_and(|log| log.contains("slow lookup of a host name")), "{}", cluster.logs());
}

#[test]
fn a_cluster_on_raft_starts_fails_over_and_serves_commands() {
    let (mut cluster, resolver) = start(&Backend::Raftrs);
    check_failover(&mut cluster);
    let mut list = Command::new(binary());
    let bootstrap = format!("node1.test:{}", cluster.node(1).port());
    list.env("LD_PRELOAD", resolver).args(["topic", "list", "--timeout", "30", "-b", &bootstrap]);
    let listed = run(&mut list, "", TIMEOUT);
    assert!(listed.ok && listed.stdout.contains("named"), "{listed:?}");
}

#[test]
fn a_cluster_on_etcd_starts_and_fails_over() {
    let etcd = EtcdServer::start();
    let (mut cluster, _) = start(&Backend::etcd(&etcd.address().replace("127.0.0.1", "etcd.test")));
    check_failover(&mut cluster);
}
