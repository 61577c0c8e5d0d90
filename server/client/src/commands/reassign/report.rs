//! Prints a plan.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::internal_topics::is_internal;
use serde_json::json;

use crate::{
    disks::FREE_SPACE,
    reassign::{
        Move,
        planner::{Assignments, Broker, Brokers, MinIsrs, lacks_space},
    },
    terminal::{
        json,
        plural::plural,
        table::{list, table},
    },
};

/// A difference between two brokers' preferred leaders of a topic that rounding explains.
const LEADER_DIFFERENCE_MAX: usize = 2;

/// The replicas and preferred leaders of a broker, before and after a plan.
pub(super) struct Load<'a> {
    node: i32,
    broker: &'a Broker,
    replicas: [usize; 2],
    preferred_leaders: [usize; 2],
}

/// Gives the result of `--json` the fields of a plan without moves.
pub(super) fn begin_json(is_dry_run: bool) {
    json::print(json!({ "dry_run": is_dry_run, "moves": [], "loads": [], "lacks_space": false }));
}

pub(super) fn loads<'a>(
    brokers: &'a Brokers,
    original: &Assignments,
    planned: &Assignments,
) -> Vec<Load<'a>> {
    let count = |counts: &dyn Fn(&Vec<i32>) -> bool| {
        [original, planned].map(|one| one.values().filter(|replicas| counts(replicas)).count())
    };
    let loads = brokers.iter().map(|(node, broker)| Load {
        node: *node,
        broker,
        replicas: count(&|replicas| replicas.contains(node)),
        preferred_leaders: count(&|replicas| replicas.first() == Some(node)),
    });
    loads.collect()
}

fn print_loads(loads: &[Load<'_>]) {
    let items = loads.iter().map(|load| {
        let ([replicas, target_replicas], [leaders, target_leaders]) =
            (load.replicas, load.preferred_leaders);
        json!({
            "broker": load.node,
            "rack": load.broker.rack,
            "running": load.broker.is_running,
            "cordoned": load.broker.is_cordoned,
            "disk_full": load.broker.is_disk_full,
            "replica_count": replicas,
            "target_replica_count": target_replicas,
            "preferred_leader_count": leaders,
            "target_preferred_leader_count": target_leaders,
        })
    });
    json::print(json!({ "loads": Vec::from_iter(items) }));
    let change = |[before, after]: [usize; 2]| {
        if before == after { before.to_string() } else { format!("{before} -> {after}") }
    };
    let rows = loads.iter().map(|load| {
        let rack = load.broker.rack.clone().unwrap_or_else(|| "-".to_owned());
        [load.node.to_string(), rack, change(load.replicas), change(load.preferred_leaders)]
    });
    output!("{}\n", table(["BROKER", "RACK", "REPLICAS", "PREFERRED LEADERS"], &rows.collect::<Vec<_>>()));
}

pub(super) fn print_moves(moves: &[Move]) {
    for Move { topic, index, from, to } in moves.iter().filter(|_| json::is_on()) {
        json::push(
            "moves",
            json!({ "topic": topic, "partition": index, "replicas": from, "target_replicas": to }),
        );
    }
    let row = |one: &Move| [one.topic.clone(), one.index.to_string(), list(&one.from), list(&one.to)];
    if !moves.is_empty() {
        let rows: Vec<_> = moves.iter().map(row).collect();
        output!("{}\n", table(["TOPIC", "PARTITION", "REPLICAS", "TARGET"], &rows));
    }
}

pub(super) fn print_plan(moves: &[Move], loads: &[Load<'_>]) {
    print_moves(moves);
    print_loads(loads);
    let copies = moves.iter().flat_map(Move::adding).count();
    outputln!("{} to reassign, {} to copy", plural(moves.len(), "partition"), plural(copies, "replica"));
}

/// Prints the `nodes` that were cordoned, and warns if few of the `brokers` are left for new topics.
pub(crate) fn print_cordoned(brokers: &Brokers, nodes: &[i32]) {
    /// The default of the internal topics.
    const USUAL_REPLICATION_FACTOR: usize = 3;
    for node in nodes {
        textln!("broker {node} is {}", cordoned(*node));
    }
    let left = brokers.iter().filter(|(node, broker)| !broker.is_cordoned && !nodes.contains(node)).count();
    if !nodes.is_empty() && left < USUAL_REPLICATION_FACTOR {
        outputln!(
            "warning: no topic with more than {} can be created now, not even the internal one that the first consumer \
             group or transaction needs",
            plural(left, "replica")
        );
    }
}

/// Describes the state of a cordoned broker, with its remedy.
pub(super) fn cordoned(node: i32) -> String {
    format!("cordoned: it gets no new replicas until 'quorate broker uncordon {node}'")
}

/// Describes the brokers that are registered or have replicas, and are cordoned or not running, each with its remedy.
pub(super) fn unavailable_brokers(brokers: &Brokers, assignments: &Assignments) -> Vec<String> {
    let nodes: BTreeSet<&i32> = brokers.keys().chain(assignments.values().flatten()).collect();
    let describe = |node| match brokers.get(node) {
        Some(broker) if broker.is_running => {
            broker.is_cordoned.then(|| format!("broker {node} is {}", cordoned(*node)))
        }
        Some(_) => Some(format!("broker {node} is not running: start it, or drain and unregister it")),
        None => Some(format!(
            "broker {node} has replicas and is not registered: start it, or run 'quorate broker drain {node}'"
        )),
    };
    nodes.into_iter().filter_map(describe).collect()
}

/// Prints what a rebalance leaves uneven, beyond the totals of [`loads`].
pub(super) fn print_imbalances(brokers: &Brokers, planned: &Assignments) {
    for broker in unavailable_brokers(brokers, planned) {
        outputln!("left out: {broker}");
    }
    if let Some((topic, fewest, most)) = most_uneven_topic(brokers, planned) {
        outputln!(
            "topic '{topic}' is the most uneven, with {fewest} to {most} preferred leaders on a broker: racks, full disks and \
             the brokers' totals come first"
        );
    }
}

/// Describes the partitions that stay without enough replicas on brokers with free space. Internal topics use the reserve.
pub(super) fn lack_of_space(brokers: &Brokers, min_isrs: &MinIsrs, planned: &Assignments) -> Option<String> {
    let mut lacking = planned.iter().filter(|((topic, _), replicas)| {
        !is_internal(topic) && lacks_space(brokers, min_isrs, topic, replicas)
    });
    let ((topic, index), _) = lacking.next()?;
    Some(format!(
        "the plan leaves {} with fewer than min.insync.replicas on running brokers with space, first {topic}-{index}: producers \
         with acks=all are rejected there. If the moves do not free enough, {FREE_SPACE}; or add brokers, and rebalance or \
         drain the full ones",
        plural(lacking.count() + 1, "partition")
    ))
}

/// Prints the next step for each drained broker. `lacks_space`: see [`lack_of_space`].
pub(super) fn print_drained(brokers: &Brokers, nodes: &[i32], lacks_space: bool) {
    for node in nodes {
        let next = match brokers.get(node) {
            Some(broker) if broker.is_running && lacks_space => {
                ", but other brokers were full: 'quorate rebalance' moves replicas from them to this one"
                    .to_owned()
            }
            Some(broker) if broker.is_disk_full => format!(
                ": to keep it, enlarge its disk, add brokers or reduce the retention before 'quorate rebalance' gives it its share \
                 again; to remove it, stop it, and run 'quorate broker unregister {node}'"
            ),
            Some(broker) if broker.is_running => {
                format!(": stop it, and run 'quorate broker unregister {node}'")
            }
            Some(_) => format!(": run 'quorate broker unregister {node}'"),
            None => ", and is not registered".to_owned(),
        };
        outputln!("broker {node} has no replicas{next}");
        if brokers.get(node).is_some_and(|broker| broker.is_cordoned) {
            outputln!("to use it again, first run 'quorate broker uncordon {node}'");
        }
    }
}

/// Returns a topic with the fewest and the most preferred leaders on a running broker.
fn most_uneven_topic<'a>(brokers: &Brokers, planned: &'a Assignments) -> Option<(&'a str, usize, usize)> {
    let running = || {
        brokers
            .iter()
            .filter(|(_, broker)| broker.is_running && !broker.is_cordoned)
            .map(|(node, _)| (*node, 0))
    };
    let mut topics: BTreeMap<&str, BTreeMap<i32, usize>> = BTreeMap::new();
    for ((topic, _), leader) in planned.iter().filter_map(|(name, replicas)| Some((name, replicas.first()?)))
    {
        topics
            .entry(topic)
            .or_insert_with(|| running().collect())
            .entry(*leader)
            .and_modify(|count| *count += 1);
    }
    let ranges =
        topics.iter().filter_map(|(topic, led)| Some((*topic, *led.values().min()?, *led.values().max()?)));
    ranges
        .filter(|(_, fewest, most)| most - fewest > LEADER_DIFFERENCE_MAX)
        .max_by_key(|(_, fewest, most)| most - fewest)
}
