//! Measures transactions.

use quorate_tests::{
    cluster::{Backend, Cluster},
    kafka::Kafka,
};

use super::{
    coordinator_failover, create_topic, first_acknowledged, go_client, median, numbers, output, samples,
    single_node::{NAMES, SingleNode, on_both},
};

/// The version of the protocol, the partitions of a transaction, and the number of producers.
const WORKLOADS: [[&str; 3]; 9] = [
    ["2", "1", "1"],
    ["2", "10", "1"],
    ["2", "100", "1"],
    ["1", "1", "1"],
    ["1", "10", "1"],
    ["1", "100", "1"],
    ["2", "1", "16"],
    ["2", "10", "16"],
    ["2", "100", "16"],
];

const IDLE_IDS: u32 = 100_000;

pub(super) fn rates() {
    println!(
        "transactions per second, one record for each partition, three nodes, default durability: median"
    );
    let ours = {
        let mut cluster = Cluster::start(3, &Backend::Raftrs);
        cluster.wait_ready();
        rates_of(&cluster.bootstrap(), "1")
    };
    let kafka = rates_of(&Kafka::start(3, "").bootstrap(), "15");
    for (([version, partitions, producers], ours), kafka) in WORKLOADS.iter().zip(ours).zip(kafka) {
        println!(
            "  version {version} {partitions:>3} partitions {producers:>2} producers   quorate {ours:6.0}   kafka {kafka:6.0}   quorate/kafka {:.2}",
            ours / kafka
        );
    }
}

/// Runs each workload for `warm_up_seconds` before it measures any, because a JVM compiles during that time.
fn rates_of(bootstrap: &str, warm_up_seconds: &str) -> [f64; WORKLOADS.len()] {
    first_acknowledged(bootstrap);
    create_topic(bootstrap, "rate", 100);
    let rate = |workload: [&str; 3], seconds| {
        numbers(go_client(bootstrap, "transaction-rate", &["rate"]).args(workload).arg(seconds))[0]
    };
    for workload in WORKLOADS.into_iter().rev() {
        rate(workload, warm_up_seconds);
    }
    WORKLOADS.map(|workload| median(&samples(|| rate(workload, "1"))))
}

pub(super) fn failover() {
    println!("transactions over three partitions, of which the coordinator leads one");
    coordinator_failover::print(3, |bootstrap, topic| {
        go_client(bootstrap, "transaction-gap", &[topic, "3", "4"])
    });
}

pub(super) fn reads_and_memory() {
    println!(
        "one node: memory of {IDLE_IDS} idle transactional ids; reading 1 GB in 2,000 transactions, a tenth aborted"
    );
    let configs = "transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n";
    let results = on_both(configs, |node| (bytes_per_id(node), read_ratio(&node.bootstrap)));
    for (name, (bytes, ratio)) in NAMES.iter().zip(results) {
        println!("  {name:<8} {bytes:5.0} bytes an id   read_committed/read_uncommitted {ratio:.2}");
    }
}

fn bytes_per_id(node: &SingleNode) -> f64 {
    let after = |prefix, ids: u32| {
        output(&mut go_client(&node.bootstrap, "fill-ids", &[prefix, &ids.to_string(), "32"]));
        node.used_bytes()
    };
    // Loads every partition of `__transaction_state`.
    let before = after("first", 1000);
    (after("idle", IDLE_IDS) - before) / f64::from(IDLE_IDS)
}

/// The median ratio of the rates at which the two isolation levels pass through the same log.
fn read_ratio(bootstrap: &str) -> f64 {
    create_topic(bootstrap, "reads", 1);
    output(&mut go_client(bootstrap, "fill-transactions", &["reads", "2000", "500"]));
    let seconds = |isolation, records| {
        numbers(&mut go_client(bootstrap, "read-time", &["reads", isolation, records]))[0]
    };
    let ratio = || seconds("read_uncommitted", "1000000") / seconds("read_committed", "900000");
    // The first pair is not counted, as the JVM compiles during it.
    ratio();
    median(&samples(ratio))
}
