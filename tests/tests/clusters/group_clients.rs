//! Consumer groups with Kafka's clients and tools.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    process::Command,
    time::Duration,
};

use quorate_tests::{
    clients::{kafka_tool, kcat_produce},
    cluster::{Backend, Cluster, program, quorate, run, wait_for},
};
use rustix::process::{Pid, Signal, kill_process};

const PARTITIONS: usize = 4;

#[test]
fn kafkas_tools_manage_groups_and_clients_cannot_write_their_topic() {
    let mut cluster = Cluster::start_with(
        3,
        &Backend::Raftrs,
        "group.initial.rebalance.delay.ms=100\noffsets.topic.num.partitions=5\n",
    );
    cluster.wait_ready();
    let bootstrap = cluster.bootstrap();
    cluster.create_topic("groups", u32::try_from(PARTITIONS).unwrap(), 3);
    for partition in 0..PARTITIONS {
        kcat_produce(&bootstrap, "groups", partition, &[], &"k:v\n".repeat(10));
    }
    let consumed = quorate(&["consume", "groups", "--group", "billing", "-b", &bootstrap], "");
    assert_eq!(consumed.stdout.lines().count(), 10 * PARTITIONS, "{consumed:?}");
    kafkas_tool_manages_groups(&bootstrap);
    let arguments = ["--bootstrap-server", &bootstrap, "describe"];
    let features = kafka_tool("org.apache.kafka.tools.FeatureCommand", &arguments, "");
    assert!(features.ok && features.stdout.contains("quorate.metadata.version"), "{features:?}");
    let arguments = ["produce", "__consumer_offsets", "--value", "v", "--key", "k", "-b", &bootstrap];
    let output = quorate(&arguments, "");
    assert!(
        !output.ok && output.stderr.contains("clients cannot write to internal topics"),
        "{}",
        output.stderr
    );
}

/// Kafka's command lists, describes, resets and deletes groups.
fn kafkas_tool_manages_groups(bootstrap: &str) {
    let tool = |args: &[&str]| {
        let class = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
        let args: Vec<&str> = ["--bootstrap-server", bootstrap].iter().chain(args).copied().collect();
        let output = kafka_tool(class, &args, "");
        assert!(output.ok, "{args:?}: {}{}", output.stdout, output.stderr);
        output.stdout
    };
    let listed = tool(&["--list", "--state"]);
    assert!(listed.lines().any(|line| line.split_whitespace().eq(["billing", "Empty"])), "{listed}");
    let row = |text: &str, partition: &str| -> Vec<String> {
        let rows = text.lines().map(|line| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
        rows.into_iter().find(|row| row.get(2).is_some_and(|index| index == partition)).unwrap()
    };
    let described = tool(&["--describe", "--group", "billing"]);
    assert_eq!(row(&described, "1")[3..6], ["10", "10", "0"], "{described}");
    tool(&["--reset-offsets", "--group", "billing", "--topic", "groups:1", "--to-offset", "4", "--execute"]);
    let described = tool(&["--describe", "--group", "billing"]);
    assert_eq!(row(&described, "1")[3..6], ["4", "10", "6"], "{described}");
    tool(&["--delete-offsets", "--group", "billing", "--topic", "groups:1"]);
    let described = tool(&["--describe", "--group", "billing"]);
    assert!(
        described.contains("groups") && !described.lines().any(|line| line.contains(" 1  ")),
        "{described}"
    );
    tool(&["--delete", "--group", "billing"]);
    let listed = tool(&["--list"]);
    assert!(!listed.lines().any(|line| line.trim() == "billing"), "{listed}");
}

#[test]
fn a_paused_node_lists_its_groups_or_returns_an_error() {
    const LIST_GROUPS_V0: [u8; 14] = [0, 0, 0, 10, 0, 16, 0, 0, 0, 0, 0, 1, 0, 0];
    let configs = "offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n";
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, configs);
    cluster.wait_ready();
    let bootstrap = cluster.bootstrap();
    assert!(quorate(&["produce", "t", "-b", &bootstrap], "a\n").ok);
    assert!(quorate(&["consume", "t", "--group", "g", "-b", &bootstrap], "").ok);
    let mut connection = TcpStream::connect(&bootstrap).unwrap();
    cluster.node(1).signal(Signal::STOP);
    std::thread::sleep(Duration::from_millis(1300));
    connection.write_all(&LIST_GROUPS_V0).unwrap();
    cluster.node(1).signal(Signal::CONT);
    let mut response = [0; 14];
    connection.read_exact(&mut response).unwrap();
    assert_ne!(response[8..], [0; 6], "error code and number of groups");
}

#[test]
fn kcat_continues_at_its_commits_and_kafkas_tools_decode_them() {
    let configs = "offsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n";
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, configs);
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 3);
    let bootstrap = cluster.bootstrap();
    for value in ["first\n", "second\n"] {
        kcat_produce(&bootstrap, "orders", 0, &[], &format!("k:{value}"));
        let args = ["-b", &bootstrap, "-X", "auto.offset.reset=earliest", "-e", "-G", "billing", "orders"];
        assert_eq!(run(program("kcat").args(args), "", Duration::from_secs(60)).stdout, value);
    }
    let prints = |class: &str, args: &str, expected: &str| {
        let args: Vec<&str> = args.split(' ').collect();
        let output = kafka_tool(&format!("org.apache.kafka.tools.{class}"), &args, "");
        assert!(output.stdout.contains(expected), "{args:?}: {output:?}");
    };
    let formatter = "--formatter org.apache.kafka.tools.consumer.OffsetsMessageFormatter";
    let records = "--topic __consumer_offsets --partition 0 --offset earliest --max-messages 5";
    prints(
        "consumer.ConsoleConsumer",
        &format!("--bootstrap-server {bootstrap} {records} {formatter}"),
        "\"offset\":1,",
    );
    let segment = cluster.node(1).data().join("__consumer_offsets-0/00000000000000000000.log");
    prints("DumpLogSegments", &format!("--offsets-decoder --files {}", segment.display()), "\"offset\":2,");

    let members = ["1 member", "2 members"].map(|count| {
        let args = ["120", "kcat", "-q", "-b", &bootstrap, "-G", "billing", "orders"];
        let member = Command::new("timeout").args(args).spawn().unwrap();
        wait_for(count, Duration::from_secs(30), || {
            let described = quorate(&["group", "describe", "billing", "-b", &bootstrap], "").stdout;
            (described.contains("Stable") && described.contains(count)).then_some(())
        });
        member
    });
    for (option, expected) in [("--members", "rdkafka"), ("--state", "Stable")] {
        let args = format!("--bootstrap-server {bootstrap} --describe --group billing {option}");
        prints("consumer.group.ConsumerGroupCommand", &args, expected);
    }
    for mut member in members {
        kill_process(Pid::from_child(&member), Signal::TERM).unwrap();
        member.wait().unwrap();
    }
}
