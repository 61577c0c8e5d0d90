//! `quorate broker drain` and `quorate rebalance`: plan reassignments, start them, and wait for them.
//!
//! A plan is based on the targets of the reassignments in progress, so that an interrupted command can be repeated.

pub(super) mod cancel;
mod progress;
mod report;

use std::collections::{BTreeMap, BTreeSet};

use super::args::ReassignArgs;
use crate::{
    cluster::{AttemptError, ClusterClient},
    disks::{FREE_SPACE, full_directories},
    reassign::{
        Move,
        planner::{self, Assignments, Brokers, MinIsrs},
        requests, throttle,
    },
};

#[derive(Clone, Copy)]
pub(super) enum Goal<'a> {
    Drain(&'a [i32]),
    Rebalance,
}

pub(super) async fn run(
    goal: Goal<'_>,
    args: &ReassignArgs,
    mut cluster: ClusterClient,
) -> Result<(), String> {
    let (original, targets) = cluster.retry(requests::assignments).await?;
    cluster.retry(requests::require_all_topics).await?;
    let mut brokers = cluster.retry(requests::brokers).await?;
    mark_full_brokers(&mut cluster, &mut brokers).await;
    let has_full = brokers.values().any(|broker| broker.is_disk_full);
    let min_isrs = if has_full { cluster.retry(requests::min_isrs).await? } else { MinIsrs::new() };
    let redirected = planner::replace_full_targets(&brokers, &min_isrs, &original, &targets);
    let planned = match goal {
        Goal::Drain(nodes) => {
            check_known(&mut cluster, nodes, &brokers, [&original, &targets]).await?;
            planner::drain(&brokers, &min_isrs, &redirected, nodes)?
        }
        Goal::Rebalance => planner::rebalance(&brokers, &min_isrs, &redirected),
    };
    let moves = moves(&original, &targets, &planned);
    report::print_plan(&moves, &report::loads_table(&brokers, &original, &planned));
    if let Goal::Rebalance = goal {
        report::print_imbalances(&brokers, &planned);
    }
    let lack_of_space = report::lack_of_space(&brokers, &min_isrs, &planned);
    if let Some(lack_of_space) = &lack_of_space {
        outputln!("{lack_of_space}");
    }
    if args.dry_run {
        return Ok(());
    }
    let executed = async {
        if let Some(rate) = args.throttle {
            throttle::set(&mut cluster, &brokers, &moves, rate).await?;
        } else if let Some(topic) = cluster.retry(throttle::throttled_topics).await?.first() {
            outputln!(
                "topic '{topic}' has an earlier throttle, which stays: --throttle replaces it, and removes it at the end"
            );
        }
        requests::start(&mut cluster, &moves).await?;
        progress::wait(&mut cluster).await?;
        if args.throttle.is_some() {
            throttle::remove(&mut cluster, &brokers).await?;
        }
        // The moves of an interrupted rebalance may have completed, and be in no plan.
        let mut displaced = cluster.retry(requests::displaced_leaders).await?;
        if let Goal::Drain(_) = goal {
            let moved: BTreeSet<_> = moves.iter().map(|one| (one.topic.as_str(), one.index)).collect();
            displaced.retain(|(topic, index)| moved.contains(&(topic.as_str(), *index)));
        }
        // The controller would take these leaderships back.
        let full = full_brokers(&mut cluster, &brokers).await;
        displaced.retain(|partition| {
            !planned.get(partition).and_then(|to| to.first()).is_some_and(|node| full.contains_key(node))
        });
        requests::elect_preferred_leaders(&mut cluster, &displaced).await?;
        cluster.retry(requests::require_all_topics).await?;
        verify(goal, &moves, &cluster.retry(requests::assignments).await?.0).map(|()| full)
    };
    let mut full = executed.await.map_err(|problem| format!("{problem}; repeat the command to continue"))?;
    match goal {
        Goal::Drain(nodes) => report::print_drained(&brokers, nodes, lack_of_space.is_some()),
        Goal::Rebalance => match full.pop_first() {
            None => outputln!("the rebalance is complete"),
            // The files of removed replicas are deleted later.
            Some((_, directory)) => outputln!(
                "the rebalance is complete, but {directory} is full: if 'quorate doctor' still reports that in a minute, {FREE_SPACE}; then repeat the command, which elects its leaders"
            ),
        },
    }
    Ok(())
}

/// See [`report::stopped_brokers`].
pub(super) async fn stopped_brokers(cluster: &mut ClusterClient) -> Result<Vec<String>, AttemptError> {
    let (_, targets) = requests::assignments(cluster).await?;
    Ok(report::stopped_brokers(&requests::brokers(cluster).await?, &targets))
}

async fn full_brokers(cluster: &mut ClusterClient, brokers: &Brokers) -> BTreeMap<i32, String> {
    let running = brokers.iter().filter(|(_, broker)| broker.is_running).map(|(node, _)| *node);
    full_directories(cluster, running.collect()).await
}

async fn mark_full_brokers(cluster: &mut ClusterClient, brokers: &mut Brokers) {
    for (node, directory) in full_brokers(cluster, brokers).await {
        outputln!(
            "{directory} is full: the plan avoids moves to that broker where it can, also at the cost of the spread over racks; run \
             'quorate rebalance' when it has space for its share of the replicas"
        );
        brokers.entry(node).and_modify(|broker| broker.is_disk_full = true);
    }
}

/// Rejects a mistyped node id. A broker that was unregistered during an interrupted drain may have left replicas or a throttle.
async fn check_known(
    cluster: &mut ClusterClient,
    nodes: &[i32],
    brokers: &Brokers,
    assignments: [&Assignments; 2],
) -> Result<(), String> {
    let has_replica =
        |node| assignments.iter().flat_map(|one| one.values()).any(|replicas| replicas.contains(node));
    let Some(node) = nodes.iter().find(|node| !brokers.contains_key(node) && !has_replica(*node)) else {
        return Ok(());
    };
    let unknown = format!("broker {node} is not registered and has no replicas");
    if cluster.retry(throttle::throttled_topics).await?.is_empty() {
        return Err(format!("{unknown}: check its node.id"));
    }
    outputln!("{unknown}");
    Ok(())
}

/// Returns the new reassignments, and those in progress.
fn moves(original: &Assignments, targets: &Assignments, planned: &Assignments) -> Vec<Move> {
    let moves = planned.iter().filter_map(|(partition, to)| {
        let from = original.get(partition)?;
        let is_moving = from != to || targets.get(partition) != Some(to);
        is_moving.then(|| Move {
            topic: partition.0.clone(),
            index: partition.1,
            from: from.clone(),
            to: to.clone(),
        })
    });
    moves.collect()
}

/// Detects cancellations by other clients, and topics that were placed on a drained broker in the meantime.
fn verify(goal: Goal<'_>, moves: &[Move], now: &Assignments) -> Result<(), String> {
    for Move { topic, index, to, .. } in moves {
        if now.get(&(topic.clone(), *index)).is_some_and(|replicas| replicas != to) {
            return Err(format!(
                "another client has cancelled or replaced the reassignment of {topic}-{index}"
            ));
        }
    }
    if let Goal::Drain(nodes) = goal
        && let Some(((topic, index), _)) =
            now.iter().find(|(_, replicas)| nodes.iter().any(|node| replicas.contains(node)))
    {
        return Err(format!("{topic}-{index} was placed on a drained broker in the meantime"));
    }
    Ok(())
}
