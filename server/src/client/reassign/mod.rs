//! `quorate broker drain` and `quorate rebalance`: plan reassignments, start them, and wait for them.
//!
//! A plan is based on the targets of the reassignments in progress, so that an interrupted command can be repeated.

mod planner;
mod requests;
mod throttle;

pub(super) use requests::adding_replicas;

use std::{collections::BTreeSet, time::Duration};

use quorate_consensus::runtime::Runtime;

use self::planner::{Assignments, Brokers};
use super::{cluster_client::ClusterClient, table::table};
use crate::{cli::ReassignArgs, plural::plural};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub(super) enum Goal<'a> {
    Drain(&'a [i32]),
    Rebalance,
}

/// The reassignment of one partition.
struct Move {
    topic: String,
    index: i32,
    from: Vec<i32>,
    to: Vec<i32>,
}

pub(super) async fn run(goal: Goal<'_>, args: &ReassignArgs, runtime: Runtime) -> Result<(), String> {
    let mut cluster = ClusterClient::new(&args.cluster, runtime);
    let (original, targets) = cluster.retry(requests::assignments).await?;
    let brokers = cluster.retry(requests::brokers).await?;
    let planned = match goal {
        Goal::Drain(nodes) => {
            check_known(&mut cluster, nodes, &brokers, [&original, &targets]).await?;
            planner::drain(&brokers, &targets, nodes)?
        }
        Goal::Rebalance => planner::rebalance(&brokers, &targets),
    };
    let moves = moves(&original, &targets, planned);
    print_plan(&moves);
    if args.dry_run {
        return Ok(());
    }
    let executed = async {
        if let Some(rate) = args.throttle {
            throttle::set(&mut cluster, &brokers, &moves, rate).await?;
        } else if let Some(topic) = cluster.retry(throttle::throttled_topics).await?.first() {
            println!(
                "topic '{topic}' has an earlier throttle, which stays: --throttle replaces it, and removes it at the end"
            );
        }
        requests::start(&mut cluster, &moves).await?;
        wait(&mut cluster).await?;
        if args.throttle.is_some() {
            throttle::remove(&mut cluster, &brokers).await?;
        }
        // The moves of an interrupted rebalance may have completed, and be in no plan.
        let mut displaced = cluster.retry(requests::displaced_leaders).await?;
        if let Goal::Drain(_) = goal {
            let moved: BTreeSet<_> = moves.iter().map(|one| (one.topic.as_str(), one.index)).collect();
            displaced.retain(|(topic, index)| moved.contains(&(topic.as_str(), *index)));
        }
        requests::elect_preferred_leaders(&mut cluster, &displaced).await?;
        verify(goal, &moves, &cluster.retry(requests::assignments).await?.0)
    };
    executed.await.map_err(|problem| format!("{problem}; repeat the command to continue"))?;
    match goal {
        Goal::Drain(nodes) => {
            for node in nodes.iter().filter(|node| brokers.contains_key(node)) {
                println!(
                    "broker {node} has no replicas: stop it, and run 'quorate broker unregister {node}'"
                );
            }
        }
        Goal::Rebalance => println!("the running brokers are balanced"),
    }
    Ok(())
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
    println!("{unknown}");
    Ok(())
}

/// Returns the new reassignments, and those in progress.
fn moves(original: &Assignments, targets: &Assignments, planned: Assignments) -> Vec<Move> {
    let moves = planned.into_iter().filter_map(|(partition, to)| {
        let from = original.get(&partition)?;
        let is_moving = *from != to || targets.get(&partition) != Some(&to);
        is_moving.then(|| Move { topic: partition.0, index: partition.1, from: from.clone(), to })
    });
    moves.collect()
}

impl Move {
    /// Returns what the operator has to do if the move waits for a stopped broker.
    fn obstacle(&self, is_running: impl Fn(&i32) -> bool) -> Option<String> {
        let Self { topic, index, from, .. } = self;
        if !from.iter().any(&is_running) {
            return Some(format!(
                "{topic}-{index} has no running replica to copy: start one, or delete the topic"
            ));
        }
        let target = self.adding().find(|node| !is_running(node))?;
        Some(format!(
            "{topic}-{index} waits for broker {target}: start it, or include it in 'quorate broker drain'"
        ))
    }

    fn adding(&self) -> impl Iterator<Item = &i32> {
        self.to.iter().filter(|node| !self.from.contains(node))
    }
}

fn list<'a>(nodes: impl IntoIterator<Item = &'a i32>) -> String {
    nodes.into_iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

fn print_plan(moves: &[Move]) {
    let row = |one: &Move| [one.topic.clone(), one.index.to_string(), list(&one.from), list(&one.to)];
    if !moves.is_empty() {
        let rows: Vec<_> = moves.iter().map(row).collect();
        print!("{}", table(["TOPIC", "PARTITION", "REPLICAS", "TARGET"], &rows));
    }
    let copies = moves.iter().flat_map(Move::adding).count();
    println!("{} to reassign, {} to copy", plural(moves.len(), "partition"), plural(copies, "replica"));
}

/// Waits until no reassignment is in progress, and prints changes of the progress.
async fn wait(cluster: &mut ClusterClient) -> Result<(), String> {
    let mut printed = String::new();
    loop {
        let ongoing = cluster.retry(requests::ongoing).await?;
        if ongoing.is_empty() {
            return Ok(());
        }
        let running = cluster.retry(ClusterClient::brokers).await?;
        let involved = ongoing.iter().flat_map(|one| one.from.iter().chain(&one.to));
        let stopped: BTreeSet<_> = involved.filter(|node| !running.contains(node)).collect();
        let mut progress = format!("{} in progress", plural(ongoing.len(), "reassignment"));
        if !stopped.is_empty() {
            progress += &format!("; not running: broker {}", list(stopped));
        }
        if let Some(obstacle) = ongoing.iter().find_map(|one| one.obstacle(|node| running.contains(node))) {
            progress += &format!("; {obstacle}");
        }
        if progress != printed {
            println!("{progress}");
            printed = progress;
        }
        cluster.runtime.clock.sleep(POLL_INTERVAL).await;
    }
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
