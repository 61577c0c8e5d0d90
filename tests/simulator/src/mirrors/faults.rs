//! The faults of one of the two clusters: the random ones of every run, cuts between the clusters, and those that the operator's
//! steps call for.

use std::time::Duration;

use quorate_consensus::{NodeId, runtime::simulated::Crash};

use super::{
    Site,
    network::{Interface, Route},
    procedures::OPERATOR_MACHINE,
    topics::GROWING,
};
use crate::{
    Scenario, Violation, client,
    cluster::SimulatedCluster,
    faults::{self, STEP, advance, end_for_repair, heal, start_node},
    invariants::convergence::allow_unclean_elections,
    machine_faults::{restore_replication, slow_down_syncs},
    node::{INTER_BROKER_PORT, name},
    scenarios::replication_cut::cut_followers,
    tiering,
    topics::{LOOSE, OFFSETS, Topic},
};

/// The interval at which a calm cluster is repaired.
const REPAIR_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AimedFault {
    /// A node crashes, is cut off, or loses its followers or the speed of its disk.
    Node,
    /// A node is down for some seconds, in which the high watermarks of `growing` stand still.
    MissingReplica,
    /// The same for longer than a promotion takes, with a node that runs but cannot fetch.
    LaggingReplica,
    /// The leader of the first partition is shut down, and a follower takes its place.
    NewLeader(Topic),
    /// The leader of `loose` continues alone, and is replaced by a follower.
    UncleanElection,
    Play(Scenario),
}

/// Runs until an invariant of the cluster is violated, or until it is restored after a tired operator.
pub(super) async fn run(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let Some(site) = cluster.shared.site.clone() else { return Ok(()) };
    heal(cluster).await?;
    let (mut next, mut is_healed) = (cluster.shared.clock.now(), true);
    loop {
        advance(cluster, STEP).await?;
        let now = cluster.shared.clock.now();
        let (aimed, is_calm) = {
            let state = site.sites.lock();
            (state.clusters.of(site.side).aimed_faults.front().copied(), now >= state.calm_at)
        };
        cluster.history.lock().is_between_faults = is_calm;
        if let Some(fault) = aimed {
            inject_aimed(cluster, &site, fault).await?;
            if let AimedFault::Play(Scenario::TiredOperator(_)) = fault {
                return Ok(());
            }
            site.sites.lock().clusters.of_mut(site.side).aimed_faults.pop_front();
            is_healed = false;
        } else if is_calm && !std::mem::replace(&mut is_healed, true) {
            tiering::heal(cluster);
            heal(cluster).await?;
        } else if now >= next && is_calm {
            for node in cluster.nodes() {
                end_for_repair(cluster, node).await?;
                start_node(cluster, node).await?;
            }
            allow_unclean_elections(cluster);
            next = now.plus(REPAIR_INTERVAL);
        } else if now >= next {
            cluster.history.lock().unclean_topics.clear();
            cluster.history.lock().blocking_reassignments.clear();
            inject(cluster, &site).await?;
            (next, is_healed) = (cluster.shared.clock.now().plus(cluster.random_duration(20, 1800)), false);
        }
    }
}

async fn inject(cluster: &mut SimulatedCluster, site: &Site) -> Result<(), Violation> {
    if !cluster.begin_event() {
        return Ok(());
    } else if cluster.rng.below(5) > 0 {
        let may_play = cluster.counts.faults % 8 == 4 && !cluster.shared.world.has_tired_operator();
        return faults::inject(cluster, may_play).await;
    }
    let peers =
        Vec::from_iter(site.sites.topology(site.side.other()).nodes().into_iter().map(Interface::of_mirror));
    let peer = peers
        .get(cluster.rng.below(peers.len() as u64 + 1) as usize)
        .map_or(OPERATOR_MACHINE, String::as_str);
    let node = name(cluster.any_broker());
    let (from, to) = if cluster.rng.below(2) == 0 { (peer, &*node) } else { (&*node, peer) };
    cluster.shared.network.cut(from, to);
    cluster.note(format!("packets from {from} to {to} are dropped"));
    Ok(())
}

async fn inject_aimed(
    cluster: &mut SimulatedCluster,
    site: &Site,
    fault: AimedFault,
) -> Result<(), Violation> {
    let node = cluster.any_broker();
    match (fault, cluster.rng.below(6)) {
        (AimedFault::Node, 0) => cluster.crash(node, Crash::Process).await,
        (AimedFault::Node, 1) if !cluster.shared.logs.has_cut() => cluster.cut_off(node),
        (AimedFault::Node, 2) => cut_followers(cluster, node),
        (AimedFault::Node, 3) => slow_down_syncs(cluster, node),
        (AimedFault::Node, _) => cluster.crash(node, Crash::PowerLoss).await,
        (AimedFault::MissingReplica, _) => {
            client::configure(&cluster.shared, GROWING, ("min.insync.replicas", "3"));
            advance(cluster, STEP * 10).await?;
            cluster.crash(node, Crash::Process).await;
            advance(cluster, cluster.random_duration(4000, 7000)).await?;
        }
        (AimedFault::LaggingReplica, _) => stall_replica(cluster).await?,
        (AimedFault::NewLeader(topic), _) => {
            restore_replication(cluster).await?;
            faults::stop(cluster, leader_of(cluster, topic).unwrap_or(node)).await?;
            advance(cluster, STEP * 10).await?;
        }
        (AimedFault::UncleanElection, _) => elect_uncleanly(cluster, site).await?,
        (AimedFault::Play(scenario), _) => Box::pin(scenario.play(cluster)).await?,
    }
    Ok(())
}

fn leader_of(cluster: &SimulatedCluster, topic: Topic) -> Option<NodeId> {
    let image = cluster.expected.newest();
    image.topic(topic.name)?.partition(0).filter(|led| led.has_leader()).map(|led| led.leader)
}

async fn stall_replica(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    heal(cluster).await?;
    client::configure(&cluster.shared, GROWING, ("min.insync.replicas", "3"));
    advance(cluster, STEP * 10).await?;
    // The coordinator must reach all leaders to import offsets.
    let (nodes, spared) =
        (cluster.shared.topology.brokers.clone(), [OFFSETS, GROWING].map(|topic| leader_of(cluster, topic)));
    let Some(&node) = nodes.iter().find(|node| !spared.contains(&Some(**node))) else { return Ok(()) };
    for leader in nodes.into_iter().filter(|leader| *leader != node) {
        cluster.shared.network.cut_port(&name(node), &name(leader), INTER_BROKER_PORT);
    }
    cluster.note(format!("node {node} cannot connect to its leaders"));
    advance(cluster, cluster.random_duration(10_000, 12_000)).await
}

async fn elect_uncleanly(cluster: &mut SimulatedCluster, site: &Site) -> Result<(), Violation> {
    restore_replication(cluster).await?;
    let Some(leader) = leader_of(cluster, LOOSE) else { return Ok(()) };
    cut_followers(cluster, leader);
    advance(cluster, cluster.random_duration(2000, 3000)).await?;
    // Without a route, the new log grows beyond the end of the copy before the mirror sees it.
    let is_hidden = cluster.rng.below(2) == 0;
    if is_hidden {
        site.sites.set_route(site.side, Route::Refused);
    }
    cluster.crash(leader, Crash::Process).await;
    advance(cluster, Duration::from_secs(if is_hidden { 5 } else { 2 })).await?;
    if is_hidden {
        site.sites.set_route(site.side, Route::Intact);
    }
    heal(cluster).await
}
