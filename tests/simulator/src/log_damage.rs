//! Flipped bits in any field of any batch, in one replica of a partition or in several.

use std::{
    ops::Range,
    path::{Path, PathBuf},
};

use quorate_consensus::{
    NodeId,
    ids::{Offset, PartitionId},
    runtime::{
        Disk as _, read_file,
        simulated::{Crash, SimulatedDisk},
    },
};
use quorate_core::protocol::batch::{BatchHeader, Batches};

use super::{
    Violation,
    cluster::SimulatedCluster,
    faults::stop,
    invariants::repairs,
    machine_faults::{cut_power, flip_bit},
};

/// Base offset, length, leader epoch and magic, which no checksum covers. The lowest bytes give the most plausible values.
const UNCHECKED_BYTES: [Range<u64>; 7] = [0..8, 7..8, 8..12, 11..12, 12..16, 15..16, 16..17];

/// More than the elections while a node is down.
const NEW_EPOCHS_MAX: i32 = 64;

/// The log of a running replica.
struct Target {
    node: NodeId,
    id: PartitionId,
    dir: PathBuf,
    is_compacted: bool,
}

/// A batch in a segment.
struct Stored {
    path: PathBuf,
    position: u64,
    bytes: Vec<u8>,
    header: BatchHeader,
    /// The offsets of its segment. The last segment has no end.
    segment: (Offset, Option<Offset>),
}

/// Ends a process in any way, or cuts the power of all nodes, and flips a bit in one of the node's logs.
pub(super) async fn damage_replica(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    let Some(id) = any_partition(cluster, node) else { return Ok(()) };
    let Some(target) = Target::of(cluster, node, id) else { return Ok(()) };
    let acknowledged = repairs::acknowledged(cluster, id)?;
    match cluster.rng.below(4) {
        0 => stop(cluster, node).await?,
        1 => cluster.crash(node, Crash::Process).await,
        _ => cut_power(cluster, node).await,
    }
    target.damage(cluster)?;
    repairs::watch(cluster, id, acknowledged);
    Ok(())
}

/// Ends all processes, and flips a bit in each replica of one of the node's partitions.
pub(super) async fn damage_all_replicas(
    cluster: &mut SimulatedCluster,
    node: NodeId,
) -> Result<(), Violation> {
    let Some(id) = any_partition(cluster, node) else { return Ok(()) };
    let targets: Vec<Target> =
        cluster.nodes().into_iter().filter_map(|node| Target::of(cluster, node, id)).collect();
    let acknowledged = repairs::acknowledged(cluster, id)?;
    cluster.expected.permit_loss(id);
    match cluster.rng.below(4) {
        0 => cluster.crash_all(Crash::Process).await,
        1 => cluster.crash_all(Crash::PowerLoss).await,
        // Recovery reads nothing then, and the damage is found in service.
        _ => {
            for target in &targets {
                stop(cluster, target.node).await?;
            }
        }
    }
    targets.iter().try_for_each(|target| target.damage(cluster))?;
    repairs::watch(cluster, id, acknowledged);
    Ok(())
}

fn any_partition(cluster: &SimulatedCluster, node: NodeId) -> Option<PartitionId> {
    let replicas = cluster.machines.get(&node)?.process.as_ref()?.broker.partitions.all();
    cluster.any_of(&replicas.iter().map(|replica| replica.partition).collect::<Vec<_>>())
}

impl Target {
    fn of(cluster: &SimulatedCluster, node: NodeId, id: PartitionId) -> Option<Self> {
        let replica = cluster.machines.get(&node)?.process.as_ref()?.broker.partitions.get(id)?;
        let dir = replica.with_log(|log, _| log.dir().to_owned());
        Some(Self { node, id, dir, is_compacted: replica.settings().compacted })
    }

    /// Flips a bit while the node is down.
    fn damage(&self, cluster: &mut SimulatedCluster) -> Result<(), Violation> {
        let Some(disk) = cluster.machines.get(&self.node).map(|machine| machine.disk.clone()) else {
            return Ok(());
        };
        let batches = stored_batches(&disk, &self.dir).unwrap_or_default();
        let rng = &cluster.rng;
        let at = if rng.below(4) == 0 {
            batches.len().saturating_sub(1)
        } else {
            rng.below(batches.len() as u64) as usize
        };
        let Some(batch) = batches.get(at) else { return Ok(()) };
        let field = UNCHECKED_BYTES.get(rng.below(2 * UNCHECKED_BYTES.len() as u64) as usize);
        let field = field.cloned().unwrap_or(0..batch.bytes.len() as u64);
        let (byte, bit) = (field.start + rng.below(field.end - field.start), rng.below(8) as u8);
        let mut flipped = batch.bytes.clone();
        flipped.get_mut(byte as usize).into_iter().for_each(|byte| *byte ^= 1 << bit);
        let neighbours = (at.checked_sub(1).and_then(|at| batches.get(at)), batches.get(at + 1));
        if BatchHeader::parse(&flipped)
            .is_ok_and(|flipped| self.stays_valid(cluster, &disk, batch, &flipped, neighbours))
        {
            return Ok(());
        }
        flip_bit(cluster, self.node, &disk, (&batch.path, batch.position + byte), bit)?;
        cluster.checker.restarts.log_corrupted(self.node, self.id);
        Ok(())
    }

    /// Returns whether a broker could have written the flipped batch, so that no check can find it: its offsets lie in a gap of a
    /// compacted log, or its leader epoch lies between those of its neighbours and is in no checkpoint yet.
    fn stays_valid(
        &self,
        cluster: &SimulatedCluster,
        disk: &SimulatedDisk,
        batch: &Stored,
        flipped: &BatchHeader,
        (before, after): (Option<&Stored>, Option<&Stored>),
    ) -> bool {
        let exists = |path: PathBuf| disk.exists(&path).unwrap_or(true);
        let is_checkpointed = exists(self.dir.with_file_name(".kafka_cleanshutdown"));
        if flipped.leader_epoch != batch.header.leader_epoch {
            let current = cluster.expected.newest().partition(self.id).map_or(0, |now| now.leader_epoch.0);
            let min = before.map_or(0, |before| before.header.leader_epoch.0);
            let max = after.map_or(current + NEW_EPOCHS_MAX, |after| after.header.leader_epoch.0);
            return !is_checkpointed && (min..=max).contains(&flipped.leader_epoch.0);
        }
        let start = before.map(|before| before.header.next_offset()).unwrap_or_default().max(batch.segment.0);
        let may_have_gaps = (self.is_compacted && !is_checkpointed) || exists(self.dir.join("offset-gaps"));
        let end = after.map(|after| after.header.base_offset).into_iter().chain(batch.segment.1).min();
        let end = end.unwrap_or(if may_have_gaps { Offset(i64::MAX) } else { batch.header.next_offset() });
        flipped.base_offset != batch.header.base_offset
            && start <= flipped.base_offset
            && flipped.next_offset() <= end
    }
}

/// Returns the batches of a log, in each segment up to the first invalid header.
fn stored_batches(disk: &SimulatedDisk, dir: &Path) -> Option<Vec<Stored>> {
    let names = disk.list(dir).ok()?;
    let bases: Vec<i64> = names.iter().filter_map(|name| name.strip_suffix(".log")?.parse().ok()).collect();
    let mut stored = Vec::new();
    for (at, base) in bases.iter().enumerate() {
        let (path, mut position) = (dir.join(format!("{base:020}.log")), 0);
        let segment = (Offset(*base), bases.get(at + 1).copied().map(Offset));
        for batch in Batches::of(&read_file(disk, &path, u64::MAX).ok()?).map_while(Result::ok) {
            let (bytes, header) = (batch.bytes().to_vec(), *batch.header());
            stored.push(Stored { path: path.clone(), position, bytes, header, segment });
            position += header.size_bytes as u64;
        }
    }
    Some(stored)
}
