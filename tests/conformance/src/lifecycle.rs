//! Construction, start, the first leader event and shutdown.

use std::time::Duration;

use futures_util::StreamExt as _;
use quorate_consensus::runtime::watch;
use quorate_consensus::{
    Epoch, Leader, LeaderEvent, LogIndex, NodeId, Resume,
    activation::{ApplyProgress, Role, RoleChanges},
};

use super::{
    Backend, Capability, CaseResult, NotPassed,
    cluster::{Cluster, construct, require},
    ensure,
};

/// A constructor without I/O returns within this time, even on a busy machine.
const CONSTRUCT_TIMEOUT: Duration = Duration::from_millis(100);

fn is_leader(event: Option<LeaderEvent>) -> bool {
    event.is_some_and(|event| event.leader != Leader::Unknown)
}

pub(super) async fn construct_does_not_block(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::new(backend, nodes).await;
    let mut least = Duration::MAX;
    // The fastest of three, because other processes may delay any of them.
    for _ in 0..3 {
        let (constructed, took) = construct(cluster.nodes.constructor(NodeId(1)))?;
        constructed.map_err(|error| NotPassed::Failed(error.to_string()))?;
        least = least.min(took);
    }
    ensure!(least < CONSTRUCT_TIMEOUT, "the constructor took {least:?}");
    Ok(())
}

pub(super) async fn construct_then_drop_leaks_nothing(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::new(backend, nodes).await;
    drop(cluster.construct(NodeId(1))?);
    let leaked_resources = cluster.nodes.leaked_resources(NodeId(1));
    ensure!(leaked_resources.is_none(), "the constructor leaked {}", leaked_resources.unwrap_or_default());
    cluster.start(NodeId(1)).await?;
    cluster.leader().await.map(drop)
}

pub(super) async fn start_returns_without_peers(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Votes)?;
    let mut cluster = Cluster::new(backend, nodes).await;
    cluster.start(NodeId(1)).await?;
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    let awaited = cluster.node(NodeId(1))?.status().waiting_for();
    for missing in ["node 2", "node 3"] {
        ensure!(awaited.contains(missing), "the status does not name {missing} as missing: {awaited}");
    }
    Ok(())
}

pub(super) async fn start_returns_without_the_external_quorum(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::External)?;
    let mut cluster = Cluster::new(backend, nodes).await;
    cluster.nodes.stop_external(true).await;
    cluster.start_all().await?;
    let leaderless = cluster.wait(cluster.nodes.settle_timeout(), || {
        let status = cluster.node(NodeId(1)).ok()?.status();
        (!status.peers.is_empty() && status.peers.iter().all(|peer| peer.problem.is_some())).then_some(())
    });
    ensure!(leaderless.await.is_some(), "the status does not report that the external quorum is missing");
    ensure!(
        !cluster.running_nodes().into_iter().any(|node| is_leader(cluster.last_event(node))),
        "a leader was announced without the external quorum"
    );
    cluster.nodes.stop_external(false).await;
    cluster.leader().await.map(drop)
}

pub(super) async fn no_leader_before_a_quorum_has_started(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Votes)?;
    let mut cluster = Cluster::new(backend, nodes).await;
    cluster.start(NodeId(1)).await?;
    let event = cluster.last_event(NodeId(1));
    ensure!(!is_leader(event), "announced by the first node alone: {event:?}");
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    let event = cluster.last_event(NodeId(1));
    ensure!(!is_leader(event), "announced without a quorum: {event:?}");
    Ok(())
}

pub(super) async fn leader_event_follows_start(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut events: Vec<_> = Vec::new();
    for node in cluster.running_nodes() {
        events.push((node, cluster.node(node)?.leader_events()));
    }
    let leader = cluster.leader().await?;
    for (node, mut events) in events {
        let announced = async {
            while let Some(event) = events.next().await {
                match event.leader {
                    Leader::Me { .. } => return true,
                    Leader::Other(_) => return true,
                    Leader::Unknown => {}
                }
            }
            false
        };
        let announced = cluster.in_time("the first leader event", announced).await?;
        ensure!(announced, "node {node} did not announce leader {}", leader.node);
    }
    Ok(())
}

pub(super) async fn initialisation_waits_for_leader_event(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Votes)?;
    let mut cluster = Cluster::new(backend, nodes).await;
    cluster.start(NodeId(1)).await?;
    // All entries are applied: only the leader event is missing.
    let everything = ApplyProgress { index: LogIndex(u64::MAX), controller: None };
    let (_progress, applied) = watch::channel(everything);
    let mut roles = RoleChanges::new(cluster.node(NodeId(1))?.leader_events(), applied);
    let role = cluster.clock.timeout(cluster.nodes.quiet_period(), async {
        loop {
            match roles.next().await {
                Some(Role::Leaderless) => {}
                other => return other,
            }
        }
    });
    let role = role.await;
    ensure!(role.is_err(), "a role without a leader event: {role:?}");
    Ok(())
}

pub(super) async fn initialisation_waits_for_applied_opening_entry(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let (progress, applied) = watch::channel(ApplyProgress::default());
    let mut roles = RoleChanges::new(cluster.node(NodeId(1))?.leader_events(), applied);
    let leader = cluster.leader().await?;
    let mut early = None;
    for index in [LogIndex(0), LogIndex(leader.opened_at.0.saturating_sub(1))] {
        progress.send_replace(ApplyProgress { index, controller: None });
        while let Ok(role) = cluster.clock.timeout(Duration::from_millis(50), roles.next()).await {
            early = role.filter(|role| *role != Role::Leaderless).or(early);
        }
    }
    ensure!(early.is_none(), "a role before the opening entry {} is applied: {early:?}", leader.opened_at);
    progress.send_replace(ApplyProgress { index: leader.opened_at, controller: None });
    let role = cluster.in_time("the role of a leader that has caught up", async {
        loop {
            match roles.next().await {
                Some(Role::Leaderless) => {}
                other => return other,
            }
        }
    });
    match role.await? {
        Some(Role::Leading(leading)) => {
            ensure!(
                leading.epoch() >= leader.epoch,
                "leads epoch {} after {}",
                leading.epoch(),
                leader.epoch
            );
            Ok(())
        }
        other => Err(NotPassed::Failed(format!("the role is {other:?}, not the leader's"))),
    }
}

pub(super) async fn bad_config_fails_in_construct(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::BadConfig)?;
    let mut cluster = Cluster::new(backend, nodes).await;
    let Some(constructor) = cluster.nodes.bad_constructor() else {
        return Err(NotPassed::Failed("the test cluster has no invalid configuration".to_owned()));
    };
    let (constructed, _) = construct(constructor)?;
    ensure!(constructed.is_err(), "the constructor accepts an invalid configuration");
    Ok(())
}

pub(super) async fn unwritable_folder_fails_in_start(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Folder)?;
    let mut cluster = Cluster::new(backend, nodes).await;
    cluster.nodes.make_folder_unwritable(NodeId(1)).await;
    let started = cluster.try_start(NodeId(1), Resume::default()).await?;
    ensure!(started.is_err(), "start() succeeds without a writable directory");
    Ok(())
}

pub(super) async fn shutdown_ends_streams_and_is_idempotent(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let index = cluster.commit("entry").await?;
    let running = cluster.node(NodeId(1))?.clone();
    let mut events = running.leader_events();
    let mut stream = running.committed(LogIndex(0));
    let mut tail = running.committed(index);
    cluster.in_time("shutdown", running.shutdown()).await?;
    cluster.in_time("a second shutdown", running.shutdown()).await?;
    let ended = async {
        while events.next().await.is_some() {}
        while stream.next().await.is_some() {}
        while tail.next().await.is_some() {}
    };
    cluster.in_time("the end of the streams", ended).await?;
    let refused = running.propose(Epoch(u64::MAX), "late".into());
    let refused = cluster.in_time("a proposal after shutdown", refused).await?;
    ensure!(refused.is_err(), "a proposal after shutdown was committed");
    Ok(())
}

pub(super) async fn drop_without_shutdown_is_a_crash_and_recovers(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let index = cluster.commit("entry").await?;
    let mut stream = cluster.node(NodeId(1))?.committed(index);
    cluster.kill(NodeId(1)).await;
    cluster
        .in_time("the end of a dropped node's stream", async { while stream.next().await.is_some() {} })
        .await?;
    cluster.start(NodeId(1)).await?;
    let leader = cluster.leader().await?;
    let items = cluster.read(NodeId(1), LogIndex(0), leader.opened_at).await?;
    ensure!(items.iter().any(|item| item.data() == "entry"), "an acknowledged entry is missing");
    Ok(())
}

pub(super) async fn shutdown_transfers_leadership_faster_than_a_kill(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::LeadershipTransfer)?;
    // Two of three rounds decide, because a stall of the machine's disk can outlast an election timeout.
    let (mut faster, mut slower) = (0, Vec::new());
    while faster < 2 {
        let shutdown = time_to_next_leader(backend, nodes, true).await?;
        let kill = time_to_next_leader(backend, nodes, false).await?;
        if shutdown < kill {
            faster += 1;
        } else {
            slower.push((shutdown, kill));
        }
        ensure!(slower.len() < 2, "until the next leader, after shutdown and kill: {slower:?}");
    }
    Ok(())
}

async fn time_to_next_leader(
    backend: &dyn Backend,
    nodes: usize,
    orderly: bool,
) -> Result<Duration, NotPassed> {
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("entry").await?;
    let leader = cluster.leader().await?;
    let started_at = cluster.clock.now();
    if orderly {
        cluster.shut_down(leader.node).await;
    } else {
        cluster.kill(leader.node).await;
    }
    cluster.leader_after(leader.epoch).await?;
    Ok(cluster.clock.now().since(started_at))
}

fn permutations(nodes: &[NodeId]) -> Vec<Vec<NodeId>> {
    if nodes.is_empty() {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for &first in nodes {
        let rest: Vec<NodeId> = nodes.iter().copied().filter(|&node| node != first).collect();
        all.extend(permutations(&rest).into_iter().map(|mut order| {
            order.insert(0, first);
            order
        }));
    }
    all
}

/// The six start orders of three nodes, and the six of two nodes, with the third missing.
fn start_orders() -> Vec<(Vec<NodeId>, Option<NodeId>)> {
    let nodes = [NodeId(1), NodeId(2), NodeId(3)];
    let mut start_orders: Vec<_> = permutations(&nodes).into_iter().map(|order| (order, None)).collect();
    for missing in nodes {
        let rest: Vec<NodeId> = nodes.into_iter().filter(|&node| node != missing).collect();
        start_orders.extend(permutations(&rest).into_iter().map(|order| (order, Some(missing))));
    }
    start_orders
}

pub(super) async fn new_nodes_start_in_every_order_with_any_one_missing(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let bootstraps = backend.supports(Capability::Bootstrap).is_ok();
    for (order, missing) in start_orders() {
        let mut cluster = Cluster::new(backend, nodes).await;
        for &node in &order {
            cluster.start(node).await?;
        }
        let Some(missing) = missing.filter(|_| bootstraps) else {
            cluster.leader().await?;
            continue;
        };
        let named = format!("node {missing}");
        let awaits_missing_node = || {
            let reports_missing = |node: &NodeId| {
                let status = cluster.node(*node).ok()?.status();
                let awaited = status
                    .bootstrap
                    .is_some_and(|bootstrap| bootstrap.missing.iter().all(|p| p.node == Some(missing)));
                Some(
                    awaited
                        && status.log_id.is_none()
                        && cluster.node(*node).ok()?.status().waiting_for().contains(&named),
                )
            };
            order.iter().all(|node| reports_missing(node) == Some(true)).then_some(())
        };
        let announced = cluster.wait(cluster.nodes.settle_timeout(), awaits_missing_node).await;
        ensure!(
            announced.is_some(),
            "started {order:?}: the status does not name voter {missing} as missing"
        );
        ensure!(cluster.announced_leader().is_none(), "a leader before the cluster is bootstrapped");
        cluster.start(missing).await?;
        cluster.leader().await?;
    }
    Ok(())
}

pub(super) async fn used_nodes_start_in_every_order_with_any_one_missing(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("entry").await?;
    for (order, _) in start_orders() {
        cluster.kill_all().await;
        for &node in &order {
            cluster.start(node).await?;
        }
        cluster.leader().await?;
    }
    Ok(())
}
