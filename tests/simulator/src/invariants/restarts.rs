//! Invariants of restarts: a replica that has lost records counts only after it has caught up, and a reopened log is
//! complete.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    NodeId,
    ids::{Offset, PartitionId},
    runtime::simulated::Crash,
};
use quorate_core::metadata::{
    Image,
    image::{DurabilityLevel, Partition},
    settings,
};

use super::{
    Violation, ensure,
    records::{RunningReplica, leader_of, running, visible_end},
    scan::{LogScan, Recorded},
};
use crate::{
    Choice,
    cluster::SimulatedCluster,
    expected::{is_leader_reassigned, is_unclean_election, partitions, topic_of},
};

/// State of the checks.
#[derive(Default)]
pub(crate) struct Observed {
    /// Replicas that have lost records and have not caught up since.
    incomplete: BTreeSet<(NodeId, PartitionId)>,
    /// Replicas in whose logs a bit was flipped. They are truncated once they are neither in the ISR nor in the ELR of
    /// the metadata; the leader may apply that change later.
    corrupted: BTreeSet<(NodeId, PartitionId)>,
    /// Content of each log when its process ended.
    stopped: BTreeMap<(NodeId, PartitionId), StoppedLog>,
}

/// A log at the end of a process.
struct StoppedLog {
    scan: LogScan,
    /// Offset below which the reopened log must be complete.
    kept: i64,
}

impl Observed {
    /// Records the logs of a process that has ended, and the offset up to which they survive `crash`: at most the limit
    /// that each has.
    fn process_ended(&mut self, node: NodeId, crash: Crash, logs: Vec<(PartitionId, LogScan, i64)>) {
        for (id, scan, limit) in logs {
            let kept = scan.progress.log_end.0.min(limit);
            self.stopped.insert((node, id), StoppedLog { scan, kept });
        }
        for (_, stopped) in
            self.stopped.iter_mut().filter(|((of, _), _)| *of == node && crash != Crash::Process)
        {
            stopped.kept = stopped.kept.min(stopped.scan.progress.synced_end.0);
        }
    }

    /// Returns whether any replica has lost records and has not caught up since.
    pub(crate) fn is_incomplete(&self) -> bool {
        !self.incomplete.is_empty()
    }

    /// As [`Observed::is_incomplete`], for one replica.
    pub(super) fn is_incomplete_at(&self, node: NodeId, id: PartitionId) -> bool {
        self.incomplete.contains(&(node, id))
    }

    /// Records that a bit was flipped in a log while its node was down.
    pub(crate) fn log_corrupted(&mut self, node: NodeId, id: PartitionId) {
        // The log may be truncated at the damage before the next check.
        self.forget(node);
        self.corrupted.insert((node, id));
    }

    /// Returns whether a bit was ever flipped in the replica's log.
    pub(super) fn is_corrupted(&self, node: NodeId, id: PartitionId) -> bool {
        self.corrupted.contains(&(node, id))
    }

    /// Forgets the log of a replica that a reassignment has removed.
    pub(super) fn forget_replica(&mut self, replica: &(NodeId, PartitionId)) {
        self.stopped.remove(replica);
        self.incomplete.remove(replica);
    }

    /// Forgets the logs of a node whose disk was replaced or damaged.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.stopped.retain(|(of, _), _| *of != node);
    }
}

/// Records the logs of a node whose process ends, for the check after its restart.
pub(crate) fn record_final_logs(cluster: &mut SimulatedCluster, node: NodeId, crash: Crash) {
    let mut logs = Vec::new();
    for one in running(cluster).into_iter().filter(|one| one.node == node && one.usable) {
        cluster.checker.records.note_synced(node, &one.replica);
        // Inconsistent logs are reported by the regular checks.
        if let Ok(Some(scan)) = LogScan::of(&one.replica) {
            let id = one.replica.partition;
            cluster.shared.tiering.iter().for_each(|tiering| tiering.visible.lock().observe(&one.replica));
            logs.push((id, scan, kept_end(cluster, id, one.progress.high_watermark)));
        }
    }
    cluster.checker.restarts.process_ended(node, crash, logs);
}

/// Returns the offset below which a replica keeps the records that become visible. A copy may drop those that it had beyond
/// the `committed` end: the next leader fetches equal ones from the source, and commits them without this replica.
pub(super) fn kept_end(cluster: &SimulatedCluster, id: PartitionId, committed: Offset) -> i64 {
    let is_copy = cluster.expected.newest().mirrors.state(id.topic).is_some_and(|state| state.is_copy());
    if is_copy { committed.0 } else { i64::MAX }
}

/// Checks one entry of the metadata log.
pub(super) fn step(cluster: &mut SimulatedCluster, before: &Image, after: &Image) -> Result<(), Violation> {
    for new in after.brokers.values() {
        let old = before.brokers.get(&new.node);
        if old.is_none_or(|old| old.incarnation != new.incarnation) {
            // A recovery erases the directories of an absent broker, whose sole replicas stay eligible.
            let is_absent_sole =
                old.is_some_and(|old| old.directories.is_empty()) && after.brokers.len() == 1;
            let is_other_disk = !is_absent_sole && old.is_some_and(|old| old.directories != new.directories);
            check_registration(cluster, (new.node, new.incarnation), is_other_disk, after)?;
        }
    }
    // A restored topic has the id of the deleted one.
    cluster.checker.restarts.stopped.retain(|(_, id), _| before.partition(*id).is_some());
    // A replica may find its damage, withdraw and be truncated between two checks. Its withdrawal begins a leader epoch.
    for &(node, id) in &cluster.checker.restarts.corrupted {
        let (Some(old), Some(new)) = (before.partition(id), after.partition(id)) else { continue };
        if new.leader_epoch > old.leader_epoch && new.has_lost_log(node) {
            cluster.checker.records.out_of_service(node, id);
        }
    }
    let incomplete: Vec<_> = cluster.checker.restarts.incomplete.iter().copied().collect();
    for (node, id) in incomplete {
        let (Some(old), Some(new)) = (before.partition(id), after.partition(id)) else {
            cluster.checker.restarts.incomplete.remove(&(node, id));
            continue;
        };
        if counts(new, node) && check_rejoin(cluster, after, (node, id), old, new)? {
            cluster.checker.restarts.incomplete.remove(&(node, id));
        }
    }
    Ok(())
}

pub(super) fn counts(partition: &Partition, node: NodeId) -> bool {
    partition.leader == node || partition.isr.contains(&node) || partition.elr.contains(&node)
}

/// Returns whether a replica that had lost records may be in ISR or ELR again.
fn check_rejoin(
    cluster: &SimulatedCluster,
    image: &Image,
    (node, id): (NodeId, PartitionId),
    old: &Partition,
    new: &Partition,
) -> Result<bool, Violation> {
    if new.leader == node && is_unclean_election(old, new) {
        return Ok(true);
    }
    let joined =
        new.isr.contains(&node) && (new.leader != node || is_leader_reassigned(old, new)) && old.has_leader();
    let max_high_watermark = visible_end(cluster, id);
    let end = running(cluster).iter().find(|one| one.is(node, id)).map(|one| one.progress.log_end);
    // A replica that has stopped since had what its leader saw. A later process is checked when it registers.
    let registered = image.brokers.get(&node).map(|broker| broker.incarnation);
    let end = end.filter(|_| registered == cluster.machines.get(&node).map(|machine| machine.incarnation));
    // A later entry may have removed the replica and added an empty one.
    let is_replaced = cluster.expected.newest().partition(id).is_some_and(|now| now.has_lost_log(node));
    let end = end.filter(|_| !is_replaced);
    let complete = end.is_none_or(|end| end >= max_high_watermark);
    ensure!(
        12,
        joined && complete,
        "{id}: {node} has lost records, ends at {end:?}, and {old:?} became {new:?}; the high watermark is {max_high_watermark}"
    );
    Ok(true)
}

/// From the registration of a process on, its lost data must be known.
fn check_registration(
    cluster: &mut SimulatedCluster,
    (node, incarnation): (NodeId, uuid::Uuid),
    is_other_disk: bool,
    after: &Image,
) -> Result<(), Violation> {
    let Some(machine) = cluster.machines.get_mut(&node).filter(|machine| machine.incarnation == incarnation)
    else {
        return Ok(());
    };
    // What was lost at the end of this process is for the next one to report.
    if machine.process.is_none() {
        return Ok(());
    }
    let lost = std::mem::take(&mut machine.lost);
    for (id, partition) in partitions(after).filter(|(_, partition)| partition.has_replica(node)) {
        // The operator of a restore has accepted the loss, and a sole replica has no rival.
        if partition.replicas.len() == 1 && cluster.expected.lossy().contains(&id) {
            continue;
        }
        let replicated = topic_of(after, id)
            .is_some_and(|topic| settings::durability(after, topic) == DurabilityLevel::Replicated);
        if is_other_disk
            || lost.any_record
            || (lost.some_records && !counts(partition, node))
            || (lost.page_cache && replicated)
        {
            ensure!(
                12,
                !counts(partition, node),
                "{id}: {node} has registered with {lost:?}, and is still in ISR or ELR: {partition:?}"
            );
            cluster.checker.restarts.incomplete.insert((node, id));
        }
    }
    Ok(())
}

/// An empty replica replaces one that the disk cannot read, whose files stay. After a crash in between, the replica is missing.
pub(super) fn is_replaced(cluster: &SimulatedCluster, one: &RunningReplica) -> bool {
    let prefix = format!("{}-{}.", one.replica.topic, one.replica.partition.index);
    let is_kept = |(name, _): &(String, _)| name.starts_with(&prefix) && name.ends_with("-stray");
    cluster.met.contains(&Choice::IoErrors)
        && cluster
            .machines
            .get(&one.node)
            .is_some_and(|machine| machine.has_offline_directory() || machine.entries().iter().any(is_kept))
}

/// A reopened log has all visible records that it had synced, and all records that it kept and that the current leader
/// has.
pub(super) fn check_reopened(cluster: &mut SimulatedCluster, one: &RunningReplica) -> Result<(), Violation> {
    let id = one.replica.partition;
    let Some(stopped) = cluster.checker.restarts.stopped.remove(&(one.node, id)) else { return Ok(()) };
    let is_replaced = is_replaced(cluster, one);
    ensure!(
        39,
        one.usable
            || is_replaced
            || cluster
                .machines
                .get(&one.node)
                .is_some_and(|machine| machine.has_io_errors || machine.has_offline_directory())
            || cluster.checker.restarts.is_corrupted(one.node, id)
            || cluster.checker.restarts.is_incomplete_at(one.node, id),
        "{id} on node {} was reopened and is damaged, although its disk has kept all synced bytes",
        one.node
    );
    // A follower that lacks tombstones may have begun to copy the log since it was opened.
    let copies = one.replica.settings().compacted && one.replica.full_truncations() > 0;
    if !one.usable || copies || is_replaced {
        return Ok(());
    }
    let (node, end, start) = (one.node, one.progress.log_end, one.progress.log_start);
    let lost = cluster.checker.records.lost(id, &stopped.scan, end, stopped.kept, &cluster.expected.losses);
    ensure!(
        39,
        lost.is_none(),
        "{id} on node {node} was reopened, ends at {end} and has lost {lost:?}, which is visible"
    );
    let missing = |(offset, ..): &&Recorded| *offset >= end.0 && *offset < stopped.kept && *offset >= start.0;
    let Some(first) = stopped.scan.records.iter().find(missing) else { return Ok(()) };
    let Some(leader) = leader_of(cluster, id).filter(|leader| leader.node != node) else { return Ok(()) };
    let Some(scan) = LogScan::of(&leader.replica)? else { return Ok(()) };
    ensure!(
        19,
        !scan.records.contains(first) || cluster.expected.losses.contains(id, first.0),
        "{id} on node {node} was reopened, ends at {end} and has lost {first:?}, which its leader {} has",
        leader.node
    );
    Ok(())
}
