//! The replacement of the replicas on disks that fail or stay slow.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use quorate_tests::cluster::{Backend, Cluster, quorate, run, wait_for};
use serde_json::{Value, json};

use crate::{
    balancer::{TIMEOUT, TIMES, await_status, command, replicas},
    histories::{PARTITIONS, check_history},
    upgrade,
};

fn second_disk(cluster: &mut Cluster, node: u32) -> PathBuf {
    cluster.node(node).data().with_file_name("second")
}

fn start_with_two_disks(cluster: &mut Cluster) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clusters/faulty_disks.c");
    let library = cluster.directory().join("faulty_disks.so");
    let built =
        run(Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(source), "", TIMEOUT);
    assert!(built.ok, "{built:?}");
    for id in cluster.ids() {
        let (second, node) = (second_disk(cluster, id), cluster.node(id));
        node.set("log.dirs", &format!("{},{}", node.data().display(), second.display()));
        node.preload(&library);
        node.start();
    }
    cluster.wait_ready();
}

/// Creates `history` with one record, on the second disks of its leader 3 and its follower 2.
fn create_on_second_disks(cluster: &mut Cluster) {
    command(
        cluster,
        "topic create history --replication-factor 2 --partitions 1 --config min.insync.replicas=1",
    );
    command(cluster, "topic reassign history --partition 0 --replicas 3,2");
    assert!(cluster.quorate(&["produce", "history"], "first").ok);
    for node in [2, 3] {
        let disk = second_disk(cluster, node);
        command(
            cluster,
            &format!("broker move-replica {node} --topic history --partition 0 --to {}", disk.display()),
        );
    }
}

fn fail_second_disk(cluster: &mut Cluster, node: u32) {
    fs::write(second_disk(cluster, node).with_extension("failed"), "").unwrap();
    wait_for("an offline disk", TIMEOUT, || {
        let _ = cluster.quorate(&["produce", "history", "--timeout", "2"], "later");
        cluster.node(node).log_tail().contains("is offline").then_some(())
    });
}

fn repair_second_disk(cluster: &mut Cluster, node: u32) {
    cluster.node(node).terminate();
    fs::remove_file(second_disk(cluster, node).with_extension("failed")).unwrap();
    cluster.node(node).start();
    cluster.node(node).wait_ready();
}

fn lose_leader_during_a_move(cluster: &mut Cluster) {
    command(cluster, "topic reassign history --partition 0 --replicas 3,1 --no-wait");
    let (disk, node) = (second_disk(cluster, 3), cluster.node(3));
    node.kill();
    fs::remove_dir_all(&disk).and_then(|()| fs::remove_file(disk.with_extension("failed"))).unwrap();
    let accepted = quorate(&["log-dirs", "accept-loss", node.properties().to_str().unwrap()], "");
    assert!(accepted.ok, "{accepted:?}");
    node.start();
    node.wait_ready();
}

fn upgraded_cluster(is_held: bool) -> Cluster {
    let (mut cluster, _) = upgrade::open("17e99db", "raftrs");
    wait_for("the upgrade", TIMEOUT, || is_finalized(&cluster, "share.version").then_some(()));
    for id in cluster.ids() {
        cluster.node(id).kill();
        cluster.node(id).set("quorate.metadata.version.auto.upgrade", &(!is_held).to_string());
    }
    start_with_two_disks(&mut cluster);
    create_on_second_disks(&mut cluster);
    cluster
}

fn is_finalized(cluster: &Cluster, feature: &str) -> bool {
    let table = command(cluster, "feature describe");
    table.lines().find_map(|line| line.strip_prefix(feature)?.split_whitespace().next()).unwrap() != "0"
}

#[test]
fn an_offline_replica_fails_a_rebalance_without_a_destination_and_is_replaced_when_there_is_one() {
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, TIMES);
    start_with_two_disks(&mut cluster);
    create_on_second_disks(&mut cluster);
    command(&cluster, "broker cordon 1");
    fail_second_disk(&mut cluster, 2);
    await_status(&cluster, "of an offline disk of broker 2 stay");
    let out = cluster.quorate(&["rebalance", "--json"], "");
    let result: Value = serde_json::from_str(&out.stdout).unwrap();
    assert!(!out.ok, "{out:?}");
    assert_eq!(
        result.get("offline_replicas"),
        Some(&json!([{ "topic": "history", "partition": 0, "broker": 2 }]))
    );

    command(&cluster, "broker uncordon 1");
    wait_for("the replacement", TIMEOUT, || (replicas(&cluster, 2) == 0).then_some(()));
    cluster.node(3).terminate();
    assert!(command(&cluster, "consume history").starts_with("first\n"));
}

#[test]
fn an_upgraded_cluster_elects_no_empty_replica_while_an_offline_disk_has_the_last_copy() {
    let mut cluster = upgraded_cluster(false);
    wait_for("the feature", TIMEOUT, || is_finalized(&cluster, "quorate.mirror.version").then_some(()));
    fail_second_disk(&mut cluster, 2);
    cluster.node(2).terminate();
    cluster.node(2).start();
    cluster.node(2).wait_ready();
    fail_second_disk(&mut cluster, 3);
    lose_leader_during_a_move(&mut cluster);
    command(&cluster, "topic alter history --config unclean.leader.election.enable=true");
    assert!(!cluster.quorate(&["produce", "history", "--timeout", "5"], "instead").ok);
    repair_second_disk(&mut cluster, 2);
    assert!(command(&cluster, "consume history --timeout 60").starts_with("first\n"));
}

#[test]
fn a_failed_disk_ends_the_process_until_a_held_upgrade_is_finalized() {
    let mut cluster = upgraded_cluster(true);
    assert!(command(&cluster, "feature describe").contains("quorate.mirror.version is held"));
    fs::write(second_disk(&mut cluster, 2).with_extension("failed"), "").unwrap();
    assert!(cluster.quorate(&["produce", "history"], "later").ok);
    assert_ne!(cluster.node(2).wait_exit(TIMEOUT), Some(0));
    cluster.node(2).start();
    assert_ne!(cluster.node(2).wait_exit(TIMEOUT), Some(0));
    assert!(cluster.node(2).log_tail().contains("quorate feature upgrade"));

    command(&cluster, "feature upgrade");
    cluster.node(2).start();
    cluster.node(2).wait_ready();
    assert!(command(&cluster, "consume history").starts_with("first\n"));
}

#[test]
fn a_broker_that_stays_slow_is_demoted_and_then_replaced() {
    let mut cluster = Cluster::prepare_apart(1, 4, &Backend::Raftrs, TIMES);
    start_with_two_disks(&mut cluster);
    cluster.create_topic("history", u32::try_from(PARTITIONS).unwrap(), 3);
    let acknowledged = check_history(&mut cluster, "slow-disk", 30, |cluster| {
        assert!(replicas(cluster, 5) > 0);
        for disk in [cluster.node(5).data(), second_disk(cluster, 5)] {
            fs::write(disk.with_extension("slow"), "").unwrap();
        }
        await_status(cluster, "broker 5 are replaced if it is still demoted");
        wait_for("the replacement", TIMEOUT, || (replicas(cluster, 5) == 0).then_some(()));
    });
    assert!(acknowledged > 0);
}
