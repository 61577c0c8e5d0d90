//! Procedures of operators, and mistakes in them.

use std::{fs, process::Command, time::Duration};

use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, http_get, program, quorate, run, wait_for},
};

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn wait_for_readiness(cluster: &mut Cluster, node: u32, text: &str) {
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
    let described = kafka_tool("org.apache.kafka.tools.ConfigCommand", &args, "").stdout;
    assert!(described.contains("  quorate.durability=replicated"), "{described}");
}

#[test]
fn a_broker_that_was_restored_from_a_backup_does_not_truncate_the_other_replicas() {
    let mut cluster = Cluster::prepare_apart(1, 3, &Backend::Raftrs, "");
    (1..=4).for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 3);
    let (bootstrap, data) = (cluster.bootstrap(), cluster.node(4).data());
    let produce =
        |value| assert!(quorate(&["produce", "orders", "--acks", "all", "-b", &bootstrap], value).ok);
    produce("before\n");
    cluster.node(4).terminate();
    let backup = data.with_file_name("backup");
    assert!(Command::new("cp").arg("-a").args([&data, &backup]).status().unwrap().success());
    cluster.node(4).start();
    cluster.wait_ready();
    wait_for_readiness(&mut cluster, 4, "\"warnings\":[]");
    produce("after\n");
    for id in 2..=4 {
        cluster.node(id).terminate();
    }
    fs::remove_dir_all(&data).and_then(|()| fs::rename(&backup, &data)).unwrap();
    for id in [4, 2, 3] {
        cluster.node(id).start();
        cluster.wait_ready();
    }
    wait_for_readiness(&mut cluster, 4, "\"warnings\":[]");
    assert_eq!(quorate(&["consume", "orders", "-b", &bootstrap], "").stdout, "before\nafter\n");
}

#[test]
fn a_voter_is_not_removed_if_the_others_have_no_majority() {
    for backend in [Backend::Raftrs, Backend::Openraft] {
        let mut cluster = Cluster::start(3, &backend);
        cluster.wait_ready();
        let leader = cluster.controller();
        let (dead, live) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        cluster.node(dead).kill();
        wait_for_readiness(&mut cluster, leader, "\"problem\"");
        let address = cluster.node(leader).address();
        let remove =
            |node: u32| quorate(&["consensus", "remove-voter", &node.to_string(), "-b", &address], "");
        for rejected in [live, leader].map(remove) {
            assert!(!rejected.ok && rejected.stderr.contains("no majority"), "{rejected:?}");
        }
        assert!(remove(dead).ok);
    }
}

#[test]
fn a_voter_keeps_its_identity_when_another_log_directory_becomes_the_first() {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    cluster.wait_ready();
    let node = cluster.node(1);
    node.terminate();
    let old = node.data().display().to_string();
    node.set("log.dirs", &format!("{old}.new,{old}"));
    node.set("metadata.log.dir", &old);
    node.start();
    node.wait_ready();
}

#[test]
fn the_loss_of_the_only_listed_voter_is_not_accepted() {
    let mut cluster = Cluster::prepare(1, &Backend::Raftrs);
    let rejected = quorate(&["log-dirs", "accept-loss", cluster.node(1).properties().to_str().unwrap()], "");
    assert!(!rejected.ok && rejected.stderr.contains("would bootstrap a new cluster"), "{rejected:?}");
}

#[test]
fn a_follower_leaves_the_isr_instead_of_using_the_reserve_of_its_disk() {
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, "replica.lag.time.max.ms=600000\n");
    cluster.node(3).set("quorate.log.reserve.bytes", &(1_u64 << 60).to_string());
    (1..=3).for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    cluster.create_topic("orders", 3, 3);
    wait_for_readiness(&mut cluster, 3, "produce requests are rejected");
    let partition = cluster.leaders("orders").iter().position(|leader| *leader != 3).unwrap().to_string();
    let written =
        quorate(&["produce", "orders", "--partition", &partition, "-b", &cluster.bootstrap()], "a\n");
    assert!(written.ok, "{written:?}");
    wait_for_readiness(&mut cluster, 3, "of this node are not in the ISR");
}

#[test]
fn a_group_consumes_and_commits_while_all_disks_are_below_the_reserve() {
    let configs = "min.insync.replicas=2\ngroup.initial.rebalance.delay.ms=0\n";
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, configs);
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 3);
    let bootstrap = cluster.bootstrap();
    assert!(quorate(&["produce", "orders", "-b", &bootstrap], "a\n").ok);
    for id in 1..=3 {
        cluster.node(id).terminate();
        cluster.node(id).set("quorate.log.reserve.bytes", &(1_u64 << 60).to_string());
        cluster.node(id).start();
        wait_for_readiness(&mut cluster, id, "produce requests are rejected");
    }
    let args = ["-b", &bootstrap, "-X", "auto.offset.reset=earliest", "-e", "-G", "billing", "orders"];
    for expected in ["a\n", ""] {
        let consumed = run(program("kcat").args(args), "", 2 * TIMEOUT);
        assert!(consumed.ok && consumed.stdout == expected, "{consumed:?}");
    }
}

#[test]
fn a_broker_reaches_wildcard_controller_listeners_and_reports_no_missing_voter() {
    let mut cluster = Cluster::prepare_apart(2, 1, &Backend::Raftrs, "");
    for id in 1..=2 {
        let node = cluster.node(id);
        node.set("listeners", &format!("CONTROLLER://:{}", node.port() + 1));
        node.set("advertised.listeners", &format!("CONTROLLER://host.invalid:{}", node.port() + 1));
    }
    (1..=3).for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    wait_for_readiness(&mut cluster, 3, "\"missing\":[]");
}

#[test]
fn an_outdated_log_directory_does_not_affect_the_replicas_in_another() {
    let mut cluster = Cluster::prepare_apart(1, 2, &Backend::Raftrs, "min.insync.replicas=1\n");
    let dirs = [cluster.node(2).data(), cluster.node(2).data().with_extension("second")];
    cluster.node(2).set("log.dirs", &format!("{},{}", dirs[0].display(), dirs[1].display()));
    (1..=3).for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 2);
    cluster.node(3).terminate();
    let address = cluster.node(2).address();
    assert!(quorate(&["produce", "orders", "-b", &address], "a\n").ok);
    cluster.node(2).terminate();
    let other = dirs.iter().find(|dir| !dir.join("orders-0").exists()).unwrap();
    fs::write(other.join("broker-epoch-checkpoint"), "0\n0\n").unwrap();
    cluster.node(2).start();
    cluster.node(2).wait_ready();
    assert_eq!(quorate(&["consume", "orders", "-b", &address], "").stdout, "a\n");
    assert!(cluster.logs().contains("an older state of a log directory"), "{}", cluster.logs());
}
