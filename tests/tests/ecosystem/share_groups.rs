//! The share consumers of Java and franz-go, while brokers are killed.

use std::{collections::BTreeSet, process::Command};

use quorate_tests::{
    clients::{Client, kcat_produce, python},
    cluster::{Backend, Cluster, quorate, run, wait_for},
    kafka::Kafka,
    process::Process,
    share::{Event, Feed, Kind, ONE_KAFKA_NODE, ShareGroup, TIMEOUT, events, values, violations},
};
use serde_json::Value;

use crate::brokers::Brokers;

const CONFIGS: &str = "offsets.topic.num.partitions=3\nshare.coordinator.state.topic.num.partitions=3\n\
                       transaction.state.log.num.partitions=3\n";
const PARTITIONS: usize = 3;
const DEAD_LETTERS: &str = "dlq.jobs";
const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");

fn succeed(command: &mut Command) -> String {
    let output = run(command, "", TIMEOUT);
    assert!(output.ok, "{command:?}: {output:?}");
    output.stdout
}

fn create_topic(bootstrap: &str, arguments: &str) {
    let line = format!("tool kafka-topics --bootstrap-server {bootstrap} --create --topic {arguments}");
    let output = quorate(&Vec::from_iter(line.split(' ')), "");
    assert!(output.ok, "{output:?}");
}

fn wait_in_sync(bootstrap: &str) {
    wait_for("all replicas in sync", TIMEOUT, || {
        let listed = run(Client::Kcat.command().args(["-L", "-J", "-b", bootstrap]), "", TIMEOUT);
        let metadata: Value = serde_json::from_str(&listed.stdout).ok()?;
        let topics = metadata.get("topics")?.as_array()?.iter();
        let mut partitions = topics.filter_map(|topic| topic.get("partitions")?.as_array()).flatten();
        partitions
            .all(|partition| partition.get("isrs").and_then(Value::as_array).map(Vec::len) == Some(3))
            .then_some(())
    });
}

/// Kills each broker under load, and checks the history. Returns the written values, the events and the dead letters.
fn consume_under_kills(members: &[(Client, &str)]) -> (BTreeSet<String>, Vec<Event>, BTreeSet<String>) {
    let (mut brokers, directory) = (Brokers::start(CONFIGS), tempfile::tempdir().unwrap().keep());
    let bootstrap = &brokers.bootstrap();
    let group = ShareGroup { bootstrap, topic: "jobs", name: "workers", directory: &directory };
    create_topic(bootstrap, &format!("{DEAD_LETTERS} --config errors.deadletterqueue.group.enable=true"));
    group.configure(&[
        EARLIEST,
        ("share.isolation.level", "read_committed"),
        ("share.delivery.count.limit", "10"),
        ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ]);
    create_topic(bootstrap, &format!("jobs --partitions {PARTITIONS}"));
    let transact =
        |steps: &str| succeed(python("transact.py").args([bootstrap, "id", "jobs"]).args(steps.split(' ')));
    transact("aborted abort committed commit");

    let mut feed = Feed::start(&group, &["accept", "release", "accept", "reject", "renew"]);
    let mut members: Vec<_> =
        members.iter().map(|(client, mode)| group.join(client.command(), mode)).collect();
    members.chunks_mut(1).for_each(|member| feed.until_finished(member, 1));
    for id in 1..=3 {
        feed.until_finished(&mut members, PARTITIONS);
        brokers.kill(id);
        feed.until_finished(&mut members, PARTITIONS);
        brokers.restart(id);
        wait_in_sync(bootstrap);
    }
    transact("aborted abort");
    let mut written = feed.finish();
    written.insert("committed".to_owned());
    group.wait_until_drained();
    let mut history = events(&members.into_iter().map(Process::finish).collect::<String>());

    // Only the stored state is left after a restart of all brokers.
    (1..=3).for_each(|id| brokers.kill(id));
    (1..=3).for_each(|id| brokers.restart(id));
    wait_in_sync(bootstrap);
    let last = group.join(Client::Go.command(), "explicit");
    for partition in 0..PARTITIONS {
        kcat_produce(
            bootstrap,
            "jobs",
            partition,
            &["-E", "-X", "enable.idempotence=true"],
            &format!("last-{partition}\n"),
        );
        written.insert(format!("last-{partition}"));
    }
    group.wait_until_drained();
    let last = events(&last.finish());
    assert!(last.iter().all(|event| event.value.starts_with("last-")), "{last:?}");
    history.extend(last);

    assert_eq!(violations(&written, &history), [""; 0], "see {}", directory.display());
    let dead_letters =
        succeed(Client::Kcat.command().args(["-C", "-e", "-q", "-b", bootstrap, "-t", DEAD_LETTERS]));
    let deliveries = history.iter().filter(|event| event.kind == Kind::Delivered).count();
    println!(
        "{} records, {deliveries} deliveries, {} dead letters",
        written.len(),
        dead_letters.lines().count()
    );
    std::fs::remove_dir_all(&directory).unwrap();
    (written, history, dead_letters.lines().map(str::to_owned).collect())
}

fn acknowledge_explicitly_under_kills(client: Client) {
    let (written, history, dead_letters) =
        consume_under_kills(&[(client, "explicit"), (client, "record_limit")]);
    let starting = |action: &str| written.iter().filter(|value| value.starts_with(action)).cloned().collect();
    assert_eq!(dead_letters, starting("reject-"));
    let repeated = history.iter().filter(|event| event.delivery_count > 1).map(|event| event.value.clone());
    assert!(repeated.collect::<BTreeSet<_>>().is_superset(&starting("release-")));
    assert!(!values(&history, Kind::Renewed).is_empty());
}

#[test]
fn java_acknowledges_explicitly_while_brokers_are_killed() {
    acknowledge_explicitly_under_kills(Client::Java);
}

#[test]
fn franz_go_acknowledges_explicitly_while_brokers_are_killed() {
    acknowledge_explicitly_under_kills(Client::Go);
}

#[test]
fn java_acknowledges_implicitly_while_brokers_are_killed() {
    let (_, _, dead_letters) = consume_under_kills(&[(Client::Java, "implicit"); 2]);
    assert_eq!(dead_letters, [].into());
}

/// One record in a batch of 500 crashes each member. Returns the number of other records that are archived with it.
fn archived_neighbours(bootstrap: &str) -> usize {
    const RECORDS: usize = 500;
    const POISON: usize = 100;
    let directory = tempfile::tempdir().unwrap();
    let group = ShareGroup { bootstrap, topic: "jobs", name: "workers", directory: directory.path() };
    group.configure(&[EARLIEST]);
    create_topic(bootstrap, "jobs");
    let line = |offset| format!("{}-{offset}\n", if offset == POISON { "crash" } else { "accept" });
    kcat_produce(
        bootstrap,
        "jobs",
        0,
        &["-X", "linger.ms=1000"],
        &(0..RECORDS).map(line).collect::<String>(),
    );

    let mut history = Vec::new();
    for count in 1..=5 {
        let mut member = group.join(Client::Java.command(), "explicit");
        assert!(!wait_for("a crash", TIMEOUT, || member.has_succeeded()));
        let events = events(&member.stdout());
        let poison =
            events.iter().find(|event| event.value.starts_with("crash-")).expect("the poison record");
        assert_eq!(poison.delivery_count, count);
        let together =
            |event: &&Event| event.kind == Kind::Delivered && event.microseconds == poison.microseconds;
        let polled = events.iter().filter(together).count();
        println!("delivery {count}: {polled} records");
        assert!(count < 5 || polled == 1, "the last attempt has {polled} records");
        history.extend(events);
    }
    let survivor = group.join(Client::Java.command(), "explicit");
    group.wait_until_drained();
    history.extend(events(&survivor.finish()));
    RECORDS - 1 - values(&history, Kind::Finished).len()
}

#[test]
fn a_poison_record_takes_no_more_neighbours_with_it_than_on_kafka() {
    let configs = format!("{CONFIGS}offsets.topic.replication.factor=1\n");
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, &configs);
    cluster.wait_ready();
    let ours = archived_neighbours(&cluster.bootstrap());
    let kafka = Kafka::start(1, &format!("{configs}{ONE_KAFKA_NODE}"));
    kafka.wait_ready();
    let kafkas = archived_neighbours(&kafka.bootstrap());
    println!("archived neighbours: {ours} on Quorate, {kafkas} on Kafka");
    assert!(ours <= kafkas);
}
