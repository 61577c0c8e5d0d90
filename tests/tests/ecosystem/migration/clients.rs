//! Moves a producer and a group of each client. `CLIENTS` selects them, as in `make clients`.

use std::{collections::BTreeSet, fmt::Write as _, ops::Range, path::Path, time::UNIX_EPOCH};

use quorate_tests::{
    clients::Client,
    cluster::wait_for,
    drivers::{Driver, Feature, selected_drivers},
    kafka::Release,
    migration::{Side, TIMEOUT},
    process::Process,
};

use super::{catch_up, start_kafka, start_target};

/// A producer, and a member of a group if the client has groups, with a topic of their own.
struct Clients {
    topic: String,
    producer: Process,
    member: Option<Process>,
}

/// Each client with each of its group protocols.
fn start_all(side: &Side, directory: &Path) -> Vec<Clients> {
    let start = |driver: &Driver, protocol: &str| {
        let topic = format!("{}-{protocol}", driver.name.replace(['@', '/'], ""));
        let _ = side.try_quorate(&format!("topic create {topic} --partitions 1"), "");
        let run = |command: &str, arguments: [&str; 2]| {
            // kcat sends its input only in blocks.
            let is_replaced = (driver.name, command) == ("kcat", "produce");
            let mut program = if is_replaced { Client::Python.command() } else { (driver.command)() };
            program.args([command, &side.bootstrap, &topic]).args(arguments);
            Process::start(&mut program, directory.join(format!("{topic}-{command}")))
        };
        let member = driver.has(Feature::Group("classic")).then(|| run("subscribe", [&topic, protocol]));
        Clients { producer: run("produce", ["0", "none"]), member, topic }
    };
    let mut all = Vec::new();
    for driver in selected_drivers() {
        all.push(start(driver, "classic"));
        all.extend(driver.has(Feature::Group("consumer")).then(|| start(driver, "consumer")));
    }
    all
}

/// Sends the numbers, and waits until the members have received the last.
fn exchange(all: &mut [Clients], numbers: Range<usize>) {
    let mut records = String::new();
    for number in numbers.clone() {
        let timestamp = UNIX_EPOCH.elapsed().unwrap().as_millis();
        let _ =
            writeln!(records, r#"{{"key":null,"value":"{number}","headers":[],"timestamp":{timestamp}}}"#);
    }
    all.iter_mut().for_each(|clients| clients.producer.write(&records));
    let last = (numbers.end - 1).to_string();
    for Clients { topic, producer, member } in all {
        let Some(member) = member else { continue };
        wait_for(&format!("record {last} of {topic}"), TIMEOUT, || {
            for process in [&mut *producer, &mut *member] {
                assert!(process.has_succeeded().is_none(), "{topic}: {}", process.stderr());
            }
            member.stdout().lines().any(|line| line == last).then_some(())
        });
    }
}

/// Closes the clients, checks that their topic has the numbers below `end`, and returns those that each member has received.
fn finish(all: Vec<Clients>, side: &Side, end: usize) -> Vec<(String, Vec<usize>)> {
    let expected: Vec<String> = (0..end).map(|number| format!("{number}={number}")).collect();
    let received = all.into_iter().filter_map(|Clients { topic, producer, member }| {
        let _ = producer.finish();
        assert_eq!(side.values(&topic), expected.join(" "), "{topic}");
        Some((topic, member?.finish().lines().map(|line| line.parse().unwrap()).collect()))
    });
    received.collect()
}

#[test]
fn each_client_continues_after_a_restart_with_the_new_address() {
    let kafka = start_kafka(Release::V4_4, 1, "");
    let source = Side::open(kafka.bootstrap());
    let (cluster, target) = start_target(1, &source);
    let phases = [
        (&source, "migrate source --yes"),
        (&target, "mirror return source --yes"),
        (&source, "mirror status"),
    ];
    for (start, (side, command)) in (0..).step_by(10).zip(phases) {
        let mut all = start_all(side, &cluster.directory().join(format!("from-{start}")));
        exchange(&mut all, start..start + 10);
        for (topic, received) in finish(all, side, start + 10) {
            assert_eq!(received, Vec::from_iter(start..start + 10), "{topic}");
        }
        target.quorate(command);
    }
}

#[test]
fn clients_keep_running_when_quorate_takes_over_the_address() {
    let mut kafka = start_kafka(Release::V4_4, 1, "");
    let source = Side::open(kafka.bootstrap());
    let (mut cluster, target) = start_target(1, &source);
    let mut all = start_all(&source, cluster.directory());
    // kcat exits when no broker is reachable.
    all.retain(|clients| !clients.topic.starts_with("kcat"));
    exchange(&mut all, 0..10);
    // The first can raise the error of a refused connection from its `poll`. The second forgets its member id when a
    // commit gets UNKNOWN_MEMBER_ID, and does not join again.
    let need_restart = ["kafka-python-classic", "platformatickafka-consumer"];
    for clients in all.iter_mut().filter(|clients| need_restart.contains(&clients.topic.as_str())) {
        clients.member = None;
    }
    catch_up(&target);
    target.quorate("mirror verify source");
    kafka.kill(1);
    target.quorate("mirror failover source --yes");
    let node = cluster.node(1);
    node.terminate();
    node.configure(|text| text.replace(&target.bootstrap, &source.bootstrap));
    node.start();
    exchange(&mut all, 10..20);
    for (topic, received) in finish(all, &source, 20) {
        assert_eq!(BTreeSet::from_iter(received), (0..20).collect(), "{topic}");
    }
}
