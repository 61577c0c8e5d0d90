//! `quorate broker drain` and `quorate rebalance`: plan reassignments, start them, and wait for them.
//!
//! A plan is based on the targets of the reassignments in progress, so that an interrupted command can be repeated.

pub(super) mod balancer;
pub(super) mod cancel;
mod destinations;
pub(super) mod drain;
pub(super) mod of_topic;
mod progress;
mod queue;
mod report;

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::NodeId;
use quorate_metadata::command::Election;
use quorate_planner::{Cluster, Goals, Move, Obstacle, Partition, Space, Unplaced};
use serde_json::json;

use self::queue::Queue;
pub(super) use self::{progress::follow, report::print_cordoned};
use super::{Context, args::ReassignArgs};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    disks::{FREE_SPACE, full_directories},
    reassign::{
        balancer::demoted_brokers,
        elections,
        layout::{Brokers, Layout, running},
        requests, throttle,
    },
    topics::all_partitions,
};

/// Limits the plans of a command, which other reassignments or new topics may keep outdating.
const PLANS_MAX: usize = 10;

#[derive(Clone, Copy)]
enum Goal<'a> {
    Drain(&'a [i32]),
    Rebalance,
}

struct Plan {
    brokers: Brokers,
    moves: Vec<Move>,
    /// See [`report::lack_of_space`].
    lacks_space: bool,
    unplaced: Vec<Unplaced>,
}

pub(super) async fn rebalance(args: &ReassignArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let mut layout = Layout::read(cx.cluster).await?;
    report::begin_json(args.dry_run, cx.out);
    for _ in 0..PLANS_MAX {
        let plan = plan(Goal::Rebalance, layout, cx).await?;
        if args.dry_run {
            return Ok(());
        }
        let Some(change) = Box::pin(execute(&plan, args, cx.cluster)).await? else {
            return finish_rebalance(&plan, args, cx).await;
        };
        outputln!("{change}");
        layout = Layout::read(cx.cluster).await?;
    }
    Err("partitions keep being reassigned: stop the other client, or run 'quorate rebalance --hold DURATION'"
        .into())
}

async fn finish_rebalance(plan: &Plan, args: &ReassignArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    match Box::pin(finish(Goal::Rebalance, plan, args, cx.cluster)).await?.pop_first() {
        _ if !plan.unplaced.is_empty() => {
            return Err(unfinished(
                "replicas stay on offline disks: repair the disks, or add a broker".into(),
            ));
        }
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
    let (mut measured, full) = layout.measure(cx.cluster).await;
    for directory in &full {
        outputln!(
            "{directory} is full: the plan avoids moves to that broker where it can, also at the cost of the spread over racks; run \
             'quorate rebalance' when it has space for its share of the replicas"
        );
    }
    if !full.is_empty() || measured.partitions.iter().any(|one| one.isr.len() < one.replicas.len()) {
        // Without a full disk, they only refine the order of the moves.
        let min_isrs = cx.cluster.with_retries(requests::min_isrs).await;
        let min_isrs = if full.is_empty() { min_isrs.unwrap_or_default() } else { min_isrs? };
        for partition in &mut measured.partitions {
            partition.min_isr = min_isrs.get(&*partition.topic).copied().unwrap_or(1);
        }
    }
    let plan = quorate_planner::plan(&measured, &goal.of(&measured));
    if let (Goal::Drain(nodes), Some(unplaced)) = (goal, plan.unplaced.first()) {
        return Err(no_destination(&measured, nodes, unplaced).into());
    }
    let brokers = Brokers::from_iter(measured.brokers.iter().map(|(node, broker)| (node.0, broker.clone())));
    report::print_plan(&plan.moves, cx.out);
    report::print_loads(&measured, &plan, cx.out);
    report::print_totals(&plan.moves);
    report::print_unknown_sizes(&brokers);
    if let Goal::Rebalance = goal {
        report::print_imbalances(&brokers, &measured, &plan);
        let offline = plan
            .unplaced
            .iter()
            .map(|one| json!({ "topic": &*one.topic, "partition": one.index, "broker": one.node.0 }));
        cx.out.set(json!({ "offline_replicas": Vec::from_iter(offline) }));
    }
    let lack_of_space = report::lack_of_space(&measured, &plan);
    cx.out.set(json!({ "lacks_space": lack_of_space.is_some() }));
    if let Some(lack_of_space) = &lack_of_space {
        outputln!("{lack_of_space}");
    }
    Ok(Plan { brokers, moves: plan.moves, lacks_space: lack_of_space.is_some(), unplaced: plan.unplaced })
}

impl Goal<'_> {
    fn of(self, cluster: &Cluster) -> Goals {
        let mut goals = Goals::default();
        goals.is_requested = true;
        match self {
            Self::Drain(nodes) => goals.evacuate = nodes.iter().copied().map(NodeId).collect(),
            Self::Rebalance => {
                let filling = cluster
                    .brokers
                    .iter()
                    .filter(|(_, one)| !one.is_cordoned && one.space.is_some_and(Space::needs_relief));
                goals.relieve = filling.map(|(node, _)| *node).collect();
                goals.replace_offline = cluster.brokers.keys().copied().collect();
                (goals.balances_replicas, goals.balances_leaders) = (true, true);
            }
        }
        goals
    }
}

/// Describes a replica that a drain of `nodes` cannot move, with the remedy.
fn no_destination(
    cluster: &Cluster,
    nodes: &[i32],
    Unplaced { topic, index, obstacle, .. }: &Unplaced,
) -> String {
    let has_cordons =
        cluster.brokers.iter().any(|(node, broker)| broker.is_cordoned && !nodes.contains(&node.0));
    let (cordoned, uncordon) = if has_cordons { ("is cordoned or ", "uncordon or ") } else { ("", "") };
    match obstacle {
        Obstacle::NoSpace => format!(
            "no other broker has space for {topic}-{index} beside the other moves: {uncordon}add a broker, {FREE_SPACE}"
        ),
        _ => format!(
            "every other running broker {cordoned}already has a replica of {topic}-{index}: {uncordon}add a broker, or \
             lower the replication factor with 'quorate topic alter {topic} --replication-factor N'"
        ),
    }
}

/// Starts the moves, and waits for them. Returns the reason why another plan is needed, if one is.
async fn execute(
    plan: &Plan,
    args: &ReassignArgs,
    cluster: &mut ClusterClient,
) -> Result<Option<String>, Error> {
    let Plan { brokers, moves, .. } = plan;
    if let Some(rate) = args.throttle {
        throttle::set(cluster, brokers, &requests::in_order(moves), rate).await.map_err(unfinished)?;
    } else if let Some(topic) = cluster.with_retries(throttle::throttled_topics).await?.first() {
        outputln!(
            "topic '{topic}' has an earlier throttle, which stays: --throttle replaces it, and removes it at the end"
        );
    }
    Box::pin(Queue::of_cluster(moves, args.throttle).run(cluster)).await
}

/// Removes the throttle, and elects the preferred leaders. Returns a full directory of each broker that has one.
async fn finish(
    goal: Goal<'_>,
    Plan { brokers, moves, .. }: &Plan,
    args: &ReassignArgs,
    cluster: &mut ClusterClient,
) -> Result<BTreeMap<i32, String>, Error> {
    let finished = async {
        if args.throttle.is_some() {
            throttle::remove(cluster, brokers).await?;
        }
        // The moves of an interrupted rebalance may have completed, and be in no plan.
        let topics = cluster.with_retries(async |cluster| cluster.topics(None, false).await).await?;
        // The controller would take the leaderships of full and demoted brokers back.
        let demoted = demoted_brokers(cluster).await;
        let full = full_directories(cluster, running(brokers).collect()).await;
        let displaced = all_partitions(&topics).filter(|(_, one)| {
            one.replicas.first().is_some_and(|first| {
                *first != one.leader && !full.contains_key(first) && !demoted.contains(first)
            })
        });
        let mut displaced = Vec::from_iter(displaced.map(|(partition, _)| partition));
        if let Goal::Drain(_) = goal {
            let moved: BTreeSet<_> = moves.iter().map(|one| (&*one.topic, one.index)).collect();
            displaced.retain(|(topic, index)| moved.contains(&(topic.as_str(), *index)));
        }
        // The controller elects a preferred leader that is out of sync when it is in the ISR again.
        elections::elect(cluster, Election::Preferred, &displaced).await?;
        cluster.with_retries(requests::require_all_topics).await.map(|()| full)
    };
    finished.await.map_err(unfinished)
}

fn unfinished(error: Error) -> Error {
    error.map(|problem| format!("{problem}; repeat the command to continue"))
}

/// See [`report::unavailable_brokers`].
pub(super) async fn unavailable_brokers(cluster: &mut ClusterClient) -> Result<Vec<String>, AttemptError> {
    let Layout { brokers, partitions } = Layout::visible(cluster).await?;
    Ok(report::unavailable_brokers(&brokers, partitions.iter().map(Partition::next_replicas)))
}
