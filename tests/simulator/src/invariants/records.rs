//! Invariants of the records: visible records are kept, members of the ISR are complete, and logs with a common batch
//! are equal before it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use quorate_consensus::{
    NodeId,
    ids::{BrokerEpoch, LeaderEpoch, Offset, PartitionId},
};
use quorate_core::{
    metadata::{
        Image,
        image::{DurabilityLevel, Partition},
        settings,
    },
    partition::replica::{Progress, Replica},
};

use super::{
    Violation, compaction, ensure, restarts,
    scan::{LogScan, Recorded},
    transactions,
};
use crate::{
    Choice,
    cluster::SimulatedCluster,
    expected::{partitions, topic_of},
    losses::{Losses, Sighting},
};

/// State of the checks.
#[derive(Default)]
pub(crate) struct Observed {
    /// Highest high watermark that a leader has had or that clients know of.
    max_high_watermark: BTreeMap<PartitionId, Offset>,
    /// Leader epoch and value of visible records. The value alone is not enough: a producer sends a batch again to the
    /// next leader if the previous one could not replicate it.
    visible: BTreeMap<(PartitionId, i64), (LeaderEpoch, String)>,
    /// Process number, progress, and whether the log was in service, at the last check.
    last: BTreeMap<(NodeId, PartitionId), (u64, Progress, bool)>,
    replicas: BTreeMap<(NodeId, PartitionId), Weak<Replica>>,
    scans: BTreeMap<(NodeId, PartitionId), (u64, LogScan)>,
    /// Offset up to which each replica has been synced and not been truncated since. A reopened log knows less.
    durable: BTreeMap<(NodeId, PartitionId), Offset>,
    /// The same on the disk that each node had before its last replacement.
    durable_on_old_disk: BTreeMap<(NodeId, PartitionId), Offset>,
    /// The broker epoch with which a member of a maximal ISR was first seen outside of the ISR of the metadata.
    joining: BTreeMap<(NodeId, PartitionId), BrokerEpoch>,
}

/// A replica of a running process.
pub(super) struct RunningReplica {
    pub(super) node: NodeId,
    process_number: u64,
    pub(super) replica: Arc<Replica>,
    pub(super) progress: Progress,
    /// The log is in service.
    pub(super) usable: bool,
}

impl RunningReplica {
    pub(super) fn is(&self, node: NodeId, id: PartitionId) -> bool {
        self.node == node && self.replica.partition == id
    }
}

/// Returns all running replicas, by node.
pub(super) fn running(cluster: &SimulatedCluster) -> Vec<RunningReplica> {
    let mut all = Vec::new();
    for machine in cluster.machines.values() {
        let Some(process) = &machine.process else { continue };
        for replica in process.broker.partitions.all() {
            let progress = replica.progress();
            let usable = replica.with_log(|log, _| log.unusable().is_none());
            all.push(RunningReplica {
                node: machine.node,
                process_number: machine.process_number,
                replica,
                progress,
                usable,
            });
        }
    }
    all
}

/// Returns the current leader of a partition, if it serves requests.
pub(super) fn leader_of(cluster: &SimulatedCluster, id: PartitionId) -> Option<RunningReplica> {
    let image = cluster.expected.newest();
    let partition = image.partition(id)?;
    running(cluster).into_iter().find(|one| leads(one, id, partition))
}

/// Returns the progress of the current leader, if it serves requests.
pub(crate) fn leader_progress(cluster: &SimulatedCluster, id: PartitionId) -> Option<Progress> {
    leader_of(cluster, id).map(|leader| leader.progress)
}

fn leads(one: &RunningReplica, id: PartitionId, partition: &Partition) -> bool {
    let now = one.progress;
    one.is(partition.leader, id) && now.leads && now.leader_epoch == partition.leader_epoch && one.usable
}

/// Checks that need no scan of the logs.
pub(super) fn check_progress(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let running = running(cluster);
    for one in &running {
        check_replica(cluster, one)?;
        if one.progress.leads {
            compaction::observe(cluster, one)?;
            transactions::check_age(cluster, one)?;
        }
    }
    let image = cluster.expected.newest();
    for (id, partition) in partitions(&image) {
        check_partition(cluster, &image, (id, partition), &running)?;
    }
    Ok(())
}

fn check_replica(cluster: &mut SimulatedCluster, one: &RunningReplica) -> Result<(), Violation> {
    let (node, id, now) = (one.node, one.replica.partition, one.progress);
    let name = format!("{}-{} on node {node}", one.replica.topic, id.index);
    let ordered = [now.log_start, now.last_stable, now.high_watermark, now.log_end].is_sorted();
    ensure!(15, ordered && now.synced_end <= now.log_end, "{name}: {now:?}");
    if now.leads {
        check_leadership(cluster, one, &name)?;
    }
    let latest = one.replica.with_log(|log, _| log.epochs().latest());
    let end = now.log_end.max(one.replica.progress().log_end);
    let known = latest.is_none_or(|latest| latest.start <= end);
    ensure!(9, known, "{name}: epoch {latest:?} begins after the log end {end}");
    // After a restart, the high watermark may be lower than at the last cleaning.
    if one.process_number == 1 {
        let cleaned = one.replica.with_log(|log, _| log.first_dirty_offset());
        let cleaned = cluster.expected.losses.surviving_end(id, cleaned);
        ensure!(34, cleaned <= now.high_watermark, "{name} is cleaned up to {cleaned}, beyond {now:?}");
    }
    // Outside of ISR and ELR, a replica need not withdraw. So it may find its damage and be truncated between two checks.
    let may_repair = cluster.checker.restarts.is_corrupted(node, id)
        && cluster
            .expected
            .newest()
            .partition(id)
            .is_some_and(|partition| !restarts::counts(partition, node));
    let seen = &mut cluster.checker.records;
    if may_repair && seen.last.get(&(node, id)).is_some_and(|(_, last, _)| last.truncations < now.truncations)
    {
        seen.out_of_service(node, id);
    }
    // An empty replica replaces one that the disk cannot read, or that a restore has ended.
    let earlier = seen.replicas.insert((node, id), Arc::downgrade(&one.replica));
    if earlier.is_some_and(|earlier| earlier.as_ptr() != Arc::as_ptr(&one.replica))
        && (cluster.machines.get(&node).is_some_and(|machine| machine.has_io_errors)
            || cluster.expected.lossy().contains(&id))
    {
        seen.out_of_service(node, id);
    }
    // A log that could not be opened appears empty, but its files stay as they were synced.
    if one.usable || now.log_end > Offset(0) {
        seen.note_synced(node, &one.replica);
    }
    let last = seen.last.insert((node, id), (one.process_number, now, one.usable));
    if !one.usable {
        seen.out_of_service(node, id);
    }
    let Some((_, last, was_usable)) =
        last.filter(|(process_number, ..)| *process_number == one.process_number)
    else {
        return restarts::check_reopened(cluster, one);
    };
    let (old, new) = (last.high_watermark, now.high_watermark);
    // A follower that lacks tombstones copies the log from its start.
    let copies = one.replica.settings().compacted && !now.leads;
    let surviving_end = cluster.expected.losses.surviving_end(id, old);
    // So does one whose log began after the surviving records.
    let starts_again = last.log_start > surviving_end && !now.leads;
    // An empty copy starts again at a lower offset: that of the next leader, or of the batch around the source's log start.
    let is_copy = cluster.expected.newest().mirrors.state(id.topic).is_some_and(|state| state.is_copy());
    let was_empty_copy = is_copy && last.log_start == last.log_end;
    let may_fall =
        new >= surviving_end || !was_usable || !one.usable || copies || starts_again || was_empty_copy;
    ensure!(15, may_fall, "{name}: the high watermark decreased from {old} to {new}");
    let same = last.leads && now.leads && last.leader_epoch == now.leader_epoch;
    ensure!(
        18,
        !same || !one.usable || was_empty_copy || now.log_end >= last.log_end,
        "{name}: a leader truncated its log: {last:?}, {now:?}"
    );
    Ok(())
}

/// A leader has been elected for its epoch, and its process has registered.
fn check_leadership(
    cluster: &mut SimulatedCluster,
    one: &RunningReplica,
    name: &str,
) -> Result<(), Violation> {
    let (node, id, now) = (one.node, one.replica.partition, one.progress);
    let image = cluster.machines.get(&node).and_then(|machine| {
        let broker = &machine.process.as_ref()?.broker;
        Some((broker.image_arc(), broker.incarnation))
    });
    let registered = image.is_none_or(|(image, incarnation)| {
        image.brokers.get(&node).is_some_and(|own| own.incarnation == incarnation)
    });
    ensure!(37, registered, "{name} leads, and its process has not registered");
    let leader = cluster.expected.leaders.get(&(id, now.leader_epoch)).copied();
    ensure!(
        37,
        leader == Some(node),
        "{name} leads in epoch {}, whose leader is {leader:?}",
        now.leader_epoch
    );
    Ok(())
}

/// Raises the high watermarks to those of the leaders and the clients, and finds the offsets of permitted losses.
pub(super) fn observe(cluster: &mut SimulatedCluster) {
    let (running, image, history) = (running(cluster), cluster.expected.newest(), cluster.history.lock());
    let leaders = Vec::from_iter(running.iter().filter(|one| one.progress.leads));
    let led = leaders.iter().map(|one| (one.replica.partition, one.progress.high_watermark));
    for (id, end) in led.chain(history.visible.iter().map(|(id, end)| (*id, Offset(*end)))) {
        let known = cluster.checker.records.max_high_watermark.entry(id).or_default();
        *known = end.max(*known);
    }
    let joined = std::mem::take(&mut cluster.checker.records.joining);
    for (id, partition) in partitions(&image) {
        let leader = leaders.iter().find(|one| leads(one, id, partition));
        let maximal = leader.and_then(|one| one.replica.in_sync()).unwrap_or_default().1;
        for node in maximal.into_iter().filter(|node| !partition.isr.contains(node)) {
            let epoch = joined.get(&(node, id)).copied().unwrap_or_else(|| image.broker_epoch(node));
            cluster.checker.records.joining.insert((node, id), epoch);
        }
        let replicas = running.iter().filter(|one| one.replica.partition == id && one.usable);
        let seen = Sighting {
            stable: leader.map(|one| (one.progress.high_watermark, one.progress.last_stable)),
            log_ends: replicas.map(|one| (one.node, one.progress.log_end)).collect(),
            leader: leader.map(|one| one.replica.with_log(|log, _| (log.epochs().clone(), log.end_offset()))),
            oldest_epoch: leaders
                .iter()
                .filter(|one| one.replica.partition == id)
                .map(|one| one.progress.leader_epoch)
                .min(),
            high_watermark: cluster.checker.records.max_high_watermark(id),
        };
        cluster.expected.losses.observe(id, seen, cluster.shared.clock.now());
    }
}

/// Writes the state of all partitions to the log of the run.
pub(crate) fn log_state(cluster: &SimulatedCluster) {
    let image = cluster.expected.newest();
    for RunningReplica { node, replica, progress, .. } in running(cluster) {
        let (topic, id) = (&replica.topic, replica.partition);
        tracing::debug!(
            "{topic}-{} ({id}) on node {node}: {progress:?} of {:?}",
            id.index,
            image.partition(id)
        );
    }
}

/// Returns the end of the visible records that a partition must still have.
pub(super) fn visible_end(cluster: &SimulatedCluster, id: PartitionId) -> Offset {
    cluster.expected.losses.surviving_end(id, cluster.checker.records.max_high_watermark(id))
}

/// Compares the metadata, the leader and the followers of a partition. Logs that are out of service serve nothing and
/// are skipped.
fn check_partition(
    cluster: &SimulatedCluster,
    image: &Image,
    (id, partition): (PartitionId, &Partition),
    running: &[RunningReplica],
) -> Result<(), Violation> {
    let find = |node: NodeId| running.iter().find(|one| one.is(node, id) && one.usable);
    let leader = find(partition.leader).filter(|one| leads(one, id, partition));
    let Some(topic) = topic_of(image, id) else { return Ok(()) };
    check_completeness(cluster, (id, partition), leader, &find)?;
    let Some(leader) = leader else { return Ok(()) };
    let is_complete = |one: &&RunningReplica| !one.replica.may_lack_records();
    let eligible = partition.elr.iter().filter_map(|node| find(*node)).filter(is_complete);
    for one in partition.isr.iter().filter_map(|node| find(*node)).chain(eligible) {
        let (start, end) = (leader.progress.log_start, one.progress.log_end);
        ensure!(
            34,
            cluster.expected.losses.surviving_end(id, start) <= end,
            "{id}: the log of leader {} starts at {start}, and that of {}, in ISR or ELR, ends at {end}: deleted records were not visible",
            leader.node,
            one.node
        );
    }
    let Some((_, maximal)) = leader.replica.in_sync() else { return Ok(()) };
    if partition.isr.len() >= settings::min_isr(image, topic).min(partition.replication_factor()) {
        let missing = partition.isr.iter().chain(&partition.elr).find(|node| !maximal.contains(node));
        ensure!(3, missing.is_none(), "{id}: the maximal ISR {maximal:?} lacks {missing:?} of the metadata");
    }
    if settings::durability(image, topic) != DurabilityLevel::Synced {
        return Ok(());
    }
    let visible = cluster.expected.losses.surviving_end(id, leader.progress.high_watermark);
    // A replica that has lost its data stays in the ISR until the broker has registered again.
    let has_disk = |node: &&NodeId| {
        let knows = !cluster.checker.restarts.is_incomplete_at(**node, id);
        knows
            && cluster.machines.get(node).is_some_and(|machine| {
                !(machine.lost.any_record
                    || machine.lost.some_records
                    || (machine.has_offline_directory() && find(**node).is_none()))
            })
    };
    let counts = |node: &NodeId| partition.isr.contains(node) || partition.elr.contains(node);
    // A damaged replica withdraws from ISR and ELR before it is truncated, and counts until the metadata has that
    // change.
    let is_damaged = |node: &&NodeId| {
        cluster.checker.restarts.is_corrupted(**node, id) && (!counts(node) || find(**node).is_none())
    };
    // A leader that is cut off still waits for a replica that has left ISR and ELR, and was then replaced.
    let has_left =
        |node: &NodeId| !counts(node) && find(*node).is_some_and(|one| restarts::is_replaced(cluster, one));
    // The controller rejects the request to add an earlier process.
    let may_join = |node: &&NodeId| {
        cluster
            .checker
            .records
            .joining
            .get(&(**node, id))
            .is_none_or(|epoch| *epoch == image.broker_epoch(**node))
    };
    let members = maximal.iter().filter(may_join).chain(&partition.isr).filter(has_disk);
    // A move to another log directory closes the replica between two checks.
    let is_moving = |node: &NodeId| cluster.shared.world.has(Choice::DirectoryMoves) && find(*node).is_none();
    for member in members.filter(|node| !is_damaged(node) && !has_left(node) && !is_moving(node)) {
        let synced = cluster.checker.records.durable.get(&(*member, id)).copied();
        let invariant = if maximal.contains(member) { 17 } else { 21 };
        let complete = synced.unwrap_or_default() >= visible;
        ensure!(
            invariant,
            complete,
            "{id}: {member} is in sync and has synced {synced:?}, but the high watermark is {visible}; it is {:?}, the leader {}",
            find(*member).map(|one| one.progress),
            leader.node
        );
    }
    Ok(())
}

/// Leaders, and replicas that may become leaders, have all visible records.
fn check_completeness<'a>(
    cluster: &SimulatedCluster,
    (id, partition): (PartitionId, &Partition),
    leader: Option<&RunningReplica>,
    find: &impl Fn(NodeId) -> Option<&'a RunningReplica>,
) -> Result<(), Violation> {
    let max_high_watermark = visible_end(cluster, id);
    if let Some(leader) = leader {
        let end = leader.progress.log_end;
        ensure!(
            1,
            end >= max_high_watermark,
            "{id}: the log of leader {} ends at {end}, below the high watermark {max_high_watermark}",
            leader.node
        );
    }
    for &member in partition.isr.iter().chain(&partition.elr) {
        // Such a replica does not lead before it has left ISR and ELR.
        if find(member).is_some_and(|one| one.replica.may_lack_records()) {
            continue;
        }
        let dormant = || cluster.is_dormant(member, id).then_some(Offset(0));
        let Some(end) = find(member).map(|one| one.progress.log_end).or_else(dormant) else { continue };
        ensure!(
            2,
            end >= max_high_watermark,
            "{id}: the log of {member}, in ISR or ELR, ends at {end}, below the high watermark {max_high_watermark}: {partition:?}"
        );
    }
    Ok(())
}

/// Reads all logs from start to end.
pub(super) fn scan(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let running = running(cluster);
    let mut scans: BTreeMap<PartitionId, Vec<(NodeId, LogScan)>> = BTreeMap::new();
    for one in &running {
        let id = one.replica.partition;
        let Some(scan) = LogScan::of(&one.replica)? else {
            cluster.checker.records.out_of_service(one.node, id);
            continue;
        };
        cluster.checker.records.compare_with_last(one, &scan, &cluster.expected.losses, |committed| {
            restarts::kept_end(cluster, id, committed)
        })?;
        // The source of a copy may have lost records.
        let from_first =
            cluster.expected.newest().mirrors.state(id.topic).is_none() && scan.start == Offset(0);
        let is_lost =
            |producer| cluster.expected.losses.of(id).may_include(cluster.history.lock().began(producer));
        scan.check_sequences(&format!("{id} on node {}", one.node), from_first, &is_lost)?;
        scans.entry(id).or_default().push((one.node, scan));
    }
    transactions::check_coordinator(cluster, &scans)?;
    let image = cluster.expected.newest();
    for (id, scans) in &scans {
        compare(cluster, *id, scans)?;
        if let Some(partition) = image.partition(*id) {
            check_isr(*id, partition, scans)?;
            // A replica that has found its damage does not lead, and withdraws.
            let withdraws =
                |node| running.iter().any(|one| one.is(node, *id) && one.replica.may_lack_records());
            let members = Vec::from_iter(partition.isr.iter().copied().filter(|node| !withdraws(*node)));
            compaction::check(cluster, *id, &members, scans)?;
        }
    }
    for one in &running {
        let id = one.replica.partition;
        let scan = scans.get(&id).and_then(|scans| scans.iter().find(|(node, _)| *node == one.node));
        if let Some((_, scan)) = scan {
            cluster.checker.records.scans.insert((one.node, id), (one.process_number, scan.clone()));
        }
    }
    Ok(())
}

/// Compares the replicas of a partition with each other, and with records that were visible before.
fn compare(
    cluster: &mut SimulatedCluster,
    id: PartitionId,
    scans: &[(NodeId, LogScan)],
) -> Result<(), Violation> {
    // Leaders first, because their visible records are the reference.
    for leads in [true, false] {
        for (node, scan) in scans.iter().filter(|(_, scan)| scan.progress.leads == leads) {
            cluster.checker.records.compare_with_visible(id, *node, scan, &cluster.expected.losses)?;
        }
    }
    for (at, (node, one)) in scans.iter().enumerate() {
        for (other_node, other) in scans.iter().skip(at + 1) {
            let matched = one.check_common_history(other);
            let what = matched.err().unwrap_or_default();
            ensure!(4, what.is_empty(), "{id} on nodes {node} and {other_node}: {what}");
        }
    }
    Ok(())
}

/// Every member of the ISR has all records below the leader's high watermark.
fn check_isr(id: PartitionId, partition: &Partition, scans: &[(NodeId, LogScan)]) -> Result<(), Violation> {
    let leads = |scan: &LogScan| scan.progress.leads && scan.progress.leader_epoch == partition.leader_epoch;
    let leader = scans.iter().find(|(node, scan)| *node == partition.leader && leads(scan));
    let Some((leader, theirs)) = leader else { return Ok(()) };
    for (node, scan) in scans.iter().filter(|(node, _)| partition.isr.contains(node)) {
        let missing = theirs.first_missing(scan, theirs.progress.high_watermark);
        ensure!(
            5,
            missing.is_none(),
            "{id}: {node} is in the ISR of {leader} and lacks {missing:?}, which is visible"
        );
    }
    Ok(())
}

impl Observed {
    fn compare_with_visible(
        &mut self,
        id: PartitionId,
        node: NodeId,
        scan: &LogScan,
        losses: &Losses,
    ) -> Result<(), Violation> {
        let end = scan.progress.high_watermark.0;
        for (offset, epoch, value) in
            scan.records.iter().filter(|(offset, ..)| *offset < end && !losses.contains(id, *offset))
        {
            if scan.progress.leads {
                self.visible.entry((id, *offset)).or_insert_with(|| (*epoch, value.clone()));
            }
            let first = self.visible.get(&(id, *offset));
            let same = first.is_none_or(|(of, first)| of == epoch && first == value);
            ensure!(
                4,
                same,
                "{id} on node {node}: '{value}' of epoch {epoch} at offset {offset}, which is visible and was {first:?}"
            );
        }
        Ok(())
    }

    /// A leader's log only grows. A follower that has truncated its log has lost no visible record.
    fn compare_with_last(
        &self,
        one: &RunningReplica,
        scan: &LogScan,
        losses: &Losses,
        kept_end: impl Fn(Offset) -> i64,
    ) -> Result<(), Violation> {
        let id = one.replica.partition;
        let Some((process_number, last)) = self
            .scans
            .get(&(one.node, id))
            .filter(|(process_number, _)| *process_number == one.process_number)
        else {
            return Ok(());
        };
        let (then, now) = (last.progress, scan.progress);
        let same = then.leads && now.leads && then.leader_epoch == now.leader_epoch;
        let left = last.records.iter().filter(|(offset, ..)| *offset >= scan.start.0);
        let changed = left.clone().zip(&scan.records).find(|(old, new)| old != new);
        let kept_all = scan.records.len() >= left.count() && changed.is_none();
        let is_compacted = scan.keyed.is_some();
        ensure!(
            18,
            !same || kept_all || is_compacted,
            "{id}: leader {} truncated its log: {changed:?}",
            one.node
        );
        let lost = self.lost(id, last, now.log_end, kept_end(then.high_watermark), losses);
        let (node, end) = (one.node, now.log_end);
        ensure!(
            18,
            lost.is_none() || (is_compacted && !now.leads),
            "{id} on node {node}, process {process_number}, ends at {end} and has lost {lost:?}, which is visible"
        );
        Ok(())
    }

    /// Returns a visible record of an earlier scan that is missing in a log which ends at `end`. Only offsets below
    /// `kept` are compared.
    pub(super) fn lost<'a>(
        &self,
        id: PartitionId,
        last: &'a LogScan,
        end: Offset,
        kept: i64,
        losses: &Losses,
    ) -> Option<&'a Recorded> {
        let below = self.max_high_watermark(id).0.min(kept);
        let mut late = last.records.iter().filter(|(offset, ..)| *offset >= end.0 && *offset < below);
        late.find(|(offset, epoch, value)| {
            !losses.contains(id, *offset)
                && self.visible.get(&(id, *offset)).is_some_and(|(of, first)| of == epoch && first == value)
        })
    }

    /// Records how far a replica is synced.
    pub(super) fn note_synced(&mut self, node: NodeId, replica: &Replica) {
        let now = replica.progress();
        let durable = self.durable.entry((node, replica.partition)).or_default();
        *durable = now.synced_end.max(*durable).min(now.log_end);
    }

    /// A log that is out of service may be truncated at the damage.
    pub(super) fn out_of_service(&mut self, node: NodeId, id: PartitionId) {
        self.scans.remove(&(node, id));
        if let Some((_, _, usable)) = self.last.get_mut(&(node, id)) {
            *usable = false;
        }
    }

    /// Forgets the log of a replica that a reassignment has removed.
    pub(super) fn forget_replica(&mut self, replica: &(NodeId, PartitionId)) {
        self.last.remove(replica);
        self.scans.remove(replica);
    }

    /// Forgets the logs of a node whose disk was replaced.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.durable.retain(|(of, _), _| *of != node);
        self.scans.retain(|(of, _), _| *of != node);
    }

    /// Exchanges what is known of a node's disk and of its old one.
    pub(crate) fn swap_disks(&mut self, node: NodeId) {
        let current: Vec<_> = self.durable.extract_if(.., |(of, _), _| *of == node).collect();
        self.forget(node);
        self.durable.extend(self.durable_on_old_disk.extract_if(.., |(of, _), _| *of == node));
        self.durable_on_old_disk.extend(current);
    }

    /// Returns the highest high watermark of a partition.
    pub(super) fn max_high_watermark(&self, id: PartitionId) -> Offset {
        self.max_high_watermark.get(&id).copied().unwrap_or_default()
    }
}
