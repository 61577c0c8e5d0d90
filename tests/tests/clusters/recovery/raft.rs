//! Losses of Raft voters.

use std::fs;

use quorate_tests::{
    clients::transact,
    cluster::{Backend, Cluster},
};
use serde_json::json;

use super::{runbook::*, steps::*};
use crate::{
    json_output::assert_stopped_fields,
    metadata_images::{committed_index, wait_for_image},
    procedures::wait_for_readiness,
};

fn two_disks_are_replaced(mut cluster: Cluster) {
    wipe(&mut cluster, &[2, 3]);
    follow(&mut cluster, "Loss of the majority");
    assert_continues(&cluster, "a");
    // The replaced nodes vote.
    cluster.node(1).kill();
    client(&cluster, "topic create without-1 --replication-factor 1");
}

#[test]
fn a_secured_cluster_on_raftrs_survives_the_loss_of_two_disks() {
    two_disks_are_replaced(with_orders(Cluster::prepare_with(3, &Backend::Raftrs, CONFIGS).secured(), 3));
}

#[test]
fn a_cluster_on_openraft_survives_the_loss_of_two_disks() {
    two_disks_are_replaced(start(&Backend::Openraft, ""));
}

#[test]
fn one_survivor_serves_records_offsets_and_transactions() {
    let mut cluster = start(&Backend::Raftrs, "");
    assert_eq!(client(&cluster, "consume orders --group billing"), "a\n");
    transact(&cluster, "job", "orders", &["k=b", "commit", "k=x", "abort", "k=y"]);
    produce(&cluster, "orders", "c");
    wipe(&mut cluster, &[2, 3]);
    follow(&mut cluster, "Without replacements");
    transact(&cluster, "job", "orders", &["k=d", "commit"]);
    assert_records(&cluster, "orders", "abcd");
    assert!(client(&cluster, "consume orders --group billing").starts_with("b\n"));
    follow_block(&mut cluster, "Without replacements", 1);
    assert_continues(&cluster, "abcd");
}

#[test]
fn old_voters_are_rejected_and_keep_the_records_that_the_cluster_lacks() {
    let mut cluster = start(&Backend::Raftrs, "");
    cluster.node(1).terminate();
    assert_refused(&cluster, 1, "recover server.properties --yes", "the metadata log is not lost");
    assert_prints(&cluster, 1, "rejoin server.properties", "Nothing to do");
    assert_stopped_fields(
        &cluster,
        1,
        "rejoin server.properties",
        json!({ "action": "none", "lost_changes": [] }),
    );
    cluster.create_topic("later", 1, 2);
    produce(&cluster, "later", "of a lost topic");
    produce(&cluster, "orders", "only on 2 and 3");
    // `rejoin` lists the lost changes in the node's image.
    let committed = committed_index(&mut cluster, 2);
    wait_for_image(&mut cluster, 2, committed);
    cluster.node(2).kill();
    assert_refused(&cluster, 1, "recover server.properties --yes", "majority");
    cluster.node(3).kill();
    assert_refused(&cluster, 3, "rejoin server.properties", "start the recovered cluster first");
    assert_refused(&cluster, 1, "recover server.properties", "not confirmed");
    assert_prints(&cluster, 1, "recover server.properties --dry-run", "may be lost: orders-0");
    let incomplete = json!([{ "topic": "orders", "partition": 0 }]);
    let plan = json!({ "prepared": false, "generation": 2, "survivors": [{ "node": 1 }], "incomplete_partitions": incomplete });
    assert_stopped_fields(&cluster, 1, "recover server.properties --dry-run", plan);
    assert_prints(&cluster, 1, "recover server.properties --yes", "Generation 2 is prepared.");
    cluster.node(1).start();
    cluster.wait_ready();
    assert_continues(&cluster, "a");
    // Together they are a majority of the old log.
    (2..=3).for_each(|id| cluster.node(id).start());
    (2..=3).for_each(|id| assert_exits(&mut cluster, id, "quorate consensus rejoin"));
    follow(&mut cluster, "A node returns");
    wait_for_stray(&mut cluster, 3, "orders", "only on 2 and 3");
    wait_for_stray(&mut cluster, 3, "later", "of a lost topic");
    client(&cluster, "consensus resume-cleanup --yes");
    wait_for_readiness(&mut cluster, 3, "below min.insync.replicas");
    let lost =
        json!([{ "kind": "partition_count", "resource_name": "later", "value": 1, "cluster_value": 0 }]);
    let joined = json!({ "action": "joined", "generation": 2, "lost_changes": lost });
    assert_stopped_fields(&cluster, 2, "rejoin server.properties", joined);
    cluster.node(2).start();
    wait_for_readiness(&mut cluster, 3, "\"warnings\":[]");
    assert_continues(&cluster, "az");
}

#[test]
fn a_single_voter_with_a_damaged_log_continues_with_the_metadata_of_its_broker() {
    let mut cluster = with_orders(Cluster::prepare_apart(1, 1, &Backend::Raftrs, CONFIGS), 1);
    cluster.node(1).terminate();
    cluster.node(1).start();
    cluster.create_topic("later", 1, 1);
    produce(&cluster, "later", "b");
    cluster.node(1).kill();
    for file in fs::read_dir(cluster.node(1).data().join("consensus/raftrs-1/log")).unwrap() {
        let path = file.unwrap().path();
        if let Some(mut bytes) = fs::read(&path).ok().filter(|bytes| bytes.len() > 600) {
            bytes[300] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
    cluster.node(1).start();
    assert_exits(&mut cluster, 1, "quorate consensus recover");
    follow(&mut cluster, "A single voter");
    assert_continues(&cluster, "a");
    assert_records(&cluster, "later", "b");
}

#[test]
fn a_secured_cluster_without_any_voter_s_disk_continues_with_the_metadata_of_a_broker() {
    let mut cluster = with_orders(Cluster::prepare_apart(1, 1, &Backend::Raftrs, CONFIGS).secured(), 1);
    wipe(&mut cluster, &[1]);
    assert_refused(&cluster, 1, "recover server.properties --yes", "--broker HOST:PORT");
    assert_refused(&cluster, 2, "recover server.properties --yes", "not a controller");
    let recover =
        format!("recover server.properties --yes --broker 127.0.0.1:{}", cluster.node(2).port() + 3);
    assert_refused(&cluster, 1, &recover, "inter.broker.listener.name");
    let recover = format!("{recover} --override inter.broker.listener.name=INTERNAL");
    assert_prints(&cluster, 1, &recover, "Node 2: metadata of generation 1");
    cluster.node(1).start();
    cluster.wait_ready();
    assert_continues(&cluster, "a");
}
