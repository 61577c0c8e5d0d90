//! Tiered topics that are deleted, restored, switched off, or filled by a mirror.

use quorate_tests::{
    cluster::{Backend, Cluster, wait_for},
    migration::{self, Side, define_source, prepare_target},
    s3::S3Server,
};
use serde_json::json;

use super::steps::*;
use crate::json_output::assert_fields;

fn topic_objects(server: &S3Server) -> usize {
    server.objects().keys().filter(|key| key.starts_with("topics/")).count()
}

#[test]
fn a_deleted_topic_is_restored_until_its_objects_are_removed() {
    let server = S3Server::start();
    let mut cluster = start(&server.properties());
    client(&cluster, &format!("topic create orders {TIERED} --config max.message.bytes=999999"));
    fill(&cluster, "orders", 0..280);
    let end = wait_until_remote(&mut cluster, "orders");
    let tiers =
        json!({ "tiers": { "restoring": false }, "partitions": [{ "tiers": { "start_offset": 0 } }] });
    assert_fields(&cluster, "topic describe orders", json!({ "topics": [tiers] }));
    client(&cluster, "topic delete orders");
    let side = Side::of(&cluster);
    side.await_output("topic restore", "orders");
    side.assert_refused("topic restore unknown --yes", "no such deleted topic");
    client(&cluster, "topic restore orders --dry-run");
    assert_fields(&cluster, "topic restore", json!({ "topics": [{ "topic": "orders" }] }));
    let planned = json!({ "restored": false, "partitions": [{ "end_offset": end }] });
    assert_fields(&cluster, "topic restore orders --dry-run", planned);
    assert!(!client(&cluster, "topic list").contains("orders"));

    client(&cluster, "topic restore orders --yes");
    assert_eq!(offset(&cluster, "orders", LATEST), end);
    assert!(client(&cluster, "topic configs orders").contains("999999"));
    fill(&cluster, "orders", end..end + 120);
    let later_end = wait_until_remote(&mut cluster, "orders");
    assert_records(&cluster, "orders", 0..end + 120);

    client(&cluster, "topic delete orders");
    client(&cluster, "topic create orders");
    side.assert_refused("topic restore orders --yes", "exists");
    client(&cluster, "topic restore orders --as old-orders --yes");
    assert_eq!(offset(&cluster, "old-orders", LATEST), later_end);
    assert_records(&cluster, "old-orders", 0..later_end);

    client(&cluster, "topic delete old-orders");
    let delay =
        "--entity-type brokers --entity-default --alter --add-config quorate.tiered.topic.delete.delay.ms=0";
    side.quorate(&format!("tool kafka-configs {delay}"));
    wait_for("the removal", TIMEOUT, || (topic_objects(&server) == 0).then_some(()));
    side.assert_refused("topic restore old-orders --yes", "no such deleted topic");
}

#[test]
fn tiering_is_switched_on_paused_switched_off_and_on_again() {
    let server = S3Server::start();
    let mut cluster = start(&server.properties());
    client(&cluster, "topic create orders");
    fill(&cluster, "orders", 0..200);
    client(&cluster, &format!("topic alter orders {TIERED}"));
    let end = wait_until_remote(&mut cluster, "orders");

    client(
        &cluster,
        "topic alter orders --config remote.log.copy.disable=true --config local.retention.bytes=-2",
    );
    fill(&cluster, "orders", 200..360);
    assert_records(&cluster, "orders", 0..360);
    assert_eq!(offset(&cluster, "orders", LATEST_TIERED), end - 1);

    let off = "topic alter orders --config remote.storage.enable=false";
    Side::of(&cluster).assert_refused(off, "remote.log.delete.on.disable");
    client(&cluster, &format!("{off} --config remote.log.delete.on.disable=true"));
    wait_for("the removal", TIMEOUT, || (topic_objects(&server) == 0).then_some(()));
    assert_records(&cluster, "orders", end..360);

    client(&cluster, &format!("topic alter orders {TIERED} --config remote.log.copy.disable=false"));
    assert!(wait_until_remote(&mut cluster, "orders") > end);
    assert_records(&cluster, "orders", end..360);
}

#[test]
fn a_mirror_fills_a_topic_that_is_larger_than_its_local_retention() {
    let source = migration::start(Cluster::prepare_with(1, &Backend::Raftrs, CONFIGS));
    client(&source, "topic create orders");
    fill_in_bulk(&source, "orders", 0..2000);
    let server = S3Server::start();
    let configs = format!("{CONFIGS}{}log.local.retention.bytes=1\n", server.properties());
    let mut target = migration::start(prepare_target(3, &configs));
    define_source(&target, &Side::of(&source));
    client(&target, "mirror create source --tiered");
    client(&target, "mirror status source --wait");
    assert!(wait_until_remote(&mut target, "orders") > 1800);
    assert_records(&target, "orders", 0..2000);

    let first = leader(&mut target, "orders");
    target.node(first).kill();
    target.node(first).start();
    fill_in_bulk(&source, "orders", 2000..2300);
    target.wait_ready();
    client(&target, "mirror promote source --yes");
    fill(&target, "orders", 2300..2500);
    assert!(wait_until_remote(&mut target, "orders") > 2300);
    assert_records(&target, "orders", 0..2500);
}
