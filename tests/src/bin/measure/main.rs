//! `make bench` and `make soak`: measure Quorate and Apache Kafka on this machine. `docs/performance.md` lists the steps.
//! `QUORATE_BINARY` selects another build of Quorate, and `QUORATE_LOAD_BINARY` one of the generator.
//!
//! Clients and brokers share the cores of a small machine, so the ratios are meaningful, and the absolute numbers are not.
#![expect(clippy::disallowed_methods, reason = "benchmarks measure real time")]

mod built_in_client;
mod compaction;
mod comparison;
mod console;
mod coordinator_failover;
mod durability;
mod generator;
mod groups;
mod machine;
mod memory;
mod migration;
mod options;
mod report;
mod schemas;
mod security;
mod single_node;
mod soak;
mod steps;
mod storage;
mod supervisor;
mod tiered;
mod transactions;

use std::{
    fs,
    io::{self, BufRead as _, BufReader},
    process::{Child, Command, ExitCode, Stdio},
    thread::JoinHandle,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use quorate_checker::{ProduceResult, longest_gap};
use quorate_tests::{
    cluster::{Backend, Cluster, binary, free_ports, installed, run, wait_for},
    command::Background,
    etcd::EtcdServer,
    kafka::Kafka,
};

const REPEATS: usize = 5;

/// Without `-T 0`, `rdkafka_performance` fails if a statistics event is queued at its end.
const RDKAFKA_FLAGS: [&str; 3] = ["-q", "-T", "0"];

/// The steps that only print their figures.
const STEPS: [(&str, fn()); 26] = [
    ("start", start),
    ("dev", dev),
    ("memory", memory),
    ("throughput", throughput),
    ("producer-tool", durability::producer_tool),
    ("durability", durability::table),
    ("partitions", durability::many_partitions),
    ("idle-partitions", storage::idle_partitions),
    ("restart", storage::restart),
    ("cold-reads", storage::cold_reads),
    ("failover", our_failover),
    ("kafka-failover", kafka_failover),
    ("subscribe", groups::subscribe),
    ("groups", groups::rebalances),
    ("commits", groups::commits),
    ("group-memory", groups::memory),
    ("compaction", compaction::rate),
    ("security", security::table),
    ("transactions", transactions::rates),
    ("transaction-failover", transactions::failover),
    ("transaction-state", transactions::reads_and_memory),
    ("console", console::table),
    ("console-pages", console::first_pages),
    ("schemas", schemas::table),
    ("migration", migration::table),
    ("cut-over", migration::pauses),
];

fn main() -> ExitCode {
    if !supervisor::is_worker() {
        return supervisor::run().expect("a second process with a directory in $TMPDIR");
    }
    let Err(error) = steps::run(std::env::args().skip(1)) else { return ExitCode::SUCCESS };
    eprintln!("{error}");
    ExitCode::FAILURE
}

fn start() {
    println!(
        "start to the first acknowledged record (one node, empty log directory, acks=all), ms: median (max)"
    );
    let ours = samples(|| {
        let begun = Instant::now();
        let cluster = Cluster::start(1, &Backend::Raftrs);
        first_acknowledged(&cluster.bootstrap());
        begun.elapsed().as_secs_f64() * 1e3
    });
    let kafka = samples(|| {
        let mut cluster = Kafka::formatted(1, "");
        let begun = Instant::now();
        cluster.run(1);
        first_acknowledged(&cluster.bootstrap());
        begun.elapsed().as_secs_f64() * 1e3
    });
    row("start", &ours, &kafka);
}

fn dev() {
    println!("`quorate dev` with an empty directory, from its start until it is ready, ms: median (max)");
    for nodes in ["1", "3"] {
        let times = samples(|| {
            let directory = tempfile::tempdir().expect("a temporary directory");
            let mut command = Command::new(binary());
            command.args(["dev", "--nodes", nodes, "--port", &free_ports(30).to_string(), "--data-dir"]);
            command.arg(directory.path().join("data")).stdin(Stdio::null()).stdout(Stdio::piped());
            let begun = Instant::now();
            let mut dev = Background(
                quorate_tests::command::without_profile(&mut command).spawn().expect("the binary"),
            );
            let mut lines =
                BufReader::new(dev.0.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
            assert!(lines.any(|line| line.starts_with("ready in")), "the cluster has not started");
            begun.elapsed().as_secs_f64() * 1e3
        });
        println!("  {nodes} node(s) {:8.1} ({:.1})", median(&times), times[REPEATS - 1]);
    }
}

fn our_failover() {
    failover("raftrs", || Backend::Raftrs);
    let etcd = EtcdServer::start();
    failover("etcd", || Backend::etcd(&etcd.address()));
}

/// Runs a client and returns its output.
fn output(client: &mut Command) -> String {
    let out = run(client, "", Duration::from_mins(15));
    assert!(out.ok, "{}{}", out.stdout, out.stderr);
    out.stdout
}

/// Runs a client and returns the numbers that it prints.
fn numbers(client: &mut Command) -> Vec<f64> {
    output(client).split_whitespace().map(|number| number.parse().expect("a number")).collect()
}

/// A program of the Go client with its arguments after the bootstrap servers.
fn go_client(bootstrap: &str, command: &str, args: &[&str]) -> Command {
    let mut client = Command::new(installed("bin/quorate-go-client"));
    client.args([command, bootstrap]).args(args);
    client
}

fn create_topic(bootstrap: &str, topic: &str, partitions: usize) {
    let mut create = Command::new(binary());
    create.args(["topic", "create", topic, "--bootstrap-server", bootstrap]);
    output(create.args(["--partitions", &partitions.to_string()]));
}

fn samples(mut measure: impl FnMut() -> f64) -> Vec<f64> {
    let mut all: Vec<f64> = (0..REPEATS).map(|_| measure()).collect();
    all.sort_by(f64::total_cmp);
    all
}

fn median(sorted: &[f64]) -> f64 {
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

fn row(name: &str, ours: &[f64], kafka: &[f64]) {
    println!(
        "  {name:<40} quorate {:8.1} ({:.1})   kafka {:8.1} ({:.1})   kafka/quorate {:.2}",
        median(ours),
        ours.last().unwrap_or(&f64::NAN),
        median(kafka),
        kafka.last().unwrap_or(&f64::NAN),
        median(kafka) / median(ours)
    );
}

/// Waits until a record is acknowledged. The client retries at short intervals: librdkafka refreshes the metadata of a new
/// topic only once a second.
fn first_acknowledged(bootstrap: &str) {
    wait_for("an acknowledged record", Duration::from_secs(60), || {
        let mut produce = Command::new(binary());
        produce.args([
            "produce",
            "first",
            "--value",
            "first",
            "--acks",
            "all",
            "--bootstrap-server",
            bootstrap,
        ]);
        run(&mut produce, "", Duration::from_secs(60)).ok.then_some(())
    });
}

/// The resident memory of a process and its maximum, in MiB.
fn resident(pid: u32) -> (f64, f64) {
    ["VmRSS", "VmHWM"].map(|field| memory_mib(pid, field).unwrap_or(f64::NAN)).into()
}

/// A field of `/proc/PID/status`, or `None` if the process has exited.
fn memory_mib(pid: u32, field: &str) -> Option<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find(|line| line.starts_with(field))?;
    Some(line.split_whitespace().nth(1)?.parse::<f64>().ok()? / 1024.0)
}

/// The CPU time of a process in seconds.
fn cpu_seconds(pid: u32) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let after_name = stat.rsplit(')').next().unwrap_or("");
    let field = |at: usize| after_name.split_whitespace().nth(at).and_then(|t| t.parse::<f64>().ok());
    let ticks = field(11).unwrap_or(0.0) + field(12).unwrap_or(0.0);
    ticks / rustix::param::clock_ticks_per_second() as f64
}

fn memory() {
    println!("idle memory of each of three nodes, MiB");
    let mut ours = Cluster::start(3, &Backend::Raftrs);
    ours.wait_ready();
    first_acknowledged(&ours.bootstrap());
    std::thread::sleep(Duration::from_secs(5));
    let mut quorate: Vec<f64> = ours.ids().into_iter().map(|id| resident(ours.node(id).pid()).0).collect();
    drop(ours);
    let kafka_cluster = Kafka::start(3, "");
    first_acknowledged(&kafka_cluster.bootstrap());
    std::thread::sleep(Duration::from_secs(5));
    let mut kafka: Vec<f64> = kafka_cluster.pids().into_iter().map(|pid| resident(pid).0).collect();
    quorate.sort_by(f64::total_cmp);
    kafka.sort_by(f64::total_cmp);
    row("idle", &quorate, &kafka);
}

/// The result of one run of `rdkafka_performance`.
struct Rate {
    mb_per_second: f64,
    /// The CPU time of all brokers.
    broker_seconds: f64,
}

fn rdkafka(bootstrap: &str, pids: &[u32], args: &[&str]) -> Rate {
    let before: f64 = pids.iter().map(|pid| cpu_seconds(*pid)).sum();
    let mut command = Command::new(installed("bin/rdkafka_performance"));
    let out =
        run(command.args(args).args(["-b", bootstrap]).args(RDKAFKA_FLAGS), "", Duration::from_secs(180));
    assert!(out.ok, "{}{}", out.stdout, out.stderr);
    let mb_per_second = rdkafka_megabytes_per_second(&out.stdout);
    Rate { mb_per_second, broker_seconds: pids.iter().map(|pid| cpu_seconds(*pid)).sum::<f64>() - before }
}

fn rdkafka_megabytes_per_second(report: &str) -> f64 {
    report
        .lines()
        .filter_map(|line| {
            let before = line.split(" MB/s").next().filter(|_| line.contains(" MB/s"))?;
            let number =
                before.rsplit(|c: char| !c.is_ascii_digit() && c != '.').find(|part| !part.is_empty())?;
            number.parse().ok()
        })
        .next_back()
        .unwrap_or(f64::NAN)
}

/// Measures producing and consuming records of 1,000 bytes: on one node with acks=1, and on three with acks=all.
fn throughput() {
    const COUNT: &str = "1000000";
    println!("rdkafka_performance, {COUNT} records of 1,000 bytes: MB/s; CPU seconds of all brokers");
    for (nodes, acks) in [(1_u32, "1"), (3, "-1")] {
        let produce = ["-P", "-t", "speed", "-s", "1000", "-c", COUNT, "-a", acks, "-p", "0"];
        let consume = ["-C", "-t", "speed", "-p", "0", "-o", "beginning", "-c", COUNT];
        let mut rows: Vec<(String, Rate, Rate)> = Vec::new();
        for durability in ["synced", "replicated"] {
            let mut cluster =
                Cluster::start_with(nodes, &Backend::Raftrs, &format!("quorate.durability={durability}\n"));
            cluster.wait_ready();
            cluster.create_topic("speed", 1, nodes.min(3));
            let pids: Vec<u32> = cluster.ids().into_iter().map(|id| cluster.node(id).pid()).collect();
            let written = rdkafka(&cluster.bootstrap(), &pids, &produce);
            let read = rdkafka(&cluster.bootstrap(), &pids, &consume);
            rows.push((format!("quorate {durability}"), written, read));
        }
        let kafka = Kafka::start(u16::try_from(nodes).expect("few"), "num.partitions=1\n");
        first_acknowledged(&kafka.bootstrap());
        create_topic(&kafka.bootstrap(), "speed", 1);
        // The first run is not counted, as the JVM compiles during it.
        rdkafka(
            &kafka.bootstrap(),
            &kafka.pids(),
            &["-P", "-t", "first", "-s", "1000", "-c", COUNT, "-a", acks, "-p", "0"],
        );
        let written = rdkafka(&kafka.bootstrap(), &kafka.pids(), &produce);
        let read = rdkafka(&kafka.bootstrap(), &kafka.pids(), &consume);
        rows.push(("kafka".to_owned(), written, read));
        for (name, written, read) in &rows {
            println!(
                "  {nodes} node(s), acks {acks:<3} {name:<20} produce {:7.1} MB/s {:6.2} s   consume {:7.1} MB/s {:6.2} s",
                written.mb_per_second, written.broker_seconds, read.mb_per_second, read.broker_seconds
            );
        }
    }
}

/// A client that produces to one partition. Its output is read while it runs, as it would block on a full pipe.
struct Writer {
    child: Child,
    outcomes: JoinHandle<Vec<ProduceResult>>,
}

impl Writer {
    fn start(bootstrap: &str, topic: &str, seconds: u32) -> Self {
        let mut child = Command::new(installed("bin/quorate-go-client"))
            .args(["workload", bootstrap, topic, "1", &seconds.to_string()])
            .stdout(Stdio::piped())
            .spawn()
            .expect("the client");
        let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        let outcome =
            |line: io::Result<String>| serde_json::from_str(&line.expect("text")).expect("an outcome");
        let outcomes = std::thread::spawn(move || lines.map(outcome).collect());
        Self { child, outcomes }
    }

    /// The longest time without an acknowledgement after `killed`, in milliseconds. The time to the first one would be too
    /// short: it may have been in flight.
    fn gap_since(mut self, killed: SystemTime) -> f64 {
        assert!(self.child.wait().expect("the client").success());
        let killed = killed.duration_since(UNIX_EPOCH).expect("a time after 1970").as_nanos();
        let killed = i64::try_from(killed).expect("a time before 2262");
        let outcomes = self.outcomes.join().expect("the client's outcomes");
        let since: Vec<ProduceResult> =
            outcomes.into_iter().filter(|outcome| outcome.answered >= killed).collect();
        let first = since.iter().map(|outcome| outcome.answered).min().expect("an acknowledgement");
        longest_gap(&since).max(first - killed) as f64 / 1e6
    }
}

/// Kills a partition leader that is the active controller or not, and measures the interruption for a client.
fn leader_killed(backend: &Backend, is_controller: bool) -> f64 {
    let mut cluster = Cluster::start(3, backend);
    cluster.wait_ready();
    let controller = cluster.controller();
    let mut topics = (0..).map(|number| format!("gap-{number}"));
    let (topic, victim) = wait_for("a leader", Duration::from_secs(60), || {
        let topic = topics.next()?;
        cluster.create_topic(&topic, 1, 3);
        let leader = u32::try_from(cluster.leaders(&topic).first().copied()?).ok()?;
        ((leader == controller) == is_controller).then_some((topic, leader))
    });
    let writer = Writer::start(&cluster.bootstrap(), &topic, 6);
    std::thread::sleep(Duration::from_secs(2));
    let killed = SystemTime::now();
    cluster.node(victim).kill();
    writer.gap_since(killed)
}

fn failover(name: &str, backend: impl Fn() -> Backend) {
    println!("{name}: from SIGKILL to the next success, three nodes, ms: median (max) of {REPEATS}");
    let line = |name: &str, sorted: &[f64]| {
        println!("  {name:<66} {:7.0} ({:.0})", median(sorted), sorted.last().unwrap_or(&f64::NAN));
    };
    let leader = samples(|| leader_killed(&backend(), false));
    line("partition leader, to the next acknowledged record", &leader);
    let both = samples(|| leader_killed(&backend(), true));
    line("partition leader and active controller, to the next acknowledged record", &both);
    let controller = samples(|| {
        let mut cluster = Cluster::start(3, &backend());
        cluster.wait_ready();
        let victim = cluster.controller();
        cluster.node(victim).kill();
        let begun = Instant::now();
        cluster.create_topic("after", 1, 2);
        begun.elapsed().as_secs_f64() * 1e3
    });
    line("active controller, to the next created topic", &controller);
}

fn kafka_failover() {
    println!("kafka with default configs: from SIGKILL to the next success, ms");
    let mut cluster = Kafka::start(3, "");
    first_acknowledged(&cluster.bootstrap());
    create_topic(&cluster.bootstrap(), "gap", 1);
    let metadata = run(
        Command::new("kcat").args(["-L", "-J", "-b", &cluster.bootstrap(), "-t", "gap"]),
        "",
        Duration::from_secs(20),
    );
    let metadata: serde_json::Value = serde_json::from_str(&metadata.stdout).expect("metadata");
    let leader = metadata["topics"][0]["partitions"][0]["leader"].as_u64().expect("a leader");
    let writer = Writer::start(&cluster.bootstrap(), "gap", 30);
    std::thread::sleep(Duration::from_secs(4));
    let killed = SystemTime::now();
    cluster.kill(u16::try_from(leader).expect("an id"));
    println!("  partition leader, to the next acknowledged record   {:7.0}", writer.gap_since(killed));
}
