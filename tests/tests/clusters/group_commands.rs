//! `quorate group`, `quorate consume` and `quorate produce` on a cluster of three nodes.

use std::{
    io::Read as _,
    process::{Child, Command, Stdio},
    time::Duration,
};

use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, Output, binary, quorate, wait_for},
};
use rustix::process::{Pid, Signal, kill_process};

const EXTRA: &str = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=5\n";

pub(super) fn run_on(cluster: &Cluster, arguments: &str, input: &str) -> Output {
    let bootstrap = cluster.bootstrap();
    let arguments: Vec<&str> = arguments.split(' ').chain(["--bootstrap-server", &bootstrap]).collect();
    quorate(&arguments, input)
}

/// The standard output of a command that must succeed.
pub(super) fn succeed(cluster: &Cluster, arguments: &str, input: &str) -> String {
    let output = run_on(cluster, arguments, input);
    assert!(output.ok, "{arguments}: {output:?}\n{}", cluster.logs());
    output.stdout
}

/// The error of a command that must fail.
pub(super) fn fail(cluster: &Cluster, arguments: &str) -> String {
    let output = run_on(cluster, arguments, "");
    assert!(!output.ok, "{arguments}: {output:?}");
    output.stderr
}

/// The cells after the topic in the line of a partition, without the widths of the columns.
pub(super) fn partition(table: &str, topic: &str, index: u32) -> Vec<String> {
    let index = index.to_string();
    let rows = table.lines().map(|line| line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()));
    let mut rows = rows.map(|cells| cells.map(str::to_owned).collect::<Vec<_>>());
    let row = rows.find(|row| row.first().is_some_and(|t| t == topic) && row.get(1) == Some(&index));
    row.unwrap_or_else(|| panic!("{topic} {index} is missing in\n{table}")).split_off(2)
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, EXTRA);
    cluster.wait_ready();
    cluster.create_topic("orders", 2, 3);
    succeed(&cluster, "produce orders --partition 0", "a1\na2\na3\n");
    succeed(&cluster, "produce orders --partition 1", "b1\nb2\n");
    cluster
}

#[test]
fn offsets_of_a_group_are_consumed_described_reset_and_deleted() {
    let cluster = cluster();
    let sorted = |text: String| {
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(sorted(succeed(&cluster, "consume orders --group g", "")), ["a1", "a2", "a3", "b1", "b2"]);
    assert_eq!(succeed(&cluster, "consume orders --group g", ""), "", "all records were committed");
    succeed(&cluster, "produce orders --partition 0", "a4\na5\n");
    let described = succeed(&cluster, "group describe g", "");
    assert!(described.starts_with("g  state Empty  "), "{described}");
    assert!(described.lines().next().is_some_and(|line| line.ends_with("0 members  lag 2")), "{described}");
    assert_eq!(partition(&described, "orders", 0), ["3", "5", "2"]);
    assert_eq!(partition(&described, "orders", 1), ["2", "2", "0"]);
    assert_eq!(succeed(&cluster, "consume orders --group g --max 1", ""), "a4\n");
    assert_eq!(succeed(&cluster, "consume orders --group g", ""), "a5\n");

    let reset = "group reset-offsets g --topic orders:0 --shift-by -4";
    let planned = succeed(&cluster, &format!("{reset} --dry-run"), "");
    assert_eq!(partition(&planned, "orders", 0), ["5", "1"]);
    assert_eq!(succeed(&cluster, "consume orders --group g", ""), "", "a dry run changes nothing");
    succeed(&cluster, &format!("{reset} --execute"), "");
    assert_eq!(succeed(&cluster, "consume orders --group g", ""), "a2\na3\na4\na5\n");
    let beyond = succeed(&cluster, "group reset-offsets g --all-topics --to-offset 4 --execute", "");
    assert_eq!(partition(&beyond, "orders", 1), ["2", "2", "4 is beyond the log end offset"]);
    // A group that does not exist yet also gets offsets, here for a part of the topic.
    succeed(&cluster, "group reset-offsets new --topic orders:1 --to-earliest --execute", "");
    let described = succeed(&cluster, "group describe new", "");
    assert_eq!(partition(&described, "orders", 0), ["never committed", "5", "unknown"]);
    assert_eq!(partition(&described, "orders", 1), ["0", "2", "2"]);

    let planned =
        succeed(&cluster, "group reset-offsets g --topic orders:0 --to-datetime 2000-01-01T00:00:00", "");
    assert_eq!(partition(&planned, "orders", 0), ["4", "0"]);

    assert_eq!(succeed(&cluster, "group list", ""), "g\nnew\n");
    let detailed = succeed(&cluster, "group list --details", "");
    let is_group = |line: &str| line.split_whitespace().eq(["g", "Empty", "classic"]);
    assert!(detailed.lines().any(is_group), "{detailed}");
    assert_eq!(succeed(&cluster, "group delete g new", ""), "deleted group 'g'\ndeleted group 'new'\n");
    assert_eq!(succeed(&cluster, "group list", ""), "");
    assert!(fail(&cluster, "group describe g").contains("unknown group 'g'"));
}

/// A running `quorate consume --follow`, which is killed on drop.
pub(super) struct Consumer(Child);

impl Consumer {
    pub(super) fn start(cluster: &Cluster, arguments: &str) -> Self {
        let mut command = Command::new(binary());
        command.args(arguments.split(' ')).args(["--bootstrap-server", &cluster.bootstrap()]);
        Self(command.stdout(Stdio::piped()).spawn().expect("a process"))
    }

    /// Stops the consumer as Ctrl-C does, and returns what it has printed.
    pub(super) fn interrupt(self) -> String {
        let pid = Pid::from_raw(i32::try_from(self.0.id()).expect("a pid")).expect("a pid");
        kill_process(pid, Signal::INT).expect("a signal that arrives");
        self.finish()
    }

    /// Waits until the consumer has printed its first byte.
    pub(super) fn wait_for_output(&mut self) {
        self.0.stdout.as_mut().expect("the output").read_exact(&mut [0]).expect("a byte");
    }

    /// Closes the pipe, and waits for the exit.
    pub(super) fn close_output(mut self) {
        self.0.stdout = None;
        assert!(
            wait_for("the consumer to exit", Duration::from_secs(30), || self.0.try_wait().expect("a child"))
                .success()
        );
    }

    /// Waits for the exit, and returns the rest of what the consumer has printed.
    fn finish(mut self) -> String {
        wait_for("the consumer to exit", Duration::from_secs(30), || self.0.try_wait().expect("a child"));
        let mut printed = String::new();
        self.0.stdout.take().expect("the output").read_to_string(&mut printed).expect("text");
        assert!(self.0.wait().expect("a child").success());
        printed
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn members_share_the_partitions_and_protect_the_offsets() {
    let cluster = cluster();
    let wait_for_assignments = |expected: &[&str]| {
        // Shorter than the session timeout of `quorate consume`, 45 s.
        wait_for("the assignments", Duration::from_secs(30), || {
            let described = run_on(&cluster, "group describe g", "").stdout;
            let members = described.lines().filter(|line| line.contains("quorate-cli"));
            let assigned = members.filter_map(|line| line.split("  ").last().map(str::trim));
            let mut assigned: Vec<&str> = assigned.collect();
            assigned.sort_unstable();
            (assigned == expected).then_some(())
        });
    };
    let first = Consumer::start(&cluster, "consume orders --group g --follow");
    wait_for_assignments(&["orders:0,1"]);
    for refused in ["group reset-offsets g --topic orders --to-earliest --execute", "group delete g"] {
        let error = fail(&cluster, refused);
        assert!(error.contains("group 'g' has members"), "{error}");
    }
    let second = Consumer::start(&cluster, "consume orders --group g --follow");
    wait_for_assignments(&["orders:0", "orders:1"]);
    first.interrupt();
    wait_for_assignments(&["orders:0,1"]);
    second.interrupt();
    let described = succeed(&cluster, "group describe g", "");
    assert!(described.contains("state Empty") && described.contains("lag 0"), "{described}");
}

#[test]
fn consumers_read_the_partitions_that_are_added_while_they_follow() {
    let cluster = cluster();
    let mut consumers = ["", " --group g"]
        .map(|group| Consumer::start(&cluster, &format!("consume orders --follow --max 6{group}")));
    consumers.iter_mut().for_each(Consumer::wait_for_output);
    let alter =
        ["--bootstrap-server", &cluster.bootstrap(), "--alter", "--topic", "orders", "--partitions", "3"];
    let altered = kafka_tool("org.apache.kafka.tools.TopicCommand", &alter, "");
    assert!(altered.ok, "{altered:?}");
    succeed(&cluster, "produce orders --partition 2", "c1\n");
    for consumer in consumers {
        assert!(consumer.finish().contains("c1"));
    }
}

#[test]
fn a_member_that_joins_leaves_a_coordinator_that_hangs() {
    let mut cluster = cluster();
    succeed(&cluster, "consume orders --group g --max 1", "");
    let described = succeed(&cluster, "group describe g", "");
    let coordinator = described.split("coordinator ").nth(1).and_then(|rest| rest.get(..1)?.parse().ok());
    let coordinator: u32 = coordinator.expect(&described);
    cluster.node(coordinator).signal(Signal::STOP);
    let other = cluster.node(coordinator % 3 + 1).address();
    let consumed = quorate(&["consume", "orders", "--group", "g", "--bootstrap-server", &other], "");
    assert_eq!(consumed.stdout.lines().count(), 4, "{consumed:?}");
}

#[test]
fn produce_splits_large_batches_and_names_the_last_acknowledged_line_on_failure() {
    let cluster = cluster();
    succeed(&cluster, "topic create small --partitions 1 --config max.message.bytes=1000", "");
    let fitting = (0..50).map(|number| format!("{number:0100}\n")).collect::<Vec<_>>().concat();
    let produced = run_on(&cluster, "produce small", &format!("{fitting}{:02000}\nlast\n", 0));
    assert!(produced.stdout.contains("50 records, offsets 0 to 49"), "{produced:?}");
    assert!(
        produced.stderr.contains("max.message.bytes") && produced.stderr.contains("line 50"),
        "{produced:?}"
    );
    assert_eq!(succeed(&cluster, "consume small", ""), fitting);
}

#[test]
fn a_join_ends_with_the_cause_if_the_offsets_topic_lacks_replicas() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, &format!("{EXTRA}min.insync.replicas=3\n"));
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 3);
    succeed(&cluster, "consume orders --group g", "");
    assert_eq!(cluster.node(3).terminate(), Some(0));
    wait_for("the error of the join", Duration::from_secs(60), || {
        fail(&cluster, "consume orders --group g --timeout 2").contains("min.insync.replicas").then_some(())
    });
}
