//! A directory as the bucket.

use quorate_tests::cluster::{Backend, Cluster, quorate, wait_for};

use super::steps::*;
use crate::{
    group_commands::partition,
    upgrade::{configure_bucket_and_sources, extract, mirrored_topics},
};

#[test]
fn records_that_have_left_the_disks_are_read_from_the_next_leader() {
    let bucket = tempfile::tempdir().unwrap();
    let mut cluster = start(&format!("quorate.tiered.url=file://{}\n", bucket.path().display()));
    client(&cluster, &format!("topic create orders {TIERED}"));
    fill(&cluster, "orders", 0..200);
    let end = wait_until_remote(&mut cluster, "orders");
    assert_eq!([EARLIEST, EARLIEST_LOCAL, LATEST].map(|at| offset(&cluster, "orders", at)), [0, end, 200]);

    let first = leader(&mut cluster, "orders");
    cluster.node(first).kill();
    fill(&cluster, "orders", 200..320);
    assert!(wait_until_remote(&mut cluster, "orders") > end);
    assert_records(&cluster, "orders", 0..320);
    assert_eq!(offset(&cluster, "orders", timestamp(50)), 50);
}

#[test]
fn a_topic_that_is_adopted_after_the_pause_is_tiered_again() {
    let (bucket, folder) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut cluster = start(&format!("quorate.tiered.url=file://{}\n", bucket.path().display()));
    let backup = folder.path().join("backup").display().to_string();
    client(&cluster, &format!("consensus backup {backup}"));
    client(&cluster, &format!("topic create orders {TIERED}"));
    fill(&cluster, "orders", 0..200);
    wait_until_remote(&mut cluster, "orders");
    restore_from_file(&mut cluster, &backup);

    client(&cluster, "consensus resume-cleanup --yes");
    client(&cluster, "topic adopt orders");
    let is_tiered = || client(&cluster, "config get remote.storage.enable --topic orders").find("true");
    wait_for("the topic is tiered", TIMEOUT, is_tiered);
    assert_records(&cluster, "orders", 0..200);
}

#[test]
fn a_cluster_that_is_restored_to_before_its_bucket_recognizes_it_by_a_topic() {
    let (bucket, folder) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut cluster = start("quorate.tiered.owner.timeout.ms=1000\n");
    let backup = folder.path().join("backup").display().to_string();
    client(&cluster, "topic create plain");
    client(&cluster, &format!("consensus backup {backup}"));
    for id in cluster.ids() {
        cluster.node(id).terminate();
        cluster.node(id).set("quorate.tiered.url", &format!("file://{}", bucket.path().display()));
        cluster.node(id).start();
        cluster.wait_ready();
    }
    client(&cluster, &format!("topic create orders {TIERED}"));
    fill(&cluster, "orders", 0..200);
    let end = wait_until_remote(&mut cluster, "orders");
    restore_from_file(&mut cluster, &backup);

    let is_refused = |node: &_| format!("{node:?}").contains("adopt a tiered topic");
    wait_for("the bucket is refused", TIMEOUT, || node_tiers(&cluster).iter().all(is_refused).then_some(()));
    client(&cluster, "topic adopt orders");
    let is_tiered = || client(&cluster, "config get remote.storage.enable --topic orders").find("true");
    wait_for("the topic is tiered", TIMEOUT, is_tiered);
    fill(&cluster, "orders", 200..360);
    assert!(wait_for_uploads(&mut cluster, "orders") > end);
    assert_records(&cluster, "orders", 0..360);
}

fn restore_from_file(cluster: &mut Cluster, backup: &str) {
    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    for id in cluster.ids() {
        let file = cluster.node(id).properties().to_str().unwrap();
        let restored = quorate(&["consensus", "restore", backup, file, "--yes"], "");
        assert!(restored.ok, "{restored:?}");
    }
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
}

#[test]
fn a_cluster_is_restored_from_a_bucket_of_format_1() {
    restore_and_check("format-1-bucket.tar.xz");
}

#[test]
fn a_cluster_is_restored_from_the_bucket_of_4e628c7e() {
    let cluster = restore_and_check("4e628c7e-bucket.tar.xz");
    // The bucket has only the start offset of a share group, so the finished records above it are delivered again.
    let jobs = client(&cluster, "consume jobs --share workers --max 5 --follow");
    assert_eq!(jobs, "release\naccept\nreject\nrelease\nundelivered\n");
    assert_eq!(partition(&client(&cluster, "group describe app"), "batches", 0), ["10", "50", "40"]);
    assert_eq!(
        mirrored_topics(&cluster),
        ["failed-over mirroring", "following mirroring", "promoted promoted"]
    );
    assert_eq!(client(&cluster, "consume following --group mirrored --max 1 --follow"), "second\n");
    assert_eq!(client(&cluster, "consume promoted --max 3 --follow"), "first\nsecond\nlocal\n");
}

/// `tests/releases/record.py` has written the archive.
fn restore_and_check(archive: &str) -> Cluster {
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, AUTHORIZER);
    extract(archive, &cluster);
    configure_bucket_and_sources(&mut cluster);
    for id in cluster.ids() {
        cluster.node(id).set("offsets.retention.minutes", "2147483647");
    }
    restore_from_bucket(&mut cluster);

    let read = |topic: &str, options: &str| client(&cluster, &format!("consume {topic} --follow {options}"));
    assert_eq!(read("transactions", "--isolation read_committed --max 2"), "committed\nlater\n");
    assert_eq!(read("transactions", "--max 4"), "committed\naborted\nopen\nlater\n");
    let paged: String = (0..PAGED_RECORDS).map(|number| format!("{number}\n")).collect();
    assert_eq!(read("paged", &format!("--max {PAGED_RECORDS}")), paged);
    assert!(read("batches", "--group classic --max 1").starts_with("snappy-0-"));
    assert_eq!(read("batches", "--max 50").lines().count(), 50);
    assert!(client(&cluster, "acl list").contains("alice"));
    cluster
}

/// One for each segment, so that the manifest has a page.
const PAGED_RECORDS: usize = 1010;
