//! All disks are lost, and an operator restores the cluster with `quorate consensus restore --from-bucket`.

use std::time::Duration;

use quorate_consensus::runtime::simulated::Crash;
use quorate_core::metadata::generation::Generation;

use crate::{
    Violation,
    cluster::SimulatedCluster,
    commands::{Command, Outcome, Terminal},
    expected::partitions,
    faults::{advance, converge, start_node},
    invariants::ensure,
};

/// Time in which a change of the metadata reaches the bucket.
const BACKUP_TIME: Duration = Duration::from_millis(1500);

/// Follows the convergence of a run, because the clients of its first part rely on a single history.
pub(crate) async fn play(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    advance(cluster, BACKUP_TIME).await?;
    let lost = cluster.expected.newest();
    cluster.shared.logs.lose_all();
    cluster.crash_all(Crash::PowerLoss).await;
    cluster.expected.lose_records();
    cluster.nodes().into_iter().for_each(|node| cluster.replace_disk(node));
    advance(cluster, Duration::from_millis(100)).await?;
    let failed = |error: String| Violation::new(40, format!("the restore from the bucket fails: {error}"));
    let mut generation = None;
    for node in cluster.nodes() {
        let terminal = Terminal::open(cluster, node).map_err(|error| failed(error.to_string()))?;
        let outcome =
            terminal.run(&Command::RestoreFromBucket).await.map_err(|error| failed(error.to_string()))?;
        cluster.note(format!("node {node}: {}: {outcome}", Command::RestoreFromBucket));
        if let Outcome::Prepared(prepared) = outcome {
            generation = Some(Generation::clone(&prepared));
        }
    }
    cluster.expected.recover(generation.ok_or_else(|| failed("no generation is prepared".to_owned()))?);
    for node in cluster.nodes() {
        start_node(cluster, node).await?;
    }
    converge(cluster).await?;
    let image = cluster.expected.newest();
    let is_missing = |id: &_| {
        image.partition(*id).is_none() || image.tiered.epoch(id.topic) != lost.tiered.epoch(id.topic)
    };
    let missing = partitions(&lost)
        .map(|(id, _)| id)
        .filter(|id| lost.tiered.epoch(id.topic).is_some())
        .find(is_missing);
    ensure!(69, missing.is_none(), "the restore has lost {missing:?}");
    cluster.counts.restores += 1;
    Ok(())
}
