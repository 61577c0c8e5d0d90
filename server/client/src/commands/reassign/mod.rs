//! `quorate broker drain` and `quorate rebalance`: plan reassignments, start them, and wait for them.
//!
//! A plan is based on the targets of the reassignments in progress, so that an interrupted command can be repeated.

pub(super) mod cancel;
pub(super) mod drain;
mod layout;
pub(super) mod of_topic;
mod progress;
mod report;

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::command::Election;
use serde_json::json;

pub(super) use self::{layout::Layout, progress::follow, report::print_cordoned};
use super::{Context, args::ReassignArgs};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    disks::{FREE_SPACE, full_directories},
    reassign::{
        Move, elections,
        planner::{self, Assignments, Brokers, MinIsrs, running},
        requests, throttle,
    },
    topics::all_partitions,
};

#[derive(Clone, Copy)]
enum Goal<'a> {
    Drain(&'a [i32]),
    Rebalance,
}

struct Plan {
    brokers: Brokers,
    planned: Assignments,
    moves: Vec<Move>,
    /// See [`report::lack_of_space`].
    lacks_space: bool,
}

pub(super) async fn rebalance(args: &ReassignArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let layout = Layout::read(cx.cluster).await?;
    report::begin_json(args.dry_run, cx.out);
    let plan = plan(Goal::Rebalance, layout, cx).await?;
    if args.dry_run {
        return Ok(());
    }
    match Box::pin(execute(Goal::Rebalance, &plan, args, cx.cluster)).await?.pop_first() {
        None => cx.out.line("the rebalance is complete"),
        // The files of removed replicas are deleted later.
        Some((_, directory)) => outputln!(
            "the rebalance is complete, but {directory} is full: if 'quorate doctor' still reports that in a minute, {FREE_SPACE}; then repeat the command, which elects its leaders"
        ),
    }
    Ok(())
}

/// Makes a plan, and prints it.
async fn plan(goal: Goal<'_>, layout: Layout, cx: &mut Context<'_>) -> Result<Plan, Error> {
    let Layout { mut brokers, original, targets } = layout;
    for directory in requests::mark_full(cx.cluster, &mut brokers).await.values() {
        outputln!(
            "{directory} is full: the plan avoids moves to that broker where it can, also at the cost of the spread over racks; run \
             'quorate rebalance' when it has space for its share of the replicas"
        );
    }
    let has_full = brokers.values().any(|broker| broker.is_disk_full);
    let min_isrs = if has_full { cx.cluster.with_retries(requests::min_isrs).await? } else { MinIsrs::new() };
    let redirected = planner::replace_full_targets(&brokers, &min_isrs, &original, &targets);
    let planned = match goal {
        Goal::Drain(nodes) => planner::drain(&brokers, &min_isrs, &redirected, nodes)?,
        Goal::Rebalance => planner::rebalance(&brokers, &min_isrs, &redirected),
    };
    let moves = moves(&original, &targets, &planned);
    report::print_moves(&moves, cx.out);
    report::print_loads(&brokers, &original, &planned, cx.out);
    report::print_totals(&moves);
    if let Goal::Rebalance = goal {
        report::print_imbalances(&brokers, &planned);
    }
    let lack_of_space = report::lack_of_space(&brokers, &min_isrs, &planned);
    cx.out.set(json!({ "lacks_space": lack_of_space.is_some() }));
    if let Some(lack_of_space) = &lack_of_space {
        outputln!("{lack_of_space}");
    }
    Ok(Plan { brokers, planned, moves, lacks_space: lack_of_space.is_some() })
}

/// Starts the moves, and waits for them. Returns a full directory of each broker that has one at the end.
async fn execute(
    goal: Goal<'_>,
    plan: &Plan,
    args: &ReassignArgs,
    cluster: &mut ClusterClient,
) -> Result<BTreeMap<i32, String>, Error> {
    let Plan { brokers, planned, moves, .. } = plan;
    let executed = async {
        if let Some(rate) = args.throttle {
            throttle::set(cluster, brokers, moves, rate).await?;
        } else if let Some(topic) = cluster.with_retries(throttle::throttled_topics).await?.first() {
            outputln!(
                "topic '{topic}' has an earlier throttle, which stays: --throttle replaces it, and removes it at the end"
            );
        }
        requests::start(cluster, moves, false).await?;
        progress::wait(cluster, None).await?;
        if args.throttle.is_some() {
            throttle::remove(cluster, brokers).await?;
        }
        // The moves of an interrupted rebalance may have completed, and be in no plan.
        let topics = cluster.with_retries(async |cluster| cluster.topics(None, false).await).await?;
        let displaced = all_partitions(&topics).filter(|(_, one)| one.replicas.first() != Some(&one.leader));
        let mut displaced = Vec::from_iter(displaced.map(|(partition, _)| partition));
        if let Goal::Drain(_) = goal {
            let moved: BTreeSet<_> = moves.iter().map(|one| (one.topic.as_str(), one.index)).collect();
            displaced.retain(|(topic, index)| moved.contains(&(topic.as_str(), *index)));
        }
        // The controller would take these leaderships back.
        let full = full_directories(cluster, running(brokers).collect()).await;
        displaced.retain(|partition| {
            !planned.get(partition).and_then(|to| to.first()).is_some_and(|node| full.contains_key(node))
        });
        // The controller elects a preferred leader that is out of sync when it is in the ISR again.
        elections::elect(cluster, Election::Preferred, &displaced).await?;
        cluster.with_retries(requests::require_all_topics).await?;
        verify(cluster, moves).await.map(|()| full)
    };
    executed.await.map_err(|error| error.map(|problem| format!("{problem}; repeat the command to continue")))
}

/// See [`report::unavailable_brokers`].
pub(super) async fn unavailable_brokers(cluster: &mut ClusterClient) -> Result<Vec<String>, AttemptError> {
    let (_, targets) = requests::assignments(cluster).await?;
    Ok(report::unavailable_brokers(&requests::brokers(cluster).await?, &targets))
}

/// Returns the new reassignments, and those in progress.
fn moves(original: &Assignments, targets: &Assignments, planned: &Assignments) -> Vec<Move> {
    let moves = planned.iter().filter_map(|(partition @ (topic, index), to)| {
        let from = original.get(partition)?;
        let is_moving = from != to || targets.get(partition) != Some(to);
        is_moving.then(|| Move { topic: topic.clone(), index: *index, from: from.clone(), to: to.clone() })
    });
    moves.collect()
}

/// Detects cancellations by other clients.
async fn verify(cluster: &mut ClusterClient, moves: &[Move]) -> Result<(), Error> {
    let (now, _) = cluster.with_retries(requests::assignments).await?;
    let is_lost = |one: &&Move| now.get(&(one.topic.clone(), one.index)).is_some_and(|to| *to != one.to);
    let Some(Move { topic, index, .. }) = moves.iter().find(is_lost) else { return Ok(()) };
    Err(format!("another client has cancelled or replaced the reassignment of {topic}-{index}").into())
}
