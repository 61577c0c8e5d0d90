//! librdkafka with `read_committed` on a compacted topic, and after an unclean election has lost a marker.

use std::time::Duration;

use quorate_tests::{
    clients::{Client, transact},
    cluster::{Backend, Cluster, wait_for, wait_within},
    command::run,
};

const TIMEOUT: Duration = Duration::from_secs(90);
const CONFIGS: &str = "transaction.state.log.num.partitions=2\ntransaction.state.log.min.isr=1\n";

fn create(cluster: &Cluster, replicas: &str, configs: &[&str]) {
    let mut arguments = vec!["topic", "create", "t", "--partitions", "1", "--replication-factor", replicas];
    arguments.extend(configs.iter().flat_map(|config| ["--config", config]));
    let created = cluster.quorate(&arguments, "");
    assert!(created.ok, "{created:?}");
}

#[track_caller]
fn assert_reads(cluster: &Cluster, isolation: &str, expected: &str) {
    let (isolation, mut read) = (format!("isolation.level={isolation}"), String::new());
    wait_within(TIMEOUT, || {
        let mut kcat = cluster.client(Client::Kcat);
        kcat.args(["-b", &cluster.bootstrap(), "-C", "-e", "-t", "t", "-f", "%s ", "-X", &isolation]);
        read = run(kcat.args(["-X", "fetch.wait.max.ms=10"]), "", TIMEOUT).stdout;
        (read.trim() == expected).then_some(())
    });
    assert_eq!(read.trim(), expected, "{}", cluster.logs());
}

#[test]
fn only_committed_records_replace_values_in_a_compacted_topic() {
    let configs =
        format!("{CONFIGS}transaction.state.log.replication.factor=1\nlog.cleaner.backoff.ms=100\n");
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, &configs);
    cluster.wait_ready();
    create(&cluster, "1", &["cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0"]);
    transact(&cluster, "first", "t", &["a=1", "b=2", "commit", "a=3", "commit", "b=4", "abort"]);
    transact(&cluster, "open", "t", &["a=5"]);
    transact(&cluster, "first", "t", &["c=6", "abort", "d=7", "commit"]);
    assert_reads(&cluster, "read_uncommitted", "2 3 5 6 7");
    cluster.node(1).kill();
    cluster.node(1).set("log.cleaner.enable", "false");
    cluster.node(1).start();
    cluster.wait_ready();
    assert_reads(&cluster, "read_committed", "2 3");
    // The next producer with this id aborts the transaction.
    transact(&cluster, "open", "t", &[]);
    assert_reads(&cluster, "read_committed", "2 3 7");
}

#[test]
fn a_leader_aborts_the_transaction_whose_marker_an_unclean_election_has_lost() {
    let configs = format!("{CONFIGS}transaction.state.log.replication.factor=2\n");
    let mut cluster = Cluster::prepare_apart(1, 2, &Backend::Raftrs, &configs).secured();
    (1..=3).for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    create(&cluster, "2", &["min.insync.replicas=1", "unclean.leader.election.enable=true"]);
    transact(&cluster, "lost", "t", &["aborted"]);
    transact(&cluster, "other", "t", &["committed", "commit"]);
    // The next producer with this id waits for the markers.
    transact(&cluster, "other", "t", &[]);
    cluster.node(2).terminate();
    transact(&cluster, "lost", "t", &[]);
    assert_reads(&cluster, "read_committed", "committed");
    cluster.node(3).kill();
    cluster.node(2).set("transaction.max.timeout.ms", "1000");
    cluster.node(2).set("replica.lag.time.max.ms", "1000");
    cluster.node(2).start();
    wait_for("the unclean election", TIMEOUT, || (cluster.leaders("t") == [2]).then_some(()));
    // Only the other broker can coordinate.
    assert_reads(&cluster, "read_committed", "");
    cluster.node(3).start();
    assert_reads(&cluster, "read_committed", "committed");
}
