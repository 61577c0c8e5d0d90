//! `quorate transaction` and `quorate consume --isolation`, on a secured cluster.

use std::time::Duration;

use quorate_tests::{
    clients::transact,
    cluster::{Backend, Cluster, wait_within},
    security::{ADMIN, Login},
};
use serde_json::json;

use crate::json_output::assert_fields;

const CONFIGS: &str = "transaction.state.log.num.partitions=2\ntransaction.state.log.replication.factor=1\n\
                       transaction.state.log.min.isr=1\noffsets.topic.num.partitions=1\n\
                       offsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=0\n";
const READ_COMMITTED: &str = "consume orders --isolation read_committed";

fn start() -> Cluster {
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, CONFIGS);
    cluster.wait_ready();
    cluster.create_topic("orders", 2, 1);
    cluster
}

/// Runs a command as a user. Returns the words of its output, or its error.
fn run_as(cluster: &Cluster, user: &str, command: &str) -> Result<String, String> {
    let output = cluster.quorate_as(&Login::scram(user), &Vec::from_iter(command.split(' ')), "");
    if output.ok {
        Ok(Vec::from_iter(output.stdout.split_whitespace()).join(" "))
    } else {
        Err(output.stderr)
    }
}

fn run(cluster: &Cluster, command: &str) -> String {
    run_as(cluster, ADMIN, command).expect(command)
}

#[track_caller]
fn assert_fails(cluster: &Cluster, user: &str, command: &str, expected: &str) {
    let error = run_as(cluster, user, command).expect_err(command);
    assert!(error.contains(expected), "{command}: {error}");
}

/// Waits, because markers follow the end of a transaction.
#[track_caller]
fn assert_prints(cluster: &Cluster, command: &str, expected: &str) {
    let found =
        wait_within(Duration::from_secs(60), || run(cluster, command).contains(expected).then_some(()));
    assert!(found.is_some(), "{command}: {}", run(cluster, command));
}

#[test]
fn an_operator_finds_and_aborts_the_transaction_that_blocks_a_partition() {
    let cluster = start();
    assert_eq!(run(&cluster, "transaction list"), "TRANSACTIONAL ID STATE PRODUCER ID COORDINATOR");
    transact(&cluster, "$(id)\u{1b}", "orders", &["a", "commit", "b", "abort", "c", "commit", "d"]);
    transact(&cluster, "other", "orders", &["e", "commit"]);
    assert_eq!(run(&cluster, READ_COMMITTED), "a c");
    assert_eq!(run(&cluster, &format!("{READ_COMMITTED} --group committed")), "a c");
    assert_eq!(run(&cluster, "consume orders --group all"), "a b c d e");
    // An offset above the last stable offset is not out of range.
    assert_eq!(run(&cluster, &format!("{READ_COMMITTED} --group all")), "");
    assert_eq!(run(&cluster, &format!("{READ_COMMITTED} --partition 0 --offset 7")), "");

    assert_prints(&cluster, "transaction list", "other CompleteCommit");
    let open = run(&cluster, "transaction list --open");
    assert!(open.contains(r"$(id)\u{1b} Ongoing") && !open.contains("other"), "{open}");
    assert_prints(&cluster, "transaction describe $(id)\u{1b}", "TOPIC PARTITIONS orders 0");
    assert_prints(&cluster, "transaction describe --topic orders", r"0 Ongoing $(id)\u{1b}");
    let open = json!({ "transactions": [{ "transactional_id": "$(id)\u{1b}", "state": "Ongoing" }] });
    assert_fields(&cluster, "transaction list --open", open.clone());
    assert_fields(&cluster, "transaction describe --topic orders", open);
    assert_fields(
        &cluster,
        "transaction describe $(id)\u{1b}",
        json!({ "partitions": [{ "topic": "orders", "partition": 0 }] }),
    );
    for (command, error) in [
        ("abort --topic orders --partition 0", r"quorate transaction abort '$(id)\u{1b}'"),
        ("abort --topic orders --partition 2", "has no partition 2"),
        ("abort other", "has no ongoing transaction"),
        ("abort none", "unknown transactional id 'none'"),
        ("abort other --partition 0", "cannot be used with"),
    ] {
        assert_fails(&cluster, ADMIN, &format!("transaction {command}"), error);
    }
    assert_fails(&cluster, "alice", "transaction abort other", "--operation Write --transactional-id other");

    run(&cluster, "transaction abort $(id)\u{1b}");
    assert_prints(&cluster, READ_COMMITTED, "a c e");
    assert_eq!(run(&cluster, &format!("{READ_COMMITTED} --group committed")), "e");
    assert_prints(&cluster, "group describe committed", "lag 0");
}

#[test]
fn only_a_transaction_without_a_coordinator_is_aborted_in_its_partition() {
    let cluster = start();
    transact(&cluster, "lost", "orders", &["a"]);
    run(&cluster, "produce orders --partition 0 --value b");
    run(&cluster, "acl add alice --operation Read --topic *");
    assert_fails(&cluster, "alice", "transaction describe --topic orders", "--operation Describe --cluster");
    // This user may write markers, and sees every transactional id but this one.
    run(&cluster, "acl add alice --operation Alter --cluster");
    run(&cluster, "acl add alice --operation Describe --transactional-id *");
    run(&cluster, "acl add alice --deny --operation Describe --transactional-id lost");
    assert!(run_as(&cluster, "alice", "transaction describe --topic orders").unwrap().ends_with(" hidden"));
    assert_fails(&cluster, "alice", "transaction abort --topic orders", "no transaction is hanging");
    assert_eq!(run(&cluster, READ_COMMITTED), "");

    run(&cluster, "topic delete __transaction_state");
    assert_prints(&cluster, "transaction describe --topic orders", "hanging");
    // This creates the topic again, with coordinators that lack the id.
    assert_fails(&cluster, ADMIN, "transaction describe lost", "unknown transactional id");
    assert_prints(&cluster, "transaction abort --topic orders --partition 0", "at offset 0 of partition 0");
    assert_eq!(run(&cluster, READ_COMMITTED), "b");
}
