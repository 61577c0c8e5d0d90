//! The clients of a round. Every contender gets the same program with the same arguments.

use std::{
    path::PathBuf,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use quorate_tests::cluster::{installed, run};

use crate::{
    generator::{self, Figures, MEGABYTES, RECORDS},
    go_client,
    machine::{MachineCpu, ProcessCpu},
    rdkafka_megabytes_per_second, resident,
    storage::{evict, evict_behind},
};

pub(super) const CPU: &str = "broker_cpu_seconds_per_gigabyte";
pub(crate) const MEMORY: &str = "peak_memory_mib";
pub(super) const COMMITS: &str = "commits_per_second";
pub(super) const GAP: &str = "gap_ms";
pub(crate) const SECONDS: &str = "seconds";
pub(crate) const JIT: &str = "jit_cpu_seconds";

/// Above the generator's own timeouts, whose messages are more precise.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(330);
/// The batches of 1 MB that fill a topic for its readers.
const FILL: Load = Load::Frames { record_bytes: 1000 };

/// A topic on a running server.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) bootstrap: String,
    pub(super) topic: String,
    pub(super) pids: Vec<u32>,
    /// The address of the TLS listener, and the certificate of its authority.
    pub(super) tls: Option<(String, PathBuf)>,
    pub(super) log_dir: PathBuf,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Load {
    Produce,
    Consume,
    OneRecordRequests,
    Frames { record_bytes: u32 },
    Fetch,
    Connections(u32),
    Steady { rate: u32, record_bytes: u32 },
    ColdReader,
    OffsetCommits { groups: u32 },
    Transactions { producers: u32 },
    Failover,
}

/// A load with the size of one round.
#[derive(Clone, Copy)]
pub(crate) struct Job {
    pub(crate) load: Load,
    pub(super) partitions: u32,
    /// A bulk load is limited by `bytes`, any other by `seconds`.
    pub(super) bytes: u64,
    pub(super) seconds: f64,
    pub(super) is_tls: bool,
}

impl Job {
    pub(super) fn new(load: Load, partitions: u32) -> Self {
        Self { load, partitions, bytes: 400_000_000, seconds: 1.0, is_tls: false }
    }

    pub(super) fn writes_bulk(self) -> bool {
        matches!(self.load, Load::Produce | Load::Frames { .. })
    }

    /// The client and its arguments, without address and topic.
    pub(super) fn command(self) -> String {
        let Self { partitions, bytes, seconds, .. } = self;
        let (records, whole_seconds) = (bytes / 1000, seconds.ceil());
        let generate =
            |mode: &str, args: String| format!("quorate-load {mode} --partitions {partitions} {args}");
        match self.load {
            // The tool's own linger and backoff would add a second to a round.
            Load::Produce => format!("rdkafka_performance -P -a -1 -s 1000 -c {records} -X linger.ms=5"),
            Load::Consume => format!(
                "rdkafka_performance -C -p 0 -o 0 -c {records} -X fetch.queue.backoff.ms=1 -X fetch.wait.max.ms=50"
            ),
            Load::OneRecordRequests => {
                "rdkafka_performance -P -a -1 -s 100 -X linger.ms=0 -X batch.num.messages=1 \
                -X sticky.partitioning.linger.ms=0"
                    .to_owned()
            }
            Load::Frames { record_bytes } => {
                let batch = 1_000_000 / (record_bytes + 10);
                generate(
                    "produce",
                    format!(
                        "--connections 3 --record-bytes {record_bytes} --batch-records {batch} --max-bytes {bytes} --seconds 30"
                    ),
                )
            }
            Load::Fetch => generate("fetch", format!("--connections {partitions} --seconds {seconds}")),
            Load::Connections(count) => generate(
                "produce",
                format!(
                    "--connections {count} --depth 1 --record-bytes 100 --batch-records 1 --lead-in {} --seconds {seconds}",
                    seconds / 4.0
                ),
            ),
            Load::Steady { rate, record_bytes } => {
                // The first batch of a new producer to each partition does not count.
                let lead_in = (seconds / 4.0).max(f64::from(partitions) / f64::from(rate));
                let time = format!("--lead-in {lead_in} --seconds {seconds}");
                generate("latency", format!("--rate {rate} --record-bytes {record_bytes} {time}"))
            }
            Load::ColdReader => {
                Self { load: Load::Steady { rate: 1000, record_bytes: 100 }, ..self }.command()
            }
            Load::OffsetCommits { groups } => format!("quorate-go-client commits {groups} {whole_seconds}"),
            Load::Transactions { producers } => {
                format!("quorate-go-client transaction-rate 2 {partitions} {producers} {whole_seconds}")
            }
            Load::Failover => "quorate-go-client workload 1 2".to_owned(),
        }
    }

    /// Passes a record through each partition of a new topic, so that its files exist and its followers fetch.
    pub(super) fn create_topic(self, target: &Target) {
        let (partitions, replicas) = (self.partitions, target.pids.len());
        let rate = partitions * 20;
        self.client(
            target,
            &format!(
                "quorate-load latency --partitions {partitions} --replicas {replicas} --rate {rate} \
                 --seconds 0.05 --setup-timeout 240 --timeout 60"
            ),
        );
    }

    /// Writes the records that a reader needs.
    pub(super) fn fill(self, target: &Target) {
        if matches!(self.load, Load::Consume | Load::Fetch | Load::ColdReader) {
            // The addition covers the headers of the records and a last, incomplete batch.
            let bytes = self.bytes + self.bytes / 50 + 2_000_000;
            Self { load: FILL, bytes, is_tls: false, ..self }.run(target, None);
        }
    }

    /// Runs a round, and adds the resources that it took. `previous` is the last round of this contender.
    pub(super) fn measure(self, target: &Target, previous: Option<&Figures>) -> Figures {
        let (cpu, machine, begun) = (ProcessCpu::now(&target.pids), MachineCpu::now(), Instant::now());
        let mut figures = self.run(target, previous);
        let (seconds, stolen, used) =
            (begun.elapsed(), MachineCpu::now().stolen - machine.stolen, cpu.used());
        rustix::fs::sync();
        // An overloaded broker may deliver nothing. Its latencies are then lower bounds.
        if let Some(bytes) = figures.get("bytes").filter(|bytes| **bytes > 0.0) {
            figures.insert(CPU.to_owned(), (used.total - used.jit) * 1e9 / bytes);
        }
        figures.extend(named([
            (SECONDS, seconds.as_secs_f64()),
            (JIT, used.jit),
            (MEMORY, target.pids.iter().map(|pid| resident(*pid).1).fold(0.0, f64::max)),
            ("broker_cpu_seconds", used.total - used.jit),
            ("machine_cpu_seconds", MachineCpu::now().busy - machine.busy),
            ("steal_seconds", stolen),
            ("write_back_seconds", (begun.elapsed() - seconds).as_secs_f64()),
        ]));
        figures
    }

    pub(super) fn run(self, target: &Target, previous: Option<&Figures>) -> Figures {
        let output = || self.client(target, &self.command());
        match self.load {
            Load::Produce | Load::Consume => {
                named([(MEGABYTES, rdkafka_megabytes_per_second(&output())), ("bytes", self.bytes as f64)])
            }
            Load::OneRecordRequests => self.one_record_requests(target, previous),
            Load::ColdReader => self.beside_cold_reader(target),
            Load::OffsetCommits { .. } | Load::Transactions { .. } => {
                named([(COMMITS, output().trim().parse().expect("a rate"))])
            }
            _ => generator::figures(&output()),
        }
    }

    /// The tool has no time limit, and the rates differ by orders of magnitude, so the last rate determines the count.
    fn one_record_requests(self, target: &Target, previous: Option<&Figures>) -> Figures {
        /// With fewer records, a round would measure the start of the client.
        const RATE_MIN: f64 = 1000.0;
        let rate = |count: f64| -> f64 {
            let report = self.client(target, &format!("{} -c {}", self.command(), count.ceil()));
            let rate =
                report.rsplit_once(" msgs/s").and_then(|(before, _)| before.rsplit(' ').next()?.parse().ok());
            rate.expect(&report)
        };
        let expected = previous.map_or_else(|| rate(RATE_MIN * self.seconds), |round| round[RECORDS]);
        named([(RECORDS, rate(expected.max(RATE_MIN) * self.seconds))])
    }

    /// Returns the latencies on another topic, and the rate of the reader.
    fn beside_cold_reader(self, target: &Target) -> Figures {
        let partition = target.log_dir.join(format!("{}-0", target.topic));
        let other = Target { topic: "first".to_owned(), ..target.clone() };
        evict(&partition, u64::MAX);
        thread::scope(|scope| {
            let probe = scope.spawn(|| generator::figures(&self.client(&other, &self.command())));
            let mut rates = Vec::new();
            while rates.is_empty() || !probe.is_finished() {
                evict_behind(&partition, target.pids[0], || {
                    rates.push(
                        generator::figures(&self.client(target, "quorate-load fetch --passes 1"))[MEGABYTES],
                    );
                });
            }
            let mut figures = probe.join().unwrap_or_else(|failure| std::panic::resume_unwind(failure));
            figures.remove("bytes");
            figures.insert(
                MEGABYTES.to_owned(),
                rates.len() as f64 / rates.iter().map(|rate| rate.recip()).sum::<f64>(),
            );
            figures
        })
    }

    /// Completes a line of [`Job::command`], runs it, and returns its output.
    fn client(self, target: &Target, line: &str) -> String {
        let Target { bootstrap, topic, .. } = target;
        let (program, args) = line.split_once(' ').expect("a program with arguments");
        let mut command;
        match (program, &target.tls) {
            ("quorate-load", Some((address, authority))) if self.is_tls => {
                command = generator::command(args, address);
                command.args(["--topic", topic, "--tls-ca"]).arg(authority);
            }
            ("quorate-load", _) => {
                command = generator::command(args, bootstrap);
                command.args(["--topic", topic]);
            }
            ("quorate-go-client", _) => {
                let (mode, args) = args.split_once(' ').expect("a mode with arguments");
                command = go_client(bootstrap, mode, &[topic]);
                command.args(args.split(' '));
            }
            _ => {
                command = Command::new(installed(&format!("bin/{program}")));
                command.args(args.split(' ')).args(["-b", bootstrap, "-t", topic]).args(crate::RDKAFKA_FLAGS);
            }
        }
        let out = run(&mut command, "", CLIENT_TIMEOUT);
        assert!(out.ok, "{line}\n{}{}", out.stdout, out.stderr);
        out.stdout
    }
}

pub(super) fn named<const N: usize>(figures: [(&str, f64); N]) -> Figures {
    figures.map(|(name, value)| (name.to_owned(), value)).into()
}
