//! Faults of disks and clocks. A fault that loses synced records begins while all replicas are complete.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_consensus::{
    NodeId,
    runtime::{
        read_file,
        simulated::{Crash, Fault, SimulatedDisk},
    },
};

use super::{
    Choice::{self, ClockSteps, DataLosses, FullDisks, IoErrors, SlowDisks},
    Violation,
    cluster::SimulatedCluster,
    expected::partitions,
    faults::{STEP, advance, heal, start_node},
    invariants::{self, ensure},
    log_damage::damage_replica,
    node::{DataLoss, Machine},
};

const WAL_HEADER_BYTES: u64 = 44;

/// Maximum step of a wall clock in milliseconds. A timestamp may be an hour ahead of the broker's clock.
const STEP_MS: u64 = 600_000;

/// Time in which most healed clusters are fully replicated again.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(4);

/// Injects a fault of a disk or a clock.
pub(super) async fn inject(
    cluster: &mut SimulatedCluster,
    kind: Choice,
    node: NodeId,
) -> Result<(), Violation> {
    let chosen = (kind, cluster.rng.below(4));
    let Some(machine) = cluster.machines.get(&node) else { return Ok(()) };
    let disk = machine.disk.clone();
    let what = match chosen {
        (SlowDisks, 0 | 1) => {
            slow_down_syncs(cluster, node);
            return Ok(());
        }
        (SlowDisks, 2) => {
            // Up to more than `replica.lag.time.max.ms`, so that replicas leave the ISR.
            disk.set_sync_delay(Duration::from_millis(500), Duration::from_millis(1500));
            "syncs are very slow".to_owned()
        }
        (SlowDisks, _) => {
            disk.inject("/data", Fault::HangSync, 1);
            "a sync hangs".to_owned()
        }
        (FullDisks, _) => {
            let left = cluster.rng.below(40_000);
            disk.set_capacity(Some(disk.used_bytes() + left));
            format!("{left} bytes of disk space are left")
        }
        (ClockSteps, _) => {
            let by = i64::try_from(cluster.rng.below(STEP_MS)).unwrap_or(0);
            let by = if cluster.rng.below(2) == 0 { by } else { -by };
            machine.step_wall_clock(by);
            format!("the wall clock steps by {by} ms")
        }
        (IoErrors, variant) => {
            let (reads, writes) = match variant {
                0 => (0, 1),
                1 => (u32::MAX, u32::MAX),
                2 => (u32::MAX, 0),
                _ => (1 << cluster.rng.below(4), 0),
            };
            let dir = any_log_dir(cluster);
            disk.inject(&dir, Fault::FailRead, reads);
            disk.inject(&dir, Fault::FailWrite, writes);
            cluster.machines.entry(node).and_modify(|machine| machine.has_io_errors = true);
            format!("{reads} reads and {writes} writes fail in {dir}")
        }
        (DataLosses, _) if !is_fully_replicated(cluster)? => return Ok(()),
        (DataLosses, 0) => {
            fail_next_sync(cluster, node, &[".log", ".wal"]);
            return Ok(());
        }
        (DataLosses, 1) => return replace_disk(cluster, node).await,
        (DataLosses, 2) => return damage_replica(cluster, node).await,
        (DataLosses, _) if cluster.shared.topology.brokers.contains(&node) => {
            return corrupt_wal(cluster, node, &disk).await;
        }
        _ => return Ok(()),
    };
    cluster.note(format!("node {node}: {what}"));
    Ok(())
}

fn any_log_dir(cluster: &SimulatedCluster) -> String {
    let dirs = Vec::from_iter(&cluster.shared.topology.log_dirs);
    cluster.any_of(&dirs).map(|dir| dir.display().to_string()).unwrap_or_default()
}

/// The node's replicas stay in the ISR.
pub(super) fn slow_down_syncs(cluster: &mut SimulatedCluster, node: NodeId) {
    let Some(machine) = cluster.machines.get(&node) else { return };
    machine.disk.set_sync_delay(Duration::from_millis(20), Duration::from_millis(300));
    cluster.note(format!("node {node}: syncs are slow"));
}

/// Picks the kind of file from `suffixes`.
pub(super) fn fail_next_sync(cluster: &mut SimulatedCluster, node: NodeId, suffixes: &[&str]) {
    let Some(machine) = cluster.machines.get(&node) else { return };
    machine.disk.inject(cluster.any_of(suffixes).unwrap_or_default(), Fault::FailSync, 1);
    cluster.checker.repairs.forget();
    cluster.note(format!("node {node}: the next sync of records fails"));
}

pub(super) async fn replace_disk(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    if !cluster.shared.logs.survives_loss_of(node) {
        return Ok(());
    }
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
    if cluster.checker.restarts.is_incomplete() || !cluster.shared.logs.has_all_votes(&cluster.consensus()) {
        return Ok(false);
    }
    for machine in cluster.machines.values() {
        let Some(process) = &machine.process else { return Ok(false) };
        if machine.lost != DataLoss::default()
            || machine.disk.failed_syncs() != machine.failed_syncs
            || machine.has_offline_directory()
        {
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

/// Cuts the power, and flips a bit in the header of a WAL file of the node, which loses all of its entries.
async fn corrupt_wal(
    cluster: &mut SimulatedCluster,
    node: NodeId,
    disk: &SimulatedDisk,
) -> Result<(), Violation> {
    cut_power(cluster, node).await;
    let path = Path::new(&any_log_dir(cluster)).join(format!("quorate.{}.wal", cluster.rng.below(2)));
    let position = cluster.rng.below(WAL_HEADER_BYTES);
    flip_bit(cluster, node, disk, (&path, position), cluster.rng.below(8) as u8)?;
    cluster.checker.repairs.forget();
    cluster.machines.entry(node).and_modify(Machine::lose_log_dir);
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

pub(super) fn flip_bit(
    cluster: &mut SimulatedCluster,
    node: NodeId,
    disk: &SimulatedDisk,
    (path, position): (&Path, u64),
    bit: u8,
) -> Result<(), Violation> {
    cluster.note(format!("node {node}: bit {bit} flips at {position} in {}", path.display()));
    let flipped = disk.flip_bit(path, position, bit);
    flipped.map_err(|error| Violation::new(38, format!("{}: {error}", path.display())))
}

/// Ends the injected errors of a disk. Returns whether it may have had some.
pub(super) fn repair_disk(machine: &mut Machine) -> bool {
    let has_failed_sync =
        std::mem::replace(&mut machine.failed_syncs, machine.disk.failed_syncs()) < machine.failed_syncs;
    if has_failed_sync {
        machine.lose_log_dir();
    }
    machine.disk.heal();
    std::mem::take(&mut machine.has_io_errors) || has_failed_sync
}

/// Ends processes that have failed. The only reason for that is an error of the disk.
pub(super) async fn kill_failed(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    for node in cluster.nodes() {
        let Some(machine) = cluster.machines.get_mut(&node) else { continue };
        let Some(fatal) = machine.fatal() else { continue };
        // A log directory must name its cluster before it is used.
        let is_new = |dir: &PathBuf| {
            let file = read_file(&machine.disk, &dir.join("meta.properties"), u64::MAX);
            file.is_ok_and(|file| !String::from_utf8_lossy(&file).contains("cluster.id"))
        };
        let is_full_at_first =
            fatal.ends_with("no storage space") && cluster.shared.topology.log_dirs.iter().any(is_new);
        let has_cause = repair_disk(machine) || is_full_at_first;
        ensure!(40, has_cause, "node {node} has failed without an error of its disk: {fatal}");
        cluster.note(format!("node {node} has failed: {fatal}"));
        cluster.crash(node, Crash::Process).await;
    }
    Ok(())
}
