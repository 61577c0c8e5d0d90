//! Invariant 67: the log of a share coordinator has a snapshot of each share-partition, and little else.

use std::collections::BTreeMap;

use quorate_consensus::ids::{PartitionId, TopicId};
use uuid::Uuid;

use super::{is_asserted, partitions_of};
use crate::{
    Violation,
    cluster::SimulatedCluster,
    invariants::{ensure, records::leader_of, scan::for_each_record},
    topics::SHARE_STATE,
};

/// The record type of a ShareSnapshot. The other one is a ShareUpdate.
const SNAPSHOT: i16 = 0;

/// Group and partition.
type Key = (String, PartitionId);

/// Returns the share-partitions that have a state, in the logs of the coordinators that serve requests.
pub(super) fn live(cluster: &SimulatedCluster) -> Vec<Key> {
    partitions_of(cluster, &SHARE_STATE)
        .into_iter()
        .flat_map(|id| snapshots(cluster, id).into_keys())
        .collect()
}

/// Returns whether an unclean election has removed the snapshot of a share-partition. It then waits for the operator's reset.
pub(super) fn is_lost(cluster: &SimulatedCluster, group: &str, id: PartitionId) -> bool {
    let (logs, key) = (partitions_of(cluster, &SHARE_STATE), (group.to_owned(), id));
    logs.iter().any(|log| has_losses(cluster, *log))
        && logs.iter().all(|log| snapshots(cluster, *log).get(&key).is_none_or(Option::is_none))
}

fn has_losses(cluster: &SimulatedCluster, log: PartitionId) -> bool {
    cluster.expected.losses.of(log).overlaps(0..i64::MAX)
}

pub(in crate::invariants) fn check_snapshots(cluster: &SimulatedCluster) -> Result<(), Violation> {
    let is_checked = |log: &PartitionId| is_asserted(cluster) && !has_losses(cluster, *log);
    for id in partitions_of(cluster, &SHARE_STATE).into_iter().filter(is_checked) {
        let pruned = snapshots(cluster, id).into_iter().find(|(_, snapshot)| snapshot.is_none());
        ensure!(
            67,
            pruned.is_none(),
            "{}-{} has updates without a snapshot: {pruned:?}",
            SHARE_STATE.name,
            id.index
        );
    }
    Ok(())
}

/// Describes a state of a deleted topic, or a log that keeps records which no state needs.
pub(super) fn not_converged(cluster: &SimulatedCluster) -> Option<String> {
    let image = cluster.expected.newest();
    partitions_of(cluster, &SHARE_STATE).into_iter().find_map(|id| {
        let snapshots = snapshots(cluster, id);
        if let Some(key) = snapshots.keys().find(|(_, of)| image.partition(*of).is_none()) {
            return Some(format!("the state of {key:?} remains after the deletion of its topic"));
        }
        let (needed, start) = (snapshots.into_values().min()??, leader_of(cluster, id)?.progress.log_start);
        (start.0 < needed)
            .then(|| format!("{}-{} starts at {start}, not at {needed}", SHARE_STATE.name, id.index))
    })
}

/// Returns the offset of the batch with the last snapshot of each share-partition that does not end with a tombstone.
fn snapshots(cluster: &SimulatedCluster, id: PartitionId) -> BTreeMap<Key, Option<i64>> {
    let mut snapshots = BTreeMap::new();
    let Some(leader) = leader_of(cluster, id) else { return snapshots };
    for_each_record(&leader.replica, |batch, record| match record.key.and_then(parse_key) {
        Some((SNAPSHOT, key)) if record.value.is_none() => _ = snapshots.remove(&key),
        Some((SNAPSHOT, key)) => _ = snapshots.insert(key, Some(batch.base_offset.0)),
        Some((_, key)) if record.value.is_some() => _ = snapshots.entry(key).or_default(),
        _ => {}
    });
    snapshots
}

fn parse_key(key: &[u8]) -> Option<(i16, Key)> {
    let (kind, rest) = key.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (group, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
    let (topic, rest) = rest.split_first_chunk()?;
    let id = PartitionId {
        topic: TopicId(Uuid::from_bytes(*topic)),
        index: i32::from_be_bytes(*rest.first_chunk()?),
    };
    Some((i16::from_be_bytes(*kind), (String::from_utf8_lossy(group).into_owned(), id)))
}
