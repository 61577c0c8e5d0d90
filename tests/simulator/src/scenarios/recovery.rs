//! The metadata log is lost, and an operator continues the newest surviving image with `quorate consensus recover`.
//! Every partition keeps a complete replica, so no acknowledged record of a `synced` topic may be lost.

use std::{fmt::Display, path::Path, time::Duration};

use quorate_consensus::{NodeId, runtime::simulated::Crash};
use quorate_core::{
    broker::metadata_log::stopped_node,
    metadata::{
        Image,
        generation::Generation,
        recovery,
        report::{NodeReport, Stage},
    },
};

use crate::{
    Choice, Violation,
    cluster::SimulatedCluster,
    commands::{Command, Outcome, Terminal},
    faults::{STEP, advance, advance_until, start_node},
    invariants::ensure,
    machine_faults::restore_replication,
    node::{METADATA, Machine},
    topology::Topology,
};

/// Time for the nodes to detect the loss, to elect a controller, or to reject an old voter.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);

/// The state, during a recovery, of a node other than the one that runs the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Running,
    /// Restarted with `--recovery`, and so with the older image on its disk.
    Restarted,
    Emptied,
    /// Down until the cluster runs again.
    Absent,
}

pub(super) async fn play(cluster: &mut SimulatedCluster, local: NodeId) -> Result<(), Violation> {
    advance(cluster, cluster.random_duration(1000, 2000)).await?;
    // The records of a topic whose creation is lost are kept for the operator, but no client can read them.
    if !restore_replication(cluster).await?
        || stored_image(cluster, local)?.names != cluster.expected.newest().names
    {
        return Ok(());
    }
    let mut fates = vec![Fate::Running, Fate::Restarted, Fate::Emptied, Fate::Absent];
    if cluster.rng.below(3) == 0 {
        // The lost entries then change leaders and ISRs, so that the complete replicas may be anywhere.
        cluster.cut_off(cluster.any_node());
        advance(cluster, cluster.random_duration(1500, 3500)).await?;
        fates = vec![Fate::Restarted];
    }
    let others = cluster.nodes().into_iter().filter(|node| *node != local);
    let mut fates: Vec<_> = others.filter_map(|node| Some((node, cluster.any_of(&fates)?))).collect();
    let Topology { voters, brokers, .. } = &cluster.shared.topology;
    let emptied = fates.iter_mut().filter(|(node, fate)| *fate == Fate::Emptied && brokers.contains(node));
    emptied.skip(brokers.len().min(3) - 1).for_each(|(_, fate)| *fate = Fate::Restarted);
    // A broker that is no voter follows a recovery without a command.
    let absent = fates.iter_mut().filter(|(node, fate)| *fate == Fate::Absent && !voters.contains(node));
    absent.for_each(|(_, fate)| *fate = Fate::Restarted);
    lose_log(cluster, local, &fates).await?;
    advance(cluster, cluster.random_duration(0, 1 << cluster.rng.below(11))).await?;
    recover(cluster, local).await?;
    for (node, _) in fates.into_iter().filter(|(_, fate)| *fate == Fate::Absent) {
        rejoin(cluster, node).await?;
    }
    Ok(())
}

async fn lose_log(
    cluster: &mut SimulatedCluster,
    local: NodeId,
    fates: &[(NodeId, Fate)],
) -> Result<(), Violation> {
    cluster.note(format!("the metadata log is lost: {fates:?}"));
    cluster.shared.logs.lose_all();
    let stopped = fates.iter().filter(|(_, fate)| *fate != Fate::Running).map(|(node, _)| *node);
    let crash = if cluster.rng.below(2) == 0 { Crash::Process } else { Crash::PowerLoss };
    cluster.crash_together(&stopped.chain([local]).collect::<Vec<_>>(), crash).await;
    cluster.heal_links();
    for &(node, fate) in fates.iter().filter(|(_, fate)| matches!(fate, Fate::Restarted | Fate::Emptied)) {
        if fate == Fate::Emptied {
            cluster.replace_disk(node);
        }
        cluster.machines.entry(node).and_modify(|machine| machine.starts_for_recovery = true);
        start_node(cluster, node).await?;
    }
    Ok(())
}

async fn recover(cluster: &mut SimulatedCluster, local: NodeId) -> Result<(), Violation> {
    advance_until(cluster, STEP_TIMEOUT, |cluster| {
        reports(cluster).all(|report| report.controller.is_none())
    })
    .await?;
    let Outcome::Prepared(generation) =
        run(cluster, local, &Command::Recover { without: Vec::new() }).await?
    else {
        return Err(failed("no generation is prepared"));
    };
    cluster.expected.recover(Generation::clone(&generation));
    start_node(cluster, local).await?;
    if let Some(&node) = generation.voters.keys().nth(cluster.rng.below(6) as usize) {
        advance(cluster, cluster.random_duration(0, 1000)).await?;
        let is_waiting =
            reports(cluster).any(|report| report.node == node.0 && report.stage == Stage::Recovery);
        cluster.crash(node, Crash::PowerLossDuringWriteback).await;
        cluster.machines.entry(node).and_modify(|machine| machine.starts_for_recovery = is_waiting);
        start_node(cluster, node).await?;
    }
    let runs =
        |report: NodeReport| recovery::losses(&report) == generation.losses && report.controller.is_some();
    let is_recovered = advance_until(cluster, STEP_TIMEOUT, |cluster| reports(cluster).all(runs)).await?;
    ensure!(40, is_recovered, "the survivors have no controller: {:?}", reports(cluster).collect::<Vec<_>>());
    cluster.counts.recoveries += 1;
    Ok(())
}

/// Starts an old voter, which must exit at every start, and then runs `quorate consensus rejoin` on it.
async fn rejoin(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    advance(cluster, cluster.random_duration(0, 2000)).await?;
    let deadline = cluster.shared.clock.now().plus(STEP_TIMEOUT);
    let mut error = cluster.start(node).await.err();
    // The invariants do not hold for its image, which is of the lost log.
    while error.is_none() && cluster.shared.clock.now() < deadline {
        cluster.sleep(STEP).await;
        error = machine(cluster, node)?.fatal();
    }
    let is_rejected = error.as_ref().is_some_and(|error| error.contains("quorate consensus rejoin"));
    ensure!(46, is_rejected, "node {node} has missed the recovery, and is not rejected: {error:?}");
    cluster.crash(node, Crash::Process).await;
    cluster.cut_off(node);
    let error = cluster.start(node).await.err();
    ensure!(46, error.is_some(), "node {node} was rejected, and starts when it reaches no other node");
    cluster.crash(node, Crash::Process).await;
    cluster.heal_links();
    // The command is refused between the controllers of two generations, so the operator repeats it.
    let deadline = cluster.shared.clock.now().plus(STEP_TIMEOUT);
    while let Err(refusal) = run(cluster, node, &Command::Rejoin).await {
        let is_transient =
            cluster.shared.world.has(Choice::Switches) && refusal.what.contains("has an active controller");
        if !is_transient || cluster.shared.clock.now() >= deadline {
            return Err(refusal);
        }
        advance(cluster, STEP).await?;
    }
    cluster.counts.rejoins += 1;
    start_node(cluster, node).await
}

/// Returns the reports of the running nodes.
fn reports(cluster: &SimulatedCluster) -> impl Iterator<Item = NodeReport> {
    cluster.machines.values().filter_map(|machine| machine.process.as_ref()?.broker.generation_report())
}

fn stored_image(cluster: &SimulatedCluster, node: NodeId) -> Result<Image, Violation> {
    let runtime = machine(cluster, node)?.runtime(&cluster.shared);
    stopped_node::newest_image(&runtime, Path::new(METADATA)).map_err(failed)
}

async fn run(cluster: &mut SimulatedCluster, node: NodeId, command: &Command) -> Result<Outcome, Violation> {
    let outcome = Terminal::open(cluster, node).map_err(failed)?.run(command).await.map_err(failed)?;
    cluster.note(format!("node {node}: {command}: {outcome}"));
    Ok(outcome)
}

fn machine(cluster: &SimulatedCluster, node: NodeId) -> Result<&Machine, Violation> {
    cluster.machines.get(&node).ok_or_else(|| failed(format!("no node {node}")))
}

fn failed(error: impl Display) -> Violation {
    Violation::new(40, format!("the recovery fails: {error}"))
}
