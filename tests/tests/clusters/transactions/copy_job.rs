//! A job copies a topic in transactions while its workers, partition leaders, coordinators and controllers are killed and
//! paused. Each record must be copied once, and no transaction may remain open.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic here is a failed test")]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use quorate_checker::{Observation, Outcome, ProduceResult, Transaction, transaction_anomalies};
use quorate_consensus::runtime::Rng;
use quorate_tests::{
    clients::kcat_produce,
    cluster::{Backend, Cluster, installed, wait_within},
    command::Background,
    etcd::EtcdServer,
};
use rustix::process::{Pid, Signal, kill_process};
use serde::de::DeserializeOwned;

use crate::histories::{inject_faults, seed};

const INPUT: &str = "events";
const OUTPUT: &str = "events-copy";
const PARTITIONS: usize = 6;
const WORKERS: usize = 4;
const CONFIGS: &str = "group.min.session.timeout.ms=2000\ngroup.initial.rebalance.delay.ms=0\n\
                       offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=3\n";

/// The leaders of these topics fail, for one phase each.
const PHASES: [&str; 3] = ["__transaction_state", OUTPUT, "__consumer_offsets"];
const PHASE: Duration = Duration::from_secs(9);

/// Starts clients. Each prints to a file of its own.
struct Clients {
    bootstrap: String,
    directory: PathBuf,
    started: Vec<(&'static str, PathBuf)>,
}

impl Clients {
    fn start(&mut self, command: &'static str, args: &[&str]) -> Background {
        let path = self.directory.join(format!("client-{}", self.started.len()));
        let errors = File::options().create(true).append(true).open(self.directory.join("errors"));
        let mut client = Command::new(installed("bin/quorate-go-client"));
        client.args([command, &self.bootstrap]).args(args);
        client.stdout(File::create(&path).unwrap()).stderr(errors.unwrap());
        self.started.push((command, path));
        Background(client.spawn().unwrap())
    }

    /// Workers with odd numbers speak version 2 of the protocol.
    fn start_worker(&mut self, number: usize) -> Background {
        let version = (number % 2 + 1).to_string();
        self.start("copy", &[INPUT, &format!("v{version}-{number}"), &version])
    }

    /// The lines of each client of a command, in the order of their starts.
    fn printed<T: DeserializeOwned>(&self, command: &str) -> Vec<Vec<T>> {
        let lines = |path| {
            let text = fs::read_to_string(path).unwrap();
            let complete = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
            complete.map(|line| serde_json::from_str(line).unwrap()).collect()
        };
        self.started.iter().filter(|(name, _)| *name == command).map(|(_, path)| lines(path)).collect()
    }

    fn transactions(&self) -> Vec<Transaction> {
        let events = self.printed::<Transaction>("copy").into_iter().flatten();
        events.map(|event| (event.name.clone(), event)).collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// Counts the committed transactions of each version of the protocol.
    fn commits(&self) -> [usize; 2] {
        let mut committed = self.transactions();
        committed.retain(|transaction| transaction.outcome == Outcome::Committed);
        ["v1", "v2"].map(|version| committed.iter().filter(|one| one.name.starts_with(version)).count())
    }

    /// Returns whether each reader has read these values, or copies of them.
    fn have_read(&self, values: &[String]) -> bool {
        self.printed::<Observation>("read-committed").iter().all(|records| {
            let read: BTreeSet<_> =
                records.iter().filter_map(|record| record.value.split(' ').next()).collect();
            values.iter().all(|value| read.contains(value.as_str()))
        })
    }

    fn wait_for(&self, cluster: &Cluster, name: &str, condition: impl Fn() -> bool) {
        let reached = wait_within(Duration::from_secs(90), || {
            std::thread::sleep(Duration::from_millis(500));
            condition().then_some(())
        });
        let errors = fs::read_to_string(self.directory.join("errors")).unwrap();
        assert!(reached.is_some(), "timed out waiting for {name}\n{errors}\n{}", cluster.logs());
    }

    /// Writes a record without a transaction to the end of each partition, and returns the values.
    fn mark_ends(&self, topic: &str) -> Vec<String> {
        let mark = |partition| {
            let value = format!("end-{topic}-{partition}");
            kcat_produce(
                &self.bootstrap,
                topic,
                partition,
                &["-X", "enable.idempotence=true"],
                &format!("{value}\n"),
            );
            value
        };
        (0..PARTITIONS).map(mark).collect()
    }

    fn disturb(&mut self, workers: &mut [Background], rng: &Rng, until: Instant) {
        let wait = |millis| std::thread::sleep(Duration::from_millis(500 + rng.below(millis)));
        let signal = |worker: &Background, signal| kill_process(Pid::from_child(&worker.0), signal).unwrap();
        while Instant::now() < until {
            wait(5_000);
            let at = usize::try_from(rng.below(WORKERS as u64)).unwrap();
            match rng.below(4) {
                0 => workers[at] = self.start_worker(at),
                // The successor has a new id, so only the timeout ends the open transaction.
                1 => workers[at] = self.start_worker(at + WORKERS * self.started.len()),
                2 => {
                    signal(&workers[at], Signal::STOP);
                    wait(5_000);
                    signal(&workers[at], Signal::CONT);
                }
                _ => {
                    let zombie = std::mem::replace(&mut workers[at], self.start_worker(at));
                    signal(&zombie, Signal::STOP);
                    wait(4_000);
                    signal(&zombie, Signal::CONT);
                    wait(500);
                }
            }
        }
    }
}

/// Ends with the kill of all workers in the middle of their work.
fn copy_amid_faults(cluster: &mut Cluster, clients: &mut Clients, seed: u64) {
    let _input = clients.start("workload", &[INPUT, &PARTITIONS.to_string(), "900"]);
    let mut workers: Vec<_> = (0..WORKERS).map(|number| clients.start_worker(number)).collect();
    let (for_nodes, for_workers) = (Rng::seeded(seed), Rng::seeded(seed + 1));
    for topic in PHASES {
        let before = clients.commits();
        clients.wait_for(cluster, "commits of both versions", || {
            clients.commits().iter().zip(before).all(|(now, before)| *now > before + 10)
        });
        let until = Instant::now() + PHASE;
        std::thread::scope(|threads| {
            threads.spawn(|| clients.disturb(&mut workers, &for_workers, until));
            println!("{topic}: {:?}", inject_faults(cluster, topic, &for_nodes, until));
        });
    }
}

fn test_copy_job(backend: &Backend) {
    let seed = seed();
    println!("REPRODUCE: HISTORY_SEED={seed}");
    let mut cluster = Cluster::start_with(3, backend, CONFIGS);
    cluster.wait_ready();
    for topic in [INPUT, OUTPUT] {
        cluster.create_topic(topic, PARTITIONS.try_into().unwrap(), 3);
    }
    let mut clients = Clients {
        bootstrap: cluster.bootstrap(),
        directory: cluster.directory().into(),
        started: Vec::new(),
    };
    let _early_reader = clients.start("read-committed", &[OUTPUT]);
    copy_amid_faults(&mut cluster, &mut clients, seed);

    // A new worker gets its offsets only when no transaction has pending ones.
    let last_worker = clients.start_worker(WORKERS * clients.started.len());
    let _late_reader = clients.start("read-committed", &[OUTPUT]);
    let produced = clients.printed::<ProduceResult>("workload").into_iter().flatten();
    let mut input: Vec<_> = produced.filter(|one| one.error.is_none()).map(|one| one.value).collect();
    input.extend(clients.mark_ends(INPUT));
    clients.wait_for(&cluster, "a copy of each record", || clients.have_read(&input));
    drop(last_worker);
    let ends = clients.mark_ends(OUTPUT);
    clients.wait_for(&cluster, "the end of all transactions", || clients.have_read(&ends));

    let transactions = clients.transactions();
    println!(
        "{} records, {} transactions, commits by version {:?}",
        input.len(),
        transactions.len(),
        clients.commits()
    );
    for mut records in clients.printed::<Observation>("read-committed") {
        records.retain(|record| !ends.contains(&record.value));
        let found = transaction_anomalies(&transactions, &records);
        let first: Vec<_> = found.iter().take(10).collect();
        assert!(found.is_empty(), "seed {seed}: {} anomalies: {first:?}\n{}", found.len(), cluster.logs());
    }
    assert!(transactions.iter().any(|one| one.outcome == Outcome::Aborted), "no transaction was aborted");
}

#[test]
fn each_record_is_copied_once_on_raftrs() {
    test_copy_job(&Backend::Raftrs);
}

#[test]
fn each_record_is_copied_once_on_openraft() {
    test_copy_job(&Backend::Openraft);
}

#[test]
fn each_record_is_copied_once_on_etcd() {
    let etcd = EtcdServer::start();
    test_copy_job(&Backend::etcd(&etcd.address()));
}

#[test]
fn each_record_is_copied_once_on_a_plugin() {
    let directory = tempfile::tempdir().unwrap();
    test_copy_job(&Backend::library(directory.path(), "libraftrs_library.so"));
}
