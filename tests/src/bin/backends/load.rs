//! False failovers: the elections in a cluster without faults, under the loads of `make bench`.

use std::{
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use quorate_tests::{
    clients::python,
    cluster::{Cluster, http_get, installed, run, wait_for},
    command::Background,
};

use super::{
    Candidate,
    evidence::Evidence,
    prober::CLUSTER_TIMEOUT,
    table::{Row, Table},
};

/// Ten minutes at full speed would fill the disk.
const RETENTION: &str =
    "log.segment.bytes=134217728\nlog.retention.bytes=268435456\nlog.retention.check.interval.ms=1000\n";
/// The modes of `load.py`, each with a topic of its name, and their partitions.
const SMALL_RECORDS: [(&str, u32); 2] = [("requests", 12), ("rounds", 1000)];
const CLIENT_TIMEOUT: Duration = Duration::from_mins(5);

pub(crate) fn table(candidates: &[Candidate], time: Duration, is_together: bool) -> Table {
    let at_once = if is_together { candidates.len() } else { 1 };
    let mut rows = Vec::new();
    for group in candidates.chunks(at_once) {
        let mut clusters: Vec<Cluster> = group.iter().map(start).collect();
        thread::scope(|threads| {
            let loads: Vec<_> = group
                .iter()
                .zip(&mut clusters)
                .map(|(candidate, cluster)| threads.spawn(move || measure(candidate.name, cluster, time)))
                .collect();
            for (candidate, load) in group.iter().zip(loads) {
                rows.push(load.join().expect("a measurement").row(candidate.name, time, at_once));
            }
        });
    }
    Table { head: "backend | false failovers | seconds | clusters at once | producer runs passed", rows }
}

fn start(candidate: &Candidate) -> Cluster {
    let mut cluster = Cluster::start_with(3, &(candidate.new_cluster)(), RETENTION);
    cluster.wait_ready();
    cluster.create_topic("speed", 1, 3);
    for (topic, partitions) in SMALL_RECORDS {
        cluster.create_topic(topic, partitions, 3);
    }
    cluster
}

struct Outcome {
    failovers: u64,
    runs: u32,
    passed: u32,
}

impl Outcome {
    fn row(self, backend: &str, time: Duration, at_once: usize) -> Row {
        let (Self { failovers, runs, passed }, seconds) = (self, time.as_secs());
        Row {
            cells: format!("{backend} | {failovers} | {seconds} | {at_once} | {passed} of {runs}"),
            has_passed: failovers == 0 && passed == runs,
        }
    }
}

/// Runs the producers in turn, beside a consumer, for at least `time`.
fn measure(backend: &str, cluster: &mut Cluster, time: Duration) -> Outcome {
    let bootstrap = cluster.bootstrap();
    let rdkafka = |args: &str| {
        let mut command = Command::new(installed("bin/rdkafka_performance"));
        command.args(args.split(' ')).args(["-t", "speed", "-p", "0", "-q", "-b", &bootstrap]);
        command
    };
    // Without `-T 0`, the tool takes a pending event of its statistics for an undelivered record, and fails.
    let mut producers = vec![rdkafka("-P -s 1000 -c 1000000 -a -1 -T 0")];
    producers.extend(SMALL_RECORDS.map(|(mode, partitions)| {
        let mut command = python("load.py");
        command.args([mode, &bootstrap, mode, &partitions.to_string(), "5"]);
        command
    }));
    let _consumer = Background(
        rdkafka("-C -o beginning").stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the consumer"),
    );
    let (first_epoch, begun) = (epoch(cluster), Instant::now());
    let (mut runs, mut passed) = (0, 0);
    while begun.elapsed() < time {
        for producer in producers.iter_mut().take_while(|_| begun.elapsed() < time) {
            let out = run(producer, "", CLIENT_TIMEOUT);
            (runs, passed) = (runs + 1, passed + u32::from(out.ok));
            if !out.ok {
                let evidence = Evidence::new(backend, &format!("producer run {runs} failed"));
                evidence.keep_output(producer, &out);
                evidence.keep_logs(cluster);
            }
        }
    }
    let failovers = epoch(cluster) - first_epoch;
    if failovers > 0 {
        Evidence::new(backend, &format!("{failovers} false failovers")).keep_logs(cluster);
    }
    Outcome { failovers, runs, passed }
}

/// The highest epoch on any node. It also counts the elections that the same node has won, or none.
fn epoch(cluster: &mut Cluster) -> u64 {
    let epochs = cluster.ids().into_iter().map(|id| {
        wait_for("the epoch of a node", CLUSTER_TIMEOUT, || {
            let (_, metrics) = http_get(cluster.node(id).http_port(), "/metrics").ok()?;
            metrics.lines().find_map(|line| line.strip_prefix("quorate_consensus_epoch ")?.parse().ok())
        })
    });
    epochs.max().expect("a node")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_false_failover_or_a_failed_producer_fails_the_row() {
        for (failovers, passed, has_passed) in [(0, 30, true), (1, 30, false), (0, 29, false)] {
            let row = Outcome { failovers, runs: 30, passed }.row("etcd", Duration::ZERO, 1);
            assert_eq!(row.has_passed, has_passed, "{}", row.cells);
        }
    }
}
