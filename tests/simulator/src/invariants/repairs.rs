//! The invariant of repairs: an acknowledged batch that has an intact copy on some disk after damage keeps one, also if an unclean
//! election takes it out of the log.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    NodeId,
    ids::PartitionId,
    runtime::{Disk as _, read_file},
};
use quorate_core::protocol::batch::{Batch, BatchHeader};

use super::{Violation, ensure, records::leader_of, scan::LogScan};
use crate::{
    cluster::SimulatedCluster,
    expected::topic_of,
    mirrors::topics::GROWING,
    node::Machine,
    topics::{BRIEF, LOOSE, SHARE_STATE},
};

/// State of the check.
#[derive(Default)]
pub(crate) struct Observed {
    /// The batches of each damaged partition, and its replicas at that time.
    watched: BTreeMap<PartitionId, (Vec<BatchHeader>, Vec<NodeId>)>,
}

impl Observed {
    /// Ends the check before a fault that destroys copies itself.
    pub(crate) fn forget(&mut self) {
        self.watched.clear();
    }
}

/// Returns the visible batches of a partition whose topic promises to keep them on the disks.
pub(crate) fn acknowledged(
    cluster: &SimulatedCluster,
    id: PartitionId,
) -> Result<Vec<BatchHeader>, Violation> {
    let Some(leader) = leader_of(cluster, id) else { return Ok(Vec::new()) };
    let (settings, topic) = (leader.replica.settings(), &*leader.replica.topic);
    if !settings.is_synced()
        || settings.compacted
        || cluster.shared.tiering.is_some()
        || [BRIEF.name, GROWING.name, LOOSE.name, SHARE_STATE.name].contains(&topic)
    {
        return Ok(Vec::new());
    }
    let mut batches = LogScan::of(&leader.replica)?.map(|scan| scan.batches).unwrap_or_default();
    batches.retain(|batch| batch.next_offset() <= leader.progress.high_watermark);
    Ok(batches)
}

/// Adds the `acknowledged` batches to the check, after a partition was damaged. Those without an intact copy leave it.
pub(crate) fn watch(cluster: &mut SimulatedCluster, id: PartitionId, acknowledged: Vec<BatchHeader>) {
    let Some(replicas) = cluster.expected.newest().partition(id).map(|now| now.replicas.to_vec()) else {
        return;
    };
    let intact = intact_checksums(cluster, id);
    let (batches, _) = cluster.checker.repairs.watched.entry(id).or_insert((Vec::new(), replicas));
    batches.extend(acknowledged);
    batches.retain(|batch| intact.contains(&batch.crc));
}

/// Ends the check of a partition that is deleted or reassigned, which deletes directories.
pub(super) fn forget_removed(cluster: &mut SimulatedCluster) {
    let image = cluster.expected.newest();
    let watched = &mut cluster.checker.repairs.watched;
    watched.retain(|id, (_, replicas)| image.partition(*id).is_some_and(|now| *now.replicas == **replicas));
}

pub(super) fn check(cluster: &SimulatedCluster) -> Result<(), Violation> {
    // The batches of a node that is down may be only in its WAL. Injected errors would hit the reads of this check.
    let is_healed = cluster.history.lock().finishing;
    if cluster
        .machines
        .values()
        .any(|machine| machine.process.is_none() || (machine.has_io_errors && !is_healed))
    {
        return Ok(());
    }
    for (id, (batches, _)) in
        cluster.checker.repairs.watched.iter().filter(|(_, (batches, _))| !batches.is_empty())
    {
        let intact = intact_checksums(cluster, *id);
        let destroyed =
            batches.iter().find(|batch| !intact.contains(&batch.crc)).map(|batch| batch.base_offset);
        ensure!(
            50,
            destroyed.is_none(),
            "{id}: the last intact copy of the batch at {destroyed:?} was destroyed"
        );
    }
    Ok(())
}

/// Returns the checksums of the valid batches in all segments of a partition, also in kept and stray ones.
fn intact_checksums(cluster: &SimulatedCluster, id: PartitionId) -> BTreeSet<u32> {
    let mut checksums = BTreeSet::new();
    let Some(name) =
        topic_of(&cluster.expected.newest(), id).map(|topic| format!("{}-{}", topic.name, id.index))
    else {
        return checksums;
    };
    let is_own =
        |dir: &String| *dir == name || (dir.starts_with(&format!("{name}.")) && dir.ends_with("-stray"));
    for machine @ Machine { disk, .. } in cluster.machines.values() {
        for (_, dir) in machine.entries().into_iter().filter(|(name, _)| is_own(name)) {
            for file in disk.list(&dir).unwrap_or_default().into_iter().filter(|file| file.ends_with(".log"))
            {
                add_checksums(
                    &read_file(disk, &dir.join(file), u64::MAX).unwrap_or_default(),
                    &mut checksums,
                );
            }
        }
    }
    checksums
}

fn add_checksums(mut bytes: &[u8], checksums: &mut BTreeSet<u32>) {
    while let Some((_, after_byte)) = bytes.split_first() {
        let valid = Batch::split_first(bytes).ok().filter(|(batch, _)| batch.check_crc().is_ok());
        checksums.extend(valid.as_ref().map(|(batch, _)| batch.header().crc));
        bytes = valid.map_or(after_byte, |(_, rest)| rest);
    }
}
