//! Elections, epochs and leader events.

use std::{collections::BTreeMap, time::Duration};

use futures_util::StreamExt as _;
use quorate_consensus::runtime::watch;
use quorate_consensus::{
    Committed, Epoch, Leader, LeaderEvent, LogIndex, NodeId,
    activation::{ApplyProgress, Role, RoleChanges},
    runtime::TaskScope,
};
use tokio::sync::mpsc;

use super::{
    Backend, Capability, CaseResult, NotPassed,
    cluster::{Cluster, ElectedLeader, require},
    ensure,
};

/// Time enough for a leader event to reach its subscribers.
const EVENT_DELIVERY_TIME: Duration = Duration::from_millis(10);

/// Records the leader events of all running nodes.
struct EventRecorder {
    events: mpsc::Receiver<(NodeId, LeaderEvent)>,
    tasks: TaskScope,
}

impl EventRecorder {
    fn watch(cluster: &Cluster) -> Result<Self, NotPassed> {
        let (sender, events) = mpsc::channel(1 << 16);
        let tasks = TaskScope::threaded();
        for node in cluster.running_nodes() {
            let mut events = cluster.node(node)?.leader_events();
            let sender = sender.clone();
            tasks.spawn(async move {
                while let Some(event) = events.next().await {
                    if sender.send((node, event)).await.is_err() {
                        return;
                    }
                }
            });
        }
        Ok(Self { events, tasks })
    }

    fn drain(&mut self) -> Vec<(NodeId, LeaderEvent)> {
        std::iter::from_fn(|| self.events.try_recv().ok()).collect()
    }
}

impl Drop for EventRecorder {
    fn drop(&mut self) {
        self.tasks.kill();
    }
}

pub(super) async fn one_leader_per_epoch(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut recorder = EventRecorder::watch(&cluster)?;
    // A cluster of one node pauses after each change before it campaigns again, and no other node competes.
    let changes = if nodes == 1 { 2 } else { 8 };
    for _ in 0..changes {
        cluster.change_leader().await?;
        cluster.clock.sleep(EVENT_DELIVERY_TIME).await;
    }
    let mut leaders: BTreeMap<Epoch, NodeId> = BTreeMap::new();
    for (reporter, event) in recorder.drain() {
        let leader = match event.leader {
            Leader::Unknown => continue,
            Leader::Other(node) => node,
            Leader::Me { .. } => reporter,
        };
        let first = *leaders.entry(event.epoch).or_insert(leader);
        let epoch = event.epoch;
        ensure!(first == leader, "epoch {epoch} has leader {first}, but node {reporter} announced {leader}");
    }
    ensure!(leaders.len() >= 2, "only the epochs {leaders:?} were announced in {changes} changes");
    Ok(())
}

pub(super) async fn epochs_strictly_increase_across_restarts_of_all(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut last = Epoch(0);
    for round in 0..3 {
        let leader = cluster.leader().await?;
        ensure!(leader.epoch > last, "restart {round}: epoch {} after epoch {last}", leader.epoch);
        last = leader.epoch;
        cluster.kill_all().await;
        cluster.start_all().await?;
    }
    Ok(())
}

pub(super) async fn opened_at_separates_epochs(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut leaders: Vec<ElectedLeader> = vec![cluster.leader().await?];
    for round in 0..3 {
        cluster.commit(format!("entry {round}")).await?;
        leaders.push(cluster.change_leader().await?);
    }
    let Some(last) = leaders.last().copied() else { return Ok(()) };
    let items = cluster.read(last.node, LogIndex(0), last.opened_at).await?;
    for ElectedLeader { node, epoch, opened_at: at } in leaders {
        let opening = items.iter().find(|item| item.index() == at);
        let context = format!("node {node} announced entry {at} as the opening entry of epoch {epoch}, but");
        let Some(opening) = opening else {
            return Err(NotPassed::Failed(format!("{context} there is no such entry")));
        };
        ensure!(opening.epoch() == epoch, "{context} that entry is of epoch {}", opening.epoch());
        ensure!(
            opening.data().is_empty(),
            "{context} that entry has data: the opening entry is missing, an empty one that the leader appends first"
        );
        let late = items.iter().find(|item| item.index() >= at && item.epoch() < epoch);
        ensure!(late.is_none(), "{context} an entry of an earlier epoch follows it: {late:?}");
    }
    Ok(())
}

pub(super) async fn slow_subscriber_skips_never_reorders(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let first = cluster.leader().await?;
    let mut events = cluster.node(first.node)?.leader_events();
    let first = cluster.in_time("the first event", events.next()).await?;
    for _ in 0..4 {
        cluster.change_leader().await?;
    }
    let mut last = first.ok_or_else(|| NotPassed::Failed("the events ended".to_owned()))?;
    let newest = events.last();
    while Some(last) != newest {
        let event = cluster.in_time("a later event", events.next()).await?;
        let Some(event) = event else { return Err(NotPassed::Failed("the events ended".to_owned())) };
        ensure!(event.seq > last.seq, "{event:?} after {last:?}");
        ensure!(event.epoch >= last.epoch, "{event:?} after {last:?}");
        if event.seq >= newest.map_or(0, |newest| newest.seq) {
            break;
        }
        last = event;
    }
    Ok(())
}

pub(super) async fn late_subscriber_gets_current_state(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    let mut late = cluster.node(leader.node)?.leader_events();
    let event = cluster.in_time("the current state", late.next()).await?;
    let Some(event) = event else { return Err(NotPassed::Failed("the events ended".to_owned())) };
    ensure!(event.epoch >= leader.epoch, "a new subscriber received {event:?}, older than {leader:?}");
    Ok(())
}

/// Cuts the leader off, and waits until it steps down.
async fn isolate_leader(cluster: &mut Cluster) -> Result<ElectedLeader, NotPassed> {
    let leader = cluster.leader().await?;
    cluster.nodes.cut(leader.node).await;
    let settle_timeout = cluster.nodes.settle_timeout();
    let unknown = || {
        let event = cluster.last_event(leader.node)?;
        (!matches!(event.leader, Leader::Me { .. })).then_some(event)
    };
    match cluster.wait(settle_timeout, unknown).await {
        Some(_) => Ok(leader),
        None => Err(NotPassed::Failed(format!(
            "node {} is cut off and still announces its leadership",
            leader.node
        ))),
    }
}

pub(super) async fn suspended_epoch_resumes_only_with_the_same_opening_entry(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::Cut)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    for _ in 0..3 {
        let leader = isolate_leader(&mut cluster).await?;
        cluster.nodes.heal(leader.node).await;
        let known = || {
            let event = cluster.last_event(leader.node)?;
            (event.leader != Leader::Unknown).then_some(event)
        };
        let Some(event) = cluster.wait(cluster.nodes.settle_timeout(), known).await else {
            return Err(NotPassed::Failed("the reconnected node announces no leader".to_owned()));
        };
        let resumed =
            event.leader == Leader::Me { opened_at: leader.opened_at } && event.epoch == leader.epoch;
        ensure!(
            resumed || event.epoch > leader.epoch,
            "after {leader:?} was cut off and reconnected: {event:?}"
        );
    }
    Ok(())
}

pub(super) async fn leader_kill_elects_within_bound(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    cluster.kill(leader.node).await;
    let next = cluster.leader_after(leader.epoch).await?;
    ensure!(next.node != leader.node, "the killed node {} is the leader", leader.node);
    cluster.commit("after the kill").await.map(drop)
}

pub(super) async fn isolated_leader_steps_down_within_bound(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::Cut)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = isolate_leader(&mut cluster).await?;
    let proposed = cluster.node(leader.node)?.propose(leader.epoch, "while cut off".into());
    let proposed = cluster.in_time("a proposal of an isolated leader", proposed).await?;
    ensure!(proposed.is_err(), "an isolated leader committed an entry");
    Ok(())
}

pub(super) async fn returning_node_does_not_disrupt_the_leader(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::PreVote)?;
    require(backend, Capability::Cut)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    let follower = cluster.running_nodes().into_iter().find(|&node| node != leader.node);
    let follower = follower.ok_or_else(|| NotPassed::Failed("no follower".to_owned()))?;
    cluster.nodes.cut(follower).await;
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    cluster.commit("while one is cut off").await?;
    cluster.nodes.heal(follower).await;
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    let now = cluster.leader().await?;
    ensure!(now == leader, "the return of node {follower} replaced {leader:?} by {now:?}");
    Ok(())
}

pub(super) async fn two_of_five_down_still_leads(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    for _ in 0..2 {
        let leader = cluster.leader().await?;
        cluster.kill(leader.node).await;
        cluster.leader_after(leader.epoch).await?;
    }
    cluster.commit("by three of five").await.map(drop)
}

pub(super) async fn three_of_five_down_have_no_leader(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Votes)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    let followers: Vec<NodeId> =
        cluster.running_nodes().into_iter().filter(|&node| node != leader.node).collect();
    for node in followers.into_iter().take(3) {
        cluster.kill(node).await;
    }
    let settle_timeout = cluster.nodes.settle_timeout();
    let leaderless =
        cluster.wait(settle_timeout, || cluster.announced_leader().is_none().then_some(())).await;
    ensure!(leaderless.is_some(), "one of two running nodes of five announces its leadership");
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    ensure!(cluster.announced_leader().is_none(), "two of five nodes elected a leader");
    cluster.start_all().await?;
    cluster.leader_after(leader.epoch.min(Epoch(leader.epoch.0 - 1))).await.map(drop)
}

/// The number of leader changes in [`a_thousand_leader_changes_initialise_once_each`], in the full and the short
/// list.
const LEADER_CHANGES: usize = 1000;
const LEADER_CHANGES_SHORT: usize = 100;

/// The activation of a node's controller: the node, its epoch, and the index that was applied then.
type Initialisation = (NodeId, Epoch, LogIndex);

/// Applies the log of a node and follows its roles, as the broker does.
async fn run_roles(
    cluster: &Cluster,
    node: NodeId,
    done: mpsc::Sender<Initialisation>,
    tasks: &TaskScope,
) -> CaseResult {
    let running = cluster.node(node)?.clone();
    let (progress, applied) = watch::channel(ApplyProgress::default());
    let mut stream = running.committed(LogIndex(0));
    tasks.spawn(async move {
        while let Some(committed) = stream.next().await {
            let index = match committed {
                Committed::Entry { index, .. } => index,
                Committed::Snapshot(snapshot) => snapshot.meta.index,
            };
            progress.send_replace(ApplyProgress { index, controller: None });
        }
    });
    let mut roles = RoleChanges::new(running.leader_events(), applied.clone());
    tasks.spawn(async move {
        while let Some(role) = roles.next().await {
            if let Role::Leading(leading) = role {
                let index = applied.borrow().index;
                let _ = done.send((node, leading.epoch(), index)).await;
            }
        }
    });
    Ok(())
}

/// Collects activations until one is of `epoch` or a later one.
async fn await_activation(
    initialised: &mut mpsc::Receiver<Initialisation>,
    activations: &mut Vec<Initialisation>,
    epoch: Epoch,
) {
    while activations.iter().all(|&(_, activated, _)| activated < epoch) {
        let Some(next) = initialised.recv().await else { return };
        activations.push(next);
    }
}

pub(super) async fn a_thousand_leader_changes_initialise_once_each(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let changes = if backend.thorough() { LEADER_CHANGES } else { LEADER_CHANGES_SHORT };
    let tasks = TaskScope::threaded();
    let (done, mut initialised) = mpsc::channel(4 * LEADER_CHANGES);
    for node in cluster.running_nodes() {
        run_roles(&cluster, node, done.clone(), &tasks).await?;
    }
    let mut leaders: BTreeMap<Epoch, ElectedLeader> = BTreeMap::new();
    let mut leader = cluster.leader().await?;
    leaders.insert(leader.epoch, leader);
    let mut activations = Vec::new();
    for change in 0..changes {
        leader = cluster.change_leader().await?;
        leaders.insert(leader.epoch, leader);
        // The other leaders may be replaced before their activation.
        if change % 3 == 0 {
            let activated = await_activation(&mut initialised, &mut activations, leader.epoch);
            let _ = cluster.clock.timeout(cluster.nodes.quiet_period(), activated).await;
        }
    }
    let activated = await_activation(&mut initialised, &mut activations, leader.epoch);
    cluster.in_time("the last initialisation", activated).await?;
    let mut seen: BTreeMap<Epoch, Initialisation> = BTreeMap::new();
    for (node, epoch, index) in activations {
        let again = seen.insert(epoch, (node, epoch, index));
        ensure!(again.is_none(), "epoch {epoch} was activated on node {node} after {again:?}");
        if let Some(leader) = leaders.get(&epoch) {
            ensure!(
                leader.node == node,
                "epoch {epoch} of node {} was activated on node {node}",
                leader.node
            );
            ensure!(index >= leader.opened_at, "{leader:?} was activated at the applied index {index}");
        }
    }
    tasks.kill();
    ensure!(seen.len() > changes / 4, "only {} of {changes} leaders were activated", seen.len());
    ensure!(leaders.len() > changes, "{} leaders in {changes} changes", leaders.len());
    Ok(())
}

/// The number of proposals with a silent peer, and of those before that they are compared with.
const TIMED_PROPOSALS: usize = 20;
/// The number of clusters on which a silent peer must delay the commits, because a stall of the machine does so too.
const SILENCE_ATTEMPTS: usize = 3;

pub(super) async fn silent_peer_does_not_block_commits(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Silence)?;
    let mut delayed = Vec::new();
    for _ in 0..SILENCE_ATTEMPTS {
        let mut cluster = Cluster::started(backend, nodes).await?;
        let (usual, took) = time_commits_around_silence(&mut cluster).await?;
        if took < usual * 2 + Duration::from_secs(2).max(cluster.nodes.quiet_period()) {
            return Ok(());
        }
        delayed.push((usual, took));
    }
    Err(NotPassed::Failed(format!(
        "{TIMED_PROPOSALS} proposals, without and with a silent peer, took {delayed:?}"
    )))
}

/// Returns the duration of a series of proposals before and after a follower falls silent. The leader must not change.
async fn time_commits_around_silence(cluster: &mut Cluster) -> Result<(Duration, Duration), NotPassed> {
    cluster.leader().await?;
    let started_at = cluster.clock.now();
    for round in 0..TIMED_PROPOSALS {
        cluster.commit(format!("before {round}")).await?;
    }
    let usual = cluster.clock.now().since(started_at);
    let leader = cluster.leader().await?;
    let follower = cluster.follower(leader)?;
    cluster.kill(follower).await;
    cluster.nodes.silence(follower).await;
    let started_at = cluster.clock.now();
    for round in 0..TIMED_PROPOSALS {
        let proposed = cluster.node(leader.node)?.propose(leader.epoch, format!("entry {round}").into());
        let proposed = cluster.in_time("a proposal with a silent peer", proposed).await?;
        ensure!(proposed.is_ok(), "proposal {round} with a silent peer: {proposed:?}");
    }
    let took = cluster.clock.now().since(started_at);
    cluster.clock.sleep(cluster.nodes.quiet_period()).await;
    let now = cluster.leader().await?;
    ensure!(now == leader, "a silent peer replaced {leader:?} by {now:?}");
    Ok((usual, took))
}
