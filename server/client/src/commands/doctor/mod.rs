//! `quorate doctor`: uses a cluster as a client does, and prints the first problem with its remedy. Causes are checked
//! before their effects. Only the check of tiered storage needs an API of Quorate, so the cluster may be Apache Kafka.

mod brokers;
mod health;
mod probe;
mod report;
mod security;
mod tiers;

use serde_json::json;

use self::{
    brokers::Broker,
    probe::Probe,
    report::{Passed, report},
};
use crate::{
    Error,
    cluster::ClusterClient,
    terminal::{Printer, signals::Signals},
};

/// Runs the command.
///
/// # Errors
/// Names the check that has failed.
pub(super) async fn run(cluster: ClusterClient, out: &mut Printer) -> Result<(), Error> {
    // Each check fills in its own fields.
    out.set(json!({
        "checks": [], "cluster_id": null, "endpoints": [], "certificate_expiry_ms": null, "controller": null, "tiers": null,
        "log_dirs": [], "partition_count": null, "under_replicated_partitions": [], "clock_skews": [],
    }));
    let outcome = Box::pin(check_all(cluster, out)).await;
    out.set(json!({ "healthy": outcome.is_ok() }));
    outcome
}

async fn check_all(mut cluster: ClusterClient, out: &mut Printer) -> Result<(), Error> {
    let address = cluster.bootstrap_servers.first().ok_or("bootstrap.servers has no address")?;
    let client = report("connection", brokers::connect(&cluster, address).await, out)?;
    if let Some(login) = security::login(&cluster) {
        report("login", Ok(login), out)?;
    }
    report("protocol", brokers::api_versions(&cluster, &client).await, out)?;
    let metadata = report("metadata", brokers::metadata(&cluster, &client).await, out)?;
    out.set(json!({ "cluster_id": metadata.cluster_id.as_deref() }));
    let permissions = security::permissions(&cluster, &client).await;
    let brokers =
        report("addresses", brokers::addresses(&cluster, &metadata, permissions.is_ok(), out).await, out)?;
    if let Some(certificates) = security::certificates(&cluster, &brokers, out) {
        report("tls", Ok(certificates), out)?;
    }
    if cluster.pool.config.is_secured() || permissions.is_err() {
        report("permissions", permissions, out)?;
    }

    // The first broker may stop meanwhile.
    cluster.bootstrap_servers.extend(brokers.iter().map(|broker| broker.client.endpoint().to_owned()));
    report("controller", health::controller(&mut cluster, &brokers, out).await, out)?;
    // A bucket that fails fills the disks, and keeps partitions from recovering.
    if let Some(tiers) = tiers::check(&mut cluster, out).await {
        report("tiering", tiers, out)?;
    }
    if let Some(balancer) = health::balancer(&mut cluster).await {
        report("balancer", balancer, out)?;
    }
    report("disks", health::disks(&brokers, out).await, out)?;
    report("partitions", health::partitions(&mut cluster, out).await, out)?;
    report("brokers", health::brokers(&mut cluster).await, out)?;
    if let Some(pause) = health::paused_cleanup(&brokers) {
        report("retention", Ok(pause), out)?;
    }

    let mut probe = Probe::new(cluster);
    if probe.is_deletion_disabled().await.or_else(|error| report("topic", Err(error.into()), out))? {
        let reason =
            "skipped with fetch, group and clocks: a test topic would remain (delete.topic.enable=false)";
        return report("produce", Ok(Passed::warning(reason)), out);
    }
    let mut signals = Signals::new().map_err(|error| error.to_string())?;
    let outcome = tokio::select! { biased;
        _ = signals.next() => Err("interrupted".into()),
        outcome = exercise(&mut probe, &brokers, out) => outcome,
    };
    outcome.and(report("cleanup", probe.delete().await, out))
}

async fn exercise(probe: &mut Probe, brokers: &[Broker], out: &mut Printer) -> Result<(), Error> {
    let topic = report("topic", probe.create(brokers).await, out)?;
    let skews = report("produce", probe.produce(&topic).await, out)?;
    report("fetch", probe.fetch(&topic).await, out)?;
    report("group", probe.join_and_commit(&topic).await, out)?;
    report("clocks", health::clocks(&skews, out), out)
}
