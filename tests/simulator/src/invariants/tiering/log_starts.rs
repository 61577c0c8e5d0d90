//! Invariant 69: a replica deletes only records that are in a manifest or below its log start offset, and that offset rises
//! only for a reason.

use std::collections::BTreeMap;

use quorate_consensus::ids::{Offset, PartitionId};
use quorate_core::metadata::Image;

use super::WholeLog;
use crate::{
    Violation,
    cluster::SimulatedCluster,
    invariants::{ensure, records::RunningReplica},
    mirrors::topics::GROWING,
    topics::BRIEF,
};

/// State of the checks.
#[derive(Default)]
pub(super) struct Observed {
    /// The highest log start offset of any replica.
    pub(super) log_starts: BTreeMap<PartitionId, Offset>,
    /// The latest time of any machine.
    wall_ms: i64,
    /// The least `retention.ms` and `retention.bytes` that [`BRIEF`] has had. A leader may have an old image.
    retention: [Option<i64>; 2],
}

impl Observed {
    pub(super) fn follow(&mut self, image: &Image) {
        let Some(topic) = image.topic(BRIEF.name) else { return };
        for (least, key) in self.retention.iter_mut().zip(["retention.ms", "retention.bytes"]) {
            let value =
                topic.configs.get(key).and_then(|value| value.parse().ok()).filter(|value| *value >= 0);
            *least = value.into_iter().chain(*least).min();
        }
    }
}

pub(super) fn check(cluster: &mut SimulatedCluster, replicas: &[RunningReplica]) -> Result<(), Violation> {
    let observed = &mut cluster.checker.tiering.log_starts;
    observed.wall_ms =
        cluster.machines.values().map(|machine| machine.wall_ms()).fold(observed.wall_ms, i64::max);
    for one in replicas {
        let (id, start) = (one.replica.partition, one.progress.log_start);
        let name = || format!("{}-{} on node {}", one.replica.topic, id.index, one.node);
        let local_start = one.replica.with_log(|log, _| log.local_start());
        let end = tiered_end(cluster, id, u32::MAX);
        ensure!(
            69,
            local_start <= start.max(end),
            "{} has deleted up to {local_start}, the log starts at {start}, and the manifest ends at {end}",
            name()
        );
        let highest = cluster.checker.tiering.log_starts.log_starts.entry(id).or_default();
        let before = std::mem::replace(highest, start.max(*highest));
        ensure!(
            69,
            start <= before || is_permitted(cluster, one),
            "{}: the log start offset has risen from {before} to {start} within the retention",
            name()
        );
    }
    Ok(())
}

/// Returns the offset below which the end of tiering may have deleted the records of a replica.
pub(super) fn retired_end(cluster: &SimulatedCluster, id: PartitionId) -> Offset {
    tiered_end(cluster, id, cluster.expected.newest().tiered.epoch(id.topic).unwrap_or(u32::MAX))
}

/// Returns the highest end of the manifests in the tiered epochs below `tiered_epoch`.
fn tiered_end(cluster: &SimulatedCluster, id: PartitionId, tiered_epoch: u32) -> Offset {
    let ends = cluster.checker.tiering.bucket.ends.range((id, 0)..(id, tiered_epoch));
    ends.map(|(_, end)| *end).max().unwrap_or_default()
}

fn is_permitted(cluster: &SimulatedCluster, one: &RunningReplica) -> bool {
    let (id, start) = (one.replica.partition, one.progress.log_start);
    // Invariant 55 compares the log start of a copy with that of its source.
    if cluster.expected.newest().mirrors.state(id.topic).is_some() || *one.replica.topic == *GROWING.name {
        return true;
    }
    if *one.replica.topic == *BRIEF.name {
        return has_expired(cluster, id, start);
    }
    let requested = cluster.history.lock().tiering.deleted_below.get(&id).copied().unwrap_or_default();
    start <= requested.max(retired_end(cluster, id))
}

/// Returns whether the last deleted batch was too old, or the rest of both tiers is still too large.
fn has_expired(cluster: &SimulatedCluster, id: PartitionId, start: Offset) -> bool {
    let Observed { wall_ms, retention: [retention_ms, retention_bytes], .. } =
        cluster.checker.tiering.log_starts;
    let visible = cluster.shared.tiering.iter().map(|tiering| tiering.visible.lock());
    let oldest_ms =
        visible.filter_map(|visible| visible.ending_at(id, start).map(|last| last.max_timestamp).min());
    let is_old = |retention_ms| oldest_ms.min().is_none_or(|last_ms| wall_ms - last_ms > retention_ms);
    // Only the leader that has applied the retention shows the size that it has counted.
    let log = WholeLog::of_leader(cluster, id).filter(|log| log.start == start);
    let bytes = log.map(|log| log.batches().map(|batch| batch.bytes().len() as i64).sum::<i64>());
    retention_ms.is_some_and(is_old)
        || retention_bytes.is_some_and(|least| bytes.is_none_or(|left| left >= least))
}
