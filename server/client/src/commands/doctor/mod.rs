//! `quorate doctor`: uses a cluster as a client does, and prints the first problem with its remedy. Causes are checked
//! before their effects. All requests are Kafka's, so the cluster may be Apache Kafka.

mod brokers;
mod health;
mod probe;
mod report;

use quorate_consensus::runtime::Runtime;

use self::{
    brokers::Broker,
    probe::Probe,
    report::{Passed, report},
};
use super::args::{ClusterArgs, DoctorArgs};
use crate::terminal::signals::Signals;

/// Runs the command.
///
/// # Errors
/// Names the check that has failed.
pub(super) async fn run(args: &DoctorArgs, runtime: Runtime) -> Result<(), String> {
    let bootstrap_server = args.broker.to_string();
    let client = report("connection", brokers::connect(&runtime, &bootstrap_server).await)?;
    report("protocol", brokers::api_versions(&client).await)?;
    let metadata = report("metadata", brokers::metadata(&runtime, &client).await)?;
    let brokers = report("addresses", brokers::addresses(&runtime, &metadata).await)?;

    // The first broker may stop meanwhile.
    let endpoints = brokers.iter().map(|broker| broker.client.endpoint());
    let bootstrap_server =
        [bootstrap_server.as_str()].into_iter().chain(endpoints).collect::<Vec<_>>().join(",");
    let mut cluster = ClusterArgs { bootstrap_server, timeout: args.timeout }.client(runtime);
    report("controller", health::controller(&mut cluster, &brokers).await)?;
    report("disks", health::disks(&brokers).await)?;
    report("partitions", health::partitions(&mut cluster).await)?;
    report("brokers", health::brokers(&mut cluster).await)?;

    let mut probe = Probe::new(cluster);
    if probe.is_deletion_disabled().await.or_else(|problem| report("topic", Err(problem)))? {
        let reason =
            "skipped with fetch, group and clocks: a test topic would remain (delete.topic.enable=false)";
        return report("produce", Ok(Passed::warning(reason)));
    }
    let mut signals = Signals::new().map_err(|error| error.to_string())?;
    let outcome = tokio::select! { biased;
        _ = signals.next() => Err("interrupted".to_owned()),
        outcome = exercise(&mut probe, &brokers) => outcome,
    };
    outcome.and(report("cleanup", probe.delete().await))
}

async fn exercise(probe: &mut Probe, brokers: &[Broker]) -> Result<(), String> {
    let topic = report("topic", probe.create(brokers).await)?;
    let skews = report("produce", probe.produce(&topic).await)?;
    report("fetch", probe.fetch(&topic).await)?;
    report("group", probe.join_and_commit(&topic).await)?;
    report("clocks", health::clocks(&skews))
}
