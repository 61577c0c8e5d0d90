//! Proposals, committed entries and read barriers.

use std::{collections::BTreeMap, task::Poll, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, future::join_all, stream::FuturesUnordered};
use quorate_consensus::{Epoch, LogIndex, NodeId, ProposeError, runtime::Rng};

use super::{
    Backend, Capability, CaseResult, NotPassed,
    cluster::{Cluster, ElectedLeader, Item, require},
    ensure,
};

pub(super) async fn committed_is_dense_ordered_identical_everywhere(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut last = LogIndex(0);
    for round in 0..100 {
        last = cluster.commit(format!("entry {round}")).await?;
        if round % 40 == 39 {
            cluster.change_leader().await?;
        }
    }
    let mut first: Option<Vec<Item>> = None;
    for node in cluster.running_nodes() {
        let items = cluster.read(node, LogIndex(0), last).await?;
        for (item, expected) in items.iter().zip(1..) {
            let index = item.index();
            ensure!(index == LogIndex(expected), "node {node} yields entry {index} instead of {expected}");
        }
        let same = first.get_or_insert_with(|| items.clone());
        let differs = same.iter().zip(&items).find(|(one, other)| one != other);
        ensure!(differs.is_none(), "the log of node {node} differs from another node's: {differs:?}");
    }
    Ok(())
}

pub(super) async fn epoch_never_decreases_along_the_log(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut last = LogIndex(0);
    for round in 0..5 {
        last = cluster.commit(format!("entry {round}")).await?;
        cluster.change_leader().await?;
    }
    let node = cluster.leader().await?.node;
    let items = cluster.read(node, LogIndex(0), last).await?;
    let decrease = items.iter().zip(items.iter().skip(1)).find(|(one, next)| next.epoch() < one.epoch());
    ensure!(decrease.is_none(), "the epoch decreases: {decrease:?}");
    Ok(())
}

pub(super) async fn proposed_then_read_everywhere(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let index = cluster.commit("entry").await?;
    for node in cluster.running_nodes() {
        let items = cluster.read(node, LogIndex(index.0 - 1), index).await?;
        let found = items.iter().find(|item| item.index() == index);
        ensure!(found.is_some_and(|item| item.data() == "entry"), "node {node} reads {found:?} at {index}");
    }
    Ok(())
}

pub(super) async fn propose_on_follower_is_rejected(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    for node in cluster.running_nodes().into_iter().filter(|&node| node != leader.node) {
        let proposed = cluster.node(node)?.propose(leader.epoch, "from a follower".into());
        let proposed = cluster.in_time("a follower's proposal", proposed).await?;
        let rejected = matches!(proposed, Err(ProposeError::NotLeader { .. }));
        ensure!(rejected, "a follower's proposal: {proposed:?}");
    }
    Ok(())
}

pub(super) async fn propose_with_another_epoch_is_rejected(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let old = cluster.leader().await?;
    let leader = cluster.change_leader().await?;
    for epoch in [Epoch(0), old.epoch, Epoch(leader.epoch.0 + 1)] {
        let proposed = cluster.node(leader.node)?.propose(epoch, "of another epoch".into());
        let proposed = cluster.in_time("a proposal of another epoch", proposed).await?;
        let rejected = matches!(proposed, Err(ProposeError::NotLeader { .. }));
        ensure!(rejected, "a proposal of epoch {epoch} in epoch {}: {proposed:?}", leader.epoch);
    }
    Ok(())
}

pub(super) async fn deposed_leader_is_fenced(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Cut)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let old = cluster.leader().await?;
    cluster.nodes.cut(old.node).await;
    let old_leader = cluster.node(old.node)?.clone();
    // From here on its proposals use state from before it was replaced.
    let during = old_leader.propose(old.epoch, "during".into());
    let during = cluster.clock.timeout(cluster.nodes.settle_timeout(), during).await;
    let leader = cluster.leader_after(old.epoch).await?;
    cluster.nodes.heal(old.node).await;
    let after = old_leader.propose(old.epoch, "after".into());
    let after = cluster.in_time("the proposal of a deposed leader", after).await?;
    ensure!(after.is_err(), "a deposed leader committed an entry: {after:?}");
    ensure!(!matches!(during, Ok(Ok(_))), "a leader that was cut off committed an entry: {during:?}");
    let last = cluster.commit("last").await?;
    let items = cluster.read(leader.node, LogIndex(0), last).await?;
    let stale_entry = items.iter().find(|item| item.data() == "after");
    ensure!(stale_entry.is_none(), "the proposal of a deposed leader is in the log: {stale_entry:?}");
    Ok(())
}

/// The attempts of a check that fails if the leader changes meanwhile, as it may on a busy machine.
const LEADER_CHANGES_MAX: usize = 5;

/// Proposes an entry until the result does not depend on a change of the leader.
async fn propose_to_a_leader(
    cluster: &mut Cluster,
    entry: Bytes,
) -> Result<Result<LogIndex, ProposeError>, NotPassed> {
    let mut last = Err(ProposeError::Unknown);
    for _ in 0..LEADER_CHANGES_MAX {
        let leader = cluster.leader().await?;
        let proposed = cluster.node(leader.node)?.propose(leader.epoch, entry.clone());
        last = cluster.in_time("a proposal", proposed).await?;
        if !matches!(last, Err(ProposeError::Unknown | ProposeError::NotLeader { .. })) {
            break;
        }
    }
    Ok(last)
}

pub(super) async fn too_large_is_rejected_and_limit_is_exact(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let node = cluster.leader().await?.node;
    let limit = cluster.node(node)?.status().max_entry_bytes;
    ensure!(limit >= 64 << 10, "max_entry_bytes is {limit}, and must be at least 64 KiB");
    for (size, taken) in [(0, false), (1, true), (limit, true), (limit + 1, false)] {
        let proposed = propose_to_a_leader(&mut cluster, Bytes::from(vec![7; size])).await?;
        let expected = if taken { proposed.is_ok() } else { proposed == Err(ProposeError::TooLarge) };
        ensure!(expected, "an entry of {size} bytes with max_entry_bytes {limit}: {proposed:?}");
    }
    Ok(())
}

/// A backend that accepts more pending proposals than this has no limit.
const PENDING_PROPOSALS_MAX: usize = 16_384;

/// Proposes entries to a leader without a quorum, and returns the first result.
async fn first_result(
    cluster: &Cluster,
    leader: ElectedLeader,
    entry: Bytes,
) -> Result<Result<LogIndex, ProposeError>, NotPassed> {
    let running = cluster.node(leader.node)?;
    let mut pending = FuturesUnordered::new();
    for proposed in 1..=PENDING_PROPOSALS_MAX {
        pending.push(running.propose(leader.epoch, entry.clone()));
        let answered = if proposed.is_multiple_of(64) {
            // Lets the engine run, which may share this thread.
            cluster.clock.timeout(Duration::from_millis(1), pending.next()).await.ok().flatten()
        } else {
            pending.next().now_or_never().flatten()
        };
        if let Some(result) = answered {
            return Ok(result);
        }
    }
    // A rejection by a node in another process may still be in transit.
    let answered = cluster.in_time("a proposal without a quorum", pending.next()).await?;
    Ok(answered.unwrap_or(Err(ProposeError::Unknown)))
}

pub(super) async fn queue_full_is_busy_not_memory(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Votes)?;
    let mut last_error = ProposeError::Unknown;
    // Small entries reach a limit in number, large ones a limit in bytes, before the leader steps down.
    let sizes = [1 << 10, 64 << 10].into_iter().cycle();
    for size in sizes.take(2 * LEADER_CHANGES_MAX) {
        let mut cluster = Cluster::started(backend, nodes).await?;
        let leader = cluster.leader().await?;
        for node in cluster.followers(leader) {
            cluster.kill(node).await;
        }
        match first_result(&cluster, leader, vec![7; size].into()).await? {
            Err(ProposeError::Busy) => return Ok(()),
            Err(other) => last_error = other,
            Ok(index) => {
                return Err(NotPassed::Failed(format!("entry {index} was committed without a quorum")));
            }
        }
    }
    Err(NotPassed::Failed(format!(
        "{PENDING_PROPOSALS_MAX} proposals are pending, and none was rejected as Busy; the first result: {last_error}"
    )))
}

/// The results of a client's proposals by their data.
pub(super) type ProposeResults = BTreeMap<String, Result<LogIndex, ProposeError>>;

/// Compares a client's results with the log of each running node up to `last`: an acknowledged entry is there
/// once, a rejected one never, one of unknown result once at most.
pub(super) async fn check_results(cluster: &Cluster, results: &ProposeResults, last: LogIndex) -> CaseResult {
    for node in cluster.running_nodes() {
        let items = cluster.read(node, LogIndex(0), last).await?;
        let mut by_data: BTreeMap<&[u8], Vec<LogIndex>> = BTreeMap::new();
        for item in &items {
            by_data.entry(item.data()).or_default().push(item.index());
        }
        for (name, result) in results {
            let indexes = by_data.remove(name.as_bytes()).unwrap_or_default();
            let agrees = match result {
                Ok(index) => indexes == [*index],
                Err(ProposeError::Unknown) => indexes.len() <= 1,
                Err(_) => indexes.is_empty(),
            };
            ensure!(agrees, "the result of '{name}' is {result:?}; node {node} has it at {indexes:?}");
        }
    }
    Ok(())
}

/// Proposes five entries, and stops or deposes the leader while they are pending.
async fn propose_and_lose_leader(
    cluster: &mut Cluster,
    round: usize,
    results: &mut ProposeResults,
) -> CaseResult {
    let leader = cluster.leader().await?;
    let running = cluster.node(leader.node)?.clone();
    let names: Vec<String> = (0..5).map(|n| format!("entry {round}.{n}")).collect();
    let mut pending = Vec::new();
    for name in names {
        let mut proposal = running.propose(leader.epoch, name.clone().into());
        match futures_util::poll!(&mut proposal) {
            Poll::Ready(result) => drop(results.insert(name, result)),
            Poll::Pending => pending.push((name, proposal)),
        }
    }
    match round % 3 {
        0 => running.resign(leader.epoch).await,
        1 => running.shutdown().await,
        _ => {
            // A killed process returns no result for its pending proposals.
            results.extend(pending.drain(..).map(|(name, _)| (name, Err(ProposeError::Unknown))));
        }
    }
    for (name, proposal) in pending {
        let result = cluster.in_time("a pending proposal", proposal).await?;
        results.insert(name, result);
    }
    drop(running);
    if !round.is_multiple_of(3) {
        cluster.kill(leader.node).await;
    }
    cluster.leader_after(leader.epoch).await?;
    cluster.start_all().await
}

pub(super) async fn unknown_is_resolved_by_reading(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut results = ProposeResults::new();
    for round in 0..6 {
        propose_and_lose_leader(&mut cluster, round, &mut results).await?;
    }
    let last = cluster.commit("last").await?;
    check_results(&cluster, &results, last).await
}

pub(super) async fn same_bytes_twice_are_two_entries(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut last = String::new();
    for _ in 0..LEADER_CHANGES_MAX {
        let leader = cluster.leader().await?;
        let node = cluster.node(leader.node)?.clone();
        let both = async {
            tokio::join!(node.propose(leader.epoch, "same".into()), node.propose(leader.epoch, "same".into()))
        };
        let (one, two) = cluster.in_time("two proposals", both).await?;
        if one.is_ok() && two.is_ok() {
            ensure!(one != two, "the same bytes, proposed twice, are one entry: {one:?} and {two:?}");
            return Ok(());
        }
        last = format!("{one:?} and {two:?}");
    }
    Err(NotPassed::Failed(format!(
        "two proposals of the same bytes did not both succeed in {LEADER_CHANGES_MAX} attempts: {last}"
    )))
}

pub(super) async fn concurrent_proposals_keep_first_poll_order(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    for _ in 0..LEADER_CHANGES_MAX {
        let leader = cluster.leader().await?;
        let node = cluster.node(leader.node)?.clone();
        let proposals = (0..50).map(|n| node.propose(leader.epoch, format!("entry {n}").into()));
        let indexes = cluster.in_time("50 proposals", join_all(proposals)).await?;
        let committed: Vec<LogIndex> = indexes.iter().filter_map(|index| index.ok()).collect();
        ensure!(
            committed.is_sorted_by(|one, next| one < next),
            "50 proposals, first polled in order, are at the indexes {committed:?}"
        );
        if committed.len() == indexes.len() {
            return Ok(());
        }
    }
    Err(NotPassed::Failed(format!(
        "50 proposals were not all committed in any of {LEADER_CHANGES_MAX} attempts"
    )))
}

/// Retries a read barrier until it succeeds, as callers do after a leader change.
async fn read_barrier_index(cluster: &Cluster, node: NodeId) -> Result<LogIndex, NotPassed> {
    let running = cluster.node(node)?;
    let retried_barrier = async {
        loop {
            match running.read_barrier().await {
                Ok(index) => return index,
                Err(_) => cluster.clock.sleep(Duration::from_millis(20)).await,
            }
        }
    };
    cluster.in_time("a read barrier", retried_barrier).await
}

pub(super) async fn read_barrier_covers_every_ack(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    for round in 0..4 {
        let acked = cluster.commit(format!("entry {round}")).await?;
        if round % 2 == 1 {
            cluster.change_leader().await?;
        }
        for node in cluster.running_nodes() {
            let index = read_barrier_index(&cluster, node).await?;
            ensure!(
                index >= acked,
                "the read barrier of node {node} is {index}, below the acknowledged {acked}"
            );
        }
    }
    Ok(())
}

pub(super) async fn read_barrier_fails_without_quorum(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Votes)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    for node in cluster.running_nodes().into_iter().filter(|&node| node != leader.node) {
        cluster.kill(node).await;
    }
    let barrier = cluster.node(leader.node)?.read_barrier();
    let barrier = cluster.in_time("a read barrier without a quorum", barrier).await?;
    ensure!(barrier.is_err(), "a read barrier without a quorum: {barrier:?}");
    Ok(())
}

pub(super) async fn paused_leader_is_fenced_when_it_continues(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::Pause)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let old = cluster.leader().await?;
    let old_leader = cluster.node(old.node)?.clone();
    cluster.nodes.pause(old.node, true).await;
    // Proposed before another leader was elected, and in transit while the process is paused.
    let mut during = old_leader.propose(old.epoch, "during".into());
    let early = futures_util::poll!(&mut during);
    ensure!(early.is_pending(), "a paused node returned {early:?}");
    let leader = cluster.leader_after(old.epoch).await?;
    cluster.nodes.pause(old.node, false).await;
    let during = cluster.in_time("a proposal of a leader that was paused", during).await?;
    ensure!(during.is_err(), "a leader that was paused and replaced committed an entry: {during:?}");
    let after = old_leader.propose(old.epoch, "after".into());
    let after = cluster.in_time("the proposal of a deposed leader", after).await?;
    ensure!(after.is_err(), "a deposed leader committed an entry: {after:?}");
    let last = cluster.commit("last").await?;
    let items = cluster.read(leader.node, LogIndex(0), last).await?;
    let stale_entry = items.iter().find(|item| item.data() == "during" || item.data() == "after");
    ensure!(stale_entry.is_none(), "the proposal of a deposed leader is in the log: {stale_entry:?}");
    Ok(())
}

/// The number of pauses, and the time after which no further one begins, in the full and the short list. About one
/// pause in six exposes a backend that checks its leadership before a write instead of with it.
const PAUSES: (usize, Duration) = (100, Duration::from_secs(60));
const PAUSES_SHORT: (usize, Duration) = (15, Duration::from_secs(10));

/// The most proposals in flight. With more, a leader spends its time inside writes, where a pause exposes nothing.
const IN_FLIGHT_MAX: u64 = 4;
/// The longest time from the first proposal to the pause, in milliseconds.
const PAUSE_DELAY_MS_MAX: u64 = 20;

/// Pauses the leader at a random moment of a series of proposals, until another node leads. Returns its epoch and the
/// results.
async fn pause_busy_leader(
    cluster: &mut Cluster,
    rng: &Rng,
    round: usize,
) -> Result<(Epoch, ProposeResults), NotPassed> {
    let old = cluster.leader().await?;
    let running = &cluster.node(old.node)?.clone();
    let mut proposals = (0_u64..).map(|n| async move {
        let name = format!("entry {round}.{n}");
        let result = running.propose(old.epoch, name.clone().into()).await;
        (name, result)
    });
    let mut pending: FuturesUnordered<_> =
        (0..=rng.below(IN_FLIGHT_MAX)).filter_map(|_| proposals.next()).collect();
    let mut results = ProposeResults::new();
    let series = async {
        while let Some((name, result)) = pending.next().await {
            if result.is_ok() {
                pending.extend(proposals.next());
            }
            results.insert(name, result);
        }
    };
    let _ = cluster.clock.timeout(Duration::from_millis(1 + rng.below(PAUSE_DELAY_MS_MAX)), series).await;
    cluster.nodes.pause(old.node, true).await;
    // There may be no successor: the paused node may hold a lock that an election needs.
    let successor = || cluster.announced_leader().filter(|leader| leader.epoch > old.epoch);
    let successor = cluster.wait(cluster.nodes.quiet_period(), successor).await;
    cluster.nodes.pause(old.node, false).await;
    let rest = cluster.in_time("a proposal of a leader that was paused", pending.collect::<Vec<_>>()).await?;
    results.extend(rest);
    if let (Some(new), Some(index)) = (successor, results.values().flatten().max()) {
        ensure!(
            *index < new.opened_at,
            "node {} was paused, and acknowledged entry {index} in epoch {}; epoch {} was opened at entry {}",
            old.node,
            old.epoch,
            new.epoch,
            new.opened_at
        );
    }
    Ok((old.epoch, results))
}

pub(super) async fn leader_paused_during_proposals_is_fenced(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::Pause)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("first").await?;
    let (pauses, length) = if backend.thorough() { PAUSES } else { PAUSES_SHORT };
    let (rng, end) = (Rng::seeded(backend.seed()), cluster.clock.now().plus(length));
    let (mut results, mut epochs) = (ProposeResults::new(), BTreeMap::new());
    for round in 0..pauses {
        let (epoch, of_round) = pause_busy_leader(&mut cluster, &rng, round).await?;
        epochs.extend(of_round.keys().map(|name| (Bytes::from(name.clone()), epoch)));
        results.extend(of_round);
        if cluster.clock.now() >= end {
            break;
        }
    }
    let last = cluster.commit("last").await?;
    let mut newest = Epoch(0);
    for item in cluster.assert_same_log(last).await? {
        newest = newest.max(item.epoch());
        if let Some(&epoch) = epochs.get(item.data()) {
            ensure!(
                epoch >= newest,
                "a proposal of epoch {epoch} is in the log after epoch {newest} was opened: {item:?}"
            );
        }
    }
    check_results(&cluster, &results, last).await
}

/// Discards the responses to a leader, or stops doing so.
async fn lose_responses(cluster: &mut Cluster, backend: &dyn Backend, leader: NodeId, lost: bool) {
    if backend.supports(Capability::LostReplies).is_ok() {
        return cluster.nodes.lose_responses(leader, lost).await;
    }
    for node in cluster.voters().into_iter().filter(|&node| node != leader) {
        cluster.nodes.cut_link(node, leader, lost).await;
    }
}

pub(super) async fn retry_inside_backend_commits_once(backend: &dyn Backend, nodes: usize) -> CaseResult {
    if backend.supports(Capability::LostReplies).is_err() {
        require(backend, Capability::Links)?;
    }
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let running = cluster.node(leader.node)?.clone();
    lose_responses(&mut cluster, backend, leader.node, true).await;
    let mut results = ProposeResults::new();
    let mut pending = Vec::new();
    for n in 0..5 {
        let name = format!("entry {n}");
        let mut proposal = running.propose(leader.epoch, name.clone().into());
        match futures_util::poll!(&mut proposal) {
            Poll::Ready(result) => drop(results.insert(name, result)),
            Poll::Pending => pending.push((name, proposal)),
        }
    }
    cluster.clock.sleep(cluster.nodes.quiet_period() / 4).await;
    lose_responses(&mut cluster, backend, leader.node, false).await;
    for (name, proposal) in pending {
        let result = cluster.in_time("a proposal whose response was lost", proposal).await?;
        results.insert(name, result);
    }
    let last = cluster.commit("last").await?;
    check_results(&cluster, &results, last).await
}
