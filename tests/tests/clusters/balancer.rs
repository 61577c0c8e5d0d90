//! The automatic repair and balance, under a checked load.

use std::{fs, time::Duration};

use quorate_tests::{
    cluster::{Backend, Cluster, http_get, quorate, wait_for},
    etcd::EtcdServer,
};
use serde_json::Value;

use crate::histories::{PARTITIONS, check_history};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const TIMES: &str = "quorate.balancer.interval.ms=500\nquorate.balancer.broker.timeout.ms=3000\nquorate.balancer.probation.ms=2000\n";

pub(super) fn command(cluster: &Cluster, args: &str) -> String {
    let out = cluster.quorate(&Vec::from_iter(args.split(' ')), "");
    assert!(out.ok, "{args}: {}{}", out.stdout, out.stderr);
    out.stdout
}

pub(super) fn await_status(cluster: &Cluster, part: &str) {
    wait_for(part, TIMEOUT, || command(cluster, "rebalance --status").contains(part).then_some(()));
}

/// Counts the replicas of a broker, with those that are moving.
pub(super) fn replicas(cluster: &Cluster, node: u32) -> usize {
    let topic: Value = serde_json::from_str(&command(cluster, "topic describe history --json")).unwrap();
    let partitions = topic.pointer("/topics/0/partitions").and_then(Value::as_array).unwrap();
    let replicas = partitions.iter().flat_map(|one| one.get("replicas").and_then(Value::as_array).unwrap());
    replicas.filter(|replica| **replica == node).count()
}

/// Node 1 is the controller, and the nodes 2 to 5 are brokers.
fn replace_and_refill_a_broker(backend: &Backend) {
    let mut cluster = Cluster::prepare_apart(1, 4, backend, TIMES);
    let audit = cluster.directory().join("audit.log");
    cluster.node(1).set("quorate.audit.log.file", &audit.display().to_string());
    cluster.ids().into_iter().for_each(|node| cluster.node(node).start());
    cluster.wait_ready();
    cluster.create_topic("history", u32::try_from(PARTITIONS).unwrap(), 3);
    let acknowledged = check_history(&mut cluster, "balancer", 20, |cluster| {
        let before = replicas(cluster, 5);
        command(cluster, "rebalance --hold 1h");
        cluster.node(5).kill();
        std::thread::sleep(Duration::from_secs(7));
        assert_eq!(replicas(cluster, 5), before);
        await_status(cluster, "on hold");
        command(cluster, "rebalance --resume");
        wait_for("the replacement", TIMEOUT, || (replicas(cluster, 5) == 0).then_some(()));

        cluster.node(4).kill();
        await_status(cluster, "blocked: ");
        let (_, page) = http_get(cluster.node(1).http_port(), "/metrics").unwrap();
        assert!(page.contains("quorate_balancer_blockers{cause=\"no-broker\"} 1"), "{page}");
        assert!(
            quorate(&["doctor", &cluster.node(2).address()], "").stdout.contains("of the lost broker 4 stay")
        );

        cluster.node(4).start();
        cluster.node(5).start();
        command(cluster, "config set quorate.balancer.mode=balance");
        wait_for("the balance", TIMEOUT, || (replicas(cluster, 5) + 1 >= before).then_some(()));
    });
    assert!(acknowledged > 0);
    let events = fs::read_to_string(audit).unwrap();
    assert!(
        events.lines().any(|line| line.contains("quorate-balancer") && line.contains("lost-broker")),
        "{events}"
    );
}

#[test]
fn a_lost_broker_is_replaced_after_a_hold_and_refilled_on_raftrs() {
    replace_and_refill_a_broker(&Backend::Raftrs);
}

#[test]
fn a_lost_broker_is_replaced_after_a_hold_and_refilled_on_etcd() {
    let etcd = EtcdServer::start();
    replace_and_refill_a_broker(&Backend::etcd(&etcd.address()));
}

#[test]
fn a_coordinator_reports_the_whole_lag_while_it_copies_a_partition() {
    let mut cluster = Cluster::start(3, &Backend::Raftrs);
    cluster.wait_ready();
    command(&cluster, "topic create history --partitions 2 --replication-factor 1");
    command(&cluster, "group reset-offsets g --topic history --to-earliest --execute");
    let records = ("x".repeat(10_000) + "\n").repeat(2000);
    for partition in ["0", "1"] {
        assert!(cluster.quorate(&["produce", "history", "--partition", partition], &records).ok);
        let throttled = "--replicas 1,2,3 --throttle 1024 --no-wait";
        command(&cluster, &format!("topic reassign history --partition {partition} {throttled}"));
    }
    let has_copy = |cluster: &mut Cluster, node| {
        ["history-0", "history-1"].iter().all(|name| cluster.node(node).data().join(name).exists())
    };
    wait_for("a copy", TIMEOUT, || (1..=3).any(|node| has_copy(&mut cluster, node)).then_some(()));
    wait_for("the lag", TIMEOUT, || {
        let mut pages = (1..=3).filter_map(|node| http_get(cluster.node(node).http_port(), "/metrics").ok());
        pages.find(|(_, page)| page.contains("lag_sum{consumergroup=\"g\",topic=\"history\"} 4000"))
    });
}
