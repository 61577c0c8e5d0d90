//! Kills and absences at each step of a switch.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

use quorate_tests::{
    cluster::{Backend, Cluster},
    etcd::EtcdServer,
    history::{PARTITIONS, check_history},
};
use rustix::process::Signal;

use super::{TIMEOUT, arguments, assert_runs_on, begins, define, fails, restart, succeeds, wait_for_status};

/// The log line of a node that has applied a barrier.
const BARRIER: &str = "entering a new generation";

#[derive(Clone, Copy, Debug)]
enum Victim {
    ActiveController,
    StandbyController,
    Broker,
    AllNodes,
}

impl Victim {
    fn nodes(self, cluster: &mut Cluster) -> Vec<u32> {
        match self {
            Self::ActiveController => vec![cluster.controller()],
            Self::StandbyController => vec![cluster.controller() % 3 + 1],
            Self::Broker => vec![4],
            Self::AllNodes => cluster.ids(),
        }
    }

    fn restart(self, cluster: &mut Cluster) {
        let nodes = self.nodes(cluster);
        restart(cluster, &nodes);
    }
}

/// Continues a switch until the active controller has applied the barrier, calls `fault`, and kills the command.
fn at_the_barrier(cluster: &mut Cluster, switch: &str, fault: impl FnOnce(&mut Cluster, u32)) {
    let controller = cluster.controller();
    let log = cluster.node(controller).properties().with_file_name("quorate.log");
    let barriers = || fs::read_to_string(&log).unwrap().matches(BARRIER).count();
    let (before, begun, _command) = (barriers(), Instant::now(), begins(cluster, switch));
    while barriers() == before {
        assert!(begun.elapsed() < TIMEOUT, "no barrier\n{}", cluster.logs());
        sleep(Duration::from_micros(200));
    }
    fault(cluster, controller);
}

fn kill_at_each_step(cluster: &mut Cluster, victim: Victim, backend: &str) {
    let switch = format!("switch --to {backend}");
    let prepare = format!("{switch} --prepare-only");
    // The preparation waits for this voter.
    let absent = (cluster.controller() + 1) % 3 + 1;
    cluster.node(absent).kill();
    let command = begins(cluster, &prepare);
    wait_for_status(cluster, &format!("to {backend}, preparing"));
    drop(command);
    victim.restart(cluster);
    restart(cluster, &[absent]);
    cluster.wait_ready();

    succeeds(cluster, &prepare);
    victim.restart(cluster);
    cluster.wait_ready();

    let nodes = victim.nodes(cluster);
    at_the_barrier(cluster, &switch, |cluster, _| restart(cluster, &nodes));
    cluster.wait_ready();

    succeeds(cluster, &switch);
    victim.restart(cluster);
    cluster.wait_ready();

    succeeds(cluster, "finalize");
    victim.restart(cluster);
    cluster.wait_ready();
    assert_runs_on(cluster, backend);
}

#[test]
fn each_step_resumes_after_a_kill_of_each_role() {
    let (etcd, mut cluster) = (EtcdServer::start(), Cluster::prepare_apart(3, 3, &Backend::Raftrs, ""));
    define(&mut cluster, "external", &Backend::etcd(&etcd.address()));
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    cluster.create_topic("history", PARTITIONS.try_into().unwrap(), 3);
    let acknowledged = check_history(&mut cluster, "switch", 30, |cluster| {
        kill_at_each_step(cluster, Victim::AllNodes, "openraft");
        kill_at_each_step(cluster, Victim::ActiveController, "external");
        kill_at_each_step(cluster, Victim::StandbyController, "raftrs");
        kill_at_each_step(cluster, Victim::Broker, "external");
    });
    assert!(acknowledged > 0);
}

#[test]
fn the_old_leader_is_cut_off_at_the_barrier_and_returns_after_finalize() {
    let mut cluster = Cluster::prepare_apart(3, 1, &Backend::Raftrs, "");
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    let mut paused = 0;
    at_the_barrier(&mut cluster, "switch --to openraft", |cluster, controller| {
        cluster.node(controller).signal(Signal::STOP);
        paused = controller;
    });
    succeeds(&cluster, "switch --to openraft");
    fails(&cluster, "finalize --timeout 3", "--abandon");
    succeeds(&cluster, &format!("finalize --abandon {paused}"));
    cluster.node(paused).signal(Signal::CONT);
    // The new log has a majority only with the node that has returned.
    cluster.node(paused % 3 + 1).kill();
    assert_runs_on(&cluster, "openraft");
}

#[test]
fn a_node_that_has_missed_two_switches_finds_the_log() {
    let (etcd, mut cluster) = (EtcdServer::start(), Cluster::start(3, &Backend::Raftrs));
    cluster.wait_ready();
    define(&mut cluster, "external", &Backend::etcd(&etcd.address()));
    cluster.node(3).kill();
    fails(&cluster, "switch --to external --timeout 2", "node 3");
    for backend in ["external", "openraft"] {
        succeeds(&cluster, &format!("switch --to {backend} --without 3"));
        succeeds(&cluster, "finalize --abandon 3");
    }
    cluster.node(3).start();
    cluster.wait_ready();
    cluster.create_topic("everywhere", 1, 3);
    let listener = cluster.node(3).port() + 1;
    succeeds(&cluster, &format!("add-voter 3 127.0.0.1:{listener}"));
    cluster.node(1).kill();
    assert_runs_on(&cluster, "openraft");
}

#[test]
fn either_cancel_or_the_barrier_wins() {
    let mut cluster = Cluster::start(3, &Backend::Raftrs);
    cluster.wait_ready();
    let (mut source, mut target) = ("raftrs", "openraft");
    for delay in [0, 2, 5, 10, 20, 200] {
        let switch = format!("switch --to {target}");
        succeeds(&cluster, &format!("{switch} --prepare-only"));
        let mut command = begins(&cluster, &switch);
        sleep(Duration::from_millis(delay));
        let cancel = cluster.quorate(&arguments("cancel"), "");
        // After an early `cancel` the command begins another attempt, so both can succeed.
        if command.0.wait().unwrap().success() {
            fails(&cluster, "cancel", "barrier");
            succeeds(&cluster, "finalize");
            (source, target) = (target, source);
        } else {
            assert!(cancel.ok, "{cancel:?}\n{}", cluster.logs());
        }
        assert_runs_on(&cluster, source);
    }
}
