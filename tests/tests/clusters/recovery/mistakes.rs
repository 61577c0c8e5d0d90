//! The commands on the wrong node, twice and in vain, beside a service manager that restarts each node.

use std::{fs, process::Command};

use quorate_tests::{
    cluster::{Backend, Cluster, binary, http_get, quorate, run, wait_for},
    etcd::EtcdServer,
};

use super::{runbook::*, steps::*};
use crate::procedures::wait_for_readiness;

const RECOVER: &str = "recover server.properties --yes";

/// Prepares a recovery on node 1 alone, and leaves all nodes stopped.
fn prepared_alone() -> Cluster {
    let mut cluster = start(&Backend::Raftrs, "");
    (2..=3).for_each(|id| cluster.node(id).kill());
    cluster.node(1).terminate();
    assert_prints(&cluster, 1, RECOVER, "Generation 2 is prepared.");
    cluster
}

#[test]
fn a_recovery_that_was_never_used_does_not_end_the_cluster() {
    let mut cluster = prepared_alone();
    let prepared = cluster.node(1).data().join("quorate.generation.prepared");
    let content = fs::read(&prepared).unwrap();
    (2..=3).for_each(|id| cluster.node(id).start());
    (2..=3).for_each(|id| cluster.node(id).wait_ready());
    assert_prints(&cluster, 1, "rejoin server.properties", "is now abandoned");
    assert!(!prepared.exists());
    fs::write(&prepared, content).unwrap();
    cluster.node(1).start();
    cluster.wait_ready();
    assert!(!prepared.exists() && client(&cluster, "consensus status").contains("generation 1\n"));
    assert_continues(&cluster, "a");
}

#[test]
fn rejected_voters_do_not_revive_the_old_cluster_and_can_replace_the_recovered_one() {
    let mut cluster = prepared_alone();
    cluster.node(1).start();
    cluster.node(1).wait_ready();
    for has_recovered_node in [true, false] {
        for id in 2..=3 {
            cluster.node(id).start();
            assert_exits(&mut cluster, id, "quorate consensus rejoin");
        }
        if has_recovered_node {
            wipe(&mut cluster, &[1]);
        }
    }
    for id in [1, 3] {
        cluster.node(id).start_with_flags(&["--recovery"]);
        wait_for_readiness(&mut cluster, id, "\"recovery\"");
    }
    assert_prints(&cluster, 2, RECOVER, "Generation 3 is prepared.");
    cluster.node(2).start();
    cluster.wait_ready();
    assert_continues(&cluster, "a");
}

#[test]
fn recoveries_on_every_stopped_controller_give_one_cluster() {
    let mut etcd = EtcdServer::start();
    let mut cluster = start(&Backend::etcd(&etcd.address()), "");
    (1..=3).for_each(|id| cluster.node(id).kill());
    etcd.wipe();
    (1..=3).for_each(|id| assert_prints(&cluster, id, RECOVER, "Generation 2 is prepared."));
    start_all(&mut cluster);
    assert_continues(&cluster, "a");
    // The flag is left in the service's definition.
    (1..=3).for_each(|id| cluster.node(id).kill());
    (1..=3).for_each(|id| cluster.node(id).start_with_flags(&["--recovery"]));
    cluster.wait_ready();
    assert_continues(&cluster, "az");
}

#[test]
fn two_recoveries_that_have_both_served_keep_their_records_and_fail_the_doctor() {
    let mut cluster = prepared_alone();
    assert_prints(&cluster, 2, RECOVER, "Generation 2 is prepared.");
    let bootstrap = |cluster: &mut Cluster, id| cluster.node(id).address();
    for id in 1..=2 {
        cluster.node(id).start();
        cluster.node(id).wait_ready();
        let arguments = ["produce", "orders", "-b", &bootstrap(&mut cluster, id)];
        assert!(quorate(&arguments, &format!("of {id}")).ok);
        cluster.node(id).terminate();
    }
    (1..=2).for_each(|id| cluster.node(id).start());
    for id in 1..=2 {
        cluster.node(id).wait_ready();
        wait_for_readiness(&mut cluster, id, "the cluster is split");
        let doctor = quorate(&["doctor", &bootstrap(&mut cluster, id)], "");
        assert!(!doctor.ok && doctor.stdout.contains("the cluster is split"), "{doctor:?}");
    }
    cluster.node(2).terminate();
    assert_refused(&cluster, 2, "rejoin server.properties", "another recovery or restore");
    let segment = fs::read(cluster.node(2).data().join(format!("orders-0/{:020}.log", 0))).unwrap();
    assert!(String::from_utf8_lossy(&segment).contains("of 2"));
}

#[test]
fn emptied_voters_that_have_read_the_metadata_are_no_majority() {
    let mut cluster = start(&Backend::Raftrs, "");
    wipe(&mut cluster, &[2, 3]);
    for id in 2..=3 {
        cluster.node(id).start();
        let port = cluster.node(id).http_port();
        wait_for("its start", TIMEOUT, || {
            http_get(port, "/readyz").ok().filter(|(_, body)| body.contains("raftrs"))
        });
    }
    cluster.node(1).terminate();
    assert_prints(&cluster, 1, RECOVER, "Voters: 1, 2, 3");
    cluster.node(1).start();
    cluster.wait_ready();
    assert_continues(&cluster, "a");
}

#[test]
fn the_refusal_of_a_recovery_does_not_depend_on_its_target() {
    let etcd = EtcdServer::start();
    let mut on_etcd = start(&Backend::etcd(&etcd.address()), "");
    (1..=3).for_each(|id| on_etcd.node(id).kill());
    assert_refused(&on_etcd, 1, &format!("{RECOVER} --override consensus=raftrs"), "etcd still has it");

    let endpoints =
        format!("consensus.etcd.endpoints=http://{}\nconsensus.etcd.prefix=/other\n", etcd.address());
    let mut on_raft = start(&Backend::Raftrs, &endpoints);
    wipe(&mut on_raft, &[1]);
    assert_refused(
        &on_raft,
        1,
        &format!("{RECOVER} --override consensus=etcd"),
        "the metadata log is not lost",
    );
}

#[test]
fn a_node_without_a_file_is_restored_from_a_pipe() {
    let mut cluster = with_orders(Cluster::prepare(1, &Backend::Raftrs), 1);
    follow(&mut cluster, "Taking a backup");
    cluster.node(1).terminate();
    let properties = fs::read_to_string(cluster.node(1).properties()).unwrap();
    let variables = properties.lines().filter_map(|line| line.split_once('='));
    let variables =
        variables.map(|(key, value)| (format!("KAFKA_{}", key.replace('.', "_").to_uppercase()), value));
    let mut shell = Command::new("sh");
    shell.args(["-c", "cat metadata.backup | \"$0\" consensus restore - --yes"]).arg(binary());
    let restored = run(shell.envs(variables).current_dir(cluster.directory()), "", TIMEOUT);
    assert!(restored.ok && restored.stdout.contains("Generation 11 is prepared."), "{restored:?}");
    start_all(&mut cluster);
    assert_continues(&cluster, "a");
}

#[test]
fn the_new_cluster_of_an_emptied_controller_is_not_taken_for_the_lost_one() {
    let mut cluster = with_orders(Cluster::prepare_apart(1, 1, &Backend::Raftrs, CONFIGS), 1);
    wipe(&mut cluster, &[1]);
    cluster.node(1).start();
    cluster.node(1).wait_ready();
    cluster.node(1).terminate();
    assert_prints(&cluster, 1, "recover server.properties --dry-run", "this recovers no topics");
    let with_broker = format!("{RECOVER} --broker 127.0.0.1:{}", cluster.node(2).port() + 3);
    assert_refused(&cluster, 1, &with_broker, "Keep the directories of all other nodes");
    wipe(&mut cluster, &[1]);
    assert_prints(&cluster, 1, &with_broker, "Generation 2 is prepared.");
    cluster.node(1).start();
    cluster.wait_ready();
    assert_continues(&cluster, "a");
}
