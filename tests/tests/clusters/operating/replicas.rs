//! Replication factors, single moves, disks and elections, on the brokers 2, 3 and 4 of the controller 1.

use quorate_tests::cluster::{Backend, Cluster, quorate, wait_for};
use serde_json::{Value, json};

use super::{SMALL_INTERNAL_TOPICS, TIMEOUT, succeed, words};
use crate::json_output::assert_fields;

#[test]
fn replicas_are_added_moved_and_elected_without_java() {
    let extra = format!("{SMALL_INTERNAL_TOPICS}min.insync.replicas=1\nauto.leader.rebalance.enable=false\n");
    let mut cluster = Cluster::prepare_apart(1, 3, &Backend::Raftrs, &extra);
    let [first, second] =
        [cluster.node(2).data(), cluster.directory().join("disk2")].map(|path| path.display().to_string());
    cluster.node(2).set("log.dirs", &format!("{first},{second}"));
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    let controller = format!("--bootstrap-controller 127.0.0.1:{}", cluster.node(1).port() + 1);
    std::thread::scope(|threads| {
        threads.spawn(|| factors(&cluster));
        threads.spawn(|| internal_topic(&cluster));
        threads.spawn(|| disks(&cluster, [&first, &second]));
        threads.spawn(|| through_controller(&controller));
    });
    elections(&mut cluster);
}

fn partitions(cluster: &Cluster, topic: &str) -> Vec<Value> {
    let described = assert_fields(cluster, &format!("topic describe {topic}"), json!({}));
    described["topics"][0]["partitions"].as_array().unwrap().clone()
}

fn factors(cluster: &Cluster) {
    cluster.create_topic("t", 3, 1);
    let records = format!("{}\n", "x".repeat(1000)).repeat(600);
    succeed(cluster, "produce t --partition 0", &records);
    let alter = |flags: &str, expected| {
        assert_fields(cluster, &format!("topic alter t --replication-factor {flags}"), expected)
    };
    let leaders =
        || Vec::from_iter(partitions(cluster, "t").iter().map(|partition| partition["leader"].clone()));
    let before = leaders();
    alter("4", json!({ "error": "at most 3 replicas" }));
    alter("3 --dry-run", json!({ "moves": [{}, {}, {}], "complete": false }));
    assert!(!cluster.quorate(&words("topic alter t --config retention.ms=1 --dry-run"), "").ok);

    alter("3 --throttle 1 --no-wait", json!({ "complete": false }));
    alter("3 --throttle 100000000", json!({ "complete": true }));
    assert_fields(cluster, "config list --topic t", json!({ "configs": [{ "key": "min.insync.replicas" }] }));
    assert!(!succeed(cluster, "config list --broker 2", "").contains("throttled"));
    assert!(partitions(cluster, "t").iter().all(|partition| partition["isr"].as_array().unwrap().len() == 3));

    succeed(cluster, "topic alter t --config min.insync.replicas=2", "");
    alter("1", json!({ "error": "min.insync.replicas=2" }));
    let lowered = alter("2", json!({ "complete": true }));
    assert!(lowered["warnings"][0].as_str().unwrap().contains("acks=all"), "{lowered}");
    alter("2", json!({ "moves": [], "complete": true }));
    let after = partitions(cluster, "t");
    for broker in [2, 3, 4] {
        let own = after
            .iter()
            .filter(|partition| partition["replicas"].as_array().unwrap().contains(&json!(broker)));
        assert_eq!(own.count(), 2, "{after:?}");
    }
    assert_eq!((leaders(), succeed(cluster, "consume t", "")), (before, records));
}

fn internal_topic(cluster: &Cluster) {
    cluster.create_topic("read", 1, 1);
    succeed(cluster, "group reset-offsets g --topic read --to-earliest --execute", "");
    let alter = "topic alter __consumer_offsets --replication-factor 3";
    assert_fields(cluster, alter, json!({ "moves": [{}], "complete": true }));
    assert_fields(
        cluster,
        "group describe g",
        json!({ "groups": [{ "partitions": [{ "committed_offset": 0 }] }] }),
    );
    assert_fields(
        cluster,
        "topic delete-records __consumer_offsets --all --yes",
        json!({ "error": "internal" }),
    );
}

fn disks(cluster: &Cluster, directories: [&str; 2]) {
    cluster.create_topic("d", 1, 1);
    succeed(cluster, "produce d", "kept\n");
    let reassign = |replicas: &str, expected| {
        assert_fields(cluster, &format!("topic reassign d --partition 0 --replicas {replicas}"), expected)
    };
    reassign("2,2", json!({ "error": "named twice" }));
    reassign("9", json!({ "error": "not registered" }));
    reassign("2", json!({ "complete": true }));
    let move_to = |path: &str, expected| {
        assert_fields(
            cluster,
            &format!("broker move-replica 2 --topic d --partition 0 --to {path}"),
            expected,
        )
    };
    move_to("/absent", json!({ "error": "no log directory /absent" }));
    for path in directories {
        move_to(&format!("{path}/"), json!({ "log_dir": path, "complete": true }));
        let listed = assert_fields(
            cluster,
            "broker disks 2 --topic d",
            json!({ "replicas": [{ "log_dir": path, "future": false }] }),
        );
        assert!(listed["replicas"][0]["size_bytes"].as_i64() > Some(0), "{listed}");
    }
    assert_eq!(succeed(cluster, "consume d", ""), "kept\n");
    assert_fields(cluster, "broker disks 2 9", json!({ "log_dirs": [{}, {}], "error": "broker 9" }));
}

fn through_controller(flag: &str) {
    for (line, expected) in [
        ("config set max.connections=5000", "set 1 config"),
        ("config set --broker 2 max.connections=6000", "set 1 config"),
        ("config get max.connections", "5000"),
        ("config set --logger 1 quorate_core.partition=WARN", "set 1 config"),
        ("config get process.roles --broker 1", "controller"),
    ] {
        let output = quorate(&words(&format!("{line} {flag}")), "");
        assert!(output.ok && output.stdout.contains(expected), "{line}: {output:?}");
    }
}

/// Broker 2 has stopped, so a move to it continues.
fn shared_throttle(cluster: &Cluster) {
    cluster.create_topic("m", 2, 1);
    let reassign =
        |flags: &str| succeed(cluster, &format!("topic reassign m --throttle 100000000 {flags}"), "");
    let waiting = reassign("--partition 0 --replicas 4,2 --no-wait");
    assert!(waiting.contains("will wait for a broker that is not running"), "{waiting}");
    reassign("--partition 1 --replicas 4,3");
    let throttled = succeed(cluster, "config get --topic m follower.replication.throttled.replicas", "");
    assert!(throttled.contains("0:2"), "{throttled}");
}

fn elections(cluster: &mut Cluster) {
    let wait_until = |cluster: &Cluster, filter: &str, row: &str| {
        wait_for(row, TIMEOUT, || {
            let listed = succeed(cluster, &format!("topic describe d {filter}"), "");
            listed.lines().any(|line| line.split_whitespace().eq(row.split(' '))).then_some(())
        });
    };
    succeed(cluster, "topic reassign d --partition 0 --replicas 3,2", "");
    assert_fields(cluster, "topic elect-leaders d --dry-run", json!({ "partitions": [{ "leader": 2 }] }));
    assert_fields(
        cluster,
        "topic elect-leaders d",
        json!({ "partitions": [{ "leader": 3, "error": null }] }),
    );
    assert_fields(
        cluster,
        "topic describe d --under-replicated --under-min-isr --offline",
        json!({ "partitions": [] }),
    );

    let healthy = cluster.quorate(&words("topic describe --offline"), "");
    assert_eq!((&*healthy.stdout, &*healthy.stderr), ("", "quorate: no partition matches\n"));

    cluster.node(2).kill();
    wait_until(cluster, "--under-replicated", "d 0 3 3,2 3 2");
    assert_fields(cluster, "topic describe d --under-min-isr", json!({ "partitions": [] }));
    assert_fields(
        cluster,
        "topic alter d --replication-factor 1 --dry-run",
        json!({ "moves": [{ "target_replicas": [3] }] }),
    );
    shared_throttle(cluster);
    assert_fields(cluster, "config delete --broker 2 max.connections", json!({ "absent_keys": null }));
    assert_fields(
        cluster,
        "config list --broker 2 --timeout 0",
        json!({ "error": "broker 2 is not running" }),
    );
    succeed(cluster, "produce d", "lost\n");
    cluster.node(3).kill();
    wait_until(cluster, "--offline", "d 0 none 3,2 3,2");
    assert_fields(cluster, "topic elect-leaders d --unclean --yes", json!({ "error": "has failed in 1" }));
    cluster.node(2).start();
    cluster.node(2).wait_ready();
    assert_fields(cluster, "topic elect-leaders d --unclean", json!({ "error": "not confirmed" }));
    assert_fields(cluster, "topic describe d --under-min-isr", json!({ "partitions": [{ "leader": null }] }));
    assert_fields(
        cluster,
        "topic elect-leaders d --unclean --yes",
        json!({ "partitions": [{ "error": null }] }),
    );
    assert_eq!(succeed(cluster, "consume d", ""), "kept\n");
}
