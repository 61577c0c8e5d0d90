//! The clients of a job that copies a topic in transactions, and the check of its output.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    path::PathBuf,
    process::Command,
    time::Duration,
};

use quorate_checker::{Observation, Outcome, ProduceResult, Transaction, transaction_anomalies};
use quorate_tests::{
    clients::Client,
    cluster::{Cluster, installed, wait_within},
    command::{Background, run},
    security::{ADMIN, ClientFiles, Login},
};
use serde::de::DeserializeOwned;

pub(crate) const INPUT: &str = "events";
pub(crate) const OUTPUT: &str = "events-copy";
const PARTITIONS: usize = 6;

/// Starts clients. Each prints to a file of its own.
pub(crate) struct Clients {
    bootstrap: String,
    directory: PathBuf,
    login: Option<ClientFiles>,
    started: Vec<(&'static str, PathBuf)>,
}

impl Clients {
    /// Creates the topics of the job.
    pub(crate) fn new(cluster: &Cluster) -> Self {
        for topic in [INPUT, OUTPUT] {
            cluster.create_topic(topic, PARTITIONS.try_into().unwrap(), 3);
        }
        let login = cluster.is_secured().then(|| cluster.credentials().client_files(&Login::scram(ADMIN)));
        Self {
            bootstrap: cluster.bootstrap(),
            directory: cluster.directory().into(),
            login,
            started: Vec::new(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.started.len()
    }

    pub(crate) fn start_input(&mut self) -> Background {
        self.start("workload", &[INPUT, &PARTITIONS.to_string(), "900"])
    }

    pub(crate) fn start(&mut self, command: &'static str, args: &[&str]) -> Background {
        let path = self.directory.join(format!("client-{}", self.started.len()));
        let errors = File::options().create(true).append(true).open(self.directory.join("errors"));
        let mut client = Command::new(installed("bin/quorate-go-client"));
        self.login.iter().for_each(|files| files.apply(&mut client));
        client.args([command, &self.bootstrap]).args(args);
        client.stdout(File::create(&path).unwrap()).stderr(errors.unwrap());
        self.started.push((command, path));
        Background(client.spawn().unwrap())
    }

    /// Workers with odd numbers speak version 2 of the protocol.
    pub(crate) fn start_worker(&mut self, number: usize) -> Background {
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
        let errors = self.errors();
        assert!(reached.is_some(), "timed out waiting for {name}\n{errors}\n{}", cluster.logs());
    }

    pub(crate) fn wait_for_commits(&self, cluster: &Cluster) {
        let before = self.commits();
        self.wait_for(cluster, "commits of both versions", || {
            self.commits().iter().zip(before).all(|(now, before)| *now > before + 10)
        });
    }

    /// The errors that have reached an application, one in each line.
    pub(crate) fn errors(&self) -> String {
        let produced = self.printed::<ProduceResult>("workload").into_iter().flatten();
        let printed = fs::read_to_string(self.directory.join("errors")).unwrap();
        produced.filter_map(|one| one.error).fold(printed, |all, error| all + &error + "\n")
    }

    /// Checks that each acknowledged record of the input is copied once. Calls `on_copied` when no worker is needed any more.
    pub(crate) fn check_copy(&mut self, cluster: &Cluster, on_copied: impl FnOnce()) {
        let _late_reader = self.start("read-committed", &[OUTPUT]);
        let produced = self.printed::<ProduceResult>("workload").into_iter().flatten();
        let mut input: Vec<_> = produced.filter(|one| one.error.is_none()).map(|one| one.value).collect();
        input.extend(mark_ends(cluster, INPUT));
        self.wait_for(cluster, "a copy of each record", || self.have_read(&input));
        on_copied();
        let ends = mark_ends(cluster, OUTPUT);
        self.wait_for(cluster, "the end of all transactions", || self.have_read(&ends));

        let transactions = self.transactions();
        println!(
            "{} records, {} transactions, commits by version {:?}",
            input.len(),
            transactions.len(),
            self.commits()
        );
        for mut records in self.printed::<Observation>("read-committed") {
            records.retain(|record| !ends.contains(&record.value));
            let found = transaction_anomalies(&transactions, &records);
            let first: Vec<_> = found.iter().take(10).collect();
            assert!(found.is_empty(), "{} anomalies: {first:?}\n{}", found.len(), cluster.logs());
        }
        assert!(transactions.iter().any(|one| one.outcome == Outcome::Aborted), "no transaction was aborted");
    }
}

/// Writes a record without a transaction to the end of each partition, and returns the values.
fn mark_ends(cluster: &Cluster, topic: &str) -> Vec<String> {
    let mark = |partition: usize| {
        let value = format!("end-{topic}-{partition}");
        let mut kcat = cluster.client(Client::Kcat);
        kcat.args(["-P", "-b", &cluster.bootstrap(), "-t", topic, "-p", &partition.to_string()]);
        let out =
            run(kcat.args(["-X", "enable.idempotence=true"]), &format!("{value}\n"), Duration::from_secs(90));
        assert!(out.ok, "{}", out.stderr);
        value
    };
    (0..PARTITIONS).map(mark).collect()
}
