//! Invariants of reassignments: replicas are removed only if the remaining ones can serve the partition.

use std::collections::BTreeSet;

use quorate_consensus::{NodeId, ids::PartitionId};
use quorate_core::metadata::{Image, settings};

use super::{CheckerState, Violation, ensure};
use crate::{
    cluster::SimulatedCluster,
    expected::{partitions, topic_of},
};

/// State of the checks.
#[derive(Default)]
pub(super) struct Observed {
    /// Replicas that were removed and have not been in the ISR since. Their nodes may delete the logs at any time.
    removed: BTreeSet<(NodeId, PartitionId)>,
}

/// Checks one entry of the metadata log.
pub(super) fn step(cluster: &mut SimulatedCluster, before: &Image, after: &Image) -> Result<(), Violation> {
    for (id, old) in partitions(before) {
        let (Some(topic), Some(new)) = (topic_of(after, id), after.partition(id)) else { continue };
        ensure!(
            24,
            new.isr.iter().all(|node| old.has_replica(*node)),
            "{id}: a new replica is in the ISR: {new:?}"
        );
        let removed = &mut cluster.checker.reassignment.removed;
        removed.retain(|(node, of)| *of != id || !new.isr.contains(node));
        let original = before.reassignments.get(&id).map_or(&old.replicas, |ongoing| &ongoing.original);
        for node in old.replicas.iter().filter(|node| !new.has_replica(**node)) {
            removed.insert((*node, id));
            cluster.counts.removed_replicas += 1;
            let has_caught_up =
                new.replicas.iter().all(|node| original.contains(node) || new.isr.contains(node));
            let has_min_isr = new.isr.len() >= settings::min_isr(after, topic).min(new.replicas.len());
            let is_cancelled = new.replicas == *original;
            ensure!(24, is_cancelled || (has_caught_up && has_min_isr), "{id}: {old:?} became {new:?}");
        }
    }
    forget_removed_logs(&mut cluster.checker);
    Ok(())
}

/// Keeps other checks from comparing the log of a returned replica with the deleted one.
pub(super) fn forget_removed_logs(checker: &mut CheckerState) {
    for replica in &checker.reassignment.removed {
        checker.records.forget_replica(replica);
        checker.restarts.forget_replica(replica);
    }
}
