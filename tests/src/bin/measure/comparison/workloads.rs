//! The workloads in the order in which they run, and the rows that each adds to the table.

use super::{
    contender::Contender,
    loads::{COMMITS, CPU, GAP, Job, Load, MEMORY},
};
use crate::generator::{ACKNOWLEDGED_P50, MEGABYTES, P50, P99, RECORDS};

/// Workloads with the same setup share their clusters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setup {
    OneNode,
    ThreeNodes,
    /// Three nodes with their failure detection.
    Failover,
}

pub(crate) struct Workload {
    /// The name in `STEPS`.
    pub(crate) step: &'static str,
    /// Also the key in the results.
    pub(crate) title: String,
    pub(crate) rows: Vec<Row>,
    /// The position on the curve of the step.
    pub(crate) point: Option<u32>,
    /// The physical limits that run beside the brokers.
    pub(crate) limits: &'static [Contender],
    pub(crate) setup: Setup,
    pub(super) job: Job,
    /// Kafka's least warm-up, for code that no earlier load has run.
    pub(super) warm_up_seconds: f64,
}

#[derive(Clone, Copy)]
pub(crate) struct Row {
    pub(crate) figure: &'static str,
}

/// The steps of `quick`.
pub(crate) const HEADLINE_STEPS: [&str; 5] = ["produce", "consume", "requests", "replication", "latency"];

pub(crate) fn all() -> Vec<Workload> {
    let failover =
        Setup::Failover.runs("leader-failover", "SIGKILL of a leader", Job::new(Load::Failover, 1));
    // A run that reaches its time limit omits the rows that are quickest to repeat.
    three_nodes().into_iter().chain(one_node()).chain([failover.rows(&[GAP])]).collect()
}

fn one_node() -> Vec<Workload> {
    let node = Setup::OneNode;
    let frames = |record_bytes| Job::new(Load::Frames { record_bytes }, 3);
    let fetch = Job { seconds: 0.6, ..Job::new(Load::Fetch, 3) };
    let mut all = Vec::new();
    // With 20,000 open files, Quorate admits 10,000 clients, and its idle TLS listener reserves one of them.
    all.extend([1, 100, 9999].map(|count| {
        let job = Job::new(Load::Connections(count), 1);
        node.runs("connections", &format!("one-record requests, {}", counted(count, "connection")), job)
            .rows(&[RECORDS])
            .at(count)
    }));
    all.extend([100, 1000, 100_000].map(|size| {
        let job = Job { bytes: 120_000_000, ..frames(size) };
        node.runs("record-size", &format!("records of {}", counted(size, "byte")), job)
            .rows(&[MEGABYTES, CPU])
            .at(size)
    }));
    all.extend([
        Workload {
            limits: &[Contender::BareSynced, Contender::BareDirect, Contender::BareUnsynced],
            ..node.runs("frames", "produce prepared frames", frames(1000)).rows(&[MEGABYTES, CPU])
        },
        node.runs("produce", "produce 1 KB", Job::new(Load::Produce, 1)).rows(&[MEGABYTES, CPU]),
        Workload {
            limits: &[Contender::BareUnsynced],
            ..node.runs("frames", "fetch without decoding", fetch).rows(&[MEGABYTES, CPU])
        },
        node.runs("consume", "consume", Job::new(Load::Consume, 1)).rows(&[MEGABYTES, CPU]),
        node.runs("cold-reader", "a reader from disk beside 1,000 records/s", Job::new(Load::ColdReader, 1))
            .rows(&[MEGABYTES, P99]),
        node.runs(
            "offset-commits",
            "offset commits of 16 groups",
            Job::new(Load::OffsetCommits { groups: 16 }, 1),
        )
        .rows(&[COMMITS])
        .warm_up(8.0),
        // TLS comes last, because a second transport makes the JVM compile the plaintext path again.
        node.runs("tls", "fetch over TLS", Job { is_tls: true, ..fetch })
            .rows(&[MEGABYTES, CPU])
            .warm_up(6.0),
        node.runs("tls", "produce over TLS", Job { is_tls: true, bytes: 200_000_000, ..frames(1000) })
            .rows(&[MEGABYTES, CPU])
            .warm_up(4.0),
    ]);
    all
}

fn three_nodes() -> Vec<Workload> {
    let nodes = Setup::ThreeNodes;
    let bulk = |load| Job { bytes: 300_000_000, ..Job::new(load, 6) };
    let steady = |rate, record_bytes, partitions| Job {
        seconds: 2.0,
        ..Job::new(Load::Steady { rate, record_bytes }, partitions)
    };
    let transactions = Job::new(Load::Transactions { producers: 16 }, 10);
    let mut all = vec![
        nodes.runs("requests", "one-record requests", Job::new(Load::OneRecordRequests, 12)).rows(&[RECORDS]),
        nodes
            .runs("replicated-frames", "produce prepared frames", bulk(Load::Frames { record_bytes: 1000 }))
            .rows(&[MEGABYTES, CPU]),
        nodes.runs("replication", "produce 1 KB", bulk(Load::Produce)).rows(&[MEGABYTES, CPU, MEMORY]),
        // Latencies suffer most from a compiler that still runs, so they follow the other loads.
        nodes.runs("latency", "10 MB/s", steady(10_000, 1000, 6)).rows(&[P50, P99]),
        nodes.runs("latency", "2,000 records/s", steady(2000, 100, 6)).rows(&[P50, P99]),
        nodes
            .runs("transaction-rate", "transactions of 16 producers over 10 partitions", transactions)
            .rows(&[COMMITS])
            .warm_up(20.0),
    ];
    all.extend([100, 1000, 10_000].map(|count| {
        let title = format!("a record a second to each of {}", counted(count, "partition"));
        nodes
            .runs("active-partitions", &title, steady(count, 100, count))
            .rows(&[P50, P99, ACKNOWLEDGED_P50])
            .at(count)
    }));
    all
}

fn counted(count: u32, noun: &str) -> String {
    match count {
        1 => format!("1 {noun}"),
        ..1000 => format!("{count} {noun}s"),
        _ => format!("{},{:03} {noun}s", count / 1000, count % 1000),
    }
}

impl Setup {
    pub(super) fn nodes(self) -> u16 {
        if self == Self::OneNode { 1 } else { 3 }
    }

    /// The time for which a new cluster of Kafka runs a mixed load. Three JVMs compile the same code on the same cores.
    pub(super) fn warm_up_seconds(self) -> f64 {
        match self {
            Self::OneNode => 30.0,
            Self::ThreeNodes => 200.0,
            Self::Failover => 0.0,
        }
    }

    fn runs(self, step: &'static str, title: &str, job: Job) -> Workload {
        let title = format!("{}, {title}", counted(self.nodes().into(), "node"));
        Workload {
            step,
            title,
            rows: Vec::new(),
            point: None,
            limits: &[],
            setup: self,
            job,
            warm_up_seconds: 0.0,
        }
    }
}

impl Workload {
    /// Returns false if each contender runs all its rounds at once. Failure detection does not survive a suspension, and
    /// thousands of partitions would be idle ones after it.
    pub(super) fn alternates(&self) -> bool {
        self.setup != Setup::Failover && !self.has_many_partitions()
    }

    pub(super) fn has_many_partitions(&self) -> bool {
        self.job.partitions >= 1000
    }

    fn rows(mut self, figures: &[&'static str]) -> Self {
        self.rows.extend(figures.iter().map(|figure| Row { figure }));
        self
    }

    fn at(self, point: u32) -> Self {
        Self { point: Some(point), ..self }
    }

    fn warm_up(self, warm_up_seconds: f64) -> Self {
        Self { warm_up_seconds, ..self }
    }
}

impl Row {
    pub(crate) fn unit(self) -> &'static str {
        match self.figure {
            MEGABYTES => "MB/s",
            RECORDS => "requests/s",
            COMMITS => "commits/s",
            CPU => "broker CPU s per GB",
            MEMORY => "peak memory of a node, MiB",
            P50 => "p50 ms",
            P99 => "p99 ms",
            ACKNOWLEDGED_P50 => "p50 ms to the acknowledgement",
            GAP => "ms without an acknowledgement",
            other => other,
        }
    }
}
