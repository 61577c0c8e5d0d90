//! Sources that do not continue the copy. The partition halts and keeps its records until a resync.

use std::{collections::BTreeSet, fs, os::unix::fs::FileExt as _, thread, time::Duration};

use quorate_tests::{
    clients::kcat_produce,
    cluster::{Cluster, quorate, wait_for},
    kafka::Release,
    migration::{Side, TIMEOUT, log_bytes, prepare_target, start},
    process::Process,
};

use super::{SUPER_USER, catch_up, start_kafka, start_target};

fn assert_halts(target: &Side, topic: &str, kept: &str) {
    target.await_output("mirror status", "halted");
    target.assert_refused("mirror promote source --yes", topic);
    assert_eq!(target.values(topic), kept);
}

/// Returns whether a directory other than the partition's has a record with this value.
fn is_kept_as_stray(cluster: &mut Cluster, value: &str) -> bool {
    let data = cluster.node(1).data();
    let names = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut strays = names.filter(|name| name.contains("stray"));
    strays.any(|stray| String::from_utf8_lossy(&log_bytes(&data, &stray)).contains(value))
}

#[test]
fn an_unclean_election_halts_the_partition() {
    let mut kafka = start_kafka(Release::V4_4, 3, "");
    let source = Side::open(kafka.bootstrap());
    let (mut cluster, target) = start_target(1, &source);
    let configs = "--config unclean.leader.election.enable=true --config min.insync.replicas=1";
    source.quorate(&format!("topic create events --partitions 1 --replication-factor 3 {configs}"));
    source.produce("events", "a");
    kafka.kill(3);
    source.produce("events", "only-in-the-copy");
    target.quorate("mirror create source --replication-factor 1");
    catch_up(&target);
    // Node 2 is needed as a voter, and returns without its replica.
    kafka.kill(1);
    kafka.kill(2);
    fs::remove_dir_all(kafka.data(2).join("events-0")).unwrap();
    kafka.run(2);
    kafka.run(3);
    wait_for("a leader", TIMEOUT, || source.try_quorate("produce events --value b", "").ok.then_some(()));
    source.produce("events", "c d");
    assert_halts(&target, "events", "0=a 1=only-in-the-copy");
    target.quorate("mirror resync source --yes");
    catch_up(&target);
    assert_eq!(target.values("events"), source.values("events"));
    assert!(is_kept_as_stray(&mut cluster, "only-in-the-copy"));
}

#[test]
fn a_recreated_topic_halts_and_a_local_name_is_kept() {
    for release in [Release::V2_8, Release::V4_4] {
        let kafka = start_kafka(release, 1, "auto.create.topics.enable=false\n");
        let source = Side::open(kafka.bootstrap());
        let (mut cluster, target) = start_target(1, &source);
        source.quorate("topic create events --partitions 1");
        source.produce("events", "of-the-first-topic");
        catch_up(&target);
        source.quorate("topic delete events");
        source.await_output("topic create events --partitions 1", "reated");
        source.produce("events", "a b");
        assert_halts(&target, "events", "0=of-the-first-topic");
        target.quorate("mirror resync source --yes");
        catch_up(&target);
        assert_eq!(target.values("events"), "0=a 1=b");
        assert!(is_kept_as_stray(&mut cluster, "of-the-first-topic"));

        for (side, value) in [(&target, "here"), (&source, "there too")] {
            side.quorate("topic create both --partitions 1");
            side.produce("both", value);
        }
        target.await_output("mirror status", "both");
        target.assert_refused("migrate source --yes", "both");
        target.quorate("migrate source --topics events --yes");
        assert_eq!(target.values("both"), "0=here");
    }
}

#[test]
fn an_old_message_format_halts_until_the_copy_starts_behind_it() {
    let kafka = start_kafka(Release::V2_8, 1, "");
    let source = Side::open(kafka.bootstrap());
    let (_cluster, target) = start_target(1, &source);
    source.quorate("topic create events --partitions 1 --config message.format.version=0.10.2");
    kcat_produce(&source.bootstrap, "events", 0, &[], "k:old\n");
    source.quorate("topic alter events --config message.format.version=2.8");
    target.assert_refused("mirror check source", "--from");
    let _ = target.try_quorate("mirror create source", "");
    assert_halts(&target, "events", "");
    target.quorate("mirror create source --from latest");
    source.produce("events", "new");
    target.quorate("mirror resync source --yes");
    target.quorate("mirror status source --wait");
    assert_eq!(target.values("events"), "1=new");
}

#[test]
fn a_damaged_batch_halts_until_the_source_is_repaired() {
    let kafka = start_kafka(Release::V3_9, 1, "");
    let source = Side::open(kafka.bootstrap());
    let (_cluster, target) = start_target(1, &source);
    source.quorate("topic create events --partitions 1");
    source.produce("events", "intact");
    source.produce("events", "damaged");
    let segment = kafka.data(1).join(format!("events-0/{:020}.log", 0));
    let file = fs::File::options().write(true).open(segment).unwrap();
    let last_letter = file.metadata().unwrap().len() - 2;
    file.write_all_at(b"!", last_letter).unwrap();
    target.quorate("mirror create source");
    assert_halts(&target, "events", "0=intact");
    file.write_all_at(b"d", last_letter).unwrap();
    target.quorate("mirror resync source --yes");
    catch_up(&target);
    assert_eq!(target.values("events"), "0=intact 1=damaged");
}

#[test]
fn a_compacted_topic_moves_although_its_copy_outlasts_its_tombstones() {
    let kafka = start_kafka(Release::V4_4, 1, "");
    let source = Side::open(kafka.bootstrap());
    let (_cluster, target) = start_target(1, &source);
    let configs =
        "cleanup.policy=compact delete.retention.ms=100 segment.ms=100 min.cleanable.dirty.ratio=0.01";
    source.quorate(&format!(
        "topic create events --partitions 1 --config {}",
        configs.replace(' ', " --config ")
    ));
    // Each key is written twice in a row, so that every batch has gaps.
    let record = |number: usize| format!("{}:{}\n", number / 2, "x".repeat(1000));
    let records: Vec<String> = (0..6000).map(record).collect();
    kcat_produce(&source.bootstrap, "events", 0, &["-X", "batch.size=100000"], &records.concat());
    wait_for("the compaction", TIMEOUT, || {
        kcat_produce(&source.bootstrap, "events", 0, &[], "last:x\n");
        (source.read("events", "%o").len() < 3500).then_some(())
    });
    assert!(target.quorate("migrate source --throttle 1MB --yes").contains("no tombstone was missed"));
    let keys = |side: &Side| BTreeSet::from_iter(side.read("events", "%k"));
    assert_eq!(keys(&target), keys(&source));
}

#[test]
fn a_producer_that_passes_the_fence_prevents_the_promotion() {
    let kafka = start_kafka(Release::V4_4, 1, SUPER_USER);
    let source = Side::open(kafka.bootstrap());
    let (cluster, target) = start_target(1, &source);
    source.quorate("topic create events --partitions 1");
    source.produce("events", "first");
    target.quorate("mirror create source --accept access");
    catch_up(&target);
    let mut promote = target.command("mirror promote source --yes --accept access --wait-timeout 8s");
    let mut promote = Process::start(&mut promote, cluster.directory().join("promote"));
    while promote.has_succeeded().is_none() {
        source.produce("events", "more");
        thread::sleep(Duration::from_millis(200));
    }
    assert!(
        promote.has_succeeded() == Some(false) && promote.stderr().contains("events"),
        "{}",
        promote.stderr()
    );
    assert!(!source.quorate("acl list").contains("events"), "the fence remains");
    target.quorate("mirror promote source --yes --accept access");
    assert_eq!(target.values("events"), source.values("events"));
}

#[test]
fn the_copy_continues_after_a_recovery_of_the_source() {
    let mut primary = start(prepare_target(3, ""));
    let source = Side::of(&primary);
    let (_cluster, target) = start_target(1, &source);
    source.quorate("topic create events --partitions 1");
    source.produce("events", "a");
    target.quorate("mirror create source --replication-factor 1");
    catch_up(&target);
    primary.node(1).terminate();
    for id in [2, 3] {
        primary.node(id).kill();
        fs::remove_dir_all(primary.node(id).data()).unwrap();
        primary.node(id).start_with_flags(&["--recovery"]);
    }
    thread::sleep(Duration::from_secs(2));
    let recovered =
        quorate(&["consensus", "recover", primary.node(1).properties().to_str().unwrap(), "--yes"], "");
    assert!(recovered.ok, "{recovered:?}");
    primary.node(1).start();
    primary.wait_ready();
    source.produce("events", "b");
    target.quorate("migrate source --yes");
    target.produce("events", "c");
    assert_eq!(target.values("events"), "0=a 1=b 2=c");
}
