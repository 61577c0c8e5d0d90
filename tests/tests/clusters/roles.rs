//! Nodes that change between voter and observer, with their existing data.

use std::{process::Command, time::Duration};

use quorate_tests::cluster::{Backend, Cluster, Output, binary, run};

use crate::procedures::wait_for_readiness;

/// Runs `quorate consensus` with node `at` as bootstrap server.
fn consensus(cluster: &mut Cluster, at: u32, arguments: &[&str]) -> Output {
    let address = cluster.node(at).address();
    let mut command = Command::new(binary());
    command.arg("consensus").args(arguments).args(["--bootstrap-server", &address]);
    run(&mut command, "", Duration::from_secs(40))
}

/// Adds a voter. Checks the result by adding it again, which is rejected.
fn add(cluster: &mut Cluster, at: u32, node: u32) {
    let (id, endpoint) = (node.to_string(), format!("127.0.0.1:{}", cluster.node(node).port() + 1));
    let arguments = ["add-voter", &id, &endpoint];
    let added = consensus(cluster, at, &arguments);
    assert!(added.ok, "{added:?}\n{}", cluster.logs());
    let again = consensus(cluster, at, &arguments);
    assert!(!again.ok && again.stderr.contains("is already a voter"), "{again:?}");
}

fn a_removed_voter_stays_a_broker_and_can_be_added_again(backend: &Backend) {
    let mut cluster = Cluster::start(3, backend);
    cluster.wait_ready();
    let removed = if cluster.controller() == 3 { 2 } else { 3 };
    let output = consensus(&mut cluster, 1, &["remove-voter", &removed.to_string()]);
    assert!(output.ok, "{output:?}");
    wait_for_readiness(&mut cluster, removed, "is not a voter");
    let status = consensus(&mut cluster, 1, &["status"]);
    assert!(status.stdout.contains("to do: 2 voters tolerate"), "{status:?}");
    // A restarted node becomes ready only after its registration.
    cluster.node(removed).terminate();
    cluster.node(removed).start();
    cluster.node(removed).wait_ready();
    cluster.create_topic("later", 3, 3);
    assert!(cluster.leaders("later").contains(&i64::from(removed)), "{}", cluster.logs());
    wait_for_readiness(&mut cluster, removed, &format!("quorate consensus add-voter {removed} 127.0.0.1:"));
    add(&mut cluster, 1, removed);
    wait_for_readiness(&mut cluster, removed, "\"warnings\":[]");
    cluster.node(removed).terminate();
    cluster.node(removed).start();
    cluster.wait_ready();
}

#[test]
fn a_removed_voter_of_raftrs_stays_a_broker_and_can_be_added_again() {
    a_removed_voter_stays_a_broker_and_can_be_added_again(&Backend::Raftrs);
}

#[test]
fn a_removed_voter_of_openraft_stays_a_broker_and_can_be_added_again() {
    a_removed_voter_stays_a_broker_and_can_be_added_again(&Backend::Openraft);
}

#[test]
fn a_broker_becomes_a_voter_and_keeps_its_data() {
    let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, "");
    cluster.node(1).start();
    cluster.node(2).start();
    cluster.wait_ready();
    cluster.create_topic("kept", 1, 1);
    cluster.node(2).terminate();
    let controller = cluster.node(2).port() + 1;
    cluster.node(2).configure(|text| {
        let lines = text.lines().map(|line| match line.split_once('=') {
            Some(("process.roles", _)) => "process.roles=broker,controller".to_owned(),
            Some(("listeners", bound)) => format!("listeners={bound},CONTROLLER://127.0.0.1:{controller}"),
            Some(("controller.quorum.voters", voters)) => {
                format!("controller.quorum.voters={voters},2@127.0.0.1:{controller}")
            }
            _ => line.to_owned(),
        });
        lines.collect::<Vec<_>>().join("\n")
    });
    cluster.node(2).start();
    cluster.node(2).wait_ready();
    let status = consensus(&mut cluster, 2, &["status"]);
    assert!(status.stdout.contains("to do: 1 controller(s) are not voters"), "{status:?}");
    add(&mut cluster, 2, 2);
    assert_eq!(cluster.leaders("kept"), [2], "its replica remains");
}
