//! All disks are lost, and an operator restores the cluster with `quorate consensus restore --from-bucket`. The bucket may
//! have lost its manifests. Has invariants 79 and 80.

use quorate_consensus::{ids::PartitionId, runtime::simulated::Crash};
use quorate_core::{
    metadata::{configs::resource_type::TOPIC, generation::Generation},
    tiered::keys,
};

use super::bucket_operations::{SETTLE_TIME, await_owner, configure};
use crate::{
    Violation,
    cluster::SimulatedCluster,
    commands::{Command, Outcome, Terminal},
    expected::partitions,
    faults::{advance, converge, start_node},
    invariants::{
        ensure,
        records::leader_progress,
        tiering::{self, latest_values},
    },
    topics::LATEST,
};

/// Follows the convergence of a run, because the clients of its first part rely on a single history.
pub(crate) async fn play(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    await_owner(cluster).await?;
    let is_backed_up =
        configure(cluster, (TOPIC, LATEST.name), &[("quorate.tiered.backup.enable", "true")]).await?;
    let lost = cluster.expected.newest();
    let compacted = lost
        .topic(LATEST.name)
        .filter(|_| is_backed_up)
        .map(|topic| PartitionId { topic: topic.id, index: 0 });
    let latest = compacted.and_then(|id| latest_values(cluster, id));
    let ends = Vec::from_iter(
        partitions(&lost).filter_map(|(id, _)| Some((id, tiering::uploaded_end(cluster, id)?))),
    );
    cluster.shared.logs.lose_all();
    cluster.crash_all(Crash::PowerLoss).await;
    cluster.expected.lose_records();
    cluster.nodes().into_iter().for_each(|node| cluster.replace_disk(node));
    advance(cluster, SETTLE_TIME).await?;
    if let Some(shared) = cluster.shared.tiering.clone().filter(|_| cluster.rng.below(2) == 0) {
        let manifests =
            ends.iter().filter_map(|(id, _)| Some(keys::manifest(*id, lost.tiered.epoch(id.topic)?)));
        manifests.for_each(|key| shared.store.remove(key));
        cluster.note("the manifests are lost");
    }
    let failed = |error: String| Violation::new(40, format!("the restore from the bucket fails: {error}"));
    let mut generation = None;
    for node in cluster.shared.topology.voters.clone() {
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
    let short =
        ends.iter().find(|(id, end)| leader_progress(cluster, *id).is_none_or(|now| now.log_end < *end));
    ensure!(79, short.is_none(), "the restore has lost uploaded records: {short:?}");
    let restored = compacted.and_then(|id| latest_values(cluster, id));
    ensure!(
        80,
        restored == latest,
        "the compacted topic had {latest:?}, and has {restored:?} after the restore"
    );
    cluster.counts.restores += 1;
    Ok(())
}
