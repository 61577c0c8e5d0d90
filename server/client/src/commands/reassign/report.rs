//! Prints a plan.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::internal_topics::is_internal;
use serde_json::json;

use crate::{
    disks::FREE_SPACE,
    reassign::{
        Move,
        planner::{Assignments, Brokers, MinIsrs, eligible, lacks_space},
    },
    terminal::{
        Printer,
        plural::plural,
        table::{cell_or, tabulate},
    },
};

/// A difference between two brokers' preferred leaders of a topic that rounding explains.
const LEADER_DIFFERENCE_MAX: usize = 2;

/// Gives the result of `--json` the fields of a plan without moves.
pub(super) fn begin_json(is_dry_run: bool, out: &mut Printer) {
    out.set(json!({ "dry_run": is_dry_run, "moves": [], "loads": [], "lacks_space": false }));
}

/// Prints the replicas and preferred leaders of each broker, before and after a plan.
pub(super) fn print_loads(
    brokers: &Brokers,
    original: &Assignments,
    planned: &Assignments,
    out: &mut Printer,
) {
    let count = |counts: &dyn Fn(&Vec<i32>) -> bool| {
        [original, planned].map(|one| one.values().filter(|replicas| counts(replicas)).count())
    };
    let change = |before: usize, after: usize| {
        if before == after { before.to_string() } else { format!("{before} -> {after}") }
    };
    let rows = brokers.iter().map(|(node, broker)| {
        let [replicas, target_replicas] = count(&|replicas| replicas.contains(node));
        let [leaders, target_leaders] = count(&|replicas| replicas.first() == Some(node));
        let row = row! {
            "broker": node, "rack": broker.rack => cell_or(broker.rack.as_ref(), "-"),
            "replica_count": replicas => change(replicas, target_replicas),
            "preferred_leader_count": leaders => change(leaders, target_leaders),
        };
        row.with(json!({
            "running": broker.is_running, "cordoned": broker.is_cordoned, "disk_full": broker.is_disk_full,
            "target_replica_count": target_replicas, "target_preferred_leader_count": target_leaders,
        }))
    });
    let (items, table) = tabulate(["BROKER", "RACK", "REPLICAS", "PREFERRED LEADERS"], rows);
    out.set(json!({ "loads": items }));
    output!("{table}\n");
}

pub(super) fn print_moves(moves: &[Move], out: &mut Printer) {
    let rows = moves.iter().map(|Move { topic, index, from, to }| {
        row! { "topic": topic, "partition": index, "replicas": from, "target_replicas": to }
    });
    let (items, table) = tabulate(["TOPIC", "PARTITION", "REPLICAS", "TARGET"], rows);
    items.into_iter().for_each(|item| out.push("moves", item));
    if !moves.is_empty() {
        output!("{table}\n");
    }
}

pub(super) fn print_totals(moves: &[Move]) {
    let copies = moves.iter().flat_map(Move::adding).count();
    outputln!("{} to reassign, {} to copy", plural(moves.len(), "partition"), plural(copies, "replica"));
}

/// Prints the `nodes` that were cordoned, and warns if few of the `brokers` are left for new topics.
pub(crate) fn print_cordoned(brokers: &Brokers, nodes: &[i32], out: &mut Printer) {
    /// The default of the internal topics.
    const USUAL_REPLICATION_FACTOR: usize = 3;
    for node in nodes {
        out.line(format!("broker {node} is {}", cordoned(*node)));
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

/// Prints what a rebalance leaves uneven, beyond the totals of [`print_loads`].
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
    let mut topics: BTreeMap<&str, BTreeMap<i32, usize>> = BTreeMap::new();
    for ((topic, _), replicas) in planned {
        let Some(leader) = replicas.first() else { continue };
        let led = topics.entry(topic).or_insert_with(|| eligible(brokers).map(|node| (node, 0)).collect());
        led.entry(*leader).and_modify(|count| *count += 1);
    }
    let ranges =
        topics.iter().filter_map(|(topic, led)| Some((*topic, *led.values().min()?, *led.values().max()?)));
    ranges
        .filter(|(_, fewest, most)| most - fewest > LEADER_DIFFERENCE_MAX)
        .max_by_key(|(_, fewest, most)| most - fewest)
}
