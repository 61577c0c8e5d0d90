//! Runs a simulation: chooses faults by the seed, and checks that the cluster recovers.

use std::time::Duration;

use quorate_consensus::{NodeId, runtime::simulated::Crash};

use tokio::sync::oneshot::error::TryRecvError;

use super::{
    Choice::{self, *},
    Scenario, Violation,
    client::{self, share, streams},
    cluster::SimulatedCluster,
    invariants, machine_faults,
    node::{name, reset_sync_delay},
    scenarios::{bucket_operations, bucket_restore, filling_disk, replication_cut},
    tiering, topics,
};

/// Interval at which invariants are checked.
pub(super) const STEP: Duration = Duration::from_millis(20);

pub(super) const HEALED: &str = "all faults are healed";

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Time in which a healed cluster must converge.
const CONVERGENCE_TIMEOUT_MS: u64 = 60_000;

/// The kinds of faults, each as often as it is drawn.
const MIX: [Choice; 22] = [
    Crashes, Crashes, PowerCuts, PowerCuts, PowerCuts, PowerCuts, Partitions, Partitions, Partitions,
    Elections, Elections, Elections, SlowDisks, SlowDisks, SlowDisks, FullDisks, IoErrors, IoErrors,
    DataLosses, DataLosses, DataLosses, ClockSteps,
];

/// Starts the cluster, injects faults, heals them, and waits until the cluster has converged.
pub(super) async fn run(cluster: &mut SimulatedCluster, faulty_ms: u64) -> Result<(), Violation> {
    for node in cluster.nodes() {
        start_node(cluster, node).await?;
    }
    if !cluster.shared.share_groups.is_empty() {
        start_groups(cluster).await?;
    }
    if let Some(scenario @ Scenario::TiredOperator(_)) = cluster.shared.world.scenario() {
        return scenario.play(cluster).await;
    }
    let end = cluster.shared.clock.now().plus(Duration::from_millis(faulty_ms));
    while cluster.shared.clock.now() < end {
        let occurs = cluster.begin_event();
        advance(cluster, cluster.random_duration(20, 800)).await?;
        if occurs {
            inject(cluster, cluster.counts.faults % 2 == 1).await?;
        }
    }
    tiering::heal(cluster);
    heal(cluster).await?;
    cluster.history.lock().finishing = true;
    if !converge(cluster).await? {
        // The history can be checked nevertheless.
        return invariants::convergence::check_history(cluster);
    }
    invariants::transactions::check_history(cluster)?;
    invariants::share_groups::check_history(cluster)?;
    invariants::convergence::check_history(cluster)?;
    if cluster.shared.world.has(FillingDisk) {
        Box::pin(filling_disk::play(cluster)).await?;
    }
    if cluster.shared.world.has(Tiers) {
        Box::pin(read_bucket(cluster)).await?;
    }
    Ok(())
}

/// Reads all topics again, now that the bucket has their records. Some runs lose the bucket or all disks before, or end
/// the tiering of a topic.
async fn read_bucket(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    if cluster.shared.world.has(OtherOwner) {
        bucket_operations::lose_ownership(cluster).await?;
    } else if cluster.shared.world.has(EndOfTiering) {
        bucket_operations::switch_off(cluster).await?;
    } else if cluster.shared.world.has(RestoreFromBucket) {
        bucket_restore::play(cluster).await?;
    }
    client::tiering::start_readers(
        &cluster.shared,
        &topics::of_run(cluster.shared.seed, &cluster.shared.world),
        &cluster.history,
    );
    converge(cluster).await?;
    invariants::tiering::scan(cluster)
}

/// Waits until the healed cluster has converged. Returns false if it does not, and the invariant of that is not asserted.
pub(super) async fn converge(cluster: &mut SimulatedCluster) -> Result<bool, Violation> {
    let deadline = cluster.shared.clock.now().plus(Duration::from_millis(CONVERGENCE_TIMEOUT_MS));
    loop {
        advance(cluster, STEP * 10).await?;
        restart_nodes(cluster).await?;
        invariants::convergence::allow_unclean_elections(cluster);
        let not_converged = invariants::convergence::not_converged(cluster);
        let Some(Violation { invariant, what }) = not_converged else { return Ok(true) };
        if cluster.shared.clock.now() >= deadline && !invariants::asserts(invariant) {
            return Ok(false);
        }
        if cluster.shared.clock.now() >= deadline {
            return Err(Violation::new(
                invariant,
                format!("not converged {CONVERGENCE_TIMEOUT_MS} ms after all faults were healed: {what}"),
            ));
        }
    }
}

/// Starts the members when all nodes have the configs of their groups. A node without them would apply the defaults.
async fn start_groups(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    share::configure(&cluster.shared);
    let is_configured = |cluster: &SimulatedCluster| {
        let mut processes = cluster.machines.values().filter_map(|machine| machine.process.as_ref());
        processes.all(|process| share::is_configured(&process.broker.image(), &cluster.shared.share_groups))
    };
    if !advance_until(cluster, Duration::from_millis(CONVERGENCE_TIMEOUT_MS), is_configured).await? {
        return Err(Violation::new(40, "the share groups cannot be configured"));
    }
    share::start(&cluster.shared, &cluster.history, !cluster.shared.world.has(Plays(Scenario::Recovery)));
    streams::start(&cluster.shared, &cluster.history);
    Ok(())
}

/// Starts a node, with free disk space.
pub(super) async fn start_node(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    if let Some(machine) = cluster.machines.get(&node) {
        machine.disk.set_capacity(None);
    }
    let mut started = cluster.start(node).await;
    // An injected error may hit the start, which the supervisor repeats.
    if started.is_err() && cluster.machines.get_mut(&node).is_some_and(machine_faults::repair_disk) {
        cluster.crash(node, Crash::Process).await;
        started = cluster.start(node).await;
    }
    started.map_err(|error| Violation::new(40, format!("node {node} does not start: {error}")))
}

/// Advances the simulated time and checks invariants. Processes that have failed exit, as the server does.
pub(super) async fn advance(cluster: &mut SimulatedCluster, time: Duration) -> Result<(), Violation> {
    let end = cluster.shared.clock.now().plus(time);
    while cluster.shared.clock.now() < end {
        cluster.sleep(STEP).await;
        invariants::check(cluster)?;
        machine_faults::kill_failed(cluster).await?;
    }
    Ok(())
}

/// As [`advance`], until a condition on the metadata holds. It is evaluated every millisecond. Returns false after `timeout`.
pub(super) async fn advance_until(
    cluster: &mut SimulatedCluster,
    timeout: Duration,
    condition: impl Fn(&SimulatedCluster) -> bool,
) -> Result<bool, Violation> {
    for elapsed_ms in 1..=timeout.as_millis() {
        cluster.sleep(Duration::from_millis(1)).await;
        invariants::metadata::follow(cluster)?;
        let holds = condition(cluster);
        if holds || elapsed_ms.is_multiple_of(STEP.as_millis()) {
            invariants::check(cluster)?;
            machine_faults::kill_failed(cluster).await?;
        }
        if holds {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Plays the scenario of the run if it `may_play`, or else injects one of its faults. Most nodes that are down restart then.
pub(super) async fn inject(cluster: &mut SimulatedCluster, may_play: bool) -> Result<(), Violation> {
    tiering::inject(cluster);
    let world = &cluster.shared.world;
    // A fault stays the same if the world loses another kind.
    let draws = [(); 4].map(|()| MIX.get(cluster.rng.below(MIX.len() as u64 + 2) as usize).copied());
    let kind = draws.into_iter().find(|kind| kind.is_none_or(|kind| world.has(kind)));
    let own = Vec::from_iter(MIX.into_iter().filter(|kind| world.has(*kind)));
    let kind = kind.unwrap_or_else(|| cluster.any_of(&own));
    match (world.scenario().filter(|_| may_play), kind) {
        (Some(scenario), _) => Box::pin(scenario.play(cluster)).await?,
        (None, Some(kind)) => {
            let notes = cluster.faults.len();
            Box::pin(inject_fault(cluster, kind)).await?;
            cluster.met.extend((cluster.faults.len() > notes).then_some(kind));
        }
        (None, None) => heal(cluster).await?,
    }
    restart_nodes(cluster).await
}

async fn inject_fault(cluster: &mut SimulatedCluster, kind: Choice) -> Result<(), Violation> {
    let (node, voter) = (cluster.any_node(), cluster.any_voter());
    let power_cut =
        if cluster.rng.below(2) == 0 { Crash::PowerLoss } else { Crash::PowerLossDuringWriteback };
    match (kind, cluster.rng.below(6)) {
        (Crashes, 0..3) => cluster.crash(node, Crash::Process).await,
        (Crashes, _) => stop(cluster, node).await?,
        (PowerCuts, 0) => cluster.crash_all(power_cut).await,
        (PowerCuts, 1) => {
            cluster.crash(cluster.consensus().leader().map_or(node, |(leader, _)| leader), power_cut).await
        }
        (PowerCuts, 2) => {
            let (topology, mut nodes) = (&cluster.shared.topology, cluster.nodes());
            nodes.retain(|other| {
                *other == node || topology.rack(node).is_some_and(|rack| topology.rack(*other) == Some(rack))
            });
            cluster.crash_together(&nodes, power_cut).await;
        }
        (PowerCuts, _) => cluster.crash(node, power_cut).await,
        (Partitions, 0 | 1) if !cluster.shared.logs.has_cut() => cluster.cut_off(node),
        (Partitions, 2 | 3) => replication_cut::inject(cluster, cluster.any_broker()).await?,
        (Partitions, _) => {
            let other = cluster.any_node();
            cluster.shared.network.cut(&name(node), &name(other));
            cluster.note(format!("packets from node {node} to node {other} are dropped"));
        }
        (Elections, 0 | 1) => {
            cluster.consensus().hold(voter);
            cluster.note(format!("node {voter} receives no more entries"));
        }
        (Elections, variant) => {
            interrupt_creation(cluster).await?;
            let successor = (variant > 3).then_some(voter);
            cluster.consensus().depose(successor);
            cluster.note(format!("the controller is deposed for {successor:?}"));
        }
        _ => machine_faults::inject(cluster, kind, node).await?,
    }
    Ok(())
}

/// Waits until a topic is being created, if the run creates topics: the following fault may lose the response.
async fn interrupt_creation(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    for _ in 0..5 {
        if cluster.history.lock().creating {
            return Ok(());
        }
        advance(cluster, STEP).await?;
    }
    Ok(())
}

/// Shuts a node down cleanly. Invariants are checked meanwhile.
pub(super) async fn stop(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    let shared = cluster.shared.clone();
    let Some(machine) = cluster.machines.get_mut(&node).filter(|machine| machine.process.is_some()) else {
        return Ok(());
    };
    let mut stopped = machine.begin_stop();
    let deadline = shared.clock.now().plus(SHUTDOWN_TIMEOUT);
    let is_clean = loop {
        match stopped.try_recv() {
            Err(TryRecvError::Empty) if shared.clock.now() < deadline => advance(cluster, STEP).await?,
            result => break result == Ok(true),
        }
    };
    cluster.end(node, is_clean);
    cluster.drop_killed_tasks().await;
    Ok(())
}

/// A disk that has failed in service is repaired while its node is down.
pub(super) async fn end_for_repair(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    let machine = cluster.machines.get(&node);
    if machine.is_some_and(|machine| machine.has_offline_directory() || machine.leads_unopened_log()) {
        stop(cluster, node).await?;
        cluster.machines.get_mut(&node).map(machine_faults::repair_disk);
    }
    Ok(())
}

/// Restarts most of the nodes that are down.
pub(super) async fn restart_nodes(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let finishing = cluster.history.lock().finishing;
    for node in cluster.nodes() {
        if finishing {
            end_for_repair(cluster, node).await?;
            end_if_left_out(cluster, node).await;
        }
        let down = cluster.machines.get(&node).is_some_and(|machine| machine.process.is_none());
        if down && (finishing || cluster.rng.below(3) > 0) {
            start_node(cluster, node).await?;
        }
    }
    Ok(())
}

/// A controller requests its vote only after a start. One that a switch has left out may only have been cut off.
async fn end_if_left_out(cluster: &mut SimulatedCluster, node: NodeId) {
    let is_due = !cluster.history.lock().switches.is_running && !cluster.consensus().is_voter(node);
    if is_due && cluster.history.lock().switches.left_out.remove(&node) {
        cluster.crash(node, Crash::Process).await;
    }
}

pub(super) async fn heal(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    cluster.heal_links();
    cluster.note(HEALED);
    for machine in cluster.machines.values() {
        machine.disk.heal();
        reset_sync_delay(&machine.disk, cluster.shared.seed);
        machine.reset_wall_clock();
    }
    for node in cluster.nodes() {
        end_for_repair(cluster, node).await?;
        start_node(cluster, node).await?;
    }
    Ok(())
}
