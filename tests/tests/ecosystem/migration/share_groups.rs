//! Moves a share group with Java's consumer.

use std::collections::BTreeSet;

use quorate_tests::{
    clients::{Client, kafka_tool},
    cluster::wait_for,
    kafka::Release,
    migration::Side,
    share::{Kind, ONE_KAFKA_NODE, ShareGroup, TIMEOUT, events, values},
};

use super::{catch_up, start_kafka, start_target};

const GROUP: &str = "workers";

fn write(side: &Side, partition: usize, values: &str) {
    let out = side.try_quorate(&format!("produce jobs --partition {partition}"), &values.replace(' ', "\n"));
    assert!(out.ok, "{out:?}");
}

/// Runs a member until it has finished `awaited`, and returns all values that it has received.
fn consume(side: &Side, awaited: &str) -> BTreeSet<String> {
    let directory = tempfile::tempdir().unwrap();
    let group =
        ShareGroup { bootstrap: &side.bootstrap, topic: "jobs", name: GROUP, directory: directory.path() };
    let member = group.join(Client::Java.command(), "explicit");
    wait_for(awaited, TIMEOUT, || {
        let finished = values(&events(&member.stdout()), Kind::Finished);
        awaited.split(' ').all(|value| finished.contains(value)).then_some(())
    });
    values(&events(&member.finish()), Kind::Delivered)
}

fn configs(side: &Side, arguments: &str) -> String {
    let arguments = format!("--bootstrap-server {} {arguments}", side.bootstrap);
    let out = kafka_tool("org.apache.kafka.tools.ConfigCommand", &Vec::from_iter(arguments.split(' ')), "");
    assert!(out.ok, "{out:?}");
    out.stdout
}

#[test]
fn a_share_group_moves_in_and_back_and_skips_no_record() {
    let extra = format!("{ONE_KAFKA_NODE}share.coordinator.state.topic.num.partitions=2\n");
    let kafka = start_kafka(Release::V4_4, 1, &extra);
    let source = Side::open(kafka.bootstrap());
    let (_cluster, target) = start_target(1, &source);
    source.quorate("topic create jobs --partitions 2");
    source.quorate("topic create dlq.jobs --partitions 1 --config errors.deadletterqueue.group.enable=true");
    let group = format!("--entity-type groups --entity-name {GROUP}");
    let set = "errors.deadletterqueue.topic.name=dlq.jobs,share.isolation.level=read_committed";
    configs(&source, &format!("{group} --alter --add-config {set},share.auto.offset.reset=earliest"));
    for value in ["old", "last"] {
        write(&source, 0, value);
        consume(&source, value);
    }
    // Partition 1 has no start offset, and partition 2 no state. Neither may begin at its end.
    configs(&source, &format!("{group} --alter --delete-config share.auto.offset.reset"));
    source.quorate("topic alter jobs --partitions 3");
    (0..3).for_each(|partition| write(&source, partition, &format!("backlog-{partition}")));
    let checked = target.quorate("mirror check source");
    assert!(checked.contains("'workers' has no start offset yet"), "{checked}");
    catch_up(&target);

    print!("{}", target.quorate("migrate source --yes"));
    let described = configs(&target, &format!("{group} --describe"));
    assert!(set.split(',').all(|config| described.contains(config)), "{described}");
    write(&target, 0, "reject-0");
    assert!(!consume(&target, "backlog-0 backlog-1 backlog-2 reject-0").contains("old"));
    wait_for("the dead letter", TIMEOUT, || target.read("dlq.jobs", "%o").pop());
    write(&target, 0, "next");
    consume(&target, "next");

    target.quorate("topic alter jobs --partitions 4");
    (0..4).for_each(|partition| write(&target, partition, &format!("rest-{partition}")));
    configs(&target, &format!("{group} --alter --add-config share.delivery.count.limit=3"));
    configs(&source, &format!("{group} --alter --add-config share.isolation.level=read_uncommitted"));
    print!("{}", target.quorate("mirror return source --yes"));
    let described = configs(&source, &format!("{group} --describe"));
    assert!(
        described.contains("limit=3") && described.contains("level=read_uncommitted sensitive"),
        "{described}"
    );
    let delivered = consume(&source, "rest-0 rest-1 rest-2 rest-3");
    assert!(!delivered.contains("old") && !delivered.contains("last"), "{delivered:?}");
}
