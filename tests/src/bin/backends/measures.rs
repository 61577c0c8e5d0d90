//! The faults of a leader, and the speed and size of a backend.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use quorate_tests::{
    backend::built_library,
    cluster::{Backend, Cluster, binary, run},
};
use rustix::process::Signal;
use tokio::runtime::Runtime;

use super::{
    Candidate,
    evidence::Evidence,
    links::Links,
    prober::{CLUSTER_TIMEOUT, TOPIC, next_change, rate},
    table::{Row, Table},
};

const REPEATS: usize = 3;
/// Concurrent clients.
const CLIENTS: u64 = 32;
const RATE_SECONDS: u64 = 5;
/// Runs of the conformance cases with partitions and random faults, each with another seed.
const FAULT_RUNS: u64 = 5;

const HEAD: &str = "backend | first leader | leader killed | leader paused | and resumed | leader isolated | \
                    leader receives nothing | changes/s | memory, MiB | library, MiB | fault runs passed";

pub(crate) fn table(candidates: &[Candidate], etcd: &str) -> Table {
    let measure = |candidate: &Candidate| {
        row(candidate.name, &Measured::of(candidate, etcd), size(&built_library(&candidate.library)))
    };
    Table { head: HEAD, rows: candidates.iter().map(measure).collect() }
}

/// The results for one backend. Samples are in milliseconds.
struct Measured {
    first_leader: Sample,
    leader_killed: Sample,
    leader_paused: Sample,
    resumed: Sample,
    leader_cut: Sample,
    incoming_cut: Sample,
    /// Metadata changes per second.
    rate: f64,
    /// The memory of the active controller after the changes, in MiB.
    memory: f64,
    /// Passed runs and all runs.
    faults: (u64, u64),
}

/// The sorted results of [`REPEATS`] runs.
#[derive(Clone)]
struct Sample(Vec<f64>);

impl Sample {
    fn of(mut measure: impl FnMut() -> f64) -> Self {
        let mut all: Vec<f64> = (0..REPEATS).map(|_| measure()).collect();
        all.sort_by(f64::total_cmp);
        Self(all)
    }

    fn median(&self) -> f64 {
        self.0.get(self.0.len() / 2).copied().unwrap_or(f64::NAN)
    }

    fn largest(&self) -> f64 {
        self.0.last().copied().unwrap_or(f64::NAN)
    }
}

/// A ready cluster with proxies between its nodes.
struct ProxiedCluster {
    cluster: Cluster,
    links: Links,
    leader: u32,
}

impl ProxiedCluster {
    fn ready(runtime: &Runtime, candidate: &Candidate) -> Self {
        let backend = (candidate.new_cluster)();
        let mut cluster = Cluster::prepare(3, &backend);
        let links = runtime.block_on(Links::between(&mut cluster, &backend));
        for id in cluster.ids() {
            cluster.node(id).start();
        }
        cluster.wait_ready();
        cluster.create_topic(TOPIC, 1, 3);
        let leader = cluster.controller();
        Self { cluster, links, leader }
    }

    fn others(&mut self) -> Vec<String> {
        others(&mut self.cluster, self.leader)
    }
}

/// The addresses of all nodes but the leader.
fn others(cluster: &mut Cluster, leader: u32) -> Vec<String> {
    let ids: Vec<u32> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    ids.into_iter().map(|id| cluster.node(id).address()).collect()
}

/// Measures the time from the start of a new cluster to its first active controller.
fn first_leader(candidate: &Candidate) -> f64 {
    let begun = Instant::now();
    let mut cluster = Cluster::start(3, &(candidate.new_cluster)());
    cluster.controller();
    begun.elapsed().as_secs_f64() * 1e3
}

impl Measured {
    fn of(candidate: &Candidate, etcd: &str) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let after = |name: &str, inject: &dyn Fn(&mut ProxiedCluster)| {
            let sample = Sample::of(|| {
                let mut setup = ProxiedCluster::ready(&runtime, candidate);
                let others = setup.others();
                inject(&mut setup);
                runtime.block_on(next_change(&others))
            });
            eprintln!("{}: {name} {:?}", candidate.name, sample.0);
            sample
        };
        let leader_cut = after("isolated", &|setup| setup.links.cut(setup.leader));
        let incoming_cut = after("incoming messages cut", &|setup| setup.links.cut_incoming(setup.leader));
        let (leader_paused, resumed) = paused(&runtime, candidate);
        let (rate, memory) = busy(&runtime, candidate);
        Self {
            first_leader: Sample::of(|| first_leader(candidate)),
            leader_killed: killed(&runtime, candidate),
            leader_paused,
            resumed,
            leader_cut,
            incoming_cut,
            rate,
            memory,
            faults: faults(candidate, etcd),
        }
    }
}

/// Kills the leader. Without proxies, as these would accept connections to the killed process, and a refused connection shows
/// the failure at once.
fn killed(runtime: &Runtime, candidate: &Candidate) -> Sample {
    let sample = Sample::of(|| {
        let mut cluster = Cluster::start(3, &(candidate.new_cluster)());
        cluster.wait_ready();
        cluster.create_topic(TOPIC, 1, 3);
        let leader = cluster.controller();
        let others = others(&mut cluster, leader);
        cluster.node(leader).kill();
        runtime.block_on(next_change(&others))
    });
    eprintln!("{}: killed {:?}", candidate.name, sample.0);
    sample
}

/// Pauses the leader until the other nodes have changed the metadata. The second sample is the time after its resumption until
/// it can change the metadata.
fn paused(runtime: &Runtime, candidate: &Candidate) -> (Sample, Sample) {
    let mut resumed = Vec::new();
    let paused = Sample::of(|| {
        let mut setup = ProxiedCluster::ready(runtime, candidate);
        let others = setup.others();
        setup.cluster.node(setup.leader).signal(Signal::STOP);
        let changed = runtime.block_on(next_change(&others));
        setup.cluster.node(setup.leader).signal(Signal::CONT);
        let begun = Instant::now();
        let own = [setup.cluster.node(setup.leader).address()];
        runtime.block_on(next_change(&own));
        resumed.push(begun.elapsed().as_secs_f64() * 1e3);
        changed
    });
    resumed.sort_by(f64::total_cmp);
    eprintln!("{}: paused {:?}, resumed {resumed:?}", candidate.name, paused.0);
    (paused, Sample(resumed))
}

fn busy(runtime: &Runtime, candidate: &Candidate) -> (f64, f64) {
    let mut setup = ProxiedCluster::ready(runtime, candidate);
    let leader = setup.cluster.node(setup.leader);
    let rate = runtime.block_on(rate(&leader.address(), CLIENTS, RATE_SECONDS));
    let status = fs::read_to_string(format!("/proc/{}/status", leader.pid())).expect("the process's status");
    let line = status.lines().find(|line| line.starts_with("VmRSS")).expect("its memory");
    let kib: f64 = line.split_whitespace().nth(1).and_then(|kib| kib.parse().ok()).expect("a number");
    (rate, kib / 1024.0)
}

/// Runs the conformance cases with partitions and random faults.
fn faults(candidate: &Candidate, etcd: &str) -> (u64, u64) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let config = directory.path().join("config.json");
    let options = match (candidate.new_cluster)() {
        Backend::Etcd { .. } => serde_json::json!({ "endpoints": format!("http://{etcd}") }),
        _ => serde_json::json!({}),
    };
    fs::write(&config, serde_json::json!({ "options": options }).to_string()).expect("a file");
    let passed = (1..=FAULT_RUNS).filter(|seed| {
        let mut suite = Command::new(binary());
        suite.args(["conformance", "--case", "partitions", "--nodes", "3", "--seed", &seed.to_string()]);
        suite.arg("--config").arg(&config);
        match (candidate.new_cluster)() {
            Backend::Library { path, .. } => suite.arg("--plugin").arg(path),
            _ => suite.args(["--consensus", candidate.name]),
        };
        let out = run(&mut suite, "", CLUSTER_TIMEOUT * 4);
        if !out.ok {
            Evidence::new(candidate.name, &format!("the fault run with seed {seed} failed"))
                .keep_output(&suite, &out);
        }
        out.ok
    });
    (passed.count() as u64, FAULT_RUNS)
}

/// Formats median and maximum for the table.
fn millis(sample: &Sample) -> String {
    let number = |ms: f64| {
        if ms.is_finite() {
            format!("{ms:.0}")
        } else {
            format!("> {}", Duration::as_millis(&CLUSTER_TIMEOUT))
        }
    };
    format!("{} ({})", number(sample.median()), number(sample.largest()))
}

/// Formats the line of one backend. An infinite time means that the cluster has not recovered.
fn row(name: &str, measured: &Measured, library_mib: f64) -> Row {
    let Measured { first_leader, leader_killed, leader_paused, resumed, leader_cut, incoming_cut, .. } =
        measured;
    let times = [first_leader, leader_killed, leader_paused, resumed, leader_cut, incoming_cut];
    let (passed, runs) = measured.faults;
    let cells = format!(
        "{name} | {} | {:.0} | {:.0} | {library_mib:.1} | {passed} of {runs}",
        times.map(millis).join(" | "),
        measured.rate,
        measured.memory,
    );
    let has_recovered = times.iter().all(|sample| sample.largest().is_finite());
    Row { cells, has_passed: has_recovered && measured.rate > 0.0 && passed == runs }
}

/// The size of a library without debug symbols, in MiB.
fn size(library: &Path) -> f64 {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let stripped = directory.path().join("library");
    let done = Command::new("strip").arg("-o").arg(&stripped).arg(library).status();
    assert!(done.is_ok_and(|status| status.success()), "strip failed for {}", library.display());
    fs::metadata(&stripped).expect("the stripped library").len() as f64 / f64::from(1 << 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_fault_run_or_a_cluster_without_changes_fails_the_row() {
        let sample = || Sample(vec![100.0]);
        let healthy = || Measured {
            first_leader: sample(),
            leader_killed: sample(),
            leader_paused: sample(),
            resumed: sample(),
            leader_cut: sample(),
            incoming_cut: sample(),
            rate: 2000.0,
            memory: 35.0,
            faults: (5, 5),
        };
        let has_passed = |measured: Measured| row("etcd", &measured, 4.0).has_passed;
        assert!(has_passed(healthy()));
        assert!(!has_passed(Measured { faults: (4, 5), ..healthy() }));
        assert!(!has_passed(Measured { resumed: Sample(vec![1.0, 2.0, f64::INFINITY]), ..healthy() }));
        assert!(!has_passed(Measured { rate: 0.0, ..healthy() }));
    }
}
