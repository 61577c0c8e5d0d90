//! Runs a simulation: chooses faults by the seed, and checks that the cluster recovers.

use std::time::Duration;

use quorate_consensus::{NodeId, runtime::simulated::Crash};

use tokio::sync::oneshot::error::TryRecvError;

use super::{
    Options, Scenario, Violation,
    client::{self, share, streams},
    cluster::SimulatedCluster,
    invariants, machine_faults,
    node::{name, reset_sync_delay},
    scenarios::{bucket_operations, bucket_restore, replication_cut},
    tiering, topics,
};

/// Interval at which invariants are checked.
pub(super) const STEP: Duration = Duration::from_millis(20);

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Time in which a healed cluster must converge.
const CONVERGENCE_TIMEOUT_MS: u64 = 60_000;

/// One of so many runs with tiered storage ends with each operation on the bucket.
const SEEDS_PER_OPERATION: u64 = 5;

/// Starts the cluster, injects faults, heals them, and waits until the cluster has converged.
pub(super) async fn run(cluster: &mut SimulatedCluster, options: Options) -> Result<(), Violation> {
    for node in cluster.nodes() {
        start_node(cluster, node).await?;
    }
    if let Some(scenario @ Scenario::TiredOperator(_)) = options.scenario {
        return scenario.play(cluster).await;
    }
    if options.has_share_groups {
        start_groups(cluster, options).await?;
    }
    let end = cluster.shared.clock.now().plus(Duration::from_millis(options.faulty_ms));
    while cluster.shared.clock.now() < end {
        let pause = cluster.random_duration(20, 800);
        advance(cluster, pause).await?;
        cluster.counts.faults += 1;
        tiering::inject(cluster);
        match options.scenario.filter(|_| cluster.counts.faults % 2 == 1) {
            Some(scenario) => scenario.play(cluster).await?,
            None => inject(cluster).await?,
        }
        restart_nodes(cluster).await?;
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
    if options.is_tiered {
        Box::pin(read_bucket(cluster, options)).await?;
    }
    Ok(())
}

/// Reads all topics again, now that the bucket has their records. Some runs lose the bucket or all disks before, or end
/// the tiering of a topic.
async fn read_bucket(cluster: &mut SimulatedCluster, options: Options) -> Result<(), Violation> {
    match options.seed % SEEDS_PER_OPERATION {
        1 => bucket_operations::lose_ownership(cluster).await?,
        2 => bucket_operations::switch_off(cluster).await?,
        3 if !options.has_share_groups => bucket_restore::play(cluster).await?,
        _ => {}
    }
    client::tiering::start_readers(&cluster.shared, &topics::of_run(options), &cluster.history);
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
async fn start_groups(cluster: &mut SimulatedCluster, options: Options) -> Result<(), Violation> {
    share::configure(&cluster.shared);
    let is_configured = |cluster: &SimulatedCluster| {
        let mut processes = cluster.machines.values().filter_map(|machine| machine.process.as_ref());
        processes.all(|process| share::is_configured(&process.broker.image(), &cluster.shared.share_groups))
    };
    if !advance_until(cluster, Duration::from_millis(CONVERGENCE_TIMEOUT_MS), is_configured).await? {
        return Err(Violation::new(40, "the share groups cannot be configured"));
    }
    share::start(&cluster.shared, &cluster.history, options.scenario != Some(Scenario::Recovery));
    streams::start(&cluster.shared, &cluster.history);
    Ok(())
}

/// Starts a node, with free disk space.
pub(super) async fn start_node(cluster: &mut SimulatedCluster, node: NodeId) -> Result<(), Violation> {
    if let Some(machine) = cluster.machines.get(&node) {
        machine.disk.set_capacity(None);
    }
    let mut started = cluster.start(node).await;
    // An injected failure of a sync may hit the start, which the supervisor repeats.
    if let Some(machine) = cluster.machines.get_mut(&node).filter(|_| started.is_err())
        && machine.disk.failed_syncs() > machine.failed_syncs
    {
        (machine.failed_syncs, machine.lost.any_record) = (machine.disk.failed_syncs(), true);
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

pub(super) async fn inject(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let node = cluster.any_node();
    match cluster.rng.below(23) {
        0 => cluster.crash(node, Crash::Process).await,
        1 => cluster.crash(node, Crash::PowerLossDuringWriteback).await,
        2 => cluster.crash(node, Crash::PowerLoss).await,
        3 => {
            let leader = cluster.consensus().leader().map_or(node, |(leader, _)| leader);
            cluster.crash(leader, Crash::PowerLossDuringWriteback).await;
        }
        4 if !cluster.shared.logs.has_cut() => cluster.cut_off(node),
        5 => {
            let other = cluster.any_node();
            cluster.shared.network.cut(&name(node), &name(other));
            cluster.note(format!("packets from node {node} to node {other} are dropped"));
        }
        6 => {
            interrupt_creation(cluster).await?;
            cluster.consensus().depose();
        }
        7 => {
            interrupt_creation(cluster).await?;
            let elected = cluster.consensus().elect(node);
            cluster.note(format!("node {node} is elected: {elected:?}"));
        }
        8 => {
            cluster.consensus().hold(node);
            cluster.note(format!("node {node} receives no more entries"));
        }
        9 if cluster.rng.below(4) == 0 => cluster.crash_all(Crash::PowerLossDuringWriteback).await,
        9 if cluster.rng.below(2) == 0 => cluster.crash_all(Crash::PowerLoss).await,
        10 => stop(cluster, node).await?,
        11..=19 => machine_faults::inject(cluster, node).await?,
        20 => replication_cut::inject(cluster, node).await?,
        _ => heal(cluster).await?,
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

/// Restarts most of the nodes that are down.
pub(super) async fn restart_nodes(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let finishing = cluster.history.lock().finishing;
    for node in cluster.nodes() {
        let down = cluster.machines.get(&node).is_some_and(|machine| machine.process.is_none());
        if down && (finishing || cluster.rng.below(3) > 0) {
            start_node(cluster, node).await?;
        }
    }
    Ok(())
}

pub(super) async fn heal(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    cluster.heal_links();
    cluster.note("all faults are healed");
    for machine in cluster.machines.values() {
        machine.disk.heal();
        reset_sync_delay(&machine.disk, cluster.shared.seed);
        machine.reset_wall_clock();
    }
    for node in cluster.nodes() {
        start_node(cluster, node).await?;
    }
    Ok(())
}
