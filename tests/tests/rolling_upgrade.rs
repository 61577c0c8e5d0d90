//! `make upgrade`: replaces an earlier release node by node under load.
//!
//! `LAST_RELEASE_BINARY` names the last release, and `OLDER_RELEASE_BINARY` the last one with a lower metadata version.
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
    migration::{OPEN_AUTHORIZER, Side, define_source, prepare_target, start},
};

/// The duration of the load, which must outlast the restarts.
const SECONDS: u64 = 120;
const TIMEOUT: Duration = Duration::from_mins(2);
/// Only for the new release: a node rejects a key of Quorate that it does not know.
const HELD: &str = "quorate.metadata.version.auto.upgrade=false\nquorate.shutdown.wait.ms=20000\n";

#[test]
fn a_rolling_upgrade_loses_nothing_on_raftrs() {
    for old in releases() {
        upgrade(&old, &Backend::Raftrs, "raftrs");
    }
}

#[test]
fn a_rolling_upgrade_loses_nothing_on_openraft() {
    for old in releases() {
        upgrade(&old, &Backend::Openraft, "openraft");
    }
}

#[test]
fn a_rolling_upgrade_loses_nothing_on_etcd() {
    for old in releases() {
        let etcd = EtcdServer::start();
        upgrade(&old, &Backend::etcd(&etcd.address()), "etcd");
    }
}

#[test]
fn a_held_rolling_upgrade_is_rolled_back_on_raftrs() {
    for old in releases() {
        roll_back(&old, &Backend::Raftrs, "raftrs");
    }
}

#[test]
fn a_held_rolling_upgrade_is_rolled_back_on_openraft() {
    for old in releases() {
        roll_back(&old, &Backend::Openraft, "openraft");
    }
}

#[test]
fn a_held_rolling_upgrade_is_rolled_back_on_etcd() {
    for old in releases() {
        let etcd = EtcdServer::start();
        roll_back(&old, &Backend::etcd(&etcd.address()), "etcd");
    }
}

#[test]
fn a_rolling_upgrade_is_not_finalized_before_its_dedicated_controllers() {
    let (old, mut cluster) = (older_release(), Cluster::prepare_apart(3, 1, &Backend::Raftrs, ""));
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start_binary(&old));
    cluster.wait_ready();
    assert!(metadata_version(&cluster) < MetadataVersion::LATEST.level(), "OLDER_RELEASE is too new");
    assert_refused(&cluster, "controllers and broker 4 first");
    for id in [1, 2, 4] {
        configure(&mut cluster, id, HELD);
        replace(&mut cluster, id, &binary());
    }
    while cluster.controller() == 3 {
        replace(&mut cluster, 3, &old);
    }
    assert_refused(&cluster, "do not respond: 3.");
    configure(&mut cluster, 3, HELD);
    replace(&mut cluster, 3, &binary());
    assert!(cluster.quorate(&["feature", "upgrade"], "").ok);
    assert_eq!(metadata_version(&cluster), MetadataVersion::LATEST.level());
}

#[test]
fn a_migration_is_finished_and_returned_after_a_rolling_upgrade() {
    let (primary, mut cluster) =
        (start(prepare_target(1, OPEN_AUTHORIZER)), prepare_target(1, OPEN_AUTHORIZER));
    cluster.node(1).start_binary(&last_release());
    cluster.wait_ready();
    let (source, target) = (Side::of(&primary), Side::of(&cluster));
    define_source(&cluster, &source);
    for topic in ["promoted", "copied", "later"] {
        source.quorate(&format!("topic create {topic} --partitions 1"));
        source.produce(topic, "a");
        source.commit("billing", topic, 1);
    }
    for line in
        ["migrate source --topics promoted --yes", "mirror create source --topics copied --groups billing"]
    {
        let out = run(
            Command::new(last_release()).args(line.split(' ')).args(["-b", &target.bootstrap]),
            "",
            TIMEOUT,
        );
        assert!(out.ok, "{out:?}");
    }
    replace(&mut cluster, 1, &binary());
    target.quorate("migrate source --topics copied,later --yes");
    for topic in ["promoted", "copied", "later"] {
        target.produce(topic, "b");
        target.commit("billing", topic, 2);
    }
    target.quorate("mirror return source --yes");
    for topic in ["promoted", "copied", "later"] {
        assert_eq!((source.values(topic).as_str(), source.committed("billing", topic)), ("0=a 1=b", Some(2)));
    }
    assert!(!source.quorate("acl list").contains("promoted"));
}

/// Adds or removes the keys of [`HELD`] for the next start.
fn configure(cluster: &mut Cluster, id: u32, keys: &str) {
    cluster.node(id).configure(|text| text.replace(HELD, "") + keys);
}

fn assert_refused(cluster: &Cluster, reason: &str) {
    let refused = cluster.quorate(&["feature", "upgrade"], "");
    assert!(!refused.ok && refused.stderr.contains(reason), "{refused:?}");
}

fn metadata_version(cluster: &Cluster) -> u32 {
    let described = cluster.quorate(&["feature", "describe"], "");
    let level = described
        .stdout
        .lines()
        .find_map(|line| line.strip_prefix(FEATURE)?.split_whitespace().next()?.parse().ok());
    level.unwrap_or_else(|| panic!("{described:?}"))
}

fn last_release() -> PathBuf {
    PathBuf::from(std::env::var_os("LAST_RELEASE_BINARY").expect("run `make upgrade`"))
}

fn older_release() -> PathBuf {
    PathBuf::from(std::env::var_os("OLDER_RELEASE_BINARY").expect("run `make upgrade`"))
}

/// Both are the same release if this one raises the metadata version.
fn releases() -> Vec<PathBuf> {
    let mut releases = vec![last_release(), older_release()];
    releases.dedup();
    releases
}

/// Starts three nodes of an earlier release, with records and transactions.
fn old_cluster(old: &Path, backend: &Backend) -> Cluster {
    eprintln!("upgrading from {}", old.display());
    let mut cluster = Cluster::prepare_with(3, backend, "offsets.topic.num.partitions=3\n");
    for id in cluster.ids() {
        cluster.node(id).start_binary(old);
    }
    cluster.wait_ready();
    cluster.create_topic("history", PARTITIONS as u32, 3);
    cluster.create_topic("steps", 1, 3);
    cluster.create_topic("old", 1, 3);
    assert!(cluster.quorate(&["produce", "old"], "first").ok);
    fill_transactions(&cluster, "old");
    cluster
}

/// Upgrades all nodes with a held metadata version, rolls all back, upgrades them again, and finalizes.
fn roll_back(old: &Path, backend: &Backend, name: &str) {
    let (new, mut cluster) = (binary(), old_cluster(old, backend));
    let (old_version, latest) = (metadata_version(&cluster), MetadataVersion::LATEST.level());
    let acknowledged = check_history(&mut cluster, name, SECONDS, |cluster| {
        let started = Instant::now();
        for (round, (binary, keys)) in [(&*new, HELD), (old, ""), (&*new, HELD)].into_iter().enumerate() {
            for id in cluster.ids() {
                let can_stop = cluster.quorate(&["broker", "can-stop", "--each", "--timeout", "60"], "");
                assert!(can_stop.ok, "{can_stop:?}");
                configure(cluster, id, keys);
                if (round, id) == (1, 2) {
                    // The old release also replays the write-ahead log of the new one.
                    cluster.node(id).kill();
                    cluster.node(id).start_binary(binary);
                    cluster.node(id).wait_ready();
                }
                replace(cluster, id, binary);
                group_continues(cluster, &format!("{round}-{id}"));
            }
            if round == 0 {
                check_held(cluster);
            }
            assert_eq!(metadata_version(cluster), old_version);
        }
        assert!(cluster.quorate(&["feature", "upgrade"], "").ok);
        assert!(started.elapsed().as_secs() < SECONDS, "the load has ended before the upgrade");
        started.elapsed()
    });
    assert!(acknowledged > 1_000, "only {acknowledged} records were acknowledged");
    assert_eq!(metadata_version(&cluster), latest);
    assert_upgrade_is_advised(&cluster, false);
    let again = cluster.quorate(&["feature", "upgrade"], "");
    assert!(again.ok && again.stdout.starts_with("nothing to upgrade"), "{again:?}");
    assert_eq!(
        cluster.quorate(&["consume", "new", "--isolation", "read_committed"], "").stdout.lines().count(),
        3
    );
    transactions_work(&cluster);
}

/// Lets the new release write a topic, configs, a cordon and transactions, and checks the reports of the held version.
fn check_held(cluster: &Cluster) {
    cluster.create_topic("new", 1, 3);
    assert!(cluster.quorate(&["topic", "alter", "new", "--config", "retention.ms=-1"], "").ok);
    fill_transactions(cluster, "new");
    assert!(cluster.quorate(&["feature", "upgrade", "--dry-run"], "").ok);
    assert_upgrade_is_advised(cluster, true);
    assert!(cluster.quorate(&["broker", "cordon", "3"], "").ok);
}

fn assert_upgrade_is_advised(cluster: &Cluster, is_advised: bool) {
    let (address, described) = (cluster.bootstrap(), cluster.quorate(&["feature", "describe"], ""));
    let doctor = quorate(&["doctor", address.split(',').next().expect("a broker")], "");
    for report in [described, doctor] {
        assert_eq!(report.stdout.contains("quorate feature upgrade"), is_advised, "{report:?}");
    }
}

fn upgrade(old: &Path, backend: &Backend, name: &str) {
    let mut cluster = old_cluster(old, backend);
    let old_version = finalized(&cluster, FEATURE);

    // The first node returns to the old release once, as it can until the last node is upgraded.
    let steps = [(1, binary()), (1, old.to_owned()), (1, binary()), (2, binary()), (3, binary())];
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
        cluster.node(1).start_binary(old);
        assert_ne!(
            cluster.node(1).wait_exit(TIMEOUT),
            Some(0),
            "the old release runs on a later metadata version"
        );
        cluster.node(1).start();
        cluster.wait_ready();
    } else {
        // The metadata version has not risen, so the old release must read all that the new one has written.
        cluster.ids().into_iter().for_each(|id| replace(&mut cluster, id, old));
    }
    group_continues(&cluster, "after");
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
fn fill_transactions(cluster: &Cluster, topic: &str) {
    let mut fill = Command::new(installed("bin/quorate-go-client"));
    let filled = run(fill.args(["fill-transactions", &cluster.bootstrap(), topic, "2", "3"]), "", TIMEOUT);
    assert!(filled.ok, "{filled:?}\n{}", cluster.logs());
}

/// Continues a log with transactions of the old release.
fn transactions_work(cluster: &Cluster) {
    assert_eq!(finalized(cluster, "transaction.version"), 2);
    fill_transactions(cluster, "old");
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
