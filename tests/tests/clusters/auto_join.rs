//! Clusters without an operator: voters that join by themselves, `set-voters`, and a broker that waits after a loss.

use std::{fs, time::Duration};

use quorate_tests::{
    cluster::{Backend, Cluster, Output, quorate, wait_for},
    etcd::EtcdServer,
};
use serde_json::json;

use crate::{json_output::assert_local_fields, procedures::wait_for_readiness};

const KEYS: &str = "controller.quorum.auto.join.enable=true\nquorate.log.loss.action=wait\n";

/// Restarts a node with the disk that it had before the last call, or first with an empty one.
fn swap_disk(cluster: &mut Cluster, id: u32) {
    let node = cluster.node(id);
    node.kill();
    let (data, aside) = (node.data(), [node.data().with_file_name("a"), node.data().with_file_name("b")]);
    let (free, other) = if aside[0].exists() { (&aside[1], &aside[0]) } else { (&aside[0], &aside[1]) };
    fs::rename(&data, free).expect("a rename");
    if other.exists() {
        fs::rename(other, &data).expect("a rename");
    }
    node.start();
}

fn wait_for_join(cluster: &mut Cluster, id: u32) {
    let node = cluster.node(id);
    wait_for("the node joins", Duration::from_secs(30), || {
        node.log_tail().find("this controller is a voter")
    });
}

fn voters(cluster: &mut Cluster, count: u32) -> String {
    let voters = (1..=count).map(|id| format!("{id}@127.0.0.1:{}", cluster.node(id).port() + 1));
    voters.collect::<Vec<_>>().join(",")
}

fn set_voters(cluster: &mut Cluster, count: u32, flags: &[&str]) -> Output {
    let (list, address) = (voters(cluster, count), cluster.node(1).address());
    quorate(&[&["consensus", "set-voters", &list, "-b", &address], flags].concat(), "")
}

fn grows_replaces_and_shrinks(backend: &Backend) {
    let mut cluster = Cluster::prepare_with(3, backend, KEYS);
    let first = voters(&mut cluster, 1);
    cluster.node(1).set("controller.quorum.voters", &first);
    cluster.node(1).start();
    cluster.wait_ready();
    [2, 3].into_iter().for_each(|id| cluster.node(id).start());
    [2, 3].into_iter().for_each(|id| wait_for_join(&mut cluster, id));
    for _disk in ["empty", "old"] {
        swap_disk(&mut cluster, 3);
        wait_for_join(&mut cluster, 3);
    }

    let refused = set_voters(&mut cluster, 1, &["--consensus", "etcd"]);
    assert!(!refused.ok && refused.stderr.contains("consensus switch --to etcd"), "{refused:?}");
    assert!(set_voters(&mut cluster, 2, &["--dry-run"]).stdout.contains("would remove node 3"));
    for _repeated in 0..2 {
        let changed = set_voters(&mut cluster, 1, &[]);
        assert!(changed.stdout.ends_with("the voters are 1\n"), "{changed:?}");
    }
    wait_for_readiness(&mut cluster, 3, "is not a voter");
    cluster.node(2).kill();
    cluster.node(2).start();
    wait_for_join(&mut cluster, 2);
    assert_eq!(set_voters(&mut cluster, 3, &["--remove-only"]).stdout, "the voters are 1, 2\n");
    assert!(set_voters(&mut cluster, 3, &[]).stdout.ends_with("the voters are 1, 2, 3\n"));
    // The metadata changes with the votes of both nodes.
    cluster.node(1).kill();
    assert!(
        quorate(
            &["topic", "create", "after", "--replication-factor", "1", "-b", &cluster.node(2).address()],
            ""
        )
        .ok
    );
}

#[test]
fn voters_join_and_are_replaced_on_raftrs() {
    grows_replaces_and_shrinks(&Backend::Raftrs);
}

#[test]
fn voters_join_and_are_replaced_on_openraft() {
    grows_replaces_and_shrinks(&Backend::Openraft);
}

#[test]
fn an_emptied_voter_with_a_last_replica_votes_and_waits_for_the_command() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, KEYS);
    cluster.wait_ready();
    cluster.create_topic("sole", 3, 1);
    swap_disk(&mut cluster, 3);
    wait_for_join(&mut cluster, 3);
    wait_for_readiness(&mut cluster, 3, "quorate broker accept-loss 3");
    let address = cluster.node(3).address();
    let accept = |node, answer| quorate(&["broker", "accept-loss", node, "-b", &address], answer);
    assert!(accept("2", "yes\n").stderr.contains("does not wait"));
    let declined = accept("3", "no\n");
    assert!(!declined.ok && declined.stdout.contains("  sole-"), "{declined:?}");
    let lost =
        json!({ "lost_partitions": [{ "topic": "sole" }], "accepted": false, "error": "not confirmed" });
    assert_local_fields(&format!("broker accept-loss 3 -b {address}"), lost);
    assert!(accept("3", "yes\n").ok);
    cluster.wait_ready();
}

#[test]
fn a_new_installation_on_an_old_prefix_of_etcd_is_named_as_a_cause() {
    let etcd = EtcdServer::start();
    let mut cluster = Cluster::start_with(1, &Backend::etcd(&etcd.address()), KEYS);
    cluster.wait_ready();
    cluster.create_topic("sole", 1, 1);
    assert!(set_voters(&mut cluster, 1, &["--consensus", "etcd"]).stdout.contains("nothing to change"));
    cluster.node(1).terminate();
    swap_disk(&mut cluster, 1);
    wait_for_readiness(&mut cluster, 1, "set another consensus.etcd.prefix");
    assert!(quorate(&["broker", "accept-loss", "1", "--yes", "-b", &cluster.bootstrap()], "").ok);
    cluster.wait_ready();
}
