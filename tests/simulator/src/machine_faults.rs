//! Faults of disks and clocks. A fault that loses synced records hits one replica at a time, while all others are
//! complete, because replication survives no more.

use std::{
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
use quorate_core::{log::ReadRequest, protocol::batch::Batches};

use super::{
    Violation,
    cluster::SimulatedCluster,
    expected::partitions,
    faults::{STEP, advance, start_node},
    invariants::{self, ensure},
    node::DataLoss,
};

/// Log directory of every node.
pub(super) const RECORDS: &str = "/data/records";

const WAL_HEADER_BYTES: u64 = 44;

/// Time in which a restarted node opens a log.
const LOG_OPEN_TIME: Duration = Duration::from_secs(5);

/// Maximum step of a wall clock in milliseconds. A timestamp may be an hour ahead of the broker's clock.
const STEP_MS: u64 = 600_000;

/// Injects a fault of a disk or a clock.
pub(super) async fn inject(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    let chosen = cluster.rng.below(10);
    let Some(machine) = cluster.machines.get(&node) else { return Ok(()) };
    let disk = machine.disk.clone();
    let what = match chosen {
        0 | 1 => {
            disk.set_sync_delay(Duration::from_millis(20), Duration::from_millis(300));
            "syncs are slow".to_owned()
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
            disk.inject(if cluster.rng.below(2) == 0 { ".log" } else { ".wal" }, Fault::FailSync, 1);
            "the next sync of records fails".to_owned()
        }
        8 if !machine.may_have_torn_tail && is_fully_replicated(cluster)? => {
            return corrupt_log(cluster, node, &disk).await;
        }
        7 if is_fully_replicated(cluster)? => {
            cluster.crash(node, Crash::Process).await;
            cluster.replace_disk(node);
            return start_node(cluster, node).await;
        }
        9 if is_fully_replicated(cluster)? => return corrupt_wal(cluster, node, &disk).await,
        _ => return Ok(()),
    };
    cluster.note(format!("node {node}: {what}"));
    Ok(())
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

/// Restarts a process, and flips a bit in one of its logs before the start. The bit is not in the last batch: a damaged
/// last batch looks like a torn tail, as does any batch that is not known to be synced after a power cut.
async fn corrupt_log(
    cluster: &mut SimulatedCluster,
    node: NodeId,
    disk: &SimulatedDisk,
) -> Result<(), Violation> {
    let Some((id, path, position)) = position_before_last_batch(cluster, node) else { return Ok(()) };
    cluster.crash(node, Crash::Process).await;
    let bit = u8::try_from(cluster.rng.below(8)).unwrap_or(0);
    let flip = || {
        let flipped = disk.flip_bit(&path, position, bit);
        flipped.map_err(|error| Violation::new(38, format!("{}: {error}", path.display())))
    };
    flip()?;
    let content = || read_file(disk, &path, u64::MAX).ok();
    let damaged = content();
    cluster.checker.restarts.log_corrupted(node, id);
    cluster.note(format!("node {node}: a bit flips at {position} in {}", path.display()));
    start_node(cluster, node).await?;
    // A power cut before the log is opened would make the damage look like a torn tail.
    let deadline = cluster.shared.clock.now().plus(LOG_OPEN_TIME);
    while !is_opened(cluster, node, id) && cluster.shared.clock.now() < deadline {
        advance(cluster, STEP).await?;
    }
    // The topic may have been deleted, and created again.
    if !is_opened(cluster, node, id) && content() == damaged {
        cluster.note(format!("node {node}: the bit flips back"));
        flip()?;
    }
    Ok(())
}

/// Cuts the power of a node, and flips a bit in the header of one of its WAL files, which loses all of its entries.
async fn corrupt_wal(
    cluster: &mut SimulatedCluster,
    node: NodeId,
    disk: &SimulatedDisk,
) -> Result<(), Violation> {
    cluster.crash(node, Crash::PowerLoss).await;
    let path = Path::new(RECORDS).join(format!("quorate.{}.wal", cluster.rng.below(2)));
    let flipped = disk.flip_bit(&path, cluster.rng.below(WAL_HEADER_BYTES), 0);
    flipped.map_err(|error| Violation::new(38, format!("{}: {error}", path.display())))?;
    cluster.machines.entry(node).and_modify(|machine| machine.lost.any_record = true);
    cluster.checker.restarts.forget(node);
    cluster.note(format!("node {node}: a bit flips in {}", path.display()));
    start_node(cluster, node).await
}

fn is_opened(cluster: &SimulatedCluster, node: NodeId, id: PartitionId) -> bool {
    let process = cluster.machines.get(&node).and_then(|machine| machine.process.as_ref());
    process.is_some_and(|process| process.broker.partitions.get(id).is_some())
}

/// Returns a random position in a log, before its last batch.
fn position_before_last_batch(
    cluster: &SimulatedCluster,
    node: NodeId,
) -> Option<(PartitionId, PathBuf, u64)> {
    let process = cluster.machines.get(&node)?.process.as_ref()?;
    let replicas = process.broker.partitions.all();
    let at = usize::try_from(cluster.rng.below(replicas.len() as u64)).ok()?;
    let replica = replicas.get(at)?;
    let (folder, bytes) = replica.with_log(|log, _| {
        let request = ReadRequest {
            from: log.start_offset(),
            below: log.end_offset(),
            max_bytes: 1 << 30,
            at_least_one: true,
        };
        Some((log.dir().to_owned(), log.read(request).ok()?.region?.read().ok()?))
    })?;
    let last = Batches::of(&bytes).map_while(Result::ok).last()?.header().size_bytes;
    let most = bytes.len().checked_sub(last).filter(|most| *most > 0)?;
    let names = cluster.machines.get(&node)?.disk.list(&folder).ok()?;
    let first = names.into_iter().find(|name| name.ends_with(".log"))?;
    let path = Path::new(RECORDS).join(folder).join(first);
    Some((replica.partition, path, cluster.rng.below(most as u64)))
}

/// Ends processes that have failed. The only reason for that is a failed sync.
pub(super) async fn kill_failed(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    for node in cluster.nodes() {
        let Some(machine) = cluster.machines.get_mut(&node) else { continue };
        let fatal = machine.process.as_ref().and_then(|process| process.broker.fatal().borrow().clone());
        let Some(fatal) = fatal else { continue };
        let failed = machine.disk.failed_syncs();
        machine.lost.any_record |= failed > machine.failed_syncs;
        ensure!(40, failed > machine.failed_syncs, "node {node} has failed without a failed sync: {fatal}");
        machine.failed_syncs = failed;
        cluster.note(format!("node {node} has failed: {fatal}"));
        cluster.crash(node, Crash::Process).await;
    }
    Ok(())
}
