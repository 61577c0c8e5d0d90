//! `quorate broker drain` and `quorate rebalance`: plan reassignments, start them, and wait for them.
//!
//! A plan is based on the targets of the reassignments in progress, so that an interrupted command can be repeated.

mod leaders;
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
    let moves = moves(&original, &targets, &planned);
    print_plan(&moves, &loads_table(&brokers, &original, &planned));
    if let Goal::Rebalance = goal {
        for (node, _) in brokers.iter().filter(|(_, broker)| !broker.is_running) {
            outputln!(
                "broker {node} is not running, and is left out: start it and repeat the command, or drain and unregister it"
            );
        }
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
            for node in nodes {
                let next = match brokers.get(node) {
                    Some(broker) if broker.is_running => {
                        format!(": stop it, and run 'quorate broker unregister {node}'")
                    }
                    Some(_) => format!(": run 'quorate broker unregister {node}'"),
                    None => ", and is not registered".to_owned(),
                };
                outputln!("broker {node} has no replicas{next}");
            }
        }
        Goal::Rebalance => outputln!("the rebalance is complete"),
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

impl Move {
    /// Returns what the operator has to do if the move waits for a stopped broker.
    fn obstacle(&self, is_running: impl Fn(&i32) -> bool) -> Option<String> {
        let Self { topic, index, from, .. } = self;
        if !from.iter().any(&is_running) {
            return Some(format!(
                "{topic}-{index} has no running replica to copy: start one; if all are lost, 'kafka-leader-election.sh \
                 --election-type unclean' now restarts the partition without its records"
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

/// Formats the replicas and preferred leaders of each broker before and after the plan.
fn loads_table(brokers: &Brokers, original: &Assignments, planned: &Assignments) -> String {
    let change = |counts: &dyn Fn(&Vec<i32>) -> bool| {
        let [before, after] =
            [original, planned].map(|one| one.values().filter(|replicas| counts(replicas)).count());
        if before == after { before.to_string() } else { format!("{before} -> {after}") }
    };
    let rows = brokers.iter().map(|(node, broker)| {
        [
            node.to_string(),
            broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
            change(&|replicas| replicas.contains(node)),
            change(&|replicas| replicas.first() == Some(node)),
        ]
    });
    table(["BROKER", "RACK", "REPLICAS", "PREFERRED LEADERS"], &rows.collect::<Vec<_>>())
}

fn print_plan(moves: &[Move], loads: &str) {
    let row = |one: &Move| [one.topic.clone(), one.index.to_string(), list(&one.from), list(&one.to)];
    if !moves.is_empty() {
        let rows: Vec<_> = moves.iter().map(row).collect();
        outputln!("{}", table(["TOPIC", "PARTITION", "REPLICAS", "TARGET"], &rows));
    }
    outputln!("{loads}");
    let copies = moves.iter().flat_map(Move::adding).count();
    outputln!("{} to reassign, {} to copy", plural(moves.len(), "partition"), plural(copies, "replica"));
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
            outputln!("{progress}");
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
