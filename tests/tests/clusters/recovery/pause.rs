//! The pause of retention and compaction after a recovery, and the warnings about its states.

use std::fs;

use quorate_tests::cluster::{Backend, quorate, wait_for};

use super::{runbook::*, steps::*};
use crate::procedures::wait_for_readiness;

#[test]
fn an_outdated_retention_deletes_nothing_until_the_operator_ends_the_pause() {
    let mut cluster =
        start(&Backend::Raftrs, "log.retention.check.interval.ms=3600000\nlog.segment.delete.delay.ms=0\n");
    client(&cluster, "topic create brief --partitions 1 --config retention.ms=1");
    client(&cluster, "topic create capped --partitions 1 --config retention.bytes=10");
    ["brief", "capped"].into_iter().for_each(|topic| produce(&cluster, topic, "kept"));
    cluster.node(1).terminate();
    client(&cluster, "topic alter brief --config retention.ms=-1");
    wipe(&mut cluster, &[2, 3]);
    cluster.node(1).set("log.retention.check.interval.ms", "10");
    assert_prints(&cluster, 1, "recover server.properties --yes", "Generation 2 is prepared.");
    cluster.node(1).start();
    cluster.wait_ready();

    wait_for_readiness(&mut cluster, 1, "quorate consensus resume-cleanup");
    wait_for_readiness(&mut cluster, 1, "acknowledge records below min.insync.replicas");
    assert_records(&cluster, "brief", "kept");
    let doctor = quorate(&["doctor", &cluster.node(1).address(), "--timeout", "1"], "").stdout;
    assert!(doctor.contains("below min.insync.replicas=2") && doctor.contains("are paused"), "{doctor}");
    let declined = cluster.quorate(&["consensus", "resume-cleanup"], "no\n");
    for effect in
        ["brief: retention.ms=1 deletes up to 1 record\n", "capped: retention.bytes=10 deletes up to"]
    {
        assert!(!declined.ok && declined.stdout.contains(effect), "{declined:#?}");
    }
    client(&cluster, "topic delete capped");
    let data = cluster.node(1).data();
    wait_for("the deletion of a topic", TIMEOUT, || {
        let mut names = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name());
        names.all(|name| !name.to_string_lossy().starts_with("capped")).then_some(())
    });
    assert_records(&cluster, "brief", "kept");

    follow(&mut cluster, "Resuming retention");
    assert_records(&cluster, "brief", "");
    assert!(client(&cluster, "consensus resume-cleanup").starts_with("Nothing to do"));
    (2..=3).for_each(|id| cluster.node(id).start());
    wait_for_readiness(&mut cluster, 1, "\"warnings\":[]");
}
