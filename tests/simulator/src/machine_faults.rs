//! Faults of disks and clocks. A fault that loses synced records hits one replica at a time, while all others are
//! complete, because replication survives no more.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_consensus::{
    NodeId,
    ids::PartitionId,
    runtime::{
        Disk as _, read_file,
        simulated::{Crash, Fault, SimulatedDisk},
    },
};
use quorate_core::protocol::batch::Batches;

use super::{
    Violation,
    cluster::SimulatedCluster,
    expected::partitions,
    faults::{STEP, advance, heal, start_node},
    invariants::{self, ensure},
    node::DataLoss,
};

/// Log directory of every node.
pub(super) const RECORDS: &str = "/data/records";

const WAL_HEADER_BYTES: u64 = 44;

/// The bytes of a batch with its base offset and its leader epoch. No checksum covers them, so only the next batch shows damage.
const UNCHECKED_BYTES: [Range<usize>; 2] = [0..8, 12..16];

/// Maximum step of a wall clock in milliseconds. A timestamp may be an hour ahead of the broker's clock.
const STEP_MS: u64 = 600_000;

/// Time in which most healed clusters are fully replicated again.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(4);

/// Injects a fault of a disk or a clock.
pub(super) async fn inject(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    let chosen = cluster.rng.below(10);
    let Some(machine) = cluster.machines.get(&node) else { return Ok(()) };
    let disk = machine.disk.clone();
    let what = match chosen {
        0 | 1 => {
            slow_down_syncs(cluster, node);
            return Ok(());
        }
        2 => {
            // Up to more than `replica.lag.time.max.ms`, so that replicas leave the ISR.
            disk.set_sync_delay(Duration::from_millis(500), Duration::from_millis(1500));
            "syncs are very slow".to_owned()
        }
        3 => {
            disk.inject("/data", Fault::HangSync, 1);
            "a sync hangs".to_owned()
        }
        4 => {
            let left = cluster.rng.below(40_000);
            disk.set_capacity(Some(disk.used_bytes() + left));
            format!("{left} bytes of disk space are left")
        }
        5 => {
            let by = i64::try_from(cluster.rng.below(STEP_MS)).unwrap_or(0);
            let by = if cluster.rng.below(2) == 0 { by } else { -by };
            machine.step_wall_clock(by);
            format!("the wall clock steps by {by} ms")
        }
        6 if is_fully_replicated(cluster)? => {
            fail_next_sync(cluster, node);
            return Ok(());
        }
        7 if is_fully_replicated(cluster)? => return replace_disk(cluster, node).await,
        8 if is_fully_replicated(cluster)? => return corrupt_log(cluster, node, &disk).await,
        9 if is_fully_replicated(cluster)? => return corrupt_wal(cluster, node, &disk).await,
        _ => return Ok(()),
    };
    cluster.note(format!("node {node}: {what}"));
    Ok(())
}

/// The node's replicas stay in the ISR.
pub(super) fn slow_down_syncs(cluster: &mut SimulatedCluster, node: NodeId) {
    let Some(machine) = cluster.machines.get(&node) else { return };
    machine.disk.set_sync_delay(Duration::from_millis(20), Duration::from_millis(300));
    cluster.note(format!("node {node}: syncs are slow"));
}

pub(super) fn fail_next_sync(cluster: &mut SimulatedCluster, node: NodeId) {
    let Some(machine) = cluster.machines.get(&node) else { return };
    machine.disk.inject(if cluster.rng.below(2) == 0 { ".log" } else { ".wal" }, Fault::FailSync, 1);
    cluster.note(format!("node {node}: the next sync of records fails"));
}

pub(super) async fn replace_disk(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    cluster.crash(node, Crash::Process).await;
    cluster.replace_disk(node);
    start_node(cluster, node).await
}

/// Heals all faults. Returns whether the cluster has records and is fully replicated soon after.
pub(super) async fn restore_replication(cluster: &mut SimulatedCluster) -> Result<bool, Violation> {
    heal(cluster).await?;
    let deadline = cluster.shared.clock.now().plus(REPLICATION_TIMEOUT);
    while cluster.shared.clock.now() < deadline {
        advance(cluster, STEP * 10).await?;
        if cluster.history.lock().acked() > 0 && is_fully_replicated(cluster)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether every replica of every partition is in the ISR, runs, and is readable from start to end.
fn is_fully_replicated(cluster: &SimulatedCluster) -> Result<bool, Violation> {
    let image = cluster.expected.newest();
    if cluster.checker.restarts.is_incomplete() {
        return Ok(false);
    }
    for machine in cluster.machines.values() {
        let Some(process) = &machine.process else { return Ok(false) };
        if machine.lost != DataLoss::default() || machine.disk.failed_syncs() != machine.failed_syncs {
            return Ok(false);
        }
        for (id, partition) in partitions(&image).filter(|(_, partition)| partition.has_replica(machine.node))
        {
            if process.broker.partitions.is_dormant(id) && partition.isr.len() == partition.replicas.len() {
                continue;
            }
            let replica = process.broker.partitions.get(id);
            let Some(replica) = replica.filter(|_| partition.isr.len() == partition.replicas.len()) else {
                return Ok(false);
            };
            if !invariants::can_be_read(&replica)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Ends a process, or cuts the power of its node or of all nodes, and flips a bit in one of its logs.
async fn corrupt_log(
    cluster: &mut SimulatedCluster,
    node: NodeId,
    disk: &SimulatedDisk,
) -> Result<(), Violation> {
    let Some((id, dir)) = any_log(cluster, node) else { return Ok(()) };
    match cluster.rng.below(3) {
        0 => cluster.crash(node, Crash::Process).await,
        _ => cut_power(cluster, node).await,
    }
    let Some((path, position)) = any_position(cluster, disk, &dir) else { return Ok(()) };
    flip_bit(cluster, node, disk, (&path, position))?;
    cluster.checker.restarts.log_corrupted(node, id);
    Ok(())
}

/// Cuts the power, and flips a bit in the header of a WAL file of the node, which loses all of its entries.
async fn corrupt_wal(
    cluster: &mut SimulatedCluster,
    node: NodeId,
    disk: &SimulatedDisk,
) -> Result<(), Violation> {
    cut_power(cluster, node).await;
    let path = Path::new(RECORDS).join(format!("quorate.{}.wal", cluster.rng.below(2)));
    let position = cluster.rng.below(WAL_HEADER_BYTES);
    flip_bit(cluster, node, disk, (&path, position))?;
    cluster.machines.entry(node).and_modify(|machine| machine.lost.any_record = true);
    cluster.checker.restarts.forget(node);
    Ok(())
}

/// Cuts the power of a node, or of all nodes.
pub(super) async fn cut_power(cluster: &mut SimulatedCluster, node: NodeId) {
    match cluster.rng.below(3) {
        0 => cluster.crash(node, Crash::PowerLoss).await,
        _ => cluster.crash_all(Crash::PowerLoss).await,
    }
}

fn flip_bit(
    cluster: &mut SimulatedCluster,
    node: NodeId,
    disk: &SimulatedDisk,
    (path, position): (&Path, u64),
) -> Result<(), Violation> {
    let bit = u8::try_from(cluster.rng.below(8)).unwrap_or(0);
    cluster.note(format!("node {node}: a bit flips at {position} in {}", path.display()));
    let flipped = disk.flip_bit(path, position, bit);
    flipped.map_err(|error| Violation::new(38, format!("{}: {error}", path.display())))
}

/// Returns a random replica of a node, and its directory.
fn any_log(cluster: &SimulatedCluster, node: NodeId) -> Option<(PartitionId, PathBuf)> {
    let replicas = cluster.machines.get(&node)?.process.as_ref()?.broker.partitions.all();
    let replica = replicas.get(usize::try_from(cluster.rng.below(replicas.len() as u64)).ok()?)?;
    Some((replica.partition, replica.with_log(|log, _| log.dir().to_owned())))
}

/// Returns a random position in a random segment.
fn any_position(cluster: &SimulatedCluster, disk: &SimulatedDisk, dir: &Path) -> Option<(PathBuf, u64)> {
    let below = |count: usize| usize::try_from(cluster.rng.below(count as u64)).ok();
    let mut names = disk.list(dir).ok()?;
    names.retain(|name| name.ends_with(".log"));
    let path = dir.join(names.get(below(names.len())?)?);
    let bytes = read_file(disk, &path, u64::MAX).ok()?;
    let sizes: Vec<usize> =
        Batches::of(&bytes).map_while(Result::ok).map(|batch| batch.header().size_bytes).collect();
    let (last, before) = sizes.split_last()?;
    let last_start: usize = before.iter().sum();
    let position = below(last_start + last)?;
    let in_last = position.checked_sub(last_start);
    let is_unchecked = in_last.is_some_and(|at| UNCHECKED_BYTES.iter().any(|bytes| bytes.contains(&at)));
    (!is_unchecked).then_some((path, position as u64))
}

/// Ends processes that have failed. The only reason for that is a failed sync.
pub(super) async fn kill_failed(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    for node in cluster.nodes() {
        let Some(machine) = cluster.machines.get_mut(&node) else { continue };
        let Some(fatal) = machine.fatal() else { continue };
        let failed = machine.disk.failed_syncs();
        machine.lost.any_record |= failed > machine.failed_syncs;
        ensure!(40, failed > machine.failed_syncs, "node {node} has failed without a failed sync: {fatal}");
        machine.failed_syncs = failed;
        cluster.note(format!("node {node} has failed: {fatal}"));
        cluster.crash(node, Crash::Process).await;
    }
    Ok(())
}
