//! Invariants of tiered storage. They compare the bucket, the replicas and the responses with the batches that leaders have
//! had below their high watermarks.

mod bucket;
mod log_starts;
mod reads;
mod replicas;
mod visible;
mod whole_log;

use std::collections::BTreeMap;

use quorate_consensus::ids::{Offset, PartitionId};
use quorate_core::{metadata::Image, protocol::record_filter::DecompressedBatch};

pub(crate) use self::{visible::VisibleBatches, whole_log::WholeLog};
use super::{
    Violation,
    records::{RunningReplica, leader_of, running},
};
use crate::{
    cluster::SimulatedCluster,
    expected::partitions,
    topics::{LATEST, is_internal},
};

/// State of the checks.
#[derive(Default)]
pub(crate) struct Observed {
    bucket: bucket::Observed,
    log_starts: log_starts::Observed,
}

/// Follows one entry of the metadata log.
pub(super) fn step(cluster: &mut SimulatedCluster, before: &Image, image: &Image) {
    if cluster.shared.tiering.is_none() {
        return;
    }
    let restored = partitions(image).filter(|(id, now)| now.recovering && before.partition(*id).is_none());
    cluster.counts.restored_partitions += restored.count() as u64;
    let (observed, now) = (&mut cluster.checker.tiering, cluster.shared.clock.now());
    observed.bucket.follow(image, now);
    observed.log_starts.follow(image);
}

/// Checks that read only new batches.
pub(super) fn check(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let Some(tiering) = cluster.shared.tiering.clone() else { return Ok(()) };
    let replicas = tiered_replicas(cluster);
    replicas
        .iter()
        .filter(|one| one.progress.leads)
        .for_each(|one| tiering.visible.lock().observe(&one.replica));
    bucket::check_changes(cluster, &tiering)?;
    log_starts::check(cluster, &replicas)?;
    reads::check(cluster)
}

/// Checks that read whole logs.
pub(crate) fn scan(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    if cluster.shared.tiering.is_none() {
        return Ok(());
    }
    let (image, replicas) = (cluster.expected.newest(), tiered_replicas(cluster));
    for (id, partition) in partitions(&image).filter(|(_, partition)| !partition.recovering) {
        let Some(log) = image.tiered.epoch(id.topic).and_then(|_| WholeLog::of_leader(cluster, id)) else {
            continue;
        };
        replicas::check_leader(cluster, &log)?;
        for member in replicas.iter().filter(|one| partition.isr.iter().any(|node| one.is(*node, id))) {
            replicas::check_member(cluster, &log, member)?;
        }
    }
    Ok(())
}

/// Returns the reason why tiering has not come to rest.
pub(super) fn not_converged(cluster: &SimulatedCluster) -> Option<Violation> {
    let tiering = cluster.shared.tiering.as_ref()?;
    if let Some(client) = cluster.history.lock().tiering.running.first() {
        return Some(Violation::new(73, format!("{client} has not finished")));
    }
    let image = cluster.expected.newest();
    let mut tiered = partitions(&image).map(|(id, _)| id).filter(|id| image.tiered.epoch(id.topic).is_some());
    let importing =
        || Some(format!("the offsets of {:?} are not imported", image.tiered.restores.get_min()?));
    let stalled = tiered.find_map(|id| not_uploaded(cluster, id)).or_else(importing);
    stalled
        .map(|reason| Violation::new(40, reason))
        .or_else(|| bucket::garbage(cluster, tiering).map(|reason| Violation::new(75, reason)))
}

fn not_uploaded(cluster: &SimulatedCluster, id: PartitionId) -> Option<String> {
    let Some(leader) = leader_of(cluster, id) else { return Some(format!("{id} has no leader")) };
    let broker = &cluster.machines.get(&leader.node)?.process.as_ref()?.broker;
    let status = broker.tiering_status().into_iter().find(|status| status.partition == id);
    let is_idle = status.as_ref().is_some_and(|status| status.problem.is_none() && status.lag_bytes == 0);
    let manifest = bucket::manifest(cluster, id).map(|log| (log.leader_epoch(), log.log_start()));
    let is_current = manifest == Some((leader.progress.leader_epoch, leader.progress.log_start));
    (!is_idle || !is_current).then(|| {
        let now = leader.progress;
        format!(
            "the leader has {status:?} and {now:?}, and the manifest the epoch and the log start {manifest:?}"
        )
    })
}

/// Returns the tiered end offset in the bucket.
pub(crate) fn tiered_end(cluster: &SimulatedCluster, id: PartitionId) -> Option<Offset> {
    bucket::manifest(cluster, id).map(|log| log.end())
}

/// As [`tiered_end`], for a manifest with segments.
pub(crate) fn uploaded_end(cluster: &SimulatedCluster, id: PartitionId) -> Option<Offset> {
    Some(bucket::manifest(cluster, id)?.segments().last()?.end)
}

/// Returns the offset of each key's value in the leader of a compacted partition.
pub(crate) fn latest_values(
    cluster: &SimulatedCluster,
    id: PartitionId,
) -> Option<BTreeMap<Vec<u8>, Offset>> {
    let mut latest = BTreeMap::new();
    for batch in
        WholeLog::of_leader(cluster, id)?.batches().filter(|batch| !batch.header().attributes.is_control())
    {
        for record in DecompressedBatch::new(&batch).ok()?.records().map_while(Result::ok) {
            let (key, offset) =
                (record.key?.to_vec(), batch.header().base_offset.plus(record.offset_delta.into()));
            match record.value {
                Some(_) => latest.insert(key, offset),
                None => latest.remove(&key),
            };
        }
    }
    Some(latest)
}

/// Returns the replicas in service of the topics that are, or may become, tiered.
fn tiered_replicas(cluster: &SimulatedCluster) -> Vec<RunningReplica> {
    let mut replicas = running(cluster);
    replicas
        .retain(|one| one.usable && *one.replica.topic != *LATEST.name && !is_internal(&one.replica.topic));
    replicas
}
