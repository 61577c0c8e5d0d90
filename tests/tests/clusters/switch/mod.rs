//! Switches of the consensus backend on running clusters.

mod bad_input;
mod chain;
mod faults;
mod runbook;

use std::{
    fs,
    process::{Command, Stdio},
    time::Duration,
};

use quorate_consensus::runtime::Rng;
use quorate_tests::{
    cluster::{Backend, Cluster, binary, wait_within},
    command::Background,
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `quorate consensus` with the words of `line`, and returns its output.
#[track_caller]
fn succeeds(cluster: &Cluster, line: &str) -> String {
    let out = cluster.quorate(&arguments(line), "");
    assert!(out.ok, "{line}: {}{}\n{}", out.stdout, out.stderr, cluster.logs());
    out.stdout
}

#[track_caller]
fn fails(cluster: &Cluster, line: &str, reason: &str) {
    let out = cluster.quorate(&arguments(line), "");
    assert!(
        !out.ok && out.stderr.contains(reason),
        "{line}: {}{}\n{}",
        out.stdout,
        out.stderr,
        cluster.logs()
    );
}

fn begins(cluster: &Cluster, line: &str) -> Background {
    let mut command = Command::new(binary());
    command.args(arguments(line)).args(["--bootstrap-server", &cluster.bootstrap()]);
    Background(command.stdout(Stdio::null()).spawn().unwrap())
}

fn arguments(line: &str) -> Vec<&str> {
    ["consensus"].into_iter().chain(line.split(' ')).collect()
}

#[track_caller]
fn wait_for_status(cluster: &Cluster, text: &str) {
    let status = || cluster.quorate(&arguments("status"), "").stdout;
    let found = wait_within(TIMEOUT, || status().contains(text).then_some(()));
    assert!(found.is_some(), "no '{text}' in\n{}\n{}", status(), cluster.logs());
}

/// Defines `name` as `backend` in the file of every node.
fn define(cluster: &mut Cluster, name: &str, backend: &Backend) {
    for id in cluster.ids() {
        cluster.node(id).define_backend(name, backend);
    }
}

/// Checks that the metadata log is on this backend, and accepts a change.
#[track_caller]
fn assert_runs_on(cluster: &Cluster, backend: &str) {
    wait_for_status(cluster, &format!("backend: {backend},"));
    let name = format!("topic-{:x}", Rng::system().next_u64());
    cluster.create_topic(&name, 1, 1);
}

/// The directories of backends on a node.
fn backend_directories(cluster: &mut Cluster, id: u32) -> Vec<String> {
    let entries = fs::read_dir(cluster.node(id).data().join("consensus")).unwrap().map(Result::unwrap);
    entries
        .filter(|entry| entry.path().is_dir())
        .map(|entry| entry.file_name().into_string().unwrap())
        .collect()
}

fn restart(cluster: &mut Cluster, ids: &[u32]) {
    ids.iter().for_each(|id| cluster.node(*id).kill());
    ids.iter().for_each(|id| cluster.node(*id).start());
}
