//! A rested operator, who follows the runbook and the messages of the commands until the cluster runs again.

use std::{sync::Arc, time::Duration};

use quorate_consensus::NodeId;
use quorate_core::{
    broker::{
        BrokerState,
        metadata_log::{commands::CommandError, stopped_node},
    },
    metadata::{Image, generation::losses, recovery::RecoveryError},
};

use super::supervisor::Supervisor;
use crate::{
    Violation,
    cluster::SimulatedCluster,
    commands::{Command, Outcome},
    expected::partitions,
    invariants::ensure,
    logs::Location,
    node::{METADATA, Machine},
};

/// Enough to recover on each node in turn, and to rejoin the others after each attempt.
const ATTEMPTS: usize = 8;
/// Time for the nodes to find each other's generations, and to elect a controller.
const START_TIMEOUT: Duration = Duration::from_secs(12);
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);
/// Above the numbers of all generations that a run can have.
const UNUSED_NUMBER: u64 = 100;
/// Time for an outdated retention to take effect.
const RETENTION_DELAY: Duration = Duration::from_secs(2);

pub(super) async fn repair(nodes: &mut Supervisor<'_>, backups: &[Arc<Image>]) -> Result<(), Violation> {
    nodes.cluster.note("the operator follows the runbook");
    nodes.heal_links()?;
    let all = nodes.cluster.nodes();
    for local in nodes.cluster.shared.topology.voters.clone().into_iter().cycle().take(ATTEMPTS) {
        for node in all.iter().copied() {
            if has_founded_cluster(nodes.cluster, node) {
                nodes.replace_disk(node).await?;
            }
            nodes.start(node, true).await?;
        }
        if nodes.advance_until(START_TIMEOUT, |cluster| outsiders(cluster) == Some(Vec::new())).await? {
            return wait_for_replication(nodes).await;
        }
        nodes.observe_disks();
        match outsiders(nodes.cluster) {
            Some(outsiders) if rejoin(nodes, &outsiders).await? => {}
            _ => recover(nodes, local, backups).await?,
        }
    }
    let machines = nodes.cluster.machines.values();
    let reports: Vec<_> =
        machines.map(|machine| machine.process.as_ref()?.broker.generation_report()).collect();
    ensure!(52, false, "the runbook has not restored the cluster: {reports:?}");
    Ok(())
}

/// Returns whether an image is of the cluster with which the run has begun.
pub(super) fn is_own(cluster: &SimulatedCluster, image: &Image) -> bool {
    let id = |image: &Image| image.bootstrap.map(|bootstrap| bootstrap.cluster);
    id(image) == id(&cluster.expected.newest())
}

/// An empty controller bootstraps another cluster in an empty store.
fn has_founded_cluster(cluster: &SimulatedCluster, node: NodeId) -> bool {
    let Some(machine) = cluster.machines.get(&node) else { return false };
    let own = cluster.expected.newest().bootstrap.map(|bootstrap| bootstrap.cluster);
    let runtime = machine.runtime(&cluster.shared);
    let dirs = machine.open_dirs(&cluster.shared, &runtime).unwrap_or_default();
    let image = stopped_node::newest_image(&runtime, METADATA.as_ref()).unwrap_or_default();
    dirs.iter().any(|dir| dir.cluster.is_some() && dir.cluster != own)
        || (image.bootstrap.is_some() && !is_own(cluster, &image))
}

/// Returns the image of a node that has an active controller.
fn serving(cluster: &SimulatedCluster, machine: &Machine) -> Option<Arc<Image>> {
    let broker = &machine.process.as_ref()?.broker;
    broker.generation_report()?.controller.map(|_| broker.image_arc()).filter(|image| is_own(cluster, image))
}

/// Returns the image of the latest generation that has an active controller.
fn latest(cluster: &SimulatedCluster) -> Option<Arc<Image>> {
    let images = cluster.machines.values().filter_map(|machine| serving(cluster, machine));
    images.max_by_key(|image| (losses(image), image.index))
}

/// Returns the nodes that do not run in the [`latest`] generation.
fn outsiders(cluster: &SimulatedCluster) -> Option<Vec<NodeId>> {
    let log_id = latest(cluster)?.log_id;
    let is_outside =
        |machine: &&Machine| serving(cluster, machine).is_none_or(|image| image.log_id != log_id);
    Some(cluster.machines.values().filter(is_outside).map(|machine| machine.node).collect())
}

/// Returns false if a node has no way into the running generation.
async fn rejoin(nodes: &mut Supervisor<'_>, outsiders: &[NodeId]) -> Result<bool, Violation> {
    for node in outsiders {
        nodes.stop(*node).await?;
    }
    for &node in outsiders {
        match nodes.run(node, &Command::Rejoin).await? {
            Ok(Outcome::Joined(_) | Outcome::Abandoned(_)) => {}
            // The operator copies the records that are needed.
            Err(CommandError::Plan(RecoveryError::OtherHistory { .. })) => nodes.replace_disk(node).await?,
            _ => return Ok(false),
        }
    }
    Ok(true)
}

async fn recover(nodes: &mut Supervisor<'_>, local: NodeId, backups: &[Arc<Image>]) -> Result<(), Violation> {
    let all = nodes.cluster.nodes();
    stop_all(nodes).await?;
    if nodes.cluster.shared.logs.location == Location::Store {
        let mut is_accepted = false;
        // A node without lost entries takes part only after one with them.
        for node in all.iter().chain(&all) {
            is_accepted |=
                matches!(nodes.run(*node, &Command::AcceptRestore).await?, Ok(Outcome::Prepared(_)));
        }
        if is_accepted {
            return Ok(());
        }
    }
    for node in all.into_iter().filter(|node| *node != local) {
        nodes.start(node, true).await?;
    }
    nodes.advance(Duration::from_secs(1)).await?;
    let mut result = nodes.run(local, &Command::Recover { without: Vec::new() }).await?;
    if let Err(CommandError::Plan(RecoveryError::ControllerIsActive { .. })) = result {
        // They run a generation that this node cannot join.
        stop_all(nodes).await?;
        result = nodes.run(local, &Command::Recover { without: Vec::new() }).await?;
    }
    match result.map_err(|error| error.to_string()) {
        Ok(_) => {
            nodes.start(local, false).await?;
            nodes.advance(Duration::from_secs(2)).await?;
        }
        Err(message) if message.contains("configure an unused one") => {
            stop_all(nodes).await?;
            nodes.restore_store(None)?;
        }
        Err(message) if message.contains("quorate consensus restore") => restore(nodes, backups).await?,
        Err(_) => {}
    }
    Ok(())
}

async fn restore(nodes: &mut Supervisor<'_>, backups: &[Arc<Image>]) -> Result<(), Violation> {
    let Some(backup) = backups.last().cloned() else { return Ok(()) };
    stop_all(nodes).await?;
    let command = Command::Restore { backup, without: Vec::new(), number: Some(UNUSED_NUMBER) };
    for node in nodes.cluster.nodes() {
        let _ = nodes.run(node, &command).await?;
    }
    Ok(())
}

async fn stop_all(nodes: &mut Supervisor<'_>) -> Result<(), Violation> {
    for node in nodes.cluster.nodes() {
        nodes.stop(node).await?;
    }
    Ok(())
}

async fn wait_for_replication(nodes: &mut Supervisor<'_>) -> Result<(), Violation> {
    nodes.advance_until(REPLICATION_TIMEOUT, |cluster| not_replicated(cluster).is_none()).await?;
    let problem = not_replicated(nodes.cluster);
    ensure!(52, problem.is_none(), "all nodes are in one generation, but {problem:?}");
    nodes.advance(RETENTION_DELAY).await
}

fn not_replicated(cluster: &SimulatedCluster) -> Option<String> {
    let Some(image) = latest(cluster) else { return Some("no controller is active".to_owned()) };
    for machine in cluster.machines.values().filter(|one| cluster.shared.topology.brokers.contains(&one.node))
    {
        let state = machine.process.as_ref().map(|process| *process.broker.state().borrow());
        if state != Some(BrokerState::Running) || !image.is_active(machine.node) {
            return Some(format!("broker {} is {state:?}", machine.node));
        }
    }
    let (id, partition) = partitions(&image).find(|(_, partition)| match partition.has_leader() {
        true => partition.isr.len() < partition.replicas.len(),
        // A partition whose complete replicas have all lost their disks waits for an unclean election.
        false => !partition.elr.is_empty() || partition.is_isr_unknown,
    })?;
    Some(format!("{id} is {partition:?}"))
}
