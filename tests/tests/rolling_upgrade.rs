//! `make upgrade`: replaces the last release, whose binary `LAST_RELEASE_BINARY` names, node by node under load.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use quorate_core::metadata::version::{FEATURE, MetadataVersion};
use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, binary, http_get, installed, quorate, run, wait_for},
    etcd::EtcdServer,
    history::{PARTITIONS, check_history},
};

/// The duration of the load, which must outlast the five restarts.
const SECONDS: u64 = 120;
const TIMEOUT: Duration = Duration::from_mins(2);

#[test]
fn a_rolling_upgrade_loses_nothing_on_raftrs() {
    upgrade(&Backend::Raftrs, "raftrs");
}

#[test]
fn a_rolling_upgrade_loses_nothing_on_openraft() {
    upgrade(&Backend::Openraft, "openraft");
}

#[test]
fn a_rolling_upgrade_loses_nothing_on_etcd() {
    let etcd = EtcdServer::start();
    upgrade(&Backend::etcd(&etcd.address()), "etcd");
}

fn upgrade(backend: &Backend, name: &str) {
    let old = PathBuf::from(std::env::var_os("LAST_RELEASE_BINARY").expect("run `make upgrade`"));
    let mut cluster = Cluster::prepare_with(3, backend, "offsets.topic.num.partitions=3\n");
    for id in cluster.ids() {
        cluster.node(id).start_binary(&old);
    }
    cluster.wait_ready();
    cluster.create_topic("history", PARTITIONS as u32, 3);
    cluster.create_topic("steps", 1, 3);
    cluster.create_topic("old", 1, 3);
    assert!(cluster.quorate(&["produce", "old"], "first").ok);
    fill_transactions(&cluster);
    let old_version = finalized(&cluster, FEATURE);

    // The first node returns to the old release once, as it can until the last node is upgraded.
    let steps = [(1, binary()), (1, old.clone()), (1, binary()), (2, binary()), (3, binary())];
    let acknowledged = check_history(&mut cluster, name, SECONDS, |cluster| {
        let started = Instant::now();
        group_continues(cluster, "before");
        for (step, (id, binary)) in steps.iter().enumerate() {
            replace(cluster, *id, binary);
            group_continues(cluster, &step.to_string());
        }
        assert!(started.elapsed().as_secs() < SECONDS, "the load has ended before the upgrade");
        started.elapsed()
    });
    assert!(acknowledged > 1_000, "only {acknowledged} records were acknowledged");
    let latest = MetadataVersion::LATEST.level();
    wait_for("the new metadata version", TIMEOUT, || (finalized(&cluster, FEATURE) == latest).then_some(()));
    transactions_work(&cluster);

    if latest > old_version {
        cluster.node(1).terminate();
        cluster.node(1).start_binary(&old);
        assert_ne!(
            cluster.node(1).wait_exit(TIMEOUT),
            Some(0),
            "the old release runs on a later metadata version"
        );
        cluster.node(1).start();
        cluster.wait_ready();
        group_continues(&cluster, "after");
    }
}

/// Follows the steps of `docs/upgrading.md` for one node.
fn replace(cluster: &mut Cluster, id: u32, binary: &Path) {
    assert_eq!(cluster.node(id).terminate(), Some(0), "{}", cluster.logs());
    cluster.node(id).start_binary(binary);
    cluster.node(id).wait_ready();
    let port = cluster.node(id).http_port();
    wait_for("the end of the warnings", TIMEOUT, || {
        http_get(port, "/readyz").ok().filter(|(_, page)| page.contains("\"warnings\":[]"))
    });
}

/// A group reads exactly the record that was written since its last commit.
fn group_continues(cluster: &Cluster, value: &str) {
    let client = |command: &str, input: &str| {
        let command = format!("{command} --timeout 45 -b {}", cluster.bootstrap());
        let output = quorate(&Vec::from_iter(command.split(' ')), input);
        assert!(output.ok, "{output:?}\n{}", cluster.logs());
        output.stdout
    };
    client("produce steps", value);
    assert_eq!(client("consume steps --group readers --max 1 --follow", "").trim_end(), value);
}

/// Appends an aborted and a committed transaction of three records each.
fn fill_transactions(cluster: &Cluster) {
    let mut fill = Command::new(installed("bin/quorate-go-client"));
    let filled = run(fill.args(["fill-transactions", &cluster.bootstrap(), "old", "2", "3"]), "", TIMEOUT);
    assert!(filled.ok, "{filled:?}\n{}", cluster.logs());
}

/// Continues a log with transactions of the last release.
fn transactions_work(cluster: &Cluster) {
    assert_eq!(finalized(cluster, "transaction.version"), 2);
    fill_transactions(cluster);
    let count =
        |isolation| cluster.quorate(&["consume", "old", "--isolation", isolation], "").stdout.lines().count();
    wait_for("the committed records", TIMEOUT, || (count("read_committed") == 7).then_some(()));
    assert_eq!(count("read_uncommitted"), 13);
}

fn finalized(cluster: &Cluster, feature: &str) -> u32 {
    let arguments = ["--bootstrap-server", &cluster.bootstrap(), "describe"];
    let features = kafka_tool("org.apache.kafka.tools.FeatureCommand", &arguments, "");
    let line = features.stdout.lines().find(|line| line.contains(feature));
    let level = line.and_then(|line| line.split("FinalizedVersionLevel:").nth(1)?.split_whitespace().next());
    level.and_then(|level| level.parse().ok()).unwrap_or_else(|| panic!("{features:?}"))
}
