//! `quorate topic delete-records` and `quorate group delete-offsets`.

use std::process::{Command, Stdio};

use quorate_tests::{
    cluster::{Cluster, binary, wait_for},
    command::Background,
    security::{ADMIN, Login},
};
use serde_json::json;

use super::{TIMEOUT, assert_error, succeed, words};
use crate::json_output::assert_fields;

pub(super) fn of_records(cluster: &Cluster) {
    succeed(cluster, "topic create old --partitions 2 --config retention.ms=-1", "");
    let line = |(partition, timestamp)| {
        json!({ "partition": partition, "timestamp": timestamp, "value": "v" }).to_string() + "\n"
    };
    let records = [(0, 1000), (0, 2000), (0, 3000), (0, 4000), (1, 1000), (1, 1500)];
    succeed(cluster, "produce old --input jsonl", &String::from_iter(records.map(line)));
    let remaining = || succeed(cluster, "consume old", "").lines().count();
    let delete = |flags: &str, expected| {
        assert_fields(cluster, &format!("topic delete-records old {flags}"), expected)
    };

    delete("--all --dry-run", json!({ "dry_run": true, "record_count": 6 }));
    delete("--all", json!({ "error": "not confirmed" }));
    delete("--before-offset 3 --yes", json!({ "error": "partition 1 of topic 'old' ends at offset 2" }));
    delete("--all --partition 0,2 --yes", json!({ "error": "no partition 2" }));
    assert_eq!(remaining(), 6);
    let confirmed = succeed(cluster, "topic delete-records old --partition 0 --before-offset 1", "yes\r\n");
    assert!(
        confirmed.ends_with("partition 0 starts at offset 1\ndeleted 1 record of topic 'old'\n"),
        "{confirmed}"
    );
    let partitions = json!([
        { "partition": 0, "start_offset": 1, "new_start_offset": 2, "end_offset": 4, "error": null },
        { "partition": 1, "start_offset": 0, "new_start_offset": 2, "record_count": 2 },
    ]);
    delete("--before-time 1970-01-01T00:00:03 --yes", json!({ "partitions": partitions, "record_count": 3 }));
    assert_eq!(remaining(), 2);
    delete("--before-offset 1", json!({ "record_count": 0 }));

    succeed(cluster, "topic alter old --config cleanup.policy=compact", "");
    delete("--all --dry-run", json!({ "error": "cleanup.policy=compact" }));
}

pub(super) fn of_offsets(cluster: &Cluster) {
    for topic in ["read --partitions 1", "left --partitions 2"] {
        succeed(cluster, &format!("topic create {topic}"), "");
    }
    succeed(cluster, "produce read", "a\n");
    succeed(cluster, "group reset-offsets g --topic read --topic left --to-latest --execute", "");
    let delete =
        |line: &str, expected| assert_fields(cluster, &format!("group delete-offsets {line}"), expected);
    delete("absent --all-topics --yes", json!({ "error": "unknown group" }));
    delete("g --topic left --topic typo --yes", json!({ "error": "no offset in topic 'typo'" }));
    assert_error(&cluster.quorate(&words("group delete-offsets g --all-topics"), "no\n"), "not confirmed");
    delete(
        "g --topic left:1 --yes",
        json!({ "partitions": [{ "topic": "left", "partition": 1, "error": null }] }),
    );

    let mut member = Command::new(binary());
    member.args(words("consume read --group g --follow -b")).arg(cluster.bootstrap()).stdout(Stdio::null());
    member.arg("--command-config").arg(cluster.credentials().client_files(&Login::scram(ADMIN)).java);
    let _member = Background(member.spawn().unwrap());
    wait_for("a member", TIMEOUT, || {
        succeed(cluster, "group describe g", "").contains("Stable").then_some(())
    });
    let partitions = json!([{ "topic": "left", "partition": 0, "error": null }, { "topic": "read" }]);
    delete("g --all-topics --yes", json!({ "partitions": partitions, "error": "subscribe to topic 'read'" }));
    delete("g --all-topics --dry-run", json!({ "partitions": [{ "topic": "read", "committed_offset": 1 }] }));

    succeed(cluster, "group reset-offsets q --share --topic read --topic left --to-latest --execute", "");
    delete("q --topic left:0 --yes", json!({ "error": "whole topics" }));
    delete("q --topic left --yes", json!({ "partitions": [{ "error": null }, { "error": null }] }));
    delete("q --all-topics --dry-run", json!({ "partitions": [{ "topic": "read", "committed_offset": 1 }] }));
}
