//! Produces with acks=all while partition leaders and controllers are killed, paused and restarted. Every acknowledged record
//! must be in the log once, in order and at its offset.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

use std::{
    collections::BTreeMap,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use quorate_consensus::runtime::Rng;
pub(crate) use quorate_tests::history::{PARTITIONS, check_history};
use quorate_tests::{
    backend::example_plugin_cluster,
    cluster::{Backend, Cluster},
    etcd::EtcdServer,
};
use rustix::process::Signal;

const SECONDS: u64 = 60;

/// The seed of the faults: `HISTORY_SEED`, or a new one.
pub(crate) fn seed() -> u64 {
    let fresh = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_nanos() as u64);
    std::env::var("HISTORY_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(fresh % 1_000_000)
}

/// Injects one fault after the other. Each ends before the next, so that a quorum and min.insync.replicas are mostly available.
pub(crate) fn inject_faults(
    cluster: &mut Cluster,
    topic: &str,
    rng: &Rng,
    until: Instant,
) -> BTreeMap<&'static str, u32> {
    let mut done = BTreeMap::new();
    let wait = |low: u64, high: u64| std::thread::sleep(Duration::from_millis(low + rng.below(high - low)));
    while Instant::now() < until {
        wait(300, 2_000);
        let leaders = cluster.leaders(topic);
        let leader = leaders
            .get(usize::try_from(rng.below(leaders.len() as u64)).unwrap())
            .copied()
            .filter(|id| *id > 0);
        let leader = leader.map_or(1, |id| u32::try_from(id).unwrap());
        let (fault, victim) = match rng.below(5) {
            0 => ("kill a leader", leader),
            1 => ("kill the controller", cluster.controller()),
            2 => ("pause a leader", leader),
            3 => ("pause the controller", cluster.controller()),
            _ => ("terminate a leader", leader),
        };
        *done.entry(fault).or_insert(0) += 1;
        let node = cluster.node(victim);
        if fault.starts_with("pause") {
            node.signal(Signal::STOP);
            wait(200, 4_000);
            node.signal(Signal::CONT);
        } else {
            if fault.starts_with("kill") {
                node.kill();
            } else {
                node.terminate();
            }
            wait(0, 2_500);
            node.start();
        }
        node.wait_ready();
    }
    done
}

fn test_history(mut cluster: Cluster, backend: &str, seconds: u64) {
    let seed = seed();
    println!("{backend}: REPRODUCE: HISTORY_SEED={seed}");
    cluster.wait_ready();
    cluster.create_topic("history", u32::try_from(PARTITIONS).unwrap(), 3);
    let until = Instant::now() + Duration::from_secs(seconds - 5);
    let acknowledged = check_history(&mut cluster, &format!("{backend}, seed {seed}"), seconds, |cluster| {
        inject_faults(cluster, "history", &Rng::seeded(seed), until)
    });
    assert!(acknowledged > 1_000, "only {acknowledged} records were acknowledged in {seconds} s");
}

#[test]
fn no_acknowledged_record_is_lost_on_raftrs() {
    test_history(Cluster::start(3, &Backend::Raftrs), "raftrs", SECONDS);
}

/// Shorter, as the conformance suite tests openraft itself.
#[test]
fn no_acknowledged_record_is_lost_on_openraft() {
    test_history(Cluster::start(3, &Backend::Openraft), "openraft", SECONDS / 3);
}

#[test]
fn no_acknowledged_record_is_lost_on_etcd() {
    let etcd = EtcdServer::start();
    test_history(Cluster::start(3, &Backend::etcd(&etcd.address())), "etcd", SECONDS);
}

/// Shorter, as the plugin interface has few calls, all of which are made in this time.
#[test]
fn no_acknowledged_record_is_lost_on_the_raftrs_plugin() {
    let directory = tempfile::tempdir().unwrap();
    let backend = Backend::library(directory.path(), "libraftrs_library.so");
    test_history(Cluster::start(3, &backend), "the raftrs plugin", SECONDS / 3);
}

/// The plugins in Rust and C share one directory, as their files have the same format.
#[test]
fn no_acknowledged_record_is_lost_on_the_example_plugins() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = example_plugin_cluster(directory.path(), "");
    for id in cluster.ids() {
        cluster.node(id).start();
    }
    test_history(cluster, "the example plugins", SECONDS / 3);
}

/// Shorter, as only the connections differ from an open cluster.
mod secured {
    use super::*;

    #[test]
    fn no_acknowledged_record_is_lost_on_raftrs() {
        test_history(Cluster::start_secured(3, &Backend::Raftrs, ""), "secured raftrs", SECONDS / 3);
    }

    #[test]
    fn no_acknowledged_record_is_lost_on_openraft() {
        test_history(Cluster::start_secured(3, &Backend::Openraft, ""), "secured openraft", SECONDS / 3);
    }

    #[test]
    fn no_acknowledged_record_is_lost_on_etcd() {
        let etcd = EtcdServer::start();
        test_history(
            Cluster::start_secured(3, &Backend::etcd(&etcd.address()), ""),
            "secured etcd",
            SECONDS / 3,
        );
    }
}
