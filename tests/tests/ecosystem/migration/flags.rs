//! The flags that select what moves, and those that accept what does not.

use quorate_tests::{
    kafka::Release,
    migration::{OPEN_AUTHORIZER, Side, define_source, prepare_target, start, start_pair},
    process::Process,
};

use super::{catch_up, fill, start_kafka, start_target};

#[test]
fn a_topic_keeps_its_replicas_unless_a_flag_names_fewer() {
    let primary = start(prepare_target(3, ""));
    let source = Side::of(&primary);
    for topic in ["a", "b"] {
        source.quorate(&format!(
            "topic create {topic} --partitions 1 --replication-factor 3 --config min.insync.replicas=2"
        ));
    }
    let (_small, small) = start_target(1, &source);
    for command in ["mirror check source", "mirror create source", "migrate source --yes"] {
        small.assert_refused(command, "--accept replication");
    }
    small.quorate("mirror create source --topics a --replication-factor 1");
    small.quorate("mirror create source --topics b --accept replication");
    small.quorate("mirror verify source --topics a");
    small.assert_refused("mirror verify source", "--accept replication");
    small.assert_refused("mirror promote source --yes", "--accept replication");
    let moved = small.quorate("mirror promote source --yes --accept replication");
    assert!(
        moved.contains("not moved: 2 topics (a, b): the replication factor is 3 in the source, and 1 here"),
        "{moved}"
    );

    let (_large, large) = start_target(3, &source);
    large.quorate("migrate source --yes");
    assert_eq!(large.json("topic describe a")["topics"][0]["replication_factor"], 3);
    assert_eq!(large.config("a", "min.insync.replicas"), "2");
}

#[test]
fn topics_that_an_earlier_command_has_left_out_must_be_named() {
    let (_clusters, [source, target]) = start_pair("");
    fill(&source, &["a", "b", "c"]);
    target.quorate("mirror create source --topics a");
    target.assert_refused("migrate source --yes", "--accept topics");
    target.quorate("migrate source --yes --accept topics");
    assert!(!target.quorate("topic list").contains("\nb"));
    target.quorate("migrate source --exclude-topics c --yes");
    target.assert_refused("migrate source --yes", "topic c: excluded by an earlier command");
    assert!(target.quorate("migrate source --topics c --verify --yes").contains("3 offsets"));
    assert_eq!(target.values("c"), "0=a 1=b 2=c");
}

#[test]
fn a_shorter_retention_here_stops_the_promotion_and_is_not_reverted() {
    let kafka = start_kafka(Release::V4_4, 1, "offsets.retention.minutes=20000\n");
    let source = Side::open(kafka.bootstrap());
    let (_cluster, target) = start_target(1, &source);
    fill(&source, &["a"]);
    target.assert_refused("mirror create source", "--accept settings");
    target.quorate("mirror create source --accept settings");
    target.quorate("config set retention.ms=3600000 --topic a");
    target.assert_refused("migrate source --yes --accept settings", "--accept configs");
    target.quorate("migrate source --yes --accept settings,configs");
    assert_eq!(target.config("a", "retention.ms"), "3600000");
}

#[test]
fn a_trial_leaves_no_records_behind_unnoticed() {
    let (_clusters, [source, target]) = start_pair(OPEN_AUTHORIZER);
    fill(&source, &["pilot"]);
    source.quorate("config set retention.bytes=1000000000 --topic pilot");
    target.quorate("mirror create source --from latest");
    target.quorate("mirror status source --wait");
    target.assert_refused("migrate source --from 2020-01-01T00:00:00Z --yes", "--accept records");
    target.quorate("migrate source --from latest --yes");
    target.quorate("topic delete pilot");
    target.quorate("mirror promote source --abort --topics pilot --yes");
    target.assert_refused("migrate source --yes", "--accept topics");
}

#[test]
fn a_mirror_has_not_caught_up_without_the_offsets_of_its_groups() {
    let [primary, cluster] =
        ["", "offsets.topic.replication.factor=3\n"].map(|extra| start(prepare_target(1, extra)));
    let (source, target) = (Side::of(&primary), Side::of(&cluster));
    define_source(&cluster, &source);
    fill(&source, &["a"]);
    source.commit("billing", "a", 1);
    target.quorate("mirror create source");
    target.assert_refused("mirror status source --wait --timeout 3", "are not imported");
}

#[test]
fn a_promotion_can_be_repeated_after_the_source_is_shut_down() {
    let ([primary, _cluster], [source, target]) = start_pair("");
    fill(&source, &["a"]);
    target.quorate("migrate source --yes");
    drop(primary);
    assert!(target.quorate("mirror promote source --yes --timeout 3").contains("are not compared"));
}

#[test]
fn a_topic_of_a_deleted_mirror_is_resynced_only_by_its_name() {
    let (_clusters, [source, target]) = start_pair("");
    fill(&source, &["a", "b"]);
    target.quorate("migrate source --topics a --yes");
    target.quorate("mirror delete source --yes");
    target.quorate("mirror create source");
    target.assert_refused("mirror resync source --yes", "must be named with --topics");
    target.produce("a", "still-writable");
}

#[test]
fn a_consumer_prevents_the_fence() {
    let (clusters, [source, target]) = start_pair(OPEN_AUTHORIZER);
    fill(&source, &["a"]);
    let _consumer = Process::start(
        &mut source.command("consume a --group forgotten --follow"),
        clusters[0].directory().join("consumer"),
    );
    source.await_output("group describe forgotten", "Stable");
    let refused = target.try_quorate("migrate source --yes --wait-timeout 3s", "");
    assert!(
        !refused.ok
            && refused.stderr.contains("forgotten")
            && !refused.stdout.contains("the source is fenced"),
        "{refused:?}"
    );
}

#[test]
fn only_a_fence_that_the_source_has_recorded_is_removed_here() {
    let (clusters, [first, second]) = start_pair(OPEN_AUTHORIZER);
    fill(&first, &["fenced", "frozen", "standby"]);
    first.quorate("acl add * --deny --operation Write --topic frozen");
    second.quorate("migrate source --topics fenced,frozen --yes --accept access");
    second.quorate("mirror create source --topics standby");
    second.quorate("acl add * --deny --operation Write --topic standby");
    second.quorate("mirror failover source --topics standby --yes");
    assert!(second.quorate("acl list").contains("standby"));

    define_source(&clusters[0], &second);
    first.quorate("mirror create source --topics fenced,frozen");
    first.quorate("mirror resync source --yes");
    first.quorate("mirror promote source --yes");
    let acls = first.quorate("acl list");
    assert!(acls.contains("frozen") && !acls.contains("fenced"), "{acls}");
}

#[test]
fn the_options_for_the_copy_are_recorded_with_their_wave() {
    let bucket = tempfile::tempdir().unwrap();
    let primary = start(prepare_target(1, ""));
    let cluster =
        start(prepare_target(1, &format!("quorate.tiered.url=file://{}\n", bucket.path().display())));
    let (source, target) = (Side::of(&primary), Side::of(&cluster));
    define_source(&cluster, &source);
    fill(&source, &["a", "b"]);
    target.quorate("mirror create source --topics a --tiered --throttle 1MB");
    target.quorate("mirror create source --topics b");
    assert_eq!(["a", "b"].map(|topic| target.config(topic, "remote.storage.enable")), ["true", "false"]);
    let options =
        &target.json("mirror status source --wait --wait-timeout 60s --partitions")["mirrors"][0]["options"];
    assert!(options["throttle"] != 0 && options["waves"][0]["tiered"] == false, "{options}");
    target.assert_refused("mirror delete source --yes", "--delete-topics");
    target.quorate("mirror delete source --topics b --delete-topics --yes");
    assert!(!target.quorate("topic list").contains("\nb"));
}

#[test]
fn offsets_are_imported_although_kafka_names_a_random_controller() {
    let kafka = start_kafka(Release::V4_4, 3, "");
    let source = Side::open(kafka.bootstrap());
    let (_cluster, target) = start_target(3, &source);
    fill(&source, &["a"]);
    source.commit("billing", "a", 2);
    catch_up(&target);
    for _ in 0..5 {
        target.quorate("mirror status source --wait --timeout 1");
    }
    target.quorate("migrate source --yes --wait-timeout 15s");
    assert_eq!(target.committed("billing", "a"), Some(2));
}
