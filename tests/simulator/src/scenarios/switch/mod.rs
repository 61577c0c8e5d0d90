//! Aims faults at the steps of the operator's switches. Most steps last milliseconds, so random faults miss them.

mod aim;

use std::{sync::Arc, time::Duration};

use quorate_consensus::{LogIndex, NodeId, runtime::simulated::Crash};
use quorate_core::metadata::{
    adoption::LogState,
    switch::{Switch, SwitchMode, SwitchStep},
};

pub use self::aim::Aim;
use self::aim::{Fault, Role, Step};
use crate::{
    Violation, client,
    cluster::SimulatedCluster,
    faults::{advance, advance_until, heal},
    logs::ENTRY_BYTES_MAX,
    machine_faults::slow_down_syncs,
};

/// Time to wait for a step: enough for several switches.
const STEP_TIMEOUT: Duration = Duration::from_secs(6);

/// Size of a chunk that fills an entry.
const FULL_CHUNK_BYTES: usize = ENTRY_BYTES_MAX - 16;

/// Waits for a step and injects its fault. Records the aim if the fault has occurred as described.
pub(super) async fn play(cluster: &mut SimulatedCluster, aim: Option<Aim>) -> Result<(), Violation> {
    let Some(aim) = aim.or_else(|| cluster.any_of(&Aim::all())) else { return Ok(()) };
    // A switch needs all voters.
    heal(cluster).await?;
    // With a slow disk, record and image are written some steps later.
    if cluster.rng.below(2) == 0 {
        slow_down_syncs(cluster, cluster.any_node());
    }
    let is_due = |cluster: &SimulatedCluster| step(cluster) == Some(aim.step) && cluster.rng.below(3) == 0;
    let is_reached = advance_until(cluster, STEP_TIMEOUT, is_due).await?;
    let Some(switch) = switch(cluster).filter(|_| is_reached) else { return Ok(()) };
    cluster.note(format!("{aim:?} in the switch to generation {}", switch.target.number));
    if inject(cluster, &switch, aim.fault).await? {
        cluster.hits.push(aim);
    }
    Ok(())
}

fn switch(cluster: &SimulatedCluster) -> Option<Arc<Switch>> {
    cluster.expected.newest().switch.clone()
}

fn step(cluster: &SimulatedCluster) -> Option<Step> {
    let switch = switch(cluster)?;
    Some(match (switch.step, cluster.expected.state_of(&switch.target)) {
        (SwitchStep::Preparing | SwitchStep::Prepared, LogState::Empty) => Step::Starting,
        (SwitchStep::Preparing | SwitchStep::Prepared, LogState::Claimed) => Step::Rehearsing,
        (SwitchStep::Preparing | SwitchStep::Prepared, _) => Step::Ready,
        (SwitchStep::Barrier, _) if is_between_chunks(cluster, &switch) => Step::Copying,
        (SwitchStep::Barrier, _) => Step::Barrier,
        (SwitchStep::Adopted, _) => Step::Adopted,
        (SwitchStep::Finalized, _) => Step::Finalized,
        (SwitchStep::Cancelled | SwitchStep::Rehearsed, _) => Step::Cancelled,
    })
}

/// Returns whether the target's last entry is a chunk of the full size.
fn is_between_chunks(cluster: &SimulatedCluster, switch: &Switch) -> bool {
    let entries = cluster.shared.logs.of(Some(&switch.target)).entries(LogIndex(0));
    entries.last().is_some_and(|(_, _, data)| data.len() >= FULL_CHUNK_BYTES)
}

/// Returns whether the fault has occurred.
async fn inject(cluster: &mut SimulatedCluster, switch: &Switch, fault: Fault) -> Result<bool, Violation> {
    let (target, nodes) = (cluster.shared.logs.of(Some(&switch.target)), victims(cluster, switch, fault));
    let Some(node) = cluster.any_of(&nodes) else { return Ok(false) };
    match fault {
        Fault::Kill(_) => cluster.crash_together(&nodes, Crash::Process).await,
        Fault::PowerCut(_) if cluster.rng.below(2) == 0 => {
            cluster.crash_together(&nodes, Crash::PowerLoss).await
        }
        Fault::PowerCut(_) => cluster.crash_together(&nodes, Crash::PowerLossDuringWriteback).await,
        Fault::CutOff(_) => cluster.cut_off(node),
        Fault::FullDisk(_) => {
            for machine in nodes.iter().filter_map(|node| cluster.machines.get(node)) {
                machine.disk.set_capacity(Some(machine.disk.used_bytes()));
            }
        }
        Fault::TargetLosesQuorum => {
            nodes.iter().filter(|other| **other != node).for_each(|other| target.cut(*other))
        }
        Fault::TargetFails => {
            target.model().inspect(|target| target.fail(node, "the target has failed"));
            return Ok(outcome(cluster).await? == Some(SwitchStep::Cancelled));
        }
        Fault::Absence(_) => return stay_absent(cluster, node).await,
        Fault::Cancel { wins } => {
            race_with_barrier(cluster).await?;
            let expected = if wins { SwitchStep::Cancelled } else { SwitchStep::Barrier };
            return Ok(outcome(cluster).await? == Some(expected) && switch.mode == SwitchMode::Normal);
        }
    }
    // Some faults outlast elections, sessions and the preparation.
    advance(cluster, cluster.random_duration(0, 50 << cluster.rng.below(7))).await?;
    Ok(true)
}

/// Returns the running nodes in the role of a fault.
fn victims(cluster: &SimulatedCluster, switch: &Switch, fault: Fault) -> Vec<NodeId> {
    let role = match fault {
        Fault::Kill(role)
        | Fault::PowerCut(role)
        | Fault::CutOff(role)
        | Fault::FullDisk(role)
        | Fault::Absence(role) => role,
        Fault::TargetLosesQuorum | Fault::TargetFails | Fault::Cancel { .. } => Role::All,
    };
    let newest = cluster.expected.newest();
    let source = switch.target.origin.and_then(|origin| cluster.expected.at(origin.index)).unwrap_or(&newest);
    let source_leader = source.controller.as_ref().map(|controller| controller.node);
    let target_leader = cluster.shared.logs.of(Some(&switch.target)).leader().map(|(node, _)| node);
    let running =
        cluster.machines.values().filter(|machine| machine.process.is_some()).map(|machine| machine.node);
    match role {
        Role::SourceLeader => running.filter(|node| Some(*node) == source_leader).collect(),
        Role::TargetLeader => running.filter(|node| Some(*node) == target_leader).collect(),
        Role::Follower => {
            running.filter(|node| ![source_leader, target_leader].contains(&Some(*node))).take(1).collect()
        }
        Role::All => running.collect(),
    }
}

/// Delays the commits of the source, so that a cancellation and the barrier are in flight together, in either order.
async fn race_with_barrier(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let (source, nodes) = (cluster.consensus(), cluster.nodes());
    nodes.iter().for_each(|node| source.hold(*node));
    advance(cluster, cluster.random_duration(0, 300)).await?;
    let mut operator = client::operator(&cluster.shared, &cluster.history, cluster.rng.below(1000));
    cluster.shared.tasks.spawn(async move { operator.cancel().await });
    advance(cluster, cluster.random_duration(200, 300)).await?;
    nodes.iter().for_each(|node| source.release(*node));
    Ok(())
}

/// Waits for the step that ends the preparation.
async fn outcome(cluster: &mut SimulatedCluster) -> Result<Option<SwitchStep>, Violation> {
    let outcome =
        |cluster: &SimulatedCluster| Some(switch(cluster)?.step).filter(|step| !step.is_preparing());
    advance_until(cluster, STEP_TIMEOUT, |cluster| outcome(cluster).is_some()).await?;
    Ok(outcome(cluster))
}

/// Returns whether the switch was finalized without the node. It may miss further switches before it returns.
async fn stay_absent(cluster: &mut SimulatedCluster, node: NodeId) -> Result<bool, Violation> {
    match cluster.rng.below(2) {
        0 => cluster.cut_off(node),
        _ => cluster.crash(node, Crash::PowerLoss).await,
    }
    cluster.history.lock().switches.absent = Some(node);
    let is_abandoned =
        |cluster: &SimulatedCluster| switch(cluster).is_some_and(|switch| switch.abandoned.contains(&node));
    let was_abandoned = advance_until(cluster, STEP_TIMEOUT, is_abandoned).await?;
    advance(cluster, cluster.random_duration(20, 1500)).await?;
    cluster.history.lock().switches.absent = None;
    heal(cluster).await?;
    Ok(was_abandoned)
}
