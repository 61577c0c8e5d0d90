//! Network partitions, and random faults of all kinds.

use std::{
    collections::{BTreeMap, BTreeSet},
    task::Poll,
    time::Duration,
};

use futures_util::future::BoxFuture;
use quorate_consensus::{Epoch, Leader, LogIndex, NodeId, ProposeError, runtime::Rng};

use super::{
    Backend, Capability, CaseResult, NotPassed,
    cluster::{Cluster, ElectedLeader, require},
    ensure,
    log::{ProposeResults, check_results},
};

pub(super) async fn asymmetric_partition(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Links)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    // First the messages of the leader are lost, then those to it.
    for lost_to_leader in [false, true] {
        let leader = cluster.leader().await?;
        let others = cluster.followers(leader);
        let link = |other: NodeId| if lost_to_leader { (other, leader.node) } else { (leader.node, other) };
        for &other in &others {
            cluster.nodes.cut_link(link(other).0, link(other).1, true).await;
        }
        let next = cluster.leader_after(leader.epoch).await?;
        ensure!(next.node != leader.node, "node {} is the leader again", leader.node);
        let proposed = cluster.node(next.node)?.propose(next.epoch, "by the others".into());
        let proposed = cluster.in_time("a proposal during an asymmetric partition", proposed).await?;
        ensure!(!matches!(proposed, Err(ProposeError::TooLarge | ProposeError::Stopped)), "{proposed:?}");
        for &other in &others {
            cluster.nodes.cut_link(link(other).0, link(other).1, false).await;
        }
        let last = cluster.commit("healed").await?;
        cluster.assert_same_log(last).await?;
    }
    Ok(())
}

/// The number of times that a link fails, and the time between two changes.
const FLAPS: usize = 30;
const FLAP_INTERVAL: Duration = Duration::from_millis(40);

pub(super) async fn flapping_link(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Cut)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    let follower = cluster.follower(leader)?;
    for flap in 0..FLAPS {
        cluster.nodes.cut(follower).await;
        cluster.clock.sleep(FLAP_INTERVAL).await;
        cluster.commit(format!("entry {flap}")).await?;
        cluster.nodes.heal(follower).await;
        cluster.clock.sleep(FLAP_INTERVAL).await;
    }
    let last = cluster.commit("last").await?;
    if backend.supports(Capability::PreVote).is_ok() {
        let now = cluster.leader().await?;
        ensure!(now == leader, "the flapping link of node {follower} replaced {leader:?} by {now:?}");
    }
    cluster.assert_same_log(last).await.map(drop)
}

pub(super) async fn majority_side_elects_the_leader(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Links)?;
    require(backend, Capability::Votes)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let with_leader = cluster.follower(leader)?;
    let smaller = [leader.node, with_leader];
    let larger: Vec<NodeId> =
        cluster.running_nodes().into_iter().filter(|node| !smaller.contains(node)).collect();
    partition_links(&mut cluster, &smaller, &larger, true).await;
    let next = cluster.leader_after(leader.epoch).await?;
    ensure!(larger.contains(&next.node), "{next:?} is the leader of {smaller:?}, a minority");
    let alone = cluster.node(leader.node)?.propose(leader.epoch, "by the minority".into());
    let alone = cluster.in_time("a proposal to the minority", alone).await?;
    ensure!(alone.is_err(), "the minority committed an entry: {alone:?}");
    cluster.commit("by the majority").await?;
    partition_links(&mut cluster, &smaller, &larger, false).await;
    let last = cluster.commit("healed").await?;
    cluster.assert_same_log(last).await.map(drop)
}

async fn partition_links(cluster: &mut Cluster, one: &[NodeId], other: &[NodeId], cut: bool) {
    for &near in one {
        for &far in other {
            cluster.nodes.cut_link(near, far, cut).await;
            cluster.nodes.cut_link(far, near, cut).await;
        }
    }
}

/// The time in which faults are injected, in the full and the short list.
const FAULTS_DURATION: Duration = Duration::from_secs(60);
const SHORT_FAULTS_DURATION: Duration = Duration::from_secs(6);
const FAULT_INTERVAL_MS: u64 = 60;

pub(super) async fn random_faults_then_heal(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let seed = backend.seed();
    let mut fault_run = FaultRun::new(backend, nodes, seed).await?;
    let survived =
        fault_run.run(if backend.thorough() { FAULTS_DURATION } else { SHORT_FAULTS_DURATION }).await;
    survived.map_err(|stop| match stop {
        NotPassed::Failed(reason) => {
            NotPassed::Failed(format!("seed {seed}: {reason}\n  the faults: {}", fault_run.recent_faults()))
        }
        skipped @ NotPassed::Skipped(_) => skipped,
    })
}

/// A pending proposal with its node and its data.
type PendingProposal = (NodeId, String, BoxFuture<'static, Result<LogIndex, ProposeError>>);

struct FaultRun<'a> {
    backend: &'a dyn Backend,
    cluster: Cluster,
    rng: Rng,
    cut: BTreeSet<NodeId>,
    paused: BTreeSet<NodeId>,
    links: BTreeSet<(NodeId, NodeId)>,
    leaders: BTreeMap<Epoch, ElectedLeader>,
    results: ProposeResults,
    pending: Vec<PendingProposal>,
    proposed: usize,
    fault_log: Vec<String>,
}

impl<'a> FaultRun<'a> {
    async fn new(backend: &'a dyn Backend, nodes: usize, seed: u64) -> Result<Self, NotPassed> {
        let cluster = Cluster::started(backend, nodes).await?;
        Ok(Self {
            backend,
            cluster,
            rng: Rng::seeded(seed),
            cut: BTreeSet::new(),
            paused: BTreeSet::new(),
            links: BTreeSet::new(),
            leaders: BTreeMap::new(),
            results: ProposeResults::new(),
            pending: Vec::new(),
            proposed: 0,
            fault_log: Vec::new(),
        })
    }

    fn recent_faults(&self) -> String {
        self.fault_log.iter().rev().take(20).rev().cloned().collect::<Vec<_>>().join("; ")
    }

    async fn run(&mut self, length: Duration) -> CaseResult {
        self.cluster.leader().await?;
        let end = self.cluster.clock.now().plus(length);
        while self.cluster.clock.now() < end {
            self.inject_or_end_fault().await?;
            for _ in 0..3 {
                self.propose().await?;
                self.cluster
                    .clock
                    .sleep(Duration::from_millis(
                        self.random_below(FAULT_INTERVAL_MS / 2) + FAULT_INTERVAL_MS / 6,
                    ))
                    .await;
                self.check_leaders()?;
            }
        }
        self.end_all_faults().await?;
        let last = self.cluster.commit("fresh").await?;
        self.collect_results(true).await?;
        let leader = self.cluster.leader().await?;
        self.cluster.assert_same_log(last).await?;
        check_results(&self.cluster, &self.results, last).await?;
        ensure!(self.results.values().any(Result::is_ok), "no entry was committed");
        ensure!(
            leader.epoch >= self.leaders.keys().next_back().copied().unwrap_or_default(),
            "the epoch of {leader:?} is older than one before"
        );
        Ok(())
    }

    fn random_below(&self, bound: u64) -> u64 {
        self.rng.below(bound.max(1))
    }

    fn random_node(&self) -> NodeId {
        let voters = self.cluster.voters();
        let at = self.random_below(voters.len() as u64);
        usize::try_from(at).ok().and_then(|at| voters.get(at).copied()).unwrap_or(NodeId(1))
    }

    fn supports(&self, capability: Capability) -> bool {
        self.backend.supports(capability).is_ok()
    }

    /// Injects a fault, or ends one.
    async fn inject_or_end_fault(&mut self) -> CaseResult {
        let node = self.random_node();
        let is_running = self.cluster.running_nodes().contains(&node);
        match self.random_below(8) {
            0 if is_running => {
                self.fault_log.push(format!("kill {node}"));
                self.forget_proposals_of(node);
                self.paused.remove(&node);
                self.cluster.kill(node).await;
            }
            0..=2
                if !is_running && (self.paused.is_empty() || self.supports(Capability::StartDuringPause)) =>
            {
                self.fault_log.push(format!("start {node}"));
                self.cluster.start(node).await?;
            }
            3 if self.supports(Capability::Cut) => {
                let cut = self.cut.insert(node);
                self.fault_log.push(format!("{} {node}", if cut { "cut" } else { "reconnect" }));
                if cut {
                    self.cluster.nodes.cut(node).await;
                } else {
                    self.reconnect(node).await;
                }
            }
            4 if is_running && self.supports(Capability::Pause) => {
                let paused = self.paused.insert(node);
                if !paused {
                    self.paused.remove(&node);
                }
                self.fault_log.push(format!("{} {node}", if paused { "pause" } else { "continue" }));
                self.cluster.nodes.pause(node, paused).await;
            }
            5 if self.supports(Capability::Links) => {
                let link = (node, self.random_node());
                let cut = link.0 != link.1 && !self.links.remove(&link) && self.links.insert(link);
                self.fault_log.push(format!("link {link:?} {}", if cut { "cut" } else { "reconnected" }));
                self.cluster.nodes.cut_link(link.0, link.1, cut).await;
            }
            6 if is_running && !self.paused.contains(&node) => {
                if let Some(leader) =
                    self.cluster.announced_leader().filter(|leader| !self.paused.contains(&leader.node))
                {
                    self.fault_log.push(format!("{} resigns", leader.node));
                    let running = self.cluster.node(leader.node)?.clone();
                    self.cluster.in_time("resign()", running.resign(leader.epoch)).await?;
                }
            }
            _ => self.end_oldest_faults().await,
        }
        Ok(())
    }

    /// Reconnects a node. Links that were cut one by one stay cut.
    async fn reconnect(&mut self, node: NodeId) {
        self.cut.remove(&node);
        self.cluster.nodes.heal(node).await;
        for (from, to) in self.links.clone() {
            self.cluster.nodes.cut_link(from, to, true).await;
        }
        for other in self.cut.clone() {
            self.cluster.nodes.cut(other).await;
        }
    }

    /// Ends the oldest faults, so that the cluster has a quorum from time to time.
    async fn end_oldest_faults(&mut self) {
        self.fault_log.push("some faults end".to_owned());
        if let Some(node) = self.paused.pop_first() {
            self.cluster.nodes.pause(node, false).await;
        }
        if let Some((from, to)) = self.links.pop_first() {
            self.cluster.nodes.cut_link(from, to, false).await;
        }
        if let Some(node) = self.cut.first().copied() {
            self.reconnect(node).await;
        }
    }

    async fn end_all_faults(&mut self) -> CaseResult {
        for node in std::mem::take(&mut self.paused) {
            self.cluster.nodes.pause(node, false).await;
        }
        for (from, to) in std::mem::take(&mut self.links) {
            self.cluster.nodes.cut_link(from, to, false).await;
        }
        for node in std::mem::take(&mut self.cut) {
            self.cluster.nodes.heal(node).await;
        }
        self.cluster.start_all().await
    }

    /// Records the pending proposals of a killed node as unknown.
    fn forget_proposals_of(&mut self, node: NodeId) {
        for (at, name, proposal) in std::mem::take(&mut self.pending) {
            if at == node {
                self.results.insert(name, Err(ProposeError::Unknown));
            } else {
                self.pending.push((at, name, proposal));
            }
        }
    }

    async fn propose(&mut self) -> CaseResult {
        if let Some(leader) = self.cluster.announced_leader() {
            let running = self.cluster.node(leader.node)?.clone();
            let name = format!("entry {}", self.proposed);
            self.proposed += 1;
            let entry = name.clone();
            let proposal = async move { running.propose(leader.epoch, entry.into()).await };
            self.pending.push((leader.node, name, Box::pin(proposal)));
        }
        self.collect_results(false).await
    }

    /// Records the results that are available, or waits for all.
    async fn collect_results(&mut self, all: bool) -> CaseResult {
        for (node, name, mut proposal) in std::mem::take(&mut self.pending) {
            let result = if all {
                self.cluster.in_time("a proposal during random faults", proposal).await?
            } else {
                match futures_util::poll!(&mut proposal) {
                    Poll::Ready(result) => result,
                    Poll::Pending => {
                        self.pending.push((node, name, proposal));
                        continue;
                    }
                }
            };
            self.results.insert(name, result);
        }
        Ok(())
    }

    /// Each epoch must have one leader.
    fn check_leaders(&mut self) -> CaseResult {
        for node in self.cluster.running_nodes() {
            let Some(event) = self.cluster.last_event(node) else { continue };
            let Leader::Me { opened_at } = event.leader else { continue };
            let leader = ElectedLeader { node, epoch: event.epoch, opened_at };
            let first = *self.leaders.entry(leader.epoch).or_insert(leader);
            ensure!(first == leader, "{leader:?} in the epoch of {first:?}");
        }
        Ok(())
    }
}
