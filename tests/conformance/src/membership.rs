//! Membership changes, one voter at a time.

use std::collections::BTreeSet;

use quorate_consensus::{MembershipChange, MembershipError, NodeId, Resume};

use super::{
    Backend, Capability, CaseResult, NotPassed,
    cluster::{Cluster, ElectedLeader, require},
    ensure,
};

/// Requests a membership change from the current leader until it succeeds.
async fn change(cluster: &mut Cluster, change: MembershipChange) -> CaseResult {
    let mut last = String::new();
    for _ in 0..20 {
        let leader = cluster.leader().await?;
        let running = cluster.node(leader.node)?.clone();
        let changed = running.change_membership(change.clone());
        match cluster.in_time("a membership change", changed).await? {
            Ok(()) => return Ok(()),
            Err(error @ MembershipError::Unsupported) => return Err(NotPassed::Failed(error.to_string())),
            Err(error) => last = error.to_string(),
        }
        cluster.clock.sleep(cluster.nodes.quiet_period() / 10).await;
    }
    Err(NotPassed::Failed(format!("{change:?} does not succeed: {last}")))
}

/// Starts a further node, which is not a voter yet.
async fn add_node(cluster: &mut Cluster) -> Result<NodeId, NotPassed> {
    let Some(node) = cluster.nodes.add_node().await else {
        return Err(NotPassed::Failed("the test cluster cannot add a node".to_owned()));
    };
    cluster.start(node).await?;
    Ok(node)
}

fn add(cluster: &Cluster, node: NodeId) -> MembershipChange {
    MembershipChange::Add { node, endpoint: cluster.nodes.endpoint(node) }
}

/// Waits until the status of a node lists these voters.
async fn knows_voters(cluster: &Cluster, node: NodeId, voters: &BTreeSet<NodeId>) -> CaseResult {
    let known =
        || cluster.node(node).ok().map(|node| node.status().voters.into_keys().collect::<BTreeSet<_>>());
    let agrees = || known().filter(|known| known == voters);
    let agrees = cluster.wait(cluster.nodes.settle_timeout(), agrees).await;
    ensure!(agrees.is_some(), "node {node} lists the voters {:?}, not {voters:?}", known());
    Ok(())
}

async fn stays_leader(cluster: &mut Cluster, leader: ElectedLeader, why: &str) -> CaseResult {
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    let now = cluster.leader().await?;
    ensure!(now == leader, "{why} replaced {leader:?} by {now:?}");
    Ok(())
}

pub(super) async fn add_learner_then_promote(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Membership)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let before = cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let initial_voters: BTreeSet<NodeId> = cluster.voters().into_iter().collect();
    let node = add_node(&mut cluster).await?;
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    knows_voters(&cluster, leader.node, &initial_voters).await?;
    let wanted = add(&cluster, node);
    change(&mut cluster, wanted).await?;
    let voters: BTreeSet<NodeId> = initial_voters.iter().copied().chain([node]).collect();
    let after = cluster.commit("after").await?;
    for each in cluster.running_nodes() {
        knows_voters(&cluster, each, &voters).await?;
    }
    let items = cluster.assert_same_log(after).await?;
    ensure!(items.iter().any(|item| item.index() == before), "the entry before the change is missing");
    // The new node votes: without it there is no majority of two or of four once another node is down.
    let stopped =
        cluster.running_nodes().into_iter().find(|&each| each != node && each != cluster_leader(&cluster));
    if let (Some(stopped), true) = (stopped, nodes >= 3) {
        cluster.kill(stopped).await;
        cluster.commit("with the new voter").await?;
    }
    Ok(())
}

fn cluster_leader(cluster: &Cluster) -> NodeId {
    cluster.announced_leader().map_or(NodeId(0), |leader| leader.node)
}

pub(super) async fn removed_leader_is_replaced(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Membership)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    change(&mut cluster, MembershipChange::Remove(leader.node)).await?;
    let next = cluster.leader_after(leader.epoch).await?;
    ensure!(next.node != leader.node, "the removed node {} is the leader again", leader.node);
    let voters: BTreeSet<NodeId> = cluster.voters().into_iter().filter(|&node| node != leader.node).collect();
    for &node in &voters {
        knows_voters(&cluster, node, &voters).await?;
    }
    cluster.kill(leader.node).await;
    cluster.commit("after").await.map(drop)
}

pub(super) async fn removed_node_does_not_disrupt_the_leader(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::Membership)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let removed = cluster.follower(leader)?;
    change(&mut cluster, MembershipChange::Remove(removed)).await?;
    stays_leader(&mut cluster, leader, "a removed node").await?;
    cluster.kill(removed).await;
    // The backend may detect the removal, and fail the start.
    if let Ok(running) = cluster.try_start(removed, Resume::default()).await? {
        cluster.adopt(removed, running);
    }
    stays_leader(&mut cluster, leader, "the restart of a removed node").await?;
    cluster.commit("after").await.map(drop)
}

pub(super) async fn same_change_twice_is_one(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Membership)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let removed = cluster.follower(leader)?;
    let added = add_node(&mut cluster).await?;
    for wanted in [add(&cluster, added), MembershipChange::Remove(removed)] {
        change(&mut cluster, wanted.clone()).await?;
        change(&mut cluster, wanted).await?;
    }
    let kept = cluster.voters().into_iter().filter(|&node| node != removed);
    let voters: BTreeSet<NodeId> = kept.chain([added]).collect();
    for &node in &voters {
        knows_voters(&cluster, node, &voters).await?;
    }
    cluster.commit("after").await.map(drop)
}

pub(super) async fn change_during_partition(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Membership)?;
    require(backend, Capability::Cut)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let offline_node = cluster.follower(leader)?;
    let added = add_node(&mut cluster).await?;
    cluster.nodes.cut(offline_node).await;
    let wanted = add(&cluster, added);
    change(&mut cluster, wanted).await?;
    cluster.commit("while one is cut off").await?;
    cluster.nodes.heal(offline_node).await;
    let voters: BTreeSet<NodeId> = cluster.voters().into_iter().chain([added]).collect();
    for &node in &voters {
        knows_voters(&cluster, node, &voters).await?;
    }
    // A leader that is cut off fails the change within a bounded time.
    let leader = cluster.leader().await?;
    cluster.nodes.cut(leader.node).await;
    let alone = cluster.node(leader.node)?.clone();
    let changed = alone.change_membership(MembershipChange::Remove(offline_node));
    let changed = cluster.in_time("a membership change by a leader that is cut off", changed).await?;
    ensure!(changed.is_err(), "a leader that is cut off changed the voters");
    cluster.nodes.heal(leader.node).await;
    let last = cluster.commit("after").await?;
    // The failed change may still be committed, and a removed node need not receive the later entries.
    let node = cluster.leader().await?.node;
    if !cluster.node(node)?.status().voters.contains_key(&offline_node) {
        cluster.kill(offline_node).await;
    }
    cluster.assert_same_log(last).await.map(drop)
}

pub(super) async fn wiped_node_rejoins_only_as_learner(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Membership)?;
    require(backend, Capability::Folder)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let acked = cluster.commit("acked").await?;
    let leader = cluster.leader().await?;
    let [wiped, other] = cluster.followers(leader).first_chunk().copied().ok_or_else(no_followers)?;
    cluster.kill(wiped).await;
    cluster.kill(other).await;
    cluster.nodes.wipe(wiped).await;
    cluster.start(wiped).await?;
    // The wiped node has lost its vote and its log: if it voted again, two nodes would be a majority.
    let leaderless = || cluster.announced_leader().is_none().then_some(());
    let leaderless = cluster.wait(cluster.nodes.settle_timeout(), leaderless).await;
    ensure!(leaderless.is_some(), "a leader without a quorum but for a wiped node");
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    ensure!(cluster.announced_leader().is_none(), "a wiped node has voted");
    cluster.start(other).await?;
    cluster.commit("without the wiped node").await?;
    change(&mut cluster, MembershipChange::Remove(wiped)).await?;
    let wanted = add(&cluster, wiped);
    change(&mut cluster, wanted).await?;
    let last = cluster.commit("with the wiped node").await?;
    let items = cluster.assert_same_log(last).await?;
    ensure!(items.iter().any(|item| item.index() == acked), "an acknowledged entry is missing");
    Ok(())
}

fn no_followers() -> NotPassed {
    NotPassed::Failed("too few followers".to_owned())
}

pub(super) async fn external_voters_do_not_change(backend: &dyn Backend, nodes: usize) -> CaseResult {
    if backend.supports(Capability::Membership).is_ok() {
        return Err(NotPassed::Skipped(
            "the backend supports membership changes, which the other cases of the group test".to_owned(),
        ));
    }
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    let running = cluster.node(leader.node)?.clone();
    let changed = running.change_membership(MembershipChange::Remove(NodeId(1)));
    let changed = cluster.in_time("a membership change", changed).await?;
    let unsupported = changed == Err(MembershipError::Unsupported);
    ensure!(unsupported, "the backend declares no membership changes, but returns {changed:?}");
    Ok(())
}
