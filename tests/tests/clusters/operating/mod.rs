//! The commands of the runbooks: configs, deletions, tokens and profiles on one secured node, and replicas on three brokers.

mod configs;
mod deletions;
mod profiles;
mod replicas;

use std::{fs, os::unix::fs::PermissionsExt as _, time::Duration};

use quorate_tests::{
    cluster::{Backend, Cluster, Output, quorate, wait_for},
    security::Login,
};
use serde_json::json;

use crate::json_output::{assert_fields, documented};

const TIMEOUT: Duration = Duration::from_secs(60);
const SMALL_INTERNAL_TOPICS: &str = "offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n\
    share.coordinator.state.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Returns the standard output of a command that must succeed.
#[track_caller]
fn succeed(cluster: &Cluster, line: &str, input: &str) -> String {
    let output = cluster.quorate(&words(line), input);
    assert!(output.ok, "{line}: {output:?}");
    output.stdout
}

#[track_caller]
fn assert_error(output: &Output, part: &str) {
    assert!(!output.ok && output.stderr.contains(part), "expected '{part}': {output:?}");
}

#[test]
fn a_secured_node_is_operated_without_java() {
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, SMALL_INTERNAL_TOPICS);
    cluster.wait_ready();
    let cluster = &cluster;
    std::thread::scope(|threads| {
        threads.spawn(|| configs::check(cluster));
        threads.spawn(|| deletions::of_records(cluster));
        threads.spawn(|| deletions::of_offsets(cluster));
        threads.spawn(|| profiles::check(cluster));
        threads.spawn(|| tokens(cluster));
        threads.spawn(|| permissions(cluster));
    });
}

fn tokens(cluster: &Cluster) {
    let path = cluster.directory().join("job.properties");
    let create =
        format!("token create --owner carol --renewer dave --max-lifetime 2h --output {}", path.display());
    let created = assert_fields(cluster, &create, json!({ "owner": "User:carol" }));
    assert_fields(cluster, &create, json!({ "error": "cannot create" }));
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let id = created["token_id"].as_str().unwrap();
    let listed = assert_fields(
        cluster,
        "token list",
        json!({ "tokens": [{ "token_id": id, "renewers": ["User:dave"] }] }),
    );
    let file = fs::read_to_string(&path).unwrap();
    let hmac = file.split("password=\"").nth(1).and_then(|rest| rest.split('"').next()).unwrap();
    assert!(!format!("{created}{listed}{}", succeed(cluster, "token list", "")).contains(hmac));

    let as_job = || quorate(&["acl", "list", "--command-config", path.to_str().unwrap()], "");
    assert_error(&as_job(), "permission denied");
    let as_renewer = |verb| cluster.quorate_as(&Login::scram("dave"), &["token", verb, id, "--json"], "");
    assert_eq!(documented(&as_renewer("renew"), "token renew")["token_id"], id);
    assert_eq!(documented(&as_renewer("expire"), "token expire")["token_id"], id);
    wait_for("the token's end", TIMEOUT, || as_job().stderr.contains("password or token").then_some(()));
}

/// The ACLs that a denial suggests are enough for the command.
fn permissions(cluster: &Cluster) {
    succeed(cluster, "topic create guarded", "");
    succeed(cluster, "produce guarded", "a\n");
    succeed(cluster, "group reset-offsets guard --topic guarded --to-latest --execute", "");
    for line in ["topic describe --offline", "topic elect-leaders --unclean"] {
        let output = cluster.quorate_as(&Login::scram("alice"), &words(line), "");
        assert!(output.ok && output.stderr.contains("may not describe"), "{line}: {output:?}");
    }
    for (user, line) in [
        ("alice", "topic delete-records guarded --all --yes"),
        ("alice", "group delete-offsets guard --topic guarded --yes"),
        ("alice", "config list --group guard"),
        ("alice", "config set --topic guarded segment.ms=86400000"),
        ("alice", "broker disks"),
        ("bob", "topic alter guarded --replication-factor 1"),
        ("bob", "config get num.partitions"),
    ] {
        let run = || cluster.quorate_as(&Login::scram(user), &words(line), "");
        let denied = run();
        assert_error(&denied, "permission denied");
        let (_, remedy) = denied.stderr.trim_end().split_once("can allow it: quorate ").unwrap();
        for command in remedy.split(" && quorate ") {
            succeed(cluster, &command.replace('\'', ""), "");
        }
        let allowed = run();
        assert!(allowed.ok, "{line} after {remedy}: {allowed:?}");
    }
}
