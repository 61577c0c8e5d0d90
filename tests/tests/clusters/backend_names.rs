//! The configuration of nodes before and after a switch of the backend.

use std::{fs, time::Duration};

use quorate_tests::{
    cluster::{Backend, Cluster, http_get, quorate, wait_for},
    etcd::EtcdServer,
};

const TIMEOUT: Duration = Duration::from_secs(60);

fn wait_page(cluster: &mut Cluster, node: u32, path: &str, text: &str) {
    let port = cluster.node(node).http_port();
    wait_for(text, TIMEOUT, || http_get(port, path).ok().filter(|(_, page)| page.contains(text)));
}

/// Starts node 1 with another file, which it rejects.
fn assert_rejected(cluster: &mut Cluster, edit: impl FnOnce(&str) -> String, sentence: &str) {
    let node = cluster.node(1);
    let valid = fs::read_to_string(node.properties()).expect("the properties");
    node.configure(edit);
    node.start();
    assert_eq!(node.wait_exit(TIMEOUT), Some(78), "{}", node.log_tail());
    assert!(node.log_tail().contains(sentence), "{}", node.log_tail());
    node.configure(|_| valid);
}

#[test]
fn nodes_follow_the_recorded_backend_and_start_no_second_cluster() {
    let etcd = EtcdServer::start();
    let east =
        format!("consensus.backend.east=etcd\nconsensus.backend.east.etcd.endpoints={}\n", etcd.address());
    let mut cluster = Cluster::start(2, &Backend::Raftrs);
    cluster.wait_ready();
    cluster.create_topic("before", 1, 2);
    for id in cluster.ids() {
        cluster.node(id).configure(|text| format!("{text}\n{east}"));
    }
    let switched = cluster.quorate(&["consensus", "switch", "--to", "east"], "");
    assert!(switched.ok, "{switched:?}\n{}", cluster.logs());
    wait_page(&mut cluster, 1, "/readyz", r#""generation":2,"switch":{"to":"east","step":"adopted"}"#);
    wait_page(&mut cluster, 1, "/metrics", r#"quorate_consensus_switch_step{step="adopted"} 1"#);
    let meta = cluster.node(1).data().join("meta.properties");
    wait_for("meta.properties", TIMEOUT, || fs::read_to_string(&meta).ok()?.find("quorate.consensus=etcd"));
    // Node 2 leaves the ISR, so that it may return without its records.
    assert_eq!(cluster.node(2).terminate(), Some(0));
    cluster.node(1).kill();

    assert_rejected(&mut cluster, |text| text.replace(&east, ""), "set consensus.backend.east=etcd");
    assert_rejected(&mut cluster, |text| text.replace("=raftrs", "=openraft"), "quorate consensus switch");
    let checked = quorate(&["server", "--check", cluster.node(1).properties().to_str().unwrap()], "");
    assert!(checked.ok && checked.stderr.contains("set consensus=east"), "{checked:?}");

    fs::remove_dir_all(cluster.node(2).data()).unwrap();
    cluster.node(2).set("consensus", "east");
    cluster.node(2).start();
    wait_page(&mut cluster, 2, "/metrics", "quorate_consensus_generation 2");
    cluster.node(1).start();
    cluster.wait_ready();
    assert_eq!(cluster.leaders("before").len(), 1);
}

#[test]
fn a_node_that_has_missed_a_switch_starts_with_the_new_line() {
    let mut cluster = Cluster::start(3, &Backend::Raftrs);
    cluster.wait_ready();
    assert_eq!(cluster.node(3).terminate(), Some(0));
    cluster.node(3).set("consensus", "openraft");
    cluster.node(3).start();
    assert_eq!(cluster.node(3).wait_exit(TIMEOUT), Some(78), "the cluster has not switched yet");

    let switched = cluster.quorate(&["consensus", "switch", "--to", "openraft", "--without", "3"], "");
    assert!(switched.ok, "{switched:?}\n{}", cluster.logs());
    cluster.node(3).start();
    wait_page(&mut cluster, 3, "/metrics", "quorate_consensus_generation 2");
    cluster.wait_ready();
}
