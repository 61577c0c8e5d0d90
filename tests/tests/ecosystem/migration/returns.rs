//! Returns after changes in either cluster.

use std::{process::Command, thread, time::Duration};

use quorate_tests::{
    clients::{Client, python},
    cluster::run,
    kafka::Release,
    migration::{OPEN_AUTHORIZER, Side, TIMEOUT, define_source, prepare_target, start, start_pair},
    process::Process,
};

use super::{fill, start_kafka, start_target};

#[test]
fn a_return_stops_before_it_loses_records_offsets_or_a_denial() {
    let kafka = start_kafka(Release::V4_4, 1, OPEN_AUTHORIZER);
    let (source, cluster) = (Side::open(kafka.bootstrap()), start(prepare_target(1, OPEN_AUTHORIZER)));
    define_source(&cluster, &source);
    let target = Side::of(&cluster);
    fill(&source, &["a"]);
    source.commit("billing", "a", 1);
    target.assert_refused("migrate source --yes", "--allow-everyone");
    target.quorate("migrate source --yes --allow-everyone true");

    source.commit("billing", "a", 3);
    target.commit("billing", "a", 2);
    source.quorate("topic delete-records a --partition 0 --before-offset 1 --yes");
    target.quorate("config set retention.ms=-1 --topic a");
    target.quorate("acl add eve --deny --operation Read --topic a");
    target.assert_refused("mirror return source --yes", "--accept records,offsets,access");
    assert_eq!(
        (source.committed("billing", "a"), source.config("a", "retention.ms").as_str()),
        (Some(3), "604800000")
    );
    target.produce("a", "d");
    target.quorate("mirror return source --yes --accept records,offsets,access");
    assert_eq!(
        (source.committed("billing", "a"), source.config("a", "retention.ms").as_str()),
        (Some(2), "-1")
    );
}

#[test]
fn a_return_keeps_what_has_changed_in_only_one_cluster() {
    let kafka = start_kafka(Release::V4_4, 1, "");
    let source = Side::open(kafka.bootstrap());
    let (_cluster, target) = start_target(1, &source);
    fill(&source, &["a", "b"]);
    let groups = ["replayed", "moved"];
    groups.iter().for_each(|group| source.commit(group, "a", 2));
    target.quorate("migrate source --yes");
    source.commit("replayed", "a", 0);
    target.commit("moved", "a", 3);
    target.commit("replayed", "b", 1);
    target.quorate("config set cleanup.policy= --topic a");
    assert!(target.quorate("mirror return source --yes").contains("not moved: topic a: group 'replayed'"));
    assert_eq!(groups.map(|group| source.committed(group, "a")), [Some(0), Some(3)]);
    assert_eq!(source.committed("replayed", "b"), Some(1));
    assert_eq!(source.config("a", "cleanup.policy"), "");
}

#[test]
fn a_topic_is_not_copied_with_the_temporary_configs_of_a_return() {
    let (clusters, [source, target]) = start_pair("");
    fill(&source, &["a"]);
    let limit = source.config("a", "max.message.bytes");
    target.quorate("migrate source --yes");
    target.produce("a", "returned");
    let mut follow = target.command("mirror return source --follow --yes");
    let follow = Process::start(&mut follow, clusters[1].directory().join("follow"));
    source.await_output("consume a", "returned");
    drop(follow);
    target.quorate("topic delete a");
    target.assert_refused("migrate source --topics a --yes", "--abort --topics a");
    target.quorate("mirror promote source --abort --topics a --yes");
    target.quorate("migrate source --topics a --yes");
    assert_eq!(target.config("a", "max.message.bytes"), limit);
}

#[test]
fn a_foreign_record_between_returned_ones_is_noticed() {
    let (clusters, [source, target]) = start_pair("");
    fill(&source, &["a"]);
    target.quorate("migrate source --yes");
    let mut kcat = Client::Kcat.command();
    kcat.args(["-P", "-b", &target.bootstrap, "-t", "a", "-X", "batch.num.messages=1"]);
    assert!(run(&mut kcat, &"returned\n".repeat(30_000), TIMEOUT).ok);
    let mut follow = target.command("mirror return source --follow --yes");
    let _follow = Process::start(&mut follow, clusters[1].directory().join("follow"));
    source.await_output("consume a", "returned");
    source.produce("a", "foreign");
    target.assert_refused("migrate source --yes", "--accept records");
    target.await_output("mirror status source", "after the offsets of the promotion");
}

#[test]
fn a_config_that_has_returned_follows_the_source_again() {
    let (_clusters, [source, target]) = start_pair("");
    fill(&source, &["a"]);
    target.quorate("migrate source --yes");
    target.produce("a", "without-a-key");
    target.quorate("config set max.message.bytes=2000000 cleanup.policy=compact --topic a");
    target.quorate("mirror return source --yes");
    assert_eq!(
        ["max.message.bytes", "cleanup.policy"].map(|key| source.config("a", key)),
        ["2000000", "compact"]
    );
    source.quorate("config set max.message.bytes=5000000 --topic a");
    target.quorate("migrate source --yes");
    assert_eq!(target.config("a", "max.message.bytes"), "5000000");
}

/// Commits offset 1 with more metadata than a broker allows by default.
fn commit_long_metadata(side: &Side, group: &str, topic: &str) {
    let script = format!(
        "from confluent_kafka import *\n\
         Consumer({{'bootstrap.servers': '{}', 'group.id': '{group}'}})\
         .commit(offsets=[TopicPartition('{topic}', 0, 1, 'x' * 5000)], asynchronous=False)",
        side.bootstrap
    );
    side.commit(group, topic, 0);
    let output = run(&mut Command::new(python("").get_program()), &script, TIMEOUT);
    assert!(output.ok, "{output:?}");
}

const LONG_METADATA: &str = "offset.metadata.max.bytes=8000\n";

#[test]
fn metadata_that_the_source_would_refuse_stops_a_return_before_its_cut_over() {
    let clusters = ["", LONG_METADATA].map(|extra| start(prepare_target(1, extra)));
    let [source, target] = clusters.each_ref().map(Side::of);
    define_source(&clusters[1], &source);
    fill(&source, &["a"]);
    target.quorate("migrate source --yes");
    commit_long_metadata(&target, "billing", "a");
    target.assert_refused("mirror return source --yes", "--accept offsets");
    target.produce("a", "still-writable");
    target.quorate("mirror return source --yes --accept offsets");
    assert_eq!(source.committed("billing", "a"), Some(1));
}

#[test]
fn an_offset_that_cannot_be_imported_stops_only_its_own_wave() {
    let origin = start(prepare_target(1, LONG_METADATA));
    let source = Side::of(&origin);
    let (_cluster, target) = start_target(1, &source);
    fill(&source, &["a", "b"]);
    commit_long_metadata(&source, "long", "a");
    source.commit("short", "b", 2);
    target.quorate("mirror create source");
    target.quorate("migrate source --yes --topics b");
    assert_eq!(target.committed("short", "b"), Some(2));
    target.assert_refused("migrate source --yes --wait-timeout 3s", "--accept offsets");
}

#[test]
fn a_return_continues_from_the_ends_that_follow_has_proved() {
    let (clusters, [source, target]) = start_pair("");
    fill(&source, &["a"]);
    target.quorate("migrate source --yes");
    target.produce("a", "d e f g");
    let mut follow = target.command("mirror return source --follow --yes");
    let follow = Process::start(&mut follow, clusters[1].directory().join("follow"));
    source.await_output("consume a", "g");
    follow.interrupt();
    assert!(follow.finish().contains("stopped"));
    let output = target.quorate("mirror return source --yes");
    assert!(!output.contains("offsets to compare"), "{output}");
    assert_eq!(source.values("a"), target.values("a"));
}

#[test]
fn a_second_migration_can_be_interrupted_and_repeated() {
    let (clusters, [source, target]) = start_pair("");
    fill(&source, &["a"]);
    target.quorate("migrate source --yes");
    target.produce("a", "returned");
    target.quorate("mirror return source --yes");
    source.produce("a", "later");
    let mut again =
        Process::start(&mut target.command("migrate source --yes"), clusters[1].directory().join("again"));
    while !again.stdout().contains("waiting for") {
        again.assert_running();
        thread::sleep(Duration::from_millis(2));
    }
    drop(again);
    target.quorate("migrate source --yes");
    assert_eq!(target.values("a"), "0=a 1=b 2=c 3=returned 4=later");
}
