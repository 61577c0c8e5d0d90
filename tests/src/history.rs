//! Checks that every record that was acknowledged under load is in the log once, in order and at its offset.

use std::time::Duration;

use quorate_checker::{ConsumedRecord, ProduceResult, anomalies, longest_gap};

use crate::{
    clients::Client,
    cluster::{Cluster, run},
};

/// The partitions of the topic `history`.
pub const PARTITIONS: usize = 4;

/// Produces to the topic `history` while `faults` runs, and checks its records. Returns the number of acknowledged ones.
pub fn check_history<T: std::fmt::Debug>(
    cluster: &mut Cluster,
    name: &str,
    seconds: u64,
    faults: impl FnOnce(&mut Cluster) -> T,
) -> usize {
    let bootstrap = cluster.bootstrap();
    let mut command = cluster.client(Client::Go);
    let partitions = PARTITIONS.to_string();
    let (workload, done) = std::thread::scope(|threads| {
        let workload = threads.spawn(|| {
            command.args(["workload", &bootstrap, "history", &partitions, &seconds.to_string()]);
            run(&mut command, "", Duration::from_secs(seconds + 90))
        });
        let done = faults(cluster);
        (workload.join().unwrap(), done)
    });
    assert!(workload.ok, "{}\n{}", workload.stderr, cluster.logs());
    cluster.wait_ready();
    let outcomes: Vec<ProduceResult> =
        workload.stdout.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let mut ends = [0; PARTITIONS];
    for outcome in &outcomes {
        let end = &mut ends[usize::try_from(outcome.partition).unwrap()];
        *end = (*end).max(outcome.offset + 1);
    }
    let ends: Vec<String> = ends.iter().map(i64::to_string).collect();
    let mut command = cluster.client(Client::Go);
    command.args(["dump", &bootstrap, "history", &partitions, &ends.join(",")]);
    let dump = run(&mut command, "", Duration::from_secs(120));
    assert!(dump.ok, "{}\n{}", dump.stderr, cluster.logs());
    let reads: Vec<ConsumedRecord> =
        dump.stdout.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let acknowledged = outcomes.iter().filter(|outcome| outcome.error.is_none()).count();
    println!(
        "{name}: {done:?}; {} sent, {acknowledged} acknowledged, {} read; longest time without an \
         acknowledgement {} ms",
        outcomes.len(),
        reads.len(),
        longest_gap(&outcomes) / 1_000_000
    );
    let found = anomalies(&outcomes, &reads);
    assert!(
        found.is_empty(),
        "{name}: {} anomalies: {:?}",
        found.len(),
        found.iter().take(10).collect::<Vec<_>>()
    );
    acknowledged
}
