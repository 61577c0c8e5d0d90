//! Reassignments with Kafka's tools and with the commands of `quorate`.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, binary, quorate, wait_for},
};
use serde_json::json;

use crate::histories::{PARTITIONS, check_history};

const TIMEOUT: Duration = Duration::from_secs(60);
const REASSIGN: &str = "reassign.ReassignPartitionsCommand";

fn tool(bootstrap: &str, class: &str, args: &str) -> String {
    let args: Vec<&str> = args.split(' ').chain(["--bootstrap-server", bootstrap]).collect();
    let out = kafka_tool(&format!("org.apache.kafka.tools.{class}"), &args, "");
    assert!(out.ok, "{args:?}: {}{}", out.stdout, out.stderr);
    out.stdout
}

fn command(bootstrap: &str, args: &str) -> String {
    let args: Vec<&str> = args.split(' ').chain(["-b", bootstrap, "--timeout", "50"]).collect();
    let out = quorate(&args, "");
    assert!(out.ok, "{args:?}: {}{}", out.stdout, out.stderr);
    out.stdout
}

const DELETES_AT_ONCE: &str = "log.segment.delete.delay.ms=0\n";

/// Counts the directories of a topic, also those that wait for their deletion.
fn directories(cluster: &mut Cluster, node: u32, topic: &str) -> usize {
    let entries = fs::read_dir(cluster.node(node).data()).unwrap().flatten();
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(topic)).count()
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "'{part}' is missing in: {text}");
}

#[test]
fn the_tools_of_kafka_move_a_topic_and_unregister_its_broker() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, DELETES_AT_ONCE);
    cluster.wait_ready();
    let at = cluster.node(1).address();
    tool(&at, "TopicCommand", "--create --topic moved --replica-assignment 3");
    command(&at, "produce moved --value kept");
    let file = cluster.directory().join("plan.json").display().to_string();
    fs::write(&file, r#"{"version": 1, "topics": [{"topic": "moved"}]}"#).unwrap();
    let plan = tool(&at, REASSIGN, &format!("--generate --broker-list 2 --topics-to-move-json-file {file}"));
    fs::write(&file, plan.lines().rfind(|line| line.starts_with('{')).unwrap()).unwrap();
    let reassign = |args: &str| tool(&at, REASSIGN, &format!("{args} --reassignment-json-file {file}"));

    reassign("--execute --throttle 0");
    assert_contains(&tool(&at, REASSIGN, "--list"), "moved-0: replicas: 2,3. adding: 2. removing: 3.");
    assert_contains(&reassign("--cancel"), "Successfully cancelled partition reassignment for: moved-0");
    assert_contains(&command(&at, "topic describe moved"), "replicas 3 ");

    reassign("--execute --throttle 1000000 --disallow-replication-factor-change");
    wait_for("the deletion", TIMEOUT, || (directories(&mut cluster, 3, "moved") == 0).then_some(()));
    // The move is complete, and its throttle is left as by an interrupted command.
    let is_throttled =
        || tool(&at, "TopicCommand", "--describe --topic moved").contains("throttled.replicas");
    assert!(is_throttled());
    command(&at, "broker drain 3 --throttle 1000000");
    wait_for("the removal of the throttle", TIMEOUT, || (!is_throttled()).then_some(()));
    assert_contains(&reassign("--verify"), "moved-0 is completed");
    assert_eq!(command(&at, "consume moved"), "kept\n");

    assert_contains(&quorate(&["broker", "unregister", "3", "-b", &at], "").stderr, "broker 3 is running");
    assert_eq!(cluster.node(3).terminate(), Some(0));
    assert_contains(&tool(&at, "ClusterTool", "unregister --id 3"), "no longer registered");
    assert_contains(&quorate(&["broker", "unregister", "3", "-b", &at], "").stderr, "not registered");
    assert_contains(&quorate(&["broker", "drain", "3", "-b", &at], "").stderr, "check its node.id");

    let throttle = "--topic moved --alter --add-config leader.replication.throttled.replicas=*";
    tool(&at, "ConfigCommand", throttle);
    command(&at, "broker drain 3 --throttle 1000");
    assert!(!tool(&at, "ConfigCommand", "--topic moved --describe").contains("throttled"));
}

#[test]
fn a_loaded_topic_is_drained_and_rebalanced_while_the_controller_is_killed() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, DELETES_AT_ONCE);
    cluster.wait_ready();
    cluster.create_topic("history", u32::try_from(PARTITIONS).unwrap(), 2);
    let at = cluster.bootstrap();
    // Its copy takes seconds.
    cluster.create_topic("large", 3, 2);
    let records = format!("{}\n", "x".repeat(100_000)).repeat(30);
    for partition in ["0", "1", "2"] {
        assert!(quorate(&["produce", "large", "--partition", partition, "-b", &at], &records).ok);
    }
    let acknowledged = check_history(&mut cluster, "reassignment", 12, |cluster| {
        std::thread::scope(|threads| {
            let drain = threads.spawn(|| command(&at, "broker drain 3 --throttle 500000"));
            wait_for("a copy", TIMEOUT, || {
                command(&at, "topic describe large").contains("adding").then_some(())
            });
            let controller = cluster.controller();
            cluster.node(controller).kill();
            cluster.node(controller).start();
            assert_contains(&drain.join().unwrap(), "broker 3 has no replicas");
        });
        wait_for("the deletion", TIMEOUT, || (directories(cluster, 3, "history") == 0).then_some(()));
        cluster.wait_ready();
        assert_contains(&command(&at, "rebalance --dry-run"), "left out: broker 3 is cordoned");
        command(&at, "broker uncordon 3");
        let plan = command(&at, "rebalance --dry-run");
        assert_contains(&plan, " 4 replicas to copy: ");
        assert_contains(&plan, "\n3       -     0 -> 4 ");
        assert_contains(&command(&at, "rebalance"), " 4 replicas to copy");
    });
    assert!(acknowledged > 0);
    assert!(
        command(&at, "rebalance --dry-run").ends_with("\n0 partitions to reassign, 0 replicas to copy\n")
    );
    assert_eq!(command(&at, "consume large").len(), 3 * records.len());
    command(&at, "topic delete large");
    assert_eq!(command(&at, "topic list"), "history\n");
}

#[test]
fn a_drain_names_a_full_disk_and_can_be_cancelled() {
    let mut cluster = Cluster::prepare_apart(1, 2, &Backend::Raftrs, "");
    cluster.node(3).set("quorate.log.reserve.bytes", &(1_u64 << 60).to_string());
    (1..=3).for_each(|id| cluster.node(id).start());
    let at = cluster.node(2).address();
    wait_for("both brokers", TIMEOUT, || {
        quorate(&["rebalance", "--dry-run", "-b", &at], "").stdout.contains("\n3 ").then_some(())
    });
    tool(&at, "TopicCommand", "--create --topic stuck --replica-assignment 2");
    command(&at, "produce stuck --value kept");
    assert_contains(&command(&at, "rebalance --dry-run"), "of broker 3 is full: the plan avoids");
    let mut drain = Command::new(binary());
    drain.args(["broker", "drain", "2", "--throttle", "9999", "-b", &at]);
    let mut drain = drain.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(drain.stdout.take().unwrap()).lines();
    assert_contains(
        &lines.by_ref().map(Result::unwrap).find(|line| line.contains("in progress")).unwrap(),
        "of broker 3 is full",
    );
    // The first one has cancelled nothing.
    for _ in 0..2 {
        assert_contains(&command(&at, "rebalance --cancel --dry-run"), "1 reassignment to cancel");
    }
    assert_contains(&command(&at, "rebalance --cancel"), "removed the throttle");
    assert_contains(&String::from_utf8(drain.wait_with_output().unwrap().stderr).unwrap(), "has cancelled");
    assert_contains(&command(&at, "topic describe stuck"), "replicas 2 ");
    assert_eq!(command(&at, "rebalance --cancel"), "0 reassignments to cancel\n");
}

#[test]
fn a_drain_copies_a_few_replicas_at_a_time_and_plans_again_after_a_change_by_another_client() {
    let mut cluster = Cluster::prepare_apart(1, 3, &Backend::Raftrs, "replica.fetch.max.bytes=1000\n");
    (1..=4).for_each(|id| cluster.node(id).start());
    let at = cluster.node(2).address();
    wait_for("the brokers", TIMEOUT, || {
        let plan = quorate(&["rebalance", "--dry-run", "-b", &at], "").stdout;
        (plan.contains("\n3 ") && plan.contains("\n4 ")).then_some(())
    });
    tool(&at, "TopicCommand", "--create --topic slow --replica-assignment 2,2,2,2,2,2");
    for partition in (0..6).flat_map(|partition| [partition; 3]) {
        command(&at, &format!("produce slow --partition {partition} --value {}", "x".repeat(5000)));
    }
    let mut drain = Command::new(binary());
    drain.args(["broker", "drain", "2", "--throttle", "1", "-b", &at]);
    let mut drain = drain.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(drain.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_contains(&lines.find(|line| line.starts_with("slow ")).unwrap(), "KiB  drain");
    assert_eq!(
        lines.find(|line| line.contains("in progress")).unwrap(),
        "4 reassignments in progress, 2 to start"
    );
    command(&at, "topic reassign slow --partition 5 --replicas 2,4 --no-wait");
    let rates = "leader.replication.throttled.rate=9999999 follower.replication.throttled.rate=9999999";
    let raise_rates =
        || (2..=4).for_each(|node| _ = command(&at, &format!("config set --broker {node} {rates}")));
    raise_rates();
    assert!(lines.any(|line| line.contains("another client has reassigned slow-5 since the plan")));
    // The next plan sets the throttle again.
    wait_for("the end of the drain", TIMEOUT, || {
        raise_rates();
        drain.try_wait().unwrap()
    });
    assert!(drain.wait().unwrap().success());
    assert!(lines.any(|line| line.contains("broker 2 has no replicas")));
    assert_eq!(command(&at, "consume slow").lines().count(), 18);
}

/// Returns a plan that puts the first partitions of each topic into a log directory of broker 1.
fn log_dirs_plan(topics: &[(&str, usize)], dir: &Path) -> String {
    let entry =
        |topic, index| json!({"topic": topic, "partition": index, "replicas": [1], "log_dirs": [dir]});
    let entries = topics.iter().flat_map(|(topic, count)| (0..*count).map(move |index| entry(topic, index)));
    json!({"version": 1, "partitions": entries.collect::<Vec<_>>()}).to_string()
}

#[test]
fn loaded_replicas_move_between_log_directories_of_a_broker_that_is_killed() {
    let offsets = "offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n";
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, &format!("{offsets}{DELETES_AT_ONCE}"));
    cluster.wait_ready();
    cluster.create_topic("history", u32::try_from(PARTITIONS).unwrap(), 1);
    cluster.create_topic("grouped", 1, 1);
    let (at, old, new) = (cluster.bootstrap(), cluster.node(1).data(), cluster.directory().join("new"));
    let produce_and_consume = |value: &str| {
        command(&at, &format!("produce grouped --value {value}"));
        assert_eq!(command(&at, "consume grouped --group readers").trim(), value);
    };
    produce_and_consume("before");
    cluster.node(1).set("log.dirs", &format!("{},{}", old.display(), new.display()));
    let restart = |cluster: &mut Cluster| {
        cluster.node(1).kill();
        cluster.node(1).start();
        cluster.wait_ready();
    };
    restart(&mut cluster);
    let file = cluster.directory().join("plan.json").display().to_string();
    fs::write(&file, log_dirs_plan(&[("history", PARTITIONS), ("__consumer_offsets", 1)], &new)).unwrap();
    let reassign = |args: &str| tool(&at, REASSIGN, &format!("{args} --reassignment-json-file {file}"));

    reassign("--execute --replica-alter-log-dirs-throttle 0");
    assert_contains(&reassign("--verify"), "replica __consumer_offsets-0-1 is still in progress");
    assert_contains(&reassign("--cancel"), "Successfully started moving log directory");
    let acknowledged = check_history(&mut cluster, "log-dirs", 12, |cluster| {
        reassign("--execute --replica-alter-log-dirs-throttle 1");
        restart(cluster);
        reassign("--execute --replica-alter-log-dirs-throttle 100000000");
        for topic in ["history", "__consumer_offsets"] {
            wait_for("the moves", TIMEOUT, || (directories(cluster, 1, topic) == 0).then_some(()));
        }
        produce_and_consume("after");
        restart(cluster);
    });
    assert!(acknowledged > 0);
    assert_eq!(reassign("--verify").matches("completed successfully").count(), PARTITIONS + 1);
}
