//! Invariants of log compaction: a log has the newest visible record of each key, and the last batch of each producer.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::{
    NodeId,
    ids::{Offset, PartitionId, ProducerId},
    runtime::Moment,
};
use quorate_core::metadata::mirror::MirrorState;

use super::{
    Violation, ensure,
    records::RunningReplica,
    scan::{KeyedRecord, LogScan},
};
use crate::{
    cluster::SimulatedCluster,
    losses::Lost,
    topics::{DELETE_RETENTION, LATEST},
};

/// A tombstone may be cleaned this long before a scan finds it.
const SCAN_DELAY: Duration = Duration::from_millis(800);

/// State of the checks.
#[derive(Default)]
pub(super) struct Observed {
    newest: BTreeMap<(PartitionId, String), Newest>,
    /// The high watermark of the last scan by [`observe`].
    observed_end: BTreeMap<PartitionId, Offset>,
}

/// The newest visible record of a key.
#[derive(Clone, Copy, Debug)]
struct Newest {
    offset: i64,
    commit: Offset,
    has_value: bool,
    found_at: Moment,
}

/// Records what a leader has made visible. It may not lead at the next scan of all logs, and tombstones expire meanwhile.
pub(super) fn observe(cluster: &mut SimulatedCluster, leader: &RunningReplica) -> Result<(), Violation> {
    let (observed, id, end) =
        (&mut cluster.checker.compaction, leader.replica.partition, leader.progress.high_watermark);
    if *leader.replica.topic == *LATEST.name
        && observed.observed_end.insert(id, end) != Some(end)
        && let Some(scan) = LogScan::of(&leader.replica)?
    {
        observed.add_visible(id, &scan, cluster.shared.clock.now());
    }
    Ok(())
}

/// Checks the logs of these `members` of the ISR.
pub(super) fn check(
    cluster: &mut SimulatedCluster,
    id: PartitionId,
    members: &[NodeId],
    scans: &[(NodeId, LogScan)],
) -> Result<(), Violation> {
    let now = cluster.shared.clock.now();
    let observed = &mut cluster.checker.compaction;
    // Followers too: a tombstone may become visible and expire between two scans that find a leader.
    for (_, scan) in scans {
        observed.add_visible(id, scan, now);
    }
    let lost = cluster.expected.losses.of(id);
    // The log cleaner uses the wall clock.
    let is_clock_steady = !cluster.faults.iter().any(|(_, fault)| fault.contains("wall clock"));
    // A copied tombstone may have begun to age in the source.
    let knows_ages = is_clock_steady && cluster.expected.newest().mirrors.state(id.topic).is_none();
    // A copy has the producers of its source.
    let other = cluster.shared.site.as_ref().map(|site| site.sites.history(site.side.other()));
    let histories = other.iter().chain([&cluster.history]);
    let granted = histories.flat_map(|history| history.lock().transactions.epochs.clone()).collect();
    for (node, scan) in scans.iter().filter(|(node, _)| members.contains(node)) {
        let Some(keyed) = &scan.keyed else { continue };
        let last: BTreeMap<&String, i64> = keyed.iter().map(|record| (&record.key, record.offset)).collect();
        let newest = cluster.checker.compaction.newest.iter().filter(|((of, _), _)| *of == id);
        for ((_, key), newest) in newest.filter(|(_, one)| !lost.overlaps(one.offset..one.commit.0 + 1)) {
            let found = last.get(key).copied();
            let age = now.since(newest.found_at);
            let is_expired = !newest.has_value && (!knows_ages || age + SCAN_DELAY >= DELETE_RETENTION);
            let is_right = match found {
                Some(offset) => offset >= newest.offset,
                None => is_expired,
            };
            ensure!(
                34,
                is_right,
                "{id} on node {node}: the last record of {key} is at offset {found:?}, but {newest:?} was visible"
            );
        }
        // A follower drops the source's producers only before it would use them: with its first later batch, or when it leads.
        let promotion = cluster.expected.newest().mirrors.partition(id).and_then(|one| one.promotion);
        let last_epoch = scan.batches.last().map(|batch| batch.leader_epoch.0);
        let has_dropped =
            scan.progress.leads || promotion.is_none_or(|at| last_epoch >= Some(at.leader_epoch));
        // After a resync, a snapshot can restore the producers that the promotion has dropped. None of them can write to a copy.
        let is_copy = cluster.expected.newest().mirrors.state(id.topic).is_some_and(MirrorState::is_copy);
        if has_dropped && !is_copy {
            check_producers(id, *node, scan, lost, &granted)?;
        }
    }
    Ok(())
}

/// The log has the batch with the last sequence number of each producer, unless a later one is lost. A truncation can restore
/// the state of a fenced epoch, whose batch the cleaner has removed: `granted` has the epochs of InitProducerId.
fn check_producers(
    id: PartitionId,
    node: NodeId,
    scan: &LogScan,
    lost: &Lost,
    granted: &BTreeMap<ProducerId, i16>,
) -> Result<(), Violation> {
    let has_batch = |last: Offset| scan.batches.iter().any(|batch| batch.last_offset() == last);
    let missing = scan.last_offsets.iter().find(|(producer, epoch, last)| {
        !has_batch(*last) && !lost.overlaps(last.0..i64::MAX) && granted.get(producer) <= Some(epoch)
    });
    ensure!(
        34,
        missing.is_none(),
        "{id} on node {node}: the last batch of a producer is missing: {missing:?}"
    );
    Ok(())
}

impl Observed {
    fn add_visible(&mut self, id: PartitionId, scan: &LogScan, now: Moment) {
        for KeyedRecord { key, offset, commit, has_value, .. } in
            scan.keyed.iter().flatten().filter(|record| record.is_visible)
        {
            let record = Newest { offset: *offset, commit: *commit, has_value: *has_value, found_at: now };
            let newest = self.newest.entry((id, key.clone())).or_insert(record);
            if newest.offset < record.offset {
                *newest = record;
            }
        }
    }
}
