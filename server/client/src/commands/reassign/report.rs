//! Prints a plan.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::internal_topics::is_internal;
use quorate_planner::{Cluster, Nodes, Plan, Space, Totals};
use serde_json::{Value, json};

use crate::{
    disks::FREE_SPACE,
    reassign::{
        Move,
        layout::{Brokers, ids},
    },
    terminal::{
        Printer,
        plural::plural,
        table::{cell_or, list, tabulate},
        units::size,
    },
};

/// A difference between two brokers' preferred leaders of a topic that rounding explains.
const LEADER_DIFFERENCE_MAX: usize = 2;

/// Gives the result of `--json` the fields of a plan without moves.
pub(super) fn begin_json(is_dry_run: bool, out: &mut Printer) {
    out.set(json!({ "dry_run": is_dry_run, "moves": [], "loads": [], "lacks_space": false }));
}

/// Prints the replicas, preferred leaders and bytes of each broker, before and after a plan.
pub(super) fn print_loads(cluster: &Cluster, plan: &Plan, out: &mut Printer) {
    let before = Totals::of(cluster.partitions.iter().map(|partition| (partition, &partition.replicas)));
    let after = Totals::of(cluster.partitions.iter().zip(&plan.replicas));
    let change =
        |[before, after]: [String; 2]| if before == after { before } else { format!("{before} -> {after}") };
    let rows = cluster.brokers.iter().map(|(node, broker)| {
        let both @ [now, target] = [&before, &after].map(|totals| totals.get(node).copied().unwrap_or_default());
        let capacity = broker.space.map(Space::capacity_bytes);
        let fill = broker.space.map(|space| change(both.map(|one| format!("{:.0} %", 100.0 * space.fill(one.bytes)))));
        let row = row! {
            "broker": node.0, "rack": broker.rack => cell_or(broker.rack.as_ref(), "-"),
            "replica_count": now.replicas => change(both.map(|one| one.replicas.to_string())),
            "preferred_leader_count": now.preferred_leaders => change(both.map(|one| one.preferred_leaders.to_string())),
            "size_bytes": now.bytes => change(both.map(|one| size(one.bytes))),
            "capacity_bytes": capacity => cell_or(fill, "-"),
        };
        row.with(json!({
            "running": broker.is_running, "cordoned": broker.is_cordoned, "disk_full": broker.is_disk_full,
            "target_replica_count": target.replicas, "target_preferred_leader_count": target.preferred_leaders,
            "target_size_bytes": target.bytes,
        }))
    });
    let (items, table) = tabulate(["BROKER", "RACK", "REPLICAS", "PREFERRED LEADERS", "SIZE", "FILL"], rows);
    out.set(json!({ "loads": items }));
    output!("{table}\n");
}

/// Prints planned moves, in the order in which they start.
pub(super) fn print_plan(moves: &[quorate_planner::Move], out: &mut Printer) {
    let rows = moves.iter().map(|one| {
        row! {
            "topic": &*one.topic, "partition": one.index, "replicas": ids(&one.from), "target_replicas": ids(&one.to),
            "copied_bytes": one.bytes() => cell_or(one.bytes().map(size), "unknown"), "reason": one.reason.name(),
        }
    });
    push_moves(tabulate(["TOPIC", "PARTITION", "REPLICAS", "TARGET", "TO COPY", "REASON"], rows), out);
}

/// Prints moves in progress.
pub(super) fn print_moves(moves: &[Move], out: &mut Printer) {
    let rows = moves.iter().map(|Move { topic, index, from, to }| {
        row! { "topic": topic, "partition": index, "replicas": from, "target_replicas": to }
    });
    push_moves(tabulate(["TOPIC", "PARTITION", "REPLICAS", "TARGET"], rows), out);
}

fn push_moves((items, table): (Vec<Value>, String), out: &mut Printer) {
    if !items.is_empty() {
        output!("{table}\n");
    }
    items.into_iter().for_each(|item| out.push("moves", item));
}

pub(super) fn print_totals(moves: &[quorate_planner::Move]) {
    let copies = moves.iter().flat_map(quorate_planner::Move::adding).count();
    let sizes = || moves.iter().map(quorate_planner::Move::bytes);
    let bytes = match (sizes().flatten().sum::<u64>(), sizes().any(|bytes| bytes.is_none())) {
        (0, _) => String::new(),
        (bytes, true) => format!(": at least {}", size(bytes)),
        (bytes, false) => format!(": {}", size(bytes)),
    };
    outputln!(
        "{} to reassign, {} to copy{bytes}",
        plural(moves.len(), "partition"),
        plural(copies, "replica")
    );
}

/// Warns of the running brokers that have not described their disks.
pub(super) fn print_unknown_sizes(brokers: &Brokers) {
    let unknown = brokers.iter().filter(|(_, broker)| broker.is_running && broker.space.is_none());
    let unknown = Vec::from_iter(unknown.map(|(node, _)| node));
    if !unknown.is_empty() {
        outputln!(
            "warning: the plan does not know the disks of broker {}: 'quorate broker disks' has the reason",
            list(unknown)
        );
    }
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
pub(super) fn unavailable_brokers<'a>(
    brokers: &Brokers,
    replicas: impl Iterator<Item = &'a Nodes>,
) -> Vec<String> {
    let nodes: BTreeSet<&i32> = brokers.keys().chain(replicas.flatten().map(|node| &node.0)).collect();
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
pub(super) fn print_imbalances(brokers: &Brokers, cluster: &Cluster, plan: &Plan) {
    for broker in unavailable_brokers(brokers, plan.replicas.iter()) {
        outputln!("left out: {broker}");
    }
    if let Some(first) = plan.unplaced.first() {
        outputln!(
            "left out: {} on offline disks without a source or a destination, first {}-{} on broker {}: repair the disk, or add a broker",
            plural(plan.unplaced.len(), "replica"),
            first.topic,
            first.index,
            first.node
        );
    }
    for node in &plan.unrelieved {
        outputln!(
            "broker {node} stays over 80 % full, because no other has space for its replicas: add a broker, {FREE_SPACE}"
        );
    }
    if let Some((topic, fewest, most)) = most_uneven_topic(cluster, plan) {
        outputln!(
            "topic '{topic}' is the most uneven, with {fewest} to {most} preferred leaders on a broker: racks, full disks and \
             the brokers' totals come first"
        );
    }
}

/// Describes the partitions that stay without enough replicas on brokers with free space. Internal topics use the reserve.
pub(super) fn lack_of_space(cluster: &Cluster, plan: &Plan) -> Option<String> {
    let planned = cluster.partitions.iter().zip(&plan.replicas);
    let mut lacking =
        planned.filter(|(one, replicas)| !is_internal(&one.topic) && cluster.lacks_space(one, replicas));
    let (topic, index) = lacking.next().map(|(one, _)| (&one.topic, one.index))?;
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
                ": to keep it, free space on its disk; to remove it, stop it, and run 'quorate broker unregister {node}'"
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
fn most_uneven_topic<'a>(cluster: &'a Cluster, plan: &Plan) -> Option<(&'a str, usize, usize)> {
    let eligible = || cluster.brokers.iter().filter(|(_, broker)| broker.is_running && !broker.is_cordoned);
    let mut topics: BTreeMap<&str, BTreeMap<i32, usize>> = BTreeMap::new();
    for (partition, replicas) in cluster.partitions.iter().zip(&plan.replicas) {
        let Some(leader) = replicas.first() else { continue };
        let led = topics
            .entry(&partition.topic)
            .or_insert_with(|| eligible().map(|(node, _)| (node.0, 0)).collect());
        led.entry(leader.0).and_modify(|count| *count += 1);
    }
    let ranges =
        topics.iter().filter_map(|(topic, led)| Some((*topic, *led.values().min()?, *led.values().max()?)));
    ranges
        .filter(|(_, fewest, most)| most - fewest > LEADER_DIFFERENCE_MAX)
        .max_by_key(|(_, fewest, most)| most - fewest)
}
