//! A consumer group whose members are killed, paused, stopped and started, while brokers are. Every acknowledged record must
//! be delivered, none again after its offset was committed, and none to two members of a generation.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

use std::{
    collections::BTreeSet,
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use quorate_checker::{GroupAnomaly, GroupEvent, ProduceResult, group_anomalies};
use quorate_consensus::runtime::Rng;
use quorate_tests::{
    cluster::{Backend, Cluster, installed, run, wait_within},
    etcd::EtcdServer,
};
use rustix::process::{Pid, Signal, kill_process};

use crate::histories::{inject_faults, seed};

const SECONDS: u64 = 60;
const ROUNDS_MAX: u64 = 4;
const GENERATIONS_MIN: usize = 4;
const PARTITIONS: u32 = 6;
const MEMBERS: usize = 3;
const GROUP: &str = "history";

/// The members of the group, whose events are in a file each.
struct Members {
    bootstrap: String,
    protocol: &'static str,
    directory: PathBuf,
    running: Vec<Child>,
    started: u32,
}

impl Members {
    fn start(&mut self) {
        self.started += 1;
        let name = format!("member-{}", self.started);
        let output = |kind| File::create(self.directory.join(format!("{name}.{kind}"))).unwrap();
        let member = Command::new(installed("bin/quorate-go-client"))
            .args(["member", &self.bootstrap, "events", GROUP, &name])
            .env("GROUP_PROTOCOLS", self.protocol)
            .stdout(output("events"))
            .stderr(output("errors"))
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        self.running.push(member);
    }

    /// Kills, pauses, stops or adds members, so that there is always one.
    fn disturb(&mut self, rng: &Rng, until: Instant) {
        while Instant::now() < until {
            std::thread::sleep(Duration::from_millis(500 + rng.below(4_000)));
            let at = usize::try_from(rng.below(self.running.len() as u64)).unwrap();
            match rng.below(4) {
                0 => signal(&self.running[at], Signal::KILL),
                1 => signal(&self.running[at], Signal::TERM),
                2 => {
                    // Some pauses are longer than the session timeout of six seconds.
                    signal(&self.running[at], Signal::STOP);
                    std::thread::sleep(Duration::from_millis(rng.below(9_000)));
                    signal(&self.running[at], Signal::CONT);
                    continue;
                }
                _ => {
                    if self.running.len() <= MEMBERS {
                        self.start();
                    }
                    continue;
                }
            }
            self.running.remove(at).wait().unwrap();
            if self.running.len() < 2 {
                self.start();
            }
        }
    }

    fn events(&self) -> Vec<GroupEvent> {
        let mut events = Vec::new();
        for entry in std::fs::read_dir(&self.directory).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "events") {
                // The last line of a killed member may be incomplete.
                let text = std::fs::read_to_string(path).unwrap();
                events.extend(text.lines().filter_map(|line| serde_json::from_str::<GroupEvent>(line).ok()));
            }
        }
        events
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        for member in &mut self.running {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}

fn signal(member: &Child, signal: Signal) {
    kill_process(Pid::from_child(member), signal).unwrap();
}

fn generations(events: &[GroupEvent]) -> usize {
    events.iter().map(|event| event.generation).collect::<BTreeSet<_>>().len()
}

fn produce_amid_faults(
    cluster: &mut Cluster,
    members: &mut Members,
    seed: u64,
    seconds: u64,
) -> Vec<ProduceResult> {
    let bootstrap = cluster.bootstrap();
    let until = Instant::now() + Duration::from_secs(seconds - 5);
    let (workload, faults) = std::thread::scope(|threads| {
        let workload = threads.spawn(|| {
            let mut command = Command::new(installed("bin/quorate-go-client"));
            command.args(["workload", &bootstrap, "events", &PARTITIONS.to_string(), &seconds.to_string()]);
            run(&mut command, "", Duration::from_secs(seconds + 90))
        });
        threads.spawn(|| members.disturb(&Rng::seeded(seed + 1), until));
        let faults = inject_faults(cluster, "__consumer_offsets", &Rng::seeded(seed), until);
        (workload.join().unwrap(), faults)
    });
    assert!(workload.ok, "{}\n{}", workload.stderr, cluster.logs());
    cluster.wait_ready();
    println!("{faults:?}");
    workload.stdout.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

fn test_group_history(
    mut cluster: Cluster,
    backend: &str,
    protocol: &'static str,
    seconds: u64,
    directory: &Path,
) {
    let seed = seed();
    println!("{backend}: REPRODUCE: HISTORY_SEED={seed}");
    cluster.wait_ready();
    cluster.create_topic("events", PARTITIONS, 3);
    let mut members = Members {
        bootstrap: cluster.bootstrap(),
        protocol,
        directory: directory.to_owned(),
        running: Vec::new(),
        started: 0,
    };
    (0..MEMBERS).for_each(|_| members.start());
    let mut results = Vec::new();
    // Sessions begin again with each coordinator. If it always fails within their timeout, no rebalance completes.
    for round in 0..ROUNDS_MAX {
        results.extend(produce_amid_faults(&mut cluster, &mut members, seed + 2 * round, seconds));
        if generations(&members.events()) >= GENERATIONS_MIN {
            break;
        }
    }
    // Records that are still missing after the timeout are reported below.
    let _ = wait_within(Duration::from_secs(60), || {
        std::thread::sleep(Duration::from_millis(200));
        let found = group_anomalies(&results, &members.events());
        let is_missing = |anomaly: &GroupAnomaly| matches!(anomaly, GroupAnomaly::Undelivered { .. });
        (!found.iter().any(is_missing)).then_some(())
    });
    let events = members.events();
    let acknowledged = results.iter().filter(|result| result.error.is_none()).count();
    println!(
        "{backend}: {} members, {} generations, {acknowledged} records, {} events",
        members.started,
        generations(&events),
        events.len()
    );
    let found = group_anomalies(&results, &events);
    assert!(found.is_empty(), "seed {seed}: {} anomalies: {found:?}\n{}", found.len(), cluster.logs());
    assert!(acknowledged > 1_000 && generations(&events) >= GENERATIONS_MIN, "too little has happened");
}

#[test]
fn a_group_gets_every_record_on_raftrs() {
    let directory = tempfile::tempdir().unwrap();
    test_group_history(Cluster::start(3, &Backend::Raftrs), "raftrs", "classic", SECONDS, directory.path());
}

#[test]
fn a_group_gets_every_record_on_etcd() {
    let (etcd, directory) = (EtcdServer::start(), tempfile::tempdir().unwrap());
    test_group_history(
        Cluster::start(3, &Backend::etcd(&etcd.address())),
        "etcd",
        "classic",
        SECONDS,
        directory.path(),
    );
}

#[test]
fn a_group_of_the_consumer_protocol_gets_every_record() {
    let configs = "group.consumer.min.session.timeout.ms=6000\ngroup.consumer.session.timeout.ms=6000\n";
    let (cluster, directory) =
        (Cluster::start_with(3, &Backend::Raftrs, configs), tempfile::tempdir().unwrap());
    test_group_history(cluster, "raftrs", "consumer", SECONDS, directory.path());
}
