//! Scenarios of replication: scripts with a comment for each step, and after `>` its effects.
//!
//! Those in `partition` follow one partition through changes of ISR, ELR and leader. Those in `states` follow one local
//! replica through its [states](super::replica_state).

mod cluster;
mod node;
mod states;

use std::fmt::Display;

use crate::metadata::{
    Command, CommandOutput,
    testing::{TestMetadata, reassignment, script},
};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/broker/replication/tests");
const TOPIC: &str = "orders";

#[test]
fn partitions_behave_as_in_the_scenarios() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let _clock = runtime.enter();
    script::check(&format!("{DIRECTORY}/partition"), cluster::Cluster::new, |cluster, words| {
        runtime.block_on(tokio::task::unconstrained(cluster.step(words)))
    });
}

#[test]
fn local_replicas_behave_as_in_the_scenarios() {
    script::check(&format!("{DIRECTORY}/states"), states::LocalReplica::new, states::LocalReplica::step);
}

/// Brokers 1 to 4. Unless a script sets configs, its topic is `synced` and has `min.insync.replicas=2`.
fn metadata() -> TestMetadata {
    TestMetadata { reports_logs: false, ..TestMetadata::with_brokers(4, &[("min.insync.replicas", "2")]) }
}

/// Without a target, cancels the reassignment.
fn reassign(metadata: &mut TestMetadata, target: Option<&[i32]>) {
    let output = metadata.accept(Command::ReassignPartitions(reassignment(TOPIC, target)));
    assert_eq!(output, CommandOutput::Reassigned(vec![Ok(())]));
}

/// Returns the words that are numbers.
fn numbers(words: &[&str]) -> Vec<i32> {
    words.iter().filter_map(|word| word.parse().ok()).collect()
}

fn list(items: &[impl Display]) -> String {
    format!("[{}]", items.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))
}
