//! Adoptions of topics whose logs have survived a loss of metadata.

use std::{fs, thread};

use quorate_tests::{
    clients::{kafka_tool, transact},
    cluster::{Backend, Cluster, wait_for},
};
use serde_json::json;

use super::{runbook::*, steps::*};
use crate::json_output::assert_fields;

fn restore(cluster: &mut Cluster) {
    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    follow(cluster, "Restoring a backup");
}

#[track_caller]
fn assert_fails(cluster: &Cluster, arguments: &str, reason: &str) {
    let out = cluster.quorate(&Vec::from_iter(arguments.split(' ')), "x");
    assert!(!out.ok && format!("{}{}", out.stdout, out.stderr).contains(reason), "{out:#?}");
}

#[test]
fn a_topic_returns_with_its_records_offsets_and_transactions() {
    let mut cluster = start(&Backend::Raftrs, "offsets.topic.num.partitions=20\n");
    follow(&mut cluster, "Taking a backup");
    cluster.create_topic("payments", 1, 3);
    produce(&cluster, "payments", "a");
    assert_eq!(client(&cluster, "consume payments --group billing"), "a\n");
    transact(&cluster, "job", "payments", &["k=b", "commit", "k=x"]);
    // One log lacks the last record.
    cluster.node(1).terminate();
    produce(&cluster, "payments", "c");
    let id =
        |cluster: &Cluster| client(cluster, "topic describe payments").split("  ").nth(1).unwrap().to_owned();
    let before = id(&cluster);
    assert_prints(
        &cluster,
        1,
        "restore metadata.backup server.properties --dry-run",
        "payments (1 partition on node",
    );
    restore(&mut cluster);

    let transactions = || cluster.quorate(&["transaction", "list"], "").stdout;
    wait_for("the adoption of the transactions", TIMEOUT, || transactions().find("job"));
    assert_fails(&cluster, "produce payments --timeout 1", "payments");
    assert!(client(&cluster, "consensus resume-cleanup --dry-run").contains("can adopt payments"));
    assert_fields(&cluster, "consensus resume-cleanup --dry-run", json!({ "dry_run": true, "paused": true }));
    let lost = assert_fields(&cluster, "topic adopt --dry-run", json!({ "dry_run": true }));
    assert!(
        lost["topics"]
            .as_array()
            .unwrap()
            .iter()
            .any(|one| one["topic"] == "payments" && one["adopted"] == false)
    );
    assert!(!client(&cluster, "topic list").contains("payments"), "it is not created automatically");
    thread::scope(|scope| {
        scope.spawn(|| transact(&cluster, "job", "orders", &["k=b", "commit"]));
        wait_for("the abort of the open transaction", TIMEOUT, || transactions().find("PrepareAbort"));
        assert!(client(&cluster, "topic adopt payments").starts_with("adopted payments"));
    });
    assert_eq!(id(&cluster), before);
    produce(&cluster, "payments", "d");
    assert_records(&cluster, "payments", "abcd");
    assert!(client(&cluster, "topic adopt payments").starts_with("nothing to adopt"));
    client(&cluster, "consensus resume-cleanup --yes");
    assert!(client(&cluster, "consume payments --group billing").starts_with("b\n"));
}

#[test]
fn an_adoption_waits_for_all_brokers_and_for_a_free_name() {
    let configs = format!("{CONFIGS}log.retention.ms=1000\nlog.retention.check.interval.ms=100\n");
    let mut cluster = Cluster::prepare_apart(1, 2, &Backend::Raftrs, &configs).secured();
    start_all(&mut cluster);
    client(&cluster, "topic create orders --partitions 1 --replication-factor 2 --config retention.ms=-1");
    client(&cluster, &format!("consensus backup {}", cluster.directory().join("metadata.backup").display()));
    client(&cluster, "topic create single --partitions 1 --replication-factor 1 --config retention.ms=-1");
    produce(&cluster, "single", "a");
    client(&cluster, "topic alter orders --partitions 2");
    client(&cluster, "produce orders --partition 1 --acks all --value b");
    (1..=3).for_each(|id| cluster.node(id).kill());
    assert_prints(&cluster, 1, "restore metadata.backup server.properties --yes", "Generation 11");
    cluster.node(1).start();
    cluster.node(1).wait_ready();
    for id in [2, 3] {
        assert_prints(&cluster, id, "rejoin server.properties", "generation 11");
        cluster.node(id).start();
        cluster.node(id).wait_ready();
        if id == 2 {
            assert_fails(&cluster, "topic adopt --all", "broker 3 is not running");
        }
    }
    assert_fails(&cluster, "topic alter orders --partitions 2", "quorate topic adopt");
    cluster.create_topic("single", 1, 2);
    produce(&cluster, "single", "new");
    assert_fails(&cluster, "topic adopt singel", "no broker has a log");
    assert_fails(&cluster, "topic adopt --all", "exists with another id");
    assert_records(&cluster, "orders", "b");
    client(&cluster, "topic delete single");
    client(&cluster, "consensus resume-cleanup --yes");
    wait_for("the adoption", TIMEOUT, || {
        cluster.quorate(&["topic", "adopt", "single"], "").stdout.find("adopted")
    });
    (2..=3).for_each(|id| cluster.node(id).kill());
    (2..=3).for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    assert_records(&cluster, "single", "a");
}

#[test]
fn the_runbook_adopts_a_topic_that_only_absent_nodes_had() {
    let mut cluster = start(&Backend::Raftrs, "");
    cluster.node(1).terminate();
    cluster.create_topic("payments", 1, 2);
    produce(&cluster, "payments", "deleted\na");
    let file = cluster.directory().join("offsets.json");
    fs::write(&file, r#"{"version":1,"partitions":[{"topic":"payments","partition":0,"offset":1}]}"#)
        .unwrap();
    let arguments =
        ["--bootstrap-server", &cluster.node(2).address(), "--offset-json-file", file.to_str().unwrap()];
    assert!(kafka_tool("org.apache.kafka.tools.DeleteRecordsCommand", &arguments, "").ok);
    for id in 2..=3 {
        cluster.node(id).terminate();
    }
    assert_prints(&cluster, 1, "recover server.properties --yes", "Generation 2 is prepared.");
    cluster.node(1).start();
    cluster.wait_ready();
    assert_fails(&cluster, "topic adopt --all", "--without NODE");
    assert_eq!(client(&cluster, "topic adopt --all --without 2 --without 3"), "nothing to adopt\n");
    for id in [2, 3] {
        assert_prints(
            &cluster,
            id,
            "rejoin server.properties",
            "topic payments: 1 partition(s) here, 0 in the cluster",
        );
        cluster.node(id).start();
        cluster.wait_ready();
    }
    follow(&mut cluster, "Adopting lost topics");
    assert_records(&cluster, "payments", "a");
}
