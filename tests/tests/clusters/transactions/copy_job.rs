//! A job copies a topic in transactions while its workers, partition leaders, coordinators and controllers are killed and
//! paused. Each record must be copied once, and no transaction may remain open.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

use std::time::{Duration, Instant};

use quorate_consensus::runtime::Rng;
use quorate_tests::{
    cluster::{Backend, Cluster},
    command::Background,
    etcd::EtcdServer,
};
use rustix::process::{Pid, Signal, kill_process};

use super::copy_clients::{Clients, OUTPUT};
use crate::histories::{inject_faults, seed};

const WORKERS: usize = 4;
const CONFIGS: &str = "group.min.session.timeout.ms=2000\ngroup.initial.rebalance.delay.ms=0\n\
                       offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=3\n";

/// The leaders of these topics fail, for one phase each.
const PHASES: [&str; 3] = ["__transaction_state", OUTPUT, "__consumer_offsets"];
const PHASE: Duration = Duration::from_secs(9);

fn disturb(clients: &mut Clients, workers: &mut [Background], rng: &Rng, until: Instant) {
    let wait = |millis| std::thread::sleep(Duration::from_millis(500 + rng.below(millis)));
    let signal = |worker: &Background, signal| kill_process(Pid::from_child(&worker.0), signal).unwrap();
    while Instant::now() < until {
        wait(5_000);
        let at = usize::try_from(rng.below(WORKERS as u64)).unwrap();
        match rng.below(4) {
            0 => workers[at] = clients.start_worker(at),
            // The successor has a new id, so only the timeout ends the open transaction.
            1 => workers[at] = clients.start_worker(at + WORKERS * clients.count()),
            2 => {
                signal(&workers[at], Signal::STOP);
                wait(5_000);
                signal(&workers[at], Signal::CONT);
            }
            _ => {
                let zombie = std::mem::replace(&mut workers[at], clients.start_worker(at));
                signal(&zombie, Signal::STOP);
                wait(4_000);
                signal(&zombie, Signal::CONT);
                wait(500);
            }
        }
    }
}

/// Ends with the kill of all workers in the middle of their work.
fn copy_amid_faults(cluster: &mut Cluster, clients: &mut Clients, seed: u64) {
    let _input = clients.start_input();
    let mut workers: Vec<_> = (0..WORKERS).map(|number| clients.start_worker(number)).collect();
    let (for_nodes, for_workers) = (Rng::seeded(seed), Rng::seeded(seed + 1));
    for topic in PHASES {
        clients.wait_for_commits(cluster);
        let until = Instant::now() + PHASE;
        std::thread::scope(|threads| {
            threads.spawn(|| disturb(clients, &mut workers, &for_workers, until));
            println!("{topic}: {:?}", inject_faults(cluster, topic, &for_nodes, until));
        });
    }
}

fn test_copy_job(backend: &Backend) {
    let seed = seed();
    println!("REPRODUCE: HISTORY_SEED={seed}");
    let mut cluster = Cluster::start_with(3, backend, CONFIGS);
    cluster.wait_ready();
    let mut clients = Clients::new(&cluster);
    let _early_reader = clients.start("read-committed", &[OUTPUT]);
    copy_amid_faults(&mut cluster, &mut clients, seed);

    // A new worker gets its offsets only when no transaction has pending ones.
    let last_worker = clients.start_worker(WORKERS * clients.count());
    clients.check_copy(&cluster, || drop(last_worker));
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
